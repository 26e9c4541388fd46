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
constexpr size_t kMostResolved = 256;
constexpr uint32_t kOutsideCatalog = trace::temporary | trace::creates | trace::executes;

// Their definitions are read before the session query.
void want(Server& server, const References& references) {
  constexpr size_t kMostWanted = 4096;
  for (const Reference& reference : references) {
    if (server.left.wanted.size() < kMostWanted && (has_utf8_session(server) || is_plain(reference.name)))
      server.left.wanted.push_back(reference);
  }
}

Ddl ddl_of(const Server& server) {
  return server.left.calls.defines_code ? Ddl::code : server.left.defines ? Ddl::tables : Ddl::none;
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
  reader.expect_use(server);
  const auto any = [&](bool Behavior::*flag) {
    return std::ranges::any_of(
        names_, [&](const Name& each) { return each.summary != nullptr && (*each.summary)->behavior.*flag; });
  };
  if (!recorded || !catalog.is_current(now()) || !collect(client, traces, *references) ||
      std::ranges::none_of(names_, [](const Name& each) { return each.summary != nullptr; })) {
    want(server, *references);
    return check_everything(traces);
  }
  for (const Name& name : names_) {
    if (name.summary != nullptr) suspect_ddl(server, (*name.summary)->behavior.defines);
  }
  if (any(&Behavior::dynamic)) return check_everything(traces);
  TransactionCalls& calls = server.left.calls;
  if ((server.left.traces.kinds & trace::call) == 0) {
    calls.ddl_count = catalog.ddl_counts().all;
    calls.resolved.clear();
  }
  traces.kinds = (traces.kinds & ~trace::function) | trace::call;
  for (const Name& name : names_) {
    if (name.summary == nullptr) continue;
    apply(client, (*name.summary)->behavior, traces);
    if (calls.resolved.size() < kMostResolved && std::ranges::count(calls.resolved, name.key) == 0)
      calls.resolved.push_back(name.key);
  }
}

// For one statement. The definitions of names that may not be harmless are read before the session query.
bool FunctionCalls::names_are_harmless(Server& server, References references) {
  Catalog& catalog = *server.catalog;
  Traces& traces = server.left.traces;
  const bool current = catalog.is_current(now()), utf8 = has_utf8_session(server);
  bool harmless = current;
  references.push_back({std::string(kImplicitObjects)});
  for (Reference& each : references) {
    // The scanner has found the calls of built-in functions. The name of a type begins with a space.
    each.call = each.name.starts_with(' ') ? Call::certain : std::min(each.call, Call::possible);
    if (!utf8 && !is_plain(each.name)) harmless = false;
    if (!current || !catalog.versions().matters(each)) continue;
    if ((traces.kinds & trace::call) != 0 && std::ranges::count(server.left.calls.resolved, summary_key(each)) != 0)
      continue;
    const SummaryRef* summary = catalog.summary_of(each);
    if (summary == nullptr || (*summary)->behavior.may_leave_state()) harmless = false;
    if (summary != nullptr && (*summary)->behavior.may_change_parsing()) server.reset.plans = ResetState::kMixedPlans;
  }
  if (!harmless) want(server, references);
  return harmless;
}

