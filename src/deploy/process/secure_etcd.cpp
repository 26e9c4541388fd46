#include "deploy/process/secure_etcd.h"

#include <fmt/format.h>

#include <algorithm>

#include "deploy/common/etcd_tls.h"
#include "deploy/config/node_files.h"
#include "deploy/process/process_deployment.h"
#include "deploy/wait.h"
#include "wire/etcd_json.h"

namespace pgdba::deploy {

namespace {

constexpr Duration kRenewEtcdCertificateBefore = 24h * 365 * 5;
// A conversion that was not requested must not delay the start for long.
constexpr Duration kDefaultConversionCheck = 20s;

class EtcdConversion {
 public:
  EtcdConversion(net::Loop& loop, ClusterFile& cluster, const os::Identity& identity, Duration timeout)
      : loop_(loop), cluster_(cluster), identity_(identity), machine_(cluster), deadline_(loop.after(timeout)) {}

  Result<void> check_members() {
    return start_members().and_then([&] { return wait_for_members(); });
  }

  Result<void> convert_peers() {
    auto done = start_members();
    for (Member& member : cluster_.etcd) {
      if (done && !member.peer_tls) done = convert_peer(member);
    }
    return done.and_then([&] { return wait_for_members(); });
  }

 private:
  using Member = ClusterFile::Etcd;

  Result<void> start_members() {
    auto done = write_specs(cluster_, machine_.names_of_etcd());
    for (const Member& member : cluster_.etcd) {
      machine_.supervised().forget_exits(member.name);
      if (done) done = machine_.thaw(member.name).transform([](const Reached&) {});
      if (done) done = machine_.want(member.name, Want::up);
    }
    if (done) done = machine_.ensure_supervisor(identity_).transform([](const os::ProcessId&) {});
    return done;
  }

  // Retries until the deadline, so the request must be idempotent.
  Result<std::string> post(const Member& member, const char* path, const std::string& body) {
    Rest rest(loop_, {}, etcd_tls_context(cluster_));
    for (const Wait wait(deadline_, 50ms);;) {
      auto answer = rest.call({.url = cluster_.client_url(member) + path, .method = "POST", .body = body}, 2s);
      if (answer && answer->status == 200) return std::move(answer->body);
      if (!wait.more())
        return fail(Errc::timeout, fmt::format("{} is unavailable: {}", member.name,
                                               answer ? client::message_of(*answer) : answer.error().text));
    }
  }

  // A linearizable read of any key proves that a member has applied all earlier changes of peer URLs.
  Result<void> wait_for_members(const std::string& except = {}) {
    for (const Member& member : cluster_.etcd) {
      if (member.name == except) continue;
      if (auto read = post(member, "/v3/kv/range", R"({"key":"AA=="})"); !read) return std::unexpected(read.error());
    }
    return {};
  }

  Result<void> update_peer_url(const Member& member) {
    const Member& other = member.name == cluster_.etcd.front().name ? cluster_.etcd.back() : cluster_.etcd.front();
    const auto listed = post(other, "/v3/cluster/member/list", "{}").and_then(wire::etcd::parse_members);
    if (!listed) return std::unexpected(listed.error());
    const auto found = std::ranges::find(*listed, member.name, &wire::etcd::Member::name);
    if (found == listed->end()) return fail(Errc::not_found, member.name + " is not in etcd's member list");
    // Before 3.5.31 and 3.6.12, etcd would list it as a voter afterward. `pgdba up` creates no learners.
    if (found->learner) return fail(Errc::denied, member.name + " is an etcd learner and must be promoted first");
    const std::string body = fmt::format(R"({{"ID":"{}","peerURLs":["{}"]}})", found->id, member.peer_url());
    return post(other, "/v3/cluster/member/update", body).transform([](const std::string&) {});
  }

  // The step is recorded only when the member can no longer run without TLS.
  Result<void> convert_peer(Member& member) {
    member.peer_tls = true;
    auto done = wait_for_members(member.name);
    if (done) done = machine_.stop(member.name, 10s).transform([](const Reached&) {});
    if (done) done = update_peer_url(member);
    if (done) done = write_specs(cluster_, machine_.names_of_etcd());
    if (done) done = write_cluster_file(cluster_);
    if (done) done = machine_.want(member.name, Want::up);
    return done;
  }

