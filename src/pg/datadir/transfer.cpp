#include "pg/datadir/transfer.h"

#include <fmt/format.h>

#include <algorithm>
#include <filesystem>
#include <functional>
#include <optional>
#include <string_view>
#include <utility>

#include "base/host_port.h"
#include "base/text.h"
#include "os/activity.h"
#include "os/files.h"
#include "os/process.h"
#include "pg/datadir/job_steps.h"

namespace pgdba::pg {

namespace {

constexpr Duration kTransferPoll = 300ms;

struct CopiedSize {
  int64_t done_kib = 0;
  int64_t total_kib = 0;  // an estimate, which a growing source exceeds
  bool complete = false;
};

// Parses the last line of the form "  12345/678901 kB (1%), 0/1 tablespace".
std::optional<CopiedSize> last_progress_report(std::string_view output) {
  const size_t unit = output.rfind(" kB (");
  if (unit == std::string_view::npos) return std::nullopt;
  const std::string_view before = output.substr(0, unit);
  const auto sizes = split(trim(before.substr(before.find_last_of("\r\n") + 1)), '/');
  if (sizes.size() != 2) return std::nullopt;
  const auto words = split(output.substr(unit + 1), ' ');
  const auto tablespaces = split(words.size() > 2 ? words[2] : "", '/');
  return CopiedSize{parse_int(sizes[0]).value_or(0), parse_int(sizes[1]).value_or(0),
                    tablespaces.size() == 2 && tablespaces[0] == tablespaces[1]};
}

// A refusal is a response too: the source may have no free connection slot.
Task<bool> source_responds(net::Loop& loop, net::PgTarget source, Duration timeout) {
  const BootTime deadline = loop.after(timeout);
  net::PgConnection connection(loop);
  const auto connected = co_await connection.connect(std::move(source), deadline);
  co_return connected || loop.now() < deadline;
}

// The child process that streams WAL wakes up to send its status even if nothing arrives, so the files are examined.
bool receives_wal(const std::string& directory, pid_t basebackup, Duration within) {
  const auto waits_for_disk = [basebackup](const os::ProcessStat& process) {
    return process.parent == basebackup && process.state == 'D';
  };
  if (std::ranges::any_of(os::all_processes(), waits_for_disk)) return true;
  const auto since = std::filesystem::file_time_type::clock::now() - within;
  return std::ranges::any_of(os::list_folder(directory), [&](const std::string& name) {
    std::error_code error;
    return std::filesystem::last_write_time(directory + "/" + name, error) > since;
  });
}

// pg_rewind waits for restore_command. pg_basebackup waits for a checkpoint before the copy, and for WAL after it.
Task<bool> waits_outside_transfer(net::Loop& loop, const Transfer& transfer, const net::Process& child) {
  if (transfer.program == Transfer::Program::rewind) co_return os::has_child_process(child.pid());
  const std::optional<CopiedSize> copied = last_progress_report(child.output());
  if (copied && !copied->complete) co_return false;
  if (copied) {
    const std::function<bool()> check =
        std::bind_front(receives_wal, transfer.wal_directory, child.pid(), transfer.stall_timeout);
    co_return co_await loop.offload(check);
  }
  co_return co_await source_responds(loop, transfer.source, transfer.stall_timeout / 4);
}

}  // namespace

Task<Result<std::string>> run_transfer(net::Loop& loop, Transfer transfer, BootTime deadline) {
  const std::string name = transfer.program == Transfer::Program::rewind ? "pg_rewind" : "pg_basebackup";
  const auto started = net::Process::start(loop, transfer.process);
  if (!started) co_return std::unexpected(started.error());
  net::Process& child = **started;
  os::ActivityMonitor activity(child.pid());
  BootTime active_at = loop.now();
  for (;;) {
    auto exited = co_await child.wait(std::min(deadline, loop.after(kTransferPoll)));
    if (const auto copied = last_progress_report(child.output()); copied && transfer.progress != nullptr) {
      transfer.progress->done_kib = copied->done_kib;
      transfer.progress->total_kib = copied->total_kib;
    }
    if (exited && exited->success()) co_return child.output();
    if (exited) co_return std::unexpected(jobs::with_output(name, *exited, child.output()));
    if (exited.error().code != Errc::timeout || loop.now() >= deadline)
      co_return std::unexpected(std::move(exited.error()).context(name));
    if (activity.poll()) active_at = loop.now();
    if (loop.now() < active_at + transfer.stall_timeout) continue;
    const bool waits = co_await waits_outside_transfer(loop, transfer, child);
    if (!waits && !activity.poll()) {
      co_return fail(Errc::timeout, fmt::format("{} received no data from {} for {} s and was stopped", name,
                                                host_port(transfer.source.host, transfer.source.port),
                                                to_ms(transfer.stall_timeout) / 1000));
    }
    active_at = loop.now();
  }
}

}  // namespace pgdba::pg
