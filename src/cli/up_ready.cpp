#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "cli/commands.h"
#include "cli/status_view.h"

namespace pgdba::cli {

namespace {

std::string what_to_type(const Terminal& terminal, const Target& target, const deploy::Urls& urls) {
  std::string flag = target.flag();
  auto bold = [&](const std::string& text) { return terminal.tint(Tint::bold, text); };
  std::string out = urls.pooler.libpq.empty()
                        ? "\nConnect to the leader:\n  " + bold(fmt::format("PGPASSFILE={} {}", urls.passfile, urls.psql))
                        : "\nConnect through the pooler, which follows the leader:\n  " + bold(urls.pooler.psql);
  out += "\n\nNext:\n";
  const std::pair<std::string, const char*> commands[] = {
      {to_type("pgdba env" + flag), "print all connection URLs"},
      {to_type("pgdba status" + flag + " --watch"), "show roles and replication lag"},
      {to_type("pgdba kill" + flag + " primary"), "test a failover"}};
  size_t width = 0;
  for (const auto& [command, about] : commands) width = std::max(width, command.size());
  for (const auto& [command, about] : commands)
    out += "  " + bold(command) + std::string(width - command.size(), ' ') + "   # " + about + "\n";
  return out;
}

}  // namespace

deploy::OnReady ready_printer(const CommandContext& context) {
  return [&context](const Deployment& deployment, const deploy::FullSight& full) {
    const Terminal& terminal = context.terminal;
    print_status(terminal, deployment, full, context.loop.now());
    if (terminal.table()) terminal.data(what_to_type(terminal, deployment.target(), deployment.urls(full.sight)));
  };
}

Done run_up(CommandContext& context, deploy::UpOptions options) {
  options.on_ready = ready_printer(context);
  return deploy::up(context, options);
}

}  // namespace pgdba::cli
