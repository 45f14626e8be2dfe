# Prometheus alert rules for Cairn. They expect a scrape job named cairn; see
# docs/guides/monitoring.md. alerts_test.yml has their tests.
#
# Page for severity critical. `runbook` is the section of the manual that says what to do, and
# `entry` is the text to look for there.
#
# increase() misses what a node counts before its first scrape, such as damage that it finds while
# it starts. Rules for rare events therefore also fire on any count in a node's first hour.
groups:
  - name: cairn
    rules:
      - alert: CairnNoNodeUp
        expr: absent(up{job="cairn"} == 1)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus can scrape no Cairn node"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "unreachable"

      # Fires on a node that is cut off, too, even if the other nodes serve without it.
      - alert: CairnNoMajority
        expr: cairn_groups_without_majority > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} have no majority or no primary"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "have no majority"

      # Covers partitions of which no running node has a replica.
      - alert: CairnPartitionsUnreachable
        expr: cairn_partitions_unreachable > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reaches no majority of {{ $value }} partitions on other nodes"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "have no majority"

      - alert: CairnPartitionsStalled
        expr: cairn_partitions_stalled > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Writes to {{ $value }} partitions on {{ $labels.instance }} wait for a replica that is behind"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "`behind`"

      # The alerts about backups and schedules have no data meanwhile.
      - alert: CairnControlGroupLost
        expr: cairn_control_group_without_majority == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} finds no majority of the control group, so backups fail"
          runbook: docs/reference/messages.md#a-lost-control-group
          entry: "the control group has no majority"

      # A node misses more nodes than are down. Both ends hand over their primaries if they can,
      # but neither can form a majority with the other.
      - alert: CairnLinkCut
        expr: cairn_peers_unreachable > on (job) group_left sum by (job) (1 - up)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot reach a running node, so the cluster may not survive another failure"
          runbook: docs/reference/messages.md#a-cut-link
          entry: "cannot reach each other"

      - alert: CairnNoNodeReady
        expr: >-
          max by (job) (cairn_ready) == 0
          unless max by (job) (cairn_groups_without_majority) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No Cairn node is ready to serve clients"
          runbook: docs/reference/messages.md#a-node-does-not-start-or-exits
          entry: "No node is ready"

      - alert: CairnNodeFull
        expr: cairn_disk_full == 1 or cairn_store_full == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The disk or the store of {{ $labels.instance }} is full"
          runbook: docs/guides/repair.md#a-full-node
          entry: "names the full nodes"

      - alert: CairnReplicasDiffer
        expr: >-
          increase(cairn_digests_differed_total[1h]) > 0
          or (cairn_digests_differed_total > 0 and cairn_uptime_seconds < 3600)
        labels: { severity: critical }
        annotations:
          summary: "A replica on {{ $labels.instance }} differed from its primary"
          runbook: docs/reference/messages.md#signs-of-damage
          entry: "replicas differ at the same index"

      - alert: CairnCertificateAlmostExpired
        expr: (cairn_tls_expiry_time_seconds > 0) - time() < 2 * 86400
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The certificate or CA of {{ $labels.instance }} has less than 2 days left"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "certificate expires"

      - alert: CairnCertificateExpiresSoon
        expr: (cairn_tls_expiry_time_seconds > 0) - time() < 14 * 86400
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The certificate or CA of {{ $labels.instance }} has less than 14 days left"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "certificate expires"

      - alert: CairnClientCertificateExpiresSoon
        expr: min_over_time(cairn_client_certificate_expiry_time_seconds[1h]) - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "The certificate of a client of {{ $labels.instance }} has less than 14 days left"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "a client's certificate expires"

      - alert: CairnAddressUnreachable
        expr: cairn_address_unreachable == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The other nodes cannot reach {{ $labels.instance }} at its advertised address"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "wrong address"

      - alert: CairnNodeDown
        expr: up{job="cairn"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "unreachable"

      - alert: CairnNodeNotReady
        expr: cairn_ready == 0 unless cairn_groups_without_majority > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is waiting for its cluster, or is stalled"
          runbook: docs/reference/messages.md#a-node-does-not-start-or-exits
          entry: "the cluster is not formed yet"

      - alert: CairnNodeRestartsOften
        expr: resets(cairn_uptime_seconds[30m]) >= 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in 30 minutes"
          runbook: docs/reference/messages.md#a-node-does-not-start-or-exits
          entry: "repeated crashes"

      - alert: CairnPeerUnreachable
        expr: cairn_peers_unreachable > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reach {{ $value }} of the other nodes"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "cannot reach"

      # Every node reports on the whole cluster. A replacement normally ends within the 15 minutes.
      - alert: CairnReplicasMissing
        expr: max by (job) (cairn_partitions_under_replicated) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} partitions have fewer replicas than they should"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "have fewer than"

      - alert: CairnMovesPaused
        expr: max by (job) (cairn_moves_paused) == 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "Moves have been paused for 6 hours, so no lost node is replaced"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "moves are paused"

      - alert: CairnBrokenKeys
        expr: max by (job) (cairn_broken_keys) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} keys cannot be read since the recovery"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "broken keys"

      - alert: CairnStoreFragmented
        expr: cairn_store_fragmented == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses large values, because its store is fragmented"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "store fragmented"

      - alert: CairnIndexBuildsStalled
        expr: cairn_index_builds_stalled == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot build indexes"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "cannot build indexes"

      - alert: CairnStoreAlmostFull
        expr: (cairn_store_used_bytes + cairn_store_overlay_bytes) / cairn_store_size_bytes > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The store of {{ $labels.instance }} is {{ $value | humanizePercentage }} full"
          runbook: docs/guides/repair.md#a-full-node
          entry: "--map-bytes"

      # The log can grow to three times its budget.
      - alert: CairnDiskAlmostFull
        expr: cairn_disk_room_bytes < 3 * cairn_log_budget_bytes
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B left"
          runbook: docs/guides/repair.md#a-full-node
          entry: "Free disk space"

      - alert: CairnNoRoomForReplicas
        expr: max_over_time(cairn_replicas_without_room[5m]) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no room for its new replicas"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "no room for new replicas"

      # Primaries report it. They can change, and the gauge can drop between two transfers.
      - alert: CairnReplicasBehind
        expr: sum by (job) (max_over_time(cairn_replicas_behind[2m])) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Replicas have been far behind for 15 minutes; stop no node"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "behind"

      - alert: CairnRepairTakesLong
        expr: cairn_replicas_suspect + cairn_replicas_in_repair > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has replicas that wait for repair; stop no other node"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "in repair"

      - alert: CairnDamageFound
        expr: >-
          increase(cairn_log_holes_total[1h]) > 0
          or (cairn_log_holes_total > 0 and cairn_uptime_seconds < 3600)
          or increase(cairn_replicas_damaged_total[1h]) > 0
          or (cairn_replicas_damaged_total > 0 and cairn_uptime_seconds < 3600)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} found damaged data on its disk"
          runbook: docs/reference/messages.md#signs-of-damage
          entry: "event=log_hole"

      - alert: CairnHistoryTrimmedEarly
        expr: cairn_history_trimmed_early == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is short of space, and has trimmed the cluster's history"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "trimmed history"

      - alert: CairnHistoryRuleShort
        expr: cairn_history_rules_short > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has a history rule that reaches less far back than promised"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "less far back than promised"

      - alert: CairnQuotaNearlyFull
        expr: max by (job) (cairn_quotas_nearly_full) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} quotas are at least 90% full"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "at least 90% full"

      - alert: CairnQuotaExceeded
        expr: max by (job) (cairn_quotas_exceeded) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} quotas are exceeded, so their prefixes take no new data"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "exceeded: no new data there"

      - alert: CairnQuotaReplacedValues
        expr: max by (job) (cairn_quotas_replaced_exceeded) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} quotas have too many replaced values, and refuse large values"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "too many replaced values"

      # Every node counts all mounts. After a pause or a cut, its counts are wrong for some seconds.
      - alert: CairnMountUnstoredFiles
        expr: max by (job) (cairn_mounts_with_unstored_files) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} mounts have changes that they cannot store; see cairn clients --mounts"
          runbook: docs/reference/messages.md#notes-about-mounts
          entry: "has not stored"

      - alert: CairnMountRescuedFiles
        expr: max by (job) (cairn_mounts_with_rescued_files) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} mounts have files in their rescue directory; see cairn clients --mounts"
          runbook: docs/reference/messages.md#notes-about-mounts
          entry: "rescued files"

      - alert: CairnMountSilent
        expr: max by (job) (cairn_mounts_silent) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} mounts were killed or are cut off; see cairn clients --mounts"
          runbook: docs/reference/messages.md#notes-about-mounts
          entry: "has been silent"

      - alert: CairnMountStopped
        expr: max by (job) (cairn_mounts_stopped) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} mounts refuse all changes after a crash; see cairn clients --mounts"
          runbook: docs/reference/messages.md#notes-about-mounts
          entry: "is stopped after a crash"

      - alert: CairnMountFencedHolders
        expr: max by (job) (cairn_mounts_with_fenced_holders) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} mounts refuse programs that have lost a lock; see cairn health"
          runbook: docs/reference/messages.md#notes-about-mounts
          entry: "refuses the former holders"

      # One node at a time reports the schedules and the backups.
      - alert: CairnSnapshotScheduleLate
        expr: max by (job) (cairn_snapshot_schedules_late) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} snapshot schedules cannot take their snapshots"
          runbook: docs/reference/messages.md#backups-and-standbys
          entry: "cannot take its snapshot"

      - alert: CairnBackupSilent
        expr: max by (job) (cairn_backups_silent) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} continuous backups have stopped reporting"
          runbook: docs/reference/messages.md#backups-and-standbys
          entry: "stopped reporting"

      - alert: CairnBackupFailed
        expr: max by (job) (cairn_backups_failed) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} backups or off-site copies have failed"
          runbook: docs/reference/messages.md#backups-and-standbys
          entry: "has failed"

      - alert: CairnBackupDamaged
        expr: max by (job) (cairn_backups_damaged) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The newest backup in {{ $value }} directories is damaged or lost"
          runbook: docs/reference/messages.md#backups-and-standbys
          entry: "damaged or lost"

      - alert: CairnBackupUnpruned
        expr: max by (job) (cairn_backups_unmerged) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} backup directories cannot be pruned"
          runbook: docs/reference/messages.md#backups-and-standbys
          entry: "cannot be pruned"

      - alert: CairnRestoreUnfinished
        expr: max by (job) (cairn_restores_unfinished) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} restores have not finished"
          runbook: docs/reference/messages.md#backups-and-standbys
          entry: "not finished"

      - alert: CairnBackupMissing
        expr: max by (job) (cairn_backup_missing) > 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The cluster has had no backup since it was restored or promoted"
          runbook: docs/reference/messages.md#backups-and-standbys
          entry: "no backup since"

      # Suits a daily backup. It stays quiet in a cluster that has never been backed up.
      - alert: CairnBackupOld
        expr: max by (job) (cairn_backup_age_seconds) > 26 * 3600
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The last backup is {{ $value | humanizeDuration }} old"
          runbook: docs/reference/messages.md#backups-and-standbys
          entry: "last backup"

      # Only some nodes report the lag, and one of them may be behind the others.
      - alert: CairnStandbyLate
        expr: >-
          min by (job) (cairn_standby_lag_seconds and cairn_standby_data_time_seconds > 0)
          > max by (job) (cairn_standby_lag_limit_seconds)
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The standby's data is {{ $value | humanizeDuration }} old"
          runbook: docs/reference/messages.md#backups-and-standbys
          entry: "the standby is late"

      - alert: CairnStandbyLoading
        expr: max by (job) (cairn_standby_loading) == 1
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "The standby has been loading a layer for 30 minutes, and cannot be read"
          runbook: docs/reference/messages.md#backups-and-standbys
          entry: "the standby is loading"

      - alert: CairnDataDirectoryLost
        expr: cairn_data_directory_lost == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has lost its data directory; back up before you stop it"
          runbook: docs/reference/messages.md#a-lost-data-directory
          entry: "event=data_directory_lost"

      - alert: CairnDiskSlow
        expr: cairn_disk_slow == 1 or cairn_flush_slow == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is much slower than the other nodes' disks"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "slow log"

      - alert: CairnNetworkSlow
        expr: cairn_network_slow == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The network of {{ $labels.instance }} is much slower than that of the other nodes"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "slow network"

      - alert: CairnWritesWaitForFlush
        expr: avg_over_time(cairn_flush_awaited[5m]) > 0.2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} often refuses writes until a flush finishes"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "waits for a flush"

      - alert: CairnClockWrong
        expr: cairn_clock_wrong == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.instance }} differs from the majority's"
          runbook: docs/reference/messages.md#troubles-in-cairn-health
          entry: "clock off"

      - alert: CairnDescriptorsLow
        expr: cairn_descriptors_used / (cairn_descriptors_max > 0) > 0.9
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors"
          runbook: docs/reference/messages.md#slow-or-unstable-clusters
          entry: "ulimit -n"

      - alert: CairnConnectionsRefused
        expr: >-
          increase(cairn_connections_refused_total[5m]) > 0
          or increase(cairn_http_connections_refused_total[5m]) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refuses connections"
          runbook: docs/reference/messages.md#slow-or-unstable-clusters
          entry: "`connections_refused` grows"

      - alert: CairnLogLinesDropped
        expr: >-
          increase(cairn_log_lines_dropped_total[1h]) > 0
          or (cairn_log_lines_dropped_total > 0 and cairn_uptime_seconds < 3600)
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} could not write some of its log messages"
          runbook: docs/reference/messages.md#slow-or-unstable-clusters
          entry: "event=log_lines_dropped"

      # One restart causes many elections, so this looks at how long they continue.
      - alert: CairnElectionsContinue
        expr: increase(cairn_elections_total[5m]) > 0
        for: 30m
        labels: { severity: warning }
        annotations:
          summary: "Primaries have kept moving to {{ $labels.instance }} for 30 minutes"
          runbook: docs/reference/messages.md#slow-or-unstable-clusters
          entry: "`elections` grows"

      - alert: CairnWritesSlow
        expr: histogram_quantile(0.99, rate(cairn_replication_duration_seconds_bucket[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "1% of the writes on {{ $labels.instance }} take longer than {{ $value | humanizeDuration }}"
          runbook: docs/reference/messages.md#slow-or-unstable-clusters
          entry: "event=slow_requests"
