// The commands that print a result. The others call their operation directly. Each returns its exit code, or a Failure that
// arguments.cpp prints.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "cli/backup_commands.h"
#include "cli/clusters.h"
#include "cli/node_commands.h"
#include "cli/operations.h"
#include "cli/recover.h"
#include "cli/terminal.h"

namespace pgdba::cli {

struct StatusOptions {
  TargetOptions target;
  bool check = false;               // Nagios' exit codes and one line
  std::optional<double> timeout_s;  // for members that do not answer
};
Done status(CommandContext& context, const StatusOptions& options);

struct DoctorOptions {
  TargetOptions target;
  std::optional<double> timeout_s;  // for members that do not answer
};
Done doctor(CommandContext& context, const DoctorOptions& options);

Done run_report(CommandContext& context, const ReportOptions& options);

struct EnvOptions {
  TargetOptions target;
};
Done env(CommandContext& context, const EnvOptions& options);

struct PsqlOptions {
  TargetOptions target;
  bool replica = false;
  std::vector<std::string> arguments;  // for psql
};
Done psql(CommandContext& context, const PsqlOptions& options);  // returns only when psql could not be started

Done logs(CommandContext& context, const LogsOptions& options);

struct UiOptions {
  TargetOptions target;
  bool print = false;  // start no browser
};
Done ui(CommandContext& context, const UiOptions& options);

Done list(CommandContext& context);
Done history(CommandContext& context, const TargetOptions& target);

Done config_show(CommandContext& context, const ConfigOptions& options);

Done run_up(CommandContext& context, UpOptions options);
Done run_leader_change(CommandContext& context, const MoveOptions& options);
Done run_recover(CommandContext& context, const RecoverOptions& options);
Table holders_table(const std::vector<Holder>& holders);  // with the system identifiers, if they differ

Done run_backup(CommandContext& context, BackupOptions options);
Done run_backup_enable(CommandContext& context, BackupOptions options);
Done backup_list(CommandContext& context, const BackupOptions& options);
Done run_restore(CommandContext& context, RestoreOptions options);

Done node_list(CommandContext& context, const NodeOptions& options);
Done node_status(CommandContext& context, const NodeOptions& options);

}  // namespace pgdba::cli
