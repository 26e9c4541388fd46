// Everything that depends on how a cluster is run: as processes of `pgdba up`, in containers, on servers of
// `pgdba node`, or by other tools. An unsupported operation fails with the reason and the command to use instead.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/write_probe.h"
#include "deploy/cluster_status.h"
#include "deploy/common/log_merge.h"
#include "deploy/common/secrets.h"
#include "deploy/connections.h"
#include "deploy/context.h"
#include "deploy/new_cluster.h"
#include "deploy/options.h"
#include "deploy/service_control.h"
#include "os/identity.h"

namespace pgdba::deploy {

// Commands to suggest in messages. An empty one does not exist for this cluster.
struct Hints {
  std::string start, logs, disk_usage, data_dir;  // of one service, on the machine where it runs
  std::string start_cluster, check_etcd, fix_credentials;
  std::string disable_recovery;  // sets transaction_recovery to off in the poolers
};

// The files of the cluster on this machine.
struct LocalFiles {
  struct Entry {
    std::string name, path;
  };
  std::vector<Entry> data_dirs, disks;  // by member; a disk that the members share has no name
  std::vector<Entry> configs, logs;     // by their name in a report
  std::string passfile, secrets_dir, pooler_ini;

  void add_member(const std::string& member, const std::string& data_dir, const std::string& report_prefix);
};

struct CapturedLog {
  std::string name, text;
};

struct CertificateExpiry {
  std::string member;  // empty: the certificate authority
  std::optional<WallTime> time;
};

struct Recommendation {
  std::string text, command;
  bool urgent = false;
};

class PasswordHosts;

struct PasswordStore {
  os::Identity owner;
  std::string member;  // the only member that reads this store; empty: all do
  std::function<Result<Secrets>()> read;
  std::function<Result<void>(const Secrets&)> write;  // also regenerates the files that contain them
};

struct BackupEnvironment {
  std::string default_repository;
  std::string env_file;                // supplies the variables that the environment lacks
  std::string purged_dir;              // deleted with the cluster
  std::optional<os::Identity> reader;  // of the repository on this machine; none: the repository's owner
};

class Deployment {
 public:
  Deployment(Target target, os::Identity identity) : target_(std::move(target)), identity_(std::move(identity)) {}
  virtual ~Deployment() = default;

  const Target& target() const { return target_; }
  Target& target() { return target_; }
  // The user that a command acts as (os::ActAs) while it inspects or controls the cluster.
  const os::Identity& identity() const { return identity_; }

  virtual FullSight status(Rest& rest, Duration timeout) const = 0;
  // Adds the etcd members on other servers, and their problems, to a status. Too slow for polling while one is down.
  virtual void check_etcd(Context&, FullSight&, Duration /*timeout*/) const {}
  // Likewise, adds the poolers that are down, unless status() reports them.
  virtual void check_poolers(Context&, Sight&, Duration /*timeout*/) const {}
  virtual size_t pooler_count() const { return 0; }  // 0: not known
  virtual Hints hints(const std::string& service) const = 0;
  virtual LocalFiles files() const = 0;
  virtual std::vector<CertificateExpiry> certificates(Context&) const { return {}; }
  virtual std::optional<Recommendation> check_etcd_access() const { return {}; }

  virtual Urls urls(const Sight& status) const = 0;  // as `status` shows them
  virtual Outcome<Connections> connections() const = 0;
  virtual DnsNames dns_names() const { return {}; }
  std::vector<std::string> rest_urls() const;  // for clients, with the DNS names
  virtual Outcome<PsqlLaunch> psql(Context& context) const = 0;
  virtual ConnectionInfo member_connection(const Sight& status, size_t index) const = 0;
  virtual Outcome<PasswordStore> password_store() const = 0;
  virtual Outcome<std::shared_ptr<PasswordHosts>> password_hosts() const = 0;
  // Returns null if the caller cannot read the superuser's password.
  std::unique_ptr<client::WriteProbe> start_write_probe(int first_major = 0) const;

  // Validates and expands the names for read_logs(). No name selects all sources.
  virtual Outcome<std::vector<std::string>> log_sources(const std::vector<std::string>& wanted) const = 0;
  virtual Outcome<void> read_logs(const LogsOptions& options, const LogSink& sink) const = 0;
  virtual std::optional<CapturedLog> capture_log() const { return {}; }  // recent lines that are not in files()

  virtual Outcome<std::unique_ptr<ServiceControl>> control(Context& context, Verb verb, double timeout_s) const = 0;
  // Compares pgdba's services with the executables on disk. Agents also report themselves (survey_members()).
  virtual ProgramSurvey survey_services(net::Loop&, const Sight&, Duration /*timeout*/) const { return {}; }
  virtual Done down(Context& context, const DownOptions& options) const = 0;
  // Fails on a clone of a server, where a command would act on the original cluster.
  virtual Outcome<void> check_not_a_copy(net::Loop& /*loop*/) const { return {}; }

  virtual BackupEnvironment backup_environment() const { return {}; }
  virtual Outcome<std::string> resolve_repository(const std::string& directory) const;  // as the members see it
  virtual Outcome<void> check_repository(const std::string& /*directory*/) const { return {}; }  // before archiving
  virtual Outcome<void> create_repository(const std::string& /*directory*/) const { return {}; }
  virtual Outcome<backup::Restored> restore_as_new(Context& context, RestoreRequest request) const = 0;

 private:
  Target target_;
  os::Identity identity_;
};

}  // namespace pgdba::deploy
