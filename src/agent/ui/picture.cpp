#include "agent/ui/picture.h"

#include <algorithm>

#include "wire/condition_json.h"
#include "wire/health.h"
#include "wire/json_value.h"

namespace pgdba::agent::ui {

namespace {

using wire::JsonValue;

JsonValue or_null(const std::string& text) {
  return text.empty() ? JsonValue() : JsonValue(text);
}

JsonValue texts(const std::vector<std::string>& all) {
  JsonValue out = JsonValue::list();
  for (const std::string& text : all) out.add(text);
  return out;
}

JsonValue member_of(const wire::Sight& status, const wire::MemberSight& member) {
  JsonValue out;
  out.set("name", member.name)
      .set("host", or_null(member.host))
      .set("port", member.port ? JsonValue(int{*member.port}) : JsonValue());
  out.set("api_url", or_null(member.api_url.empty() ? member.endpoint : member.api_url))
      .set("role", member.role)
      .set("state", member.state);
  out.set("timeline", member.timeline ? JsonValue(int64_t{*member.timeline}) : JsonValue());
  out.set("lsn", member.lsn ? JsonValue(format_lsn(*member.lsn)) : JsonValue());
  out.set("lag_bytes", member.lag_bytes).set("lag_seconds", member.lag_seconds).set("sync_state", member.sync_state);
  out.set("stalled", member.stalled_seconds ? JsonValue(member.stalled()) : JsonValue());
  out.set("pending_restart", member.pending_restart).set("answers", member.status.has_value());
  if (member.status) out.set("started", member.status->postmaster_start_time.transform(format_utc));
  if (member.status && member.status->pgdba) {
    const wire::PgdbaStatus& own = *member.status->pgdba;
    out.set("situation", or_null(own.situation_name)).set("job", or_null(own.job)).set("failure", or_null(own.failure));
  }
  return out.set("follows", or_null(upstream_of(status, member.name)));
}

JsonValue poolers_of(const model::ClusterView& cluster) {
  static constexpr const char* kStates[] = {"open", "holding", "drained"};
  JsonValue out = JsonValue::list();
  for (const auto& [id, pooler] : cluster.poolers) {
    JsonValue item;
    item.set("id", id).set("state", kStates[static_cast<size_t>(pooler.value.state)]).set("held", pooler.value.held);
    if (pooler.value.clients >= 0) item.set("clients", pooler.value.clients).set("waiting", pooler.value.waiting);
    out.add(std::move(item));
  }
  return out;
}

JsonValue sync_of(const model::ClusterView& cluster) {
  if (!cluster.sync || cluster.sync->value.leader.empty()) return {};
  const model::SyncState& sync = cluster.sync->value;
  JsonValue out;
  out.set("members", texts({sync.standbys.begin(), sync.standbys.end()}));
  // How many of them a commit waits for.
  return out.set("needed", static_cast<int64_t>(sync.standbys.size()) - sync.quorum);
}

// With the names of the leader's GET /patroni; null: there are no backups.
JsonValue backup_of(const wire::Sight& status) {
  const wire::MemberSight* leader = status.leader_sight();
  if (leader == nullptr || !leader->status) return {};
  auto told = wire::parse_json_value(wire::format_status_answer(*leader->status));
  return told ? (*told)["pgdba"]["backup"] : JsonValue();
}

// An old view of the lock does not identify the current leader, unless that member is known to accept clients.
std::optional<std::string> leader_of(const PictureInput& in) {
  return in.stale && !in.status->leader_answers ? std::nullopt : in.status->leader;
}

JsonValue etcd_of(std::vector<dcs::MemberHealth> members) {
  std::ranges::sort(members, {}, &dcs::MemberHealth::name);
  JsonValue out = JsonValue::list();
  for (const dcs::MemberHealth& member : members) {
    JsonValue item;
    out.add(item.set("name", member.name).set("healthy", member.answers).set("leader", member.leads));
  }
  return out;
}

}  // namespace

std::string upstream_of(const wire::Sight& status, const std::string& member) {
  for (const wire::MemberSight& sender : status.members) {
    if (!sender.status || sender.name == member) continue;
    const bool feeds = std::ranges::any_of(sender.status->replication, [&](const wire::WalSender& row) {
      return row.application_name == member && row.state == "streaming";
    });
    if (feeds) return sender.name;
  }
  return {};
}

std::string picture(const PictureInput& in) {
  const wire::Sight& status = *in.status;
  JsonValue out;
  out.set("at", to_ms(in.now.time_since_epoch()))
      .set("member", in.member)
      .set("login", in.login)
      .set("films", in.films);
  out.set("scope", status.scope).set("leader", leader_of(in));
  out.set("health", wire::to_string(wire::judge_health(status))).set("healthy", status.healthy());
  out.set("serves", status.leader_answers).set("stale", in.stale).set("backup", backup_of(status));
  if (status.standby_cluster()) out.set("standby_cluster", JsonValue().set("source", or_null(status.remote_source())));
  out.set("leader_since", status.leader_since ? JsonValue(format_utc(*status.leader_since)) : JsonValue())
      .set("pause", status.pause);
  JsonValue members = JsonValue::list();
  for (const wire::MemberSight& member : status.members) {
    JsonValue item = member_of(status, member);
    if (auto count = in.transactions.find(member.name); count != in.transactions.end())
      item.set("transactions", count->second);
    if (in.stale && member.name != leader_of(in))
      item.set("role", member.status && member.status->replica ? JsonValue("replica") : JsonValue());
    if (in.stale && !member.status) item.set("lag_bytes", nullptr).set("timeline", nullptr);
    members.add(std::move(item));
  }
  out.set("members", std::move(members)).set("conditions", wire::conditions_json(status.conditions));
  out.set("problems", texts(status.problems())).set("warnings", texts(status.warnings()));
  if (status.scheduled_switchover && status.scheduled_switchover->scheduled_at)
    out.set("scheduled_switchover", format_utc(*status.scheduled_switchover->scheduled_at));
  out.set("etcd", etcd_of(in.etcd));
  if (in.cluster != nullptr && !in.stale) out.set("sync", sync_of(*in.cluster)).set("poolers", poolers_of(*in.cluster));
  return wire::format_json_value(out, JsonStyle::compact);
}

}  // namespace pgdba::agent::ui
