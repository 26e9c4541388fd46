#include "agent/other_scope.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <functional>
#include <iostream>
#include <optional>
#include <thread>
#include <utility>

#include "agent/cluster_record.h"
#include "agent/startup.h"
#include "base/text.h"
#include "net/log.h"
#include "os/durable.h"
#include "pg/config/own_files.h"
#include "pg/datadir/separate.h"
#include "pg/server/programs.h"
#include "wire/cluster_view.h"
#include "wire/config_json.h"
#include "wire/json_value.h"

namespace pgdba::agent {

namespace {

std::string agent_command(const ConfiguredMember& member) {
  const std::string file = member.file.empty() ? "" : os::absolute(member.file);
  if (file.empty()) return "pgdba agent";
  return fmt::format(
      fmt::runtime(file.find_first_of(" &;()$") == std::string::npos ? "pgdba agent {}" : "pgdba agent '{}'"), file);
}

std::string scope_label(const RecordedScope& scope, const RecordedScope& other) {
  if (scope.name_space == other.name_space) return "scope " + scope.scope;
  return fmt::format("scope {} in namespace {}", scope.scope, scope.name_space);
}

Result<model::ClusterView> read_scope_keys(const ConfiguredMember& member, const RecordedScope& scope) {
  net::Loop loop;
  const auto store = dcs::make_etcd_store(loop, member.etcd);
  if (!store) return std::unexpected(store.error());
  for (const BootTime limit = loop.after(15s);; std::this_thread::sleep_for(200ms)) {
    const BootTime deadline = loop.after(3s);
    auto range =
        net::run_blocking(loop, (*store)->range_prefix(scope.prefix(), dcs::Read::linearizable, deadline), deadline);
    if (range) return wire::build_cluster_view(scope.prefix(), range->kvs, {});
    if (range.error().code == Errc::denied || loop.now() >= limit)
      return std::unexpected(
          std::move(range.error()).context(fmt::format("could not read {} in etcd", scope.prefix())));
  }
}

// The etcd user of a copy may have no access to the original's keys.
Result<model::ClusterView> read_former_keys(const ConfiguredMember& member, const RecordedScope& former) {
  auto keys = read_scope_keys(member, former);
  if (keys || keys.error().code != Errc::denied || RecordedScope::of(member.settings).address == former.address)
    return keys;
  fmt::print(stderr, "pgdba agent: warning: {}\n", keys.error().text);
  return model::ClusterView();
}

// The name under which the former cluster lists this address; empty if it does not. The key of a stopped member
// expires, but the cluster may still depend on its data.
std::string listed_member(const model::ClusterView& keys, const RecordedScope& former, const RecordedScope& own) {
  for (const auto& [name, key] : keys.members) {
    if ((key.value.conn_url + "/").find(fmt::format("//{}/", own.address)) != std::string::npos) return name;
  }
  const std::string& name = former.member;
  if (own.address != former.address || keys.members.contains(name)) return {};
  const bool led = (keys.leader && keys.leader->value == name) || (keys.term && keys.term->value.leader == name);
  const bool synchronous = keys.sync && (keys.sync->value.leader == name || keys.sync->value.standbys.contains(name));
  return led || synchronous ? name : "";
}

// The original member may be stopped for the snapshot, and its cluster may use another etcd.
bool has_synchronous_namesake(const ConfiguredMember& member, const RecordedScope& former,
                              const model::ClusterView& original) {
  const RecordedScope own = RecordedScope::of(member.settings);
  const auto inherited =
      os::read_data_file(pg::dynamic_config_file(member.layout)).and_then([](const std::string& text) {
        return wire::parse_dynamic_config(text);
      });
  if (!original.sync && (!inherited || inherited->config.synchronous_mode == model::SyncMode::off)) return false;
  if (original.members.contains(own.member)) return listed_member(original, former, own).empty();
  if (own.member == former.member) return own.address != former.address;
  const auto record = read_cluster_record(member.layout).value_or(std::nullopt);
  return record && record->members.contains(own.member);
}

// A standby cluster may share the archive on purpose, as in Patroni.
void warn_of_shared_archive(const ConfiguredMember& member, const model::DynamicConfig& initial) {
  const std::string inherited = pg::with_includes(member.layout.postgresql_conf()).value_or("");
  const std::string command = pg::setting_in(inherited, "archive_command").value_or("");
  const auto sets = [&](const auto& parameters) {
    return parameters.contains("archive_command") && parameters.at("archive_command") == command;
  };
  if (command.empty() || (!sets(member.settings.postgresql.parameters) && !sets(initial.postgresql.parameters))) return;
  fmt::print(stderr,
             "pgdba agent: warning: the configuration has the original's archive_command; change it before you "
             "promote this cluster, or it will write to the original's archive\n");
}

Result<void> check_standby_copy(const ConfiguredMember& member, const RecordedScope& former,
                                const model::StandbyCluster& standby) {
  const RecordedScope own = RecordedScope::of(member.settings);
  if (auto unused = pg::check_unused(member.layout, former.data_dir); !unused) return unused;
  const auto keys = read_scope_keys(member, own);
  if (!keys) return std::unexpected(keys.error());
  if (keys->config && !keys->config->value.standby_cluster)
    return fail(Errc::conflict, fmt::format("that cluster exists and is not a standby cluster; to join it with this "
                                            "data, run: {} --separate",
                                            agent_command(member)));
  if (keys->initialize && !keys->initialize->value.empty() && keys->initialize->value != system_id_of(member.layout))
    return fail(Errc::conflict, "that cluster is a different database system; choose another scope");
  const auto original = read_former_keys(member, former);
  if (!original) return std::unexpected(original.error());
  if (standby.application_name.empty() && has_synchronous_namesake(member, former, *original))
    return fail(Errc::conflict,
                fmt::format("the primary would count this server as its synchronous standby {}; change name, or set "
                            "bootstrap.dcs.standby_cluster.application_name",
                            own.member));
  return {};
}

// pgdba cannot remove a setting from the operator's file.
Result<void> check_local_archive_settings(const ConfiguredMember& member) {
  const conf::PostgresqlSettings& local = member.settings.postgresql;
  const std::string inherited = pg::with_includes(member.layout.postgresql_conf()).value_or("");
  const std::string custom = local.custom_conf.empty() ? "" : pg::with_includes(local.custom_conf).value_or("");
  for (const char* name : {"archive_command", "archive_library"}) {
    const std::string before = pg::setting_in(inherited, name).value_or("");
    const auto sets = [&](const auto& parameters) {
      return parameters.contains(name) && parameters.at(name) == before;
    };
    // The copy of a replica does not show what its member would use as the primary.
    const bool in_role =
        std::ranges::any_of(local.roles, [&](const auto& role) { return role.second.parameters.contains(name); });
    if (in_role || (!before.empty() && (sets(local.parameters) || pg::setting_in(custom, name) == before)))
      return fail(Errc::conflict, fmt::format("the local configuration sets {}, so the copy could write to the "
                                              "original's archive; remove that setting and rerun this command",
                                              name));
  }
  // Only a standby has these in its files, so they cannot be compared with the original's.
  for (const char* name : {"restore_command", "archive_cleanup_command", "recovery_end_command"}) {
    const auto sets = [&](const auto& parameters) { return parameters.contains(name) && !parameters.at(name).empty(); };
    const bool in_role =
        std::ranges::any_of(local.roles, [&](const auto& role) { return sets(role.second.parameters); });
    if (in_role || sets(local.parameters) || !pg::setting_in(custom, name).value_or("").empty())
      return fail(Errc::conflict,
                  fmt::format("the local configuration sets {}, so the new cluster could use or delete the "
                              "original's archive; remove that setting and rerun this command",
                              name));
  }
  return {};
}

std::string how_to_retire(const model::ClusterView& keys, const RecordedScope& scope) {
  if (keys.leader || !keys.members.empty()) return {};
  return fmt::format(". If that cluster no longer exists, delete its keys (etcdctl del --prefix {})", scope.prefix());
}

// True: the configured scope already has a cluster, which the copy joins as a replica.
Result<bool> check_new_scope(const ConfiguredMember& member, const RecordedScope& former) {
  const RecordedScope own = RecordedScope::of(member.settings);
  const auto original = read_former_keys(member, former);
  if (!original) return std::unexpected(original.error());
  if (const std::string name = listed_member(*original, former, own); !name.empty())
    return fail(Errc::conflict,
                fmt::format("{} still lists {} as its member {}. If the scope is mistyped, correct it. A copy needs "
                            "its own postgresql.connect_address{}",
                            scope_label(former, own), own.address, name, how_to_retire(*original, former)));
  if (auto good = check_local_archive_settings(member); !good) return std::unexpected(good.error());
  const auto keys = read_scope_keys(member, own);
  if (!keys) return std::unexpected(keys.error());
  if (!keys->initialize && !keys->config && !keys->leader && keys->data.empty()) return false;
  if (keys->leader && keys->initialize && keys->initialize->value == system_id_of(member.layout)) return true;
  return fail(
      Errc::conflict,
      fmt::format("{} is in use by a cluster that {}. Choose another scope{}", scope_label(own, former),
                  keys->leader ? "is a different database system" : "has no leader", how_to_retire(*keys, own)));
}

pgdba::Outcome<void> confirm_separation(const std::string& plan) {
  if (::isatty(STDIN_FILENO) == 0)
    return give_up(Exit::refused, plan + " Nothing was changed; to confirm, rerun the command with --yes");
  fmt::print(stderr, "{} Continue? [y/N] ", plan);
  std::string answer;
  std::getline(std::cin, answer);
  if (iequals(trim(answer), "y") || iequals(trim(answer), "yes")) return {};
  return give_up(Exit::refused, "not confirmed; nothing was changed");
}

std::string separation_plan(const ConfiguredMember& member, const RecordedScope& former, bool joins) {
  const RecordedScope own = RecordedScope::of(member.settings);
  return fmt::format("This will permanently separate {} from {} and make it {} {}. {}", own.data_dir,
                     scope_label(former, own), joins ? "a replica in" : "the primary of a new cluster with",
                     scope_label(own, former),
                     joins ? "Writes that this cluster does not have will be discarded."
                           : "Its backup, archive and site settings and its replication slots will be removed, and "
                             "its subscriptions disabled.");
}

// A service manager may be restarting an agent that refuses this data.
Result<DataDirLock> lock_for_separation(const pg::Layout& layout) {
  if (auto made = pg::prepare(layout); !made) return std::unexpected(made.error());
  for (int attempt = 0;; ++attempt, std::this_thread::sleep_for(100ms)) {
    auto lock = DataDirLock::take(layout.state_dir);
    if (lock || attempt == 30) return lock;
  }
}

}  // namespace

Result<void> admit_data_directory(const ConfiguredMember& member) {
  if (pg::is_being_separated(member.layout))
    return fail(Errc::conflict, fmt::format("the separation of this data directory was interrupted; to finish it, run: "
                                            "{} --separate",
                                            agent_command(member)));
  const RecordedScope own = RecordedScope::of(member.settings);
  const auto former = find_other_scope(member.layout, own);
  if (!former) return {};
  const std::string mismatch = fmt::format("the data directory belongs to {}, but the configuration names {}",
                                           scope_label(*former, own), scope_label(own, *former));
  const auto initial = wire::parse_dynamic_config(member.settings.bootstrap.dcs_json);
  const bool standby = initial && initial->config.standby_cluster;
  // bootstrap.dcs stays in a member's file even after the promotion of its cluster, and the remote primary lacks the
  // writes since then. Removing patroni.dynamic.json is how Patroni's users ask for bootstrap.dcs to apply again.
  const std::string inherited = pg::dynamic_config_file(member.layout);
  const bool unchanged = standby && own.standby_cluster == former->standby_cluster && os::exists(inherited);
  if (!standby || unchanged)
    return fail(Errc::conflict,
                fmt::format("{}; nothing was changed. If that is a mistake, correct it. To make a copy a standby "
                            "cluster, {}. To make a copy writable, run: {} --separate",
                            mismatch, unchanged ? "remove " + inherited : "set bootstrap.dcs.standby_cluster",
                            agent_command(member)));
  warn_of_shared_archive(member, initial->config);
  auto done = check_standby_copy(member, *former, *initial->config.standby_cluster)
                  .and_then([&] { return pg::forget_cluster(member.layout); })
                  .and_then([&] { return pg::prepare(member.layout); });
  if (!done) return std::unexpected(std::move(done.error()).context(mismatch));
  fmt::print(stderr, "pgdba agent: {}; starting it as a member of a standby cluster\n", mismatch);
  return {};
}

pgdba::Outcome<void> separate_copy(const ConfiguredMember& member, bool confirmed) {
  const pg::Layout& layout = member.layout;
  const auto refusal = [](const Error& error) {
    const Exit exit = as_failure(error).exit;
    return give_up(exit == Exit::failed ? Exit::refused : Exit::unreachable, error.text + "; nothing was changed");
  };
  if (system_id_of(layout).empty()) return give_up(Exit::refused, layout.data_dir + " is not a data directory");
  const auto lock = lock_for_separation(layout);
  if (!lock) return refusal(lock.error());
  const bool resumes = pg::is_being_separated(layout);
  const auto former = find_other_scope(layout, RecordedScope::of(member.settings));
  if (!resumes && !former)
    return give_up(Exit::refused, fmt::format("{} does not belong to another scope than {}, so there is nothing to "
                                              "separate; to start the member, run: {}",
                                              layout.data_dir, member.settings.scope, agent_command(member)));
  const Result<bool> joins = resumes ? false : check_new_scope(member, *former);
  if (!joins) return refusal(joins.error());
  if (auto unused = pg::check_unused(layout, former ? former->data_dir : ""); !unused) return refusal(unused.error());
  const auto install = pg::find_member_install(layout, member.settings.postgresql.bin_dir);
  if (!install) return refusal(install.error());
  net::Loop loop;
  const pg::Separation separation{layout, *install, member.settings.bootstrap.dcs_json};
  if (auto possible = pg::check_separation(loop, separation); !possible) return refusal(possible.error());
  if (!confirmed && !resumes) {
    if (auto sure = confirm_separation(separation_plan(member, *former, *joins)); !sure) return sure;
  }
  const auto done = *joins ? pg::forget_cluster(layout) : pg::separate(loop, separation);
  if (!done)
    return give_up(Exit::partly, fmt::format("could not finish the separation: {}; to resume it, run: {} --separate",
                                             done.error().text, agent_command(member)));
  fmt::print(stderr, "pgdba agent: the copy is separated; to start it as {} of {}, run: {}\n",
             *joins ? "a replica" : "the primary", member.settings.scope, agent_command(member));
  return {};
}

Task<void> keep_scope_recorded(net::Loop& loop, rest::Node& node, pg::Layout layout) {
  std::string problem;
  for (Duration retry = 50ms;;) {
    const model::ClusterView* keys = node.cluster();
    Duration pause = retry;
    retry = std::min<Duration>(retry * 5 / 4, 1s);
    if (keys != nullptr && keys->initialize && !keys->initialize->value.empty()) {
      const std::function<Result<bool>()> record =
          std::bind_front(record_scope, layout, RecordedScope::of(node.settings()), keys->initialize->value);
      const Result<bool> recorded = co_await loop.offload(record);
      if (!recorded && std::exchange(problem, recorded.error().text) != recorded.error().text)
        log::warning("agent", "could not record the scope: {}", problem);
      if (recorded.value_or(true)) pause = 10s;
    }
    co_await loop.sleep_for(pause);
  }
}

}  // namespace pgdba::agent
