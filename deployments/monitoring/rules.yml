# Alerts for a pgdba cluster. Each runbook_url is a path in pgdba's repository; the package installs that page in /usr/share/doc/pgdba.
groups:
  - name: pgdba
    rules:
      - alert: PgdbaNoPrimary
        expr: 'max by (cluster) (pgdba_writable or up{job="pgdba"} == 0) == 0 unless on (cluster) pgdba_standby_cluster == 1'
        for: 10s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} is not accepting writes"
          runbook_url: docs/troubleshooting.md#no-primary
      - alert: PgdbaStandbyNotReceiving
        expr: max by (cluster) (pgdba_standby_cluster) == 1 unless on (cluster) (patroni_standby_leader == 1 and patroni_postgres_streaming + patroni_postgres_in_archive_recovery > 0)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The standby cluster {{ $labels.cluster }} receives no WAL"
          runbook_url: docs/troubleshooting.md#a-standby-cluster-receives-no-wal
      - alert: PgdbaTwoPrimaries
        expr: count by (cluster) (patroni_primary == 1) > 1
        for: 15s
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} members of {{ $labels.cluster }} are primaries"
          runbook_url: docs/troubleshooting.md#two-primaries
      - alert: PgdbaEtcdLost
        expr: min by (cluster) (pgdba_view_age_seconds) > 15
        labels: {severity: critical}
        annotations:
          summary: "No member of {{ $labels.cluster }} can reach etcd"
          runbook_url: docs/troubleshooting.md#etcd-is-unreachable
      - alert: PgdbaPoolerDown
        expr: 'up{job="pooler"} == 0'
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The pooler {{ or $labels.pooler $labels.member }} of {{ $labels.cluster }} is not responding"
          runbook_url: docs/troubleshooting.md#a-pooler-is-down
      - alert: PgdbaMemberDown
        expr: 'up{job="pgdba"} == 0 or patroni_postgres_running == 0'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} is down"
          runbook_url: docs/troubleshooting.md#an-agent-or-postgresql-is-down
      - alert: PgdbaNoSyncStandby
        expr: max by (cluster) (pgdba_sync_standbys) == 0 or max by (cluster) (pgdba_no_sync_standby_seconds) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} has no synchronous standby"
          runbook_url: docs/troubleshooting.md#no-synchronous-standby
      - alert: PgdbaCommitsWaiting
        expr: max by (cluster, member) (pgdba_commit_wait_seconds) >= 5
        labels: {severity: critical}
        annotations:
          summary: "Commits on {{ $labels.member }} of {{ $labels.cluster }} have waited {{ $value | humanizeDuration }}"
          runbook_url: docs/troubleshooting.md#commits-hang
      - alert: PgdbaReplicaStalled
        expr: max by (cluster, replica) (pgdba_replica_stalled_seconds) >= 10
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.replica }} of {{ $labels.cluster }} has flushed no WAL for {{ $value | humanizeDuration }} although its source is ahead"
          runbook_url: docs/troubleshooting.md#replication-is-stalled
      - alert: PgdbaReplicaNotStreaming
        expr: patroni_replica == 1 and patroni_postgres_streaming == 0 unless on (cluster, member) (pgdba_nostream == 1 and on (cluster, member) patroni_postgres_in_archive_recovery == 1)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} is not streaming from the primary"
          runbook_url: docs/troubleshooting.md#a-replica-is-not-streaming
      - alert: PgdbaReplicaBehind
        expr: pgdba_replay_lag_bytes > 64 * 1024 * 1024
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} is {{ $value | humanize1024 }}B behind the primary"
          runbook_url: docs/troubleshooting.md#replay-is-slow
      - alert: PgdbaSiteBehind
        expr: max by (cluster) (pgdba_site_streaming == 0 or pgdba_site_reachable == 0 or pgdba_site_lag_bytes > 256 * 1024 * 1024)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The sites of {{ $labels.cluster }} are disconnected, or the standby site is far behind"
          runbook_url: docs/troubleshooting.md#the-second-site-is-behind
      - alert: PgdbaSiteSuperseded
        expr: max by (cluster) (pgdba_site_role{role="superseded"})
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} rejects clients because its other site was promoted"
          runbook_url: docs/troubleshooting.md#the-other-site-was-promoted
      - alert: PgdbaSlotHoldsWal
        expr: ((pgdba_slot_wal_bytes > 512 * 1024 * 1024 and pgdba_slot_active == 0) or pgdba_slot_wal_bytes > 10 * 1024 * 1024 * 1024) unless pgdba_slot_copy == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "Slot {{ $labels.slot }} holds {{ $value | humanize1024 }}B of WAL on {{ $labels.member }} of {{ $labels.cluster }}"
          runbook_url: docs/troubleshooting.md#a-slot-retains-wal
      - alert: PgdbaSlotLost
        expr: pgdba_slot_lost == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "WAL required by slot {{ $labels.slot }} was removed from {{ $labels.member }} of {{ $labels.cluster }}"
          runbook_url: docs/troubleshooting.md#a-slot-has-lost-its-wal
      - alert: PgdbaArchiveFails
        expr: pgdba_archive_failing == 1 or pgdba_unarchived_files > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} cannot archive its WAL"
          runbook_url: docs/troubleshooting.md#archiving-fails
      - alert: PgdbaBackupOld
        expr: time() - max by (cluster) (pgdba_backup_end_time) > 2 * 86400 unless on (cluster) pgdba_standby_cluster == 1
        labels: {severity: warning}
        annotations:
          summary: "The newest backup of {{ $labels.cluster }} is {{ $value | humanizeDuration }} old"
          runbook_url: docs/troubleshooting.md#the-latest-backup-is-old
      - alert: PgdbaArchiveGap
        expr: max by (cluster) (pgdba_backup_gaps) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The WAL archive of {{ $labels.cluster }} has a gap"
          runbook_url: docs/troubleshooting.md#the-archive-has-a-gap
      - alert: PgdbaBackupDamaged
        expr: max by (cluster) (pgdba_backup_damaged) == 1
        labels: {severity: critical}
        annotations:
          summary: "The newest backup of {{ $labels.cluster }} has damaged pages"
          runbook_url: docs/troubleshooting.md#a-backup-is-damaged
      - alert: PgdbaDrillFailed
        expr: min by (cluster) (pgdba_backup_drill_ok) == 0
        labels: {severity: critical}
        annotations:
          summary: "The last restore test of {{ $labels.cluster }} failed"
          runbook_url: docs/troubleshooting.md#a-restore-test-failed
      - alert: PgdbaDiskFull
        expr: pgdba_disk_free_bytes < 0.1 * pgdba_disk_size_bytes
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.place }} disk of {{ $labels.member }} in {{ $labels.cluster }} has {{ $value | humanize1024 }}B left"
          runbook_url: docs/troubleshooting.md#full-disk
      - alert: PgdbaCertificateEnds
        expr: pgdba_certificate_end_time - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.member }} in {{ $labels.cluster }} expires in {{ $value | humanizeDuration }}"
          runbook_url: docs/troubleshooting.md#a-certificate-is-expiring
      - alert: PgdbaPoolerQueue
        expr: pgbouncer_pools_client_maxwait_seconds > 5
        for: 15s
        labels: {severity: warning}
        annotations:
          summary: "Clients of {{ $labels.database }} have waited {{ $value | humanizeDuration }} for a server connection from the pooler {{ or $labels.pooler $labels.member }} in {{ $labels.cluster }}"
          runbook_url: docs/troubleshooting.md#applications-are-slow
      - alert: PgdbaConnectionsFull
        expr: sum by (cluster, member) (pg_stat_activity_count) > on (cluster, member) 0.8 * pg_settings_max_connections
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} connections of {{ $labels.member }} in {{ $labels.cluster }} are in use, over 80% of max_connections"
          runbook_url: docs/troubleshooting.md#too-many-connections
      - alert: PgdbaTransactionIds
        expr: max by (cluster, datname) (pg_database_ids_age) > 800 * 1000 * 1000
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.datname }} in {{ $labels.cluster }} has used {{ $value | humanize }} transaction ids since it was last frozen"
          runbook_url: docs/troubleshooting.md#transaction-ids-are-running-out
      - alert: PgdbaEtcdMemberDown
        expr: 'up{job="etcd"} == 0'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "etcd member {{ $labels.member }} of {{ $labels.cluster }} is not responding"
          runbook_url: docs/troubleshooting.md#an-etcd-member-is-down
      - alert: PgdbaExporterDown
        expr: '(up{job="postgres"} == 0 or pg_up == 0) unless on (cluster, member) (up{job="pgdba"} == 0 or patroni_postgres_running == 0)'
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "No PostgreSQL metrics are being collected from {{ $labels.member }} in {{ $labels.cluster }}"
          runbook_url: docs/troubleshooting.md#dashboards-have-gaps
      - alert: PgdbaPaused
        expr: max by (cluster) (pgdba_condition{code="paused"})
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} has had no automatic failover for an hour, because it is paused"
          runbook_url: docs/troubleshooting.md#a-pause-was-not-ended
      # Every problem and warning of `pgdba status`, except those that a rule above covers.
      - alert: PgdbaProblem
        expr: max by (cluster, code) (pgdba_condition{severity!="note", code!~"no_leader|leader_not_responding|leader_not_queried|leader_not_primary|standby_leader_down|standby_leader_no_wal|multiple_primaries|member_down|not_streaming|commits_waiting|commits_delayed|no_sync_standby|replica_stalled|replica_lagging|site_superseded|other_site_promoted|site_unreachable|site_not_streaming|slot_lost|slot_retains_wal|archiving_fails|wal_not_archived|backup_old|backup_damaged|disk_low|certificate_expiring|certificate_almost_expired|etcd_member_down|pooler_down|other_pooler_down"})
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} reports {{ $labels.code }}; pgdba status shows the details"
          runbook_url: docs/troubleshooting.md#codes
