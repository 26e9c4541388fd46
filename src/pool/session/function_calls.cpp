#include "pool/session/function_calls.h"

#include <algorithm>
#include <utility>

#include "base/text.h"
#include "pool/sql/parser_dependence.h"

namespace pgdba::pool {

namespace {

// These have the same meaning in a function as in the client's own text.
constexpr uint32_t kInherited = trace::draws | trace::writes | trace::releases | trace::parsing | trace::path;
// Only the complete check can follow these.
constexpr uint32_t kUnnamedSettings = trace::settings | trace::resets | trace::defaults;
constexpr size_t kMostResolved = 256;
constexpr uint32_t kOutsideCatalog = trace::temporary | trace::creates | trace::executes;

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

Ddl FunctionCalls::ddl_of() const {
  return defines_code_ ? Ddl::code : defines_ ? Ddl::tables : Ddl::none;
}

// Their definitions are read before the session query.
void FunctionCalls::want(const References& references) {
  constexpr size_t kMostWanted = 4096;
  for (const Reference& reference : references) {
    if (wanted_.size() < kMostWanted && (server_.has_utf8_session() || is_plain(reference.name)))
      wanted_.push_back(reference);
  }
}

void FunctionCalls::assigned() {
  texts_.recorded = state_.sessions().has_calls;
  skipped_ = false;
  if (client().own || !state_.catalog.surveys()) return;
  state_.catalog.expect_use();
  const Survey* survey = state_.catalog.current().survey(now());
  if (survey == nullptr || survey->needs_texts()) texts_.recorded = true;
}

void FunctionCalls::add_text(std::string_view sql) {
  texts_.add(sql);
  if (!server_.reads_changes && may_read_changes(sql)) server_.reads_changes = true;
}

// Through a function or a view. Few databases have one, and in these a name counts until its definition has been read.
bool FunctionCalls::may_read_changes(std::string_view sql) {
  Catalog& catalog = state_.catalog.current();
  if (!catalog.last_survey().unnamed.reads_changes) return false;
  std::optional<References> references = references_of(sql, state_.quoting());
  return !references || std::ranges::any_of(*references, [&](Reference each) {
    each.call = std::min(each.call, Call::possible);
    if (!catalog.versions().matters(each)) return false;
    const SummaryRef* summary = catalog.summary_of(each);
    return summary == nullptr || (*summary)->behavior.reads_changes;
  });
}

// Its parameter types are recorded as quoted names.
void FunctionCalls::add_prepared_text(std::string_view body) {
  const std::string_view text = body.substr(0, body.find('\0'));
  References types;
  add_parameter_types(types, body);
  if (types.empty()) return add_text(text);
  std::string all;
  for (const Reference& type : types) all += '"' + type.name + "\";";
  add_text(all.append(text));
}

// False: a summary is missing, or the mode does not allow it.
bool FunctionCalls::collect(const Traces& traces, const References& references, std::vector<Name>& names) {
  Catalog& catalog = state_.catalog.current();
  const bool follows_bodies = client().tracking == Tracking::catalog, utf8 = server_.has_utf8_session();
  names.reserve(references.size());
  for (const Reference& reference : references) {
    if (!utf8 && !is_plain(reference.name)) return false;
    if (!follows_bodies && std::ranges::find(traces.functions, reference.name) == traces.functions.end()) continue;
    const bool matters = catalog.versions().matters(reference);
    const SummaryRef* summary = matters ? catalog.summary_of(reference) : nullptr;
    if (matters && (summary == nullptr || (!follows_bodies && !(*summary)->stable_c_only))) return false;
    names.push_back({summary_key(reference), summary});
  }
  return true;
}

// The catalog leaves out temporary relations, has not seen this transaction's DDL, and assumes standard strings.
bool FunctionCalls::is_eligible(const Traces& traces, const References& references) {
  const uint32_t kinds = traces.kinds | state_.traces().kinds | session().pins();
  const auto is_ascii = [](const Reference& each) { return is_plain(each.name); };
  return client().tracking != Tracking::server && (traces.kinds & trace::settings) == 0 &&
         (kinds & kOutsideCatalog) == 0 && !defines_ && traces.functions.size() < Traces::kMostFunctions &&
         space().parser_settings(*client().parameters)->values[1] != "off" &&
         (server_.has_utf8_session() || std::ranges::all_of(references, is_ascii)) && state_.catalog.is_readable();
}

void FunctionCalls::resolve(Traces& traces, const References* references) {
  const Tracking tracking = client().tracking;
  if (tracking == Tracking::text && (traces.kinds & trace::settings) == 0) {
    traces.kinds &= ~trace::function;
    traces.functions.clear();
    return;
  }
  const Catalog& catalog = state_.catalog.current();
  state_.sessions().has_calls = true;
  const bool recorded = std::exchange(texts_.recorded, true);
  if (references == nullptr || !is_eligible(traces, *references)) return check_everything(traces);
  state_.catalog.expect_use();
  std::vector<Name> names;
  const auto any = [&](bool Behavior::* flag) {
    return std::ranges::any_of(
        names, [&](const Name& each) { return each.summary != nullptr && (*each.summary)->behavior.*flag; });
  };
  if (!recorded || !catalog.is_current(now()) || !collect(traces, *references, names) ||
      std::ranges::none_of(names, [](const Name& each) { return each.summary != nullptr; })) {
    want(*references);
    return check_everything(traces);
  }
  for (const Name& name : names) {
    if (name.summary != nullptr) suspect_ddl((*name.summary)->behavior.defines);
  }
  if (any(&Behavior::dynamic)) return check_everything(traces);
  if (!state_.has(trace::call)) {
    ddl_count_ = catalog.ddl_counts().all;
    resolved_.clear();
  }
  traces.kinds = (traces.kinds & ~trace::function) | trace::call;
  for (const Name& name : names) {
    if (name.summary == nullptr) continue;
    apply((*name.summary)->behavior, traces);
    if (resolved_.size() < kMostResolved && std::ranges::count(resolved_, name.key) == 0) resolved_.push_back(name.key);
  }
}

// For one statement. The definitions of names that may not be harmless are read before the session query.
bool FunctionCalls::names_are_harmless(References references) {
  Catalog& catalog = state_.catalog.current();
  const bool current = catalog.is_current(now()), utf8 = server_.has_utf8_session();
  bool harmless = current;
  references.push_back({std::string(kImplicitObjects)});
  for (Reference& each : references) {
    // The scanner has found the calls of built-in functions. The name of a type begins with a space.
    each.call = each.name.starts_with(' ') ? Call::certain : std::min(each.call, Call::possible);
    if (!utf8 && !is_plain(each.name)) harmless = false;
    if (!current || !catalog.versions().matters(each)) continue;
    if (state_.has(trace::call) && std::ranges::count(resolved_, summary_key(each)) != 0) continue;
    const SummaryRef* summary = catalog.summary_of(each);
    if (summary == nullptr || (*summary)->behavior.may_leave_state()) harmless = false;
    if (summary != nullptr && (*summary)->behavior.may_change_parsing()) state_.mix_plans();
  }
  if (!harmless) want(references);
  return harmless;
}

// The triggers, views, policies, defaults, operators and casts that the transaction has used.
bool FunctionCalls::objects_are_harmless() {
  const Tracking tracking = client().tracking;
  if (texts_.count == 0 || tracking == Tracking::off || tracking == Tracking::text || !state_.catalog.surveys())
    return true;
  state_.catalog.expect_use();
  const Survey* survey = state_.catalog.current().survey(now());
  if (survey != nullptr && !survey->needs_texts()) return true;
  // The server cannot be queried, and will be closed.
  if (survey == nullptr && (client().pass != 0 || !server_.requests.certain())) return true;
  const uint32_t kinds = state_.traces().kinds;
  if (texts_.count == 1 && (kinds & trace::call) != 0 && tracking == Tracking::catalog) return true;
  // A pinned client can lose nothing before it releases its server.
  const bool stays = session().pins() != 0 && (kinds & trace::releases) == 0;
  if (stays && (survey == nullptr || (session().pins() & kOutsideCatalog) != 0)) {
    skipped_ = true;
    return true;
  }
  bool harmless = texts_.complete && (kinds & kOutsideCatalog) == 0;
  if (!stays && std::exchange(skipped_, false)) harmless = false;
  std::string_view previous;
  for (std::string_view rest = texts_.all; !rest.empty(); rest.remove_prefix(previous.size() + 1)) {
    if (const std::string_view text = rest.data(); std::exchange(previous, text) == text) continue;
    std::optional<References> references = references_of(previous, state_.quoting());
    // DDL names functions without calling them. The scanner has found its calls.
    if (references && sql::Lexer(previous).next().is_any({"create", "alter"})) {
      for (Reference& each : *references) each.call = Call::none;
    }
    if (!references || !names_are_harmless(std::move(*references))) harmless = false;
  }
  return harmless;
}

void FunctionCalls::apply(const Behavior& behavior, Traces& traces) const {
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
  const ParameterSet& current = *server_.parameters;
  for (const std::string& name : behavior.settings) {
    traces.kinds |= trace::setting;
    traces.settings.push_back(name);
    // A null value resets it, after which the startup value has to return.
    if (client().startup && space().value_of(*client().startup, name) != nullptr) traces.kinds |= trace::function;
    // The function may not have set it, and a default looks like any other value.
    if (name.find('.') == std::string::npos && !is_identity(name) && space().value_of(current, name) == nullptr)
      traces.kinds |= trace::listed;
  }
}

std::optional<uint32_t> FunctionCalls::current_kinds(const std::vector<std::string>& functions) {
  Catalog& catalog = state_.catalog.current();
  uint32_t kinds = 0;
  for (const std::string& name : functions) {
    const SummaryRef* summary = catalog.summary_of({name, Use::read, Call::certain});
    if (summary == nullptr) return std::nullopt;
    kinds |= (*summary)->behavior.kinds;
  }
  return (kinds & trace::sequence) != 0 || catalog.is_current(now()) ? std::optional(kinds) : std::nullopt;
}

void FunctionCalls::suspect_ddl(Ddl ddl) {
  if (ddl != Ddl::none) defines_ = true;
  if (ddl != Ddl::code) return;
  defines_code_ = true;
  if (!std::exchange(texts_.recorded, true)) texts_.add_unknown();
}

// DROP cannot make a function leave more, because a name already stands for all of its objects.
void FunctionCalls::command_completed(std::string_view tag) {
  if (server_.frontend == nullptr) return;
  const uint32_t seen = state_.traces().kinds;
  const bool tracked = client().tracking != Tracking::off;
  if (tag.starts_with("COMMIT")) {
    state_.catalog.note_ddl(ddl_of());
  } else if (tag.starts_with("DO")) {
    // transaction_ends() examines its text.
    if (!tracked || (seen & trace::creates) != 0) suspect_ddl(tracked && texts_.complete ? Ddl::tables : Ddl::code);
  } else if (tag.starts_with("CREATE TABLE") || tag.starts_with("CREATE INDEX")) {
    const bool calls = !tracked || (seen & (trace::anything | trace::setting | trace::call | trace::irreversible)) != 0;
    if (((seen | session().pins()) & trace::temporary) == 0) suspect_ddl(calls ? Ddl::code : Ddl::tables);
  } else if (tag.starts_with("ALTER") || tag.starts_with("CREATE")) {
    suspect_ddl(Ddl::code);
  }
}

void FunctionCalls::transaction_ends() {
  if (state_.has(trace::function)) suspect_ddl(mentions_ddl(texts_.all));
  state_.catalog.note_ddl(ddl_of());
  defines_ = defines_code_ = false;
  if (!server_.requests.empty()) return;  // one session query follows the whole pipeline
  const bool has_calls = state_.has(trace::call);
  const bool known = objects_are_harmless() && (!has_calls || ddl_count_ == state_.catalog.current().ddl_counts().all);
  texts_.clear();
  if (known) return;
  // SessionSettings::restore_startup() causes another ReadyForQuery, and must not run again for it.
  if (!state_.has(trace::function) && pool().access.setting_functions) {
    if (!has_calls) state_.save_parameters();
    state_.set_needs_restore(true);
  }
  state_.add(trace::function, trace::objects);
}

}  // namespace pgdba::pool
