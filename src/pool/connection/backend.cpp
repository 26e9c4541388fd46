#include "pool/connection/backend.h"

#include "pool/connection/internal_requests.h"
#include "wire/pg_build.h"

namespace pgdba::pool {

void Backend::send_query(InternalQuery kind, std::string_view sql) {
  own_unnamed = false;  // a Query ends it
  std::string message;
  wire::append_query(message, sql);
  send_messages(kind, message);
}

void Backend::send_messages(InternalQuery kind, std::string_view messages) {
  internal_query = kind;
  send(messages);
}

void Backend::hold_until_described() {
  insert_flush(*this);
  awaits_description_ = stalled_ = true;
  frontend->want_input(false);
}

void Backend::request_responses(bool again) {
  if ((again || (awaits_all_ && !awaits_description_ && !stalled_)) && requests.needs_flush()) insert_flush(*this);
  flush();
}

bool Backend::stall() {
  stalled_ = names_in_doubt();
  if (stalled_) frontend->want_input(false);
  return stalled_;
}

std::string Backend::settings_sql(const Parameters& from, const Parameters& to) const {
  return context->parameters.set_query(from, to, pool_base->access.setting_functions, start && start->role != "none");
}

const std::string* Backend::session_value(std::string_view name, std::string SessionStart::* initial) const {
  const std::string* value = find_setting(frontend->parameters->own, name);
  if ((value == nullptr || value->empty()) && start) value = &((*start).*initial);
  return value == nullptr || value->empty() ? nullptr : value;
}

}  // namespace pgdba::pool
