// Decides what the function calls of a statement can leave in the session (docs/design/function-calls.md).
//
// Invariant: trace::function, which causes the complete check, is taken from a statement only while the catalog is
// current, and only if no definition that the statement can reach is dynamic. It returns when the transaction
// ends if DDL has passed through this pooler, or if another statement of the transaction can leave state.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class FunctionCalls : Component<CatalogReader> {
 public:
  using Component::Component;
  // Replaces trace::function with the effects of the calls, if they are known. `references`: all names of the
  // statement; null if they are not known.
  void resolve(Client& client, Traces& traces, const References* references);
  // What the definitions of these functions spell out. Unknown ones are left out.
  Behavior behavior_of(Server& server, const std::vector<std::string>& functions);
  // Only the kinds of that. Without a current catalog, the absence of trace::sequence is not known.
  std::optional<uint32_t> current_kinds(Server& server, const std::vector<std::string>& functions);

  void command_completed(Server& server, std::string_view tag) const;
  void transaction_ends(Server& server);
  void note_ddl(const Server& server) const;

 private:
  struct Name {
    VersionKey key;
    const SummaryRef* summary;  // null: it leads nowhere
  };

  bool is_eligible(Client& client, const Traces& traces, const References& references);
  bool collect(Client& client, const Traces& traces, const References& references);
  void apply(const Client& client, const Behavior& behavior, Traces& traces) const;
  bool others_are_harmless(Server& server);

  std::vector<Name> names_;  // of collect()
};

// Whether a text or a value that is passed to a function may be DDL for it to run.
bool mentions_ddl(std::string_view text);
// The calls among the names, as far as they can be looked up.
References references_to(const std::vector<std::string>& functions, bool utf8);

}  // namespace pgdba::pool
