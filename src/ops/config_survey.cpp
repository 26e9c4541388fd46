#include "ops/config_survey.h"

#include <fmt/format.h>

#include <algorithm>

#include "base/text.h"
#include "ops/diagnosis/ask_postgres.h"

namespace pgdba::ops {

namespace {

constexpr Duration kSurveyTimeout = 10s;

constexpr const char* kInstallationQuery = R"(SET search_path = pg_catalog;
SELECT pg_read_file('/proc/self/cgroup', 0, 65536, true) AS cgroups,
  (pg_stat_file(setting || '/pg_stat_statements.so', true)).size IS NOT NULL AS library,
  EXISTS (SELECT FROM pg_extension WHERE extname = 'pg_stat_statements') AS extension
FROM pg_config WHERE name = 'PKGLIBDIR')";

// The files, unlike the session, show values that await a restart and omit those of a role or database.
constexpr const char* kConfiguredQuery = R"(
SELECT name, s.context = 'postmaster' AS restart, s.context <> 'postmaster' AND f.error IS NOT NULL AS rejected,
  coalesce(f.setting, CASE WHEN s.setting = s.boot_val THEN current_setting(s.name) ELSE s.boot_val END) AS value,
  CASE WHEN f.sourcefile IS NULL THEN 'default' WHEN f.sourcefile LIKE '%/postgresql.auto.conf' THEN 'alter_system'
    WHEN f.sourcefile = current_setting('config_file') THEN 'main' ELSE 'included' END AS source
FROM pg_settings s FULL JOIN (SELECT DISTINCT ON (1) lower(name) AS name, setting, sourcefile, error FROM pg_file_settings
  ORDER BY 1, seqno DESC) f USING (name))";

std::string system_files_query(const std::string& cgroups) {
  std::vector<std::string> paths = deploy::resource_files(cgroups);
  for (std::string& path : paths) path = net::quote_literal(path);
  return fmt::format(
      "SET search_path = pg_catalog; SELECT path, pg_read_file(path, 0, 65536, true) AS content FROM unnest(ARRAY[{}]) "
      "path",
      join(paths, ", "));
}

// An agent reports the WAL disk only if it differs from the data disk. Patroni reports neither.
int64_t wal_disk_size(const MemberSight& member) {
  if (!member.status || !member.status->pgdba) return 0;
  uint64_t size = 0;
  for (const wire::Disk& disk : member.status->pgdba->disks) {
    if (disk.place == "wal" || (disk.place == "data" && size == 0)) size = disk.size;
  }
  return static_cast<int64_t>(size);
}

// Containers on one machine are reached at the same address, but advertise different ones and have their own limits.
Result<deploy::Resources> measure_member(ClusterAction& action, const std::vector<deploy::ConnectionInfo>& connections,
                                         size_t index, const std::string& cgroups) {
  const Told result =
      ask_postgres(action.context.loop, {connections[index]}, {{system_files_query(cgroups)}}, kSurveyTimeout).at(0);
  const auto& rows = result.answers.at(0);
  if (!rows) return fail(Errc::unavailable, result.problem);
  deploy::SystemFiles files;
  for (size_t row = 0; row < rows->size(); ++row) files[text_at(*rows, row, "path")] = text_at(*rows, row, "content");
  deploy::Resources machine = deploy::machine_resources(files);
  if (machine.memory == 0) return fail(Errc::not_found, "could not read /proc/meminfo");
  const MemberSight& member = action.before.members[index];
  machine.disk = wal_disk_size(member);
  const auto address = [](const deploy::ConnectionInfo& connection) { return connection.target.host; };
  deploy::Resources share = machine.shared_by(std::ranges::count(connections, address(connections[index]), address));
  share.limit_to(deploy::process_limits(files).shared_by(
      std::ranges::count(action.before.members, member.host, &MemberSight::host)));
  return share;
}

}  // namespace

std::vector<MemberSurvey> survey_members(ClusterAction& action) {
  std::vector<deploy::ConnectionInfo> connections;
  for (size_t i = 0; i < action.before.members.size(); ++i)
    connections.push_back(inspection_connection(*action.deployment, action.before, i));
  const auto results =
      query_each(action.context.loop, connections, {kInstallationQuery, kConfiguredQuery}, kSurveyTimeout);
  std::vector<MemberSurvey> members(connections.size());
  for (size_t i = 0; i < members.size(); ++i) {
    MemberSurvey& member = members[i];
    member.connection = connections[i];
    member.problem = results[i].problem;
    const auto &installation = results[i].answers[0], &settings = results[i].answers[1];
    if (!installation || !settings) continue;
    member.has_statements_library = installation->boolean(0, "library").value_or(false);
    member.has_statements_extension = installation->boolean(0, "extension").value_or(false);
    for (size_t row = 0; row < settings->size(); ++row) {
      member.settings[text_at(*settings, row, "name")] = {
          text_at(*settings, row, "value"), text_at(*settings, row, "source"),
          settings->boolean(row, "restart").value_or(false), settings->boolean(row, "rejected").value_or(false)};
    }
    const auto resources = measure_member(action, connections, i, text_at(*installation, 0, "cgroups"));
    if (!resources) member.problem = resources.error().text;
    member.resources = resources.value_or(deploy::Resources());
  }
  return members;
}

}  // namespace pgdba::ops
