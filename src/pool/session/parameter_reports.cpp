#include "pool/session/parameter_reports.h"

#include <algorithm>

#include "wire/pg_build.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

void ParameterReports::hold(std::string_view body, Values& current) {
  const auto status = wire::parse_parameter_status(body);
  if (!status) return;
  auto entry = std::ranges::find(current, status->name, &Values::value_type::first);
  if (entry == current.end()) entry = current.emplace(entry, status->name, std::string(1, '\0'));  // equals no value
  if (find_setting(known_, entry->first) == nullptr) known_.push_back({entry->first, entry->second});
}

std::string ParameterReports::release(const Values& current) {
  std::string messages;
  for (const Setting& known : std::exchange(known_, {})) {
    const auto entry = std::ranges::find(current, known.name, &Values::value_type::first);
    if (entry->second != known.value) wire::append_parameter_status(messages, entry->first, entry->second);
  }
  return messages;
}

}  // namespace pgdba::pool
