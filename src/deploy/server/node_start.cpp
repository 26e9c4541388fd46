// `pgdba node start`: everything of this server that does not run. systemd does it by itself at boot; elsewhere a start
// script calls this.
#include <fmt/format.h>

#include "deploy/server/node_common.h"

namespace pgdba::deploy {

Done node_start(Context& context, const NodeOptions& options) {
  if (auto root = need_root("start"); !root) return tl::unexpected(root.error());
  auto node = find_node(options);
  if (!node) return tl::unexpected(node.error());
  auto identity = os::choose_identity(node->state());
  if (!identity) return tl::unexpected(as_failure(identity.error()));
  if (auto done = node::start_services(*node, node::kAllServices, *identity); !done)
    return tl::unexpected(as_failure(done.error()));
  const os::ActAs act(*identity);
  const auto patience = from_seconds(options.timeout_s);
  if (auto wrote = wait_write(context, *node, context.loop.after(patience)); !wrote)
    return tl::unexpected(wrote.error());
  context.progress.phase("a write through this server's pooler was acknowledged");
  return Exit::done;
}

}  // namespace pgdba::deploy
