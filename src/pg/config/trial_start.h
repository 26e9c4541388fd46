// Detects settings with which PostgreSQL would not start, while the server is still running.
//
// A running server ignores a missing certificate or library, so the mistake would otherwise surface on every member at
// the next restart. The trial runs a postmaster in a scratch directory up to the point where it has loaded its
// libraries and TLS files. It opens no socket, starts no worker and has no access to the tables or the WAL.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "base/error.h"
#include "net/loop.h"
#include "net/task.h"
#include "pg/layout.h"
#include "pg/server/install.h"
#include "pg/settings.h"

namespace pgdba::pg {

struct SettingFault {
  std::string text;           // the consequence and PostgreSQL's message
  std::string setting{};      // empty: the message does not identify one
  std::string replacement{};  // a value without the fault; empty: the default
  std::string cause{};        // from find_directory_fault(): `text` without the consequence
};

struct Trial {
  Install install;
  Layout layout;
  FileInputs inputs;    // without the parameters that check_parameters() rejects
  std::string scratch;  // replaced, then removed; not shared with a concurrent trial
};

// Covers `inputs`, postgresql.base.conf and ALTER SYSTEM. An error means that the trial could not run.
Task<Result<std::optional<SettingFault>>> try_settings(net::Loop& loop, Trial trial, BootTime deadline);

// Checks the socket and log directories that these settings name. Blocking.
std::optional<SettingFault> find_directory_fault(const Layout& layout,
                                                 const std::map<std::string, std::string>& values);

// The settings made with ALTER SYSTEM. Blocking.
std::map<std::string, std::string> read_auto_conf(const Layout& layout);

// Changes when a configuration or TLS file that a trial reads has changed. Blocking.
std::string trial_files_fingerprint(const Layout& layout, const FileInputs& inputs);

}  // namespace pgdba::pg
