#include "pg/datadir/control.h"

#include <fmt/format.h>

#include <charconv>
#include <cstring>

#include "base/text.h"
#include "net/process.h"
#include "os/durable.h"

namespace pgdba::pg {

namespace {

model::ControlState parse_state(std::string_view text) {
  using model::ControlState;
  constexpr std::pair<std::string_view, ControlState> kStates[] = {
      {"shut down", ControlState::shut_down},
      {"shut down in recovery", ControlState::shut_down_in_recovery},
      {"shutting down", ControlState::shutting_down},
      {"in crash recovery", ControlState::in_crash_recovery},
      {"in archive recovery", ControlState::in_archive_recovery},
      {"in production", ControlState::in_production},
  };
  for (const auto& [word, state] : kStates) {
    if (word == text) return state;
  }
  return ControlState::unknown;
}

constexpr std::pair<const char*, const char*> kSettings[] = {
    {"max_connections setting", "max_connections"},
    {"max_locks_per_xact setting", "max_locks_per_transaction"},
    {"max_prepared_xacts setting", "max_prepared_transactions"},
    {"max_wal_senders setting", "max_wal_senders"},
    {"max_worker_processes setting", "max_worker_processes"},
    {"wal_level setting", "wal_level"},
};

}  // namespace

Result<ControlGlance> glance_at_control(const std::string& data_dir) {
  using model::ControlState;
  // ControlFileData of every version from 11 on begins: system identifier, version of the file, of the catalogue, state (DBState),
  // time, latest checkpoint, and of its copy the redo pointer and the timeline.
  constexpr size_t kState = 16, kTimeline = 48;
  constexpr ControlState kStates[] = {ControlState::unknown,       ControlState::shut_down,         ControlState::shut_down_in_recovery,
                                      ControlState::shutting_down, ControlState::in_crash_recovery, ControlState::in_archive_recovery,
                                      ControlState::in_production};
  auto text = os::read_data_file(data_dir + "/global/pg_control", 64 << 10);
  if (!text) return std::unexpected(text.error());
  uint32_t state = 0;
  ControlGlance out;
  if (text->size() < kTimeline + sizeof out.timeline) return fail(Errc::invalid, data_dir + "/global/pg_control is too short");
  std::memcpy(&state, text->data() + kState, sizeof state);
  std::memcpy(&out.timeline, text->data() + kTimeline, sizeof out.timeline);
  if (state < std::size(kStates)) out.state = kStates[state];
  return out;
}

bool says_shut_down(const std::string& data_dir) {
  auto glance = glance_at_control(data_dir);
  return glance && glance->state == model::ControlState::shut_down;
}

Result<ControlData> parse_controldata(std::string_view text) {
  ControlData out;
  std::map<std::string, std::string> values;
  for (const std::string& line : split(text, '\n')) {
    auto colon = line.find(':');
    if (colon != std::string::npos)
      values[line.substr(0, colon)] = std::string(trim(std::string_view(line).substr(colon + 1)));
  }
  bool complete = true;
  auto value = [&](const char* name) {
    auto found = values.find(name);
    if (found == values.end()) complete = false;
    return found == values.end() ? std::string() : found->second;
  };
  auto lsn = [&](const char* name) {
    auto parsed = parse_lsn(value(name));
    if (!parsed) complete = false;
    return parsed.value_or(Lsn{});
  };
  auto number = [&](const char* name) {
    auto parsed = parse_int(value(name));
    if (!parsed || *parsed < 0) complete = false;
    return parsed.value_or(0);
  };
  std::string id = value("Database system identifier");
  auto [stop, error] = std::from_chars(id.data(), id.data() + id.size(), out.file.system_id);
  if (error != std::errc() || stop != id.data() + id.size()) complete = false;
  out.file.state = parse_state(value("Database cluster state"));
  out.file.checkpoint = lsn("Latest checkpoint location");
  out.redo = lsn("Latest checkpoint's REDO location");
  out.file.timeline = static_cast<uint32_t>(number("Latest checkpoint's TimeLineID"));
  out.min_recovery = lsn("Minimum recovery ending location");
  out.min_recovery_timeline = static_cast<uint32_t>(number("Min recovery ending loc's timeline"));
  out.segment_size = static_cast<uint64_t>(number("Bytes per WAL segment"));
  out.file.checksums = number("Data page checksum version") > 0;
  for (const auto& [line, setting] : kSettings) {
    if (auto found = values.find(line); found != values.end()) out.settings[setting] = found->second;
  }
  if (!complete || out.file.system_id == 0 || out.segment_size == 0) {
    return fail(Errc::invalid, fmt::format("pg_controldata: {}", trim(text.substr(0, 300))));
  }
  return out;
}

Task<Result<ControlData>> read_control(net::Loop& loop, const Install& install, std::string data_dir,
                                       BootTime deadline) {
  net::ProcessSpec spec;
  spec.argv = {install.program("pg_controldata"), "-D", data_dir};
  spec.env = {{"LC_ALL", "C"}};
  auto ran = co_await net::run_process(loop, std::move(spec), deadline);
  if (!ran) co_return std::unexpected(ran.error());
  bool damaged = ran->output.find("CRC") != std::string::npos;  // "WARNING: Calculated CRC checksum does not match …"
  if (!ran->status.success() || damaged)
    co_return fail(Errc::invalid, std::string(trim(std::string_view(ran->output).substr(0, 300))));
  co_return parse_controldata(ran->output);
}

}  // namespace pgdba::pg
