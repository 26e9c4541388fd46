// Answers POST /failsafe and keeps the consent on disk.
//
// Invariant (F1): a request is accepted only after the duration of the consent has been recorded durably. The record
// is removed when the consent has expired. A new agent counts the duration from its own start, so no clock is stored.
#pragma once

#include <optional>
#include <string>

#include "agent/local_pg.h"
#include "agent/rest/node.h"
#include "ha/core.h"
#include "net/http_server.h"
#include "net/loop.h"

namespace pgdba::agent {

class FailsafeApi {
 public:
  FailsafeApi(net::Loop& loop, const rest::Node& node, const LocalPg& local, std::optional<ha::Core>& core)
      : loop_(loop), node_(node), local_(local), core_(core), requested_(loop) {}

  // Blocking. Returns the duration of a previous agent's consent, or zero.
  Duration load();
  // Writes and removes the record.
  Task<void> run();

  static bool takes(const net::Request& request);
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);

 private:
  [[nodiscard]] std::string path() const;

  net::Loop& loop_;
  const rest::Node& node_;
  const LocalPg& local_;
  std::optional<ha::Core>& core_;
  net::Event requested_;
  Duration recorded_{};  // the disk has at least this duration
  std::string problem_;
};

}  // namespace pgdba::agent