// The triggers, views, policies, defaults, operators and casts that the transaction has used.
bool FunctionCalls::objects_are_harmless(Server& server) {
  const Session& session = server.client->session;
  const TransactionTexts& texts = server.left.texts;
  if (texts.count == 0 || session.tracking == Tracking::off || session.tracking == Tracking::text ||
      !use<CatalogReader>().surveys(*server.pool))
    return true;
  use<CatalogReader>().expect_use(server);
  const Survey* survey = server.catalog->survey(now());
  if (survey != nullptr && !survey->needs_texts()) return true;
  // The server cannot be queried, and will be closed.
  if (survey == nullptr && (server.client->pass != 0 || !server.requests.certain())) return true;
  const uint32_t kinds = server.left.traces.kinds;
  if (texts.count == 1 && (kinds & trace::call) != 0 && session.tracking == Tracking::catalog) return true;
  // A pinned client can lose nothing before it releases its server.
  const bool stays = session.pins != 0 && (kinds & trace::releases) == 0;
  if (stays && (survey == nullptr || (session.pins & kOutsideCatalog) != 0)) {
    server.left.calls.skipped = true;
    return true;
  }
  bool harmless = texts.complete && (kinds & kOutsideCatalog) == 0;
  if (!stays && std::exchange(server.left.calls.skipped, false)) harmless = false;
  std::string_view previous;
  for (std::string_view rest = texts.all; !rest.empty(); rest.remove_prefix(previous.size() + 1)) {
    if (const std::string_view text = rest.data(); std::exchange(previous, text) == text) continue;
    std::optional<References> references = references_of(previous, quoting_of(parameters_, server));
    // DDL names functions without calling them. The scanner has found its calls.
    if (references && sql::Lexer(previous).next().is_any({"create", "alter"})) {
      for (Reference& each : *references) each.call = Call::none;
    }
    if (!references || !names_are_harmless(server, std::move(*references))) harmless = false;
  }
  return harmless;
}

void FunctionCalls::apply(const Client& client, const Behavior& behavior, Traces& traces) const {
  if (behavior.may_write()) traces.kinds |= trace::draws;
  if (behavior.kinds == 0) return;
  traces.kinds |= behavior.kinds & kInherited;
  if ((behavior.kinds & trace::path) != 0)
    traces.kinds |= parser_kinds("all");  // the name of a local setting may be computed
  traces.checks |= behavior.kinds & (trace::objects | trace::irreversible);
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

void FunctionCalls::suspect_ddl(Server& server, Ddl ddl) {
  if (ddl != Ddl::none) server.left.defines = true;
  if (ddl != Ddl::code) return;
  server.left.calls.defines_code = true;
  if (!std::exchange(server.left.texts.recorded, true)) server.left.texts.add_unknown();
}

// DROP cannot make a function leave more, because a name already stands for all of its objects.
void FunctionCalls::command_completed(Server& server, std::string_view tag) const {
  if (server.client == nullptr) return;
  const uint32_t seen = server.left.traces.kinds;
  const bool tracked = server.client->session.tracking != Tracking::off;
  if (tag.starts_with("COMMIT")) {
    use<CatalogReader>().note_ddl(server, ddl_of(server));
  } else if (tag.starts_with("DO")) {
    // transaction_ends() examines its text.
    if (!tracked || (seen & trace::creates) != 0)
      suspect_ddl(server, tracked && server.left.texts.complete ? Ddl::tables : Ddl::code);
  } else if (tag.starts_with("CREATE TABLE") || tag.starts_with("CREATE INDEX")) {
    const bool calls = !tracked || (seen & (trace::anything | trace::setting | trace::call | trace::irreversible)) != 0;
    if (((seen | server.client->session.pins) & trace::temporary) == 0)
      suspect_ddl(server, calls ? Ddl::code : Ddl::tables);
  } else if (tag.starts_with("ALTER") || tag.starts_with("CREATE")) {
    suspect_ddl(server, Ddl::code);
  }
}

void FunctionCalls::transaction_ends(Server& server) {
  Traces& traces = server.left.traces;
  if ((traces.kinds & trace::function) != 0) suspect_ddl(server, mentions_ddl(server.left.texts.all));
  use<CatalogReader>().note_ddl(server, ddl_of(server));
  server.left.defines = server.left.calls.defines_code = false;
  if (!server.requests.empty()) return;  // one session query follows the whole pipeline
  const bool has_calls = (traces.kinds & trace::call) != 0;
  const bool known =
      objects_are_harmless(server) && (!has_calls || server.left.calls.ddl_count == server.catalog->ddl_counts().all);
  server.left.texts.clear();
  if (known) return;
  // SessionSettings::restore_startup() causes another ReadyForQuery, and must not run again for it.
  if ((traces.kinds & trace::function) == 0 && server.pool->access.setting_functions) {
    if (!has_calls && !server.left.undone) server.client->session.before_call = server.client->session.parameters;
    server.left.undone = true;
  }
  check_everything(traces);
}

}  // namespace pgdba::pool
