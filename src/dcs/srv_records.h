// Finds etcd by DNS SRV records.
#pragma once

#include <string>
#include <vector>

#include "dcs/etcd.h"

namespace pgdba::dcs {

struct SrvRecords {
  std::vector<std::string> urls;  // by priority
  bool peers = false;             // they are peer URLs, at which /members lists the client URLs
};

// The records of the first service name that has any, in Patroni's order. Blocking.
Result<SrvRecords> look_up_srv(const EtcdOptions& options);

}  // namespace pgdba::dcs
