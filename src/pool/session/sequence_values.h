// Keeps one client's sequence values from another client's lastval() and currval().
//
// Invariant: once a client of a pool has called one of them, DISCARD SEQUENCES precedes each change of clients on a
// server that may hold such a value.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class SequenceValues : Component<FunctionCalls, InternalRequests> {
 public:
  using Component::Component;
  void note_call(Client& client) const;
  bool may_read(Client& client, const Traces& traces) const;
  [[nodiscard]] bool expects_call(const Client& client) const;
  void discard_before(Server& server, const Traces& traces);
  void discard_before_query(Server& server, std::string_view text, const Traces& traces);
  void discard(Server& server);
};

}  // namespace pgdba::pool
