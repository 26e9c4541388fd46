// `pgdba node join TOKEN`: adds this server to the cluster that issued the token. Nothing is changed here until that
// cluster has been authenticated and has admitted this server.
#include <fmt/format.h>
#include <pwd.h>
#include <unistd.h>

#include <algorithm>
#include <cstdlib>
#include <iostream>

#include "base/human.h"
#include "client/observe.h"
#include "deploy/clusters.h"
#include "deploy/common/programs.h"
#include "deploy/server/addresses.h"
#include "deploy/server/etcd/etcd_members.h"
#include "deploy/server/join/join.h"
#include "deploy/server/join/join_checks.h"
#include "deploy/server/join/locales.h"
#include "deploy/server/join/temporary_file.h"
#include "deploy/server/node_common.h"
#include "deploy/server/setup/sizing.h"
#include "os/files.h"
#include "os/packages.h"
#include "pg/server/install.h"
#include "wire/strict_default.h"

namespace pgdba::deploy {

namespace {

struct Admitted {
  std::string authority;
  Secret key;
  Admission admission;
};

std::unexpected<Failure> join_failure(const Token& token, const NodeFile& node, const Error& error) {
  const std::string flag = node.self.has_data() ? "" : fmt::format(" --role {}", role_name(node.self.role));
  return std::unexpected(
      as_failure(error, fmt::format("sudo pgdba node token{}   on {} creates a new token", flag, token.address)));
}

Result<Requirements> query_requirements(net::Loop& loop, const Token& token, const NodeFile& node) {
  const BootTime deadline = loop.after(25s);
  const auto authority = net::run_blocking(loop, fetch_authority(loop, token, deadline), deadline);
  if (!authority) return std::unexpected(authority.error());
  const Temporary file(*authority);
  if (!file.good()) return fail(Errc::denied, "could not write to /tmp");
  const JoinRequest request{token.secret,  node.self.name,      node.self.address, {},
                            node.pg_major, installed_locales(), node.self.role};
  return net::run_blocking(loop, fetch_requirements(loop, token, file.path(), request, deadline), deadline);
}

// Returns the settings that must be lowered for this server. Selects the cluster's version of PostgreSQL if several are
// installed.
Outcome<std::vector<ProposedSetting>> compare_with_cluster(Context& context, const NodeOptions& options,
                                                           const Token& token, NodeFile& node,
                                                           const os::Identity& user) {
  if (auto good = check_source_address(node, token.address); !good) return std::unexpected(good.error());
  auto required = query_requirements(context.loop, token, node);
  if (const auto major = required ? std::nullopt : required_major_version(required.error())) {
    const auto installed =
        pg::find_install("", *major).and_then([](const auto& found) { return find_postgres(found.bin_dir); });
    if (!installed || !options.pg_bin_dir.empty())
      return give_up(
          Exit::failed, fmt::format("this cluster has PostgreSQL {}, not {}", *major, node.pg_major),
          installed ? "the same command with --pg-bin-dir " + installed->bin_dir
                    : os::install_hint(os::Package::postgres, *major) + "   or the same command with --pg-bin-dir DIR");
    node.bin_dir = installed->bin_dir;
    node.pg_major = installed->major;
    required = query_requirements(context.loop, token, node);
  }
  if (!required) return join_failure(token, node, required.error());
  return check_requirements(context, node, user, *required, options.allow_collation_mismatch).and_then([&] {
    return plan_downsizing(context.progress, node, *required);
  });
}

Outcome<Admitted> ask(Context& context, const Token& token, const NodeFile& node) {
  const BootTime deadline = context.loop.after(25s);
  auto authority = net::run_blocking(context.loop, fetch_authority(context.loop, token, deadline), deadline);
  if (!authority) return join_failure(token, node, authority.error());
  const Temporary file(*authority);
  auto pair = net::make_key_pair();
  if (!file.good() || !pair) return give_up(Exit::failed, "could not write to /tmp or generate a key");
  JoinRequest request{token.secret,  node.self.name,      node.self.address, pair->public_key,
                      node.pg_major, installed_locales(), node.self.role,    node.self.dns_name};
  auto admission = net::run_blocking(
      context.loop, ask_to_join(context.loop, token, file.path(), std::move(request), deadline), deadline);
  if (!admission) return join_failure(token, node, admission.error());
  return Admitted{std::move(*authority), std::move(pair->private_key), std::move(*admission)};
}

Result<void> write_files(const NodeFile& node, const Admitted& admitted) {
  if (auto done = mark_half_made(node, true); !done) return done;
  if (auto done = write_certificates(node, admitted.authority, admitted.admission.certificate, admitted.key); !done)
    return done;
  if (!admitted.admission.authority_key.empty()) {
    if (auto done = os::write_atomic(node.authority_key(), admitted.admission.authority_key.reveal()); !done)
      return done;
  }
  if (auto done = store_service_names(node, admitted.admission.service_names); !done) return done;
  if (auto done = write_secrets(node, admitted.admission.secrets); !done) return done;
  return write_settings(node, admitted.admission.secrets, false);
}

// Each step is confirmed before the next, so that several servers can join concurrently.
class EtcdEntry {
 public:
  EtcdEntry(Context& context, const NodeFile& node, const os::Identity& identity)
      : context_(context), node_(node), identity_(identity), members_(context.loop, node) {}

