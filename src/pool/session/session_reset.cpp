#include "pool/session/session_reset.h"

#include <utility>

#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

bool may_time_out(const ParameterSet& settings) {
  return has_short_timeout(settings.own) || has_short_timeout(settings.own, "transaction_timeout");
}

}  // namespace

// Where a failure is foreseeable, the client's requests stay here, so that it can have another server. A client that
// is the target of a signal may send no request.
bool SessionReset::is_likely_to_fail() const {
  const Greeting& greeting = client().greeting;
  return pool().access.reset != ResetMethod::pipeline || session().may_be_signaled() ||
         (greeting.unproved && !greeting.unchecked) || (server_.start && server_.start->short_timeout) ||
         may_time_out(*server_.parameters) || may_time_out(*client().parameters) ||
         find_setting(client().parameters->own, "temp_buffers") != nullptr;
}

// Plans contain constants as they were read under DateStyle and similar settings, and the results of IMMUTABLE
// functions. DISCARD SEQUENCES would waste the values that a CACHE has preallocated (sequence_values.h).
ResetOptions SessionReset::begin() {
  const DatabaseFacts facts = state_.catalog.facts();
  const bool other_constants = changes_constants();
  state_.set_plans(parser_hash());
  if (!facts.caches_sequences) sequences_.cleared();
  due_ = false;
  return {.default_role = !server_.start || server_.start->role != "none",
          .avoids_jit = server_.hinders_queries,
          .sequences = !facts.caches_sequences,
          .plans = other_constants || facts.immutable_reads_session};
}

void SessionReset::send_query() {
  const ResetOptions options = begin();
  client().want_input(false);
  server_.send_query(InternalQuery::handover,
                     pool().access.reset == ResetMethod::discard_all ? "DISCARD ALL" : reset_query(options));
}

void SessionReset::query_answered() {
  if (pool().access.reset == ResetMethod::query) pool().access.reset = ResetMethod::pipeline;
  server_.parameters = space().with_own(server_.parameters, {});
}

void SessionReset::send_pipeline(bool repeatable, StatementRef unnamed) {
  const Parameters& wanted = client().parameters;
  const ResetOptions options = begin();
  if (!pipeline_.is_for(server_.parameters, wanted, options))
    pipeline_.build(server_.parameters, wanted, options, server_.settings_sql(initial_parameters(), wanted));
  batch().pass(pipeline_.messages());
  pipeline_.sent();
  holds_input_ = false;
  repeatable_ = repeatable;
  requests_.clear();
  unnamed_ = std::move(unnamed);
  ++server_.hidden_queries;
}

void SessionReset::command_completed() {
  if (!pipeline_.completed()) return;
  --server_.hidden_queries;
  unnamed_.reset();
  holds_input_ = false;
}

// A value that has once been another one is always set, because a reload may have changed its default.
Parameters SessionReset::initial_parameters() {
  auto& values = initial_.values;
  for (size_t i = 0; i < values.size(); ++i) {
    if (values[i] != server_.parameters->values[i]) values[i].emplace(1, '\0');  // no client has this value
  }
  return space().intern(initial_);
}

void SessionReset::query_failed(std::string_view error_body) {
  const wire::ErrorFields error = wire::parse_error_response(error_body).value_or(wire::ErrorFields{});
  if (error.sqlstate == "42501") pool().access.reset = ResetMethod::discard_all;
  server_.close(std::string(kResetFailed).append(error.message));
}

void SessionReset::note_requests(std::string_view requests) {
  constexpr size_t kMostRepeated = 65536;
  repeatable_ = repeatable_ && requests_.size() + requests.size() <= kMostRepeated;
  if (repeatable_) requests_.append(requests);
}

}  // namespace pgdba::pool
