#include "ops/backup/backup_place.h"

#include <fmt/format.h>

#include <cstdlib>

#include "backup/recovery_target.h"
#include "base/human.h"
#include "base/text.h"
#include "deploy/common/cluster_file.h"
#include "deploy/supervisor/supervised.h"
#include "os/files.h"

namespace pgdba::ops {

namespace {

std::string first_of(std::initializer_list<std::string> values) {
  for (const std::string& value : values) {
    if (!value.empty()) return value;
  }
  return {};
}

std::string variable(const Deployment* deployment, const char* name) {
  if (const char* value = std::getenv(name)) return value;
  if (deployment == nullptr) return {};
  const auto values = deploy::read_key_values(deployment->backup_environment().env_file);
  const std::string value(trim(values ? deploy::value_of(*values, name) : ""));
  const bool quoted =
      value.size() >= 2 && value.front() == value.back() && (value.front() == '"' || value.front() == '\'');
  return quoted ? value.substr(1, value.size() - 2) : value;
}

Outcome<void> name_store(const Progress& progress, const RepositoryOptions& options, const Deployment* deployment,
                         backup::Repository& out) {
  const std::string endpoint =
      normalize_endpoint(first_of({options.endpoint, variable(deployment, "PGDBA_S3_ENDPOINT"), out.plan.endpoint}));
  if (endpoint.find('/') != std::string::npos)
    return give_up(Exit::usage, "--endpoint must be HOST or HOST:PORT; pgBackRest supports S3 over TLS only");
  const std::string style = first_of({options.uri_style, variable(deployment, "PGDBA_S3_URI_STYLE")});
  if (!style.empty() && style != "auto" && style != "host" && style != "path")
    return give_up(Exit::usage, "--uri-style must be auto, host or path");
  if (!style.empty() || endpoint != out.plan.endpoint) out.plan.uri_style = style == "auto" ? "" : style;
  const std::string credentials = first_of({options.credentials, variable(deployment, "PGDBA_S3_CREDENTIALS")});
  if (!credentials.empty() && credentials != "keys" && credentials != "instance-role")
    return give_up(Exit::usage, "--credentials must be keys or instance-role");
  if (!credentials.empty()) out.plan.instance_role = credentials == "instance-role";
  out.plan.endpoint = endpoint;
  out.plan.region = first_of({options.region, variable(deployment, "PGDBA_S3_REGION"), out.plan.region});
  if (!options.store_ca.empty()) {
    auto text = os::read_file(options.store_ca, size_t{64} << 10);
    if (!text) return give_up(Exit::usage, "--store-ca: " + text.error().text);
    out.keys.store_ca = std::move(*text);
  }
  if (out.plan.instance_role) {
    out.keys.s3_key = out.keys.s3_secret = {};
    return {};
  }
  for (const auto& [key, given, name, question] :
       {std::tuple{&out.keys.s3_key, &options.s3_key, "PGDBA_S3_KEY", "S3 access key: "},
        {&out.keys.s3_secret, &options.s3_secret, "PGDBA_S3_SECRET", "S3 secret key: "}}) {
    *key = Secret(first_of({given->reveal(), variable(deployment, name), key->reveal()}));
    if (key->empty()) *key = Secret(progress.ask(question, true).value_or(""));
    if (key->empty())
      return give_up(Exit::usage, "the S3 credentials are missing",
                     "the same command with PGDBA_S3_KEY and PGDBA_S3_SECRET in its environment, or with "
                     "--credentials instance-role");
  }
  return {};
}

}  // namespace

std::string normalize_endpoint(std::string endpoint) {
  if (endpoint.starts_with("https://")) endpoint.erase(0, endpoint.find("//") + 2);
  if (endpoint.ends_with('/')) endpoint.pop_back();
  return endpoint;
}

Outcome<std::string> normalize_repository(std::string repo, const Deployment* deployment) {
  if (repo.starts_with("s3://") && repo.size() > 5 && repo[5] != '/') {
    while (repo.ends_with('/')) repo.pop_back();
    return repo;
  }
  if (repo.empty() || repo.find("://") != std::string::npos)
    return give_up(Exit::usage, "--repo must be set to a directory or to s3://bucket/prefix",
                   "pgdba backup enable --repo /backup");
  auto resolved = deployment != nullptr ? deployment->resolve_repository(repo) : os::real_path(repo);
  if (!resolved) return resolved;
  repo = *resolved;
  if (auto problem = deploy::problem_with_root(repo))
    return give_up(Exit::refused, fmt::format("{} {}", repo, *problem), "another --repo DIR");
  return repo;
}

Outcome<backup::Repository> name_repository(const Progress& progress, const RepositoryOptions& options,
                                            const Deployment* deployment,
                                            const std::optional<backup::Repository>& known) {
  auto repo = normalize_repository(
      first_of({options.repo, variable(deployment, "PGDBA_BACKUP_REPO"), known ? known->plan.repo : "",
                deployment != nullptr ? deployment->backup_environment().default_repository : ""}),
      deployment);
  if (!repo) return std::unexpected(repo.error());
  backup::Repository out = known && known->plan.repo == *repo ? *known : backup::Repository();
  out.plan.repo = std::move(*repo);
  out.plan.stanza = first_of({options.stanza, out.plan.stanza});
  if (out.plan.stanza.find_first_not_of("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_.-") !=
      std::string::npos)
    return give_up(Exit::usage, "--stanza may contain only letters, digits, '_', '.' and '-'");
  out.keys.cipher =
      Secret(first_of({options.key.reveal(), variable(deployment, "PGDBA_BACKUP_KEY"), out.keys.cipher.reveal()}));
  if (out.plan.in_s3()) return name_store(progress, options, deployment, out).transform([&] { return out; });
  if (!first_of({options.endpoint, options.region, options.store_ca, options.uri_style, options.credentials}).empty())
    return give_up(Exit::usage,
                   "--endpoint, --region, --store-ca, --uri-style and --credentials are for --repo s3://bucket/prefix");
  return out;
}

Outcome<void> read_schedule(const BackupOptions& options, WallTime now, wire::BackupPlan& plan) {
  if (options.every == "never") {
    plan.every = 0s;
  } else if (!options.every.empty()) {
    const auto ago = backup::parse_recovery_target(options.every + " ago", now);
    if (!ago || ago->kind != backup::RecoveryTarget::Kind::time || now - ago->time < 1s)
      return give_up(Exit::usage, "--every must be an interval such as 6h or 7d, or never");
    plan.every = std::chrono::round<std::chrono::seconds>(now - ago->time);
  }
  if (options.at.empty()) return {};
  const auto today = backup::parse_recovery_target(options.at, now);
  if (!today || today->kind != backup::RecoveryTarget::Kind::time)
    return give_up(Exit::usage, "--at must be a time of day, such as 02:30 or '02:30 UTC'");
  plan.at = std::chrono::seconds(wire::epoch_seconds(today->time)) % 24h;
  return {};
}

std::string describe_schedule(const wire::BackupPlan& plan) {
  if (plan.every == 0s) return "no backup is scheduled";
  const std::string at = fmt::format("{:02}:{:02} UTC", plan.at / 1h, plan.at % 1h / 1min);
  if (plan.every == 24h) return "a backup is taken daily at " + at;
  return fmt::format("a backup is taken every {}, starting at {}",
                     human_seconds(static_cast<double>(plan.every.count())), at);
}

}  // namespace pgdba::ops
