#include "agent/backups.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

#include "agent/methods.h"
#include "agent/replacement.h"
#include "agent/rest/access.h"
#include "agent/rest/api.h"
#include "base/text.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/archive/archive_queue.h"
#include "pg/conninfo.h"
#include "pg/datadir/replacement.h"
#include "wire/archive_settings.h"

namespace pgdba::agent {

namespace {

using wire::JsonValue;

constexpr Duration kSurveyEach = 60s;
constexpr int kSurveyShare = 50;  // a large repository is listed for one part in so many of the time
constexpr Duration kSoon = 10s;
constexpr Duration kBackupAgain = 10min;
constexpr Duration kUnfed = 5s;         // longer than any change of leader keeps a standby from streaming
constexpr Duration kResultKept = 1min;  // for the caller to fetch
constexpr Duration kStuck = 10s;        // for one WAL file
constexpr Duration kListen = 400ms;
constexpr long kMostJobs = 16;
constexpr Duration kOverrideShown = 5min;

// `damage` is a figure of the survey job.
std::string damage_warning(const JsonValue& figures) {
  const JsonValue& damage = figures["damage"];
  if (damage.is_null()) return {};
  const std::string member = damage.text("member");
  const std::string what = fmt::format("backup {} is damaged: it has pages with invalid checksums{}",
                                       damage.text("label"), member.empty() ? "" : ", read from " + member);
  if (figures.boolean("newest_damaged"))
    return what + "; no backup expires until the data is repaired and `pgdba backup` succeeds";
  return fmt::format("{}; another member provided a valid backup: pgdba cluster reinit {}, then pgdba backup", what,
                     member);
}

JsonValue refusal_of(const Error& error) {
  return JsonValue().set("error", error.text).set("refused", error.code == Errc::denied);
}

constexpr Duration kOrderAppears = 30s;  // the write to etcd and its arrival through the watch

bool removes_staged_data(std::string_view job) {
  return job == "stage" || job == "discard";
}

std::string backup_job_summary(std::string_view job) {
  if (job == "examine") return "checking access to the backup repository";
  if (job == "mark") return "checking that all members share the backup repository";
  if (job == "create") return "initializing the backup repository";
  if (job == "settle") return "applying the backup configuration";
  if (job == "survey") return "reading the backup status";
  if (job == "flush") return "archiving pending WAL";
  if (job == "drill") return "running a restore test";
  if (job == "drilled") return "recording the result of the restore test";
  if (job == "movable") return "checking that the data directory can be replaced";
  if (job == "stage") return "restoring a backup into a staging directory";
  if (job == "password_digest") return "checking whether a password has changed during the restore";
  return fmt::format("running backup job {}", log::quoted(job));
}

}  // namespace

Backups::Backups(net::Loop& loop, rest::Node& node, LocalPg& local)
    : loop_(loop), node_(node), local_(local), jobs_(loop, node, local), changed_(loop) {
  local_.clone_plan = [this](const ha::Clone& action) {
    pg::ClonePlan out = configured_clone_plan(node_, local_.server(), action);
    if (action.from == model::kRemotePrimary || action.conn_url.empty()) return out;
    if (node_.dynamic().site.linked && node_.dynamic().standby_cluster) return out;  // its backups may have diverged
    if (os::target_exists(pg::restored_origin(local_.settings().layout))) {
      const JsonValue job = JsonValue().set("job", "clone_origin").set("conn_url", action.conn_url);
      out.methods.insert(out.methods.begin(), pg::CloneMethod{"pgdba restore", jobs_.command(job, JsonValue())});
    }
    if (plan_ && plan_->enabled && plan_->clone) {
      const pg::CloneMethod method{"pgdba backup", jobs_.command(JsonValue().set("job", "clone"), json_of(*plan_))};
      out.methods.insert(std::ranges::find(out.methods, "basebackup", &pg::CloneMethod::name), method);
    }
    return out;
  };
}

void Backups::take(const model::ClusterView& view, const dcs::KeyValue& replacement) {
  replacement_ = replacement;
  std::optional<model::Position> demoted_at;
  if (view.term && view.term->value.demoted_at != Lsn{})
    demoted_at = model::Position{.term = 0, .timeline = view.term->value.timeline, .lsn = view.term->value.demoted_at};
  local_.set_demoted_at(demoted_at);
  if (!view.config || view.config_json == config_) return;
  config_ = view.config_json;
  auto ignored = wire::archive_setting_warnings(config_, view.config->value.postgresql.parameters);
  for (const std::string& warning : ignored) {
    if (std::ranges::count(ignored_settings_, warning) == 0) log::warning("backup", "{}", warning);
  }
  ignored_settings_ = std::move(ignored);
  auto plan = wire::parse_backup_plan(wire::parse_json_value(config_).value_or(JsonValue())[wire::kBackupKey]);
  if (plan == plan_) return;
  plan_ = std::move(plan);
  settling_ = serving_ = {};
  leading_ = {};
  queue_ = {};
  wal_disk_ = {};
  overrides_.absent_at.reset();
  behind_ = {loop_.now(), std::nullopt};
  changed_.notify();
}

Task<void> Backups::run() {
  for (;;) {
    review_asked();
    const bool enabled = plan_ && plan_->enabled;
    if (enabled) {
      (void)co_await tend(settling_, "settle", true, kSoon);
      (void)co_await tend(serving_, "serve", true, kSoon);
      co_await lead();
      co_await undo_archive_overrides();
      co_await watch_archiver();
      co_await note_behind();
    }
    const Duration pause = enabled || !asked_.empty() ? Duration(500ms) : Duration(1h);
    co_await changed_.wait_for(pause);
  }
}

Task<std::optional<JsonValue>> Backups::tend(Duty& duty, const char* kind, bool wanted, Duration retry,
                                             JsonValue order) {
  JsonValue report;
  if (const auto job = duty.job; job && job->done()) {
    report = co_await job->report(loop_.after(1s));
    if (duty.job != job) co_return std::nullopt;  // the plan has changed meanwhile
  } else if (!job && wanted && plan_ && loop_.now() >= duty.next) {
    auto started = jobs_.start(order.set("job", kind), json_of(*plan_));
    if (started) duty.job = std::move(*started);
    if (!started) report = refusal_of(started.error());
  }
  if (report.is_null()) co_return std::nullopt;
  const std::string problem = report.text("error");
  if (!problem.empty() && problem != duty.problem) log::warning("backup", "{} failed: {}", kind, problem);
  duty = {nullptr, problem.empty() ? BootTime::max() : loop_.after(retry), problem};
  if (!problem.empty()) co_return std::nullopt;
  co_return report["result"];
}

Task<void> Backups::lead() {
  const auto& answers = local_.reading().answers;
  if (!node_.believes_leader() || node_.dynamic().standby_cluster) leading_ = {};
  if (!node_.believes_leader() || node_.dynamic().standby_cluster || !answers || answers->in_recovery) co_return;
  (void)co_await tend(leading_.record, "record_stanza", true, kSoon);
  const BootTime began = leading_.survey.job ? leading_.survey.job->began : loop_.now();
  auto figures = co_await tend(leading_.survey, "survey", true, kSoon);
  if (!plan_) co_return;
  if (figures) {
    // A gap after a failover is filled automatically (pg/archive/archive_gap.h). One that remains at the second check
    // requires a new backup.
    const std::string missing = figures->text("missing");
    if (!missing.empty() && missing == leading_.figures.text("missing")) figures->set("lasting_gap", true);
    if ((*figures)["newest_backup"] != leading_.figures["newest_backup"]) leading_.backup.problem.clear();
    leading_.figures = std::move(*figures);
    leading_.survey.next = loop_.after(std::max<Duration>(kSurveyEach, (loop_.now() - began) * kSurveyShare));
  }
  const auto newest = leading_.figures["newest_backup"].as_integer();
  const bool due = wire::backup_is_due(*plan_, newest ? std::optional(wire::at_epoch_second(*newest)) : std::nullopt,
                                       loop_.wall_now()) ||
                   (leading_.figures.boolean("lasting_gap") && plan_->every > 0s);
  const bool known = !leading_.figures.is_null() && !leading_.survey.job && leading_.survey.problem.empty();
  const bool busy = std::ranges::any_of(
      asked_, [](const auto& entry) { return entry.second.job->kind == "backup" && !entry.second.ended; });
  const Duration retry = std::min<Duration>(kBackupAgain, plan_->every);
  if (const auto made = co_await tend(leading_.backup, "backup", due && known && !busy, retry)) {
    log::info("backup", "the scheduled backup completed, read from {}", made->text("read_from"));
    leading_.survey = leading_.backup = {};
  }
}

// Enforces the queue limit, and detects a stalled archiver: pgBackRest tries a silent store for minutes before
// PostgreSQL counts a failure. A standby has a queue only with archive_mode=always.
Task<void> Backups::watch_archiver() {
  if (!local_.reading().answers) queue_ = {};
  if (!plan_ || !local_.reading().answers || loop_.now() < queue_.looked_at + 1s) co_return;
  const std::string stalled = loop_.now() > queue_.next_wal_since + 10s ? queue_.next_wal : "";
  const std::function<pg::ArchiveQueue()> limit = [layout = local_.settings().layout, plan = *plan_, stalled,
                                                   max_wal_bytes = wal_disk_.max_wal_bytes] {
    if (pg::skip_partial_file(layout, stalled)) log::info("backup", "skipped {}, which no restore needs", stalled);
    std::error_code unknown;  // both sizes are then the largest number
    const auto disk = std::filesystem::space(layout.in_data("pg_wal"), unknown);
    return pg::limit_archive_queue(layout, wire::archive_queue_limit(plan, disk.capacity),
                                   wire::enforces_queue_limit(plan, disk.capacity, disk.available, max_wal_bytes));
  };
  const char* reason = plan_->most_waiting > 0 ? "unarchived WAL exceeded its limit (--max-unarchived-wal)"
                                               : "unarchived WAL was about to fill the disk";
  const pg::ArchiveQueue queue = co_await loop_.offload(limit);
  co_await measure_wal_disk(queue.over_limit);
  queue_.looked_at = loop_.now();
  if (std::exchange(queue_.next_wal, queue.oldest) != queue.oldest || queue.oldest.empty())
    queue_.next_wal_since = queue_.looked_at;
  if (queue.discarded.empty()) co_return;
  discarded_.text =
      fmt::format("{}, so {} to {} were discarded", reason, queue.discarded.front(), queue.discarded.back());
  discarded_.until = loop_.after(kSurveyEach);  // by then the survey reports the gap
  log::error("backup", "{}", discarded_.text);
}

Task<void> Backups::measure_wal_disk(bool wanted) {
  const auto measured = co_await tend(wal_disk_.measuring, "wal_disk", wanted, kSoon);
  if (!measured) co_return;
  wal_disk_.max_wal_bytes = static_cast<uint64_t>(measured->integer("max_wal_bytes"));
  wal_disk_.measuring.next = loop_.after(kSoon);
}

Task<void> Backups::undo_archive_overrides() {
  const WallTime now = loop_.wall_now();
  const std::function<std::vector<std::string>()> read = [layout = local_.settings().layout] {
    return pg::archive_overrides(layout);
  };
  const std::vector<std::string> names = co_await loop_.offload(read);
  if (names.empty() && !overrides_.undo.job) {
    overrides_ = {{}, now};
    co_return;
  }
  JsonValue order;
  if (overrides_.absent_at) order.set("since", wire::epoch_seconds(*overrides_.absent_at));
  const bool running = plan_ && plan_->enabled && local_.reading().answers.has_value();
  const auto undone = co_await tend(overrides_.undo, "undo_overrides", running, kSoon, std::move(order));
  if (!undone) co_return;
  overrides_.undo = {};
  if (undone->text("settings").empty()) co_return;
  overridden_.text = fmt::format(
      "ALTER SYSTEM SET {} was undone, because backups are enabled; to archive elsewhere, run pgdba backup disable "
      "first",
      undone->text("settings"));
  overridden_.until = loop_.after(kOverrideShown);
  log::warning("backup", "{}", overridden_.text);
}

// The file lets restore_command answer PostgreSQL (backup/repository.h).
Task<void> Backups::note_behind() {
  const model::LocalPg& pg = local_.reading();
  const bool follows = node_.cluster() != nullptr && node_.cluster()->leader && !node_.believes_leader();
  // The archive of a site can contain diverged WAL under timeline numbers that the other site has reused.
  // A nostream member of the primary site has no other source.
  const bool needs_archive =
      pg.on_disk.upstream == model::PgConfig::Upstream::archive && !node_.dynamic().standby_cluster;
  // A server that starts with the archive adopts its newest timeline, and fails if the leader's history lacks that one.
  const bool recovers = pg.process != model::PgProcess::stopped && (!pg.answers || pg.answers->in_recovery);
  if (!follows || !recovers || (node_.dynamic().site.linked && !needs_archive) ||
      (pg.answers && !pg.answers->streaming_from.empty()))
    behind_.fed_at = loop_.now();
  const bool behind = loop_.now() > behind_.fed_at + kUnfed;
  if (behind_.marked == behind) co_return;
  std::function<Result<void>()> note = [behind, path = local_.settings().layout.in_state("backup/behind")] {
    return behind ? os::write_durably(path, "") : os::remove_durably(path);
  };
  if (co_await loop_.offload(note)) behind_.marked = behind;
}

void Backups::review_asked() {
  for (auto& [id, asked] : asked_) {
    const std::string& kind = asked.job->kind;
    if (kind == "backup" && !node_.believes_leader()) (void)asked.job->process->signal(SIGKILL);
    if (asked.ended || !asked.job->done()) continue;
    asked.ended = loop_.now();
    if (kind == "backup" || kind == "drilled" || kind == "catalog") leading_.survey = {};
  }
  std::erase_if(asked_, [this](const auto& entry) {
    return entry.second.ended && loop_.now() > *entry.second.ended + kResultKept;
  });
}

Task<JsonValue> Backups::begin(JsonValue order) {
  if (is_pending(replacement_.value, node_.settings().name))
    co_return refusal_of({Errc::denied, "an in-place restore is in progress"});
  // The members stop once the replacement is ordered, so no job may remove the staged data while that happens.
  if (removes_staged_data(order.text("job")) && loop_.now() < ordering_until_)
    co_return refusal_of({Errc::denied, "an in-place restore is in progress"});
  if (order.text("job") == "replace") {
    const auto conflicts = [](const auto& entry) {
      return !entry.second.job->done() && removes_staged_data(entry.second.job->kind);
    };
    if (std::ranges::any_of(asked_, conflicts))
      co_return refusal_of({Errc::denied, "another command is removing the restored data; nothing was changed"});
    const BootTime earlier = std::exchange(ordering_until_, loop_.after(kOrderAppears));
    const auto ordered = co_await order_replacement(node_, local_.settings().layout, std::move(order), replacement_);
    if (!ordered && ordered.error().code == Errc::denied) ordering_until_ = earlier;
    if (!ordered) co_return refusal_of(ordered.error());
    co_return JsonValue().set("result", true);
  }
  if (std::ranges::count_if(asked_, [](const auto& entry) { return !entry.second.job->done(); }) >= kMostJobs)
    co_return refusal_of({Errc::denied, "too many backup jobs are in progress"});
  auto job = jobs_.start(order, plan_ ? json_of(*plan_) : JsonValue());
  if (!job) co_return refusal_of(job.error());
  const std::string id = unguessable_job_id();
  asked_[id].job = std::move(*job);
  changed_.notify();
  co_return JsonValue().set("id", id);
}

Task<net::Response> Backups::answer(const net::Request& request, const net::PeerAddress& peer) {
  if (auto refusal = rest::refuse(request, peer, node_.settings().restapi, node_.cluster()))
    co_return std::move(*refusal);
  JsonValue report;
  if (request.method == "POST") {
    auto order = wire::parse_json_value(request.body);
    if (!order) co_return rest::json_response(R"({"message": "the order is not JSON"})", 400);
    log::info("rest", "{}, requested from {}", backup_job_summary(order->text("job")), peer.ip);
    // refuse() has verified what the settings require.
    const conf::RestapiSettings& rest = node_.settings().restapi;
    order->set("authenticated",
               !rest.username.empty() || (peer.tls && rest.verify_client != conf::RestapiSettings::VerifyClient::none));
    report = co_await begin(std::move(*order));
  } else {
    const auto found = asked_.find(request.target.substr(request.target.rfind('/') + 1));
    if (found == asked_.end()) co_return rest::json_response(R"({"message": "this agent does not know the job"})", 404);
    const auto job = found->second.job;
    report = co_await job->report(loop_.after(kListen));
    if (job->done()) changed_.notify();
  }
  co_return rest::json_response(wire::format_json_value(report, JsonStyle::compact));
}

JsonValue Backups::standing() const {
  if (!plan_ || !plan_->enabled) return {};
  JsonValue out = node_.believes_leader() ? leading_.figures : JsonValue();
  if (!settling_.problem.empty()) return out.set("problem", "could not set up WAL archiving: " + settling_.problem);
  if (!overrides_.undo.problem.empty())
    return out.set("problem", "could not undo ALTER SYSTEM for the archive settings: " + overrides_.undo.problem);
  if (!node_.believes_leader() || node_.dynamic().standby_cluster) return out;
  if (queue_.looked_at > queue_.next_wal_since + kStuck)
    return out.set("problem",
                   fmt::format("could not archive {} to the repository, so no later WAL is archived: see pgdba logs {}",
                               queue_.next_wal, node_.settings().name));
  if (!leading_.survey.problem.empty())
    return out.set("problem", "the repository cannot be read: " + leading_.survey.problem);
  if (!leading_.record.problem.empty())
    return out.set("problem", "could not record the current stanza in the repository: " + leading_.record.problem);
  if (!leading_.backup.problem.empty())
    return out.set("problem", "the scheduled backup failed: " + leading_.backup.problem);
  if (const std::string missing = out.text("missing"); !missing.empty())
    return out.set(
        "problem",
        fmt::format(
            "{} is not in the archive, so nothing after it can be restored before the next backup: pgdba backup",
            missing));
  if (!out["drill"].boolean("ok", true))
    return out.set("problem", "the last restore test failed: run pgdba backup --full, then pgdba backup drill");
  return out;
}

model::Conditions Backups::warnings() const {
  if (!plan_ || !plan_->enabled) return {};
  using model::condition;
  const JsonValue figures = standing();
  model::Conditions out = {condition("backup_failed", figures.text("problem")),
                           condition("backup_damaged", damage_warning(figures))};
  if (queue_.looked_at > queue_.next_wal_since + kStuck) out.front().fields["file"] = queue_.next_wal;
  for (const Notice* notice : {&discarded_, &overridden_}) {
    if (loop_.now() < notice->until) out.push_back(condition("backup_settings", notice->text));
  }
  if (node_.believes_leader()) {
    for (const std::string& warning : ignored_settings_)
      out.push_back(condition("backup_settings", warning + ": pgdba backup enable resets it"));
  }
  for (const std::string& name :
       wire::conflicting_archive_settings(node_.settings().postgresql.parameters, plan_->stanza)) {
    out.push_back(condition("backup_settings",
                            name + " in this member's configuration file has no effect while backups are enabled"));
  }
  std::erase_if(out, [](const model::Condition& each) { return each.text.empty(); });
  return out;
}

}  // namespace pgdba::agent
