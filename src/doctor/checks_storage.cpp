// Checks of disk usage, and of data corruption and loss.
#include <array>

#include "doctor/checks.h"
#include "doctor/tables.h"

namespace pgdba::doctor {

namespace {

constexpr double kGb = 1024.0 * 1024 * 1024;

double part_free(const Fact& fact) {
  return fact.number("free").value_or(1) / std::max(1.0, fact.number("total").value_or(1));
}

std::optional<Urgency> disk_urgency(const Fact& fact) {
  if (fact.below("free", kGb / 2) || part_free(fact) < 0.02) return Urgency::now;
  return part_free(fact) < 0.1 && fact.below("free", 50 * kGb) ? std::optional(Urgency::soon) : std::nullopt;
}

// PostgreSQL says "extended" where a slot alone keeps WAL that max_wal_size would let go.
constexpr std::string_view kSlots =
    "SELECT slot_name, active, wal_status, coalesce(pg_wal_lsn_diff(CASE WHEN pg_is_in_recovery() THEN "
    "coalesce(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) ELSE pg_current_wal_lsn() END, restart_lsn), 0) AS "
    "held "
    "FROM pg_replication_slots WHERE NOT temporary";

bool keeps_extra(const Fact& fact) {
  return fact.is("wal_status", "extended") || fact.is("wal_status", "unreserved");
}

constexpr std::string_view kArchiver =
    "SELECT last_failed_wal, failed_count, (SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready') "
    "AS waiting "
    "FROM pg_stat_archiver WHERE last_failed_time > coalesce(last_archived_time, '-infinity') AND "
    "current_setting('archive_mode') <> 'off' "
    "AND NOT pg_is_in_recovery()";

constexpr std::string_view kDamage =
    "SELECT coalesce(datname, 'all') AS datname, checksum_failures, pg_is_in_recovery() AS replica FROM "
    "pg_stat_database WHERE checksum_failures > 0";

constexpr std::array kStorageChecks = {
    Check{.name = "disk",
          .asks = kDisks,
          .urgent = disk_urgency,
          .says = "the disk of {place} has {free:bytes} of {total:bytes} left; PostgreSQL stops when it is full",
          .fix = "sudo du -xh --max-depth=3 {place:shell} | sort -h | tail",
          .code_if_now = model::Code("disk_almost_full"),
          .code_if_soon = model::Code("disk_low")},
    Check{.name = "disk",
          .asks = kFarDisks,
          .urgent = disk_urgency,
          .says =
              "the disk of {member} ({place}) has {free:bytes} of {total:bytes} left; PostgreSQL stops when it is full",
          .fix = "{look}",
          .code_if_now = model::Code("disk_almost_full"),
          .code_if_soon = model::Code("disk_low")},
    Check{
        .name = "damage",
        .from = From::members,
        .asks = kDamage,
        .urgent = [](const Fact& fact) { return fact.is("replica", "t") ? std::optional(Urgency::now) : std::nullopt; },
        .says = "{checksum_failures} pages of {datname} were read with an invalid checksum on {member}: its disk or "
                "memory is corrupting data",
        .fix = "pgdba cluster reinit {member}{flag}"},
    Check{
        .name = "damage",
        .from = From::members,
        .asks = kDamage,
        .urgent = [](const Fact& fact) { return fact.is("replica", "f") ? std::optional(Urgency::now) : std::nullopt; },
        .says = "{checksum_failures} pages of {datname} were read with an invalid checksum on the primary {member}: "
                "switch over to another member, then reinitialize this one",
        .fix = "pgdba cluster switchover{flag}"},
    Check{.name = "archive",
          .from = From::primary,
          .asks = kArchiver,
          .urgent = [](const Fact&) { return std::optional(Urgency::now); },
          .says = "archive_command fails for {last_failed_wal}: {waiting} WAL files are queued on disk, and no backup "
                  "can be recovered past that point",
          .fix = "{logs}",
          .subject = "last_failed_wal"},
    Check{.name = "slot",
          .from = From::members,
          .asks = kSlots,
          .urgent =
              [](const Fact& fact) {
                return fact.is("active", "f") && !fact.find("reader") && keeps_extra(fact)
                           ? std::optional(Urgency::soon)
                           : std::nullopt;
              },
          .says = "replication slot {slot_name} is inactive and retains {held:bytes} of WAL on {member}; drop it if it "
                  "is no longer needed",
          .fix = "{drop}",
          .subject = "slot_name"},
    Check{.name = "slot",
          .from = From::members,
          .asks = kSlots,
          .urgent =
              [](const Fact& fact) {
                return fact.is("active", "f") && fact.find("reader") && keeps_extra(fact) ? std::optional(Urgency::soon)
                                                                                          : std::nullopt;
              },
          .says = "{member} retains {held:bytes} of WAL for {reader}, which is not connected",
          .fix = "pgdba status{flag}",
          .subject = "slot_name"},
    Check{
        .name = "slot",
        .from = From::members,
        .asks = kSlots,
        .urgent =
            [](const Fact& fact) {
              return fact.is("active", "t") && fact.above("held", 10 * kGb) ? std::optional(Urgency::soon)
                                                                            : std::nullopt;
            },
        .says = "the consumer of replication slot {slot_name} is lagging: {member} retains {held:bytes} of WAL for it",
        .fix = "{psql} -c 'select * from pg_stat_replication'",
        .subject = "slot_name"},
    Check{.name = "slot",
          .from = From::members,
          .asks = kSlots,
          .urgent =
              [](const Fact& fact) {
                return fact.is("wal_status", "lost") && !fact.find("reader") ? std::optional(Urgency::soon)
                                                                             : std::nullopt;
              },
          .says = "WAL required by replication slot {slot_name} has been removed from {member}: its consumer must be "
                  "reinitialized with a new slot",
          .fix = "{psql} -c \"select pg_drop_replication_slot('{slot_name}')\"",
          .subject = "slot_name"},
    Check{.name = "first backup",
          .asks = kBackups,
          .urgent =
              [](const Fact& fact) { return fact.is("completed", "f") ? std::optional(Urgency::now) : std::nullopt; },
          .says = "backups are enabled, but none has completed: nothing can be restored",
          .fix = "pgdba backup{flag}",
          .code_if_now = model::Code("first_backup_missing")},
    Check{.name = "old backup",
          .asks = kBackups,
          .urgent =
              [](const Fact& fact) {
                return fact.above("age", fact.number("too_old").value_or(0)) ? std::optional(Urgency::soon)
                                                                             : std::nullopt;
              },
          .says = "no backup has been taken for {age:time}",
          .fix = "pgdba backup{flag}",
          .code_if_soon = model::Code("backup_old")},
    Check{.name = "no backup",
          .asks = kBackups,
          .urgent =
              [](const Fact& fact) { return fact.is("archives", "f") ? std::optional(Urgency::advice) : std::nullopt; },
          .says = "backups are not configured; replication is not a backup",
          .fix = "pgdba backup enable{flag} --repo DIR"},
    Check{.name = "drill",
          .asks = kBackups,
          .urgent =
              [](const Fact& fact) { return fact.is("drilled", "f") ? std::optional(Urgency::advice) : std::nullopt; },
          .says = "no restore test has been run on the backups yet",
          .fix = "pgdba backup drill{flag}"},
    Check{.name = "checksums",
          .from = From::primary,
          .asks = "SELECT current_setting('data_checksums') AS data_checksums",
          .urgent =
              [](const Fact& fact) {
                return fact.is("data_checksums", "off") ? std::optional(Urgency::advice) : std::nullopt;
              },
          .says = "data checksums are disabled, so corrupted pages go undetected. Stop all members cleanly, then run "
                  "this on each",
          .fix = "pg_checksums --enable --pgdata DATA_DIRECTORY"},
};

}  // namespace

std::span<const Check> storage_checks() {
  return kStorageChecks;
}

}  // namespace pgdba::doctor
