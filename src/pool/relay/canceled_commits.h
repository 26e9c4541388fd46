// Withholds the success of a commit whose wait for the standbys may have been canceled. PostgreSQL reports such a
// commit as successful, with a warning that client_min_messages can hide.
//
// Invariants: a response that can acknowledge a commit, to a request that a cancel may have reached, is relayed only
// after a confirmation that began after its arrival (commit_confirmer.h). Until then it stays unread in Server::held,
// so that all other components treat the commit as still running.
#pragma once

#include "pool/relay/response_relay.h"
#include "pool/servers/commit_confirmer.h"

namespace pgdba::pool {

// A signal may reach the server from now on, until signal_ended().
void signal_begins(Server& server);
// `settled`: it has arrived or never will. PostgreSQL ignores it for the requests that it reads later.
void signal_ended(Server& server, bool settled);
// For PostgreSQL's warning, which also reveals cancels that did not pass through a pooler. True: it has activated the
// CancelOverlap, and has to be read again.
bool wait_was_canceled(Server& server);

class CanceledCommits : Component<CommitConfirmer, ResponseRelay> {
 public:
  using Component::Component;
  // Replaces ResponseRelay::forward() while the server's CancelOverlap is active.
  size_t forward(Server& server, std::string_view in);
};

}  // namespace pgdba::pool
