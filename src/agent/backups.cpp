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
namespace jobs = wire::jobs;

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

constexpr Duration kOrderAppears = 30s;  // the write to etcd and its arrival through the watch

bool removes_staged_data(std::string_view job) {
  return job == jobs::Stage::kJob || job == jobs::Discard::kJob;
}

std::string backup_job_summary(std::string_view job) {
  if (job == jobs::Examine::kJob) return "checking access to the backup repository";
  if (job == jobs::Mark::kJob) return "checking that all members share the backup repository";
  if (job == jobs::CreateStanza::kJob) return "initializing the backup repository";
  if (job == jobs::Settle::kJob) return "applying the backup configuration";
  if (job == jobs::Flush::kJob) return "archiving pending WAL";
  if (job == jobs::Drill::kJob) return "running a restore test";
  if (job == jobs::RecordDrill::kJob) return "recording the result of the restore test";
  if (job == jobs::CheckMovable::kJob) return "checking that the data directory can be replaced";
  if (job == jobs::Stage::kJob) return "restoring a backup into a staging directory";
  if (job == jobs::DigestPasswords::kJob) return "checking whether a password has changed during the restore";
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
      const jobs::Request request = jobs_.request(jobs::CloneOrigin{action.conn_url}, std::nullopt);
      out.methods.insert(out.methods.begin(), pg::CloneMethod{"pgdba restore", jobs_.command(request)});
    }
    if (plan_ && plan_->enabled && plan_->clone) {
      const pg::CloneMethod method{"pgdba backup", jobs_.command(jobs_.request(jobs::CloneBackup(), plan_))};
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

template <class Order>
Task<std::optional<typename Order::Reply>> Backups::tend(Duty& duty, Order order, bool wanted, Duration retry) {
  jobs::Report report;
  if (const auto job = duty.job; job && job->done()) {
    report = co_await job->report(loop_.after(1s));
    if (duty.job != job) co_return std::nullopt;  // the plan has changed meanwhile
  } else if (!job && wanted && plan_ && loop_.now() >= duty.next) {
    auto started = jobs_.start(jobs_.request(order, plan_));
    if (started) duty.job = std::move(*started);
    if (!started) report = jobs::report_of(started.error());
  }
  if (!report.ended()) co_return std::nullopt;
  auto reply = wire::decode<typename Order::Reply>(report.result.value_or(nullptr));
  const std::string problem = report.error.value_or(reply ? "" : "invalid result: " + reply.error().text);
  if (!problem.empty() && problem != duty.problem) log::warning("backup", "{} failed: {}", Order::kJob, problem);
  duty = {nullptr, reply ? BootTime::max() : loop_.after(retry), problem};
  if (!reply) co_return std::nullopt;
  co_return std::move(*reply);
}

Task<void> Backups::run() {
  for (;;) {
    review_asked();
    const bool enabled = plan_ && plan_->enabled;
    if (enabled) {
      (void)co_await tend(settling_, jobs::Settle(), true, kSoon);
      (void)co_await tend(serving_, jobs::Serve(), true, kSoon);
      co_await lead();
      co_await undo_archive_overrides();
      co_await watch_archiver();
      co_await note_behind();
    }
    const Duration pause = enabled || !asked_.empty() ? Duration(500ms) : Duration(1h);
    co_await changed_.wait_for(pause);
  }
}

Task<void> Backups::lead() {
  const auto& answers = local_.reading().answers;
  if (!node_.believes_leader() || node_.dynamic().standby_cluster) leading_ = {};
  if (!node_.believes_leader() || node_.dynamic().standby_cluster || !answers || answers->in_recovery) co_return;
  (void)co_await tend(leading_.record, jobs::RecordStanza(), true, kSoon);
  const BootTime began = leading_.survey.job ? leading_.survey.job->began : loop_.now();
  auto figures = co_await tend(leading_.survey, jobs::Survey(), true, kSoon);
  if (!plan_) co_return;
  if (figures) {
    // A gap after a failover is filled automatically (pg/archive/archive_gap.h). One that remains at the second check
    // requires a new backup.
    const jobs::BackupFigures earlier = leading_.figures.value_or(jobs::BackupFigures());
    if (figures->missing && figures->missing == earlier.missing) figures->lasting_gap = true;
    if (figures->newest_backup != earlier.newest_backup) leading_.backup.problem.clear();
    leading_.figures = std::move(*figures);
    leading_.survey.next = loop_.after(std::max<Duration>(kSurveyEach, (loop_.now() - began) * kSurveyShare));
  }
  const auto& latest = leading_.figures;
  const bool due = latest && (wire::backup_is_due(*plan_, latest->newest_backup.transform(wire::at_epoch_second),
                                                  loop_.wall_now()) ||
                              (latest->lasting_gap.value_or(false) && plan_->every > 0s));
  const bool known = !leading_.survey.job && leading_.survey.problem.empty();
  const bool busy = std::ranges::any_of(asked_, [](const auto& entry) {
    return entry.second.job->kind == jobs::TakeBackup::kJob && !entry.second.ended;
  });
  const Duration retry = std::min<Duration>(kBackupAgain, plan_->every);
  if (const auto made = co_await tend(leading_.backup, jobs::TakeBackup(), due && known && !busy, retry)) {
    log::info("backup", "the scheduled backup completed, read from {}", made->read_from);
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
  const auto measured = co_await tend(wal_disk_.measuring, jobs::MeasureWalDisk(), wanted, kSoon);
  if (!measured) co_return;
  wal_disk_.max_wal_bytes = measured->max_wal_bytes;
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
  const jobs::UndoOverrides order{overrides_.absent_at.transform(wire::epoch_seconds)};
  const bool running = plan_ && plan_->enabled && local_.reading().answers.has_value();
  const auto undone = co_await tend(overrides_.undo, order, running, kSoon);
  if (!undone) co_return;
  overrides_.undo = {};
  if (undone->settings.empty()) co_return;
  overridden_.text = fmt::format(
      "ALTER SYSTEM SET {} was undone, because backups are enabled; to archive elsewhere, run pgdba backup disable "
      "first",
      join(undone->settings, ", "));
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
    if (kind == jobs::TakeBackup::kJob && !node_.believes_leader()) (void)asked.job->process->signal(SIGKILL);
    if (asked.ended || !asked.job->done()) continue;
    asked.ended = loop_.now();
    if (kind == jobs::TakeBackup::kJob || kind == jobs::RecordDrill::kJob || kind == jobs::ListBackups::kJob)
      leading_.survey = {};
  }
  std::erase_if(asked_, [this](const auto& entry) {
    return entry.second.ended && loop_.now() > *entry.second.ended + kResultKept;
  });
}

Task<jobs::Report> Backups::begin(JsonValue json, bool authenticated) {
  const auto order = jobs::decode_any_order<jobs::BackupOrder>(json);
  if (!order) co_return jobs::report_of(order.error());
  if (is_pending(replacement_.value, node_.settings().name))
    co_return jobs::report_of({Errc::denied, "an in-place restore is in progress"});
  // The members stop once the replacement is ordered, so no job may remove the staged data while that happens.
  if (removes_staged_data(jobs::name_of_order(json)) && loop_.now() < ordering_until_)
    co_return jobs::report_of({Errc::denied, "an in-place restore is in progress"});
  if (const auto* replace = std::get_if<jobs::Replace>(&*order)) {
    const auto conflicts = [](const auto& entry) {
      return !entry.second.job->done() && removes_staged_data(entry.second.job->kind);
    };
    if (std::ranges::any_of(asked_, conflicts))
      co_return jobs::report_of({Errc::denied, "another command is removing the restored data; nothing was changed"});
    const BootTime earlier = std::exchange(ordering_until_, loop_.after(kOrderAppears));
    const auto ordered = co_await order_replacement(node_, local_.settings().layout, *replace, replacement_);
    if (!ordered && ordered.error().code == Errc::denied) ordering_until_ = earlier;
    if (!ordered) co_return jobs::report_of(ordered.error());
    co_return jobs::Report{.result = JsonValue(true)};
  }
  if (std::ranges::count_if(asked_, [](const auto& entry) { return !entry.second.job->done(); }) >= kMostJobs)
    co_return jobs::report_of({Errc::denied, "too many backup jobs are in progress"});
  jobs::Request request = std::visit([this](const auto& one) { return jobs_.request(one, plan_); }, *order);
  request.member.caller_authenticated = authenticated;
  auto job = jobs_.start(request);
  if (!job) co_return jobs::report_of(job.error());
  const std::string id = unguessable_job_id();
  asked_[id].job = std::move(*job);
  changed_.notify();
  co_return jobs::Report{.id = id};
}

Task<net::Response> Backups::answer(const net::Request& request, const net::PeerAddress& peer) {
  if (auto refusal = rest::refuse(request, peer, node_.settings().restapi, node_.cluster()))
    co_return std::move(*refusal);
  jobs::Report report;
  if (request.method == "POST") {
    auto order = wire::parse_json_value(request.body);
    if (!order) co_return rest::json_response(R"({"message": "the order is not JSON"})", 400);
    log::info("rest", "{}, requested from {}", backup_job_summary(jobs::name_of_order(*order)), peer.ip);
    // refuse() has verified what the settings require.
    const conf::RestapiSettings& rest = node_.settings().restapi;
    const bool authenticated =
        !rest.username.empty() || (peer.tls && rest.verify_client != conf::RestapiSettings::VerifyClient::none);
    report = co_await begin(std::move(*order), authenticated);
  } else {
    const auto found = asked_.find(request.target.substr(request.target.rfind('/') + 1));
    if (found == asked_.end()) co_return rest::json_response(R"({"message": "this agent does not know the job"})", 404);
    const auto job = found->second.job;
    report = co_await job->report(loop_.after(kListen));
    if (job->done()) changed_.notify();
  }
  co_return rest::json_response(wire::format_json_value(wire::encode(report), JsonStyle::compact));
}

JsonValue Backups::standing() const {
  if (!plan_ || !plan_->enabled) return {};
  JsonValue out = node_.believes_leader() ? wire::encode(leading_.figures) : JsonValue();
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
  if (leading_.figures && leading_.figures->missing)
    return out.set(
        "problem",
        fmt::format(
            "{} is not in the archive, so nothing after it can be restored before the next backup: pgdba backup",
            *leading_.figures->missing));
  if (leading_.figures && leading_.figures->drill && !leading_.figures->drill->ok)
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
