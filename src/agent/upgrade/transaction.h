// The etcd transaction for a decision of ha::Upgrader. Its keys are relative to the cluster's prefix.
#pragma once

#include "dcs/store.h"
#include "ha/upgrade.h"

namespace pgdba::agent {

// `timelines` describes the local data, and is used only by a rollback. The caller adds the lease of `leader`.
Result<dcs::Txn> upgrade_transaction(ha::UpgradeWrite write, const model::ClusterView& cluster,
                                     std::map<uint32_t, model::TimelineRecord> timelines);

}  // namespace pgdba::agent
