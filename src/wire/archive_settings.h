// The PostgreSQL settings that pgdba controls while backups are enabled.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "wire/backup_plan.h"

namespace pgdba::wire {

using PostgresParameters = std::map<std::string, std::string>;

inline constexpr std::array<const char*, 3> kArchiveSettings = {"archive_command", "archive_library", "archive_mode"};

// pgbackrest with its settings file and stanza. It is valid on every member, if run in the data directory.
std::string pgbackrest_command(const std::string& stanza);
std::string archive_command(const std::string& stanza);
bool is_our_command(std::string_view command);

// The names of the parameters that would keep WAL from reaching this stanza.
std::vector<std::string> conflicting_archive_settings(const PostgresParameters& parameters, const std::string& stanza);
// A warning for each of them. Empty unless the cluster configuration `config_json` has backups enabled.
std::vector<std::string> archive_setting_warnings(std::string_view config_json, const PostgresParameters& parameters);
// Replaces them if backups are enabled. `version` is a server_version_num.
void enforce_archive_settings(std::string_view config_json, int version, PostgresParameters& parameters);

// Unarchived WAL within this size is never discarded.
uint64_t archive_queue_limit(const BackupPlan& plan, uint64_t disk_bytes);
// Whether WAL beyond that limit is discarded: if the operator has set the limit, or the disk is about to fill.
// `max_wal_bytes` is the sum of max_wal_size over the members on that disk.
bool enforces_queue_limit(const BackupPlan& plan, uint64_t disk_bytes, uint64_t free_bytes, uint64_t max_wal_bytes);

}  // namespace pgdba::wire
