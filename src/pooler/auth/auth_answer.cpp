#include "pooler/auth/auth_answer.h"

#include "conf/userlist.h"
#include "wire/pg_frame.h"
#include "wire/pg_parse.h"

namespace pgdba::pooler {

AuthAnswer read_auth_answer(std::string_view bytes) {
  AuthAnswer out;
  const auto mistake = [&](const std::string& text) {
    out.problem = text;
    out.of_config = true;
  };
  wire::Message message;
  while (wire::read_message(bytes, message, kMaxAuthAnswer) == wire::Scan::complete) {
    bytes.remove_prefix(message.size());
    if (message.type == wire::backend::error_response) {
      auto fields = wire::parse_error_response(message.body);
      out.problem = "S: error in auth_query: ";
      if (fields) out.problem.append(fields->severity).append(": ").append(fields->message);
      // A server that ends says nothing about the query.
      out.of_config = fields && fields->severity == "ERROR";
    } else if (message.type == wire::backend::row_description) {
      auto columns = wire::parse_row_description(message.body);
      if (!columns || columns->size() != 2) mistake("expected 2 columns from auth_query, not " + std::to_string(columns ? columns->size() : 0));
    } else if (message.type == wire::backend::data_row) {
      auto values = wire::parse_data_row(message.body);
      // A function that returns a record has a row for everybody: one without a name is for nobody.
      if (!values || values->size() != 2 || !(*values)[0]) continue;
      const std::string_view secret = (*values)[1].value_or("");
      if (secret.size() > conf::kMaxSecret) mistake("the secret is too long");
      else out.secret = Secret(std::string(secret));
    } else if (message.type == wire::backend::ready_for_query) {
      out.ready = true;
      return out;
    }
  }
  if (bytes.size() > kMaxAuthAnswer) {
    mistake("the result of auth_query is too long");
    out.ready = true;
  }
  return out;
}

}  // namespace pgdba::pooler
