#include "agent/rest/config_write.h"

#include <algorithm>
#include <utility>

#include "wire/keys.h"

namespace pgdba::agent::rest {

Task<Result<bool>> write_config(Node& node, model::Revision revision, std::string json, BootTime deadline) {
  const std::string key(wire::keys::config);
  dcs::Txn txn;
  txn.compares.push_back(dcs::Compare::mod_is(key, revision));
  txn.then_ops.push_back(dcs::Op::put(key, json));

  const auto first = co_await node.write(txn, std::min(deadline, node.now() + 1s));
  if (first) co_return first->succeeded;
  const bool unknown = first.error().code == Errc::timeout;
  if (!unknown && first.error().code != Errc::unavailable) co_return std::unexpected(first.error());

  const auto second = co_await node.write(std::move(txn), deadline);
  if (!second) co_return std::unexpected(unknown ? first.error() : second.error());
  if (second->succeeded || !unknown) co_return second->succeeded;

  // The comparison may have failed because of the first attempt.
  const auto unchanged = [&] {
    const model::ClusterView* view = node.cluster();
    return view == nullptr || (view->config && view->config->mod == revision);
  };
  while (unchanged() && node.now() < deadline) co_await node.changed(deadline);
  if (!unchanged() && node.cluster()->config_json == json) co_return true;
  co_return std::unexpected(first.error());
}

}  // namespace pgdba::agent::rest
