// Starts the new version on an empty cluster as the agent would start it after the upgrade.
#include "pg/config/trial_start.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>

#include "base/human.h"
#include "base/text.h"
#include "base/units.h"
#include "pg/config/own_files.h"
#include "upgrade/libraries.h"
#include "upgrade/pg_upgrade.h"
#include "upgrade/trial_server.h"
#include "upgrade/trials.h"
#include "upgrade/workspace.h"

namespace pgdba::upgrade {

namespace fs = std::filesystem;

namespace {

// Returns statements that fail on the new version if it lacks an extension, a setting or a column of a system view.
// `pg_upgrade --check` finds none of these.
constexpr const char* kRequirements = R"(
  SELECT format('DO %L', format('BEGIN ASSERT %s, %L; END', condition, message)) FROM (
    SELECT format('EXISTS (SELECT FROM pg_available_extensions WHERE name = %L)', extname),
           format('extension %s is not installed (database %s)', extname, current_database()) FROM pg_extension
    UNION SELECT format('current_setting(%L, true) IS NOT NULL', name), format('a setting was removed: ALTER ROLE %s%s RESET %s',
                        coalesce(nullif(setrole, 0)::regrole::text, 'ALL'), ' IN DATABASE ' || quote_ident(datname), name)
      FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase, unnest(setconfig) s, split_part(s, '=', 1) name
      WHERE name NOT LIKE '%.%'
    UNION SELECT format('EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass(%L) AND attname = %L)', attrelid::regclass, attname),
                 format('%s in database %s uses %s.%s', pg_describe_object(classid, objid, 0), current_database(), attrelid::regclass, attname)
      FROM pg_depend JOIN pg_attribute ON (attrelid, attnum) = (refobjid, refobjsubid)
      WHERE refclassid = 'pg_class'::regclass AND refobjid < 16384 AND objid >= 16384) required (condition, message))";

// Settings can name files relative to the data directory, so the operator's files are linked.
Result<void> create_trial_directory(const Workspace& work, const std::string& directory) {
  std::error_code error;
  fs::copy(work.new_data(), directory, fs::copy_options::recursive, error);
  for (const std::string& name : os::list_folder(work.layout.data_dir)) {
    if (error || !is_carried_over(name)) continue;
    fs::remove(fs::path(directory) / name, error);
    if (!error) fs::create_symlink(work.layout.in_data(name), fs::path(directory) / name, error);
  }
  if (error) return fail(Errc::unavailable, fmt::format("could not prepare {}: {}", directory, error.message()));
  return {};
}

// These paths lead out of the data directory, and so have no link in the trial's.
void resolve_outside_paths(const Job& job, const std::string& configuration, std::vector<std::string>& options) {
  const std::string text =
      pg::with_includes(configuration).value_or("") + os::read_file(job.layout.auto_conf()).value_or("");
  for (const char* name :
       {"ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file", "ssl_crl_dir", "ssl_dh_params_file"}) {
    if (const std::string path = pg::setting_in(text, name).value_or(""); path.starts_with("../"))
      options.push_back(fmt::format("--{}={}", name, job.layout.in_data(path)));
  }
}

// What a second server can allocate without taking memory from the first one.
int64_t spare_memory() {
  const std::vector<std::string> lines = split(os::read_file("/proc/meminfo").value_or(""), '\n');
  const auto field = [&](std::string_view name) -> int64_t {
    const auto line = std::ranges::find_if(lines, [&](const std::string& each) { return each.starts_with(name); });
    return line == lines.end() ? 0 : parse_bytes(trim(std::string_view(*line).substr(name.size()))).value_or(0);
  };
  if (trim(os::read_file("/proc/sys/vm/overcommit_memory").value_or("")) != "2") return field("MemAvailable:");
  return std::min(field("MemAvailable:"), (field("CommitLimit:") - field("Committed_AS:")) / 2);
}

// The setting that PostgreSQL's message names, or empty.
std::string rejected_setting(const std::string& message, bool at_login) {
  constexpr std::string_view kParameter = "parameter \"";
  if (const size_t at = message.find(kParameter); at != std::string::npos) {
    const size_t begin = at + kParameter.size();
    return lower(message.substr(begin, message.find('"', begin) - begin));
  }
  const bool library = message.find("could not access file") != std::string::npos ||
                       message.find("could not load library") != std::string::npos;
  if (!library) return {};
  return at_login ? "session_preload_libraries" : "shared_preload_libraries";
}

// Names the place whose value is in effect.
std::string advice_on(const Job& job, const StartFault& fault, const std::string& message, bool at_login) {
  if (fault.in_access_rule) return "change the rule, and reload the configuration";
  const std::string name = fault.setting.empty() ? rejected_setting(message, at_login) : fault.setting;
  if (name.empty()) return "change the setting, or add --set NAME=VALUE";
  if (pg::read_auto_conf(job.layout).contains(name))
    return fmt::format("run ALTER SYSTEM RESET {} on this member", name);
  if (std::ranges::contains(job.inputs.local_parameters, name))
    return fmt::format("change {} in the configuration file of this member's agent, and reload it", name);
  if (job.inputs.new_parameters.contains(name)) return fmt::format("add --set {0}=null, or --set {0}=VALUE", name);
  return fmt::format("change {} in {}, or in a file that it includes", name, base_configuration(job.layout));
}

Column overridden_changes(const Job& job) {
  Column warnings;
  const auto altered = pg::read_auto_conf(job.layout);
  for (const auto& [name, value] : job.inputs.changes) {
    if (!altered.contains(name) && !std::ranges::contains(job.inputs.local_parameters, name)) continue;
    warnings.push_back(fmt::format("--set {} has no effect on {}, where {} overrides it", name, job.member.name,
                                   altered.contains(name) ? "ALTER SYSTEM" : "the agent's configuration file"));
  }
  return warnings;
}

// If the memory does not suffice for two servers, it is compared with the size of the machine instead.
Result<void> start_with_member_settings(Job& job, const pg::Install& install, const std::string& directory,
                                        const std::map<std::string, std::string>& parameters, TrialServer& server,
                                        Column& warnings, StartFault& fault) {
  const Workspace work(job.layout);
  const std::string configuration = work.file("trial.conf");
  auto options = write_member_settings(job, configuration, parameters);
  if (!options) return std::unexpected(options.error());
  options->emplace_back("--archive_mode=off");
  resolve_outside_paths(job, configuration, *options);
  const auto rules = os::read_file(job.layout.live_hba_conf());
  if (!rules) return std::unexpected(rules.error());
  const auto start = [&] {
    auto started = server.start(*options, *rules);
    fault = server.fault();
    return started;
  };
  const int64_t needed = parse_int(server.configured_value(*options, "shared_buffers")).value_or(0) * 8192;
  if (needed < spare_memory()) {
    auto started = start();
    if (started || (started.error().text.find("shared memory") == std::string::npos &&
                    started.error().text.find("semaphores") == std::string::npos))
      return started;
  }
  pg::Trial trial{install, pg::Layout::beside(directory), {}, work.file("size")};
  trial.inputs.parameters = parameters;
  trial.inputs.custom_conf = base_configuration(job.layout);
  for (const std::string& option : *options) {
    const size_t equals = option.find('=');
    if (option.starts_with("--ssl_")) trial.inputs.parameters[option.substr(2, equals - 2)] = option.substr(equals + 1);
  }
  net::Loop& loop = job.runner.loop();
  const auto tried = net::run_blocking(loop, pg::try_settings(loop, trial, loop.after(1min)), loop.after(2min));
  if (!tried) return std::unexpected(tried.error());
  if (const std::optional<pg::SettingFault>& found = *tried) {
    fault = {found->setting};
    return fail(Errc::invalid, found->text + (found->setting.empty() ? "" : " (parameter \"" + found->setting + "\")"));
  }
  warnings.push_back(fmt::format(
      "not checked on {}: whether PostgreSQL {} can allocate its shared memory, because a second server with {} of "
      "shared_buffers does not fit",
      job.member.name, install.major(), human_bytes(static_cast<uint64_t>(needed))));
  options->insert(options->end(), {"--shared_buffers=16MB", "--huge_pages=off"});
  return start();
}

Result<void> try_replica_start(Job& job, const pg::Install& install, const std::string& directory, TrialServer& server,
                               Column& warnings) {
  const auto parameters = without_own_settings(job.inputs.new_replica_parameters);
  if (parameters == without_own_settings(job.inputs.new_parameters)) return {};
  StartFault fault;
  auto started = start_with_member_settings(job, install, directory, parameters, server, warnings, fault);
  if (started) started = server.query("SELECT 1").and_then([&](const net::Rows&) { return server.stop(); });
  if (started) return {};
  return fail(
      Errc::denied,
      fmt::format(
          "PostgreSQL {} does not start with the settings of a replica: {}; change postgresql.parameters_replica",
          install.major(), started.error().text));
}

}  // namespace

