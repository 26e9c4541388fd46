#include "pool/session/session_reset.h"

#include <utility>

#include "pool/catalog/catalog_reader.h"
#include "pool/closer.h"
#include "pool/prepared/statement_relay.h"
#include "pool/recovery/recovery_driver.h"
#include "pool/relay/batch.h"
#include "pool/relay/internal_queries.h"
#include "pool/relay/relay_text.h"
#include "pool/servers/assignment.h"
#include "pool/session/placeholders.h"
#include "wire/pg_build.h"
#include "wire/pg_parse.h"

namespace pgdba::pool {

namespace {

constexpr std::string_view kResetFailed = "its session could not be reset: ";

bool may_time_out(const ParameterSet& settings) {
  return has_short_timeout(settings.own) || has_short_timeout(settings.own, "transaction_timeout");
}

}  // namespace

bool SessionReset::assigned(Server& server) {
  Client& client = *server.client;
  ResetState& reset = server.reset;
  if (reset.plans == 0) reset.plans = parameters_.parser_settings(*client.session.parameters)->hash;
  if (!reset.due || !needs_query(server)) return false;
  const ResetOptions options = begin(server);
  want_input(client, false);
  const bool discards_all = server.pool->access.reset == ResetMethod::discard_all;
  use<InternalQueries>().start(server, InternalQuery::handover, discards_all ? "DISCARD ALL" : reset_query(options));
  return true;
}

// Where a failure is foreseeable, the client's requests stay here, so that it can have another server. A client that
// is the target of a signal may send no request.
bool SessionReset::needs_query(const Server& server) const {
  const Session& session = server.client->session;
  return server.pool->access.reset != ResetMethod::pipeline || session.signal_holds != 0 ||
         (session.greeting.unproved && !session.greeting.unchecked) || (server.start && server.start->short_timeout) ||
         may_time_out(*server.parameters) || may_time_out(*session.parameters) ||
         find_setting(session.parameters->own, "temp_buffers") != nullptr;
}

void SessionReset::released(Server& server, const Client& client) const {
  if (server.reset.due || server.reset.plans == 0) return;  // none of its requests has run
  if (server.reset.plans != parameters_.parser_settings(*client.session.parameters)->hash)
    server.reset.plans = ResetState::kMixedPlans;
}

// Plans contain constants as they were read under DateStyle and similar settings, and the results of IMMUTABLE
// functions. DISCARD SEQUENCES would waste the values that a CACHE has preallocated (sequence_values.h).
ResetOptions SessionReset::begin(Server& server) {
  const DatabaseFacts facts = use<CatalogReader>().facts(server);
  const size_t settings = parameters_.parser_settings(*server.client->session.parameters)->hash;
  const bool other_constants = std::exchange(server.reset.plans, settings) != settings;
  if (other_constants) server.statements.invalidate();  // PostgreSQL would parse them under the current settings
  if (!facts.caches_sequences) server.left.stranger = server.left.drawn = false;
  server.reset.due = false;
  return {.default_role = !server.start || server.start->role != "none",
          .avoids_jit = server.left.hinders_queries,
          .sequences = !facts.caches_sequences,
          .plans = other_constants || facts.immutable_reads_session};
}

// A value that has once been another one is always set, because a reload may have changed its default.
Parameters SessionReset::initial_parameters(Server& server) {
  auto& values = server.reset.initial.values;
  for (size_t i = 0; i < values.size(); ++i) {
    if (values[i] != server.parameters->values[i]) values[i].emplace(1, '\0');  // no client has this value
  }
  return parameters_.intern(server.reset.initial);
}

void SessionReset::query_answered(Server& server) {
  Pool& pool = *server.pool;
  if (pool.access.reset == ResetMethod::query) pool.access.reset = ResetMethod::pipeline;
  server.parameters = parameters_.with_own(server.parameters, {});
  use<Assignment>().requeue(*server.client);
}

void SessionReset::query_failed(Server& server, std::string_view error_body) {
  const wire::ErrorFields error = wire::parse_error_response(error_body).value_or(wire::ErrorFields{});
  if (error.sqlstate == "42501") server.pool->access.reset = ResetMethod::discard_all;
  server.close(std::string(kResetFailed).append(error.message));
}

// PostgreSQL reports changed parameters only before ReadyForQuery, so an empty Query keeps them from the client.
void SessionReset::send_pipeline(Server& server) {
  const Parameters& wanted = server.client->session.parameters;
  ResetPipeline& pipeline = server.reset.pipeline;
  const ResetOptions options = begin(server);
  if (!pipeline.is_for(server.parameters, wanted, options))
    pipeline.build(server.parameters, wanted, options,
                   settings_sql(parameters_, server, initial_parameters(server), wanted));
  use<Batch>().pass(pipeline.messages());
  pipeline.sent();
  server.reset.holds_input = false;
  server.reset.repeatable = !server.client->recovery;
  server.reset.requests.clear();
  server.reset.unnamed = server.client->session.unnamed;
  ++server.ours.hidden;
  if (server.parameters == wanted) return;
  wire::append_query(server.ours.preface, "");
  use<Batch>().pass(server.ours.preface);
  ++server.ours.hidden;
}

void SessionReset::note_requests(Server& server, std::string_view requests) {
  constexpr size_t kMostRepeated = 65536;
  ResetState& reset = server.reset;
  reset.repeatable = reset.repeatable && reset.requests.size() + requests.size() <= kMostRepeated;
  if (reset.repeatable) reset.requests.append(requests);
}

bool SessionReset::holds(Client& client, char type) const {
  if (type == wire::frontend::terminate) return false;
  want_input(client, false);
  return true;
}

bool SessionReset::read_response(Server& server, const wire::Message& message) {
  if (message.type == wire::backend::error_response) {
    pipeline_failed(server, message.body);
    return false;
  }
  if (message.type == wire::backend::ready_for_query) {
    server.close("server sent an unexpected ReadyForQuery");
    return false;
  }
  if (message.type == wire::backend::command_complete && server.reset.pipeline.completed()) {
    --server.ours.hidden;
    server.reset.unnamed.reset();
    server.reset.holds_input = false;
  }
  return true;
}

void SessionReset::repeat_elsewhere(Server& server, std::string_view why) {
  Client& client = *server.client;
  Requests::Failed skipped;
  skipped.undone.assign(server.requests.pending().rbegin(), server.requests.pending().rend());
  use<StatementRelay>().undo(server, skipped);
  client.session.unnamed = server.reset.unnamed;
  client.held.insert(0, server.reset.requests);
  server.parting.cut_off = std::exchange(client.pass, 0) != 0;
  server.internal_query = InternalQuery::handover;  // none of its client's requests counts as sent
  want_input(client, false);
  server.close(why);
}

// PostgreSQL skips the requests that have been sent.
void SessionReset::pipeline_failed(Server& server, std::string_view error_body) {
  Client& client = *server.client;
  const wire::ErrorFields error = wire::parse_error_response(error_body).value_or(wire::ErrorFields{});
  const bool interrupted = error.sqlstate.starts_with("57") || error.sqlstate == "26000";
  if (server.reset.pipeline.applies_settings() && !interrupted) {
    const std::string notice = drop_rejected_placeholder(parameters_, client.session, error.sqlstate, error.message);
    const std::string text = "invalid server parameter: " + std::string(error.message);
    if (notice.empty()) return client.close({.sqlstate = error.sqlstate, .text = text});
    send(client, notice);
  }
  if (error.severity != "ERROR") note_loss(*server.pool);
  if (server.pool->access.reset == ResetMethod::pipeline) server.pool->access.reset = ResetMethod::query;
  const std::string why = std::string(kResetFailed).append(error.message);
  if (server.reset.repeatable && !server.guard.canceled) return repeat_elsewhere(server, why);
  if (use<RecoveryDriver>().take_over(server, LossCause::superseded, why)) return;
  const std::string text =
      "the server connection could not be reset (" + std::string(error.message) + "): the statement was not executed";
  client.close({.sqlstate = "08006", .text = text});
}

}  // namespace pgdba::pool
