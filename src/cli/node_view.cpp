// Prints `pgdba node list` and `pgdba node status`.
#include "cli/commands.h"
#include "cli/etcd_view.h"

namespace pgdba::cli {

namespace {

constexpr std::chrono::hours kSoon{24 * 30};

Table::Cell etcd_cell(const Terminal& terminal, const deploy::EtcdQuorum& quorum, const std::string& server,
                      const std::string& role) {
  for (const auto& member : quorum.members) {
    if (terminal.table() && member.name == server && !member.healthy())
      return {role + " (" + member.state + ")", Tint::bad};
  }
  return {role};
}

void print_etcd_quorum(const Terminal& terminal, const deploy::EtcdQuorum& quorum) {
  terminal.say(etcd_summary(quorum));
  for (const auto& problem : quorum.problems) terminal.warn(problem.text + ": " + problem.field("remedy"));
}

}  // namespace

Done node_list(CommandContext& context, const deploy::NodeOptions& options) {
  const auto node = deploy::list_servers(context, options);
  if (!node) return std::unexpected(node.error());
  const bool human = context.terminal.table();  // scripts depend on the TSV headers
  Table table({"server", "address", "postgresql", "etcd", human ? "issues tokens" : "lets join",
               human ? "certificate expires" : "certificate until"});
  wire::JsonValue list = wire::JsonValue::list();
  for (const auto& server : node->servers) {
    const std::string& state = server.postgresql;
    const bool good = state == "primary" || state == "standby leader" || state == "streaming" || state == "none";
    const auto ends = parse_utc(server.certificate_ends);
    const bool old = ends && *ends < context.loop.wall_now() + kSoon;
    table.row({{server.name},
               {human && server.dns_name ? *server.dns_name + " (" + server.address + ")" : server.address},
               {human && state == "none" ? "none (" + server.role + ")" : state, good ? Tint::good : Tint::bad},
               etcd_cell(context.terminal, node->quorum, server.name, server.etcd.value_or("-")),
               {server.authority ? "yes" : "no"},
               {server.certificate_ends.substr(0, 10), old ? Tint::bad : Tint::none}});
    wire::JsonValue one;
    one.set("name", server.name)
        .set("address", server.address)
        .set("postgresql", state)
        .set("etcd", server.etcd)
        .set("authority", server.authority);
    list.add(
        one.set("certificate_ends", server.certificate_ends).set("role", server.role).set("dns_name", server.dns_name));
  }
  if (context.terminal.structured()) {
    wire::JsonValue out;
    out.set("cluster", node->cluster).set("servers", std::move(list));
    context.terminal.show(out.set("etcd_quorum", etcd_quorum_json(node->quorum)));
  } else {
    context.terminal.data(human ? table.render(context.terminal) : table.tsv());
    print_etcd_quorum(context.terminal, node->quorum);
  }
  return Exit::done;
}

Done node_status(CommandContext& context, const deploy::NodeOptions& options) {
  const auto node = deploy::server_status(context, options);
  if (!node) return std::unexpected(node.error());
  const auto utc = [](std::optional<WallTime> time) { return time ? std::optional(format_utc(*time)) : std::nullopt; };
  wire::JsonValue out;
  out.set("cluster", node->cluster)
      .set("name", node->name)
      .set("address", node->address)
      .set("settings", node->settings_dir)
      .set("data", node->state_dir);
  out.set("etcd", node->etcd)
      .set("authority", node->authority)
      .set("certificate_ends", utc(node->certificate_ends))
      .set("authority_ends", utc(node->authority_ends))
      .set("role", node->role);
  if (node->dns_name || context.terminal.structured()) out.set("dns_name", node->dns_name);
  if (context.terminal.structured()) {
    context.terminal.show(out.set("etcd_quorum", etcd_quorum_json(node->quorum)));
    return Exit::done;
  }
  // Scripts can depend on the header of the tab-separated form.
  Table table = context.terminal.table() ? Table({"property", "value"}) : Table({"what", "is"});
  for (const auto& [name, value] : *out.as_object()) {
    const std::string* text = value.as_text();
    if (name == "etcd" && text != nullptr) {
      table.row({{name}, etcd_cell(context.terminal, node->quorum, node->name, *text)});
      continue;
    }
    table.row({{name}, {text != nullptr ? *text : value.as_boolean() ? (*value.as_boolean() ? "yes" : "no") : "-"}});
  }
  context.terminal.data(context.terminal.table() ? table.render(context.terminal) : table.tsv());
  print_etcd_quorum(context.terminal, node->quorum);
  if (node->unfinished)
    context.terminal.warn("`pgdba node create` or `join` has not finished on this server: rerun that command");
  context.terminal.say("all servers: pgdba node list   PostgreSQL: pgdba status");
  return Exit::done;
}

}  // namespace pgdba::cli
