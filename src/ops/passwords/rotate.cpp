#include "ops/passwords/rotate.h"

#include "base/text.h"
#include "deploy/common/rotation_files.h"
#include "net/certificates.h"
#include "net/password.h"
#include "ops/passwords/rotation_checks.h"
#include "ops/sites/cluster_role.h"
#include "ops/standby_cluster.h"
#include "ops/upgrade/upgrade.h"
#include "wire/stored_password.h"

namespace pgdba::ops {

namespace {

using wire::RotationPhase;

constexpr std::ptrdiff_t kMaxRetiredVerifiers = 300;  // the state must fit into a request to the keeper

class PasswordRotator {
 public:
  PasswordRotator(ClusterAction& action, deploy::PasswordHosts& hosts, const RotatePasswordsOptions& options)
      : action_(action),
        hosts_(hosts),
        options_(options),
        checks_(action, hosts),
        directory_(action.deployment->files().secrets_dir),
        command_("pgdba cluster rotate-passwords" + action.target.flag()) {}

  Outcome<RotatedPasswords> run();

 private:
  Outcome<void> check_cluster(const Secret& rest_password);
  Outcome<void> check_superuser(bool resumed);
  Outcome<void> add_change(const wire::ManagedSecret& secret, const Secret& password);
  Outcome<void> plan();
  Result<void> wait_for(Duration timeout, const std::function<Result<void>()>& check);
  Result<void> enter(RotationPhase phase);
  Result<void> execute();

