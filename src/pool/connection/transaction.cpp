#include "pool/connection/transaction.h"

namespace pgdba::pool {

void Transaction::parse(std::string_view message) {
  message.remove_prefix(std::min(message.size(), wire::kHeadSize));
  const size_t name = message.find('\0');
  const std::string_view text = name == std::string_view::npos ? std::string_view() : message.substr(name + 1);
  const size_t end = text.find('\0');
  const Ending ending = end == std::string_view::npos ? Ending::commit : ending_of_statement(text.substr(0, end));
  if (name == 0)
    unnamed_statement_ = ending;
  else
    named_statements_ = std::max(named_statements_, ending);
}

void Transaction::bind(std::string_view message) {
  message.remove_prefix(std::min(message.size(), wire::kHeadSize));
  const size_t portal = message.find('\0');
  const bool seen = portal != std::string_view::npos && portal + 1 < message.size();
  bind(portal == 0, seen ? parsed_ending(message[portal + 1] == '\0') : Ending::commit);
}

}  // namespace pgdba::pool
