// A postmaster that the guardian watches and has not forked: somebody else started it, and it goes on as it is.
//
// Rule (G7): it is watched and killed as a child would be, with what a stranger leaves us: a pidfd tells its end; its
// processes are those that run the postgres program in the data directory (as in pg/server/processes.h), since they are
// nobody's descendants of ours; and it is dead when none of them is left and nothing is attached to its shared memory
// (G1). What is missing is PR_SET_PDEATHSIG: nothing ends such a server when agent and guardian die together. So it is
// a state to leave, by a restart, and the agent shows that restart as pending.
//
// Plain system calls without allocation, as everything that the guardian does.
#pragma once

#include <sys/types.h>

namespace pgdba::guardian {

// A pidfd of the process `pid`, which must run postgres in the open folder `data_dir`; else -1.
int open_stranger(int data_dir, pid_t pid);

// Whether the process of a pidfd has ended.
bool has_ended(int pidfd);

// SIGKILL to every postgres process that works in the open folder `data_dir`, but for those that `spared` names.
// Returns how many there were, with the spared ones.
int kill_strangers(int data_dir, bool (*spared)(pid_t));

}  // namespace pgdba::guardian
