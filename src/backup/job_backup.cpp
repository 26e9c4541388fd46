// The leader's jobs. It reads a backup from a replica where one streams: directly on the same machine, else through
// pgBackRest's TLS server there.
#include <fmt/format.h>

#include <algorithm>

#include "backup/job.h"
#include "backup/label_zone.h"
#include "base/text.h"
#include "net/certificates.h"

namespace pgdba::backup {

namespace {

using Arguments = std::vector<std::string>;

constexpr Duration kFullEach =
    7 * 24h - 1h;  // in between only what has changed; the hour keeps a nightly one on its weekday
constexpr Duration kServing = 90 * 24h;  // the agent starts it again, with a new certificate
constexpr const char* kClientName = "pgdba-backup";

bool is_loopback(const std::string& host) {
  return host == "localhost" || host == "::1" || host.starts_with("127.");
}

// A key, its certificate for `name` and the authority's, as the options that begin with `prefix`.
Result<Arguments> certify(const Job& job, const Keys& keys, const std::string& name, const std::string& prefix) {
  auto pair = net::make_key_pair();
  if (!pair) return std::unexpected(pair.error());
  const bool is_address =
      name.find(':') != std::string::npos || name.find_first_not_of("0123456789.") == std::string::npos;
  auto certificate =
      net::sign_server({keys.authority_key, keys.authority}, pair->public_key, name, is_address ? name : "127.0.0.1");
  if (!certificate) return std::unexpected(certificate.error());
  if (auto made = os::make_private_folder(job.scratch.path); !made) return std::unexpected(made.error());
  Arguments out;
  for (const auto& [kind, text] :
       {std::pair{"ca", keys.authority}, {"cert", *certificate}, {"key", pair->private_key.reveal()}}) {
    const std::string file = fmt::format("{}/{}.pem", job.scratch.path, kind);
    if (auto written = os::write_atomic(file, text); !written) return std::unexpected(written.error());
    out.push_back(fmt::format("{}-{}-file={}", prefix, kind, file));
  }
  return out;
}

Result<void> write_passfile(const Job& job, const Repository& repository) {
  const std::string line = pg::passfile_line({"any", 1}, job.superuser);
  // For every host and port, since pgBackRest connects to a replica's socket as well.
  return os::write_atomic(repository.passfile(),
                          line.empty() ? "" : "*:*" + line.substr(line.find(':', line.find(':') + 1)));
}

Arguments server_options(const Job& job, int number, std::string_view data_dir, const pg::HostPort& socket) {
  return {fmt::format("--pg{}-path={}", number, data_dir), fmt::format("--pg{}-socket-path={}", number, socket.host),
          fmt::format("--pg{}-port={}", number, socket.port),
          fmt::format("--pg{}-user={}", number, job.superuser.user)};
}

Result<Arguments> replica_options(Job& job, const Repository& repository, const std::string& conn_url) {
  const auto at = pg::parse_conn_url(conn_url);
  if (!at) return std::unexpected(at.error());
  auto rows =
      job.ask(*at,
              "SELECT current_setting('data_directory') AS data, current_setting('port') AS port, "
              "split_part(current_setting('unix_socket_directories'), ',', 1) AS socket FROM pg_stat_wal_receiver "
              "WHERE status = 'streaming' AND current_setting('recovery_min_apply_delay') = '0'",
              3s);
  if (!rows) return std::unexpected(rows.error());
  if (rows->empty()) return fail(Errc::unavailable, "it is not streaming, or is a delayed replica");
  const std::string data(rows->text(0, "data").value_or(""));
  Arguments out = server_options(
      job, 2, data,
      {std::string(rows->text(0, "socket").value_or("")), static_cast<uint16_t>(rows->integer(0, "port").value_or(0))});
  out.emplace_back("--backup-standby");
  if (is_loopback(at->host)) return out;
  if (!job.runner.run({"pgbackrest", "--config=/dev/null", "--io-timeout=2", "server-ping", at->host}, 10s))
    return fail(Errc::unavailable, fmt::format("no response on port {}", kServerPort));
  auto tls = certify(job, repository.keys, kClientName, "--pg2-host");
  if (!tls) return tls;
  out.insert(out.end(), tls->begin(), tls->end());
  out.insert(out.end(), {"--pg2-host=" + at->host, "--pg2-host-type=tls",
                         fmt::format("--pg2-host-config={}.pgdba/backup/pgbackrest.conf", data)});
  return out;
}

// The last backup of one run, and the first damaged one.
struct BackupRun {
  Catalog catalog;
  std::string source;  // the member that was read; empty until a backup is complete
  std::optional<jobs::Damage> damage;

