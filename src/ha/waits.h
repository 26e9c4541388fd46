// How long a member waits for somebody, where it is not the lease time that decides (see Budgets in settings.h for
// that). How often it looks meanwhile stands where it looks: observe(), probe(), wake().
#pragma once

#include "base/time.h"

namespace pgdba::ha::waits {

inline constexpr Duration kLongestSleep = 10s;  // between two steps, or a third of the lease time

// ---- a new primary --------------------------------------------------------------------------------------------------
inline constexpr Duration kPromotion = 5s;      // or the lease time; then the server is stopped
inline constexpr Duration kGateOpens = 3s;      // then the checkpoint and the history wait for that no longer
inline constexpr Duration kStartRecorded = 1s;  // for the search of the WAL, and again for etcd; then clients enter
inline constexpr Duration kMemberKeyLags = 1s;  // in what only people read, while writes wait for the new primary
inline constexpr Duration kClientsReturn = 1s;  // then it sees to the pooler's role, and to slots that nobody waits for
inline constexpr Duration kOrderedRecovery =
    30s;  // or three times the lease time; then a person's order to lead has failed

// ---- a start after a full stop, counted from the first view of etcd -------------------------------------------------
inline constexpr Duration kMemberStarts = 2s;           // its agent; then the others continue without it
inline constexpr Duration kMemberReportsPosition = 5s;  // the same for its PostgreSQL
inline constexpr Duration kLastLeaderResumes = kMemberReportsPosition + 1s;  // then the others hold an election

// ---- a primary that serves ------------------------------------------------------------------------------------------
inline constexpr Duration kPositionRecorded = 1s;  // between two writes of its acknowledged position to disk (R9)

// ---- a primary whose PostgreSQL died --------------------------------------------------------------------------------
inline constexpr Duration kWalRead = 2s;  // where it ends; then the voters are asked, who need not know
inline constexpr Duration kStandbysTellPosition = 500ms;
inline constexpr Duration kCrashReported = 60s;  // in the member key
inline constexpr Duration kHandOver = 1200ms;    // the standby that was offered the lock takes it
inline constexpr Duration kElection =
    3s;  // the voters have it; else the primary starts again, or after a PANIC lets it go
inline constexpr Duration kCannotServe = 10s;  // or twice the lease time, if longer; then the lock is let go
inline constexpr Duration kWalFlushed = 1s;    // then we commit something ourselves, to know whether the disk hangs
inline constexpr Duration kDiskHangs = 10s;    // or the lease time, if longer; then the lock is let go
inline constexpr Duration kEtcdReturns = 1s;   // then a primary that has stopped without it starts again for reads
inline constexpr Duration kStandBack = 15s;    // or three times the lease time: who has let it go leaves it to others
inline constexpr Duration kGuardianCleansUp = 1s;  // then the agent ends what the postmaster has left
inline constexpr Duration kRealRecovery = 1s;      // a start that has lasted longer counts as an attempt to serve

// ---- the replica lease ----------------------------------------------------------------------------------------------
inline constexpr Duration kVotersSuspect = 1s;  // or failure_timeout, if longer; then etcd's lease applies again
// Of support that is reported to a pooler. It ends before a primary that has released its grants can restart.
inline constexpr Duration kLongestConfirmation = 2s;
static_assert(kLongestConfirmation < kElection);

// ---- a planned change -----------------------------------------------------------------------------------------------
inline constexpr Duration kCandidateCatchesUp = 3s;  // to where the primary was; as long as a stop may send the rest
inline constexpr Duration kPoolersPrepare =
    200ms;  // they connect to the candidate; then all begin to hold at the same time
inline constexpr Duration kPoolersHold = 500ms;         // they say so within milliseconds; no drain is shorter
inline constexpr Duration kPoolersTerminate = 3s;       // after the drain timeout, to interrupt transactions on request
inline constexpr Duration kSwitchoverBeginsAgain = 5s;  // after its first drain; each one stalls all clients
inline constexpr Duration kCandidateTakesLock = 3s;     // then the old primary starts again
inline constexpr Duration kOtherStandbysConfirm = 500ms;  // a new term; then recovery conflicts are ended
inline constexpr Duration kAbandonedArchiveShown = 10min;
inline constexpr Duration kRequestedCandidate = 5s;      // without a leader; then the request is refused
inline constexpr Duration kOrderedStop = 60s;            // a fast stop that a person has asked for
inline constexpr Duration kHoldAfterStop = 2s;           // poolers hold for so long beyond the drain and the stop
inline constexpr Duration kArchiveCommand = 1s;          // then a former primary that writes wait for stops archiving
inline constexpr Duration kScheduleOverdue = 15s;        // and the lease time; then a scheduled switchover is dropped
inline constexpr Duration kSwitchoverBeforePause = 60s;  // it is carried out to its end for so long
inline constexpr Duration kRemoteSearchInPause = 10s;    // by a new standby leader

// ---- an agent that is told to end -----------------------------------------------------------------------------------
inline constexpr Duration kCheckpointBeforeLeaving = 4s;
inline constexpr Duration kHandOverToLeave = 6s;  // with the checkpoint
inline constexpr Duration kIntentWritten = 500ms;
inline constexpr Duration kDroppedFromSync = 1s;   // a standby leaves the sync set first
inline constexpr Duration kStreamedLately = 10s;   // a standby that has not is offered no lock
inline constexpr Duration kStreamedToTheEnd = 1s;  // nor is one whose stream ended so long before another's

// ---- a member that follows ------------------------------------------------------------------------------------------
inline constexpr Duration kLeaderOpens =
    1500ms;  // a former primary refuses connections, so that clients go on to the new one
inline constexpr Duration kLeaderTakesBack = 2s;  // a key that vanished before its lease expired; then voters elect
inline constexpr Duration kLeaderPromotes = 3s;   // then a stopped voter starts, to tell its position
inline constexpr Duration kNextWal = 5s;          // nobody had it; then the leader is asked whether it is gone
inline constexpr Duration kNextWalFromArchive =
    30s;  // an archive can be briefly unavailable, and cloning a large database takes hours

inline constexpr Duration kRelayDelivers = 5s;    // a first connection, or pending WAL; then the leader is followed
inline constexpr Duration kRelayReconnects = 2s;  // the same after a connection has closed
inline constexpr Duration kRelayRetry = 30s;      // then a relay that delivered nothing is tried again

inline constexpr Duration kStandbyStreams = 1s;  // then its primary warns that it is missing
inline constexpr Duration kHistoryFiles =
    1s;  // a new leader first serves its clients, then writes missing history files
inline constexpr Duration kDataReturns = 10s;      // then a member with an empty directory claims no data any more
inline constexpr Duration kTurnToRestart = 2s;     // standbys that their primary has outgrown restart so far apart
inline constexpr Duration kSlotsSettle = 1s;       // then a position is published, or a standby stops to copy slots
inline constexpr Duration kTurnToCopySlots = 10s;  // at most, for each standby that copies them first

// ---- a standby cluster ----------------------------------------------------------------------------------------------
inline constexpr Duration kRemoteSearch = 500ms;  // between two queries of a remote server
inline constexpr Duration kRemoteCheck = 2s;      // the same while WAL streams from the remote primary
inline constexpr Duration kRemoteAnswerLasts = 10s;

// ---- what has failed ------------------------------------------------------------------------------------------------
inline constexpr Duration kRetrySoon = 200ms;  // somebody waits for it
inline constexpr Duration kRetry = 1s;
inline constexpr Duration kRetryLater = 10s;  // each attempt is costly, or fills the log
inline constexpr Duration kCloneAgain = 2s;   // each attempt costs the primary a checkpoint and a WAL segment
inline constexpr Duration kLongestBackoff = 5min;
inline constexpr Duration kStartAgain = 25ms;  // doubles with each start that fails
inline constexpr Duration kStartAgainAtMost = 5s;
inline constexpr Duration kEarlyCrash = 1s;  // a crash this soon after a start delays the next one, like a failed start
inline constexpr Duration kRestartForSlots = 2min;  // then another standby may restart, although this one is not back
inline constexpr Duration kFindSubscriptions = 800ms;  // so that a new one is synchronous within a second
inline constexpr Duration kMakeSlotAgain = 5s;
inline constexpr Duration kCopySlotsAgain = 30s;  // each attempt stops the standby

}  // namespace pgdba::ha::waits