Result<Column> try_member_start(Job& job, const pg::Install& install) {
  const Workspace work(job.layout);
  const auto statements =
      query_all_databases(job, fmt::format("{} UNION {} UNION {}", kRequirements, kFunctionLibraries,
                                           preloaded_libraries_query("session_preload_libraries")));
  if (!statements) return std::unexpected(statements.error());
  const auto plugins = query(job, preloaded_libraries_query("local_preload_libraries"));
  const std::string directory = work.file("trial");
  if (auto created = create_trial_directory(work, directory); !created) return std::unexpected(created.error());
  Column warnings = overridden_changes(job);
  TrialServer server(job, install, directory, bootstrap_superuser(work));
  StartFault fault;
  auto started = start_with_member_settings(job, install, directory, without_own_settings(job.inputs.new_parameters),
                                            server, warnings, fault);
  const bool running = started.has_value();
  if (running) started = server.query("SELECT 1").transform([](const net::Rows&) {});
  if (!started) {
    std::string cause = started.error().text;
    if (const size_t file = cause.find(" in file \"" + work.root); file != std::string::npos)
      cause.erase(file, cause.find(';', file) - file);
    return fail(Errc::denied, fmt::format("PostgreSQL {} does not start with the current settings: {}; {}",
                                          install.major(), cause, advice_on(job, fault, cause, running)));
  }
  const SessionSettings settings = {{"plpgsql.check_asserts", "on"}, {"search_path", "pg_catalog"}};
  // An ordinary role must not be able to prevent the upgrade.
  if (!plugins) warnings.push_back("local_preload_libraries of the roles was not checked: " + plugins.error().text);
  for (const std::string& error : server.errors_of(plugins.value_or(Column()), settings))
    warnings.push_back("logins will fail: " + error);
  const Column missing = server.errors_of(*statements, settings);
  if (!missing.empty())
    return fail(Errc::denied,
                fmt::format("PostgreSQL {} lacks what the databases use: {}", install.major(), join(missing, "; ")));
  return server.stop()
      .and_then([&] { return try_replica_start(job, install, directory, server, warnings); })
      .and_then([&] { return os::remove_tree(directory); })
      .transform([&] { return warnings; });
}

}  // namespace pgdba::upgrade
