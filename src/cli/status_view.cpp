#include "cli/status_view.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/host_port.h"
#include "base/text.h"
#include "cli/etcd_view.h"
#include "cli/logical_view.h"
#include "cli/updates_view.h"
#include "wire/action_checks.h"
#include "wire/backup_plan.h"
#include "wire/condition_json.h"
#include "wire/etcd_json.h"
#include "wire/health.h"
#include "wire/site_status.h"

namespace pgdba::cli {

namespace {

using wire::JsonValue;

std::string member_address(const MemberSight& member) {
  if (member.host.empty()) return "-";
  return member.port ? host_port(member.host, *member.port) : url_host(member.host);
}

template <class T>
std::string shown(const std::optional<T>& value) {
  return value ? fmt::format("{}", *value) : "-";
}

Tint tint_of(const MemberSight& member, bool leader) {
  if (member.stalled()) return Tint::bad;
  if (leader && member.status) return Tint::good;
  if (member.replicates()) return Tint::good;
  if (member.state == "in archive recovery") return Tint::warn;
  return member.state == "running" || member.state == "starting" || member.state == "creating replica" ? Tint::warn
                                                                                                       : Tint::bad;
}

std::optional<JsonValue> pid_json(const std::optional<pid_t>& pid) {
  return pid ? std::optional<JsonValue>(int{*pid}) : std::nullopt;
}

// Empty for a member that is silent or runs Patroni.
std::string situation_of(const MemberSight& member) { return member.status && member.status->pgdba ? member.status->pgdba->situation : std::string(); }

JsonValue backups_of(const Sight& sight) {
  const MemberSight* leader = sight.leader_sight();
  const bool says = leader != nullptr && leader->status && leader->status->pgdba;
  return says ? wire::parse_json_value(leader->status->pgdba->backup).value_or(JsonValue()) : JsonValue();
}

std::string backups_line(const JsonValue& figures) {
  if (figures["bytes"].is_null()) return {};
  const auto age = [now = wire::epoch_seconds(os::wall_now())](const JsonValue& at) {
    return at.as_integer() ? human_seconds(static_cast<double>(std::max<int64_t>(0, now - *at.as_integer()))) + " ago" : "none";
  };
  const JsonValue& drill = figures["drill"];
  return fmt::format("backup: {}   archived WAL: {}   gaps: {}   stored: {}   restore test: {}{}\n", age(figures["newest_backup"]), age(figures["newest_wal"]),
                     figures.integer("gaps"), human_bytes(static_cast<uint64_t>(figures.integer("bytes"))),
                     drill.is_null() ? "" : drill.boolean("ok") ? "passed " : "FAILED ", age(drill["at"]));
}

JsonValue versions_json(const wire::ProgramVersions& versions) {
  const auto list = [](const auto& by_name) {
    JsonValue entries = JsonValue::list();
    for (const auto& [name, version] : by_name) entries.add(JsonValue().set("name", name).set("version", version));
    return entries;
  };
  return JsonValue().set("members", list(versions.members)).set("poolers", list(versions.poolers));
}

JsonValue member_json(const MemberSight& member, const deploy::MachineSight* machine) {
  JsonValue out;
  out.set("name", member.name);
  out.set("host", member.host.empty() ? JsonValue() : JsonValue(member.host));
  out.set("port", member.port ? JsonValue(int{*member.port}) : JsonValue());
  out.set("api_url", !member.endpoint.empty() ? JsonValue(member.endpoint)
                     : member.api_url.empty() ? JsonValue()
                                              : JsonValue(member.api_url));
  out.set("role", member.role).set("state", member.state);
  out.set("timeline", member.timeline ? JsonValue(int64_t{*member.timeline}) : JsonValue());
  out.set("lsn", member.lsn ? JsonValue(format_lsn(*member.lsn)) : JsonValue());
  out.set("received_lsn", member.received ? JsonValue(format_lsn(*member.received)) : JsonValue());
  out.set("lag_bytes", member.lag_bytes).set("lag_seconds", member.lag_seconds).set("sync_state", member.sync_state);
  out.set("pending_restart", member.pending_restart);
  out.set("stalled", member.stalled_seconds ? JsonValue(member.stalled()) : JsonValue());
  if (const std::string situation = situation_of(member); !situation.empty()) out.set("situation", situation);
  if (member.status && member.status->pgdba && !member.status->pgdba->situation_name.empty()) out.set("situation_name", member.status->pgdba->situation_name);
  if (!machine) return out;
  auto node = std::ranges::find(machine->nodes, member.name, &deploy::MachineSight::Part::name);
  if (node == machine->nodes.end()) return out;
  if (!node->pids) return out.set("container", node->state);
  JsonValue pids;
  pids.set("agent", pid_json(node->pids->agent))
      .set("guardian", pid_json(node->pids->guardian))
      .set("postmaster", pid_json(node->pids->postmaster));
  out.set("pids", std::move(pids)).set("restarts", node->restarts);
  out.set("last_exit", node->last_exit.empty() ? JsonValue() : JsonValue(node->last_exit));
  out.set("log", node->log_dir).set("data_dir", node->data_dir);
  return out;
}

}  // namespace

JsonValue status_json(const Deployment& deployment, const deploy::FullSight& full, BootTime now) {
  const Target& target = deployment.target();
  const Sight& sight = full.sight;
  const deploy::MachineSight* machine = full.machine ? &*full.machine : nullptr;
  JsonValue out;
  out.set("schema_version", 1).set("name", target.name.empty() ? JsonValue() : JsonValue(target.name));
  out.set("scope", sight.scope.empty() ? JsonValue() : JsonValue(sight.scope));
  out.set("system_identifier", sight.system_identifier.empty() ? JsonValue() : JsonValue(sight.system_identifier));
  out.set("managed", full.managed).set("health", wire::to_string(wire::judge_health(sight))).set("healthy", sight.healthy()).set("leader", sight.leader);
  if (sight.standby_cluster()) {
    const std::string source = sight.remote_source();
    out.set("standby_cluster", JsonValue().set("source", source.empty() ? JsonValue() : JsonValue(source)));
  }
  out.set("leader_since", sight.leader_since ? JsonValue(format_utc(*sight.leader_since)) : JsonValue());
  out.set("pause", sight.answers > 0 ? JsonValue(sight.pause) : JsonValue());
  out.set("age_ms", sight.answers > 0 ? JsonValue(to_ms(now - sight.measured_at)) : JsonValue());
  out.set("dcs_last_seen", sight.dcs_last_seen ? JsonValue(format_utc(*sight.dcs_last_seen)) : JsonValue());
  JsonValue members = JsonValue::list(), problems = JsonValue::list(), warnings = JsonValue::list();
  for (const MemberSight& member : sight.members) members.add(member_json(member, machine));
  for (const std::string& problem : sight.problems()) problems.add(problem);
  for (const std::string& warning : sight.warnings()) warnings.add(warning);
  out.set("members", std::move(members)).set("problems", std::move(problems)).set("warnings", std::move(warnings));
  out.set("conditions", wire::conditions_json(sight.conditions));
  if (!sight.versions.empty()) out.set("versions", versions_json(sight.versions));
  if (full.programs) out.set("updates", updates_json(*full.programs));
  if (full.quorum) out.set("etcd_quorum", etcd_quorum_json(*full.quorum));
  if (JsonValue figures = backups_of(sight); !figures.is_null()) out.set("backup", std::move(figures));
  if (JsonValue site = wire::site_status_of(sight); !site.is_null()) out.set("site", std::move(site));
  const wire::LogicalReplication logical = wire::logical_replication_of(sight);
  out.set("consumers", wire::consumers_json(logical)).set("subscriptions", wire::subscriptions_json(logical));
  if (sight.scheduled_switchover) {
    JsonValue scheduled;
    const auto& wanted = *sight.scheduled_switchover;
    scheduled.set("from", wanted.leader.empty() ? JsonValue() : JsonValue(wanted.leader));
    scheduled.set("to", wanted.candidate.empty() ? JsonValue() : JsonValue(wanted.candidate));
    scheduled.set("at", wanted.scheduled_at ? JsonValue(format_utc(*wanted.scheduled_at)) : JsonValue());
    out.set("scheduled_switchover", std::move(scheduled));
  }
  if (machine) {
    JsonValue etcd = JsonValue::list(), supervisor;
    for (const deploy::EtcdSight& member : machine->etcd) {
      JsonValue item;
      item.set("name", member.name)
          .set("client_url", member.client_url.empty() ? JsonValue() : JsonValue(member.client_url))
          .set("pid", member.pid ? JsonValue(*member.pid) : JsonValue());
      item.set("state", member.state).set("healthy", member.healthy);
      etcd.add(item.set("leader", member.client_url.empty() ? JsonValue() : JsonValue(member.leader)));
    }
    out.set("etcd", std::move(etcd));
    JsonValue notes = JsonValue::list();
    for (const model::Condition& condition : sight.conditions) {
      if (wire::is_about_etcd_storage(condition) && !condition.degrades()) notes.add(condition.text);
    }
    out.set("etcd_notes", std::move(notes));
    if (machine->supervisor) out.set("supervisor", supervisor.set("pid", pid_json(machine->supervisor->pid)));
    if (machine->pooler) {
      JsonValue pooler;
      pooler.set("pid", pid_json(machine->pooler->pids ? machine->pooler->pids->agent : std::nullopt));
      pooler.set("state", machine->pooler->state).set("port", int{machine->pooler_port});
      out.set("pooler", pooler.set("restarts", !machine->pooler->pids ? JsonValue() : JsonValue(machine->pooler->restarts)));
    }
  }
  deploy::Urls urls = deployment.urls(sight);
  JsonValue links, rest = JsonValue::list();
  for (const std::string& url : deployment.rest_urls()) rest.add(url);
  links.set("psql", urls.psql.empty() ? JsonValue() : JsonValue(urls.psql))
      .set("libpq", urls.libpq.empty() ? JsonValue() : JsonValue(urls.libpq));
  links.set("jdbc", urls.jdbc.empty() ? JsonValue() : JsonValue(urls.jdbc)).set("rest", std::move(rest));
  if (!urls.pooler.libpq.empty()) {
    JsonValue pooler;
    pooler.set("psql", urls.pooler.psql).set("libpq", urls.pooler.libpq).set("jdbc", urls.pooler.jdbc);
    links.set("pooler", pooler.set("libpq_ro", urls.pooler_ro));
  }
  out.set("urls", std::move(links));
  if (!urls.passfile.empty()) out.set("passfile", urls.passfile);
  return out;
}

Table status_table(const Sight& sight) {
  bool pending =
      std::ranges::any_of(sight.members, [](const MemberSight& m) { return m.pending_restart.value_or(false); });
  std::vector<std::string> header = {"MEMBER", "HOST", "ROLE", "STATE", "TL", "LSN", "LAG", "LAG TIME", "SYNC"};
  if (pending) header.emplace_back("PENDING RESTART");
  Table table(header);
  for (const MemberSight& member : sight.members) {
    bool leader = sight.leader == member.name;
    std::string lag = leader ? "" : member.lag_bytes ? human_bytes(*member.lag_bytes) : "-";
    std::string time = leader               ? ""
                       : member.lag_seconds ? (*member.lag_seconds == 0 ? "0" : human_seconds(*member.lag_seconds))
                                            : "-";
    std::vector<Table::Cell> row = {{member.name, leader ? Tint::bold : Tint::none, false},
                                    {member_address(member)},
                                    {member.role.value_or("-"), leader ? Tint::bold : Tint::none, false},
                                    {member.stalled() ? member.state + " (stalled)" : member.state, tint_of(member, leader), false},
                                    {shown(member.timeline), Tint::none, true},
                                    {member.lsn ? format_lsn(*member.lsn) : "-", Tint::none, true},
                                    {lag, Tint::none, true},
                                    {time, Tint::none, true},
                                    {leader ? "" : member.sync_state.value_or("-")}};
    if (pending) row.push_back({member.pending_restart.value_or(false) ? "yes" : ""});
    table.row(std::move(row));
  }
  return table;
}

Table status_rows(const Sight& sight) {
  Table table({"name", "host", "port", "role", "state", "timeline", "lsn", "lag_bytes", "lag_seconds", "sync_state",
               "pending_restart"});
  auto plain = [](const auto& value) -> Table::Cell { return {value ? fmt::format("{}", *value) : std::string()}; };
  for (const MemberSight& member : sight.members) {
    table.row({{member.name},
               {member.host},
               plain(member.port),
               plain(member.role),
               {member.state},
               plain(member.timeline),
               {member.lsn ? format_lsn(*member.lsn) : ""},
               plain(member.lag_bytes),
               plain(member.lag_seconds),
               plain(member.sync_state),
               plain(member.pending_restart)});
  }
  return table;
}

std::string status_text(const Terminal& terminal, const Deployment& deployment, const deploy::FullSight& full, BootTime now) {
  const Target& target = deployment.target();
  const Sight& sight = full.sight;
  std::string title = target.name.empty() ? sight.scope : target.name;
  std::string out = fmt::format("{}  ", terminal.tint(Tint::bold, title));
  const wire::Health health = wire::judge_health(sight);
  out += sight.healthy()                     ? terminal.tint(Tint::good, "healthy")
         : health == wire::Health::degraded ? terminal.tint(Tint::warn, "degraded")
                                            : terminal.tint(Tint::bad, "UNHEALTHY");
  if (sight.leader) {
    out += fmt::format("   {}leader {}", sight.standby_cluster() ? "standby " : "", *sight.leader);
    if (const std::string source = sight.remote_source(); !source.empty()) out += ", replicating from " + source;
    if (sight.leader_since)
      out += fmt::format(" since {}",
                         format_utc(std::chrono::floor<std::chrono::seconds>(*sight.leader_since)).substr(0, 19) + "Z");
  } else {
    out += "   no leader";
  }
  if (sight.pause) out += "   " + terminal.tint(Tint::warn, "paused: no automatic failover");
  if (sight.answers > 0)
    out += terminal.tint(Tint::dim, fmt::format("   checked {} ms ago", to_ms(now - sight.measured_at)));
  out += "\n" + status_table(sight).render(terminal);
  for (const MemberSight& member : sight.members) {
    const std::string situation = situation_of(member);
    const bool at_rest = situation.empty() || situation.contains("no action.");  // Patroni's words; the table says it all
    if (!at_rest) out += fmt::format("{}: {}\n", member.name, situation);
  }
  if (full.machine) {
    std::vector<std::string> parts;
    for (const deploy::EtcdSight& member : full.machine->etcd)
      parts.push_back(member.name + " " + (member.healthy ? (member.leader ? "leader" : "ok") : member.state));
    const auto& pooler = full.machine->pooler;
    out += fmt::format("etcd: {}   {}{}\n", join(parts, ", "),
                       pooler ? fmt::format("pooler: {} on {}   ", pooler->state, full.machine->pooler_port) : "",
                       full.machine->manager);
    if (pooler && pooler->restarts > 0)
      out += fmt::format("pooler: restarted {} times, last {}\n", pooler->restarts, pooler->last_exit);
    for (const auto& node : full.machine->nodes) {
      if (node.restarts > 0)
        out += fmt::format("{}: agent restarted {} times, last {}\n", node.name, node.restarts, node.last_exit);
    }
  }
  if (full.quorum) out += etcd_summary(*full.quorum) + "\n";
  if (const JsonValue site = wire::site_status_of(sight); !site.is_null()) out += wire::site_status_line(site) + "\n";
  out += backups_line(backups_of(sight));
  out += logical_replication_text(wire::logical_replication_of(sight));
  if (!sight.versions.empty()) out += fmt::format("pgdba versions differ: {}\n", wire::describe_versions(sight.versions));
  if (full.programs) out += terminal.qualify(updates_text(*full.programs, target.flag()));
  if (!full.machine_unknown.empty()) out += fmt::format("could not inspect the containers: {}\n", full.machine_unknown);
  for (const auto& texts : {sight.problems(), sight.warnings()}) {
    for (const std::string& text : texts) out += terminal.tint(Tint::warn, "! " + text) + "\n";
  }
  if (model::has(sight.conditions, "direct_consumer")) {
    if (const std::string url = deployment.urls(sight).pooler.libpq; !url.empty()) out += fmt::format("pooler URL for consumers: {}\n", url);
  }
  if (sight.scheduled_switchover && sight.scheduled_switchover->scheduled_at) {
    out += fmt::format("switchover scheduled at {}\n", format_utc(*sight.scheduled_switchover->scheduled_at));
  }
  return out;
}

void print_status(const Terminal& terminal, const Deployment& deployment, const deploy::FullSight& full, BootTime now) {
  switch (terminal.options().format) {
    case Format::table: terminal.data(status_text(terminal, deployment, full, now)); return;
    case Format::tsv: terminal.data(status_rows(full.sight).tsv()); return;
    default: terminal.show(status_json(deployment, full, now));
  }
}

}  // namespace pgdba::cli
