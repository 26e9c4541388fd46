// The state of etcd as `status`, `doctor`, `node list` and `node status` print it.
#pragma once

#include <string>

#include "deploy/etcd_quorum.h"
#include "wire/json_value.h"

namespace pgdba::cli {

// How many servers may still fail, or why that is unknown.
std::string etcd_summary(const deploy::EtcdQuorum& quorum);
wire::JsonValue etcd_quorum_json(const deploy::EtcdQuorum& quorum);

}  // namespace pgdba::cli
