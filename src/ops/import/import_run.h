// What the steps of one import command share: its connections and the import's record.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "ops/app/superuser_access.h"
#include "ops/import/database.h"
#include "ops/import/import.h"
#include "ops/import/record.h"

namespace pgdba::ops::imports {

class ImportRun {
 public:
  ImportRun(Context& caller, const ImportOptions& given);

  // Connects to the primary and reads the record. A command that changes the import also locks it.
  Outcome<void> open(bool lock);
  Outcome<void> open_existing(bool lock);
  // Connects to the current leader, takes the lock and reads the record again. Closes `target`.
  Result<void> reconnect_cluster();
  Result<void> connect_target(int connections = 1);
  // Uses the given password, or else the subscription's, or else prompts for one.
  Result<void> connect_source(int connections = 1);
  // Repeats `step` while it fails for lack of a connection, until the timeout passes without progress.
  Result<void> retry(const std::function<Result<void>()>& step);
  void note_progress() { progress_at_ = context.loop.now(); }
  [[nodiscard]] bool stalled() const { return context.loop.now() > progress_at_ + timeout(); }

  // Commits the record, and `statements` with it. The commit waits for the synchronous standbys.
  Result<void> save(const std::string& statements = {}) {
    return cluster.execute(save_record_sql(record) + statements);
  }
  Result<void> enter(Phase phase, const std::string& statements = {});

  [[nodiscard]] Duration timeout() const { return from_seconds(options.timeout_s); }
  [[nodiscard]] std::string command(std::string_view verb) const;
  [[nodiscard]] net::PgTarget target_address() const;
  [[nodiscard]] std::string quoted_app() const { return net::quote_identifier(record.app); }

  Context& context;
  Progress& progress;
  const ImportOptions& options;
  std::unique_ptr<ClusterAction> action;
  SuperuserAccess superuser;
  net::PgTarget source_address;
  Database cluster, source, target;  // `cluster` is the primary's database postgres, and holds the lock
  Record record;
  bool exists = false;  // whether the record is stored

 private:
  Outcome<void> read_given_password();
  Outcome<void> select_import();
  Result<void> lock_and_load();

  bool locks_ = false;
  BootTime progress_at_;
};

}  // namespace pgdba::ops::imports
