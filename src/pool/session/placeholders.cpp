#include "pool/session/placeholders.h"

#include <algorithm>

#include "base/text.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

constexpr std::string_view kReservedPrefix = "42602";

// PostgreSQL reports a malformed name with the same code as a reserved prefix.
bool is_placeholder_name(std::string_view name) {
  const auto is_identifier = [](std::string_view part) {
    return !part.empty() && part.find_first_of("0123456789$") != 0 &&
           part.find_first_not_of("abcdefghijklmnopqrstuvwxyz_0123456789$") == std::string_view::npos;
  };
  const auto parts = split(name, '.');
  return parts.size() > 1 && std::ranges::all_of(parts, is_identifier);
}

// Translations use different quotes, and one name can be part of another, so the longest match counts.
std::string placeholder_named_in(std::string_view message, const ParameterSet& settings) {
  const std::string text = lower(message);
  std::string found;
  for (const Setting& setting : settings.own) {
    if (setting.name.size() > found.size() && is_placeholder_name(setting.name) &&
        text.find(setting.name) != std::string::npos)
      found = setting.name;
  }
  return found;
}

std::string drop_placeholder(Frontend& client, const std::string& name, std::string_view sqlstate,
                             std::string_view message) {
  if (name.empty()) return {};
  client.parameters = client.context->parameters.without(client.parameters, name);
  if (client.startup) client.startup = client.context->parameters.without(client.startup, name);
  std::erase_if(client.greeting.packet, [&](const Setting& setting) { return iequals(setting.name, name); });
  const std::string detail = "The parameter \"" + name + "\" has been removed from this session.";
  std::string notice;
  wire::append_notice(notice, {.severity = "WARNING", .sqlstate = sqlstate, .message = message, .detail = detail});
  return notice;
}

}  // namespace

std::string drop_rejected_placeholder(Frontend& client, std::string_view sqlstate, std::string_view message) {
  // An unknown name, an invalid value, a missing privilege, or a parameter that no session can set.
  if (sqlstate != kReservedPrefix && sqlstate != "22023" && sqlstate != "42501" && sqlstate != "55P02") return {};
  return drop_placeholder(client, placeholder_named_in(message, *client.parameters), sqlstate, message);
}

std::string drop_startup_placeholder(Frontend& client, std::string_view sqlstate, std::string_view message) {
  if (sqlstate != kReservedPrefix || !client.startup) return {};
  return drop_placeholder(client, placeholder_named_in(message, *client.startup), sqlstate, message);
}

}  // namespace pgdba::pool