  ClusterAction& action_;
  deploy::PasswordHosts& hosts_;
  const RotatePasswordsOptions& options_;
  RotationChecks checks_;
  std::string directory_, command_;
  wire::PasswordRotation rotation_;
  std::string stored_step_;
};

Result<void> PasswordRotator::wait_for(Duration timeout, const std::function<Result<void>()>& check) {
  for (Wait wait(action_.context.loop.after(timeout), 200ms);;) {
    if (auto same = deploy::expect_rotation_step(directory_, stored_step_); !same) return same;
    auto done = checks_.refresh().and_then(check);
    if (done || !wait.more(action_.progress(), done.error().text, 10s)) return done;
  }
}

Outcome<void> PasswordRotator::check_cluster(const Secret& rest_password) {
  // Keepers that have just started or joined need a few seconds to report.
  const auto ready = wait_for(10s, [&]() -> Result<void> {
    for (const MemberSight& member : checks_.status().members) {
      if (!member.status) continue;
      if (const auto step = checks_.agent_step(member, rest_password); !step) return std::unexpected(step.error());
      if (checks_.status().leader != member.name && !member.replicates())
        return fail(Errc::unavailable, member.name + " is not streaming; wait for it, or stop it");
    }
    return {};
  });
  if (ready) return {};
  return give_up(Exit::refused, "cannot rotate the passwords: " + ready.error().text, action_.status_command());
}

Outcome<void> PasswordRotator::check_superuser(bool resumed) {
  if (resumed) {
    const std::string begun = rotation_.changes.contains("superuser") ? "change" : "keep";
    if (options_.superuser.empty() || options_.superuser == begun) return {};
    return give_up(Exit::refused, "an unfinished rotation was started with --superuser " + begun, command_);
  }
  if (!options_.superuser.empty()) return {};
  const auto clients = checks_.superuser_applications();
  if (!clients) return std::unexpected(as_failure(clients.error(), action_.status_command()));
  if (clients->empty()) return {};
  return give_up(
      Exit::refused,
      fmt::format("role postgres was recently used by {}; clients with a copy of its password could no longer log in",
                  join(*clients, ", ")),
      command_ + " --superuser keep   (or --superuser change, and give them the new password)");
}

Outcome<void> PasswordRotator::add_change(const wire::ManagedSecret& secret, const Secret& password) {
  const std::string role(secret.role);
  if (!role.empty()) {
    const auto rows =
        checks_.query(*checks_.status().leader_sight(),
                      "SELECT rolpassword FROM pg_catalog.pg_authid WHERE rolname = " + net::quote_literal(role));
    if (!rows) return std::unexpected(as_failure(rows.error(), action_.status_command()));
    const bool monitor = secret.name == "monitor";
    if (rows->empty() && monitor) return {};
    const std::string_view stored = rows->empty() ? "" : rows->text(0, "rolpassword").value_or("");
    if (!monitor && !wire::password_matches(stored, role, password))
      return give_up(Exit::refused,
                     fmt::format("the stored password of role {} differs from the one in PostgreSQL", role),
                     "pgdba cluster set-password " + role + action_.target.flag());
    if (!stored.empty()) rotation_.retired.push_back(net::sha256_hex(stored));
  }
  const auto fresh = deploy::generate_secret();
  const auto verifier = fresh.and_then([&](const Secret& value) { return net::scram_verifier(value, role); });
  if (!verifier) return std::unexpected(as_failure(verifier.error(), command_));
  rotation_.changes[std::string(secret.name)] = {role, password, *fresh, Secret(*verifier)};
  return {};
}

Outcome<void> PasswordRotator::plan() {
  auto passwords = deploy::read_passwords(directory_);
  const auto id = deploy::generate_secret();
  if (!passwords || !id) return std::unexpected(as_failure(id ? passwords.error() : id.error(), command_));
  if (auto ready = check_cluster((*passwords)["rest"]); !ready) return ready;
  for (const auto& secret : wire::kManagedSecrets) {
    const Secret& password = (*passwords)[std::string(secret.name)];
    if ((secret.name == "monitor" && password.empty()) || (secret.name == "superuser" && options_.superuser == "keep"))
      continue;
    if (auto added = add_change(secret, password); !added) return added;
  }
  auto& retired = rotation_.retired;
  if (std::ssize(retired) > kMaxRetiredVerifiers) retired.erase(retired.begin(), retired.end() - kMaxRetiredVerifiers);
  ++rotation_.generation;
  rotation_.id = id->reveal().substr(0, 8);
  rotation_.phase = RotationPhase::prepared;
  return {};
}

Result<void> PasswordRotator::enter(RotationPhase phase) {
  rotation_.phase = phase;
  if (rotation_.step() != stored_step_) {
    wire::PasswordRotation published = rotation_;
    if (!published.in_progress()) published.changes.clear();
    if (auto done = hosts_.publish(published, stored_step_); !done) return done;
    stored_step_ = rotation_.step();
  }
  return wait_for(from_seconds(options_.timeout_s), [&] {
    auto loaded = checks_.check_loaded(stored_step_, rotation_.changes.at("rest").after);
    if (!loaded || phase == RotationPhase::prepared) return loaded;
    return phase == RotationPhase::switched ? checks_.check_roles(rotation_) : checks_.check_services(rotation_);
  });
}

Result<void> PasswordRotator::execute() {
  for (const auto& [phase, text] :
       {std::pair{RotationPhase::prepared, "all running agents and poolers have the new passwords"},
        {RotationPhase::switched, "PostgreSQL accepts the new passwords and rejects the old ones"},
        {RotationPhase::finished, "the REST API and the poolers accept the new passwords and reject the old ones"}}) {
    if (phase < rotation_.phase) continue;
    if (auto done = enter(phase); !done) return done;
    action_.context.progress.phase(text);
  }
  return {};
}

Outcome<RotatedPasswords> PasswordRotator::run() {
  const Progress& progress = action_.progress();
  if (action_.before.pause)
    return give_up(Exit::refused, "the cluster is paused", "pgdba cluster resume" + action_.target.flag());
  if (auto allowed = refuse_during_upgrade(action_); !allowed) return std::unexpected(allowed.error());
  const auto stored = deploy::read_rotation(directory_);
  if (!stored) return std::unexpected(as_failure(stored.error(), "repair or remove that file, then: " + command_));
  rotation_ = *stored;
  stored_step_ = rotation_.step();
  RotatedPasswords out;
  out.resumed = rotation_.changes.contains("rest") && rotation_.changes.contains("pooler");
  const auto planned = (out.resumed ? Outcome<void>() : plan()).and_then([&] { return check_superuser(out.resumed); });
  if (!planned) return std::unexpected(planned.error());
  out.generation = rotation_.generation;
  std::vector<std::string> roles;
  for (const auto& [name, change] : rotation_.changes) {
    out.secrets.push_back(name);
    if (!change.role.empty()) roles.push_back(change.role);
  }
  const std::string what = fmt::format("the passwords of {} and the REST API", join(roles, ", "));
  for (const std::string& name : checks_.external_replication_clients())
    progress.warn(fmt::format("replication client \"{}\" is not a member; give it the new password from {}/replication",
                              name, directory_));
  if (progress.dry_run()) {
    std::string text = fmt::format("would {} {}\n", out.resumed ? "finish changing" : "change", what);
    for (const std::string& name : checks_.unavailable())
      text += name + " is down and would load them when it returns\n";
    progress.plan(text);
    return out;
  }
  for (const std::string& name : checks_.unavailable())
    progress.warn(name + " is unreachable, and will load the new passwords when it returns");
  const auto confirmed = progress.confirm(fmt::format("{} {}?", out.resumed ? "Finish changing" : "Change", what));
  if (!confirmed) return std::unexpected(confirmed.error());
  action_.context.progress.restart_clock();
  if (const auto done = execute(); !done)
    return give_up(Exit::partly, "the rotation is unfinished: " + done.error().text, command_);
  progress.say(fmt::format("Changed {}. They are stored in {}.", what, directory_));
  out.pending = checks_.unavailable();
  for (const std::string& name : out.pending)
    progress.warn(name + " is down; it loads the new passwords when it returns");
  return out;
}

}  // namespace

Outcome<RotatedPasswords> rotate_passwords(Context& context, const RotatePasswordsOptions& options) {
  const auto begun = ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  ClusterAction& action = **begun;
  const auto alone = refuse_with_second_site(
      action.before, "the other site would not receive the new passwords",
      "\\password ROLE   in psql, then on each server of both sites: sudo pgdba cluster set-password ROLE");
  if (!alone) return std::unexpected(alone.error());
  if (auto primary = require_primary(action, "rotate passwords"); !primary) return std::unexpected(primary.error());
  const auto hosts = action.deployment->password_hosts();
  if (!hosts) return std::unexpected(hosts.error());
  const auto store = action.deployment->password_store();
  if (!store) return std::unexpected(store.error());
  action.act.emplace(store->owner);
  return PasswordRotator(action, **hosts, options).run();
}

}  // namespace pgdba::ops
