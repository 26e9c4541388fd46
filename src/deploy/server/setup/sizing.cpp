#include "deploy/server/setup/sizing.h"

#include <fmt/format.h>
#include <sys/statvfs.h>

#include <algorithm>

#include "backup/runner.h"
#include "base/text.h"
#include "base/units.h"
#include "deploy/common/programs.h"
#include "deploy/server/join/join_checks.h"
#include "deploy/server/node_common.h"
#include "os/files.h"

namespace pgdba::deploy {

namespace {

constexpr size_t kMaxSystemFile = 65536;

// Under systemd, the limits of the caller's login session do not apply to the services.
std::string service_cgroups() {
  return has_systemd() ? "0::/system.slice\n1:cpu,memory:/system.slice" : os::read_prefix(kOwnCgroups, kMaxSystemFile);
}

Resources server_resources(const NodeFile& node) {
  SystemFiles files;
  for (const std::string& path : resource_files(service_cgroups())) files[path] = os::read_prefix(path, kMaxSystemFile);
  Resources resources = machine_resources(files);
  if (resources.memory > 0) resources.limit_to(process_limits(files));
  // The data directory does not exist yet.
  for (std::string path = node.data(); resources.disk == 0 && path.starts_with('/'); path.erase(path.rfind('/'))) {
    struct statvfs disk{};
    if (::statvfs(path.c_str(), &disk) == 0) resources.disk = static_cast<int64_t>(disk.f_blocks * disk.f_frsize);
  }
  return resources;
}

// PostgreSQL's $libdir; empty if it is unknown. Not every installation has pg_config.
std::string library_directory(const NodeFile& node) {
  const auto reported = run_for_output({node.bin_dir + "/pg_config", "--pkglibdir"}, kQuickProgram);
  const std::string program = os::real_path(node.bin_dir + "/postgres");
  const std::string prefix = program.substr(0, program.rfind('/')) + "/..";
  for (const std::string& directory : {std::string(trim(reported.value_or(""))), prefix + "/lib",
                                       prefix + "/lib/postgresql", prefix + "/lib64/pgsql"}) {
    if (os::target_exists(directory + "/plpgsql.so")) return os::real_path(directory);
  }
  return "";
}

bool library_exists(const std::string& name, const std::string& search_path, const std::string& libdir) {
  constexpr std::string_view kMacro = "$libdir";
  return std::ranges::any_of(split(search_path.empty() ? kMacro : search_path, ':'), [&](const std::string& directory) {
    std::string path = name.find('/') == std::string::npos ? directory + "/" + name : name;
    if (path.starts_with(kMacro)) path.replace(0, kMacro.size(), libdir);
    return os::target_exists(path + ".so") || (os::target_exists(path) && !os::is_folder(path));
  });
}

Outcome<void> check_preloaded_libraries(const NodeFile& node, const wire::JsonValue& settings) {
  std::vector<std::string> missing = library_names(settings.text(kPreloadSetting));
  if (missing.empty()) return {};
  const std::string libdir = library_directory(node);
  if (libdir.empty())
    return refuse_unchecked("shared_preload_libraries: PostgreSQL's library directory was not found",
                            fmt::format("install pg_config in {}, then rerun the command", node.bin_dir));
  std::erase_if(missing, [&](const std::string& name) {
    return library_exists(name, settings.text("dynamic_library_path"), libdir);
  });
  if (missing.empty()) return {};
  const bool contrib = std::ranges::count(missing, kStatementsLibrary) > 0;
  return give_up(
      Exit::refused,
      fmt::format("PostgreSQL could not start on this server: cluster {} has {} in shared_preload_libraries, but "
                  "it is not installed in {}. Nothing was changed",
                  node.cluster, join(missing, ", "), libdir),
      fmt::format("install {}, then rerun the command",
                  contrib ? fmt::format("PostgreSQL's contrib modules (RPM: postgresql{}-contrib)", node.pg_major)
                          : "the extension packages of the other servers"));
}

}  // namespace

wire::JsonValue initial_tuning(const Progress& progress, const NodeFile& node) {
  const Resources resources = server_resources(node);
  std::vector<ProposedSetting> settings = propose_settings(resources, kMaxConnections);
  progress.say("sizing PostgreSQL for " + resources.describe());
  if (library_exists(kStatementsLibrary, "", library_directory(node))) {
    std::ranges::copy(propose_statement_statistics(""), std::back_inserter(settings));
  } else {
    progress.warn(
        "pg_stat_statements is not installed. For statement statistics, install PostgreSQL's contrib modules "
        "on all servers, then: sudo pgdba cluster config tune --apply");
  }
  return tuning_patch(settings);
}

void create_statements_extension(Context& context, const NodeFile& node) {
  if (node.tuning["postgresql"]["parameters"][kPreloadSetting].is_null()) return;
  backup::Runner runner(context.loop, os::current_identity());
  const auto created = runner.ask(superuser_at(node, "127.0.0.1", kPostgresPort), kCreateStatementsExtension);
  if (!created)
    context.progress.warn(
        fmt::format("could not create the extension pg_stat_statements ({}): sudo pgdba cluster config tune --apply",
                    created.error().text));
}

Outcome<std::vector<ProposedSetting>> plan_downsizing(const Progress& progress, const NodeFile& node,
                                                      const Requirements& required) {
  if (required.settings.is_null()) return {};
  if (auto found = check_preloaded_libraries(node, required.settings); !found) return std::unexpected(found.error());
  const Resources resources = server_resources(node);
  const std::string buffers = required.settings.text("shared_buffers");
  if (resources.memory <= 0)
    return refuse_unchecked("shared_buffers: the memory size of this server is unknown",
                            "make /proc/meminfo readable, then rerun the command");
  if (buffers != required.computed.text("shared_buffers") &&
      parse_bytes(buffers, 8192).value_or(0) > resources.memory / 4 * 3) {
    return give_up(
        Exit::refused,
        fmt::format("cluster {} has shared_buffers = {}, which is too large for this server ({}). Nothing was changed",
                    node.cluster, buffers, resources.describe()),
        fmt::format(
            "sudo pgdba cluster config set shared_buffers={}MB   on a server of the cluster, then rerun the command",
            (resources.memory / 4) >> 20));
  }
  const int64_t connections = parse_int(required.settings.text("max_connections")).value_or(kMaxConnections);
  std::vector<ProposedSetting> lowered;
  std::string lines;
  for (const ProposedSetting& setting : propose_settings(resources, connections)) {
    const std::string current = required.computed.text(setting.name);
    // A standby needs as many worker slots as its primary.
    if (setting.name == "max_worker_processes" || !setting.is_below(current)) continue;
    lowered.push_back(setting);
    lines += fmt::format("\n  {}: {} -> {}", setting.name, current, setting.value);
  }
  if (!lowered.empty())
    progress.warn(fmt::format("this server has {}, so joining lowers these settings for all members:{}",
                              resources.describe(), lines));
  return lowered;
}

Outcome<void> apply_downsizing(Context& context, const NodeFile& node, const std::string& address,
                               const std::vector<ProposedSetting>& lowered, BootTime deadline) {
  if (lowered.empty()) return {};
  if (auto stored =
          patch_dynamic_config(context, node, address, tuning_patch(lowered), deadline, "the lowered settings");
      !stored)
    return stored;
  context.progress.phase("the lowered settings are stored");
  if (std::ranges::count(lowered, "shared_buffers", &ProposedSetting::name) > 0)
    context.progress.warn("the other members keep their shared_buffers until: sudo pgdba cluster restart --pending");
  return {};
}

}  // namespace pgdba::deploy
