// The transaction that runs on a server, as far as its requests and responses show it.
//
// Invariant: may_commit() is true whenever an unanswered request might commit. It decides whether a client whose
// server is lost receives "rolled back" (08006) or "not known" (08007).
#pragma once

#include <algorithm>
#include <string_view>

#include "pool/sql/classifier.h"
#include "wire/pg_frame.h"

namespace pgdba::pool {

class Transaction {
 public:
  [[nodiscard]] char status() const { return status_; }  // of the last ReadyForQuery
  [[nodiscard]] bool failed() const { return failed_; }  // the block accepts only a rollback
  [[nodiscard]] bool may_commit() const { return may_commit_; }
  // For named statements, the worst of them.
  [[nodiscard]] Ending parsed_ending(bool unnamed) const { return unnamed ? unnamed_statement_ : named_statements_; }

  // Requests. A message may be incomplete.
  // `unsynced`: earlier requests have been answered without a ReadyForQuery, so they may have ended the block.
  void requests_begin(bool unsynced) {
    may_commit_ = status_ == 'I' || (unsynced && may_commit_);  // outside of a block every statement commits
    block_ends_ = unsynced && block_ends_;
  }
  void statement(Ending ending) {
    if (block_ends_ || (ending == Ending::commit && status_ != 'E')) may_commit_ = true;
    if (ending != Ending::none) block_ends_ = true;
  }
  void parse(std::string_view message);
  void bind(std::string_view message);
  void bind(bool unnamed_portal, Ending ending) {
    if (unnamed_portal)
      unnamed_portal_ = ending;
    else
      named_portals_ = std::max(named_portals_, ending);
  }
  void execute(std::string_view message) {
    if (may_commit_) return;
    if (message.size() <= wire::kHeadSize) return statement(Ending::commit);
    statement(message[wire::kHeadSize] == '\0' ? unnamed_portal_ : named_portals_);
  }

  // Responses.
  void command_completed() { failed_ = false; }  // in a failed block only a rollback completes
  void error() { unnamed_statement_ = unnamed_portal_ = Ending::commit; }  // later requests may have been skipped
  void ready(char status) {
    status_ = status;
    failed_ = status == 'E';
  }
  void requests_answered() { may_commit_ = false; }

 private:
  char status_ = 'I';
  bool failed_ = false;
  bool may_commit_ = false;
  bool block_ends_ = false;  // an unanswered request ends the block, so later statements commit by themselves
  Ending unnamed_statement_ = Ending::commit, unnamed_portal_ = Ending::commit;
  Ending named_statements_ = Ending::none, named_portals_ = Ending::none;
};

}  // namespace pgdba::pool
