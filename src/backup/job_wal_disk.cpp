// Finds the members whose WAL is on the same file system as this member's. Addresses do not show that: containers have
// their own, and the members of one host can have separate disks.
#include <fmt/format.h>
#include <sys/stat.h>

#include "backup/job.h"
#include "base/text.h"

namespace pgdba::backup {

namespace {

// The kernel's boot ID and the device number, which are the same in all containers of a host.
std::string wal_disk_identity(const pg::Layout& layout) {
  struct stat status{};
  // A member that is being cloned has no pg_wal yet.
  if (::stat(layout.in_data("pg_wal").c_str(), &status) != 0) (void)::stat(layout.state_dir.c_str(), &status);
  return fmt::format("{} {}", trim(os::read_prefix("/proc/sys/kernel/random/boot_id", 64)), status.st_dev);
}

}  // namespace

Result<void> publish_wal_disk(const Job& job) {
  const std::string path = job.work() + "/wal_disk", identity = wal_disk_identity(job.layout);
  return os::read_file(path).value_or("") == identity ? Result<void>() : os::write_atomic(path, identity);
}

Result<jobs::WalDisk> wal_disk_job(Job& job, const jobs::MeasureWalDisk& /*order*/) {
  constexpr const char* kQuery =
      "SELECT pg_size_bytes(current_setting('max_wal_size')) AS bytes, "
      "pg_read_file(current_setting('data_directory') || '.pgdba/backup/wal_disk', 0, 256, true) AS disk";
  const auto own = job.ask(job.socket(), kQuery, 5s);
  if (!own) return std::unexpected(own.error());
  int64_t bytes = own->integer(0, "bytes").value_or(0);
  const std::string identity = wal_disk_identity(job.layout);
  for (const jobs::OtherMember& other : job.member.others) {
    const auto rows =
        pg::parse_conn_url(other.conn_url).and_then([&](const pg::HostPort& at) { return job.ask(at, kQuery, 3s); });
    if (rows && rows->text(0, "disk") == identity) bytes += rows->integer(0, "bytes").value_or(0);
  }
  return jobs::WalDisk{static_cast<uint64_t>(bytes)};
}

}  // namespace pgdba::backup
