// The claim of a server's last client to use it again (server_picker.h).
//
// Invariant: a reservation ends when another client gets the server.
#pragma once

#include <cstdint>
#include <utility>

#include "pool/connection/context.h"

namespace pgdba::pool {

class Reservation {
 public:
  [[nodiscard]] uint64_t last_client() const { return last_client_; }
  [[nodiscard]] bool has_client() const { return in_use_until_ != 0; }               // it is still connected
  [[nodiscard]] bool is_in_use(TimePoint now) const { return now < in_use_until_; }  // that client counts as active
  [[nodiscard]] bool is_reserved(TimePoint now) const { return now < until_; }       // for its sequence values
  [[nodiscard]] bool is_firm(TimePoint now) const {
    return firm_ && is_reserved(now);
  }  // also against clients that have to wait

  // Returns the statement of a firm reservation that has expired unused, or 0.
  uint32_t assigned(uint64_t client, TimePoint now) {
    const bool expired = std::exchange(firm_, false) && !is_reserved(now);
    if (std::exchange(last_client_, client) != client) until_ = 0;
    return expired ? draw_ : 0;
  }
  void use_until(TimePoint until) { in_use_until_ = until; }
  void reserve(uint32_t draw, bool firm, TimePoint until) {
    draw_ = draw;
    firm_ = firm;
    until_ = until;
  }
  void cancel() { until_ = 0; }

 private:
  uint64_t last_client_ = 0;
  TimePoint in_use_until_ = 0, until_ = 0;
  uint32_t draw_ = 0;  // draw_key() of the statement
  bool firm_ = false;
};

}  // namespace pgdba::pool
