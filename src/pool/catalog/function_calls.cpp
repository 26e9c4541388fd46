#include "pool/catalog/function_calls.h"

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "pool/catalog/catalog_reader.h"
#include "pool/relay/relay_text.h"
#include "pool/sql/parser_dependence.h"

namespace pgdba::pool {

namespace {

// These have the same meaning in a function as in the client's own text.
constexpr uint32_t kInherited = trace::draws | trace::writes | trace::releases | trace::parsing | trace::path;
// Only the complete check can follow these.
constexpr uint32_t kUnnamedSettings = trace::settings | trace::resets | trace::defaults;
constexpr uint32_t kOutsideCatalog = trace::temporary | trace::creates | trace::executes;

// Their definitions are read before the session query.
void want(Server& server, const References& references) {
  constexpr size_t kMostWanted = 4096;
  for (const Reference& reference : references) {
    if (server.left.wanted.size() < kMostWanted && (has_utf8_session(server) || is_plain(reference.name)))
      server.left.wanted.push_back(reference);
  }
}

void check_everything(Traces& traces) {
  traces.kinds |= trace::function;
  traces.checks |= trace::objects;
}

}  // namespace

References references_to(const std::vector<std::string>& functions, bool utf8) {
  constexpr size_t kLongestName = 63;
  References references;
  for (const std::string& name : functions) {
    if (is_plain(name) || (utf8 && name.size() <= kLongestName))
      references.push_back({name.substr(0, kLongestName), Use::read, Call::certain});
  }
  return references;
}

bool mentions_ddl(std::string_view text) {
  const std::string small = lower(text);
  for (const std::string_view verb : {"create", "alter"}) {
    for (size_t at = small.find(verb); at != std::string::npos; at = small.find(verb, at + 1)) {
      sql::Lexer lexer(std::string_view(small).substr(at + verb.size(), 100));
      if (lexer.next().is_any({"or", "function", "procedure", "routine", "trigger", "constraint", "view", "rule",
                               "policy", "table", "domain", "operator", "cast", "aggregate", "extension"}))
        return true;
    }
  }
  return false;
}

// False: a summary is missing, or the mode does not allow it.
bool FunctionCalls::collect(Client& client, const Traces& traces, const References& references) {
  Catalog& catalog = *client.server->catalog;
  const bool follows_bodies = client.session.tracking == Tracking::catalog, utf8 = has_utf8_session(*client.server);
  names_.clear();
  for (const Reference& reference : references) {
    if (!utf8 && !is_plain(reference.name)) return false;
    if (!follows_bodies && std::ranges::find(traces.functions, reference.name) == traces.functions.end()) continue;
    const bool matters = catalog.versions().matters(reference);
    const SummaryRef* summary = matters ? catalog.summary_of(reference) : nullptr;
    if (matters && (summary == nullptr || (!follows_bodies && !(*summary)->stable_c_only))) return false;
    names_.push_back({summary_key(reference), summary});
  }
  return true;
}

// The catalog leaves out temporary relations, has not seen this transaction's DDL, and assumes standard strings.
bool FunctionCalls::is_eligible(Client& client, const Traces& traces, const References& references) {
  Server& server = *client.server;
  const uint32_t session = traces.kinds | server.left.traces.kinds | client.session.pins;
  const auto is_ascii = [](const Reference& each) { return is_plain(each.name); };
  return client.session.tracking != Tracking::server && (traces.kinds & trace::settings) == 0 &&
         (session & kOutsideCatalog) == 0 && !server.left.defines && traces.functions.size() < Traces::kMostFunctions &&
         parameters_.parser_settings(*client.session.parameters)->values[1] != "off" &&
         (has_utf8_session(server) || std::ranges::all_of(references, is_ascii)) &&
         use<CatalogReader>().is_readable(server);
}

void FunctionCalls::resolve(Client& client, Traces& traces, const References* references) {
  Server& server = *client.server;
  const Tracking tracking = client.session.tracking;
  if (tracking == Tracking::text && (traces.kinds & trace::settings) == 0) {
    traces.kinds &= ~trace::function;
    traces.functions.clear();
    return;
  }
  CatalogReader& reader = use<CatalogReader>();
  const Catalog& catalog = reader.catalog_of(server);
  server.pool->catalog.has_calls = true;
  const bool recorded = std::exchange(server.left.texts.recorded, true);
  if (references == nullptr || !is_eligible(client, traces, *references)) return check_everything(traces);
  if (tracking == Tracking::catalog) reader.expect_calls(server);
  const auto any = [&](bool Behavior::*flag) {
    return std::ranges::any_of(
        names_, [&](const Name& each) { return each.summary != nullptr && (*each.summary)->behavior.*flag; });
  };
  if (!recorded || !catalog.is_current(now()) || !collect(client, traces, *references) ||
      std::ranges::none_of(names_, [](const Name& each) { return each.summary != nullptr; })) {
    want(server, *references);
    return check_everything(traces);
  }
  if (any(&Behavior::defines)) server.left.defines = true;
  if (any(&Behavior::dynamic)) return check_everything(traces);
  if (tracking != Tracking::catalog) reader.expect_calls(server);
  if ((server.left.traces.kinds & trace::call) == 0) {
    server.left.unchecked.ddl_count = catalog.ddl_count();
    ++server.left.unchecked.transaction;
  }
  traces.kinds = (traces.kinds & ~trace::function) | trace::call;
  if (any(&Behavior::caches_plans)) server.left.plan_kinds |= trace::parser;
  if (any(&Behavior::caches_constants)) server.left.plan_kinds |= trace::parsing;
  for (const Name& name : names_) {
    reader.note_unchecked(server, name.key, name.summary);
    if (name.summary != nullptr) apply(client, (*name.summary)->behavior, traces);
  }
}

// The complete check would also have found what their triggers and views leave.
bool FunctionCalls::others_are_harmless(Server& server) {
  constexpr uint32_t kState = trace::anything | trace::setting | trace::defaults | trace::deallocates;
  Client& client = *server.client;
  const TransactionTexts& texts = server.left.texts;
  if (texts.count <= 1 || client.session.tracking != Tracking::catalog) return true;
  if (!texts.complete || (server.left.traces.kinds & kOutsideCatalog) != 0) return false;
  bool harmless = server.catalog->is_current(now());
  for (std::string_view rest = texts.all; !rest.empty(); rest.remove_prefix(rest.find('\0') + 1)) {
    std::optional<References> references = references_of(rest.data(), quoting_of(parameters_, server));
    if (!references) return false;
    // The scanner has found the calls of built-in functions. The name of a type begins with a space.
    for (Reference& each : *references)
      each.call = each.name.starts_with(' ') ? Call::certain : std::min(each.call, Call::possible);
    if (!collect(client, server.left.traces, *references)) {
      want(server, *references);
      harmless = false;
      continue;
    }
    for (const Name& name : names_) {
      const UncheckedCalls& unchecked = server.left.unchecked;
      const auto known = unchecked.calls.find(name.key);
      if (known != unchecked.calls.end() && known->second.transaction == unchecked.transaction) continue;
      const Behavior* behavior = name.summary != nullptr ? &(*name.summary)->behavior : nullptr;
      if (behavior != nullptr && (behavior->dynamic || (behavior->kinds & kState & ~trace::parsing) != 0))
        harmless = false;
      if (behavior != nullptr && behavior->caches_constants && (server.left.traces.kinds & trace::parsing) != 0)
        server.left.function_plans = Leftovers::kSeveralSettings;
      use<CatalogReader>().note_unchecked(server, name.key, name.summary);
    }
  }
  return harmless;
}

void FunctionCalls::apply(const Client& client, const Behavior& behavior, Traces& traces) const {
  if (behavior.may_write()) traces.kinds |= trace::draws;
  if (behavior.kinds == 0) return;
  traces.kinds |= behavior.kinds & kInherited;
  if ((behavior.kinds & trace::path) != 0)
    traces.kinds |= parser_kinds("all");  // the name of a local setting may be computed
  traces.checks |= behavior.kinds & (trace::objects | trace::library | trace::seed);
  if ((behavior.kinds & trace::deallocates) != 0) traces.checks |= trace::prepared;
  if ((behavior.kinds & kUnnamedSettings) != 0) {
    traces.kinds |= trace::function;
    traces.guess_all(behavior.parameters);
  }
  const ParameterSet& current = *client.server->parameters;
  for (const std::string& name : behavior.settings) {
    traces.kinds |= trace::setting;
    traces.settings.push_back(name);
    // A null value resets it, after which the startup value has to return.
    if (client.session.startup && own_value(*client.session.startup, name) != nullptr) traces.kinds |= trace::function;
    // The function may not have set it, and a default looks like any other value.
    if (name.find('.') == std::string::npos && !is_identity(name) && own_value(current, name) == nullptr)
      traces.kinds |= trace::listed;
  }
}

Behavior FunctionCalls::behavior_of(Server& server, const std::vector<std::string>& functions) {
  Catalog& catalog = use<CatalogReader>().catalog_of(server);
  Behavior behavior;
  for (const Reference& reference : references_to(functions, has_utf8_session(server))) {
    const SummaryRef* summary = catalog.summary_of(reference);
    if (summary != nullptr) behavior.add((*summary)->behavior);
  }
  return behavior;
}

std::optional<uint32_t> FunctionCalls::current_kinds(Server& server, const std::vector<std::string>& functions) {
  Catalog& catalog = use<CatalogReader>().catalog_of(server);
  uint32_t kinds = 0;
  for (const std::string& name : functions) {
    const SummaryRef* summary = catalog.summary_of({name, Use::read, Call::certain});
    if (summary == nullptr) return std::nullopt;
    kinds |= (*summary)->behavior.kinds;
  }
  return (kinds & trace::sequence) != 0 || catalog.is_current(now()) ? std::optional(kinds) : std::nullopt;
}

void FunctionCalls::note_ddl(const Server& server) const {
  ledger_.ddl_count(server.pool->database->server_name).fetch_add(1, std::memory_order_release);
}

// DROP cannot make a function leave more, because a name already stands for all of its objects.
void FunctionCalls::command_completed(Server& server, std::string_view tag) const {
  if (server.client == nullptr) return;
  const uint32_t seen = server.left.traces.kinds;
  if (tag.starts_with("COMMIT")) {
    if (server.left.defines) note_ddl(server);
  } else if (tag.starts_with("DO")) {
    if (server.client->session.tracking == Tracking::off || (seen & trace::creates) != 0) server.left.defines = true;
  } else if (tag.starts_with("ALTER") || tag.starts_with("CREATE")) {
    const bool of_relation = tag.starts_with("CREATE TABLE") || tag.starts_with("CREATE INDEX");
    if (!of_relation || ((seen | server.client->session.pins) & trace::temporary) == 0) server.left.defines = true;
  }
}

void FunctionCalls::transaction_ends(Server& server) {
  Traces& traces = server.left.traces;
  const bool may_define = (traces.kinds & trace::function) != 0 && mentions_ddl(server.left.texts.all);
  if (std::exchange(server.left.defines, false) || may_define) note_ddl(server);
  if (!server.requests.empty()) return;  // one session query follows the whole pipeline
  const bool has_calls = (traces.kinds & trace::call) != 0;
  const bool known =
      !has_calls || (server.left.unchecked.ddl_count == server.catalog->ddl_count() && others_are_harmless(server));
  server.left.texts.clear();
  if (known) return;
  // SessionSettings::restore_startup() causes another ReadyForQuery, and must not run again for it.
  if ((traces.kinds & trace::function) == 0 && server.pool->access.setting_functions) server.left.undone = true;
  check_everything(traces);
}

}  // namespace pgdba::pool
