// `pgdba cluster list` prints the registered clusters and those that this server belongs to.

#include "cli/commands.h"

namespace pgdba::cli {

Done list(CommandContext& context) {
  auto known = deploy::list_clusters(context);
  if (!known) return std::unexpected(known.error());
  Terminal& terminal = context.terminal;
  wire::JsonValue clusters = wire::JsonValue::list();
  Table table({"NAME", "KIND", "SCOPE", "WHERE"});
  for (const deploy::ClusterListing& entry : *known) {
    wire::JsonValue item;
    item.set("name", entry.name).set("kind", entry.kind).set("managed", entry.managed).set("scope", entry.scope);
    item.set("data_dir", entry.data_dir).set("endpoints", wire::JsonValue::List(entry.endpoints.begin(), entry.endpoints.end()));
    if (entry.compose_dir) item.set("compose_dir", entry.compose_dir);
    clusters.add(item.set("added", entry.added ? wire::JsonValue(format_utc(*entry.added)) : wire::JsonValue()));
    table.row({{entry.name, Tint::bold, false}, {entry.kind}, {entry.scope}, {entry.location}});
  }
  switch (terminal.options().format) {
    case Format::table:
      if (known->empty()) {
        terminal.say(
            "no cluster is registered; next: pgdba up   or   pgdba cluster connect --name N --patroni-url URL");
      } else {
        terminal.data(table.render(terminal));
      }
      break;
    case Format::tsv: terminal.data(table.tsv()); break;
    default: {
      wire::JsonValue out;
      terminal.show(out.set("schema_version", 1).set("clusters", std::move(clusters)));
    }
  }
  return Exit::done;
}

}  // namespace pgdba::cli
