// Decides which member serves each client of a role=replica or role=any entry.
//
// Invariant: a client never moves to a member that is behind what it has read. It stays on one member for as long as
// that member qualifies. Then it moves to the primary, and from there to a replica that has replayed the primary's WAL
// up to that point. New clients go to the member on which a transaction has exported a snapshot, so that they can
// import it. In a standby cluster, the standby leader and its replay position take the primary's place; a replica can
// have replayed more.
#pragma once

#include "pool/servers/read_positions.h"

namespace pgdba::pool {

class ReplicaReads : Component<ReadPositions> {
 public:
  using Component::Component;
  const ReadMembers& members(Pool& pool);
  bool qualifies(Pool& pool, const std::string& member);
  std::string first_member(Pool& pool);  // for a client that has read nothing; empty: there is none
  [[nodiscard]] bool exports_snapshot(const Pool& pool, const std::string& member) const;
  // These set Reader::chosen. False: it has to wait, because only the primary could replace its member.
  bool choose_replica(Client& client);
  void move_to_leader(Client& client);

  std::string_view fallback(Pool& pool);  // the leader; empty: it is absent, forbidden, or refuses connections
  // A client of this member cannot continue there, and no primary can show that another one is as current.
  bool is_stranded(Pool& pool, const std::string& member);

  // Sets the member that the client wants for its next transaction. False: it is stranded, and waits at the ReadGate.
  bool route(Client& client);
  void reroute(Pool& pool);  // the waiting clients, after a change in the cluster
  void connect_failed(Pool& pool, const std::string& member);
  [[nodiscard]] static std::string member_for_new_server(const Pool& pool);

  // The client has a server. True: it waits for InternalQuery::position.
  bool checks_position(Server& server);
  // True: the client queues again, at the front, for the member that has been decided.
  bool position_answered(Server& server);

  void snapshot_exported(Server& server);
  void snapshot_ended(Server& server);

 private:
  struct Export {
    uint64_t server = 0;
    std::string database, member;
  };

  void choose_wanted(Client& client);
  [[nodiscard]] bool is_usable(const Pool& pool, const std::string& member) const;
  std::string next_member(Pool& pool, bool even_behind);
  void ask(Server& server, bool after_pause);

  std::vector<Export> exports_;  // of all workers
};

}  // namespace pgdba::pool
