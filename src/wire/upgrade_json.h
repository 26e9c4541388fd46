// The JSON of a major upgrade: its record in etcd, and the mark that each member keeps.
#pragma once

#include <string>
#include <string_view>

#include "model/cluster.h"
#include "model/upgrade.h"
#include "wire/json_value.h"

namespace pgdba::wire {

inline constexpr std::string_view kUpgradePath = "/pgdba/upgrade";             // requests of the command line
inline constexpr std::string_view kUpgradeFilesPath = "/pgdba/upgrade/files";  // requests of the replicas
inline constexpr uint64_t kUpgradeFileBytes = 4 << 20;                         // at most, in one response

JsonValue json_of(const model::Upgrade& record);
Result<model::Upgrade> upgrade_of(const JsonValue& json);
std::string_view name_of(model::Upgrade::Phase phase);

Result<model::UpgradeKey> parse_upgrade_key(std::string_view text);
std::string format_upgrade_hold(const model::UpgradeKey& key);  // without the rest of the record, which has a secret

std::string format_upgrade_mark(const model::UpgradeMark& mark);
Result<model::UpgradeMark> parse_upgrade_mark(std::string_view text);

}  // namespace pgdba::wire
