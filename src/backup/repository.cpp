#include "backup/repository.h"

#include <arpa/inet.h>
#include <fmt/format.h>

#include <algorithm>
#include <random>

#include "backup/pgbackrest_version.h"
#include "backup/tablespace_guard.h"
#include "base/text.h"
#include "os/files.h"
#include "os/packages.h"

namespace pgdba::backup {

namespace {

using Options = std::vector<std::pair<std::string_view, std::string>>;

constexpr size_t kWordLength = 8;

std::string s3_endpoint(const wire::BackupPlan& plan) {
  if (!plan.endpoint.empty()) return plan.endpoint;
  return fmt::format("s3.{}.amazonaws.com{}", plan.region, plan.region.starts_with("cn-") ? ".cn" : "");
}

std::string s3_uri_style(const wire::BackupPlan& plan, const std::string& bucket) {
  if (!plan.uri_style.empty()) return plan.uri_style;
  // Amazon's wildcard certificate does not cover a bucket name with dots.
  return plan.endpoint.empty() && bucket.find('.') == std::string::npos ? "host" : "path";
}

// BUCKET.ENDPOINT is not a valid host name for these endpoints.
bool is_address_endpoint(const std::string& endpoint) {
  const std::string host = endpoint.substr(0, endpoint.find(':'));
  in_addr address{};
  return endpoint.starts_with('[') || host == "localhost" || ::inet_pton(AF_INET, host.c_str(), &address) == 1;
}

Options place_of(const Repository& repository) {
  const wire::BackupPlan& plan = repository.plan;
  if (!plan.in_s3()) return {{"repo1-path", plan.repo}};
  const std::string rest = plan.repo.substr(plan.repo.find("//") + 2);
  const size_t slash = rest.find('/');
  const std::string bucket = rest.substr(0, slash);
  Options out = {{"repo1-type", "s3"},
                 {"repo1-s3-bucket", bucket},
                 {"repo1-path", slash == std::string::npos ? "/" : rest.substr(slash)},
                 {"repo1-s3-region", plan.region},
                 {"repo1-s3-endpoint", s3_endpoint(plan)},
                 {"repo1-s3-uri-style", s3_uri_style(plan, bucket)}};
  if (plan.instance_role) {
    out.emplace_back("repo1-s3-key-type", "auto");
  } else {
    out.emplace_back("repo1-s3-key", repository.keys.s3_key.reveal());
    out.emplace_back("repo1-s3-key-secret", repository.keys.s3_secret.reveal());
  }
  if (!repository.keys.store_ca.empty()) out.emplace_back("repo1-storage-ca-file", repository.work + "/store.crt");
  return out;
}

std::string advice_for(const wire::BackupPlan& plan, std::string_view error) {
  if (error.find("archive_mode must be enabled") != std::string_view::npos) return " (run pgdba backup enable again)";
  if (!plan.in_s3()) return {};
  if (error.find("unable to verify certificate") != std::string_view::npos)
    return " (a store with a private CA needs --store-ca)";
  // Only the status is known: the first request is a HEAD, whose response has no body.
  if (error.find("HTTP request failed with 403") != std::string_view::npos)
    return fmt::format(" (check {}, the permissions on the bucket, --region and the clock)",
                       plan.instance_role ? "the instance role" : "the access key and the secret key");
  // Amazon redirects a request to the endpoint of another region, and rejects a signature that names the wrong one.
  if (error.find("HTTP request failed with 301") != std::string_view::npos ||
      error.find("HTTP request failed with 400") != std::string_view::npos)
    return fmt::format(" (check that the bucket is in region {}; --region selects another one)", plan.region);
  if (error.find("HTTP request failed with 404") != std::string_view::npos) return " (check that the bucket exists)";
  return {};
}

Result<std::string> run_pgbackrest(Runner& runner, const Repository& repository,
                                   const std::vector<std::string>& arguments, TimeLimits limits,
                                   const Runner::Progress& progress, const std::string& time_zone, Capture capture) {
  std::vector<std::string> argv = {"pgbackrest", "--config=" + repository.settings_file()};
  if (!repository.plan.stanza.empty()) argv.push_back("--stanza=" + repository.plan.stanza);
  // pgdba reports damaged backups itself, and a restore with some invalid pages is better than none.
  const bool checks_pages = !arguments.empty() && (arguments.back() == "restore" || arguments.back() == "expire");
  if (checks_pages && stops_at_invalid_pages(ask_pgbackrest_version(runner)))
    argv.emplace_back("--no-checksum-page-error");
  argv.insert(argv.end(), arguments.begin(), arguments.end());
  std::vector<std::pair<std::string, std::string>> environment = {{"PGPASSFILE", repository.passfile()}};
  if (!time_zone.empty()) environment.emplace_back("TZ", time_zone);
  auto said = runner.run(std::move(argv), limits, std::move(environment), progress, capture);
  if (!said && said.error().code == Errc::not_found)
    return fail(Errc::unavailable, "pgbackrest is required for backups but is not installed: " +
                                       os::install_hint(os::Package::pgbackrest));
  if (!said) said.error().text += advice_for(repository.plan, said.error().text);
  return said;
}

}  // namespace

Result<Repository> read_repository(const std::string& work) {
  auto copy = os::read_file(plan_file(work)).and_then(wire::parse_json_value);
  if (!copy) return std::unexpected(copy.error());
  const auto plan = wire::parse_backup_plan(*copy);
  if (!plan) return fail(Errc::invalid, plan_file(work) + " does not specify a repository");
  auto keys = os::read_file(keys_file(work, plan->keys)).and_then(wire::decode_text<Keys>);
  if (!keys) return std::unexpected(keys.error());
  return Repository{*plan, *keys, work};
}

// There is no archive-push-queue-max, with which pgBackRest would also discard history files. The agent limits the
// queue (pg/archive/archive_queue.h).
Result<std::string> settings_text(const Repository& repository) {
  const wire::BackupPlan& plan = repository.plan;
  Options options = place_of(repository);
  if (!repository.keys.cipher.empty()) {
    options.insert(options.end(),
                   {{"repo1-cipher-type", "aes-256-cbc"}, {"repo1-cipher-pass", repository.keys.cipher.reveal()}});
  }
  options.insert(options.end(), {{"repo1-retention-full", std::to_string(plan.keep)},
                                 {"repo1-bundle", "y"},
                                 {"compress-type", "zst"},
                                 {"start-fast", "y"},
                                 {"process-max", "2"},
                                 {"io-timeout", "10"},  // a standby that is behind waits for the answer
                                 {"tcp-keep-alive-idle", "10"},
                                 {"tcp-keep-alive-interval", "5"},
                                 {"tcp-keep-alive-count", "4"},
                                 {"lock-path", repository.work + "/lock"},
                                 {"log-path", repository.work + "/log"},
                                 {"spool-path", repository.work + "/spool"},
                                 {"log-level-file", "off"},
                                 {"log-level-console", "warn"}});
  std::string out = "# Written by pgdba, and again with each `pgdba backup enable`.\n[global]\n";
  for (const auto& [name, value] : options) {
    if (value.empty() || value.find_first_of("\r\n") != std::string::npos)
      return fail(Errc::invalid, fmt::format("{} is empty or has a line break", name));
    out += fmt::format("{}={}\n", name, value);
  }
  return out + "\n[global:backup]\nio-timeout=60\n\n[global:restore]\nio-timeout=60\n";
}

Result<void> write_settings(const Repository& repository) {
  if (auto made = os::make_private_folder(repository.work); !made) return made;
  auto text = settings_text(repository);
  if (!text) return std::unexpected(text.error());
  if (!repository.keys.store_ca.empty()) {
    if (auto written = os::write_atomic(repository.work + "/store.crt", repository.keys.store_ca); !written)
      return written;
  }
  return os::write_atomic(repository.settings_file(), *text);
}

Result<void> detect_uri_style(Runner& runner, Repository& repository) {
  wire::BackupPlan& plan = repository.plan;
  if (!plan.in_s3() || !plan.uri_style.empty() || plan.endpoint.empty() || is_address_endpoint(plan.endpoint))
    return {};
  std::string errors;
  for (const char* style : {"path", "host"}) {
    Repository trial = repository;
    trial.plan.uri_style = style;
    trial.plan.stanza.clear();
    const auto listed = write_settings(trial).and_then([&] { return ask_pgbackrest(runner, trial, {"repo-ls"}); });
    if (listed) {
      plan.uri_style = style;
      return {};
    }
    errors += fmt::format("; with --uri-style {}: {}", style, listed.error().text);
  }
  return fail(Errc::unavailable, fmt::format("could not list {} at {}{}", plan.repo, plan.endpoint, errors));
}

std::string restore_command(const std::string& stanza) {
  // PostgreSQL exits if this command is not found, so every failure is reported as a file missing from the archive.
  return fmt::format(
      R"(case "%p" in pg_wal/*) test -e "$PWD.pgdba/backup/behind";; esac && {} archive-get %f "%p" || exit 1)",
      wire::pgbackrest_command(stanza));
}

std::string random_word() {
  return fmt::format("{:0{}x}", std::random_device()(), kWordLength);
}

std::string new_stanza(const std::string& cluster) {
  std::string out = cluster;
  std::ranges::replace_if(out, [](unsigned char c) { return std::isalnum(c) == 0 && c != '-'; }, '_');
  return out + "-" + random_word();
}

std::string cluster_of(const std::string& stanza) {
  const size_t dash = stanza.find_last_not_of("0123456789abcdef");
  return dash != std::string::npos && stanza[dash] == '-' && dash + 1 + kWordLength == stanza.size()
             ? stanza.substr(0, dash)
             : stanza;
}

Result<std::string> pgbackrest(Runner& runner, const Repository& repository, const std::vector<std::string>& arguments,
                               TimeLimits limits, const Runner::Progress& progress, const std::string& time_zone) {
  return run_pgbackrest(runner, repository, arguments, limits, progress, time_zone, Capture::all);
}

Result<std::string> ask_pgbackrest(Runner& runner, const Repository& repository, std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), {"--log-level-console=off", "--log-level-stderr=error"});
  return run_pgbackrest(runner, repository, arguments, kQuestion, {}, {}, Capture::standard_output);
}

Result<void> create_stanza(Runner& runner, const Repository& repository, const std::string& data_dir) {
  return ask_pgbackrest(runner, repository, {"--pg1-path=" + data_dir, "--no-online", "stanza-create"})
      .transform([](const std::string&) {});
}

ScratchDirectory::ScratchDirectory(std::string directory) : path(std::move(directory)) {
  remove_restored_tree(path);
}
ScratchDirectory::~ScratchDirectory() {
  remove_restored_tree(path);
}

}  // namespace pgdba::backup
