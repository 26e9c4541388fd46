// Keeps one client's sequence values from another client's lastval() and currval() where SessionReset does not discard
// them.
//
// Invariant: DISCARD SEQUENCES precedes a client's first such call on a server that it has not drawn from, and from
// then on its first request on each server that another client has used.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class SequenceValues : Component<FunctionCalls, InternalRequests> {
 public:
  using Component::Component;
  void note_call(Client& client) const;
  bool may_read(Client& client, const Traces& traces) const;
  void discard_before(Server& server, const Traces& traces);
  void discard_before_query(Server& server, std::string_view text, const Traces& traces);
  void discard(Server& server);
};

}  // namespace pgdba::pool
