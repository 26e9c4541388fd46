# promtool test rules: alerts whose faults cannot be injected, and the delays of others. The rules are in deployments/monitoring/rules.yml.
rule_files: [../../deployments/monitoring/rules.yml]
evaluation_interval: 5s

tests:
  - name: two members say that they are primaries, one of them after a while
    interval: 5s
    input_series:
      - {series: 'patroni_primary{cluster="prod", member="db1"}', values: "1x24"}
      - {series: 'patroni_primary{cluster="prod", member="db2"}', values: "0x5 1x11 0x6"}
    alert_rule_test:
      - {eval_time: 20s, alertname: PgdbaTwoPrimaries, exp_alerts: []}
      - {eval_time: 35s, alertname: PgdbaTwoPrimaries, exp_alerts: []}
      - eval_time: 60s
        alertname: PgdbaTwoPrimaries
        exp_alerts:
          - exp_labels: {cluster: prod, severity: critical}
            exp_annotations:
              summary: "2 members of prod are primaries"
              runbook_url: docs/troubleshooting.md#two-primaries
      - {eval_time: 110s, alertname: PgdbaTwoPrimaries, exp_alerts: []}

  - name: only a nostream member may replay the archive instead of streaming
    interval: 1m
    input_series:
      - {series: 'patroni_replica{cluster="prod", member="db2"}', values: "1x4"}
      - {series: 'patroni_postgres_streaming{cluster="prod", member="db2"}', values: "0x4"}
      - {series: 'patroni_postgres_in_archive_recovery{cluster="prod", member="db2"}', values: "1x4"}
      - {series: 'pgdba_nostream{cluster="prod", member="db2"}', values: "1x4"}
      - {series: 'patroni_replica{cluster="prod", member="db3"}', values: "1x4"}
      - {series: 'patroni_postgres_streaming{cluster="prod", member="db3"}', values: "0x4"}
      - {series: 'patroni_postgres_in_archive_recovery{cluster="prod", member="db3"}', values: "1x4"}
      - {series: 'pgdba_nostream{cluster="prod", member="db3"}', values: "0x4"}
    alert_rule_test:
      - eval_time: 3m
        alertname: PgdbaReplicaNotStreaming
        exp_alerts:
          - exp_labels: {cluster: prod, member: db3, severity: warning}
            exp_annotations:
              summary: "db3 of prod is not streaming from the primary"
              runbook_url: docs/troubleshooting.md#a-replica-is-not-streaming

  - name: a standby cluster needs WAL instead of a primary
    interval: 1m
    input_series:
      - {series: 'pgdba_writable{cluster="streams", member="db1"}', values: "0x4"}
      - {series: 'pgdba_standby_cluster{cluster="streams", member="db1"}', values: "1x4"}
      - {series: 'patroni_standby_leader{cluster="streams", member="db1"}', values: "1x4"}
      - {series: 'patroni_postgres_streaming{cluster="streams", member="db1"}', values: "1x4"}
      - {series: 'patroni_postgres_in_archive_recovery{cluster="streams", member="db1"}', values: "0x4"}
      - {series: 'pgdba_writable{cluster="archive", member="db1"}', values: "0x4"}
      - {series: 'pgdba_standby_cluster{cluster="archive", member="db1"}', values: "1x4"}
      - {series: 'patroni_standby_leader{cluster="archive", member="db1"}', values: "1x4"}
      - {series: 'patroni_postgres_streaming{cluster="archive", member="db1"}', values: "0x4"}
      - {series: 'patroni_postgres_in_archive_recovery{cluster="archive", member="db1"}', values: "1x4"}
      - {series: 'pgdba_writable{cluster="cut", member="db1"}', values: "0x4"}
      - {series: 'pgdba_standby_cluster{cluster="cut", member="db1"}', values: "1x4"}
      - {series: 'patroni_standby_leader{cluster="cut", member="db1"}', values: "1x4"}
      - {series: 'patroni_postgres_streaming{cluster="cut", member="db1"}', values: "0x4"}
      - {series: 'patroni_postgres_in_archive_recovery{cluster="cut", member="db1"}', values: "0x4"}
      - {series: 'pgdba_writable{cluster="leaderless", member="db1"}', values: "0x4"}
      - {series: 'pgdba_standby_cluster{cluster="leaderless", member="db1"}', values: "1x4"}
      - {series: 'patroni_standby_leader{cluster="leaderless", member="db1"}', values: "0x4"}
      - {series: 'patroni_postgres_streaming{cluster="leaderless", member="db1"}', values: "1x4"}
      - {series: 'patroni_postgres_in_archive_recovery{cluster="leaderless", member="db1"}', values: "0x4"}
    alert_rule_test:
      - {eval_time: 3m, alertname: PgdbaNoPrimary, exp_alerts: []}
      - eval_time: 3m
        alertname: PgdbaStandbyNotReceiving
        exp_alerts:
          - exp_labels: {cluster: cut, severity: critical}
            exp_annotations:
              summary: "The standby cluster cut receives no WAL"
              runbook_url: docs/troubleshooting.md#a-standby-cluster-receives-no-wal
          - exp_labels: {cluster: leaderless, severity: critical}
            exp_annotations:
              summary: "The standby cluster leaderless receives no WAL"
              runbook_url: docs/troubleshooting.md#a-standby-cluster-receives-no-wal

  - name: one pair of sites stops streaming and is then superseded, and another one falls behind
    interval: 1m
    input_series:
      - {series: 'pgdba_site_streaming{cluster="prod", member="db1"}', values: "1 0x4"}
      - {series: 'pgdba_site_lag_bytes{cluster="slow", member="db1"}', values: "0 300000000x4"}
      - {series: 'pgdba_site_role{cluster="slow", member="db1", role="primary"}', values: "1x5"}
      - {series: 'pgdba_site_role{cluster="prod", member="db1", role="superseded"}', values: "_x4 1"}
    alert_rule_test:
      - {eval_time: 2m, alertname: PgdbaSiteBehind, exp_alerts: []}
      - eval_time: 4m
        alertname: PgdbaSiteBehind
        exp_alerts:
          - exp_labels: {cluster: prod, severity: warning}
            exp_annotations:
              summary: "The sites of prod are disconnected, or the standby site is far behind"
              runbook_url: docs/troubleshooting.md#the-second-site-is-behind
          - exp_labels: {cluster: slow, severity: warning}
            exp_annotations:
              summary: "The sites of slow are disconnected, or the standby site is far behind"
              runbook_url: docs/troubleshooting.md#the-second-site-is-behind
      - eval_time: 5m
        alertname: PgdbaSiteSuperseded
        exp_alerts:
          - exp_labels: {cluster: prod, severity: critical}
            exp_annotations:
              summary: "prod rejects clients because its other site was promoted"
              runbook_url: docs/troubleshooting.md#the-other-site-was-promoted

  - name: transaction ids run out
    interval: 1m
    input_series:
      - {series: 'pg_database_ids_age{cluster="prod", member="db1", datname="app"}', values: "700000000 900000000x3"}
      - {series: 'pg_database_ids_age{cluster="prod", member="db1", datname="postgres"}', values: "1x4"}
    alert_rule_test:
      - {eval_time: 0m, alertname: PgdbaTransactionIds, exp_alerts: []}
      - eval_time: 3m
        alertname: PgdbaTransactionIds
        exp_alerts:
          - exp_labels: {cluster: prod, datname: app, severity: warning}
            exp_annotations:
              summary: "app in prod has used 900M transaction ids since it was last frozen"
              runbook_url: docs/troubleshooting.md#transaction-ids-are-running-out

  - name: a failover raises no alert, unreachable members do, and other clusters are unaffected
    interval: 5s
    input_series:
      - {series: 'pgdba_writable{cluster="prod", member="db1"}', values: "1x5 0 1x5"}
      - {series: 'pgdba_writable{cluster="other", member="db1"}', values: "1x11"}
      - {series: 'up{job="pgdba", cluster="gone", member="db1"}', values: "0x11"}
    alert_rule_test:
      - eval_time: 30s
        alertname: PgdbaNoPrimary
        exp_alerts:
          - exp_labels: {cluster: gone, severity: critical}
            exp_annotations:
              summary: "gone is not accepting writes"
              runbook_url: docs/troubleshooting.md#no-primary

  - name: an exporter of a member that is down raises no second alert
    interval: 1m
    input_series:
      - {series: 'up{job="postgres", cluster="prod", member="db1"}', values: "0x4"}
      - {series: 'up{job="pgdba", cluster="prod", member="db1"}', values: "0x4"}
      - {series: 'up{job="postgres", cluster="prod", member="db2"}', values: "0x4"}
      - {series: 'up{job="pgdba", cluster="prod", member="db2"}', values: "1x4"}
    alert_rule_test:
      - eval_time: 3m
        alertname: PgdbaExporterDown
        exp_alerts:
          - exp_labels: {job: postgres, cluster: prod, member: db2, severity: warning}
            exp_annotations:
              summary: "No PostgreSQL metrics are being collected from db2 in prod"
              runbook_url: docs/troubleshooting.md#dashboards-have-gaps

  - name: a lasting gap, a damaged backup and a failed restore test
    interval: 1m
    input_series:
      - {series: 'pgdba_backup_gaps{cluster="prod", member="db1"}', values: "1x8"}
      - {series: 'pgdba_backup_damaged{cluster="prod", member="db1"}', values: "1x8"}
      - {series: 'pgdba_backup_drill_ok{cluster="prod", member="db1"}', values: "0x8"}
    alert_rule_test:
      - {eval_time: 2m, alertname: PgdbaArchiveGap, exp_alerts: []}
      - eval_time: 6m
        alertname: PgdbaArchiveGap
        exp_alerts:
          - exp_labels: {cluster: prod, severity: warning}
            exp_annotations:
              summary: "The WAL archive of prod has a gap"
              runbook_url: docs/troubleshooting.md#the-archive-has-a-gap
      - eval_time: 6m
        alertname: PgdbaBackupDamaged
        exp_alerts:
          - exp_labels: {cluster: prod, severity: critical}
            exp_annotations:
              summary: "The newest backup of prod has damaged pages"
              runbook_url: docs/troubleshooting.md#a-backup-is-damaged
      - eval_time: 6m
        alertname: PgdbaDrillFailed
        exp_alerts:
          - exp_labels: {cluster: prod, severity: critical}
            exp_annotations:
              summary: "The last restore test of prod failed"
              runbook_url: docs/troubleshooting.md#a-restore-test-failed

  - name: a stall is reported once although the replica and its source both measure it
    interval: 5s
    input_series:
      - {series: 'pgdba_replica_stalled_seconds{cluster="prod", member="db1", replica="db2"}', values: "0 0 10+5x5 0x4"}
      - {series: 'pgdba_replica_stalled_seconds{cluster="prod", member="db2", replica="db2"}', values: "0 0 0 11+5x4 0x4"}
      - {series: 'pgdba_replica_stalled_seconds{cluster="prod", member="db1", replica="db3"}', values: "0 0 10 15 0x8"}
    alert_rule_test:
      - {eval_time: 15s, alertname: PgdbaReplicaStalled, exp_alerts: []}
      - eval_time: 30s
        alertname: PgdbaReplicaStalled
        exp_alerts:
          - exp_labels: {cluster: prod, replica: db2, severity: warning}
            exp_annotations:
              summary: "db2 of prod has flushed no WAL for 30s although its source is ahead"
              runbook_url: docs/troubleshooting.md#replication-is-stalled
      - {eval_time: 45s, alertname: PgdbaReplicaStalled, exp_alerts: []}

  - name: commits wait for a standby that is listed but not connected
    interval: 5s
    input_series:
      - {series: 'pgdba_commit_wait_seconds{cluster="prod", member="db1"}', values: "0 1+5x20"}
      - {series: 'pgdba_no_sync_standby_seconds{cluster="prod", member="db1"}', values: "0 1+5x20"}
      - {series: 'pgdba_sync_standbys{cluster="prod", member="db1"}', values: "1x21"}
    alert_rule_test:
      - {eval_time: 5s, alertname: PgdbaCommitsWaiting, exp_alerts: []}
      - eval_time: 10s
        alertname: PgdbaCommitsWaiting
        exp_alerts:
          - exp_labels: {cluster: prod, member: db1, severity: critical}
            exp_annotations:
              summary: "Commits on db1 of prod have waited 6s"
              runbook_url: docs/troubleshooting.md#commits-hang
      - eval_time: 70s
        alertname: PgdbaNoSyncStandby
        exp_alerts:
          - exp_labels: {cluster: prod, severity: critical}
            exp_annotations:
              summary: "prod has no synchronous standby"
              runbook_url: docs/troubleshooting.md#no-synchronous-standby

  - name: a replica's copy of a slot may be behind
    interval: 1m
    input_series:
      - {series: 'pgdba_slot_wal_bytes{cluster="prod", member="db2", slot="db1"}', values: "2147483648x4"}
      - {series: 'pgdba_slot_active{cluster="prod", member="db2", slot="db1"}', values: "0x4"}
      - {series: 'pgdba_slot_copy{cluster="prod", member="db2", slot="db1"}', values: "1x4"}
      - {series: 'pgdba_slot_wal_bytes{cluster="prod", member="db2", slot="old"}', values: "2147483648x4"}
      - {series: 'pgdba_slot_active{cluster="prod", member="db2", slot="old"}', values: "0x4"}
      - {series: 'pgdba_slot_copy{cluster="prod", member="db2", slot="old"}', values: "0x4"}
    alert_rule_test:
      - eval_time: 3m
        alertname: PgdbaSlotHoldsWal
        exp_alerts:
          - exp_labels: {cluster: prod, member: db2, slot: old, severity: warning}
            exp_annotations:
              summary: "Slot old holds 2GiB of WAL on db2 of prod"
              runbook_url: docs/troubleshooting.md#a-slot-retains-wal

  - name: conditions without a rule of their own alert once, whichever member reports them
    interval: 1m
    input_series:
      - {series: 'pgdba_condition{cluster="prod", member="db1", code="etcd_full", severity="problem"}', values: "1x3 stale"}
      - {series: 'pgdba_condition{cluster="prod", member="db2", code="etcd_full", severity="problem"}', values: "1x70"}
      - {series: 'pgdba_condition{cluster="prod", member="db1", code="first_backup_missing", severity="warning"}', values: "1x70"}
      - {series: 'pgdba_condition{cluster="prod", member="db1", code="authority_expiring", severity="warning"}', values: "1x70"}
      - {series: 'pgdba_condition{cluster="prod", member="db1", code="member_down", severity="problem"}', values: "1x70"}
      - {series: 'pgdba_condition{cluster="prod", member="db1", code="etcd_outdated", severity="note"}', values: "1x70"}
      - {series: 'pgdba_condition{cluster="prod", member="db1", code="paused", severity="note"}', values: "1x70"}
    alert_rule_test:
      - {eval_time: 4m, alertname: PgdbaProblem, exp_alerts: []}
      - eval_time: 6m
        alertname: PgdbaProblem
        exp_alerts:
          - exp_labels: {cluster: prod, code: etcd_full, severity: warning}
            exp_annotations:
              summary: "prod reports etcd_full; pgdba status shows the details"
              runbook_url: docs/troubleshooting.md#codes
          - exp_labels: {cluster: prod, code: first_backup_missing, severity: warning}
            exp_annotations:
              summary: "prod reports first_backup_missing; pgdba status shows the details"
              runbook_url: docs/troubleshooting.md#codes
          - exp_labels: {cluster: prod, code: authority_expiring, severity: warning}
            exp_annotations:
              summary: "prod reports authority_expiring; pgdba status shows the details"
              runbook_url: docs/troubleshooting.md#codes
      - {eval_time: 59m, alertname: PgdbaPaused, exp_alerts: []}
      - eval_time: 61m
        alertname: PgdbaPaused
        exp_alerts:
          - exp_labels: {cluster: prod, severity: warning}
            exp_annotations:
              summary: "prod has had no automatic failover for an hour, because it is paused"
              runbook_url: docs/troubleshooting.md#a-pause-was-not-ended
