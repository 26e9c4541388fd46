#include "pool/recovery/failed_transaction.h"

#include <algorithm>

#include "pool/connection/message_cursor.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

std::string lost_transaction_error(bool canceled) {
  std::string message;
  if (canceled) {
    wire::append_error(
        message, {.severity = "ERROR", .sqlstate = "57014", .message = "canceling statement due to user request"});
    return message;
  }
  wire::append_error(message, {.severity = "ERROR",
                               .sqlstate = "40001",
                               .message = "the transaction was rolled back because its server was lost",
                               .hint = "The transaction might succeed if retried."});
  return message;
}

void FailedTransaction::report(bool canceled, std::string& responses) {
  if (!state_.skipping) responses += lost_transaction_error(canceled);
  state_.reported = state_.skipping = true;
}

void FailedTransaction::end_batch(std::string& responses) {
  state_.skipping = false;
  wire::append_ready_for_query(responses, !state_.in_block ? 'I' : state_.reported ? 'E' : 'T');
}

void FailedTransaction::answer_outstanding(std::span<const Request> requests, bool canceled, std::string& responses) {
  for (const Request request : requests) {
    if (request != Request::sync || !state_.reported) report(canceled, responses);
    if (ends_batch(request)) end_batch(responses);
  }
}

Effect FailedTransaction::effect_of_request(const wire::Message& request, const ClientStatements* statements) {
  PortalEffects& portals = state_.portals;
  const std::string_view first_field = request.body.substr(0, request.body.find('\0'));
  if (request.type == wire::frontend::query) return effect_of(first_field);
  if (request.type == wire::frontend::execute) return portals.of(first_field);
  if (request.type == wire::frontend::parse) {
    const auto parse = wire::parse_parse(request.body);  // only the beginning of a large message is available
    Effect& effect = first_field.empty() ? portals.unnamed_statement : state_.parsed[std::string(first_field)];
    return effect = parse ? effect_of(parse->query) : Effect{};
  }
  const auto bind = request.type == wire::frontend::bind ? wire::parse_bind(request.body) : std::nullopt;
  if (!bind) return {};
  const StatementRef* named = statements != nullptr ? statements->find(bind->statement) : nullptr;
  const auto parsed = state_.parsed.find(bind->statement);
  portals.bind(bind->portal, bind->statement.empty()         ? portals.unnamed_statement
                             : named != nullptr              ? (*named)->effect
                             : parsed != state_.parsed.end() ? parsed->second
                                                             : Effect{});
  return portals.of(bind->portal);
}

FailedTransaction::Next FailedTransaction::answer_request(const wire::Message& request, ClientStatements* statements,
                                                          std::string& responses) {
  switch (request.type) {
    case wire::frontend::flush:
    case wire::frontend::copy_data:
    case wire::frontend::copy_done:
    case wire::frontend::copy_fail: return Next::input;
    case wire::frontend::sync:
      if (!state_.in_block) report(false, responses);
      end_batch(responses);
      return Next::input;
    case wire::frontend::close:
      if (state_.skipping) return Next::input;
      if (const auto target = wire::parse_describe_or_close(request.body); target && target->kind == 'S' && statements)
        statements->remove(target->name);
      wire::append_close_complete(responses);
      return Next::input;
    default: break;
  }
  const bool simple = ends_batch(request.type);
  if (simple && state_.skipping) return Next::input;
  const Effect effect = effect_of_request(request, statements);
  const bool runs = simple || request.type == wire::frontend::execute;
  if (runs && effect.commits && state_.in_block && state_.reported && !state_.skipping) return Next::disconnect;
  const bool begins_with_rollback =
      request.type == wire::frontend::query && effect.control == Control::opaque &&
      effect_of(request.body.substr(0, request.body.find(';'))).control == Control::rollback;
  if (begins_with_rollback && state_.in_block) return Next::failed_block;
  const bool rolls_back = effect.control == Control::rollback && state_.in_block && !state_.skipping;
  if (rolls_back && simple) {
    wire::append_command_complete(responses, "ROLLBACK");
    state_.reported = true;
  } else if ((rolls_back && request.type != wire::frontend::execute) || (state_.reported && !state_.skipping)) {
    return Next::failed_block;
  } else {
    report(false, responses);
  }
  if (runs) {
    if (effect.ends_transaction()) state_.in_block = false;
    if (effect.control == Control::begin) state_.in_block = true;
  }
  if (simple) end_batch(responses);
  return Next::input;
}

FailedTransaction::Next FailedTransaction::answer(std::string_view& input, ClientStatements* statements,
                                                  std::string& responses) {
  for (;;) {
    const size_t ignored = std::min(state_.unread, input.size());
    input.remove_prefix(ignored);
    state_.unread -= ignored;
    if (state_.unread != 0) return Next::input;
    if (state_.reported && !state_.in_block && !state_.skipping) return Next::idle;
    wire::MessageHead head;
    const wire::Scan scan = wire::read_head(input, head);
    if (scan == wire::Scan::incomplete) return Next::input;
    // The relay closes the connection in these cases.
    if (scan == wire::Scan::invalid || head.type == wire::frontend::terminate || !wire::is_frontend_type(head.type))
      return Next::idle;
    if (input.size() < std::min(head.size(), kCollect)) return Next::input;
    const wire::Message request{head.type, input.substr(wire::kHeadSize, head.body_size())};
    if (const Next next = answer_request(request, statements, responses); next != Next::input) return next;
    state_.unread = head.size();
  }
}

}  // namespace pgdba::pool
