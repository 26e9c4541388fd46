// The work that the parts of the core have deferred to the end of the current event. Core carries it out.
//
// Invariant: it is empty between two events. Connections are closed before any input is resumed, and input is resumed
// before a pool is served.
#pragma once

#include <boost/intrusive/list.hpp>
#include <deque>
#include <string>
#include <string_view>
#include <vector>

namespace pgdba::pool {

using Hook = boost::intrusive::list_member_hook<boost::intrusive::link_mode<boost::intrusive::auto_unlink>>;

struct Conn;
struct Pool;

// Why a connection is closed, and the error that a client receives.
struct CloseReason {
  std::string_view sqlstate = "08P01";
  std::string_view text;
  std::string_view severity = "FATAL";
  std::string_view log_text = {};  // for the log, if it differs from `text`
};

struct Agenda {
  struct Closing {
    Conn* conn;
    std::string sqlstate, text, severity, log_text;
  };

  std::deque<Closing> closings;
  std::vector<Conn*> resumed;
  std::vector<Pool*> woken;
  bool pending = false;
};

}  // namespace pgdba::pool
