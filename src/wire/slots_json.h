// Private to wire/: `slots` and `ignore_slots` of the dynamic configuration, and the logical slots of the `status` key.
//
// Whatever cannot be read protects: a slot that is dropped because of a typing error costs its reader the data since.
#pragma once

#include <string>
#include <vector>

#include "model/cluster.h"
#include "model/config.h"
#include "wire/json_tools.h"

namespace pgdba::wire {

void read_slots(const js::object& config, model::DynamicConfig& out, std::vector<std::string>& warnings);

void read_logical_slots(const js::object& key, model::Status& out);
void write_logical_slots(JsonWriter& writer, const model::Status& status);

}  // namespace pgdba::wire
