// `eval "$(pgdba env)"`: afterwards plain psql, pg_dump and every libpq program talk to the leader, whoever it is, and
// $PGDBA_POOLER_URL is what an application should be given.
#include <fmt/format.h>

#include "base/text.h"
#include "cli/commands.h"

namespace pgdba::cli {

namespace {

// For a POSIX shell: single quotes take everything but themselves.
std::string shell_quoted(std::string_view text) {
  std::string out = "'";
  for (char c : text) {
    if (c == '\'')
      out += "'\\''";
    else
      out += c;
  }
  return out + "'";
}

}  // namespace

Done env(CommandContext& context, const EnvOptions& options) {
  const auto found = deploy::find_deployment(context, options.target);
  if (!found) return std::unexpected(found.error());
  const auto connections = (*found)->connections();
  if (!connections) return std::unexpected(connections.error());

  deploy::Variables variables;
  const auto add = [&](const deploy::Variables& more) { variables.insert(variables.end(), more.begin(), more.end()); };
  const deploy::Urls urls = connections->urls();
  if (!urls.pooler.libpq.empty())
    add({{"PGDBA_POOLER_URL", urls.pooler.libpq}, {"PGDBA_POOLER_RO_URL", urls.pooler_ro}, {"PGDBA_POOLER_JDBC_URL", urls.pooler.jdbc}});
  add({{"PGDBA_DIRECT_URL", urls.libpq}, {"PGDBA_DIRECT_JDBC_URL", urls.jdbc}, {"PGDBA_REST_URLS", join((*found)->rest_urls(), ",")}});
  add(connections->extra_variables);
  add(connections->for_clients().libpq_variables());
  add({{"PGUSER", "postgres"}, {"PGDATABASE", "postgres"}, {"PGTARGETSESSIONATTRS", "read-write"}, {"PGCONNECT_TIMEOUT", "3"}});
  const Terminal& terminal = context.terminal;
  if (terminal.options().format == Format::json || terminal.options().format == Format::yaml) {
    wire::JsonValue out;
    out.set("schema_version", 1);
    for (const auto& [name, value] : variables) out.set(name, value);
    terminal.show(out);
    return Exit::done;
  }
  for (const auto& [name, value] : variables) terminal.data(fmt::format("export {}={}\n", name, shell_quoted(value)));
  if (terminal.tty_out())
    terminal.say(fmt::format("# to set these variables, run:  eval \"$(pgdba env{})\"", (*found)->target().flag()));
  return Exit::done;
}

}  // namespace pgdba::cli
