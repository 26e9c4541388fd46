// The parts of the core and their connections. Each part holds references only to parts that are declared before it,
// and none knows this structure. core.cpp, observations.cpp and duties.cpp call them.
#pragma once

#include "ha/bootstrap/adoption.h"
#include "ha/bootstrap/bootstrap.h"
#include "ha/bootstrap/external_server.h"
#include "ha/election/acquisition.h"
#include "ha/election/async_election.h"
#include "ha/election/eligibility.h"
#include "ha/election/failover_request.h"
#include "ha/election/former_leader.h"
#include "ha/election/last_primary.h"
#include "ha/election/leader_watch.h"
#include "ha/election/quorum_election.h"
#include "ha/election/voter.h"
#include "ha/etcd/disk_record.h"
#include "ha/etcd/disk_recovery.h"
#include "ha/etcd/etcd_tracker.h"
#include "ha/etcd/forced_recovery.h"
#include "ha/etcd/key_restoration.h"
#include "ha/hooks/promotion_checks.h"
#include "ha/lock/failsafe_consent.h"
#include "ha/lock/failsafe_leader.h"
#include "ha/lock/fence.h"
#include "ha/lock/leader_lock.h"
#include "ha/lock/reacquisition.h"
#include "ha/lock/read_only_service.h"
#include "ha/lock/replica_lease.h"
#include "ha/member/local_server.h"
#include "ha/member/member_key.h"
#include "ha/member/requests.h"
#include "ha/member/shutdown.h"
#include "ha/patroni/mixed_cluster.h"
#include "ha/patroni/mixed_election.h"
#include "ha/primary/cluster_keys.h"
#include "ha/primary/crash_handler.h"
#include "ha/primary/primary.h"
#include "ha/primary/primary_health.h"
#include "ha/primary/promotion.h"
#include "ha/primary/tenure.h"
#include "ha/replica/data_replacement.h"
#include "ha/replica/divergence.h"
#include "ha/replica/follower.h"
#include "ha/replica/leader_history.h"
#include "ha/replica/missing_wal.h"
#include "ha/replica/rejoin.h"
#include "ha/replica/unused_timelines.h"
#include "ha/replica/wal_source.h"
#include "ha/slots/slot_keeper.h"
#include "ha/slots/subscriptions.h"
#include "ha/standby_cluster/cluster_promotion.h"
#include "ha/standby_cluster/remote_follower.h"
#include "ha/standby_cluster/remote_primary.h"
#include "ha/standby_cluster/standby_election.h"
#include "ha/standby_cluster/standby_leader.h"
#include "ha/standby_cluster/standby_term.h"
#include "ha/switchover/handover.h"
#include "ha/switchover/lock_offer.h"
#include "ha/switchover/switchover.h"
#include "ha/sync/standby_streams.h"
#include "ha/sync/sync_keeper.h"

namespace pgdba::ha {

struct Parts {
  Parts(Self member, const Rules& enabled) : self(std::move(member)), rules(enabled) {}
  Parts(const Parts&) = delete;
  Parts& operator=(const Parts&) = delete;

  Self self;
  const Rules rules;
  Background background;
  ActionQueue actions;

  // What this member knows.
  EtcdTracker etcd;
  DiskRecord disk{self.record};
  MixedCluster mixed{etcd};
  LocalServer server;
  Requests requests;
  Tenure tenure;
  PrimaryHealth health;
  Eligibility eligibility;
  LastPrimary last_primary;

  // The lock.
  LeaderLock lock{rules};
  ExternalServer external{lock};
  SlotKeeper slots{lock};
  Subscriptions subscriptions;
  ReplicaLease replica_lease{lock};
  FailsafeLeader failsafe{lock, replica_lease, slots};
  FailsafeConsent consent{self.failsafe_consent};
  Fence fence{lock, failsafe, server, external, tenure};
  Acquisition acquisition{etcd, disk, mixed, lock, consent};
  Reacquisition reacquisition{etcd, lock, replica_lease, failsafe, acquisition};
  LockOffer offer{lock};
  MemberKey member_key{etcd, lock, tenure, requests};
  ReadOnlyService read_only{server, tenure, health};

  // Elections.
  FailoverRequest failover_request{etcd};
  LeaderWatch leader_watch{rules, etcd, lock};
  Voter voter{etcd, server, eligibility};
  QuorumElection quorum_election{etcd, server, leader_watch, voter, failover_request, acquisition};
  AsyncElection async_election{etcd, server, eligibility, leader_watch, last_primary, failover_request, acquisition};
  FormerLeader former_leader{etcd, disk, lock, server, eligibility, acquisition};

  // Replicas.
  WalSource wal_source{etcd};
  LeaderHistory leader_history{etcd, server};
  MissingWal missing_wal{leader_history};
  UnusedTimelines unused_timelines;
  DataReplacement replacement{requests};
  RemotePrimary remote{replacement};
  Divergence divergence{etcd, disk, leader_history, replacement, remote};
  Rejoin rejoin{etcd, lock, requests, leader_history, missing_wal, replacement, remote};
  Follower follower{etcd,       server,           slots,       wal_source, leader_history, missing_wal,
                    divergence, unused_timelines, replacement, rejoin,     remote};

  // The primary.
  StandbyStreams streams{disk, lock};
  SyncKeeper sync{rules, disk, lock, replica_lease, streams};
  ClusterKeys cluster_keys{lock, acquisition, failsafe, slots};
  Primary primary{lock, tenure, sync, slots, missing_wal, cluster_keys};
  PromotionChecks checks{etcd, lock, server, eligibility, offer, slots};
  StandbyTerm standby_term{lock, server, tenure, health, offer, eligibility, acquisition};
  Promotion promotion{lock, server, tenure, checks, offer, sync, slots, unused_timelines, primary, standby_term};
  CrashHandler crash{etcd, lock, server, tenure, replica_lease, offer, promotion};
  Switchover switchover{failsafe, requests, tenure, failover_request, offer, primary};
  Handover handover{etcd, lock, server, requests, streams, offer, promotion};
  Shutdown shutdown{lock, requests, tenure, offer, streams, switchover, handover};

  // Standby clusters and Patroni.
  StandbyElection standby_election{etcd, disk, server, eligibility, remote, standby_term};
  RemoteFollower remote_follower{server, unused_timelines, rejoin, remote, standby_term};
  ClusterPromotion cluster_promotion{server, streams, standby_term};
  StandbyLeader standby_leader{server,       requests,        failover_request, slots, cluster_keys, remote,
                               standby_term, remote_follower, cluster_promotion};
  MixedElection mixed_election{etcd,        mixed,       server, eligibility, leader_watch, failover_request,
                               acquisition, standby_term};

  // A cluster that etcd does not have.
  Bootstrap bootstrap{disk, lock, server, eligibility, acquisition, remote};
  Adoption adoption{disk, server, eligibility, external, acquisition};
  DiskRecovery disk_recovery{etcd, disk, server, external, acquisition};
  ForcedRecovery forced_recovery{etcd, lock, leader_watch, consent, last_primary, external, disk_recovery};
  KeyRestoration key_restoration{etcd, server, acquisition, disk_recovery};
};

// observations.cpp: passes what is new in the view to the parts.
void inherit_from_previous_agent(Parts& parts, Step& step);
void observe_completions(Parts& parts, Step& step);
void observe_keys(Parts& parts, Step& step);

// duties.cpp: chooses the member's state and carries out its duty.
void perform_duty(Parts& parts, Step& step);
// A pause is in force, and the operator can end it.
bool rests_in_pause(const Parts& parts, const Step& step);

}  // namespace pgdba::ha
