#include "conf/pooler_settings.h"

#include <fmt/format.h>

#include "conf/pooler_values.h"

namespace pgdba::conf {

PoolerSettings default_pooler_settings() {
  PoolerSettings settings;
  for (const SettingRow& row : setting_rows()) {
    if (row.default_text) (void)row.read(settings, *row.default_text);
  }
  return settings;
}

std::vector<ConfigRow> show_config(const PoolerSettings& settings) {
  std::vector<ConfigRow> out;
  for (const SettingRow& row : setting_rows()) {
    ConfigRow line{std::string(row.name), row.write(settings), std::nullopt, row.reloadable};
    if (row.default_text) {
      line.default_value = std::string(*row.default_text);
    } else if (line.value->empty()) {
      line.value.reset();
    }
    out.push_back(std::move(line));
  }
  return out;
}

Result<void> set_setting(PoolerSettings& settings, std::string_view key, std::string_view value) {
  const SettingRow* row = find_setting(key);
  if (row == nullptr) return fail(Errc::invalid, fmt::format("unknown parameter: pgbouncer/{}", shown(key)));
  if (!row->acted_on) return fail(Errc::invalid, fmt::format("parameter {} has no effect: {}", key, row->not_done));
  if (!row->reloadable) {
    return fail(Errc::invalid, fmt::format("parameter {} cannot be changed while running: edit the configuration file and restart the pooler", key));
  }
  if (auto problem = row->read(settings, value)) {
    return fail(Errc::invalid, fmt::format("invalid value \"{}\" for parameter {}{}{}", shown(value), key,
                                           problem->empty() ? "" : ": ", *problem));
  }
  return {};
}

PoolerSettings reloaded_settings(const PoolerSettings& running, const PoolerSettings& fresh) {
  PoolerSettings out = fresh;
  for (const SettingRow& row : setting_rows()) {
    if (!row.reloadable) row.copy(running, out);
  }
  return out;
}

}  // namespace pgdba::conf