  [[nodiscard]] bool newest_damaged() const {
    return !catalog.stanza.backups.empty() && catalog.stanza.backups.back().damaged;
  }
};

Result<void> copy_from(Job& job, const Repository& repository, const std::string& member, Arguments arguments,
                       BackupRun& run) {
  const Arguments leader = server_options(job, 1, job.layout.data_dir, job.socket());
  arguments.insert(arguments.end(), leader.begin(), leader.end());
  // Compares checksums instead of timestamps, so that a damaged file is copied again if this member's differs.
  if (run.newest_damaged()) arguments.emplace_back("--delta");
  // After a manual restore, a clone marker in the backup would make the agent treat the data as a clone.
  arguments.insert(arguments.end(),
                   {"--exclude=pgdba.novote", "--no-expire-auto", "--log-level-console=detail", "backup"});
  // The catalog would lack the label of an interrupted backup.
  const auto labels = list_repository(job.runner, repository, "backup/" + repository.plan.stanza);
  if (!labels) return std::unexpected(labels.error());
  const auto copied = pgbackrest(job.runner, repository, arguments, kLongWork, say_percent(say, "copied"),
                                 label_time_zone(*labels, job.runner.loop().wall_now()));
  auto catalog = copied.and_then([&](const std::string&) { return ask_catalog(job.runner, repository); });
  if (!catalog) return std::unexpected(catalog.error());
  run.catalog = std::move(*catalog);
  run.source = member;
  if (!run.newest_damaged()) return {};
  const std::string& label = run.catalog.stanza.backups.back().label;
  say(fmt::format("{} is damaged: {} has pages with invalid checksums", label, member));
  if (!run.damage) run.damage = jobs::Damage{label, member};
  return {};
}

// Reads one member after the other until a backup is undamaged. The leader is the last.
Result<void> copy_database(Job& job, const Repository& repository, bool full, BackupRun& run) {
  const std::string type = full ? "--type=full" : "--type=incr";
  for (const jobs::OtherMember& other : job.member.others) {
    auto options = replica_options(job, repository, other.conn_url);
    if (options) options->push_back(type);
    const auto done =
        options.and_then([&](const Arguments& given) { return copy_from(job, repository, other.name, given, run); });
    if (done && !run.newest_damaged()) return {};
    if (done) continue;
    say(fmt::format("could not back up from {}: {}", other.name, done.error().text));
    if (options) break;
  }
  return copy_from(job, repository, job.member.name, {type}, run);
}

Result<void> expire_backups(Job& job, const Repository& repository, const Catalog& catalog) {
  const auto retention = full_backups_to_retain(catalog.stanza.backups, repository.plan.keep);
  if (!retention) return {};
  const auto done =
      pgbackrest(job.runner, repository, {fmt::format("--repo1-retention-full={}", *retention), "expire"}, kLongWork);
  if (done) return {};
  return fail(Errc::invalid, "the backup is complete, but older backups could not be expired: " + done.error().text);
}

// The content of damage_file().
struct DamageNote {
  std::string newest, source;  // the last backup of the run, and the member that was read for it
  jobs::Damage damage;
};
BOOST_DESCRIBE_STRUCT(DamageNote, (), (newest, source, damage))

std::string damage_file(const Job& job, const std::string& stanza) {
  return job.work() + "/damage." + stanza;
}

// The damage that the latest run found, as in BackupRun. Only the member that ran it knows which member was read.
std::optional<jobs::Damage> latest_damage(const Job& job, const Stanza& stanza) {
  if (stanza.backups.empty()) return {};
  const Backup& newest = stanza.backups.back();
  const auto noted = os::read_file(damage_file(job, stanza.name)).and_then(wire::decode_text<DamageNote>);
  const bool current = noted && noted->newest == newest.label;
  if (!newest.damaged) return current ? std::optional(noted->damage) : std::nullopt;
  return jobs::Damage{newest.label, current ? noted->source : ""};
}

}  // namespace

Result<jobs::BackupTaken> backup_job(Job& job, const jobs::TakeBackup& order) {
  const auto turn = job.turn("backup", kLongWork);
  if (!turn) return std::unexpected(turn.error());
  auto repository = job.repository();
  if (!repository) return std::unexpected(repository.error());
  auto before = ask_catalog(job.runner, *repository);
  if (!before) return std::unexpected(before.error());
  if (auto written = write_passfile(job, *repository); !written) return std::unexpected(written.error());
  const auto recorded = record_stanza_job(job, {});
  wait_for_archive_command(job, repository->plan.stanza);
  const auto recent = [now = job.runner.loop().wall_now()](const Backup& b) {
    return b.type == "full" && now - b.start < kFullEach;
  };
  const bool full = order.full || std::ranges::none_of(before->stanza.backups, recent);
  BackupRun run{std::move(*before), {}, {}};
  auto done = copy_database(job, *repository, full, run);
  if (done && run.damage) {
    const DamageNote note{run.catalog.stanza.backups.back().label, run.source, *run.damage};
    done = os::write_atomic(damage_file(job, repository->plan.stanza), wire::format_json_value(wire::encode(note)));
  }
  if (done) done = expire_backups(job, *repository, run.catalog);
  if (!done) return std::unexpected(done.error());
  if (!recorded)
    return fail(Errc::invalid, "the backup is complete, but its stanza could not be recorded as the current one: " +
                                   recorded.error().text);
  return ask_catalog(job.runner, *repository).transform([&](const Catalog& after) {
    return jobs::BackupTaken{listing_of(after), run.source, run.damage};
  });
}

Result<void> serve_job(Job& job, const jobs::Serve& /*order*/) {
  const std::string host = job.member.host;
  if (is_loopback(host)) return {};
  auto repository = job.repository();
  if (!repository) return std::unexpected(repository.error());
  if (auto written = write_passfile(job, *repository); !written) return std::unexpected(written.error());
  auto arguments = certify(job, repository->keys, host, "--tls-server");
  if (!arguments) return std::unexpected(arguments.error());
  arguments->insert(
      arguments->end(),
      {"--tls-server-address=" + host, fmt::format("--tls-server-auth={}={}", kClientName, repository->plan.stanza),
       "--io-timeout=60", "--log-level-console=off", "--log-level-stderr=error", "server"});
  repository->plan.stanza.clear();  // that command takes none
  const auto ended = pgbackrest(job.runner, *repository, *arguments, kServing);
  return fail(Errc::unavailable, ended ? "pgbackrest server was terminated" : ended.error().text);
}

Result<jobs::BackupFigures> survey_job(Job& job, const jobs::Survey& /*order*/) {
  auto catalog =
      job.repository().and_then([&](const Repository& repository) { return verify_archive(job, repository); });
  if (!catalog) return std::unexpected(catalog.error());
  jobs::BackupFigures out;
  if (const Backup* newest = newest_usable(catalog->stanza.backups)) {
    out.newest_backup = wire::epoch_seconds(newest->stop);
    out.newest_damaged = newest->damaged;
  }
  out.damage = latest_damage(job, catalog->stanza);
  out.newest_wal = catalog->newest_wal.transform(wire::epoch_seconds);
  out.gaps = std::ranges::count_if(catalog->spans, [](const Span& span) { return !span.missing.empty(); });
  out.bytes = catalog->stored;
  if (!catalog->spans.empty() && !catalog->spans.back().missing.empty()) out.missing = catalog->spans.back().missing;
  const auto drill =
      os::read_file(job.work() + "/drill." + catalog->stanza.name).and_then(wire::decode_text<jobs::DrillRecord>);
  if (drill) out.drill = *drill;
  return out;
}

}  // namespace pgdba::backup
