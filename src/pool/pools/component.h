// The base of the classes that act for a whole worker, of which Core has one each.
//
// Invariant: a component calls only the components in its declaration. They have to be complete types there, so the
// calls cannot form a cycle.
#pragma once

#include "pool/pools/directory.h"
#include "pool/pools/ledger.h"

namespace pgdba::pool {

class Environment {
 public:
  Environment(Context& context, Directory& directory, Ledger& ledger)
      : context_(context),
        host_(context.host),
        settings_(context.settings),
        parameters_(context.parameters),
        directory_(directory),
        ledger_(ledger) {}

 protected:
  [[nodiscard]] TimePoint now() const { return context_.now; }
  [[nodiscard]] const RouteState& route(Route which) const { return context_.route(which); }
  [[nodiscard]] std::string nonce() const;

  Context& context_;
  Host& host_;
  const Settings& settings_;
  ParameterSpace& parameters_;
  Directory& directory_;
  Ledger& ledger_;
};

template <class T>
struct Dependency {
  static_assert(std::is_base_of_v<Environment, T>);
  T& used_component;
};

// `class Orphans : Component<Assignment, Registry>` can call use<Assignment>() and use<Registry>().
template <class... Used>
class Component : protected Environment, Dependency<Used>... {
 public:
  Component(const Environment& environment, [[maybe_unused]] auto& all)
      : Environment(environment), Dependency<Used>{all.template get<Used>()}... {}

 protected:
  template <class T>
  [[nodiscard]] T& use() const {
    return Dependency<T>::used_component;
  }
};

}  // namespace pgdba::pool
