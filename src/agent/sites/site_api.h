// /pgdba/site: reports to the other site, and executes the steps of ha/standby_cluster/site_roles.h for a command.
//
// A POST has `action` (promote, demote or unlink), and optionally `force`, `dry_run` and `save`. The response has
// `result`: done, wait, refused, ready (a dry run found something to do), promoting, diverged or saved. The command
// confirms `diverged` by repeating its `directory` in `save`.
#pragma once

#include "agent/sites/site_link.h"
#include "net/http_server.h"

namespace pgdba::agent {

class SiteApi {
 public:
  SiteApi(net::Loop& loop, rest::Node& node, LocalPg& local, SiteLink& link, dcs::Store& store, std::string prefix)
      : loop_(loop), node_(node), local_(local), link_(link), store_(store), prefix_(std::move(prefix)) {}

  static bool takes(const net::Request& request);
  Task<net::Response> answer(const net::Request& request, const net::PeerAddress& peer);

 private:
  Task<model::SiteReport> report(bool confirm);
  Task<wire::JsonValue> execute(wire::JsonValue order);
  Task<wire::JsonValue> unlink(bool dry_run);
  Task<wire::JsonValue> save_wal(wire::JsonValue order, model::WalPath path, Lsn fork);

  net::Loop& loop_;
  rest::Node& node_;
  LocalPg& local_;
  SiteLink& link_;
  dcs::Store& store_;
  std::string prefix_;
};

}  // namespace pgdba::agent
