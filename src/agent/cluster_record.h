// The cluster record on this member's disk, beside the data directory. ha/etcd/disk_recovery.h describes its purpose.
#pragma once

#include <mutex>
#include <optional>
#include <string>

#include "base/error.h"
#include "conf/agent_settings.h"
#include "model/local.h"
#include "pg/layout.h"

namespace pgdba::agent {

// Both functions block. nullopt: there is no record yet. Errc::conflict: a newer pgdba wrote it, and nothing may be
// modified.
Result<std::optional<model::ClusterRecord>> read_cluster_record(const pg::Layout& layout);
Result<void> write_cluster_record(const pg::Layout& layout, const model::ClusterRecord& record);
// Held while the record is moved away, so that record_scope() cannot write back what it has just read.
std::unique_lock<std::mutex> lock_cluster_record();

// The cluster that a member's data belongs to. It is stored in the record, whose earlier readers ignore it, and in the
// data directory, which can be copied without the record.
struct RecordedScope {
  std::string name_space;
  std::string scope;
  std::string member;
  std::string address;  // postgresql.connect_address
  std::string data_dir;
  std::string standby_cluster;  // a hash of that section of bootstrap.dcs; empty: there is none

  static RecordedScope of(const conf::AgentSettings& settings);
  [[nodiscard]] std::string prefix() const;  // of the keys in etcd
};

// nullopt: the data belongs to the scope `own`, or to none. Data without a recorded scope belongs to the
// configured one. Blocking.
std::optional<RecordedScope> find_other_scope(const pg::Layout& layout, const RecordedScope& own);
// Records the scope if the data has this system identifier. False: there is no record or no running server yet.
// Blocking.
Result<bool> record_scope(const pg::Layout& layout, const RecordedScope& scope, const std::string& system_id);
std::string system_id_of(const pg::Layout& layout);  // from pg_control; empty: unreadable

}  // namespace pgdba::agent
