// Changes the role of a site. The leader's agent decides each step (agent/sites/site_api.h); this asks and reports.
#include <fmt/format.h>

#include <algorithm>
#include <optional>

#include "base/human.h"
#include "ops/action.h"
#include "ops/sites/cluster_role.h"
#include "ops/standby_cluster.h"
#include "wire/site_json.h"

namespace pgdba::ops {

namespace {

constexpr Duration kSiteReconnectTime = 10s;  // twice the default of wal_retrieve_retry_interval

std::string site_bytes(int64_t bytes) {
  return bytes == 0 ? "0 B" : human_bytes(static_cast<uint64_t>(bytes));
}

std::string describe_site_lag(const wire::JsonValue& site) {
  if (const auto lag = site["lag_bytes"].as_integer())
    return fmt::format("This site is {} behind the other site.", site_bytes(*lag));
  const auto lag = site["last_known_lag_bytes"].as_integer();
  if (!lag) return "It is unknown how far this site is behind: its leader has no position from the other site.";
  return fmt::format(
      "This site is {} behind the position that the other site reported {} ago; later writes may be missing too.",
      site_bytes(*lag), human_seconds(static_cast<double>(site["other"].integer("last_contact_seconds"))));
}

class SiteRoleChanger {
 public:
  SiteRoleChanger(ClusterAction& action, const ClusterRoleOptions& options)
      : action_(action), options_(options), progress_(action.context.progress) {
    order_.set("action", options.action).set("force", options.force).set("dry_run", true);
    restart_timeout();
  }

  Outcome<ClusterRoleChange> run();

 private:
  void restart_timeout() { wait_.set_deadline(action_.context.loop.after(from_seconds(options_.timeout_s))); }
  Outcome<wire::JsonValue> request();
  bool wait_for_streaming(const wire::JsonValue& site, const std::string& reason);
  Outcome<void> confirm(const std::string& what);
  Outcome<void> confirm_change(const wire::JsonValue& site);
  Outcome<void> confirm_rewind(const wire::JsonValue& wal);
  Outcome<void> finish(const wire::JsonValue& site);

