#include "pool/function_calls.h"

#include <algorithm>
#include <utility>

#include "pool/core.h"
#include "pool/relay_text.h"

namespace pgdba::pool {

namespace {

// These have the same meaning in a function as in the client's own text.
constexpr uint32_t kInherited = trace::draws | trace::writes | trace::releases | trace::parser | trace::path;
// Only the complete check can follow these.
constexpr uint32_t kUnnamedSettings = trace::settings | trace::resets | trace::defaults;
constexpr size_t kMostWanted = 4096;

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
      references.push_back({name.substr(0, kLongestName), Use::read, true});
  }
  return references;
}

// False: a summary is missing, or the mode does not allow it.
bool FunctionCalls::collect(Client& client, const Traces& traces, const References& references) {
  Catalog& catalog = *client.server->catalog;
  const bool follows_bodies = client.session.tracking == Tracking::catalog;
  summaries_.clear();
  for (const Reference& reference : references) {
    if (!follows_bodies && std::ranges::find(traces.functions, reference.name) == traces.functions.end()) continue;
    if (!catalog.versions().matters(reference)) continue;
    const SummaryRef* summary = catalog.summary_of(reference);
    if (summary == nullptr || (!follows_bodies && !(*summary)->stable_c_only)) return false;
    summaries_.emplace_back(version_key(reference.name, reference.use), summary);
  }
  return !summaries_.empty();
}

void FunctionCalls::resolve(Client& client, Traces& traces, const References* references) {
  Server& server = *client.server;
  const Tracking tracking = client.session.tracking;
  if (tracking == Tracking::text && (traces.kinds & trace::settings) == 0) {
    traces.kinds &= ~trace::function;
    traces.functions.clear();
    return;
  }
  const auto is_ascii = [](const Reference& each) { return is_plain(each.name); };
  if (references != nullptr && !has_utf8_session(server) && !std::ranges::all_of(*references, is_ascii))
    references = nullptr;
  CatalogReader& reader = core_.catalog_reader_;
  const Catalog& catalog = reader.catalog_of(server);
  // The catalog leaves out temporary relations, and cannot have seen this transaction's DDL.
  const uint32_t session = traces.kinds | server.left.traces.kinds | client.session.pins;
  const bool eligible =
      references != nullptr && tracking != Tracking::server && (traces.kinds & trace::settings) == 0 &&
      (session & (trace::temporary | trace::creates | trace::executes)) == 0 && !server.left.defines &&
      traces.functions.size() < Traces::kMostFunctions && reader.is_readable(server);
  if (eligible && tracking == Tracking::catalog) reader.expect_calls(server);
  const bool known = eligible && catalog.is_current(core_.now_) && collect(client, traces, *references);
  const auto is_dynamic = [](const auto& each) { return (*each.second)->behavior.dynamic; };
  if (!known || std::ranges::any_of(summaries_, is_dynamic)) {
    References& wanted = server.left.wanted;
    if (references != nullptr && !known && wanted.size() < kMostWanted)
      wanted.insert(wanted.end(), references->begin(), references->end());
    if (known && std::ranges::any_of(summaries_, [](const auto& each) { return (*each.second)->behavior.defines; }))
      server.left.defines = true;
    return check_everything(traces);
  }
  if (tracking != Tracking::catalog) reader.expect_calls(server);
  if ((server.left.traces.kinds & trace::call) == 0) server.left.unchecked.ddl_count = catalog.ddl_count();
  traces.kinds = (traces.kinds & ~trace::function) | trace::call;
  for (const auto& [key, summary] : summaries_) {
    reader.note_unchecked(server, key, *summary);
    apply(client, (*summary)->behavior, traces);
    if ((*summary)->behavior.caches_plans) server.left.runs_plans = true;
  }
}

void FunctionCalls::apply(const Client& client, const Behavior& behavior, Traces& traces) const {
  if (behavior.may_write()) traces.kinds |= trace::draws;
  if (behavior.kinds == 0) return;
  traces.kinds |= behavior.kinds & kInherited;
  if ((behavior.kinds & trace::path) != 0)
    traces.kinds |= trace::parser;  // the name of a local setting may be computed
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
    if (client.session.startup && core_.own_value(*client.session.startup, name) != nullptr)
      traces.kinds |= trace::function;
    // The function may not have set it, and a default looks like any other value.
    if (name.find('.') == std::string::npos && !is_identity(name) && core_.own_value(current, name) == nullptr)
      traces.kinds |= trace::listed;
  }
}

Behavior FunctionCalls::behavior_of(Server& server, const std::vector<std::string>& functions) {
  Catalog& catalog = core_.catalog_reader_.catalog_of(server);
  Behavior behavior;
  for (const Reference& reference : references_to(functions, has_utf8_session(server))) {
    const SummaryRef* summary = catalog.summary_of(reference);
    if (summary != nullptr) behavior.add((*summary)->behavior);
  }
  return behavior;
}

std::optional<uint32_t> FunctionCalls::current_kinds(Server& server, const std::vector<std::string>& functions) {
  Catalog& catalog = core_.catalog_reader_.catalog_of(server);
  uint32_t kinds = 0;
  for (const std::string& name : functions) {
    const SummaryRef* summary = catalog.summary_of({name});
    if (summary == nullptr) return std::nullopt;
    kinds |= (*summary)->behavior.kinds;
  }
  return (kinds & trace::sequence) != 0 || catalog.is_current(core_.now_) ? std::optional(kinds) : std::nullopt;
}

void FunctionCalls::note_ddl(const Server& server) const {
  core_.ledger_.ddl_count(server.pool->database->server_name).fetch_add(1, std::memory_order_release);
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

void FunctionCalls::transaction_ends(Server& server) const {
  if (std::exchange(server.left.defines, false)) note_ddl(server);
  Traces& traces = server.left.traces;
  if ((traces.kinds & trace::call) == 0) return;
  const uint64_t ddl_count = server.catalog->ddl_count();
  if (std::exchange(server.left.unchecked.ddl_count, ddl_count) == ddl_count) return;
  // SessionSettings::restore_startup() causes another ReadyForQuery, and must not run again for it.
  if ((traces.kinds & trace::function) == 0 && server.pool->access.setting_functions) server.left.undone = true;
  check_everything(traces);
}

}  // namespace pgdba::pool
