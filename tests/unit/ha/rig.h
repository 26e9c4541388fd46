// Stories of one member: what happens in its cluster, and below that what it decides.
//
//   a: lost                 the server of a is gone, and its lease runs on
//   > writes suspect: …     and this member says so in etcd
//
// The member runs the real core, on an etcd that compares and writes as etcd does and a PostgreSQL that does at once
// what it is told. The other members are events: see rig_events.cpp; a test adds its own by on(). A story begins with
// three members, a leading, b and c streaming from it. Half a second passes after each event; "wait 3s" lets more pass.
// Shown is what changes something for people: not leases, member keys, probes and readings.
//
// run() carries out the lines without ">" and gives the story as it should have been; a test compares the two.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "ha/core.h"

namespace pgdba::ha {

struct Rig {
  using Event = std::function<void(Rig&, const std::string& member)>;

  // `prepare` may change what the member is told of itself.
  explicit Rig(const std::string& name, const std::function<void(Self&)>& prepare = {});

  void on(const std::string& event, Event what) { events[event] = std::move(what); }
  std::string run(std::string_view script);
  void step();

  // For events.
  template <class T>
  void put(std::optional<model::Keyed<T>>& key, T value, model::LeaseId lease = 0) {
    ++etcd.revision;
    key = model::Keyed<T>{std::move(value), etcd.revision, key ? key->create : etcd.revision, lease};
  }
  template <class T>
  void put(std::map<std::string, model::Keyed<T>>& keys, const std::string& name, T value) {
    ++etcd.revision;
    keys[name] = model::Keyed<T>{std::move(value), etcd.revision, etcd.revision, 0};
  }
  void leads(const std::string& member);  // elected, promoted and open
  void postgres_ends(bool unexpected);
  void connect();  // streams where the configuration says, if somebody is there

  std::string self;
  model::ClusterView etcd;
  model::ClusterView seen;  // what the watch has shown of it
  bool watch_lags = false;
  View view;
  Lsn end{0x1000};                  // of this member's WAL
  std::map<std::string, Lsn> ends;  // of the others'
  uint64_t load = 0;                // bytes of WAL that clients write between two steps
  bool disk_hangs = false;          // what is written from now on stays in memory
  Lsn on_disk{0x1000};
  int at_once = 0;                            // steps after which the next one was wanted at once
  uint64_t behind = 0;                        // what the followers of this member have not flushed yet
  std::set<std::string> lost;                 // members that nobody reaches
  std::set<std::string> in_doubt;             // members that say that their WAL may be incomplete
  std::set<std::string> followers{"b", "c"};  // who streams from this member when it is a primary
  Duration lease_ttl = 3s;                    // as etcd reports it
  std::set<std::string> failing;              // actions that fail, by name
  std::set<std::string> endless;              // those that go on for the rest of the story
  bool panics = false;                        // when its PostgreSQL is stopped
  std::map<std::string_view, int> given;      // how often each kind of action was
  std::map<uint32_t, Lsn> forks;              // where the leader's history leaves a timeline
  std::map<std::string, Event> events;
  std::function<void(const std::string& member, Peer&)> adjust_peer;  // changes the result of a probe
  std::vector<std::string> decided;
  std::string state;
  std::vector<std::string> warnings;
  std::string answered;  // to an operator's request

 private:
  void note(const Action& action);
  Completion carry_out(const Action& action);
  bool carry_out(const Txn& txn);
  void change_postgres(const Body& body);
  void ask(const Body& body);
  void start(bool as_primary);

  Core core_;
};

// What every story may use.
const std::map<std::string, Rig::Event>& common_events();

// The story as it is written is the story as it goes.
void expect_story(Rig& rig, std::string_view script);

}  // namespace pgdba::ha
