#include "pg/server/answers.h"

#include <fmt/format.h>

#include <charconv>

#include "base/postgres_versions.h"
#include "base/text.h"
#include "model/published_settings.h"
#include "pg/config/config_files.h"
#include "pg/config/start_settings.h"
#include "pg/conninfo.h"
#include "pg/sql/pooler_lookup.h"

namespace pgdba::pg {

namespace {

using model::PgConfig;

std::optional<WallTime> from_epoch_us(std::optional<int64_t> us) {
  if (!us) return std::nullopt;
  return WallTime(std::chrono::microseconds(*us));
}

std::string text_of(const net::Rows& rows, std::string_view column) {
  return std::string(rows.text(0, column).value_or(""));
}

// Rows as one text: chr(30) between rows, chr(31) between fields.
std::vector<model::ReplicationRow> parse_replication(std::string_view text) {
  std::vector<model::ReplicationRow> out;
  for (const std::string& row : split(text, '\x1e')) {
    std::vector<std::string> fields = split(row, '\x1f');
    if (fields.size() != 11) continue;
    auto lsn = [&](size_t at) { return parse_lsn(fields[at]).value_or(Lsn{}); };
    model::ReplicationRow one;
    one.pid = static_cast<int>(parse_int(fields[0]).value_or(0));
    one.application_name = fields[1];
    one.client_addr = fields[2];
    one.state = fields[3];
    one.sync_state = fields[4];
    one.sent = lsn(5);
    one.write = lsn(6);
    one.flush = lsn(7);
    one.replay = lsn(8);
    one.usename = fields[9];
    one.sync_priority = static_cast<int>(parse_int(fields[10]).value_or(0));
    out.push_back(std::move(one));
  }
  return out;
}

// The columns that came later than PostgreSQL 13.
std::string slots_query(int major) {
  const std::string_view invalidated = pg_has(major, PgFeature::slot_invalidation_reason)  ? " OR invalidation_reason IS NOT NULL"
                                       : pg_has(major, PgFeature::slot_conflicting_column) ? " OR coalesce(conflicting, false)"
                                                                                           : "";
  const std::string_view without_internal =
      pg_has(major, PgFeature::conflict_detection_slot) ? " WHERE slot_name <> 'pg_conflict_detection'" : "";
  const std::string_view copies = pg_has(major, PgFeature::failover_slots) ? "failover::int, synced::int" : "0, 0";
  const std::string_view two_phase = pg_has(major, PgFeature::two_phase_slots) ? "two_phase::int" : "0";
  return fmt::format(
      " (SELECT string_agg(concat_ws(chr(31), slot_name, (slot_type = 'logical')::int, coalesce(database, ''), coalesce(plugin, ''),"
      " active::int, temporary::int, (coalesce(wal_status, '') = 'lost'{})::int, (xmin IS NOT NULL OR catalog_xmin IS NOT NULL)::int,"
      " coalesce(restart_lsn, '0/0'), coalesce(confirmed_flush_lsn, '0/0'), {}, {}, coalesce(datoid, 0)), chr(30) ORDER BY slot_name)"
      " FROM pg_replication_slots{}) AS slots,",
      invalidated, copies, two_phase, without_internal);
}

std::vector<model::Slot> parse_slots(std::string_view text) {
  std::vector<model::Slot> out;
  for (const std::string& row : split(text, '\x1e')) {
    std::vector<std::string> fields = split(row, '\x1f');
    if (fields.size() != 14) continue;
    auto yes = [&](size_t at) { return fields[at] == "1"; };
    model::Slot one;
    one.name = fields[0];
    one.kind = {yes(1), fields[2], fields[3], yes(10)};
    one.active = yes(4);
    one.temporary = yes(5);
    one.lost = yes(6);
    one.holds_rows = yes(7);
    one.restart = parse_lsn(fields[8]).value_or(Lsn{});
    one.confirmed = parse_lsn(fields[9]).value_or(Lsn{});
    one.synced = yes(11);
    one.two_phase = yes(12);
    one.database_oid = static_cast<uint32_t>(parse_int(fields[13]).value_or(0));
    out.push_back(std::move(one));
  }
  return out;
}

std::optional<std::string> conninfo_value(std::string_view conninfo, std::string_view key) {
  // Written by us: key='value' with backslashes before quotes and backslashes.
  std::string wanted = fmt::format("{}='", key);
  size_t at = 0;
  while ((at = conninfo.find(wanted, at)) != std::string_view::npos) {
    if (at == 0 || conninfo[at - 1] == ' ') break;
    ++at;
  }
  if (at == std::string_view::npos) return std::nullopt;
  std::string out;
  for (at += wanted.size(); at < conninfo.size() && conninfo[at] != '\''; ++at) {
    if (conninfo[at] == '\\' && at + 1 < conninfo.size()) ++at;
    out += conninfo[at];
  }
  return out;
}

}  // namespace

std::string observation_query(int major, const Settings& settings) {
  const bool has_pause_state = pg_has(major, PgFeature::replay_pause_state);
  // Every function that fails in one of the two roles stands in a CASE on the role as read first.
  return fmt::format(
      "SELECT r.rec AS in_recovery,"
      " CASE WHEN NOT r.rec THEN pg_current_wal_insert_lsn() END AS insert_lsn,"
      " CASE WHEN NOT r.rec THEN pg_current_wal_flush_lsn() END AS flush_lsn,"
      " CASE WHEN NOT r.rec THEN substr(pg_walfile_name(pg_current_wal_insert_lsn()), 1, 8) END AS timeline,"
      " pg_last_wal_replay_lsn() AS replay_lsn,"
      " pg_last_wal_receive_lsn() AS receive_lsn,"
      " CASE WHEN r.rec THEN {0} END AS paused,"
      " (extract(epoch FROM pg_last_xact_replay_timestamp()) * 1000000)::bigint AS replay_us,"
      " (extract(epoch FROM pg_postmaster_start_time()) * 1000000)::bigint AS started_us,"
      " w.pid IS NOT NULL OR a.receivers > 0 AS has_walreceiver, w.pid AS receiver_pid,"
      " w.status, w.received_tli, w.sender_host, w.sender_port, w.latest_end_lsn, w.written_lsn,"
      " a.startup_wait, a.receiver_wait, a.sessions, a.transactions, a.await_standby, a.await_wal_write,"
      " (SELECT string_agg(concat_ws(chr(31), pid, coalesce(application_name, ''), coalesce(host(client_addr), ''), "
      "coalesce(state, ''), coalesce(sync_state, ''),"
      "   coalesce(sent_lsn, '0/0'), coalesce(write_lsn, '0/0'), coalesce(flush_lsn, '0/0'), coalesce(replay_lsn, "
      "'0/0'), coalesce(usename, ''), coalesce(sync_priority, 0)), chr(30) ORDER BY pid)"
      // The agents' login tests are not standbys.
      "   FROM pg_stat_replication WHERE starts_with(application_name, 'pgdba_check_') IS NOT TRUE) AS replication,"
      "{4}"
      " (SELECT count(*) FROM pg_db_role_setting s, unnest(s.setconfig) c"
      "   WHERE c ~* '^synchronous_commit=(off|false|no|0|local|remote_write)$')"
      "   + CASE WHEN current_setting('synchronous_commit') IN ('off', 'local', 'remote_write') THEN 1 ELSE 0 END AS "
      "weak,"
      " EXISTS (SELECT FROM pg_roles o, pg_proc p JOIN pg_namespace n ON n.oid = p.pronamespace WHERE o.rolname = {1}"
      "   AND n.nspname = 'pgdba' AND p.proname = 'user_lookup' AND p.prosecdef AND p.prosrc = {2}"
      "   AND p.proconfig = ARRAY['search_path=' || {3}] AND NOT has_function_privilege('public', p.oid, 'EXECUTE')"
      "   AND has_function_privilege(o.oid, p.oid, 'EXECUTE') AND has_schema_privilege(o.oid, n.oid, 'USAGE')) AS "
      "pooler_auth,"
      " {5} AS ha_config,"
      " current_setting('pgdba.config_generation', true) AS generation,"
      " {6} AS term,"
      " {7} AS starts,"
      " {8} AS standby_slots,"
      " current_setting('sync_replication_slots', true) = 'on' AS syncs_slots,"
      " NOT r.rec AND EXISTS (SELECT FROM pg_subscription) AS has_subscriptions,"
      " current_setting('synchronous_standby_names') AS sync_names,"
      " current_setting('primary_conninfo') AS conninfo,"
      " current_setting('restore_command') AS restore_command"
      " FROM (SELECT pg_is_in_recovery() AS rec OFFSET 0) r"
      " LEFT JOIN pg_stat_wal_receiver w ON true"
      " CROSS JOIN (SELECT max(wait_event) FILTER (WHERE backend_type = 'startup') AS startup_wait,"
      "   count(*) FILTER (WHERE backend_type = 'walreceiver') AS receivers,"
      "   max(wait_event) FILTER (WHERE backend_type = 'walreceiver') AS receiver_wait,"
      "   string_agg(concat_ws('/', pid, backend_xid, extract(epoch FROM xact_start)), ',')"
      "     FILTER (WHERE wait_event = 'SyncRep' AND ours IS NOT TRUE) AS await_standby,"
      "   bool_or(backend_type = 'client backend' AND lower(wait_event) IN ('walwrite', 'walsync')) AS await_wal_write,"
      "   count(*) FILTER (WHERE backend_type = 'client backend' AND NOT ours) AS sessions,"
      "   count(*) FILTER (WHERE backend_type = 'client backend' AND NOT ours AND xact_start IS NOT NULL) AS "
      "transactions"
      "   FROM (SELECT pid, backend_xid, backend_type, wait_event, xact_start,"
      "   application_name LIKE 'pgdba%' AND usename = current_user "
      "AS ours FROM pg_stat_activity) b) a",
      has_pause_state ? "pg_get_wal_replay_pause_state() <> 'not paused'" : "pg_is_wal_replay_paused()",
      net::quote_literal(settings.pooler.user), net::quote_literal(kLookupBody), net::quote_literal(kLookupSearchPath), slots_query(major),
      model::published_setting("pgdba.ha_config"), model::published_setting("pgdba.term"), model::published_setting("pgdba.starts"),
      model::published_setting("pgdba.standby_slots"));
}

std::optional<RawAnswers> read_answers(const net::Rows& rows, BootTime asked_at, int server_version) {
  auto in_recovery = rows.boolean(0, "in_recovery");
  if (!in_recovery) return std::nullopt;
  RawAnswers out;
  model::PgAnswers& answers = out.answers;
  answers.asked_at = asked_at;
  answers.server_version = server_version;
  answers.in_recovery = *in_recovery;
  answers.replay_lsn = rows.lsn(0, "replay_lsn").value_or(Lsn{});
  out.receive_lsn = rows.lsn(0, "receive_lsn").value_or(Lsn{});
  answers.started = from_epoch_us(rows.integer(0, "started_us"));
  answers.replay_timestamp = from_epoch_us(rows.integer(0, "replay_us"));
  if (!answers.in_recovery) {
    answers.insert_lsn = rows.lsn(0, "insert_lsn").value_or(Lsn{});
    answers.flush_lsn = rows.lsn(0, "flush_lsn").value_or(Lsn{});
    std::string timeline = text_of(rows, "timeline");
    std::from_chars(timeline.data(), timeline.data() + timeline.size(), answers.timeline, 16);
    answers.wal_exhausted = true;
  } else {
    answers.flush_lsn = std::max(out.receive_lsn, answers.replay_lsn);
    answers.written_lsn = std::max(answers.flush_lsn, rows.lsn(0, "written_lsn").value_or(Lsn{}));
    answers.upstream_end_lsn = rows.lsn(0, "latest_end_lsn").value_or(Lsn{});
    answers.replay_paused = rows.boolean(0, "paused").value_or(false);
  }
  out.has_walreceiver = rows.boolean(0, "has_walreceiver").value_or(false);
  answers.receiver_pid = static_cast<int>(rows.integer(0, "receiver_pid").value_or(0));
  // The state says "streaming" before the upstream has agreed to stream. It has, once bytes were written or the
  // walreceiver waits for some in its main loop (connecting and asking are other wait events).
  out.receiver_has_written = rows.text(0, "written_lsn").has_value();
  bool agreed = out.receiver_has_written || text_of(rows, "receiver_wait") == "WalReceiverMain";
  const bool ahead_of_upstream = text_of(rows, "receiver_wait") == "WalReceiverUpstreamCatchup";
  out.receiver_streams = text_of(rows, "status") == "streaming" && agreed && !ahead_of_upstream;
  answers.streaming_timeline =
      out.receiver_streams ? static_cast<uint32_t>(rows.integer(0, "received_tli").value_or(0)) : 0;
  out.sender_host = text_of(rows, "sender_host");
  out.sender_port = static_cast<uint16_t>(rows.integer(0, "sender_port").value_or(0));
  out.startup_wait = text_of(rows, "startup_wait");
  answers.replay_delayed = out.startup_wait == "RecoveryApplyDelay";
  answers.replay_in_conflict = out.startup_wait == "relation" || out.startup_wait == "BufferPin" ||
                               out.startup_wait == "BufferCleanup" || out.startup_wait.starts_with("RecoveryConflict");
  answers.replication = parse_replication(text_of(rows, "replication"));
  answers.slots = parse_slots(text_of(rows, "slots"));
  answers.weak_commit_settings = static_cast<int>(rows.integer(0, "weak").value_or(0));
  answers.client_sessions = static_cast<int>(rows.integer(0, "sessions").value_or(0));
  answers.client_transactions = static_cast<int>(rows.integer(0, "transactions").value_or(0));
  answers.commits_awaiting_standby = split(text_of(rows, "await_standby"), ',');
  answers.sessions_await_wal_write = rows.boolean(0, "await_wal_write").value_or(false);
  answers.pooler_auth_present = rows.boolean(0, "pooler_auth").value_or(false);
  out.ha_config = text_of(rows, "ha_config");
  out.generation = text_of(rows, "generation");
  out.term = text_of(rows, "term");
  out.starts = text_of(rows, "starts");
  out.standby_slots = text_of(rows, "standby_slots");
  out.has_subscriptions = rows.boolean(0, "has_subscriptions").value_or(false);
  answers.syncs_slots = rows.boolean(0, "syncs_slots").value_or(false);
  out.sync_names = text_of(rows, "sync_names");
  out.conninfo = text_of(rows, "conninfo");
  out.restore_command = text_of(rows, "restore_command");
  answers.has_archive = !out.restore_command.empty();
  return out;
}

std::optional<PgConfig> loaded_config(const RawAnswers& raw) {
  auto config = parse_ha_config(raw.ha_config);
  if (!config) {
    // A server that does not run on our files: say the least safe that is true.
    config.emplace();
    config->upstream = raw.conninfo.empty() ? PgConfig::Upstream::none : PgConfig::Upstream::member;
    config->gate_closed = false;
  }
  if (raw.sync_names != format_sync_names(config->sync_names)) {
    config->sync_names = parse_sync_names(raw.sync_names).value_or(model::SyncNames{});
  }
  config->term = parse_int(raw.term).value_or(0);
  config->starts = raw.starts;
  config->standby_slots = raw.standby_slots;
  if (raw.conninfo.empty()) {
    if (config->upstream == PgConfig::Upstream::member) {
      config->upstream = PgConfig::Upstream::none;
      config->upstream_member.clear();
      config->upstream_conn_url.clear();
    }
  } else {
    auto claimed = parse_conn_url(config->upstream_conn_url);
    auto host = conninfo_value(raw.conninfo, "host");
    auto port = conninfo_value(raw.conninfo, "port");
    const bool streams = config->upstream == PgConfig::Upstream::member || config->upstream == PgConfig::Upstream::remote;
    if (!streams || !claimed || host != claimed->host ||
        port != std::to_string(claimed->port)) {
      config->upstream = PgConfig::Upstream::member;
      config->upstream_member.clear();
      config->upstream_conn_url = fmt::format("postgres://{}:{}", host.value_or("?"), port.value_or("5432"));
      config->freeze_nonce.clear();
    }
  }
  std::string probe = fmt::format("echo {} ", config->freeze_nonce.empty() ? "-" : config->freeze_nonce);
  const bool has_probe = pg_has(raw.answers.server_version / 10000, PgFeature::restore_command_reload);
  if (config->upstream == PgConfig::Upstream::frozen && has_probe && !raw.restore_command.starts_with(probe)) {
    config->upstream = PgConfig::Upstream::none;
    config->freeze_nonce.clear();
  }
  return config;
}

const std::string_view kPendingRestart =
      "SELECT s.name, s.setting, coalesce((SELECT f.setting FROM pg_file_settings f WHERE f.name = s.name ORDER BY "
      "f.seqno DESC LIMIT 1), '') AS wanted, "
      "coalesce((SELECT f.setting FROM pg_file_settings f WHERE f.name = s.name AND f.sourcefile NOT LIKE "
      "'%/postgresql.auto.conf' ORDER BY f.seqno DESC LIMIT 1), '') AS ours FROM pg_settings s WHERE s.pending_restart "
      // PostgreSQL 13 keeps the restore_command of a standby after its promotion, when it has no effect.
      "AND (s.name <> 'restore_command' OR pg_is_in_recovery())";

std::map<std::string, model::ValueChange> read_pending_restart(const net::Rows& rows) {
  std::map<std::string, model::ValueChange> out;
  for (size_t i = 0; i < rows.size(); ++i) {
    const std::string name(rows.text(i, "name").value_or(""));
    const std::string now(rows.text(i, "setting").value_or(""));
    // What ALTER SYSTEM wants of these a restart does not give.
    const std::string wanted(rows.text(i, goes_to_command_line(name) ? "ours" : "wanted").value_or(""));
    if (!goes_to_command_line(name) || wanted != now) out[name] = {now, wanted};
  }
  return out;
}

}  // namespace pgdba::pg
