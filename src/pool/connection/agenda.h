// The work that the parts of the core have left for the end of the current event. Core carries it out.
//
// Invariant: it is empty between two events, and has each connection and pool at most once in each list.
#pragma once

#include <boost/intrusive/list.hpp>
#include <deque>
#include <string>
#include <string_view>

namespace pgdba::pool {

using AutoUnlink = boost::intrusive::link_mode<boost::intrusive::auto_unlink>;
using Hook = boost::intrusive::list_member_hook<AutoUnlink>;
template <class T, Hook T::* Member>
using ListBy = boost::intrusive::list<T, boost::intrusive::member_hook<T, Hook, Member>,
                                      boost::intrusive::constant_time_size<false>>;

// Why a connection is closed, and the error that a client receives.
struct CloseReason {
  std::string_view sqlstate = "08P01";
  std::string_view text;
  std::string_view severity = "FATAL";
  std::string_view log_text = {};  // for the log, if it differs from `text`
};

// A connection or a pool.
class AgendaItem {
  friend class Agenda;
  Hook hook_;
};

class Agenda {
 public:
  [[nodiscard]] bool empty() const { return !pending_; }
  void close(AgendaItem& conn, const CloseReason& reason) {
    closings_.push_back({&conn, std::string(reason.sqlstate), std::string(reason.text), std::string(reason.severity),
                         std::string(reason.log_text)});
    pending_ = true;
  }
  void resume(AgendaItem& conn) { add(resumed_, conn); }
  void wake(AgendaItem& pool) { add(woken_, pool); }

  // Each step can add further ones. All closings precede the next input, and all input precedes the next pool.
  void run(const auto& close, const auto& resume, const auto& serve) {
    while (pending_) {
      if (!closings_.empty()) {
        const Closing& first = closings_.front();
        close(*first.conn, CloseReason{first.sqlstate, first.text, first.severity, first.log_text});
        closings_.pop_front();
      } else if (!resumed_.empty()) {
        resume(take(resumed_));
      } else if (!woken_.empty()) {
        serve(take(woken_));
      } else {
        pending_ = false;
      }
    }
  }

 private:
  struct Closing {
    AgendaItem* conn;
    std::string sqlstate, text, severity, log_text;
  };
  using List = ListBy<AgendaItem, &AgendaItem::hook_>;

  void add(List& list, AgendaItem& item) {
    if (!item.hook_.is_linked()) list.push_back(item);
    pending_ = true;
  }
  static AgendaItem& take(List& list) {
    AgendaItem& first = list.front();
    list.pop_front();
    return first;
  }

  std::deque<Closing> closings_;
  List resumed_, woken_;
  bool pending_ = false;
};

}  // namespace pgdba::pool
