// Prints the results of `pgdba cluster switchover`, `failover`, `recover` and `config show`.
#include <fmt/format.h>

#include "cli/commands.h"
#include "wire/config_json.h"

namespace pgdba::cli {

namespace {

// There is no leader yet: shows the plan and each member's data.
void show_plan(const Terminal& terminal, const std::string& plan, const ops::Holder& leader,
               const wire::JsonValue& told) {
  if (!terminal.structured()) return terminal.data(plan + "\n");
  wire::JsonValue out;
  out.set("schema_version", 1).set("dry_run", true).set("plan", plan).set("leader", leader.name);
  terminal.show(out.set("members", told["members"]));
}

}  // namespace

Done run_leader_change(CommandContext& context, const ops::MoveOptions& options) {
  const auto change = ops::move_leader(context, options);
  if (!change) return std::unexpected(change.error());
  if (const Terminal& terminal = context.terminal; terminal.structured() && !terminal.dry_run()) {
    wire::JsonValue out;
    out.set("schema_version", 1).set("from", change->from).set("to", change->to);
    terminal.show(out.set("seconds", terminal.elapsed_seconds()));
  }
  return Exit::done;
}

Table holders_table(const std::vector<ops::Holder>& holders) {
  const bool several = !ops::one_database(holders);
  std::vector<std::string> header = {"MEMBER", "STATE", "TERM", "TIMELINE", "DATA UP TO"};
  if (several) header.emplace_back("SYSTEM ID");
  Table table(header);
  for (const ops::Holder& h : holders) {
    const char* state = !h.running ? "missing" : h.lsn ? "ready" : "no position";
    std::vector<Table::Cell> row = {{h.name},
                                    {state, h.ready() ? Tint::good : Tint::bad},
                                    {h.term ? fmt::format("{}", *h.term) : "?", Tint::none, true},
                                    {h.timeline ? fmt::format("{}", *h.timeline) : "?", Tint::none, true},
                                    {h.lsn ? format_lsn(*h.lsn) : "?"}};
    if (several) row.push_back({h.system_id.empty() ? "?" : h.system_id});
    table.row(std::move(row));
  }
  return table;
}

Done run_recover(CommandContext& context, const ops::RecoverOptions& options) {
  auto begun = ops::ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  ops::ClusterAction& action = **begun;
  Terminal& terminal = context.terminal;
  const auto told = terminal.dry_run() ? ops::fetch_recovery(action) : ops::await_positions(action);
  if (!told) return std::unexpected(told.error());
  const std::string leads = told->text("leader");
  if (!leads.empty()) return ops::nothing_to_recover(action, leads, options.leader);
  const std::vector<ops::Holder> holders = ops::read_holders(*told);
  terminal.say(holders_table(holders).render(terminal));
  auto chosen = ops::choose_leader(holders, options.leader, action.target.flag());
  if (!chosen) return std::unexpected(chosen.error());
  const ops::Holder& leader = **chosen;
  const std::string cost = ops::possible_cost(holders, leader) + ops::missing_members_warning(*told);
  const std::string upto = fmt::format("with its data up to {}", format_lsn(*leader.lsn));
  if (terminal.options().dry_run) {
    show_plan(terminal, fmt::format("would make {} the leader, {}.{}", leader.name, upto, cost), leader, *told);
    return Exit::done;
  }
  if (auto sure = terminal.confirm(fmt::format("Make {} the leader, {}?{}", leader.name, upto, cost)); !sure) {
    return std::unexpected(sure.error());
  }
  if (terminal.options().yes && !cost.empty())
    terminal.say(fmt::format("{} will become the leader.{}", leader.name, cost));
  const auto after = ops::let_lead(action, leader, options.timeout_s);
  if (!after) return std::unexpected(after.error());
  if (terminal.structured()) {
    wire::JsonValue out;
    out.set("schema_version", 1).set("leader", after->leader).set("seconds", terminal.elapsed_seconds());
    const std::string& id = after->system_identifier;
    terminal.show(out.set("system_id", id.empty() ? wire::JsonValue() : wire::JsonValue(id)));
  }
  return Exit::done;
}

Done config_show(CommandContext& context, const ops::ConfigOptions& options) {
  auto begun = ops::ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  auto text = (*begun)->fetch_config();
  if (!text) return std::unexpected(text.error());
  auto value = wire::parse_json_value(*text);
  if (!value) return give_up(Exit::failed, value.error().text);
  // Text output is the settings as YAML, which `config set --file` accepts. JSON output has the usual envelope.
  const Terminal& terminal = context.terminal;
  switch (terminal.options().format) {
    case Format::table: terminal.data(wire::format_yaml_value(*value)); break;
    case Format::tsv: {
      Table table({"PATH", "VALUE"});
      auto settings = wire::diff_config("{}", *text);
      if (!settings) return give_up(Exit::failed, settings.error().text);
      for (const auto& setting : *settings) table.row({{setting.path}, {setting.after}});
      terminal.data(table.tsv());
      break;
    }
    default: {
      wire::JsonValue out;
      terminal.show(out.set("schema_version", 1).set("scope", (*begun)->before.scope).set("config", std::move(*value)));
    }
  }
  return Exit::done;
}

}  // namespace pgdba::cli
