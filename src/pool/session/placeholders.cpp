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

std::string drop_placeholder(ParameterSpace& space, Session& session, const std::string& name,
                             std::string_view sqlstate, std::string_view message) {
  if (name.empty()) return {};
  session.parameters = space.without(session.parameters, name);
  if (session.startup) session.startup = space.without(session.startup, name);
  std::erase_if(session.greeting.packet, [&](const Setting& setting) { return iequals(setting.name, name); });
  const std::string detail = "The parameter \"" + name + "\" has been removed from this session.";
  std::string notice;
  wire::append_notice(notice, {.severity = "WARNING", .sqlstate = sqlstate, .message = message, .detail = detail});
  return notice;
}

}  // namespace

bool has_untried_placeholder(Server& server, const ParameterSet& settings) {
  constexpr size_t kMostRemembered = 1024;
  std::set<std::string>& accepted = server.left.placeholders;
  if (accepted.size() > kMostRemembered) accepted.clear();
  const auto is_untried = [&](const Setting& setting) {
    return setting.name.find('.') != std::string::npos && !accepted.contains(setting.name);
  };
  for (const Setting& setting : server.parameters->own) {
    if (is_untried(setting)) accepted.insert(setting.name);
  }
  return server.check.has_served && std::ranges::any_of(settings.own, is_untried);
}

std::string drop_rejected_placeholder(ParameterSpace& space, Session& session, std::string_view sqlstate,
                                      std::string_view message) {
  // An unknown name, an invalid value, a missing privilege, or a parameter that no session can set.
  if (sqlstate != kReservedPrefix && sqlstate != "22023" && sqlstate != "42501" && sqlstate != "55P02") return {};
  return drop_placeholder(space, session, placeholder_named_in(message, *session.parameters), sqlstate, message);
}

std::string drop_startup_placeholder(ParameterSpace& space, Session& session, const Server& server,
                                     const LoginQuery& query) {
  if (query.error_state != kReservedPrefix || !server.check.has_served || !session.startup) return {};
  const std::string name = placeholder_named_in(query.error_message, *session.startup);
  return drop_placeholder(space, session, name, query.error_state, query.error_message);
}

}  // namespace pgdba::pool
