// The orders of a major upgrade and their results (job_protocol.h). upgrade/jobs.h describes what each job does.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "wire/job_protocol.h"
#include "wire/upgrade_json.h"

namespace pgdba::wire {

template <>
struct JsonCodec<model::Upgrade> {
  static JsonValue write(const model::Upgrade& record) { return json_of(record); }
  static Result<void> read(const JsonValue& json, model::Upgrade& out) {
    return upgrade_of(json).transform([&](model::Upgrade record) { out = std::move(record); });
  }
};

}  // namespace pgdba::wire

namespace pgdba::wire::jobs {

using Parameters = std::map<std::string, std::string>;
using ParameterChanges = std::map<std::string, std::optional<std::string>>;  // of --set; nullopt removes a parameter

// ---- Results

struct Warnings {
  std::vector<std::string> warnings;
};
BOOST_DESCRIBE_STRUCT(Warnings, (), (warnings))

struct UpgradeChecked {
  std::vector<std::string> warnings;
  std::string bin_dir;  // the programs that were found
  int to = 0;
  bool started = true;  // for the command line of 1.0.0
};
BOOST_DESCRIBE_STRUCT(UpgradeChecked, (), (warnings, bin_dir, to, started))

struct UpgradePrepared {
  std::vector<std::string> warnings;
  std::optional<std::string> new_system{};  // the new cluster's identifier, from the primary only
};
BOOST_DESCRIBE_STRUCT(UpgradePrepared, (), (warnings, new_system))

struct UpgradeState {
  std::optional<model::Upgrade> record{};  // without its token
};
BOOST_DESCRIBE_STRUCT(UpgradeState, (), (record))

// ---- Orders of the command line that start a process. `id` is that of the upgrade.

struct CheckUpgrade {
  static constexpr std::string_view kJob = "check";
  using Reply = UpgradeChecked;
  int to = 0;           // 0: the version in `bin_dir`
  std::string bin_dir;  // empty: search for `to`
  ParameterChanges set;
};
BOOST_DESCRIBE_STRUCT(CheckUpgrade, (), (to, bin_dir, set))

struct PrepareUpgrade {
  static constexpr std::string_view kJob = "prepare";
  using Reply = UpgradePrepared;
  std::string bin_dir;
  ParameterChanges set;
  std::optional<std::string> new_stanza{};
};
BOOST_DESCRIBE_STRUCT(PrepareUpgrade, (), (bin_dir, set, new_stanza))

struct DropStanza {
  static constexpr std::string_view kJob = "drop_stanza";
  using Reply = Nothing;
};

struct Analyze {
  static constexpr std::string_view kJob = "analyze";
  using Reply = Warnings;
};

struct Rehearse {
  static constexpr std::string_view kJob = "rehearse";
  using Reply = Warnings;
  std::string id;
};
BOOST_DESCRIBE_STRUCT(Rehearse, (), (id))

struct SavePasswords {
  static constexpr std::string_view kJob = "save_passwords";
  using Reply = Nothing;
  std::string id;
};
BOOST_DESCRIBE_STRUCT(SavePasswords, (), (id))

struct RestorePasswords {
  static constexpr std::string_view kJob = "restore_passwords";
  using Reply = Warnings;
  std::string id;
};
BOOST_DESCRIBE_STRUCT(RestorePasswords, (), (id))

// ---- Orders of the command line that read or change the upgrade's record

struct ReadUpgrade {
  static constexpr std::string_view kJob = "state";
  using Reply = UpgradeState;
  std::optional<std::string> id{};  // shows that the command is still waiting for this upgrade
};
BOOST_DESCRIBE_STRUCT(ReadUpgrade, (), (id))

struct StartUpgrade {
  static constexpr std::string_view kJob = "start";
  using Reply = UpgradeState;
  model::Upgrade record;
};
BOOST_DESCRIBE_STRUCT(StartUpgrade, (), (record))

struct CompleteUpgrade {
  static constexpr std::string_view kJob = "completed";
  using Reply = UpgradeState;
  std::string id;
};
BOOST_DESCRIBE_STRUCT(CompleteUpgrade, (), (id))

struct FinishUpgrade {
  static constexpr std::string_view kJob = "finish";
  using Reply = UpgradeState;
  std::string id;
};
BOOST_DESCRIBE_STRUCT(FinishUpgrade, (), (id))

struct RollBack {
  static constexpr std::string_view kJob = "rollback";
  using Reply = UpgradeState;
  std::string id;
};
BOOST_DESCRIBE_STRUCT(RollBack, (), (id))

struct CancelRollback {
  static constexpr std::string_view kJob = "cancel";
  using Reply = UpgradeState;
  std::string id;
};
BOOST_DESCRIBE_STRUCT(CancelRollback, (), (id))

using UpgradeOrder =
    std::variant<CheckUpgrade, PrepareUpgrade, DropStanza, Analyze, Rehearse, SavePasswords, RestorePasswords,
                 ReadUpgrade, StartUpgrade, CompleteUpgrade, FinishUpgrade, RollBack, CancelRollback>;

// ---- Orders that only the member's own agent gives

struct Convert {
  static constexpr std::string_view kJob = "convert";
  using Reply = Nothing;
  std::string id;
  int to = 0;
  std::string bin_dir, new_system;
};
BOOST_DESCRIBE_STRUCT(Convert, (), (id, to, bin_dir, new_system))

struct Link {
  static constexpr std::string_view kJob = "link";
  using Reply = Nothing;
  std::string id;
  int to = 0;
  std::string source_url;
  Secret token;
};
BOOST_DESCRIBE_STRUCT(Link, (), (id, to, source_url, token))

struct Undo {
  static constexpr std::string_view kJob = "undo";
  using Reply = Nothing;
  std::string id;  // empty: only an unused workspace is removed
  int to = 0;
};
BOOST_DESCRIBE_STRUCT(Undo, (), (id, to))

struct Install {
  static constexpr std::string_view kJob = "install";
  using Reply = Nothing;
  int to = 0;
  std::string bin_dir;
};
BOOST_DESCRIBE_STRUCT(Install, (), (to, bin_dir))

struct Clean {
  static constexpr std::string_view kJob = "clean";
  using Reply = Nothing;
  int from = 0;
};
BOOST_DESCRIBE_STRUCT(Clean, (), (from))

struct ClientTls {
  std::string cacert, certfile, keyfile;
  Secret keyfile_password;
  bool insecure = false;
};
BOOST_DESCRIBE_STRUCT(ClientTls, (), (cacert, certfile, keyfile, keyfile_password, insecure))

// What the agent tells every upgrade job, in addition to Member.
struct UpgradeInputs {
  std::string config_dir, configured_bin_dir;
  ClientTls tls;  // for the REST API of the primary
  std::string leader_url;
  std::vector<std::string> member_slots;
  ParameterChanges changes;                           // those of the order
  std::vector<std::string> local_parameters;          // the names in the agent's configuration file
  Parameters parameters;                              // of a primary
  Parameters new_parameters, new_replica_parameters;  // after the upgrade or the rollback
  std::string access_rules;                           // pg_hba.conf after the rollback; only for Rehearse
};
BOOST_DESCRIBE_STRUCT(UpgradeInputs, (),
                      (config_dir, configured_bin_dir, tls, leader_url, member_slots, changes, local_parameters,
                       parameters, new_parameters, new_replica_parameters, access_rules))

// A request to kUpgradeFilesPath is a list of these.
struct FileRange {
  std::string path;
  uint64_t offset = 0, length = 0;
};
BOOST_DESCRIBE_STRUCT(FileRange, (), (path, offset, length))

}  // namespace pgdba::wire::jobs