  // True: this member is there and has the place that it should have now.
  Result<bool> advance() {
    const BootTime deadline = context_.loop.after(6s);
    auto members = net::run_blocking(context_.loop, members_.list(deadline), deadline);
    if (!members) return std::unexpected(members.error());
    const std::string me = https(node_.self.address, kEtcdPeerPort);
    const EtcdStep step = next_step(*members, me);
    if (step.kind == EtcdStep::Kind::add_me) {
      members = net::run_blocking(context_.loop, members_.add_learner(me, deadline), deadline);
      if (!members) return std::unexpected(members.error());
    } else if (step.kind == EtcdStep::Kind::promote_other) {
      return ended(net::run_blocking(context_.loop, members_.promote(step.member, deadline), deadline));
    }
    if (!started_) {
      const os::ActAs act(identity_);
      if (auto done = os::write_atomic(node_.etcd_yaml(), etcd_text(node_, {initial_cluster(*members, node_), true}));
          !done)
        return ended(done);
    }
    if (!started_) {
      if (auto done = start_services(node_, {"etcd"}, identity_); !done) return ended(done);
      started_ = true;
    }
    if (step.kind == EtcdStep::Kind::promote_me)
      return ended(net::run_blocking(context_.loop, members_.promote(step.member, deadline), deadline));
    return step.kind == EtcdStep::Kind::done;
  }

 private:
  static Result<bool> ended(const Result<void>& step) {
    return step ? Result<bool>(false) : std::unexpected(step.error());
  }

