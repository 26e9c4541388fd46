#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>

#include "base/text.h"
#include "net/log.h"
#include "os/durable.h"
#include "os/identity.h"
#include "pg/config/config_files.h"
#include "pg/config/hba.h"
#include "pg/config/ident.h"
#include "pg/config/member_files.h"
#include "pg/config/own_files.h"
#include "pg/datadir/room.h"
#include "pg/config/own_settings.h"
#include "pg/config/start_settings.h"
#include "pg/datadir/elsewhere.h"
#include "pg/datadir/marks.h"
#include "pg/wal/history.h"

namespace pgdba::pg {

namespace {

using model::PgConfig;

// "name = value" or "name value"; comments and blank lines have no name.
std::string setting_name(std::string_view line) {
  line = trim(line);
  if (line.starts_with('#')) return {};
  return lower(line.substr(0, line.find_first_of(" \t=")));
}

// The original postgresql.conf becomes the base, once. A crash between the two steps leaves no postgresql.conf, and
// then the base is there already.
Result<void> keep_base(const Layout& layout) {
  auto there = os::read_data_file(layout.postgresql_conf());
  if (there && !is_our_conf(*there)) {
    if (os::target_exists(layout.base_conf())) return {};  // a file of another agent's, Patroni's say, which has the same base
    return os::rename_durably(layout.postgresql_conf(), layout.base_conf());
  }
  if (!os::target_exists(layout.base_conf())) return os::write_durably(layout.base_conf(), "");
  return {};
}

Result<std::vector<std::string>> first_hba(const Layout& layout) {
  std::string base = layout.in_data("pg_hba.base.conf");
  auto there = os::read_data_file(layout.hba_conf());
  if (!os::target_exists(base)) {
    if (auto kept = os::write_durably(base, there && !is_our_hba(*there) ? *there : ""); !kept)
      return std::unexpected(kept.error());
  }
  auto text = os::read_data_file(base);
  if (!text) return std::unexpected(text.error());
  return split(*text, '\n');
}

// pg_ident.conf without configured lines. As in Patroni, deleting the key keeps the file: its mappings may have come
// with a clone of another member.
std::string remaining_ident(const std::string& text, bool empty_list, std::vector<std::string>& warnings) {
  const auto is_mapping = [](const std::string& line) { return !setting_name(line).empty(); };
  if ((empty_list || is_our_conf(text)) && std::ranges::any_of(split(with_agent_map(text, "", ""), '\n'), is_mapping)) {
    warnings.emplace_back(empty_list ? "postgresql.pg_ident is empty, but the mappings in pg_ident.conf still apply; edit that file to remove them"
                                     : "postgresql.pg_ident is not set, but its previous mappings still apply; set it to [] to remove them");
  }
  return text;
}

}  // namespace

Result<bool> clean_auto_conf(const Layout& layout) {
  auto text = os::read_data_file(layout.auto_conf());
  if (!text) return false;
  std::string kept;
  for (const std::string& line : split(*text, '\n')) {
    const std::string name = setting_name(line);
    if (name.empty() || !wins_over_files(name)) {
      kept += line + "\n";
    } else if (goes_to_command_line(name)) {  // somebody's wish, unlike what pg_basebackup leaves there
      log::warning("postgres", "ALTER SYSTEM cannot set {}, which must be the same on all members; use: pgdba cluster config set postgresql.parameters.{}=…", name, name);
    }
  }
  while (kept.ends_with("\n\n")) kept.pop_back();
  if (trim(kept) == trim(*text)) return false;
  return os::write_if_different(layout.auto_conf(), kept);
}

Result<Written> write_files(const Settings& settings, FileInputs inputs, const PgConfig& config,
                            const Install& install) {
  const Layout& layout = settings.layout;
  // Somebody's server gets our files for the first time: its own rules are kept for its way back.
  const bool found = !os::target_exists(layout.base_conf()) && !os::target_exists(layout.initdb_mark()) && !os::target_exists(layout.unusable_mark());
  const auto problems = prepare_included_files(settings, inputs);
  if (!problems) return std::unexpected(problems.error());
  const bool emptied_ident_list = std::erase(inputs.pg_ident, kEmptiedIdentList) > 0;
  const bool empty_ident_list = emptied_ident_list || std::erase(inputs.pg_ident, kEmptyIdentList) > 0;
  const auto ident = unconfigured_ident(layout, inputs, emptied_ident_list);
  const bool keeps_hba = inputs.pg_hba.empty();  // at least for the roles without a list
  const FileInputs of_all_roles = inputs;
  inputs = inputs_for_role(std::move(inputs), role_of_config(config));
  if (!ident && (inputs.pg_ident.empty() || !inputs.roles.empty())) return std::unexpected(ident.error());
  if (keeps_hba || found) {
    auto lines = first_hba(layout);
    if (!lines) return std::unexpected(lines.error());
    if (inputs.pg_hba.empty()) inputs.pg_hba = std::move(*lines);
  }
  const std::string peer_user = settings.use_peer ? os::user_name(::geteuid()) : "";
  auto marks = recent_timeline_nonces(layout);
  if (!marks) return std::unexpected(marks.error());
  inputs.timeline_marks = std::move(*marks);
  inputs.wal_space_is_low = space_is_low(layout.in_data("pg_wal"));
  RenderedFiles files = render(settings, inputs, config, install, peer_user);
  if (files.pg_ident.empty()) files.pg_ident = remaining_ident(*ident, empty_ident_list, files.warnings);
  files.pg_ident = with_agent_map(files.pg_ident, peer_user, settings.superuser.user);
  if (std::ranges::all_of(inputs.pg_hba, [](const std::string& line) { return setting_name(line).empty(); }))
    files.warnings.emplace_back("postgresql.pg_hba is not set and pg_hba.base.conf has no rules, so clients cannot connect");
  Written out;
  out.needs_agent_role = files.needs_agent_role;
  out.generation = files.generation;
  out.warnings = std::move(files.warnings);
  out.warnings.insert(out.warnings.end(), problems->begin(), problems->end());
  if (auto kept = keep_base(layout); !kept) return std::unexpected(kept.error());
  auto write = [&](const std::string& path, const std::string& text) -> Result<void> {
    auto done = os::write_if_different(path, text);
    if (!done) return std::unexpected(std::move(done.error()).context("while writing the configuration"));
    out.changed = out.changed || *done;
    out.access_changed = out.access_changed || (*done && (path == layout.live_hba_conf() || path == layout.ident_conf()));
    return {};
  };
  // pgdba.ha.conf says what the whole means, so it comes last; the other order would claim a gate that is not closed
  // yet. Before it, too, what holds at rest: the postmaster that is started next leaves it behind when it is killed.
  std::vector<std::pair<std::string, const std::string*>> order;
  if (!files.passfile.empty()) order.emplace_back(settings.walreceiver_passfile(), &files.passfile);
  order.emplace_back(layout.ident_conf(), &files.pg_ident);
  order.emplace_back(layout.hba_conf(), &files.rest_hba);
  order.emplace_back(layout.postgresql_conf(), &files.postgresql_conf);
  order.emplace_back(layout.live_hba_conf(), &files.pg_hba);
  order.emplace_back(layout.ha_conf(), &files.ha_conf);
  const bool serves = config.upstream == PgConfig::Upstream::none && config.term != 0 && !config.gate_closed;
  if (auto allowed = allow_tablespaces(layout, settings.create_tablespace, !serves); !allowed) return std::unexpected(allowed.error());
  if (auto remembered = remember_waldir(layout); !remembered) return std::unexpected(remembered.error());
  auto cleaned = clean_auto_conf(layout);
  if (!cleaned) return std::unexpected(cleaned.error());
  out.changed = out.auto_conf_changed = *cleaned;
  for (const auto& [path, text] : order) {
    if (auto done = write(path, *text); !done) return std::unexpected(done.error());
  }
  if (out.access_changed && serves && !settings.create_tablespace) {
    log::info("pg", "CREATE TABLESPACE is disabled (pg_tblspc: Permission denied): all nodes on this host would write to the same directory");
  }
  if (config.upstream != PgConfig::Upstream::none && config.upstream != PgConfig::Upstream::frozen) {
    if (auto removed = remove_stubs_after_local_wal(layout); !removed) return std::unexpected(removed.error());
  }
  if (auto dropped = ident ? drop_ident_copy(layout, of_all_roles) : Result<void>(); !dropped) return std::unexpected(dropped.error());
  return out;
}

namespace {

std::string_view ha_conf_value(std::string_view ha_conf, std::string_view name) {
  const std::string key = fmt::format("\n{} = '", name);
  auto at = ha_conf.find(key);
  if (at == std::string_view::npos) return {};
  auto from = at + key.size();
  return ha_conf.substr(from, ha_conf.find('\'', from) - from);
}

std::optional<PgConfig> ha_config_in(std::string_view ha_conf) {
  auto parsed = parse_ha_config(ha_conf_value(ha_conf, "pgdba.ha_config"));
  if (parsed) parsed->starts = ha_conf_value(ha_conf, "pgdba.starts");
  if (parsed) parsed->standby_slots = ha_conf_value(ha_conf, "pgdba.standby_slots");
  return parsed;
}

}  // namespace

Result<PgConfig> read_on_disk(const Layout& layout) {
  PgConfig unknown;  // somebody else's files: nothing safe may be said of them
  unknown.upstream = PgConfig::Upstream::member;
  unknown.gate_closed = false;
  auto conf = os::read_data_file(layout.postgresql_conf());
  if (!conf && conf.error().code == Errc::not_found) return PgConfig{};
  if (!conf) return std::unexpected(conf.error());
  if (!is_our_conf(*conf)) return unknown;
  auto ha = os::read_data_file(layout.ha_conf());
  if (!ha && ha.error().code == Errc::not_found) return PgConfig{};
  if (!ha) return std::unexpected(ha.error());
  auto parsed = ha_config_in(*ha);
  if (!parsed) return unknown;
  auto hba = os::read_data_file(layout.live_hba_conf());
  if (hba && !hba_gate_closed(*hba)) parsed->gate_closed = false;
  return *parsed;
}

Result<PgConfig> read_ha_config(const Layout& layout) {
  auto ha = os::read_data_file(layout.ha_conf());
  if (!ha) return std::unexpected(ha.error());
  auto config = ha_config_in(*ha);
  if (!config) return fail(Errc::invalid, fmt::format("{} is not in the format that this agent writes", layout.ha_conf()));
  return *config;
}

}  // namespace pgdba::pg
