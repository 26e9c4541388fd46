// A postmaster that the guardian monitors but did not fork: another program started it, and it keeps running.
//
// Rule (G7): it is monitored and killed like a child, by other means. A pidfd reports its exit. Its processes are those
// that run the postgres program in the data directory (as in pg/server/processes.h), since they are not descendants of
// the guardian. It is dead when none of them is left and nothing is attached to its shared memory (G1).
// PR_SET_PDEATHSIG is not available, so nothing stops such a server if agent and guardian die together. The server
// should therefore be restarted, and the agent shows that restart as pending.
//
// Plain system calls without allocation, as everything that the guardian does.
#pragma once

#include <sys/types.h>

namespace pgdba::guardian {

// A pidfd of the process `pid`, which must run postgres in the open directory `data_dir`; otherwise -1.
int open_stranger(int data_dir, pid_t pid);

// Whether the process of a pidfd has ended.
bool has_ended(int pidfd);

// Sends SIGKILL to every postgres process whose working directory is `data_dir`, except those for which `spared`
// returns true. Returns the number of processes, including the spared ones.
int kill_strangers(int data_dir, bool (*spared)(pid_t));

}  // namespace pgdba::guardian
