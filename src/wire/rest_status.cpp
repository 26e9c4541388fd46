#include "wire/rest_status.h"

#include <boost/json/serialize.hpp>
#include <algorithm>

#include "base/text.h"
#include "wire/condition_json.h"
#include "wire/json_tools.h"
#include "wire/member_parts.h"
#include "wire/moment.h"
#include "wire/json_value.h"

namespace pgdba::wire {

namespace {

std::string python_time(WallTime time) {
  return format_moment(time, ' ');
}

std::optional<WallTime> time_of(const js::object& object, std::string_view name) {
  auto text = text_of(object, name);
  auto moment = text ? parse_moment(*text) : std::nullopt;
  return moment && moment->zone ? std::optional(moment->time) : std::nullopt;
}

void write_xlog(JsonWriter& w, const NodeStatus& s) {
  if (s.primary) {
    w.key("xlog").begin_object().unsigned_integer("location", s.primary->location.bytes).end_object();
  } else if (s.replica) {
    w.key("xlog").begin_object().unsigned_integer("received_location", s.replica->received.bytes);
    w.unsigned_integer("replayed_location", s.replica->replayed.bytes).key("replayed_timestamp");
    if (s.replica->replayed_timestamp) {
      w.text(python_time(*s.replica->replayed_timestamp));
    } else {
      w.null();
    }
    w.boolean("paused", s.replica->paused).end_object();
  }
}

void write_replication(JsonWriter& w, const std::vector<WalSender>& senders) {
  if (senders.empty()) return;
  w.key("replication").begin_array();
  for (const WalSender& sender : senders) {
    w.begin_object().text("usename", sender.usename).text("application_name", sender.application_name);
    if (sender.client_addr.empty()) {
      w.null("client_addr");
    } else {
      w.text("client_addr", sender.client_addr);
    }
    w.text("state", sender.state).text("sync_state", sender.sync_state).integer("sync_priority", sender.sync_priority);
    w.end_object();
  }
  w.end_array();
}

void write_flow(JsonWriter& w, const DataFlow& flow) {
  w.key("flow").begin_object();
  if (!flow.source.empty()) w.text("source", flow.source);
  if (!flow.stalled_ms.empty()) {
    w.key("stalled_ms").begin_object();
    for (const auto& [member, ms] : flow.stalled_ms) w.integer(member, ms);
    w.end_object();
  }
  if (flow.replay_lag_ms) w.integer("replay_lag_ms", *flow.replay_lag_ms);
  if (flow.standby_wait_ms != 0) w.integer("standby_wait_ms", flow.standby_wait_ms);
  if (flow.disk_wait_ms != 0) w.integer("disk_wait_ms", flow.disk_wait_ms);
  if (flow.no_sync_standby_ms != 0) w.integer("no_sync_standby_ms", flow.no_sync_standby_ms);
  if (flow.commits_alone) w.boolean("commits_alone", true);
  w.end_object();
}

DataFlow flow_of(const js::object& object) {
  DataFlow flow;
  flow.source = text_of(object, "source").value_or("");
  if (const js::object* stalled = object_of(object, "stalled_ms")) {
    for (const auto& entry : *stalled) {
      if (const auto ms = integer_of(entry.value())) flow.stalled_ms[std::string(entry.key())] = *ms;
    }
  }
  flow.replay_lag_ms = integer_of(object, "replay_lag_ms");
  flow.standby_wait_ms = integer_of(object, "standby_wait_ms").value_or(0);
  flow.disk_wait_ms = integer_of(object, "disk_wait_ms").value_or(0);
  flow.no_sync_standby_ms = integer_of(object, "no_sync_standby_ms").value_or(0);
  flow.commits_alone = true_of(object, "commits_alone");
  return flow;
}

void write_conditions(JsonWriter& w, const model::Conditions& conditions) {
  using model::Severity;
  const auto write_texts = [&](std::string_view name, Severity lowest, Severity highest) {
    const auto texts = model::texts_of(conditions, lowest, highest);
    if (!texts.empty()) write_json_value(w.key(name), JsonValue::List(texts.begin(), texts.end()));
  };
  if (!conditions.empty()) write_json_value(w.key("conditions"), conditions_json(conditions));
  write_texts("problems", Severity::problem, Severity::critical);
  write_texts("warnings", Severity::note, Severity::warning);
}

JsonValue list_of(const js::object& object, std::string_view name) {
  const js::array* list = array_of(object, name);
  return list != nullptr ? parse_json_value(js::serialize(*list)).value_or(JsonValue()) : JsonValue();
}

// An agent without codes has only the texts.
model::Conditions conditions_of(const js::object& object) {
  if (array_of(object, "conditions") != nullptr) return parse_conditions(list_of(object, "conditions"));
  model::Conditions out;
  for (const auto& [name, severity] : {std::pair("problems", model::Severity::problem), std::pair("warnings", model::Severity::warning)}) {
    const js::array* texts = array_of(object, name);
    if (texts == nullptr) continue;
    for (const js::value& text : *texts) {
      if (text.is_string()) out.push_back({"", severity, "", std::string(view(text.get_string()))});
    }
  }
  return out;
}

void write_pgdba(JsonWriter& w, const PgdbaStatus& p) {
  w.key("pgdba").begin_object().text("version", p.version).integer("term", p.term);
  if (p.lock_ms) w.integer("lock_ms", *p.lock_ms);
  if (p.support_ms) w.integer("support_ms", *p.support_ms);
  if (p.position) {
    w.key("position").begin_object().integer("term", p.position->term).unsigned_integer("tli", p.position->timeline);
    w.text("lsn", format_lsn(p.position->lsn)).end_object();
  }
  w.boolean("frozen", p.frozen).boolean("gate_open", p.gate_open);
  if (p.demoted_at != Lsn{}) w.text("demoted_at", format_lsn(p.demoted_at));
  if (!p.remote_source.empty()) w.text("remote_source", p.remote_source);
  if (p.no_data) w.boolean("no_data", true);
  if (p.wal_in_doubt) w.boolean("wal_in_doubt", true);
  if (p.config_revision != 0) w.integer("config_revision", p.config_revision);
  if (p.config_pending) w.boolean("config_pending", true);
  if (!p.situation.empty()) w.text("situation", p.situation);
  if (!p.situation_name.empty()) w.text("situation_name", p.situation_name);
  if (p.cannot_reach_leader) w.boolean("cannot_reach_leader", true);
  if (p.flow) write_flow(w, *p.flow);
  if (!p.job.empty()) w.text("job", p.job);
  if (!p.failure.empty()) w.text("failure", p.failure);
  if (p.needs_reinit) w.boolean("needs_reinit", true);
  if (const auto& bad = p.bad_setting) {
    w.key("bad_setting").begin_object().text("text", bad->text).text("name", bad->name);
    w.text("replacement", bad->replacement).text("source", bad->source).end_object();
  }
  if (const auto figures = p.backup.empty() ? JsonValue() : parse_json_value(p.backup).value_or(JsonValue()); !figures.is_null())
    write_json_value(w.key("backup"), figures);
  if (!p.site.empty()) write_json_value(w.key("site"), parse_json_value(p.site).value_or(JsonValue()));
  if (p.agent_login) w.boolean("agent_login", *p.agent_login);
  if (!p.disks.empty()) {
    w.key("disks").begin_array();
    for (const Disk& disk : p.disks)
      w.begin_object().text("place", disk.place).unsigned_integer("free", disk.free).unsigned_integer("size", disk.size).end_object();
    w.end_array();
  }
  if (p.certificate_end) w.integer("certificate_end", *p.certificate_end);
  if (p.authority_end) w.integer("authority_end", *p.authority_end);
  if (!p.logical.consumers.empty()) write_json_value(w.key("consumers"), consumers_json(p.logical));
  if (!p.logical.subscriptions.empty()) write_json_value(w.key("subscriptions"), subscriptions_json(p.logical));
  write_conditions(w, p.conditions);
  w.end_object();
}

std::optional<PgdbaStatus> pgdba_of(const js::object& parent) {
  const js::object* object = object_of(parent, "pgdba");
  if (!object) return std::nullopt;
  PgdbaStatus p;
  p.version = text_of(*object, "version").value_or("");
  p.term = std::max<int64_t>(0, integer_of(*object, "term").value_or(0));
  p.lock_ms = integer_of(*object, "lock_ms");
  p.support_ms = integer_of(*object, "support_ms");
  if (const js::object* position = object_of(*object, "position")) {
    auto lsn = parse_lsn(text_of(*position, "lsn").value_or(""));
    int64_t tli = integer_of(*position, "tli").value_or(-1);
    int64_t term = integer_of(*position, "term").value_or(-1);
    if (lsn && tli >= 0 && tli <= UINT32_MAX && term >= 0) {
      p.position = model::Position{.term = term, .timeline = static_cast<uint32_t>(tli), .lsn = *lsn};
    }
  }
  p.frozen = true_of(*object, "frozen");
  const js::value* gate = find(*object, "gate_open");
  p.gate_open = !gate || !gate->is_bool() || gate->get_bool();
  p.demoted_at = parse_lsn(text_of(*object, "demoted_at").value_or("")).value_or(Lsn{});
  p.remote_source = text_of(*object, "remote_source").value_or("");
  p.no_data = true_of(*object, "no_data");
  p.wal_in_doubt = true_of(*object, "wal_in_doubt");
  p.config_revision = integer_of(*object, "config_revision").value_or(0);
  p.config_pending = true_of(*object, "config_pending");
  p.situation_name = text_of(*object, "situation_name").value_or("");
  p.cannot_reach_leader = true_of(*object, "cannot_reach_leader");
  p.situation = text_of(*object, "situation").value_or("");
  if (const js::object* flow = object_of(*object, "flow")) p.flow = flow_of(*flow);
  p.job = text_of(*object, "job").value_or("");
  p.failure = text_of(*object, "failure").value_or("");
  p.needs_reinit = true_of(*object, "needs_reinit");
  if (const js::object* bad = object_of(*object, "bad_setting")) {
    const auto field = [bad](std::string_view name) { return std::string(text_of(*bad, name).value_or("")); };
    p.bad_setting = BadSetting{field("text"), field("name"), field("replacement"), field("source")};
  }
  if (const js::object* figures = object_of(*object, "backup")) p.backup = js::serialize(*figures);
  if (const js::object* site = object_of(*object, "site")) p.site = js::serialize(*site);
  if (const js::value* login = find(*object, "agent_login"); login && login->is_bool()) p.agent_login = login->get_bool();
  if (const js::array* disks = array_of(*object, "disks")) {
    for (const js::value& value : *disks) {
      const js::object* disk = value.if_object();
      if (disk == nullptr) continue;
      const auto bytes = [disk](std::string_view name) { return static_cast<uint64_t>(integer_of(*disk, name).value_or(0)); };
      p.disks.push_back({text_of(*disk, "place").value_or(""), bytes("free"), bytes("size")});
    }
  }
  p.certificate_end = integer_of(*object, "certificate_end");
  p.authority_end = integer_of(*object, "authority_end");
  p.logical = parse_logical_replication(list_of(*object, "consumers"), list_of(*object, "subscriptions"));
  p.conditions = conditions_of(*object);
  return p;
}

void read_xlog(const js::object& object, NodeStatus& s) {
  const js::object* xlog = object_of(object, "xlog");
  if (!xlog) xlog = object_of(object, "wal");
  if (!xlog) return;
  if (auto location = lsn_of(*xlog, "location")) {
    s.primary = PrimaryXlog{*location};
    return;
  }
  auto received = lsn_of(*xlog, "received_location");
  auto replayed = lsn_of(*xlog, "replayed_location");
  if (!received && !replayed) return;
  s.replica = ReplicaXlog{received.value_or(Lsn{}), replayed.value_or(Lsn{}), time_of(*xlog, "replayed_timestamp"),
                          true_of(*xlog, "paused")};
}

std::vector<WalSender> replication_of(const js::object& object) {
  std::vector<WalSender> senders;
  const js::array* rows = array_of(object, "replication");
  if (!rows) return senders;
  for (const js::value& item : *rows) {
    const js::object* row = item.if_object();
    if (!row) continue;
    auto text = [&](std::string_view name) { return text_of(*row, name).value_or(""); };
    auto priority = std::clamp<int64_t>(integer_of(*row, "sync_priority").value_or(0), 0, 1'000'000);
    senders.push_back({text("usename"), text("application_name"), text("client_addr"), text("state"),
                       text("sync_state"), static_cast<int>(priority)});
  }
  return senders;
}

}  // namespace

std::optional<Lsn> NodeStatus::wal_position() const {
  if (primary) return primary->location;
  if (replica) return std::max(replica->received, replica->replayed);
  return std::nullopt;
}

std::string format_status_answer(const NodeStatus& s) {
  JsonWriter w(JsonStyle::spaced);
  w.begin_object().text("state", s.state ? to_string(*s.state) : "unknown");
  if (s.postmaster_start_time) w.text("postmaster_start_time", python_time(*s.postmaster_start_time));
  w.text("role", to_string(s.role));
  if (s.server_version) w.integer("server_version", *s.server_version);
  write_xlog(w, s);
  if (s.sync_role == SyncRole::quorum_standby) w.boolean("quorum_standby", true);
  if (s.sync_role == SyncRole::sync_standby) w.boolean("sync_standby", true);
  if (s.timeline) {
    w.unsigned_integer("timeline", *s.timeline);
  } else if (s.has_position()) {
    w.null("timeline");
  }
  if (!s.replication_state.empty()) w.text("replication_state", s.replication_state);
  write_replication(w, s.replication);
  if (s.pause) w.boolean("pause", true);
  if (s.cluster_unlocked) w.boolean("cluster_unlocked", true);
  if (s.failsafe_mode_is_active) w.boolean("failsafe_mode_is_active", true);
  if (s.dcs_last_seen) w.integer("dcs_last_seen", *s.dcs_last_seen);
  write_tags(w, s.tags);
  if (!s.system_identifier.empty()) w.text("database_system_identifier", s.system_identifier);
  write_pending_restart(w, s.pending_restart, s.pending_restart_reason);
  w.key("patroni")
      .begin_object()
      .text("version", s.patroni_version)
      .text("scope", s.scope)
      .text("name", s.name)
      .end_object();
  write_scheduled_restart(w, s.scheduled_restart);
  if (s.watchdog_failed) w.boolean("watchdog_failed", true);
  if (s.pgdba) write_pgdba(w, *s.pgdba);
  w.end_object();
  return w.take();
}

Result<NodeStatus> parse_status_answer(std::string_view text) {
  auto parsed = parse_json_object(text, kMaxAnswer);
  if (!parsed) return std::unexpected(parsed.error());
  const js::object& object = *parsed;
  auto role = text_of(object, "role");
  if (!role) return fail(Errc::invalid, "no role: not a Patroni REST API response");
  NodeStatus s;
  s.state = model::parse_pg_state(text_of(object, "state").value_or(""));
  s.role = model::parse_role(*role).value_or(model::Role::uninitialized);
  s.postmaster_start_time = time_of(object, "postmaster_start_time");
  auto version = integer_of(object, "server_version");
  if (version && *version > 0 && *version < 10'000'000) s.server_version = static_cast<int>(*version);
  read_xlog(object, s);
  if (true_of(object, "sync_standby")) s.sync_role = SyncRole::sync_standby;
  if (true_of(object, "quorum_standby")) s.sync_role = SyncRole::quorum_standby;
  if (uint32_t timeline = timeline_of(object)) s.timeline = timeline;
  s.replication_state = text_of(object, "replication_state").value_or("");
  s.replication = replication_of(object);
  s.pause = true_of(object, "pause");
  s.cluster_unlocked = true_of(object, "cluster_unlocked");
  s.failsafe_mode_is_active = true_of(object, "failsafe_mode_is_active");
  s.dcs_last_seen = integer_of(object, "dcs_last_seen");
  s.tags = tags_of(object);
  s.system_identifier = text_of(object, "database_system_identifier").value_or("");
  s.pending_restart = true_of(object, "pending_restart");
  if (s.pending_restart) s.pending_restart_reason = pending_restart_of(object);
  if (const js::object* patroni = object_of(object, "patroni")) {
    s.patroni_version = text_of(*patroni, "version").value_or("");
    s.scope = text_of(*patroni, "scope").value_or("");
    s.name = text_of(*patroni, "name").value_or("");
  }
  s.scheduled_restart = scheduled_restart_of(object);
  s.watchdog_failed = true_of(object, "watchdog_failed");
  s.pgdba = pgdba_of(object);
  return s;
}

}  // namespace pgdba::wire
