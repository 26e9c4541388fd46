// Reads a client's startup packet: the user, the database, and the initial settings of the session.
#include <algorithm>
#include <utility>

#include "base/text.h"
#include "pool/login/client_login.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

namespace {

// Spells out the switches of postgres that stand for a setting: -e, -S and -f.
std::string expand_short_options(std::string_view options) {
  static constexpr std::pair<std::string_view, std::string_view> kSwitches[] = {
      {"-e", "datestyle=euro"},         {"-fs", "enable_seqscan=off"},       {"-fi", "enable_indexscan=off"},
      {"-fb", "enable_bitmapscan=off"}, {"-fo", "enable_indexonlyscan=off"}, {"-ft", "enable_tidscan=off"},
      {"-fn", "enable_nestloop=off"},   {"-fm", "enable_mergejoin=off"},     {"-fh", "enable_hashjoin=off"}};
  std::string expanded;
  for (size_t at = 0; at < options.size();) {
    size_t end = at;
    while (end < options.size() && !is_space(options[end])) end += options[end] == '\\' ? 2 : 1;
    const std::string_view word = options.substr(at, end - at);
    const auto* known = std::ranges::find_if(kSwitches, [&](const auto& each) { return each.first == word; });
    if (known != std::end(kSwitches))
      expanded.append("--").append(known->second).append(" ");
    else if (word.starts_with("-S"))
      expanded.append("--work_mem=").append(word.substr(2)).append(word.size() > 2 ? " " : "");
    else if (!word.empty())
      expanded.append(word).append(end < options.size() ? " " : "");
    at = end + 1;
  }
  return expanded;
}

bool is_script_runner(const std::optional<std::string>& application) {
  return application == "psql" || application == "pg_restore";
}

void read_replication(Client& client, const std::string& value) {
  // "database" means logical replication; other values are booleans.
  static constexpr std::string_view yes[] = {"true", "on", "yes", "1"}, no[] = {"false", "off", "no", "0"};
  const auto is_one_of = [&](const auto& words) {
    return std::any_of(std::begin(words), std::end(words), [&](std::string_view word) { return iequals(value, word); });
  };
  client.physical = is_one_of(yes);
  client.replication = client.physical || value == "database";
  client.reads_changes = client.replication && !client.physical;
  if (!client.replication && !is_one_of(no))
    client.login->refused_parameter = "invalid value for parameter \"replication\": \"" + value + "\"";
}

}  // namespace

bool ClientAuthenticator::read_startup(Client& client, const wire::FirstPacket& packet) {
  ClientLogin& login = *client.login;
  if (const std::string* user = packet.find("user")) client.user_name = *user;
  const std::string* database = packet.find("database");
  login.database = database == nullptr || database->empty() ? client.user_name : *database;
  if (client.user_name.empty()) {
    client.close({.sqlstate = "28000", .text = "no username supplied"});
    return false;
  }
  if (packet.minor > 0 || !packet.protocol_options.empty()) {
    std::vector<std::string> unknown;
    for (const auto& option : packet.protocol_options) unknown.push_back(option.name);
    std::string answer;
    wire::append_negotiate_protocol_version(answer, 0, unknown);
    client.send(answer);
  }
  const auto ignored = [&](std::string_view name) {
    for (const std::string& candidate : settings_.ignored_startup_parameters) {
      if (iequals(candidate, name)) return true;
    }
    return false;
  };
  if (const std::string* value = packet.find("replication")) read_replication(client, *value);
  if (client.replication) login.parameters = packet.parameters;  // sent to the server unchanged
  // Interned only when complete: a packet may name one parameter hundreds of times.
  ParameterSet requested = *parameters_.empty();
  const bool ignores_options = ignored("options");
  const auto take = [&](const std::string& name, const std::string& value, bool option) {
    if (auto index = parameters_.index_of(name)) {
      requested.values[*index] = value;
      client.greeting.packet.push_back({name, value});
    } else if (!ignored(name) && !(option && ignores_options)) {
      if (login.untracked.empty() && !(settings_.float_digits_optional && iequals(name, "extra_float_digits"))) {
        login.untracked = "unsupported startup parameter" + std::string(option ? " in options: " : ": ") + name;
        login.untracked_value = value;
      }
      if (ends_with_transaction(pgdba::lower(name))) return;  // it would last only for the login
      requested.own.push_back({pgdba::lower(name), value});
      client.greeting.packet.push_back({name, value});
    }
  };
  // PostgreSQL applies `options` first, so that a parameter of the packet takes precedence.
  std::vector<wire::StartupParameter> ordered = packet.parameters;
  std::ranges::stable_partition(ordered, [](const wire::StartupParameter& each) { return each.name == "options"; });
  for (const auto& [name, value] : ordered) {
    if (client.replication || name == "user" || name == "database" || name == "replication") continue;
    if (name != "options") {
      take(name, value, false);
      continue;
    }
    auto options = wire::parse_options(expand_short_options(value));
    if (options) {
      for (const auto& option : *options) take(option.name, option.value, true);
    } else if (!ignores_options) {
      login.refused_parameter =
          "unsupported options startup parameter: only '-c config=val' and '--config=val' are allowed";
    }
  }
  if (is_script_runner(requested.values[*parameters_.index_of("application_name")])) client.recovery.ignore_errors();
  if (settings_.application_name_add_host) {
    const std::string* given = packet.find("application_name");
    const std::string name = (given == nullptr ? "app" : *given) + " - " + host_.peer_text(client);
    requested.values[*parameters_.index_of("application_name")] = name;
    client.greeting.packet.push_back({"application_name", name});
  }
  std::vector<Setting> own = std::exchange(requested.own, {});
  client.startup = parameters_.with_own(parameters_.intern(std::move(requested)), std::move(own));
  return true;
}

}  // namespace pgdba::pool
