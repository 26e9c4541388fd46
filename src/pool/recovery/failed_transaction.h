// Answers a client whose transaction was lost, as PostgreSQL does after an error, until a server is needed again.
//
// Invariant: the client receives an error before any further statement of the transaction could appear to succeed,
// unless that statement is ROLLBACK. Each batch receives exactly one ReadyForQuery.
#pragma once

#include <map>
#include <span>
#include <string>
#include <string_view>

#include "pool/connection/requests.h"
#include "pool/prepared/statements.h"
#include "pool/sql/classifier.h"
#include "wire/pg_frame.h"

namespace pgdba::pool {

// An ErrorResponse with SQLSTATE 40001, or 57014 if the client has canceled the statement.
std::string lost_transaction_error(bool canceled);

class FailedTransaction {
 public:
  struct State {
    bool in_block = false;
    bool reported = false;  // the client knows that the transaction has failed
    bool skipping = false;  // the current batch has received an error
    size_t unread = 0;      // bytes of a request whose beginning was sent to the lost server
    PortalEffects portals;
    std::map<std::string, Effect, std::less<>> parsed{};  // named statements whose Parse has not succeeded
  };
  enum class Next : uint8_t {
    input,         // more requests are needed
    idle,          // the transaction has ended
    failed_block,  // the next request needs a server that is in a failed transaction block
    disconnect,    // the next request is a COMMIT that follows the error
  };

  explicit FailedTransaction(State state) : state_(std::move(state)) {}

  void answer_outstanding(std::span<const Request> requests, bool canceled, std::string& responses);
  // Removes the requests that it has answered from `input`. `statements` may be null.
  Next answer(std::string_view& input, ClientStatements* statements, std::string& responses);

 private:
  Effect effect_of_request(const wire::Message& request, const ClientStatements* statements);
  // Next::input: it has been answered.
  Next answer_request(const wire::Message& request, ClientStatements* statements, std::string& responses);
  void report(bool canceled, std::string& responses);
  void end_batch(std::string& responses);

  State state_;
};

}  // namespace pgdba::pool
