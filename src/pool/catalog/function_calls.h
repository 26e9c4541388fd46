// Decides what the function calls of a transaction can leave in the session (docs/design/function-calls.md).
//
// Invariant: trace::function, which causes the complete check, is taken from a statement only while the catalog is
// current, and only if no definition that the statement can reach is dynamic. It is added when the transaction ends if
// DDL has passed through this pooler, or if a trigger, view or other object that it has used may have left state.
#pragma once

#include "pool/component.h"

namespace pgdba::pool {

class FunctionCalls : Component<CatalogReader> {
 public:
  using Component::Component;
  // Replaces trace::function with the effects of the calls, if they are known. `references`: all names of the
  // statement; null if they are not known.
  void resolve(Client& client, Traces& traces, const References* references);
  // What the definitions of these functions spell out. Without a current catalog, the absence of trace::sequence is not
  // known.
  std::optional<uint32_t> current_kinds(Server& server, const std::vector<std::string>& functions);

  void command_completed(Server& server, std::string_view tag) const;
  void transaction_ends(Server& server);
  // Its transaction may run this DDL.
  static void suspect_ddl(Server& server, Ddl ddl);

 private:
  struct Name {
    VersionKey key;
    const SummaryRef* summary;  // null: it leads nowhere
  };

  bool is_eligible(Client& client, const Traces& traces, const References& references);
  bool collect(Client& client, const Traces& traces, const References& references);
  void apply(const Client& client, const Behavior& behavior, Traces& traces) const;
  bool objects_are_harmless(Server& server);
  bool names_are_harmless(Server& server, References references);

  std::vector<Name> names_;  // of collect()
};

// The calls among the names, as far as they can be looked up.
References references_to(const std::vector<std::string>& functions, bool utf8);

}  // namespace pgdba::pool
