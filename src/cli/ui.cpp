// `pgdba ui`: the address of the page that every agent serves, and a browser with it where there is a screen.
#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>

#include "cli/commands.h"
#include "net/process.h"
#include "ops/action.h"

namespace pgdba::cli {

namespace {

// Prefers a replica, whose page remains available during a failover.
std::string member_to_watch(const Sight& status) {
  auto streams = std::ranges::find_if(
      status.members, [](const MemberSight& member) { return member.status && member.state == "streaming"; });
  return streams != status.members.end() ? streams->endpoint : client::best_endpoint(status);
}

// Whether a browser was asked to; what it makes of it, it shows.
bool open_browser(std::string url) {
  if (std::getenv("DISPLAY") == nullptr && std::getenv("WAYLAND_DISPLAY") == nullptr) return false;
  net::ProcessSpec spec;
  spec.argv = {"xdg-open", std::move(url)};
  spec.own_group = false;
  return net::start_and_forget(std::move(spec)).has_value();
}

}  // namespace

Done ui(CommandContext& context, const UiOptions& options) {
  auto action = ops::ClusterAction::begin(context, options.target);
  if (!action) return std::unexpected(action.error());
  const std::string url = member_to_watch((*action)->before) + "/ui";
  (*action)->act.reset();  // the browser is the caller's
  const Terminal& terminal = context.terminal;
  if (terminal.structured()) {
    wire::JsonValue out;
    terminal.show(out.set("schema_version", 1).set("url", url));
    return Exit::done;
  }
  terminal.data(url + "\n");
  if (terminal.tty_out() && !options.print && !open_browser(url))
    terminal.say("could not start a browser; open the URL manually");
  return Exit::done;
}

}  // namespace pgdba::cli
