#include "ops/backup/backup_parts.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstdlib>

#include "backup/key_access.h"
#include "base/text.h"
#include "deploy/common/secrets.h"
#include "deploy/wait.h"
#include "os/files.h"

namespace pgdba::ops {

namespace {

constexpr int kLeaders = 3;  // so many may fail while one job is done
constexpr Duration kNextLeader = 30s;
constexpr Duration kQuietTooLong = 10s;
constexpr Duration kStatusDelay = 10s;

Outcome<jobs::Report> call_jobs(const BackupSite& site, const MemberSight& member, const std::string& id,
                                const wire::JsonValue& order) {
  ClusterAction& action = *site.action;
  const std::string path(site.service.path);
  auto answer =
      id.empty() ? action.send(member.endpoint, "POST", path, wire::format_json_value(order, JsonStyle::compact), 15s)
                 : action.send(member.endpoint, "GET", path + "/" + id, "", 15s);
  if (!answer && answer.error().exit == Exit::refused) return std::unexpected(answer.error());
  if (answer && answer->status == 501)
    return give_up(Exit::refused,
                   fmt::format("{} runs Patroni, which has no {} support", member.name, site.service.name),
                   "replace its Patroni with pgdba agent; see docs/migrate.md");
  auto report = answer && answer->status == 200
                    ? wire::decode_text<jobs::Report>(answer->body)
                    : fail(Errc::unavailable, answer ? client::message_of(*answer) : answer.error().text);
  if (!report)
    return give_up(Exit::unreachable, fmt::format("lost contact with {}: {}", member.name, report.error().text),
                   action.status_command());
  return std::move(*report);
}

// From the password file on this machine, if there is one.
Secret stored_superuser_password(const Deployment& deployment) {
  const std::string user = fmt::format(":*:{}:", deploy::kSuperuser);
  for (const std::string& line : split(os::read_file(deployment.files().passfile).value_or(""), '\n')) {
    const size_t at = line.find(user);
    if (at == std::string::npos) continue;
    std::string password;
    for (size_t i = at + user.size(); i < line.size(); ++i)
      password += line[line[i] == '\\' && i + 1 < line.size() ? ++i : i];
    return Secret(std::move(password));
  }
  return {};
}

// See backup/key_access.h. POSTGRES_PASSWORD is set inside the containers.
std::vector<std::string> key_access_proofs(const Deployment& deployment, const std::string& keys_name) {
  std::vector<Secret> passwords = {stored_superuser_password(deployment)};
  for (const char* name : {"PGPASSWORD", "POSTGRES_PASSWORD"}) {
    if (const char* value = std::getenv(name)) passwords.emplace_back(value);
  }
  std::vector<std::string> out;
  for (const Secret& password : passwords) {
    if (!password.empty()) out.push_back(backup::key_access_proof(password, keys_name));
  }
  return out;
}

}  // namespace

Outcome<wire::JsonValue> result_in(const jobs::Report& report, const std::string& member) {
  if (report.result && !report.error) return *report.result;
  const Exit exit = report.lost.value_or(false)      ? Exit::unreachable
                    : report.refused.value_or(false) ? Exit::refused
                                                     : Exit::failed;
  return give_up(exit, fmt::format("{}: {}", member, report.error.value_or("the response has no result")));
}

Outcome<BackupSite> BackupSite::find(Context& context, const deploy::TargetOptions& options) {
  auto begun = ClusterAction::begin(context, options);
  if (!begun) return std::unexpected(begun.error());
  (*begun)->act.reset();  // files that the caller names are the caller's
  BackupSite site{std::move(*begun), {}, {}};
  if (auto read = site.read_config(); !read) return std::unexpected(read.error());
  return site;
}

Outcome<BackupSite> BackupSite::find_enabled(Context& context, const deploy::TargetOptions& options) {
  auto site = find(context, options);
  if (site && (!site->plan || !site->plan->enabled)) return std::unexpected(site->no_backups());
  return site;
}

Failure BackupSite::no_backups() const {
  if (plan) return {Exit::refused, fmt::format("backups of {} are disabled", name()), "pgdba backup enable" + flag()};
  return {Exit::refused, fmt::format("backups are not configured for {}", name()),
          fmt::format("pgdba backup enable{} --repo DIR", flag())};
}

Outcome<jobs::Report> BackupSite::await_report(const MemberSight& member, const wire::JsonValue& order) const {
  Context& context = action->context;
  auto report = call_jobs(*this, member, "", order);
  const std::string id = report ? report->id.value_or("") : "";
  size_t shown = 0;
  Duration timeout = kQuietTooLong;
  for (BootTime spoke = context.loop.now(); report && !id.empty() && !report->ended();) {
    report = call_jobs(*this, member, id, order);
    for (; report && report->said && shown < report->said->size(); ++shown, spoke = context.loop.now())
      context.progress.phase((*report->said)[shown]);
    if (context.loop.now() < spoke + timeout) continue;
    context.progress.phase(member.name + " is still working");
    timeout *= 2;
  }
  return report;
}

Outcome<wire::JsonValue> BackupSite::run_encoded(const MemberSight& member, const wire::JsonValue& order) const {
  return await_report(member, order).and_then([&](const jobs::Report& report) {
    return result_in(report, member.name);
  });
}

Outcome<wire::JsonValue> BackupSite::run_encoded_on_leader(const wire::JsonValue& order) const {
  Context& context = action->context;
  const auto led = [&] {
    return action->wait_until([](const Sight& status) { return status.leader && status.leader_answers; },
                              context.loop.after(kNextLeader));
  };
  auto status = led();
  for (int attempt = 1; status; ++attempt) {
    const MemberSight leader = *status->leader_sight();
    auto done = run_encoded(leader, order);
    if (done || done.error().exit == Exit::refused) return done;
    status = led();
    if (done.error().next.empty()) done.error().next = "pgdba status" + flag();
    const bool same = status && status->leader == leader.name && status->leader_sight()->timeline == leader.timeline;
    if (attempt == kLeaders || !status || (same && done.error().exit != Exit::unreachable)) return done;
    context.progress.phase(fmt::format("{} is now the leader; retrying there", *status->leader));
  }
  return give_up(Exit::failed, "the cluster has no leader", "pgdba status" + flag());
}

const MemberSight& BackupSite::any_member() const {
  const Sight& status = action->before;
  const auto found = std::ranges::find(status.members, client::best_endpoint(status), &MemberSight::endpoint);
  return found != status.members.end() ? *found : status.members.front();
}

std::optional<jobs::BackupFigures> leader_backup_status(const Sight& status) {
  const MemberSight* leader = status.leader_sight();
  if (leader == nullptr || !leader->status || !leader->status->pgdba) return {};
  // Before its first survey, the leader reports at most a problem.
  const auto figures = wire::decode_text<jobs::BackupFigures>(leader->status->pgdba->backup);
  return figures ? std::optional(*figures) : std::nullopt;
}

void BackupSite::wait_for_status(const std::function<bool(const jobs::BackupFigures&)>& shows_result) const {
  const Progress& progress = action->context.progress;
  deploy::Wait wait(action->context.loop.after(kStatusDelay), 100ms);
  do {
    if (const auto figures = leader_backup_status(action->look_again(1s)); figures && shows_result(*figures)) return;
  } while (wait.more(progress, "the leader is updating the backup status", 2s));
  progress.warn("`status` and `doctor` do not show this result yet");
}

Outcome<void> BackupSite::read_config() {
  auto answer = action->send(client::best_endpoint(action->before), "GET", "/config", "", 5s);
  if (!answer) return std::unexpected(answer.error());
  auto json = answer->status == 200 ? wire::parse_json_value(answer->body)
                                    : fail(Errc::unavailable, client::message_of(*answer));
  if (!json) return give_up(Exit::unreachable, json.error().text, action->status_command());
  config = std::move(*json);
  plan = wire::parse_backup_plan(config[wire::kBackupKey]);
  return {};
}

Outcome<void> BackupSite::patch_config(const wire::JsonValue& patch) const {
  auto answer = action->patch_config(wire::format_json_value(patch, JsonStyle::compact));
  if (!answer) return std::unexpected(answer.error());
  if (answer->status >= 300)
    return give_up(Exit::failed, client::message_of(*answer), "pgdba cluster config show" + flag());
  return {};
}

Outcome<backup::Repository> BackupSite::repository() const {
  if (!plan) return std::unexpected(no_backups());
  const jobs::ReadKeys order{key_access_proofs(*action->deployment, plan->keys)};
  return run(any_member(), order).transform([&](const backup::Keys& keys) {
    return backup::Repository{*plan, keys, {}};
  });
}

Outcome<void> BackupSite::detect_uri_style(backup::Repository& repository) const {
  if (!repository.plan.in_s3() || !repository.plan.uri_style.empty()) return {};
  const auto detected = run(any_member(), order_for<jobs::DetectUriStyle>(repository));
  if (!detected) return std::unexpected(detected.error());
  repository.plan.uri_style = detected->uri_style;
  return {};
}

wire::JsonValue parameters_patch(wire::JsonValue parameters) {
  return wire::JsonValue().set("postgresql", wire::JsonValue().set("parameters", std::move(parameters)));
}

wire::JsonValue archiving_patch(const wire::BackupPlan& plan, wire::JsonValue parameters) {
  parameters.set("archive_library", nullptr)
      .set("archive_command", backup::archive_command(plan.stanza))
      .set("restore_command", backup::restore_command(plan.stanza));
  return parameters_patch(std::move(parameters)).set(wire::kBackupKey, json_of(plan));
}

wire::JsonValue new_data_patch(const BackupSite& site, const std::string& stanza, wire::JsonValue parameters) {
  if (!site.plan) return parameters_patch(std::move(parameters));
  if (!site.plan->enabled)
    return parameters_patch(std::move(parameters))
        .set(wire::kBackupKey, json_of(*site.plan).set(kClosedStanza, site.plan->stanza));
  wire::BackupPlan next = *site.plan;
  next.stanza = stanza;
  next.since = site.action->context.loop.wall_now();
  return archiving_patch(next, std::move(parameters));
}

}  // namespace pgdba::ops
