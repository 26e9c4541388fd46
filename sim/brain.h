// What the simulated agent asks for its decisions: ha::Core in earnest, a small core of its own in the tests of the world.
#pragma once

#include <functional>
#include <memory>

#include "ha/core.h"
#include "ha/rules.h"
#include "ha/settings.h"
#include "ha/view.h"

namespace pgdba::sim {

class Brain {
 public:
  virtual ~Brain() = default;
  virtual ha::Decision step(const ha::View& view) = 0;
  virtual bool grant(const model::Heartbeat&, BootTime) { return false; }
  virtual model::ConsentReply consent(const model::ConsentRequest&, BootTime) { return model::ConsentReply::disabled; }
  [[nodiscard]] virtual ha::Core::Status status(BootTime) const { return {}; }
};

class RealCore : public Brain {
 public:
  RealCore(const ha::Self& self, const ha::Rules& rules) : core_(self, rules) {}
  ha::Decision step(const ha::View& view) override { return core_.step(view); }
  bool grant(const model::Heartbeat& heartbeat, BootTime now) override { return core_.grant(heartbeat, now); }
  model::ConsentReply consent(const model::ConsentRequest& request, BootTime now) override { return core_.consent(request, now); }
  [[nodiscard]] ha::Core::Status status(BootTime now) const override { return core_.status(now); }

 private:
  ha::Core core_;
};

using BrainFactory = std::function<std::unique_ptr<Brain>(const ha::Self&, const ha::Rules&)>;

// In real_core.cpp.
BrainFactory real_core();

}  // namespace pgdba::sim
