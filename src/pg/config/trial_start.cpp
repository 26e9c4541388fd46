#include "pg/config/trial_start.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>

#include "base/human.h"
#include "base/postgres_versions.h"
#include "base/text.h"
#include "base/units.h"
#include "net/process.h"
#include "os/durable.h"
#include "pg/config/own_settings.h"
#include "pg/config/start_settings.h"
#include "pg/server/log_tail.h"

namespace pgdba::pg {

namespace {

using SettingValues = std::map<std::string, std::string>;
using TrialResult = Result<std::optional<SettingFault>>;

constexpr std::string_view kWouldNotStart = "PostgreSQL would not start";
constexpr int64_t kBytesPerMegabyte = 1 << 20;

struct TrialFacts {
  SettingValues values;  // the parameters, overridden by ALTER SYSTEM
  std::string meminfo;
  bool surplus_huge_pages = false;
  std::optional<SettingFault> directory_fault;
};

struct TrialRun {
  std::string fatal;  // empty: the postmaster accepted the settings
  std::optional<int64_t> shared_bytes{};
};

bool mentions(std::string_view text, std::string_view part) {
  return text.find(part) != std::string_view::npos;
}

std::string setting_value(const SettingValues& values, const std::string& name, std::string_view fallback = {}) {
  const auto found = values.find(name);
  return std::string(found == values.end() ? fallback : trim(found->second));
}

std::string resolved_in_data(const Layout& layout, const std::string& path) {
  return path.starts_with('/') ? path : layout.in_data(path);
}

std::vector<std::string> list_items(const std::string& list) {
  std::vector<std::string> items;
  for (const std::string& part : split(list, ',')) {
    std::string item(trim(part));
    std::erase(item, '"');
    if (!item.empty()) items.push_back(std::move(item));
  }
  return items;
}

SettingValues effective_values(const Layout& layout, const FileInputs& inputs) {
  SettingValues values = inputs.parameters;
  for (auto& [name, value] : read_auto_conf(layout)) {
    if (!wins_over_files(name)) values[name] = std::move(value);
  }
  return values;
}

std::string trial_conf(const Layout& layout, const FileInputs& inputs) {
  const auto quoted = [](std::string_view value) {
    std::string out = "'";
    for (char c : value) {
      if (c == '\'' || c == '\\') out += c;
      out += c == '\n' || c == '\r' ? ' ' : c;
    }
    return out + "'";
  };
  // With the absolute path, the includes in that file are relative to the real data directory.
  const std::string base = inputs.custom_conf.empty() ? "postgresql.base.conf" : inputs.custom_conf;
  std::string text = fmt::format("include_if_exists {}\n", quoted(resolved_in_data(layout, base)));
  for (const auto& [name, value] : inputs.parameters) {
    if (!is_own_setting(name)) text += fmt::format("{} = {}\n", name, quoted(value));
  }
  return text;
}

// Settings can name files relative to the data directory, so the operator's files are linked into the scratch
// directory. The server's own state is not.
bool is_server_state(const std::filesystem::directory_entry& entry) {
  const std::string name = entry.path().filename();
  std::error_code ignored;
  if (entry.is_directory(ignored)) return name == "base" || name == "global" || name.starts_with("pg_");
  return name.starts_with("postmaster.") || name == "postgresql.conf" || name == "current_logfiles";
}

Result<void> create_scratch(const Trial& trial) {
  namespace fs = std::filesystem;
  const fs::path scratch = trial.scratch;
  std::error_code error;
  fs::remove_all(scratch, error);
  for (const char* name : {"", "global", "pg_dynshmem", "pg_notify"}) {
    if (!error && ::mkdir((scratch / name).c_str(), 0700) != 0) error.assign(errno, std::generic_category());
  }
  if (!error) fs::copy_file(trial.layout.in_data("global/pg_control"), scratch / "global/pg_control", error);
  fs::directory_iterator entry;
  if (!error) entry = fs::directory_iterator(trial.layout.data_dir, error);
  while (!error && entry != fs::directory_iterator()) {
    if (!is_server_state(*entry)) fs::create_symlink(entry->path(), scratch / entry->path().filename(), error);
    if (!error) entry.increment(error);
  }
  if (error) return fail(Errc::unavailable, fmt::format("could not prepare {}: {}", trial.scratch, error.message()));
  return os::write_durably(trial.scratch + "/postgresql.conf", trial_conf(trial.layout, trial.inputs));
}

Result<TrialFacts> prepare_trial(const Trial& trial) {
  if (auto created = create_scratch(trial); !created) return std::unexpected(created.error());
  TrialFacts facts;
  facts.values = effective_values(trial.layout, trial.inputs);
  facts.meminfo = os::read_data_file("/proc/meminfo").value_or("");
  facts.surplus_huge_pages = trim(os::read_data_file("/proc/sys/vm/nr_overcommit_hugepages").value_or("0")) != "0";
  facts.directory_fault = find_directory_fault(trial.layout, facts.values);
  return facts;
}

// From version 15 on, -C with a computed setting exits just before shared memory is allocated. Older versions
// allocate a minimal segment and then exit because they have no socket.
net::ProcessSpec trial_command(const Trial& trial, const SettingValues& values, const std::string& libraries) {
  std::vector<std::string> settings = {"data_directory=" + trial.scratch,
                                       "listen_addresses=",
                                       "unix_socket_directories=",
                                       "logging_collector=off",
                                       "log_destination=stderr",
                                       "log_min_messages=fatal",
                                       "log_line_prefix=",
                                       "log_error_verbosity=default",
                                       "lc_messages=C"};
  for (const auto& [name, value] : trial.inputs.parameters) {
    if (goes_to_command_line(name)) settings.push_back(name + "=" + value);
  }
  for (const char* name : {"ssl_cert_file", "ssl_key_file", "ssl_ca_file", "ssl_crl_file", "ssl_dh_params_file"}) {
    // These paths have no link in the scratch directory.
    if (const std::string path = setting_value(values, name); path.starts_with("../") || path.starts_with("pg_"))
      settings.push_back(fmt::format("{}={}", name, resolved_in_data(trial.layout, path)));
  }
  if (!libraries.empty()) settings.push_back("shared_preload_libraries=" + libraries);
  net::ProcessSpec spec;
  spec.argv = {trial.install.program("postgres"), "-D", trial.scratch};
  if (pg_has(trial.install.major(), PgFeature::archive_library)) {
    spec.argv.insert(spec.argv.end(), {"-C", "shared_memory_size"});
  } else {
    settings.insert(settings.end(), {"shared_buffers=1MB", "huge_pages=off", "dynamic_shared_memory_type=mmap"});
  }
  for (const std::string& setting : settings) spec.argv.insert(spec.argv.end(), {"-c", setting});
  spec.env = {{"LC_ALL", "C"}};
  return spec;
}

Task<Result<TrialRun>> run_postmaster(net::Loop& loop, net::ProcessSpec spec, BootTime deadline) {
  auto ran = co_await net::run_process(loop, std::move(spec), deadline);
  if (!ran) co_return std::unexpected(ran.error());
  const std::string_view output = trim(ran->output);
  TrialRun run;
  if (ran->status.success()) {
    if (auto megabytes = parse_int(output.substr(output.rfind('\n') + 1)))
      run.shared_bytes = *megabytes * kBytesPerMegabyte;
    co_return run;
  }
  if (mentions(output, "no socket created for listening")) co_return run;
  run.fatal = first_fatal_line(output);
  if (run.fatal.empty()) co_return fail(Errc::unavailable, "postgres " + ran->status.describe());
  // These concern the scratch directory, or a copy of pg_control that was taken while the server wrote it.
  for (const char* part : {"lock file", "control file", "pg_control", "No space left"}) {
    if (mentions(run.fatal, part)) co_return fail(Errc::unavailable, run.fatal);
  }
  co_return run;
}

// The fault of the library that `fatal` names, if it is listed in one of `settings`.
std::optional<SettingFault> find_library_fault(const std::string& fatal, const SettingValues& values,
                                               std::initializer_list<const char*> settings) {
  for (const char* setting : settings) {
    std::vector<std::string> libraries = list_items(setting_value(values, setting));
    const auto removed = std::erase_if(libraries, [&](const std::string& library) {
      const std::string name = library.substr(library.rfind('/') + 1);
      return mentions(fatal, fmt::format("\"{}\"", name)) || mentions(fatal, fmt::format("/{}\"", name)) ||
             mentions(fatal, fmt::format("/{}.so\"", name));
    });
    if (removed > 0) return SettingFault{fatal, setting, join(libraries, ",")};
  }
  return std::nullopt;
}

std::string setting_named_by(const std::string& fatal, const SettingValues& values) {
  static constexpr std::pair<std::string_view, std::string_view> kTlsMessages[] = {
      {"root certificate", "ssl_ca_file"},     {"revocation list", "ssl_crl_file"},
      {"cipher list", "ssl_ciphers"},          {"ECDH", "ssl_ecdh_curve"},
      {"DH parameters", "ssl_dh_params_file"}, {"protocol version", "ssl_min_protocol_version"},
      {"server certificate", "ssl"},           {"private key", "ssl"}};
  for (const auto& [part, setting] : kTlsMessages) {
    if (mentions(fatal, part)) return std::string(setting);
  }
  std::string first;
  for (const auto& [name, value] : values) {
    if (name.find('_') != std::string::npos && fatal.find(name) < (first.empty() ? fatal.size() : fatal.find(first)))
      first = name;
  }
  return first;
}

std::optional<SettingFault> find_memory_fault(const TrialFacts& facts, std::optional<int64_t> computed) {
  const auto meminfo = [&](std::string_view field) -> int64_t {
    for (const std::string& line : split(facts.meminfo, '\n')) {
      if (line.starts_with(field)) return parse_bytes(trim(std::string_view(line).substr(field.size()))).value_or(0);
    }
    return 0;
  };
  const int64_t needed =
      computed.value_or(parse_bytes(setting_value(facts.values, "shared_buffers", "128MB"), 8192).value_or(0));
  const auto fault = [&](const char* setting, int64_t available, const char* kind) {
    return SettingFault{
        fmt::format("{}: it needs {} of shared memory, but the machine has {} of {}", kWouldNotStart,
                    human_bytes(static_cast<uint64_t>(needed)), human_bytes(static_cast<uint64_t>(available)), kind),
        setting};
  };
  const int64_t memory = meminfo("MemTotal:") + meminfo("SwapTotal:");
  if (memory > 0 && needed > memory) return fault("shared_buffers", memory, "memory and swap");
  const bool requires_huge_pages = parse_bool(setting_value(facts.values, "huge_pages")).value_or(false);
  if (requires_huge_pages && memory > 0 && !facts.surplus_huge_pages && needed > meminfo("Hugetlb:"))
    return fault("huge_pages", meminfo("Hugetlb:"), "huge pages");
  return std::nullopt;
}

// Sessions and the archiver load these libraries later. A second trial preloads them to see whether they exist.
Task<TrialResult> try_late_libraries(net::Loop& loop, Trial trial, SettingValues values, BootTime deadline) {
  std::vector<std::string> libraries = list_items(setting_value(values, "shared_preload_libraries"));
  const size_t preloaded = libraries.size();
  for (const char* setting : {"session_preload_libraries", "local_preload_libraries", "archive_library"}) {
    const bool plugin = std::string_view(setting).starts_with("local");
    for (const std::string& library : list_items(setting_value(values, setting)))
      libraries.push_back(plugin && !mentions(library, "/") ? "$libdir/plugins/" + library : library);
  }
  if (libraries.size() == preloaded) co_return std::optional<SettingFault>();
  net::ProcessSpec command = trial_command(trial, values, fmt::format("\"{}\"", join(libraries, "\",\"")));
  auto run = co_await run_postmaster(loop, std::move(command), deadline);
  if (!run) co_return std::unexpected(run.error());
  auto fault = find_library_fault(run->fatal, values,
                                  {"session_preload_libraries", "local_preload_libraries", "archive_library"});
  if (fault) {
    const char* effect = fault->setting == "archive_library" ? "WAL archiving" : "every new connection";
    fault->text = fmt::format("{} would fail because of {}: {}", effect, fault->setting, fault->text);
  }
  co_return fault;
}

Task<TrialResult> run_trial(net::Loop& loop, Trial trial, TrialFacts facts, BootTime deadline) {
  net::ProcessSpec command = trial_command(trial, facts.values, "");
  auto run = co_await run_postmaster(loop, std::move(command), deadline);
  if (!run) co_return std::unexpected(run.error());
  if (!run->fatal.empty()) {
    auto fault = find_library_fault(run->fatal, facts.values, {"shared_preload_libraries"});
    if (!fault) fault = SettingFault{"", setting_named_by(run->fatal, facts.values)};
    fault->text = fmt::format("{}: {}", kWouldNotStart, run->fatal);
    co_return fault;
  }
  if (auto fault = find_memory_fault(facts, run->shared_bytes)) co_return fault;
  if (facts.directory_fault) co_return facts.directory_fault;
  co_return co_await try_late_libraries(loop, std::move(trial), std::move(facts.values), deadline);
}

}  // namespace

// The trial ends before the postmaster uses these directories.
std::optional<SettingFault> find_directory_fault(const Layout& layout, const SettingValues& values) {
  const auto writable = [](const std::string& path) { return ::access(path.c_str(), W_OK | X_OK) == 0; };
  const auto fault = [](const char* setting, const std::string& path) {
    const std::string cause = fmt::format("{} \"{}\" is not a writable directory", setting, path);
    return SettingFault{fmt::format("{}: {}", kWouldNotStart, cause), setting, "", cause};
  };
  for (const std::string& directory : list_items(setting_value(values, "unix_socket_directories"))) {
    if (!directory.starts_with('@') && !writable(resolved_in_data(layout, directory)))
      return fault("unix_socket_directories", directory);
  }
  if (!parse_bool(setting_value(values, "logging_collector")).value_or(false)) return std::nullopt;
  std::string logs = resolved_in_data(layout, setting_value(values, "log_directory", "log"));
  while (logs.size() > 1 && logs.ends_with('/')) logs.pop_back();
  // PostgreSQL creates the last component.
  if (!writable(os::target_exists(logs) ? logs : os::folder_of(logs))) return fault("log_directory", logs);
  return std::nullopt;
}

Task<Result<std::optional<SettingFault>>> try_settings(net::Loop& loop, Trial trial, BootTime deadline) {
  const std::function<Result<TrialFacts>()> prepare = [trial] { return prepare_trial(trial); };
  const std::function<bool()> remove = [scratch = trial.scratch] {
    std::error_code ignored;  // the next trial removes what is left
    return std::filesystem::remove_all(scratch, ignored) > 0;
  };
  auto facts = co_await loop.offload(prepare);
  if (!facts) co_return std::unexpected(facts.error());
  TrialResult result = co_await run_trial(loop, std::move(trial), std::move(*facts), deadline);
  (void)co_await loop.offload(remove);
  co_return result;
}

std::map<std::string, std::string> read_auto_conf(const Layout& layout) {
  SettingValues values;
  for (const std::string& line : split(os::read_data_file(layout.auto_conf()).value_or(""), '\n')) {
    const size_t equals = line.find('=');
    if (equals == std::string::npos || trim(line).starts_with('#')) continue;
    std::string_view value = trim(std::string_view(line).substr(equals + 1));
    if (value.size() >= 2 && value.starts_with('\'') && value.ends_with('\''))
      value = value.substr(1, value.size() - 2);
    values[lower(trim(std::string_view(line).substr(0, equals)))] = value;
  }
  return values;
}

std::string trial_files_fingerprint(const Layout& layout, const FileInputs& inputs) {
  const SettingValues values = effective_values(layout, inputs);
  std::vector<std::string> files = {layout.auto_conf(), layout.base_conf(), inputs.custom_conf,
                                    setting_value(values, "ssl_cert_file", "server.crt"),
                                    setting_value(values, "ssl_key_file", "server.key")};
  for (const char* setting : {"ssl_ca_file", "ssl_crl_file", "ssl_dh_params_file"})
    files.push_back(setting_value(values, setting));
  std::string fingerprint;
  for (const std::string& file : files) {
    struct stat info{};
    if (!file.empty() && ::stat(resolved_in_data(layout, file).c_str(), &info) == 0)
      fingerprint += fmt::format("{} {}.{}", info.st_ino, info.st_ctim.tv_sec, info.st_ctim.tv_nsec);
    fingerprint += ';';
  }
  return fingerprint;
}

}  // namespace pgdba::pg