  Context& context_;
  const NodeFile& node_;
  const os::Identity& identity_;
  EtcdMembers members_;
  bool started_ = false;
};

Outcome<void> wait_counted_on(Context& context, const NodeFile& node, BootTime deadline) {
  const Target target = node_target(node);
  Rest rest(context.loop, target.credentials, target.tls);
  return wait_until(node, deadline, "this server to follow the primary", [&]() -> Result<void> {
    const Sight status = client::observe(rest, target, 1s);
    const MemberSight* self = status.find(node.self.name);
    const bool standby = status.standby_cluster();
    if (self != nullptr &&
        (self->in_sync() || status.leader == self->name || (standby && self->state == "streaming"))) {
      context.progress.phase(standby ? "PostgreSQL is a member of the standby cluster"
                                     : "PostgreSQL follows the primary as a synchronous standby");
      return {};
    }
    return fail(Errc::unavailable,
                self == nullptr ? "its agent has not registered yet" : fmt::format("it is {}", self->state));
  });
}

// The leader applies the default as soon as two standbys stream. Another server may be down or still joining.
Outcome<void> report_strict_default(Context& context, const NodeFile& node, BootTime deadline) {
  const Target target = node_target(node);
  Rest rest(context.loop, target.credentials, target.tls);
  return wait_until(node, deadline, "strict mode", [&]() -> Result<void> {
    const auto config = read_dynamic_config(context, node);
    if (!config) return std::unexpected(config.error());
    const Sight status = client::observe(rest, target, 1s);
    if (status.standby_cluster()) return {};
    if (wire::parse_strict_default(*config).applied)
      context.progress.phase("strict mode is on: the primary never commits without a standby");
    if (wire::strict_suspension_note(*config).empty()) return {};
    if (std::ranges::count_if(status.members, &MemberSight::in_sync) >= 2 && !status.pause)
      return fail(Errc::unavailable, "the leader has not enabled it");
    if (std::ranges::count_if(node.servers, &Server::has_data) == 2)
      context.progress.say(
          "With two data servers, the primary commits on one disk while the other is down. A third data server "
          "enables strict mode, which prevents that.");
    return {};
  });
}

Done verify_joined(Context& context, const NodeFile& node, const os::Identity& owner, BootTime deadline) {
  if (!node.self.has_data()) return verify_services(context, node, owner, deadline);
  const os::ActAs act(owner);
  if (auto follows = wait_counted_on(context, node, deadline); !follows) return std::unexpected(follows.error());
  const auto served = wait_write(context, node, deadline, "a write through this server's pooler was acknowledged");
  if (!served) return std::unexpected(served.error());
  return report_strict_default(context, node, deadline).transform([] { return Exit::done; });
}

// The services run as `postgres`. Without PostgreSQL, no package has created that account.
Result<os::Identity> create_service_user(const NodeFile& node) {
  constexpr uid_t kRpmUserId = 26;  // reserved for postgres, also as a group ID
  const bool rpm = os::Distribution::local().uses_rpm();
  std::vector<std::string> command = {"/usr/sbin/useradd", "--system", "--user-group", "--home-dir",
                                      rpm ? "/var/lib/pgsql" : "/var/lib/postgresql"};
  if (rpm && ::getpwuid(kRpmUserId) == nullptr) command.push_back(fmt::format("--uid={}", kRpmUserId));
  command.emplace_back("postgres");
  auto created = run_for_output(command);
  if (!created) return std::unexpected(std::move(created.error()).context("could not create the user postgres"));
  return os::choose_identity(node.state());
}

}  // namespace

Outcome<Token> read_token(const std::string& text) {
  std::string line = text;
  if (text == "-") std::getline(std::cin, line);  // keeps the token out of the process list
  auto token = parse_token(line);
  if (!token)
    return give_up(Exit::usage, token.error().text,
                   "sudo pgdba node token   on a server of the cluster creates a new token");
  if (auto problem = problem_with_name(token->cluster)) return give_up(Exit::usage, "the token's cluster " + *problem);
  return *token;
}

Outcome<void> refuse_expired_token(const Context& context, const Token& token) {
  if (!context.progress.dry_run() || context.loop.wall_now() < token.ends) return {};
  return give_up(Exit::refused, fmt::format("the token expired at {}", format_utc(token.ends)),
                 fmt::format("sudo pgdba node token   on {}", token.address));
}

Outcome<ServerSetup> node_join(Context& context, const NodeOptions& options) {
  if (auto root = need_root(); !root) return std::unexpected(root.error());
  auto token = read_token(options.token);
  if (!token) return std::unexpected(token.error());
  select_cluster(context, token->cluster);
  if (is_set_up(token->cluster)) return confirm_setup(context, options, token->cluster, &*token, TokenUse::join);
  if (auto valid = refuse_expired_token(context, *token); !valid) return std::unexpected(valid.error());
  auto node = plan_node(options, token->cluster, &*token);
  if (!node) return std::unexpected(node.error());
  if (!half_made(*node)) {
    if (auto good = check_server(*node); !good) return std::unexpected(good.error());
    warn_about_server(context, *node);
  }
  const bool needs_user = !node->self.has_data() && ::getpwnam("postgres") == nullptr;
  auto identity = needs_user ? Result<os::Identity>(os::current_identity()) : os::choose_identity(node->state());
  if (!identity) return std::unexpected(as_failure(identity.error()));
  const auto lowered = compare_with_cluster(context, options, *token, *node, *identity);
  if (!lowered) return std::unexpected(lowered.error());
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format("would join cluster {} at {} as {} with the address {}\n", token->cluster,
                                      token->address, node->self.name,
                                      describe_address(node->self.address, node->self.dns_name)));
    return ServerSetup();
  }
  const auto timeout = from_seconds(options.timeout_s);
  const BootTime deadline = context.loop.after(timeout);
  auto admitted = ask(context, *token, *node);
  if (!admitted) return std::unexpected(admitted.error());
  const auto apart = std::chrono::abs(context.loop.wall_now() - admitted->admission.now);
  if (apart > 5s)
    context.progress.warn(fmt::format("the clocks of {} and this server differ by {}: install chrony on both",
                                      token->address, human_seconds(std::chrono::duration<double>(apart).count())));
  if (admitted->admission.self.dns_name != node->self.dns_name)
    context.progress.warn(
        fmt::format("{} runs an older pgdba, which ignores the name {}; this server joins with the address {}",
                    token->address, node->self.dns_name, node->self.address));
  node->self = admitted->admission.self;
  node->servers = admitted->admission.servers;
  node->retry_transactions = admitted->admission.retry_transactions;
  node->current_reads = admitted->admission.current_reads;
  context.progress.phase(fmt::format("{} accepted the join request of {}", token->address, node->self.name));

  if (needs_user) identity = create_service_user(*node);
  if (!identity) return std::unexpected(as_failure(identity.error()));
  if (auto made = make_directories(*node, *identity); !made) return std::unexpected(as_failure(made.error()));
  {
    const os::ActAs act(*identity);
    if (auto done = write_files(*node, *admitted); !done) return std::unexpected(as_failure(done.error()));
    if (auto done = apply_downsizing(context, *node, token->address, *lowered, deadline); !done)
      return std::unexpected(done.error());
  }
  if (auto done = start_services(*node, {"agent", "pooler", "keeper"}, *identity); !done)
    return std::unexpected(as_failure(done.error()));
  if (node->self.etcd) {
    EtcdEntry entry(context, *node, *identity);
    auto in = wait_until(*node, deadline, "etcd to add this server", [&]() -> Result<void> {
      auto there = entry.advance();
      if (!there) return std::unexpected(there.error());
      return *there ? Result<void>{} : fail(Errc::unavailable, "the membership change is still in progress");
    });
    if (!in) return std::unexpected(in.error());
    context.progress.phase("this server is an etcd member");
  }
  if (auto verified = verify_joined(context, *node, *identity, deadline); !verified)
    return std::unexpected(verified.error());
  const os::ActAs act(*identity);
  if (auto done = mark_half_made(*node, false); !done) return std::unexpected(as_failure(done.error()));
  print_connection(context, *node);
  return ServerSetup{true, {}};
}

}  // namespace pgdba::deploy
