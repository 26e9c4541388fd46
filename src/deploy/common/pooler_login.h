// The password with which the pooler of `up` may ask for everybody else's.
//
// In a cluster created by an older pgdba the role has no password, so `up` sets the one stored in <root>/secrets. A
// different password is never reset: that is an error (denied).
#pragma once

#include "base/error.h"
#include "net/loop.h"
#include "net/pq.h"

namespace pgdba::deploy {

// As a superuser on the primary. unavailable: the role is not made yet; its agent does that within moments.
Result<void> ensure_pooler_login(net::Loop& loop, net::PgTarget target, const Secret& password, Duration patience);

}  // namespace pgdba::deploy