  net::Loop& loop_;
  ClusterFile& cluster_;
  const os::Identity& identity_;
  Machine machine_;
  BootTime deadline_;
};

Outcome<void> renew_etcd_certificate(Context& context, const UpPlan& plan, const os::Identity& identity) {
  const Duration validity = etcd_certificate_validity(plan.cluster);
  if (validity > kRenewEtcdCertificateBefore) return {};
  if (Machine(plan.cluster).anything_runs()) {
    if (validity > Duration::zero()) return {};
    context.progress.say(
        fmt::format("restarting {} to replace the expired or unreadable certificate of etcd", plan.cluster.name));
    if (auto done = ProcessDeployment(plan.cluster, identity).stop_services(context); !done) return done;
  }
  if (auto done = create_etcd_certificate(plan.cluster); !done) return std::unexpected(as_failure(done.error()));
  return {};
}

std::unexpected<Failure> conversion_failure(const ClusterFile& cluster, const char* state, const Error& error) {
  return give_up(error.code == Errc::timeout ? Exit::timed_out : Exit::failed,
                 fmt::format("the conversion of etcd to TLS {}: {}", state, error.text),
                 fmt::format("pgdba logs --name {0} etcd   then   pgdba up --name {0} --secure-etcd", cluster.name));
}

// After a failure, the cluster can still run without TLS.
Outcome<void> check_conversion(Context& context, ClusterFile& cluster, const os::Identity& identity, Duration timeout) {
  // After a reboot, the supervisor would start the nodes together with etcd.
  if (!Machine(cluster).anything_runs()) {
    if (auto done = ProcessDeployment(cluster, identity).stop_services(context); !done) return done;
  }
  if (auto done = EtcdConversion(context.loop, cluster, identity, timeout).check_members(); !done)
    return conversion_failure(cluster, "requires all members and was not started", done.error());
  if (auto done = create_etcd_certificate(cluster); !done)
    return conversion_failure(cluster, "was not started", done.error());
  return {};
}

Outcome<void> convert_etcd(Context& context, ClusterFile& cluster, const os::Identity& identity, Duration timeout) {
  context.progress.say(fmt::format("converting etcd to TLS; {} is stopped during the conversion", cluster.name));
  if (auto done = ProcessDeployment(cluster, identity).stop_services(context); !done) return done;
  cluster.secure_etcd = true;
  auto done = etcd_certificate_validity(cluster) > Duration::zero() ? Result<void>() : create_etcd_certificate(cluster);
  if (done) done = write_cluster_file(cluster);
  if (done) done = write_node_files(cluster);
  if (done) done = EtcdConversion(context.loop, cluster, identity, timeout).convert_peers();
  if (!done) return conversion_failure(cluster, "is incomplete, and PostgreSQL was stopped", done.error());
  context.progress.phase(
      fmt::format("etcd requires a client certificate; for etcdctl: eval \"$(pgdba env --name {})\"", cluster.name));
  return {};
}

// Prepares a start with the steps that were recorded.
Result<void> abandon_conversion(ClusterFile& cluster) {
  auto recorded = read_cluster_file(cluster.root);
  if (!recorded) return std::unexpected(recorded.error());
  cluster = std::move(*recorded);
  return write_node_files(cluster).and_then([&] { return write_specs(cluster, Machine(cluster).names()); });
}

}  // namespace

bool converts_etcd(const UpOptions& options, const ClusterFile& cluster) {
  return !cluster.etcd_is_protected() &&
         (options.secure_etcd || cluster.secure_etcd || !Machine(cluster).anything_runs());
}

Outcome<void> prepare_secure_etcd(Context& context, const UpOptions& options, UpPlan& plan,
                                  const os::Identity& identity) {
  ClusterFile& cluster = plan.cluster;
  if (cluster.etcd_is_protected()) return renew_etcd_certificate(context, plan, identity);
  if (!converts_etcd(options, cluster)) return {};
  const Duration timeout = from_seconds(options.timeout_s);
  Outcome<void> done;
  if (!cluster.secure_etcd)
    done = check_conversion(context, cluster, identity,
                            options.secure_etcd ? timeout : std::min(timeout, kDefaultConversionCheck));
  if (done) done = convert_etcd(context, cluster, identity, timeout);
  if (done || options.secure_etcd) return done;
  context.progress.warn(fmt::format("{}. Starting {} with etcd unprotected; to protect it: {}", done.error().text,
                                    cluster.name, done.error().next));
  if (auto written = abandon_conversion(cluster); !written) return std::unexpected(as_failure(written.error()));
  return {};
}

}  // namespace pgdba::deploy
