// The commands that print a result. The others call their operation directly. Each returns its exit code, or a Failure that
// arguments.cpp prints.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cli/terminal.h"
#include "deploy/clusters.h"
#include "deploy/node_commands.h"
#include "ops/backup/backup_commands.h"
#include "ops/operations.h"
#include "ops/recover.h"

namespace pgdba::cli {

struct StatusOptions {
  deploy::TargetOptions target;
  bool check = false;               // Nagios' exit codes and one line
  std::optional<double> timeout_s;  // for members that do not answer
};
Done status(CommandContext& context, const StatusOptions& options);

struct DoctorOptions {
  deploy::TargetOptions target;
  std::optional<double> timeout_s;  // for members that do not answer
};
Done doctor(CommandContext& context, const DoctorOptions& options);

Done run_report(CommandContext& context, const ops::ReportOptions& options);

struct EnvOptions {
  deploy::TargetOptions target;
};
Done env(CommandContext& context, const EnvOptions& options);

struct PsqlOptions {
  deploy::TargetOptions target;
  bool replica = false;
  std::vector<std::string> arguments;  // for psql
};
Done psql(CommandContext& context, const PsqlOptions& options);  // returns only when psql could not be started

Done logs(CommandContext& context, const deploy::LogsOptions& options);

struct UiOptions {
  deploy::TargetOptions target;
  bool print = false;  // start no browser
};
Done ui(CommandContext& context, const UiOptions& options);

Done list(CommandContext& context);
Done history(CommandContext& context, const deploy::TargetOptions& target);

Done config_show(CommandContext& context, const ops::ConfigOptions& options);

Done run_up(CommandContext& context, deploy::UpOptions options);
Done run_leader_change(CommandContext& context, const ops::MoveOptions& options);
Done run_recover(CommandContext& context, const ops::RecoverOptions& options);
Table holders_table(const std::vector<ops::Holder>& holders);  // with the system identifiers, if they differ

Done run_backup(CommandContext& context, ops::BackupOptions options);
Done run_backup_enable(CommandContext& context, ops::BackupOptions options);
Done backup_list(CommandContext& context, const ops::BackupOptions& options);
Done run_restore(CommandContext& context, ops::RestoreOptions options);

Done node_list(CommandContext& context, const deploy::NodeOptions& options);
Done node_status(CommandContext& context, const deploy::NodeOptions& options);

}  // namespace pgdba::cli