  ClusterAction& action_;
  const ClusterRoleOptions& options_;
  Progress& progress_;
  wire::JsonValue order_;
  Sight status_;
  Wait wait_{BootTime(), 200ms};
  std::optional<Wait> reconnection_;
  bool may_be_stored_ = false;
  ClusterRoleChange result_;
};

// A leader that fails meanwhile is a reason to wait for its successor.
Outcome<wire::JsonValue> SiteRoleChanger::request() {
  wire::JsonValue waiting;
  waiting.set("result", "wait");
  status_ = action_.look_again();
  // A refusal means that nothing was changed.
  if (status_.pause && !may_be_stored_) return refuse_in_pause(action_);
  const MemberSight* leader = status_.leader_sight();
  if (leader == nullptr || !leader->status) return waiting.set("reason", "this site has no reachable leader");
  result_.leader = leader->name;
  const Duration timeout = options_.action == "demote" ? from_seconds(options_.timeout_s) + 30s : Duration(30s);
  may_be_stored_ = may_be_stored_ || !order_.boolean("dry_run");
  const auto answer = action_.send(leader->endpoint, "POST", wire::kSitePath, wire::format_json_value(order_), timeout);
  if (!answer && answer.error().exit == Exit::refused) return std::unexpected(answer.error());
  if (!answer) return waiting.set("reason", answer.error().text);
  const auto body = wire::parse_json_value(answer->body);
  if (answer->status != 200 || !body)
    return give_up(Exit::failed, client::message_of(*answer), action_.status_command());
  return *body;
}

// A standby leader reconnects whenever its connection settings change, as they do just after a swap of roles.
// Returns true if a refused demotion should be requested again.
bool SiteRoleChanger::wait_for_streaming(const wire::JsonValue& site, const std::string& reason) {
  const wire::JsonValue& other = site["other"];
  if (options_.action != "demote" || status_.pause || site.text("role") != "primary" || !other.boolean("reachable") ||
      other.text("role") != "standby")
    return false;
  const Duration limit = std::min(kSiteReconnectTime, from_seconds(options_.timeout_s));
  if (!reconnection_) reconnection_.emplace(action_.context.loop.after(limit), 200ms);
  return reconnection_->more(progress_, reason);
}

Outcome<void> SiteRoleChanger::confirm(const std::string& what) {
  if (progress_.dry_run()) {
    progress_.plan(fmt::format("would {}\n", what));
    return {};
  }
  if (auto sure = progress_.confirm(fmt::format("This will {}. Continue?", what)); !sure) return sure;
  order_.set("dry_run", false);
  result_.changed = true;
  restart_timeout();
  return {};
}

Outcome<void> SiteRoleChanger::confirm_change(const wire::JsonValue& site) {
  if (options_.action == "unlink")
    return confirm("stop replicating to the other site, and no longer notice its promotion");
  if (options_.action == "demote") return confirm("make this site a read-only standby of the other site");
  if (!options_.force) return confirm("make this site the primary site");
  warn_of_discarded_wal(action_, status_);
  progress_.say(describe_site_lag(site));
  if (const auto& replica = status_.leader_sight()->status->replica; replica && replica->replayed_timestamp)
    progress_.say(
        fmt::format("The last transaction replayed here committed at {}.", format_utc(*replica->replayed_timestamp)));
  progress_.warn("pgdba cannot stop the other site. If it is running, it accepts writes until it reaches this site");
  return confirm("make this site the primary site, without the writes that it has not received");
}

Outcome<void> SiteRoleChanger::confirm_rewind(const wire::JsonValue& wal) {
  progress_.say(fmt::format("This site has {} of WAL, from {} to {}, that the other site does not have.",
                            site_bytes(wal.integer("bytes")), wal.text("from"), wal.text("to")));
  const std::string period = fmt::format(", from {} to {}", wal.text("first_commit"), wal.text("last_commit"));
  progress_.say(fmt::format("Committed transactions in it, including pgdba's own test writes: {}{}",
                            wal.integer("commits"), wal["last_commit"].is_null() ? "" : period));
  if (const int64_t missing = wal.integer("missing_segments"); missing > 0) {
    const std::string text =
        fmt::format("{} segments of that WAL were already removed, and cannot be counted or saved", missing);
    if (!options_.force)
      return give_up(Exit::refused, text,
                     "pgdba cluster demote --force   after copying the data directory if you need it");
    progress_.warn(text);
  }
  order_.set("save", wal.text("directory"));
  return confirm(fmt::format("save that WAL in {} on {}, and remove its changes from the database",
                             wal.text("directory"), result_.leader));
}

Outcome<void> SiteRoleChanger::finish(const wire::JsonValue& site) {
  if (options_.action == "unlink") {
    progress_.phase("the other site is unlinked");
    progress_.say(
        "It still has this cluster's database passwords. To change them: sudo pgdba cluster rotate-passwords");
    return {};
  }
  const bool promoted = options_.action == "promote";
  if (const auto probe = promoted && !progress_.dry_run() ? action_.deployment->start_write_probe() : nullptr;
      probe && !probe->wait_acknowledged(1, from_seconds(options_.timeout_s))) {
    return give_up(Exit::timed_out, "this site is promoted, but has not acknowledged a write",
                   action_.status_command());
  }
  progress_.phase(fmt::format("this site is {}the {} site, and {} is its leader", result_.changed ? "" : "already ",
                              site.text("role"), result_.leader));
  const std::string other = site["other"].text("role");
  if (!promoted && other != "primary")
    progress_.say("To accept writes on the other site, run there: sudo pgdba cluster promote");
  if (!promoted || !result_.changed) return {};
  action_.say_if_strict_mode_is_suspended();
  if (options_.force) progress_.say("When the other site is available, run there: sudo pgdba cluster demote");
  progress_.say("Point the applications to this site, and take a backup: each site has its own backups.");
  return {};
}

Outcome<ClusterRoleChange> SiteRoleChanger::run() {
  for (;;) {
    const auto answer = request();
    if (!answer) return std::unexpected(answer.error());
    const std::string result = answer->text("result"), reason = answer->text("reason");
    if (result == "done") return finish((*answer)["site"]).transform([&] { return result_; });
    if (result == "refused" && wait_for_streaming((*answer)["site"], reason)) continue;
    reconnection_.reset();
    if (result == "refused") return give_up(Exit::refused, reason, answer->text("hint"));
    if (result == "ready" || result == "diverged") {
      const auto sure = result == "ready" ? confirm_change((*answer)["site"]) : confirm_rewind((*answer)["diverged"]);
      if (!sure) return std::unexpected(sure.error());
      if (progress_.dry_run()) return result_;
      continue;
    }
    if (result == "saved") {
      result_.diverged = (*answer)["diverged"];
      result_.diverged.set("member", result_.leader);
      progress_.phase(
          fmt::format("saved the diverged WAL in {} on {}", result_.diverged.text("directory"), result_.leader));
      continue;
    }
    // One command forces one promotion. Otherwise two concurrent commands would supersede each other repeatedly.
    if (result == "promoting") order_.set("force", false);
    if (progress_.dry_run()) {
      progress_.plan(fmt::format("would wait: {}\n", reason));
      return result_;
    }
    if (wait_.more(progress_, reason)) continue;
    const std::string hint = answer->text("hint");
    return give_up(Exit::timed_out, fmt::format("timed out: {}. Rerun the command to continue", reason),
                   hint.empty() ? action_.status_command() : hint);
  }
}

}  // namespace

Outcome<ClusterRoleChange> change_site_role(ClusterAction& action, const ClusterRoleOptions& options) {
  if (options.action == "demote") {
    const auto config = action.fetch_config();
    if (!config) return std::unexpected(config.error());
    warn_of_dropped_slots(action, *config);
  }
  return SiteRoleChanger(action, options).run();
}

}  // namespace pgdba::ops
