#include "agent/access_monitor.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "ha/waits.h"
#include "net/log.h"
#include "pg/sql/stalled_standbys.h"

namespace pgdba::agent {

namespace {

constexpr std::string_view kAccessLog = "access";
constexpr Duration kCatalogInterval = 2s;
constexpr Duration kLoginInterval = 8s;
constexpr Duration kCatalogTimeout = 5s;
constexpr Duration kRepairTimeout = 60s;  // CREATE DATABASE can wait for a checkpoint
constexpr Duration kRepairShown = 10min;
constexpr Duration kSwitchoverCheckTimeout = 1s;

}  // namespace

AccessMonitor::AccessMonitor(net::Loop& loop, rest::Node& node, LocalPg& local, PasswordSource source,
                             std::function<void()> render)
    : loop_(loop),
      node_(node),
      local_(local),
      source_(std::move(source)),
      render_(std::move(render)),
      logins_(loop, node, local, source_),
      rotation_(loop, node, local, source_),
      db_(loop),
      wake_(loop),
      checked_(loop) {
  local_.check_before_hand_over = [this] { return check_before_switchover(); };
  local_.check_after_checkpoint = [this] { return check_after_checkpoint(); };
}

bool AccessMonitor::load_passwords() {
  pg::Settings fresh = pg_settings(node_.settings());
  fresh.pooler.password = source_.password("pooler");
  rotation_.select_passwords(fresh);
  logins_due_ = true;
  wake_.notify();
  return local_.server().set_passwords(fresh);
}

Task<void> AccessMonitor::run(std::function<Task<void>()> before_check) {
  for (;;) {
    co_await before_check();
    const Duration interval = logins_.has_failure() ? kCatalogInterval : kLoginInterval;
    const bool overdue = loop_.now() >= logins_tested_at_ + interval;
    co_await check(std::exchange(logins_due_, false) || overdue);
    model::Conditions current = problems();
    for (const model::Condition& problem : current) {
      if (std::ranges::find(logged_, problem) == logged_.end()) log::error(kAccessLog, "{}", problem.text);
    }
    logged_ = std::move(current);
    checked_.notify();
    if (!logins_due_) co_await wake_.wait_for(kCatalogInterval);
  }
}

Task<void> AccessMonitor::check(bool with_logins) {
  const BootTime began = loop_.now();
  std::erase_if(repaired_at_, [&](const auto& entry) { return began > entry.second + kRepairShown; });
  bool changed = false;
  if (local_.reading().process == model::PgProcess::running) {
    changed = co_await inspect_catalogs();
  } else {
    db_.close();
    catalog_refusal_.clear();
    catalog_problems_.clear();
    logins_.forget_passwords();
  }
  if (!with_logins && !changed) co_return;
  co_await logins_.test_logins();
  logins_tested_at_ = began;
  restore_peer_login();
}

// True: the logins should be tested now.
Task<bool> AccessMonitor::inspect_catalogs() {
  pg::Server& server = local_.server();
  const BootTime deadline = loop_.after(kCatalogTimeout);
  Result<void> open;
  if (!db_.is_open()) open = co_await server.connect(db_, pg::quiet_target(server, "pgdba_access"), deadline);
  Result<pg::AccessFacts> facts = fail(Errc::unavailable, "not connected");
  if (open) facts = co_await pg::read_access_facts(db_, server.settings(), deadline);
  catalog_refusal_.clear();
  if (!facts) {
    catalog_problems_.clear();
    logins_.forget_passwords();
    if (facts.error().code == Errc::denied) {
      const std::string role = server.local_target("").user;
      catalog_refusal_ = fmt::format(
          "role {} is not a superuser, so the agent cannot manage PostgreSQL: as another superuser, run ALTER ROLE {} "
          "SUPERUSER",
          role, net::quote_identifier(role));
    }
    co_return !open;
  }
  server.set_known_databases(facts->databases);
  co_await repair(*facts);
  if (node_.believes_leader() && !facts->in_recovery && !node_.dynamic().pause) {
    const auto updated = co_await rotation_.update_roles(db_);
    if (!updated)
      catalog_problems_.push_back(
          model::condition("role_repair_failed", "could not set the rotated passwords: " + updated.error().text));
  }
  if (facts->slots_exhausted)
    catalog_problems_.push_back(model::condition(
        "connection_limit", fmt::format("PostgreSQL refuses new connections because {}", kConnectionLimitAdvice)));
  if (facts->database_limit_reached && !facts->in_recovery) {
    catalog_problems_.push_back(model::condition(
        "connection_limit",
        fmt::format("database {} has reached its connection limit, which blocks pg_rewind and the pooler's password "
                    "lookups: ALTER DATABASE {} CONNECTION LIMIT -1",
                    server.settings().database, net::quote_identifier(server.settings().database))));
  }
  if (!facts->in_configured_database) db_.close();
  if (rotation_.state().in_progress()) {  // either password may be the stored one
    logins_.forget_passwords();
    co_return false;
  }
  co_return co_await logins_.check_passwords(*facts);
}

// Replaces catalog_problems_ with the faults that remain.
Task<void> AccessMonitor::repair(const pg::AccessFacts& facts) {
  std::vector<pg::Repair> repairs;
  if (node_.believes_leader() && !facts.in_recovery && node_.cluster() != nullptr)
    repairs =
        pg::plan_repairs(facts, local_.settings(), node_.cluster()->members.size(), local_.server().needs_agent_role());
  // The roles of a new cluster are about to be created, which needs the database.
  if (local_.reading().users_missing && facts.database_exists && facts.database_accepts_connections) repairs.clear();
  std::map<std::string, BootTime> faults;
  model::Conditions remaining;
  for (const pg::Repair& wanted : repairs) {
    const BootTime since = faults_since_.try_emplace(wanted.statement, loop_.now()).first->second;
    faults[wanted.statement] = since;
    if (loop_.now() < since + wanted.delay || !node_.believes_leader()) continue;
    Result<void> done = fail(Errc::denied, "the cluster is paused");
    if (!node_.dynamic().pause) done = co_await pg::run_repair(loop_, db_, wanted, loop_.after(kRepairTimeout));
    if (!done) {
      if (!wanted.routine)
        remaining.push_back(model::condition(
            "role_repair_failed",
            fmt::format("{}, and pgdba could not run {}: {}", wanted.fault, wanted.statement, done.error().text)));
      continue;
    }
    faults.erase(wanted.statement);
    const std::string text = fmt::format("{}, so pgdba ran {}", wanted.fault, wanted.statement);
    if (wanted.routine) {
      log::info(kAccessLog, "{}", text);
    } else {
      log::warning(kAccessLog, "{}", text);
      repaired_at_[text] = loop_.now();
    }
  }
  faults_since_ = std::move(faults);
  catalog_problems_ = std::move(remaining);
}

// Writing the files again restores a map or a rule that was removed by hand. If peer authentication still fails,
// PostgreSQL has probably rejected pg_ident.conf because of another line.
void AccessMonitor::restore_peer_login() {
  const std::string refusal = logins_.agent_refusal();
  const bool peer = refusal.find("Peer authentication failed") != std::string::npos;
  peer_failures_ = peer ? peer_failures_ + 1 : 0;
  if (peer_failures_ >= 3) local_.server().disable_peer();
  if (peer || refusal.find("pg_hba.conf") != std::string::npos) render_();
}

Task<void> AccessMonitor::ask_candidate(std::string name, std::string api_url) {
  const auto status = co_await node_.ask(std::move(api_url), loop_.after(kSwitchoverCheckTimeout));
  if (!status || !status->pgdba) co_return;
  if (model::has(status->pgdba->conditions, "disk_full"))
    obstacles_.try_emplace(name, "its disk is full; see pgdba doctor");
  if (status->pgdba->agent_login == false)
    obstacles_.try_emplace(name, "its PostgreSQL refuses its agent; see pgdba cluster status");
}

// A recovery conflict on a system catalog blocks logins, and also the agent that would have to end the conflict.
Task<void> AccessMonitor::retest_candidate_login(std::string name, std::string conn_url) {
  const bool timed_out = co_await logins_.login_times_out(std::move(conn_url));
  if (timed_out)
    obstacles_.try_emplace(name,
                           "logins to its PostgreSQL time out; a session there may hold a lock on a system catalog");
}

Task<void> AccessMonitor::check_before_switchover() {
  if (shutting_down_) {  // a host that hangs would leave no time for check_candidate_streams()
    obstacles_.clear();
    co_return;
  }
  const BootTime asked = loop_.now();
  const BootTime deadline = loop_.after(2 * kSwitchoverCheckTimeout);
  logins_due_ = true;
  wake_.notify();
  while (logins_tested_at_ < asked && loop_.now() < deadline) co_await checked_.wait_until(deadline);
  const bool logins_were_slow = loop_.now() >= asked + kSwitchoverCheckTimeout;
  obstacles_.clear();
  if (node_.cluster() == nullptr) co_return;
  std::vector<Task<void>> questions;
  for (const auto& [name, member] : node_.cluster()->members) {
    if (name == local_.settings().name) continue;
    // An agent whose own queries are blocked reports no replication state, and its login was not tested.
    const bool unobserved = member.value.state == model::PgState::running && member.value.replication_state.empty();
    if (logins_were_slow || unobserved) questions.push_back(retest_candidate_login(name, member.value.conn_url));
    if (member.value.replication_state != "streaming") continue;
    // Roles are replicated, so the candidate would refuse its agent as well.
    std::string why = logins_.agent_refusal();
    if (why.empty()) why = logins_.replication_refusal(name);
    if (!why.empty()) obstacles_[name] = std::move(why);
    questions.push_back(ask_candidate(name, member.value.api_url));
  }
  co_await loop_.all(std::move(questions));
}

Task<void> AccessMonitor::check_after_checkpoint() {
  std::vector<Task<void>> checks;
  checks.push_back(check_candidate_streams());
  if (shutting_down_ && node_.cluster() != nullptr) {
    for (const auto& [name, member] : node_.cluster()->members) {
      if (member.value.replication_state == "streaming") checks.push_back(ask_candidate(name, member.value.api_url));
    }
  }
  co_await loop_.all(std::move(checks));
}

// The checkpoint has written WAL, so a stalled stream shows even on an idle primary.
Task<void> AccessMonitor::check_candidate_streams() {
  const model::ClusterView* cluster = node_.cluster();
  if (cluster == nullptr) co_return;
  if (!shutting_down_ && (!cluster->failover || cluster->failover->value.leader.empty())) co_return;
  const std::string wanted = shutting_down_ ? "" : cluster->failover->value.candidate;
  // A shutdown has less time, and only ranks the candidates by the result.
  const Duration timeout = shutting_down_ ? kSwitchoverCheckTimeout : ha::waits::kCandidateCatchesUp;
  std::set<std::string> names;
  for (const auto& [name, member] : cluster->members) {
    if (wanted.empty() ? member.value.tags.may_lead() : name == wanted) names.insert(name);
  }
  const auto stalled = co_await pg::find_stalled_standbys(local_.server(), names, timeout);
  if (!stalled) {  // the handover itself still waits for the candidate's WAL
    log::warning(kAccessLog, "could not check replication before the switchover: {}", stalled.error().text);
    co_return;
  }
  for (const std::string& name : *stalled) {
    obstacles_.try_emplace(name, "it is not receiving WAL; check its disk and the network");
    if (shutting_down_) log::warning(kAccessLog, "{} is not receiving WAL and may lack the latest commits", name);
  }
}

model::Conditions AccessMonitor::problems() const {
  model::Conditions out = logins_.problems();
  out.append_range(catalog_problems_);
  if (!catalog_refusal_.empty()) out.push_back(model::condition("login_refused", catalog_refusal_));
  return out;
}

void AccessMonitor::add_to(wire::PgdbaStatus& status) const {
  model::Conditions& out = status.conditions;
  out.append_range(problems());
  status.agent_login = logins_.agent_refusal().empty() && catalog_refusal_.empty();
  if (!local_.settings().use_peer)
    out.push_back(model::condition("peer_login_failed", local_.settings().layout.ident_conf()));
  if (node_.believes_leader()) {
    out.append_range(logins_.warnings());
    if (rotation_.state().in_progress())
      out.push_back(model::condition("rotation_unfinished", local_.settings().cluster_name));
  }
  for (const auto& [text, at] : repaired_at_) out.push_back(model::condition("role_repaired", text));
  // The core only knows that the leader has not answered yet.
  const model::ClusterView* cluster = node_.cluster();
  const auto& answers = local_.reading().answers;
  if (cluster == nullptr || !cluster->leader || node_.believes_leader() ||
      (answers && !answers->streaming_from.empty()))
    return;
  if (!logins_.replication_refusal(cluster->leader->value).empty())
    status.situation = fmt::format("cannot follow {}: the replication login is refused", cluster->leader->value);
}

}  // namespace pgdba::agent
