#include "ops/set_password.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <iostream>

#include "base/text.h"
#include "ops/action.h"

namespace pgdba::ops {

namespace {

struct ManagedRole {
  const char* name;
  Secret deploy::Secrets::* secret;
};

constexpr std::array<ManagedRole, 4> kManagedRoles = {{{deploy::kSuperuser, &deploy::Secrets::superuser},
                                                       {deploy::kReplicator, &deploy::Secrets::replication},
                                                       {deploy::kRewinder, &deploy::Secrets::rewind},
                                                       {deploy::kPoolerUser, &deploy::Secrets::pooler}}};

Outcome<Secret> read_new_password(const Progress& progress, const std::string& role) {
  std::string line;
  if (progress.interactive()) {
    line = progress.ask(fmt::format("Current password of role {} in PostgreSQL: ", role), true).value_or("");
  } else {
    std::getline(std::cin, line);
  }
  if (line.ends_with('\r')) line.pop_back();
  if (line.empty())
    return give_up(Exit::usage, "no password was given", "the same command with the password on standard input");
  const bool control = std::ranges::any_of(line, [](char c) { return static_cast<unsigned char>(c) < 0x20; });
  if (control || trim(line) != line || line.size() > 1000) {
    return give_up(
        Exit::refused,
        "pgdba cannot store a password that has control characters, a space at either end, or more than 1000 bytes",
        fmt::format("\\password {}   in psql, with another password", role));
  }
  return Secret(std::move(line));
}

// The leader has the newest password. Without a leader, any member that accepts the login will do.
Outcome<void> verify_new_password(ClusterAction& action, const std::string& role, const Secret& password) {
  std::string why = "no member runs PostgreSQL";
  for (size_t i = 0; i < action.before.members.size(); ++i) {
    const MemberSight& member = action.before.members[i];
    if (!member.port || (action.before.leader_answers && action.before.leader != member.name)) continue;
    net::PgTarget target = action.deployment->member_connection(action.before, i).target;
    if (target.host.empty()) continue;
    target.user = role;
    target.password = password;
    target.replication = role == deploy::kReplicator;
    const auto login = client::log_in(action.context.loop, std::move(target), 5s);
    if (login) return {};
    why = login.error().code == Errc::denied ? fmt::format("{} does not accept it", member.name) : login.error().text;
  }
  return give_up(Exit::refused,
                 fmt::format("could not log in as {} with this password, so it was not stored: {}", role, why),
                 fmt::format("\\password {}   in psql, then this command again", role));
}

bool reports_password_of(const MemberSight& member, const std::string& role) {
  if (!member.status || !member.status->pgdba) return false;
  return std::ranges::any_of(member.status->pgdba->conditions, [&](const model::Condition& condition) {
    return condition.is("password_outdated") && condition.field("role") == role;
  });
}

// Reloads the agents whose files have changed, and waits until they no longer report the password.
Done reload_agents(ClusterAction& action, const deploy::PasswordStore& store, const std::string& role) {
  const auto is_here = [&](const MemberSight& member) { return store.member.empty() || member.name == store.member; };
  std::vector<std::string> elsewhere;
  for (const MemberSight& member : action.before.members) {
    if (!is_here(member)) elsewhere.push_back(member.name);
    if (!is_here(member) || !member.status) continue;  // a stopped agent reads the files when it starts
    auto answer = action.send(member.endpoint, "POST", "/reload", "{}", 10s);
    if (!answer) return std::unexpected(answer.error());
    if (answer->status >= 300)
      return give_up(Exit::partly, fmt::format("could not reload {}: {}", member.name, client::message_of(*answer)),
                     action.status_command());
  }
  const auto accepted = [&](const Sight& status) {
    return std::ranges::none_of(status.members, [&](const MemberSight& member) {
      return is_here(member) && reports_password_of(member, role);
    });
  };
  if (!action.wait_until(accepted, action.context.loop.after(30s)))
    return give_up(Exit::timed_out, "the password is stored, but a member still reports a failed login",
                   action.status_command());
  action.context.progress.phase(
      fmt::format("{} uses the new password of role {}", store.member.empty() ? "the cluster" : store.member, role));
  if (!elsewhere.empty())
    action.progress().say(
        fmt::format("Each server stores its own copy. Unless you have done so, run this command on {} too.",
                    join(elsewhere, ", ")));
  return Exit::done;
}

}  // namespace

Done set_password(Context& context, const SetPasswordOptions& options) {
  auto begun = ClusterAction::begin(context, options.target);
  if (!begun) return std::unexpected(begun.error());
  ClusterAction& action = **begun;
  const auto store = action.deployment->password_store();
  if (!store) return std::unexpected(store.error());
  const auto* role =
      std::ranges::find_if(kManagedRoles, [&](const ManagedRole& known) { return options.role == known.name; });
  if (role == kManagedRoles.end()) {
    return give_up(Exit::usage, fmt::format("pgdba stores no password for role {}", options.role),
                   "the same command with postgres, replicator, rewinder or pgdba_pooler");
  }
  action.act.emplace(store->owner);
  auto password = read_new_password(context.progress, options.role);
  if (!password) return std::unexpected(password.error());
  if (auto verified = verify_new_password(action, options.role, *password); !verified)
    return std::unexpected(verified.error());
  if (context.progress.dry_run()) {
    context.progress.plan(fmt::format(
        "PostgreSQL accepts the password; would store it for role {} and reload the agents\n", options.role));
    return Exit::done;
  }
  auto secrets = store->read();
  if (secrets) (*secrets).*role->secret = *password;
  if (auto stored = secrets.and_then(store->write); !stored) return std::unexpected(as_failure(stored.error()));
  context.progress.phase("stored the password; reloading");
  return reload_agents(action, *store, options.role);
}

}  // namespace pgdba::ops
