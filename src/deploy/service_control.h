// Starts, stops and signals the services of a cluster that run on this machine.
#pragma once

#include <array>
#include <string>
#include <vector>

#include "base/outcome.h"

namespace pgdba::deploy {

enum class Verb { stop, start, kill, freeze, thaw };
inline const char* infinitive(Verb verb) {
  return std::array{"stop", "start", "kill", "freeze", "thaw"}.at(static_cast<size_t>(verb));
}
inline const char* past(Verb verb) {
  return std::array{"stopped", "started", "killed", "froze", "thawed"}.at(static_cast<size_t>(verb));
}

class ServiceControl {
 public:
  virtual ~ServiceControl() = default;
  // The service of a member has the member's name.
  [[nodiscard]] virtual std::vector<std::string> names() const = 0;
  // Translates aliases such as "etcd-leader", and refuses services on other machines. Other names are unchanged.
  [[nodiscard]] virtual Outcome<std::string> resolve(const std::string& name) const = 0;
  [[nodiscard]] virtual bool is_down(const std::string& name) const = 0;
  [[nodiscard]] virtual bool is_frozen(const std::string& name) const = 0;
  // Whether `start` without a target applies to it.
  [[nodiscard]] virtual bool needs_start(const std::string& name) const { return is_down(name); }
  // A warning if stopping these services takes the other servers out of service; otherwise empty.
  [[nodiscard]] virtual std::string warning_for_stop(const std::vector<std::string>& /*names*/) const { return {}; }
  // Verifies the effect, and returns a description of it.
  virtual Outcome<std::string> act(Verb verb, const std::string& name) = 0;
  [[nodiscard]] virtual double ttl_s() const = 0;
};

}  // namespace pgdba::deploy
