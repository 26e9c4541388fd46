#include "net/libpq_version.h"

#include <libpq-fe.h>

namespace pgdba::net {

int libpq_major() {
  return PQlibVersion() / 10000;
}

}  // namespace pgdba::net
