#include "pg/archive/archive.h"

#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <ctime>
#include <memory>
#include <utility>

#include "base/text.h"
#include "net/log.h"
#include "net/process.h"
#include "os/durable.h"
#include "pg/archive/archive_gap.h"
#include "pg/archive/archive_queue.h"
#include "pg/archive/demoted_wal.h"
#include "pg/config/member_files.h"
#include "pg/datadir/control.h"
#include "pg/server/install.h"
#include "pg/server/processes.h"
#include "pg/server/server.h"
#include "pg/wal/history.h"
#include "wire/archive_settings.h"

namespace pgdba::pg {

namespace {

constexpr std::string_view kLog = "archive";
constexpr Duration kFirstPause = 1s;
constexpr Duration kLongestPause = 60s;
constexpr Duration kOneCommand = 1h;
constexpr Duration kDemotedWal = 30s;  // for which a demotion waits for its last segment
constexpr Duration kGapCheck =
    60s;  // after a promotion the old primary, or its agent, has so long at least for its own WAL
constexpr int kGapSearches = 5;  // if none finds a segment, the archive began after the promotion
constexpr int kRefusalsInARow =
    3;  // after that the command itself is probably failing, so the remaining files are skipped

std::string unarchived_directory(const Layout& layout) {
  return layout.in_state("unarchived");
}
std::string last_child(const Layout& layout) {
  return unarchived_directory(layout) + "/command.pid";
}
std::string last_words(const Layout& layout) {
  return unarchived_directory(layout) + "/command.log";
}

// A setting as PostgreSQL would read it now, from all its files.
Task<std::optional<std::string>> ask_setting(Server& server, std::string name) {
  // A former primary archives its remaining WAL with the primary's command, although its files are now a replica's.
  if (name.starts_with("archive_") && !server.inputs().roles.empty()) {
    auto primary = inputs_for_role(server.inputs(), "primary").parameters;
    if (primary.contains(name) && primary[name] != inputs_for_role(server.inputs(), "replica").parameters[name])
      co_return primary[name];
  }
  const Layout& layout = server.settings().layout;
  if (data_dir_major(layout.data_dir) != 0 && os::target_exists(layout.ha_conf())) {
    net::ProcessSpec spec;
    spec.argv = {server.install().program("postgres"), "-D", layout.data_dir, "-C", name, "-c",
                 "config_file=" + layout.ha_conf()};
    spec.env = {{"LC_ALL", "C"}};
    auto ran = co_await net::run_process(server.loop(), std::move(spec), server.loop().after(5s));
    if (ran && ran->status.success()) co_return std::string(trim(ran->output));
  }
  auto given = server.inputs().parameters.find(name);
  if (given == server.inputs().parameters.end()) co_return std::nullopt;
  co_return given->second;
}

net::ProcessSpec shell(const Layout& layout, std::string command) {
  net::ProcessSpec spec;
  spec.argv = {"/bin/sh", "-c", std::move(command)};
  spec.cwd = data_dir_major(layout.data_dir) != 0 ? layout.data_dir
                                                  : layout.state_dir;  // archive commands may use relative paths
  return spec;
}

// Uses restore_command; without one, returns false. `ours`: the file that the archived one must equal, or empty.
Task<bool> archive_has(Server& server, std::string name, std::string ours) {
  const Layout& layout = server.settings().layout;
  std::string command;
  const FileInputs inputs = inputs_for_role(server.inputs(), "replica");
  for (const auto* settings : {&inputs.parameters, &inputs.recovery}) {
    if (auto given = settings->find("restore_command"); given != settings->end()) command = given->second;
  }
  if (command.empty()) co_return false;
  const std::string copy = layout.in_state("restored");
  ::unlink(copy.c_str());
  auto ran = co_await net::run_process(server.loop(), shell(layout, fill_command(command, copy, name)),
                                       server.loop().after(10min));
  bool same = false;
  if (ran && ran->status.success()) {
    std::function<Result<bool>()> compare = [copy, ours, name]() -> Result<bool> {
      // A stub is archived only for an abandoned timeline, whose file only has to exist.
      if (name.ends_with(".history") && (is_history_stub(copy) || is_history_stub(ours))) return true;
      return ours.empty() ? os::target_exists(copy) : same_content(copy, ours);
    };
    auto compared = co_await server.loop().offload(compare);
    same = compared.value_or(false);
  }
  ::unlink(copy.c_str());
  co_return same;
}

struct GapCheck {
  uint32_t timeline = 1;  // at the last poll
  bool done = true;       // nothing is missing any more
  int searches = 0;
};

Task<bool> queue_copies(Server& server, std::vector<std::string> names) {
  std::function<Result<void>()> copy = [layout = server.settings().layout, names] {
    return set_copies_aside(layout, names);
  };
  const auto copied = co_await server.loop().offload(copy);
  if (!copied) log::error(kLog, "{}", copied.error().text);
  co_return copied.has_value();
}

// The archive must have the file of `timeline`, or a stub would be its latest history.
Task<bool> fill_history_gaps(Server& server, uint32_t timeline) {
  const Layout& layout = server.settings().layout;
  // For pgdba's own backups, backup/job_archive.cpp archives the ancestors that the backups need.
  const bool ours = wire::is_our_command((co_await ask_setting(server, "archive_command")).value_or(""));
  std::function<Result<std::vector<std::string>>()> list = [layout, timeline, ours] {
    return earlier_history_files(layout, timeline, !ours);
  };
  const auto names = co_await server.loop().offload(list);
  if (!names) co_return false;
  std::vector<std::string> missing;
  for (const std::string& name : *names) {
    const bool present = co_await archive_has(server, name, "");
    if (!present) missing.push_back(name);
  }
  if (missing.empty()) co_return true;
  const bool still_responds = co_await archive_has(server, history_file_name(timeline), "");
  if (!still_responds) co_return false;
  co_return co_await queue_copies(server, missing);
}

// `segments` are ordered from the newest. Each timeline had its own primary, so each can end with a gap. Returns
// nullopt if the archive has not shown a segment of the oldest timeline.
Task<std::optional<bool>> fill_segment_gap(Server& server, std::vector<std::string> segments) {
  std::vector<std::string> missing;
  size_t confirmed = 0;  // so many of them follow an archived segment
  std::string complete_timeline;
  for (const std::string& name : segments) {
    if (name.substr(0, 8) == complete_timeline) continue;
    const bool present = co_await archive_has(server, name, "");
    if (present) {
      complete_timeline = name.substr(0, 8);
      confirmed = missing.size();
    } else {
      missing.push_back(name);
    }
  }
  const std::optional<bool> verified = confirmed == missing.size() ? std::optional(true) : std::nullopt;
  missing.resize(confirmed);
  if (missing.empty()) co_return verified;
  log::warning(kLog, "the previous primary did not archive {} to {}; this agent will archive them", missing.back(),
               missing.front());
  const bool queued = co_await queue_copies(server, missing);
  co_return queued ? verified : std::optional(false);
}

// Another member's file of the same name blocks a command that refuses to overwrite. False: one is still queued.
Task<bool> skip_archived_partial_files(Server& server) {
  const Layout& layout = server.settings().layout;
  std::function<Result<std::vector<std::string>>()> list = [layout] {
    return os::list_folder(layout.in_data("pg_wal/archive_status"));
  };
  const auto marks = co_await server.loop().offload(list);
  if (!marks) co_return false;
  for (const std::string& mark : *marks) {
    if (!mark.ends_with(".partial.ready")) continue;
    const std::string name = mark.substr(0, mark.rfind('.'));
    const bool present = co_await archive_has(server, name, "");
    if (!present) co_return false;
    std::function<Result<bool>()> skip = [layout, name] { return skip_partial_file(layout, name); };
    const auto skipped = co_await server.loop().offload(skip);
    if (skipped.value_or(false)) log::info(kLog, "skipped {}, which the archive has from another member", name);
  }
  co_return true;
}

// Archives the WAL that a failed primary had not archived (archive_gap.h).
Task<void> fill_gap(Server& server, GapCheck& check) {
  const Layout& layout = server.settings().layout;
  if (!living_postmaster(layout)) co_return;
  auto control = co_await read_control(server.loop(), server.install(), layout.data_dir, server.loop().after(5s));
  if (!control || control->file.state != model::ControlState::in_production) co_return;
  auto timeline = std::make_shared<uint32_t>(0);
  std::function<Result<std::vector<std::string>>()> look =
      [layout, timeline, size = control->segment_size]() -> Result<std::vector<std::string>> {
    return segments_before_fork(layout, size, *timeline);
  };
  auto segments = co_await server.loop().offload(look);
  if (!segments) co_return;
  if (*timeline != check.timeline) {
    check = {*timeline, *timeline == 1};
    co_return;
  }
  if (!check.done) check.done = (co_await ask_setting(server, "archive_mode")).value_or("off") == "off";
  if (check.done) co_return;
  // restore_command fails alike for a missing file and in an outage. This file tells them apart.
  const bool responds = co_await archive_has(server, history_file_name(*timeline), "");
  if (check.searches > 0 && !responds) co_return;
  ++check.searches;
  const bool unblocked = co_await skip_archived_partial_files(server);
  const std::optional<bool> has_segments = co_await fill_segment_gap(server, *segments);
  if (!responds) co_return;
  const bool has_histories = co_await fill_history_gaps(server, *timeline);
  check.done = unblocked && has_histories && has_segments.value_or(check.searches >= kGapSearches);
  if (check.done && !has_segments)
    log::info(kLog, "the archive lacks {} and is assumed to begin after it", segments->back());
}

}  // namespace

// Call before a former primary starts as a standby or a job modifies its WAL. Otherwise archive_mode=on would lose the
// segments marked .ready. With archive_mode=always, a standby archives like a primary.
Task<Result<void>> Server::keep_unarchived(NextUse next, BootTime deadline) {
  const Layout layout = settings_.layout;
  if (next == NextUse::written) {
    std::function<Result<void>()> back = [layout] { return put_wal_back(layout); };
    if (auto done = co_await on_files(back); !done) co_return done;
  }
  auto names = std::make_shared<std::vector<std::string>>();
  std::function<Result<void>()> look = [layout]() -> Result<void> {
    // A bootstrap that never acquired the lock may have used the same timeline number as the one that did.
    const bool never_led = os::target_exists(layout.initdb_mark()) && !os::target_exists(layout.timelines_file());
    return !never_led && has_ready_wal(layout) ? Result<void>{} : fail(Errc::not_found, "");
  };
  if (auto there = co_await on_files(look); !there) co_return Result<void>{};
  const std::string mode = (co_await ask_setting(*this, "archive_mode")).value_or("on");
  if (mode == "off" || (mode == "always" && next == NextUse::read)) co_return Result<void>{};
  std::function<Result<void>()> set_aside = [layout, next, names]() -> Result<void> {
    auto done = set_wal_aside(layout, next);
    if (!done) return std::unexpected(done.error());
    *names = std::move(*done);
    return {};
  };
  auto done = co_await net::with_deadline(loop_, on_files(set_aside), deadline);
  if (!names->empty())
    log::info(kLog, "saved {} files for archiving by this agent, from {} to {}", names->size(), names->front(),
              names->back());
  if (on_set_aside) on_set_aside();
  if (!done) co_return std::unexpected(std::move(done.error()).context("while saving unarchived WAL"));
  co_return Result<void>{};
}

Archiver::Archiver(Server& server) : server_(server), due_(server.loop()) {
  server.on_set_aside = [this] { due_.notify(); };
}

Task<void> Archiver::archive_demoted_wal() {
  const std::optional<model::Position> end = demoted_at_;
  if (!end) co_return;
  net::Loop& loop = server_.loop();
  const Layout layout = server_.settings().layout;
  const std::string mode = (co_await ask_setting(server_, "archive_mode")).value_or("off");
  const std::string command = (co_await ask_setting(server_, "archive_command")).value_or("");
  if (mode == "off" || command.empty()) co_return;
  const auto control = co_await read_control(loop, server_.install(), layout.data_dir, loop.after(5s));
  if (!control) co_return;  // the start reports it
  auto name = std::make_shared<std::string>();
  std::function<Result<void>()> set_aside = [layout, control = *control, end = *end, name]() -> Result<void> {
    auto last = set_last_segment_aside(layout, control, end);
    if (!last) return std::unexpected(last.error());
    *name = std::move(*last);
    // The earlier segments must be in the queue as well, so that they are archived first.
    return name->empty() ? Result<void>() : set_wal_aside(layout, NextUse::read).transform([](const auto&) {});
  };
  const auto done = co_await server_.on_files(set_aside);
  due_.notify();
  if (!done) log::error(kLog, "could not save the last WAL segment of the demotion: {}", done.error().text);
  if (!done || name->empty() || !server_.inputs().standby_cluster.conn_urls.empty()) co_return;
  log::info(kLog, "archiving {}, the last segment before the demotion", *name);
  std::function<Result<bool>()> is_queued = [layout, name]() -> Result<bool> {
    return std::ranges::count(unarchived(layout), *name) > 0;
  };
  for (const BootTime deadline = loop.after(kDemotedWal); loop.now() < deadline && !refused_.contains(*name);) {
    const auto queued = co_await loop.offload(is_queued);
    if (!queued.value_or(true)) co_return;
    co_await loop.sleep_for(20ms);
  }
  log::warning(kLog, "{} is not archived yet; do not promote the other cluster before it is", *name);
  if (standing_.problem.empty()) standing_.problem = "archive_command is slow";
}

// A command started by an earlier agent may still be running, and two commands would write the same archive file.
Task<void> Archiver::wait_for_the_last_agents() {
  auto text = os::read_data_file(last_child(server_.settings().layout), 256);
  if (!text) co_return;
  const std::vector<std::string> words = split(trim(*text), ' ');
  if (words.size() != 2) co_return;
  auto process = net::ProcessWatch::open(server_.loop(), static_cast<pid_t>(parse_int(words[0]).value_or(0)),
                                         static_cast<uint64_t>(parse_int(words[1]).value_or(0)));
  if (process) (void)co_await (*process)->exited(server_.loop().after(kOneCommand));
}

// The shell takes the mark away itself, so that a success counts whatever has become of this agent meanwhile.
Task<Result<void>> Archiver::run_command(std::string name, std::string command) {
  const Layout& layout = server_.settings().layout;
  const std::string path = unarchived_directory(layout) + "/" + name;
  const std::string mark = unarchived_directory(layout) + "/archive_status/" + name;
  // Into a file: a pipe would end with this agent, and the command with its next word.
  net::ProcessSpec spec =
      shell(layout, fmt::format("( {}\n) && mv '{}.ready' '{}.done'", fill_command(command, path, name), mark, mark));
  spec.output = net::ProcessSpec::Output::append;
  spec.append_to = last_words(layout);
  ::unlink(spec.append_to.c_str());
  auto child = net::Process::start(server_.loop(), std::move(spec));
  if (!child) co_return std::unexpected(child.error());
  (*child)->detach();
  (void)os::write_durably(last_child(layout), fmt::format("{} {}\n", (*child)->pid(), (*child)->start_time()));
  auto ended = co_await (*child)->wait(server_.loop().after(kOneCommand));
  if (!ended) {
    (void)(*child)->kill_group(SIGKILL);
    co_return std::unexpected(ended.error());
  }
  if (ended->success()) co_return Result<void>{};
  const std::string words = os::read_data_file(last_words(layout)).value_or("");
  const std::string_view said = trim(words);
  co_return fail(Errc::invalid,
                 fmt::format("archive_command {} for {}{}{}", ended->describe(), name, said.empty() ? "" : ": ",
                             said.substr(said.size() > 300 ? said.size() - 300 : 0)));
}

// A command that refuses to overwrite fails for a file that PostgreSQL has archived just before it was killed.
Task<bool> Archiver::is_archived(std::string name) {
  // Two members that were promoted in the same segment have different .partial files. Recovery reads neither.
  const std::string ours =
      name.ends_with(".partial") ? "" : unarchived_directory(server_.settings().layout) + "/" + name;
  co_return co_await archive_has(server_, name, ours);
}

Task<Result<void>> Archiver::archive(std::string name) {
  const std::string command = (co_await ask_setting(server_, "archive_command")).value_or("");
  Result<void> done;
  if (command.empty() || command == "(disabled)") {
    const std::string library = (co_await ask_setting(server_, "archive_library")).value_or("");
    done = fail(Errc::invalid, library.empty() ? "archive_command is empty"
                                               : fmt::format("only PostgreSQL can run archive_library = {}", library));
  } else {
    done = co_await run_command(name, command);
    if (!done && co_await is_archived(name)) done = {};
  }
  if (!done) co_return done;
  std::function<Result<void>()> forget = [layout = server_.settings().layout, name] {
    return forget_unarchived(layout, name);
  };
  co_return co_await server_.on_files(forget);
}

void Archiver::give_up_old(const std::vector<std::string>& names) {
  const Layout& layout = server_.settings().layout;
  for (const std::string& name : names) {
    if (name.ends_with(".history")) continue;  // small, and no recovery reaches its timeline without it
    struct stat mark{};
    if (::stat(fmt::format("{}/archive_status/{}.ready", unarchived_directory(layout), name).c_str(), &mark) != 0)
      continue;
    if (std::time(nullptr) - mark.st_mtime < std::chrono::duration_cast<std::chrono::seconds>(kKept).count()) continue;
    log::error(kLog,
               "gave up archiving after {} days; {} is missing from the archive unless it was archived by other means",
               kKept / 24h, name);
    (void)forget_unarchived(layout, name);
  }
}

// True: there is some progress.
Task<bool> Archiver::one_round(std::vector<std::string> names) {
  std::ranges::stable_sort(names, {}, [&](const std::string& name) { return refused_.contains(name); });
  bool progress = false;
  int refusals = 0;
  for (const std::string& name : names) {
    auto done = co_await archive(name);
    if (done) {
      log::info(kLog, "archived {}", name);
      refused_.erase(name);
      --standing_.waiting;
      progress = true;
      refusals = 0;
      continue;
    }
    if (standing_.problem != done.error().text) log::warning(kLog, "{}", done.error().text);
    standing_.problem = done.error().text;
    refused_.insert(name);
    if (++refusals == kRefusalsInARow) break;
  }
  co_return progress;
}

Task<void> Archiver::run() {
  Duration pause = kFirstPause;
  GapCheck gap;
  co_await wait_for_the_last_agents();
  for (;;) {
    auto names = std::make_shared<std::vector<std::string>>();
    std::function<Result<void>()> look = [layout = server_.settings().layout, names]() -> Result<void> {
      forget_what_is_done(layout);
      *names = unarchived(layout);
      return {};
    };
    (void)co_await server_.loop().offload(look);
    standing_.waiting = static_cast<int>(names->size());
    if (names->empty()) {
      standing_.problem.clear();
      refused_.clear();
      if (!co_await due_.wait_for(kGapCheck)) co_await fill_gap(server_, gap);
      continue;
    }
    const bool progress = co_await one_round(*names);
    give_up_old(*names);
    pause = progress ? kFirstPause : std::min(pause * 2, kLongestPause);
    if (standing_.waiting > 0) (void)co_await due_.wait_for(pause);
  }
}

}  // namespace pgdba::pg
