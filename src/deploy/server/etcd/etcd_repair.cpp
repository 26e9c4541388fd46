#include "deploy/server/etcd/etcd_repair.h"

#include <fmt/format.h>

#include <algorithm>
#include <csignal>
#include <filesystem>

#include "base/text.h"
#include "deploy/common/programs.h"
#include "deploy/server/etcd/etcd_files.h"
#include "deploy/server/node_common.h"
#include "deploy/server/setup/setup.h"
#include "net/log.h"
#include "net/process.h"

namespace pgdba::deploy {

namespace {

constexpr uintmax_t kEtcdMinFreeBytes = uintmax_t{256} << 20;  // etcd preallocates two WAL files of 64 MB

Result<net::ProcessSpec> prepare_etcd_trial(const NodeFile& node, const std::string& directory) {
  std::error_code error;
  const auto space = std::filesystem::space(node.in_state("etcd"), error);
  if (!error && space.available < kEtcdMinFreeBytes) return fail(Errc::unavailable, "its disk is almost full");
  const auto current = os::read_file(node.etcd_yaml());
  if (!current) return std::unexpected(current.error());
  std::vector<std::string> lines = split(*current, '\n');
  std::erase_if(lines,
                [](const std::string& line) { return line.starts_with("data-dir:") || line.starts_with("wal-dir:"); });
  lines.push_back(fmt::format("data-dir: {}/data\n", directory));
  net::ProcessSpec spec;
  spec.argv = {node.etcd_program, "--config-file=" + directory + "/etcd.yml"};
  spec.env = etcd_variables();
  spec.parent_death_signal = SIGKILL;
  return os::remove_tree(directory)
      .and_then([&] { return os::make_private_folder(directory); })
      .and_then([&] { return os::write_atomic(directory + "/etcd.yml", join(lines, "\n")); })
      .transform([&] { return spec; });
}

// Starts etcd on an empty directory. With bootstrap disabled, it exits when it finds no peer, and by then it has read
// its settings and certificates, bound its ports and written to the disk.
Task<Result<void>> run_etcd_trial(net::Loop& loop, const NodeFile& node) {
  const std::string directory = node.in_state("work/etcd-trial");
  auto spec = prepare_etcd_trial(node, directory);
  if (!spec) co_return std::unexpected(spec.error());
  const auto result = co_await net::run_process(loop, std::move(*spec), loop.after(20s));
  if (!result) co_return std::unexpected(result.error());
  if (result->output.find("cannot fetch cluster info from peer urls") == std::string::npos)
    co_return fail(Errc::unavailable, "it also fails with an empty data directory");
  co_return os::remove_tree(directory);
}

// The service manager restarts it.
void kill_etcd(const NodeFile& node) {
  const auto process = find_service_process(node, "etcd");
  if (process && os::send_signal(*process, SIGKILL)) os::wait_gone({*process}, 5s);
}

Task<Result<bool>> promote_if_needed(net::Loop& loop, const NodeFile& node) {
  EtcdMembers etcd(loop, node);
  const auto members = co_await etcd.list(loop.after(6s));
  if (!members) co_return std::unexpected(members.error());
  const EtcdStep next = next_step(*members, etcd_peer_url(node.self));
  if (next.kind != EtcdStep::Kind::promote_me) co_return true;
  const auto done = co_await etcd.promote(next.member, loop.after(6s));
  if (!done) co_return std::unexpected(done.error());
  log::info("keeper", "the etcd member was promoted to a voting member");
  co_return true;
}

}  // namespace

// Existing data is blamed only if the service keeps failing between two successful trial starts.
Task<Result<bool>> EtcdRepair::data_is_unusable(const NodeFile& node) {
  const auto restarts = service_restarts(node, "etcd");
  if (!restarts) co_return std::unexpected(restarts.error());
  const int64_t baseline = std::min(evidence_.restarts.value_or(*restarts), *restarts);
  evidence_.restarts = baseline;
  const bool has_wal = has_etcd_wal(node);
  // A trial holds the ports, which can cause one restart.
  if (*restarts - baseline < (has_wal ? 2 : 1)) co_return false;
  if (has_wal && loop_.now() < next_replacement_) co_return fail(Errc::unavailable, "it also fails with new data");
  const auto trial = co_await run_etcd_trial(loop_, node);
  evidence_.restarts = service_restarts(node, "etcd").value_or(*restarts);
  evidence_.successful_trials = trial ? evidence_.successful_trials + 1 : 0;
  if (!trial) co_return std::unexpected(trial.error());
  co_return evidence_.successful_trials >= (has_wal ? 2 : 1);
}

// The member has created its own cluster, or it belongs to the cluster that `node rebuild-etcd` replaced.
bool EtcdRepair::runs_outside_cluster(const NodeFile& node, const Membership& cluster, bool alone) {
  if (!alone && (cluster.member_of(node.self) != nullptr || !find_service_process(node, "etcd"))) {
    evidence_.outside_since.reset();
    return false;
  }
  const BootTime since = evidence_.outside_since.value_or(loop_.now());
  evidence_.outside_since = since;
  return loop_.now() >= since + 2s;
}

Task<Result<bool>> EtcdRepair::needs_replacement(const NodeFile& node, const Membership& cluster, bool alone) {
  if (runs_outside_cluster(node, cluster, alone)) co_return true;
  const bool diverged = co_await divergence_.detect(node, cluster.members, EtcdDivergence::State::not_serving);
  if (diverged) co_return true;
  co_return co_await data_is_unusable(node);
}

// A diverged member can win an election, and then no entry is committed. While it restarts, the others elect a leader.
Task<void> EtcdRepair::restart_if_diverged(const NodeFile& node, bool diverged) {
  const std::vector<EtcdMember> unknown;
  if (!diverged) diverged = co_await divergence_.detect(node, unknown, EtcdDivergence::State::no_quorum);
  if (!diverged) co_return;
  log::warning("keeper", "restarting the etcd member, so that the other members can elect a leader");
  kill_etcd(node);
}

Task<Result<void>> EtcdRepair::remove_member(const NodeFile& node, const Membership& cluster) {
  if (const EtcdMember* member = cluster.member_of(node.self)) {
    EtcdMembers etcd(loop_, node, cluster.source);
    auto done = co_await etcd.remove(member->id, loop_.after(6s));
    if (!done) co_return done;
  }
  kill_etcd(node);
  const auto kept = move_etcd_data_aside(node, loop_.wall_now());
  if (!kept) co_return std::unexpected(kept.error());
  kill_etcd(node);  // it may have restarted on the old files
  log::warning("keeper", "replacing the etcd member, which has no usable data old_data={}", log::quoted(*kept));
  joining_ = true;
  evidence_ = {};
  next_replacement_ = loop_.after(1h);
  divergence_.suspend_until(next_replacement_);
  co_return Result<void>{};
}

Task<Result<void>> EtcdRepair::add_member(const NodeFile& node, const Membership& cluster) {
  EtcdMembers etcd(loop_, node, cluster.source);
  const std::string url = etcd_peer_url(node.self);
  const EtcdStep next = next_step(cluster.members, url);
  if (next.kind == EtcdStep::Kind::promote_other) co_return co_await etcd.promote(next.member, loop_.after(6s));
  Result<std::vector<EtcdMember>> members = cluster.members;
  if (next.kind == EtcdStep::Kind::add_me) members = co_await etcd.add_learner(url, loop_.after(6s));
  if (!members) co_return std::unexpected(members.error());
  const EtcdStart start{initial_cluster(*members, node), true};
  co_return write_etcd_bootstrap(node, start);
}

Task<Result<bool>> EtcdRepair::step(const NodeFile& node) {
  joining_ = joining_ && !has_etcd_wal(node);
  if (auto done = joining_ ? Result<void>() : disable_etcd_bootstrap(node); !done)
    co_return std::unexpected(done.error());
  if (membership_changing(node) || etcd_rebuild_running(node)) co_return true;
  if (const auto address = check_own_address(node); !address)
    co_return fail(Errc::unavailable, address.error().text + ": " + address.error().next);

  EtcdMembers etcd(loop_, node);
  const EtcdProbe own = co_await etcd.probe(etcd_peer_url(node.self), loop_.after(2s));
  const bool alone = own.members.size() == 1 && own.members.front().id == own.id;
  const bool serving = own.has_leader && !alone;
  bool diverged = false;
  if (serving) diverged = co_await divergence_.detect(node, own.members, EtcdDivergence::State::serving);
  if (serving && !diverged) {
    evidence_ = {};
    next_replacement_ = {};
    const auto self = std::ranges::find(own.members, own.id, &EtcdMember::id);
    if (self != own.members.end() && !self->learner) co_return true;
    co_return co_await promote_if_needed(loop_, node);
  }
  const auto cluster = co_await membership_from_peers(loop_, node);
  if (!cluster || !cluster->lists(node.self)) {
    evidence_ = {};
    if (cluster || alone) co_return true;
    co_await restart_if_diverged(node, diverged);
    co_await loop_.sleep_for(4s);  // etcd may be overloaded, and every query costs it a TLS handshake
    co_return std::unexpected(cluster.error());
  }
  const EtcdMember* member = cluster->member_of(node.self);
  if (member != nullptr && !member->name.empty()) joining_ = false;  // it has started
  Result<void> done;
  if (joining_) {
    done = co_await add_member(node, *cluster);
  } else {
    Result<bool> replace = diverged;
    if (!diverged) replace = co_await needs_replacement(node, *cluster, alone);
    if (!replace || !*replace) co_return replace;
    done = co_await remove_member(node, *cluster);
  }
  if (!done) co_return std::unexpected(done.error());
  co_return false;
}

Task<bool> EtcdRepair::poll(NodeFile node) {
  if (!node.self.etcd || node.servers.size() == 1) co_return true;
  const auto complete = co_await step(node);
  if (!complete && complete.error().text != problem_) {
    problem_ = complete.error().text;
    log::warning("keeper", "the etcd member is not ready: {}", problem_);
  }
  if (complete.value_or(false)) problem_.clear();
  co_return complete.value_or(false);
}

}  // namespace pgdba::deploy
