// What the last failed server login of a pool means for its clients and for the next attempt.
#pragma once

#include "pool/pools/directory.h"

namespace pgdba::pool {

bool is_from_hba(const Failure& failure);
// True: a failover can cause this failure, because the server is down, starting, or blocks client connections (G4).
bool may_be_failover(const Pool& pool, const Failure& failure);
// True: it is too early for the next attempt. The delay is short in a cluster, where another member takes over soon.
bool delays_retry(const Pool& pool);
// True: the pool has no server and its last login failed recently, so a client receives that error instead of waiting.
bool fails_fast(const Pool& pool);
void fail_fast(Client& client);
size_t credentials_hash(const Pool& pool, Directory& directory);
// A client may have logged in with the role's new password.
void forget_outdated_failure(Pool& pool, Directory& directory);

}  // namespace pgdba::pool
