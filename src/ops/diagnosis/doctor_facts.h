// Converts the cluster status to rows for doctor/. No I/O, except in disk_facts().
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "deploy/deployment.h"
#include "doctor/facts.h"
#include "ops/diagnosis/ask_postgres.h"
#include "ops/types.h"

namespace pgdba::ops {

// Which commands fit this kind of cluster.
class Commands {
 public:
  Commands(const Deployment& deployment, const Sight& cluster, const std::vector<deploy::ConnectionInfo>& connections);
  // A row about a member or another part ("etcd1", "pooler"); empty: the cluster, whose logs are the leader's.
  [[nodiscard]] doctor::Fact row(const std::string& part) const;
  [[nodiscard]] const std::string& flag() const { return flag_; }
  [[nodiscard]] std::string look_at_etcd() const { return deployment_.hints("").check_etcd; }
  [[nodiscard]] std::string connect_through_pooler() const;

 private:
  const Deployment& deployment_;
  const Sight& cluster_;
  const std::vector<deploy::ConnectionInfo>& connections_;
  std::string flag_;
};

// The status's own conditions, with their remedies.
void condition_facts(const deploy::FullSight& full, const Commands& commands, doctor::Facts& facts);
// Free space where this machine keeps the cluster.
void disk_facts(const deploy::LocalFiles& files, const Commands& commands, doctor::Facts& facts);
void certificate_facts(const std::vector<deploy::CertificateExpiry>& certificates, WallTime now,
                       const Commands& commands, doctor::Facts& facts);
// `ahead`: the offset of each member's clock from the local one.
void clock_facts(const std::vector<deploy::ConnectionInfo>& connections, const std::vector<Told>& told,
                 const Commands& commands, doctor::Facts& facts);
// One query's answer of one member.
void answer_facts(const std::string& query, const deploy::ConnectionInfo& connection, const net::Rows& rows,
                  const Commands& commands, doctor::Facts& facts);

}  // namespace pgdba::ops
