#include <fmt/format.h>

#include <array>

#include "ops/description/description.h"

namespace pgdba::ops {

namespace {

struct SectionHelp {
  std::string_view name, comment, example;
};

constexpr auto kSectionHelp = std::to_array<SectionHelp>({
    {"cluster", "Failover and replication. An omitted setting has its default; null means that it is not set.",
     "ttl: 20"},
    {"parameters", "PostgreSQL parameters that differ from pgdba's defaults and automatic sizing.", "work_mem: 64MB"},
    {"access", "Access rules and TLS. An omitted setting stays as it is.",
     "pg_hba: [host all all 10.0.0.0/8 scram-sha-256]"},
    {"slots", "Replication slots that survive a failover. An omitted slot is not dropped.",
     "debezium: {database: shop, plugin: pgoutput}"},
    {"pooler", "Settings of all poolers. A pooler's local file takes precedence.", "default_pool_size: 50"},
    {"backup", "Backups. To enable them, key, s3_key and s3_secret can each be {file: PATH} or {env: NAME}.",
     "repo: s3://BUCKET/PREFIX"},
    {"applications", "Databases with their roles. A new owner can get password: {file: PATH} or {env: NAME}.",
     "shop: {read_only: true, extensions: [pg_trgm]}"},
});

}  // namespace

std::string format_description(const wire::JsonValue& sections, const std::string& cluster,
                               const std::vector<std::string>& omissions) {
  std::string out = fmt::format("# The cluster {}, for `pgdba cluster diff` and `pgdba cluster apply`.\n", cluster);
  for (const std::string& omission : omissions) out += fmt::format("# Not included: {}\n", omission);
  for (const auto& [name, comment, example] : kSectionHelp) {
    const wire::JsonValue& section = sections[name];
    out += fmt::format("\n# {}\n", comment);
    if (section.is_null()) {
      out += fmt::format("# {}:\n#   {}\n", name, example);
    } else if (section.entries().empty()) {
      out += fmt::format("{}:\n  # {}\n", name, example);
    } else {
      out += wire::format_yaml_value(wire::JsonValue().set(name, section));
    }
  }
  return out;
}

}  // namespace pgdba::ops
