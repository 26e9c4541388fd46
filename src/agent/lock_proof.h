// Confirms that this member holds the leader lock (L1), even if etcd is full.
//
// The transaction compares MOD and LEASE of `leader` and puts pgdba/beat, which is used to detect frozen voters and a
// replaced etcd. While the NOSPACE alarm is raised, and only then, etcd rejects that put but still accepts keepalives
// and deletions. Stopping the primary would cause a permanent outage, because no election is possible either. The same
// comparisons are then sent with the deletion of a nonexistent key, which also passes through consensus and creates no
// revision. etcd before 3.4.20 and 3.5.7 may reject that too; then a linearizable read of `leader` is compared here.
#pragma once

#include <string>

#include "base/time.h"
#include "dcs/store.h"
#include "ha/action.h"
#include "net/task.h"

namespace pgdba::agent {

struct LockProof {
  dcs::Header header;  // raft term and cluster that answered, for the compare with the keepalive before
  bool succeeded = false;
  bool key_absent = false;  // it did not succeed, and there is no `leader` at all
  bool wrote = false;       // pgdba/beat: the watch will show header.revision
};

// `prefix`: of the cluster, "/service/demo/". Errors as dcs::Store::txn.
Task<Result<LockProof>> prove_lock(dcs::Store& store, std::string prefix, ha::ProveLock proof, BootTime deadline);

}  // namespace pgdba::agent
