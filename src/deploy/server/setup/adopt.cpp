#include "deploy/server/setup/adopt.h"

#include <fmt/format.h>

#include "base/text.h"
#include "deploy/common/programs.h"
#include "net/password.h"
#include "net/pq.h"
#include "net/process.h"
#include "os/files.h"
#include "pg/datadir/control.h"
#include "pg/datadir/newcomer.h"
#include "pg/datadir/separate.h"
#include "pg/server/processes.h"

namespace pgdba::deploy {

namespace {

constexpr std::string_view kGiven = "pgdba:given=", kOldHash = "pgdba:old=";

// Single-user mode reads one statement per line, continues after an error, and prints values as `name = "value"`.
Result<std::string> statements(const Secrets& secrets) {
  std::string out, verifiers;
  for (const auto& [user, password, rights] : {std::tuple{kSuperuser, &secrets.superuser, "SUPERUSER"},
                                               {kReplicator, &secrets.replication, "REPLICATION"},
                                               {kRewinder, &secrets.rewind, ""}}) {
    auto verifier = net::scram_verifier(*password, user);
    if (!verifier) return std::unexpected(verifier.error());
    out += fmt::format("CREATE ROLE {} LOGIN\n", user);  // fails where it exists
    out += fmt::format("ALTER ROLE {} LOGIN {} PASSWORD {}\n", user, rights, net::quote_literal(*verifier));
    verifiers += (verifiers.empty() ? "" : ", ") + net::quote_literal(*verifier);
  }
  // The role exists only in data that pgdba has managed before. Otherwise this fails, and the agent creates the role.
  auto pooler = net::scram_verifier(secrets.pooler, kPoolerUser);
  if (!pooler) return std::unexpected(pooler.error());
  out += fmt::format("ALTER ROLE {} LOGIN PASSWORD {}\n", kPoolerUser, net::quote_literal(*pooler));
  out += fmt::format("SELECT '{}' || count(*) FROM pg_authid WHERE rolpassword IN ({})\n", kGiven, verifiers);
  out += fmt::format("SELECT '{}' || rolname FROM pg_authid WHERE rolcanlogin AND rolpassword LIKE 'md5%'\n", kOldHash);
  return out;
}

std::vector<std::string> values_after(std::string_view output, std::string_view mark) {
  std::vector<std::string> out;
  for (size_t at = output.find(mark); at != std::string_view::npos; at = output.find(mark, at + 1)) {
    const std::string_view rest = output.substr(at + mark.size());
    out.emplace_back(rest.substr(0, rest.find('"')));
  }
  return out;
}

}  // namespace

std::optional<int> data_major(const std::string& data_dir) {
  auto text = os::read_file(data_dir + "/PG_VERSION", 64);
  const auto major = text ? parse_int(trim(*text)) : std::nullopt;
  return major ? std::optional(static_cast<int>(*major)) : std::nullopt;
}

std::optional<std::string> problem_with_data(const std::string& data_dir) {
  const pg::Layout layout = pg::Layout::beside(data_dir);
  if (pg::living_postmaster(layout)) {
    return fmt::format(
        "PostgreSQL is running in {}: stop it and disable its systemd unit (Debian: sudo systemctl disable --now "
        "postgresql)",
        data_dir);
  }
  if (pg::is_being_separated(layout))
    return fmt::format("the separation of {} was interrupted; rerun the command with --separate", data_dir);
  if (os::exists(layout.standby_signal()))
    return fmt::format("{} is a standby's data directory; adopt its primary, or promote it first", data_dir);
  if (os::exists(layout.in_data("recovery.signal")))
    return fmt::format("{} is a backup that has not been recovered yet: start it once without pgdba", data_dir);
  if (pg::has_record(layout)) return fmt::format("{} belongs to another pgdba or Patroni cluster", data_dir);
  if (pg::find_own_files(layout, "").config_file.empty())
    return fmt::format("could not find postgresql.conf for {}", data_dir);
  return std::nullopt;
}

Result<std::map<std::string, std::string>> settings_of_data(const NodeFile& node) {
  auto text = run_for_output({"env", "LC_ALL=C", node.bin_dir + "/pg_controldata", node.data()});
  if (!text) return std::unexpected(text.error());
  auto control = pg::parse_controldata(*text);
  if (!control) return std::unexpected(std::move(control.error()).context(node.data()));
  return std::move(control->settings);
}

Task<Result<std::vector<std::string>>> let_members_in(net::Loop& loop, NodeFile node, Secrets secrets,
                                                      os::Identity identity, BootTime deadline) {
  auto text = statements(secrets);
  if (!text) co_return std::unexpected(text.error());
  const std::string path = node.in_directory("roles.sql");
  {
    const os::ActAs act(identity);
    if (auto written = os::write_atomic(path, *text); !written) co_return std::unexpected(written.error());
  }
  net::ProcessSpec spec;
  spec.argv = {"/bin/sh", "-c", "exec \"$@\" <\"$0\"", path, node.bin_dir + "/postgres", "--single", "-D", node.data()};
  const std::string config = pg::find_own_files(pg::Layout::beside(node.data()), "").config_file;
  for (const std::string& setting :
       {"config_file=" + config, std::string("log_statement=none"), std::string("log_min_error_statement=panic"),
        std::string("log_min_duration_statement=-1"), std::string("logging_collector=off")}) {
    spec.argv.emplace_back("-c");
    spec.argv.push_back(setting);
  }
  spec.argv.emplace_back("postgres");
  spec.cwd = node.data();
  spec.run_as = net::RunAs{identity.uid, identity.gid, {}, identity.home};
  auto ran = co_await net::run_process(loop, std::move(spec), deadline);
  (void)os::remove_tree(path);
  if (!ran) co_return std::unexpected(std::move(ran.error()).context("PostgreSQL's single-user mode"));
  if (values_after(ran->output, kGiven) != std::vector<std::string>{"3"}) {
    co_return fail(Errc::invalid,
                   fmt::format("could not set passwords for the cluster's roles: PostgreSQL in single-user mode {}: {}",
                               ran->status.describe(), trim(ran->output).substr(0, 1000)));
  }
  co_return values_after(ran->output, kOldHash);
}

}  // namespace pgdba::deploy
