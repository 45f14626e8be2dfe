# Tests of alerts.yml: promtool test rules deploy/prometheus/alerts_test.yml
#
# Each test lists all firing alerts at two times: just before its alert is due, and after. The
# instance "good" comes close to the condition, and must stay quiet. A series has one value a
# minute, and "1x9" is 1 ten times.
rule_files: [alerts.yml]

tests:
  - name: CairnNoNodeUp
    interval: 1m
    input_series:
      - { series: 'up{job="cairn", instance="n1"}', values: 1 1 0x3 }
      - { series: 'up{job="cairn", instance="n2"}', values: 1 0x4 }
    promql_expr_test:
      - expr: &firing count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples: []
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="CairnNoNodeUp"}', value: 1 }

  - name: CairnNoMajority
    interval: 1m
    input_series:
      - &one_is_up { series: 'up{job="cairn", instance="good"}', values: 1x60 }
      - { series: 'cairn_groups_without_majority{instance="bad"}', values: 0 0 43x9 }
      - { series: 'cairn_groups_without_majority{instance="good"}', values: 0 0 43 0x9 }
      - { series: 'cairn_ready{instance="bad"}', values: 1 1 0x9 }
      - { series: 'cairn_ready{instance="good"}', values: 1 1 0 1x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 2m, exp_samples: [] }
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="CairnNoMajority", instance="bad"}', value: 1 }

  - name: CairnPartitionsUnreachable
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_partitions_unreachable{instance="bad"}', values: 0 5x9 }
      - { series: 'cairn_partitions_unreachable{instance="good"}', values: 0 5 0x8 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="CairnPartitionsUnreachable", instance="bad"}', value: 1 }

  - name: CairnPartitionsStalled
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_partitions_stalled{instance="bad"}', values: 0 5x9 }
      - { series: 'cairn_partitions_stalled{instance="good"}', values: 0 5 0x8 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="CairnPartitionsStalled", instance="bad"}', value: 1 }

  # A zone is lost. The keys are served, and no node knows the age of the backup.
  - name: CairnControlGroupLost
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_control_group_without_majority{instance="bad"}', values: 0 1x9 }
      - { series: 'cairn_control_group_without_majority{instance="good"}', values: 0 1 0x8 }
      - { series: 'cairn_groups_without_majority{instance="bad"}', values: 0x10 }
      - { series: 'cairn_ready{instance="bad"}', values: 1x10 }
      - { series: 'cairn_backup_age_seconds{instance="bad"}', values: 5 stale }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="CairnControlGroupLost", instance="bad"}', value: 1 }

  # In the job "dead", the missing node is down.
  - name: CairnLinkCut
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'up{job="cairn", instance="bad"}', values: 1x10 }
      - { series: 'cairn_peers_unreachable{job="cairn", instance="bad"}', values: 0 1x9 }
      - { series: 'cairn_peers_unreachable{job="cairn", instance="good"}', values: 0 1 0x8 }
      - { series: 'up{job="dead", instance="n1"}', values: 1x10 }
      - { series: 'up{job="dead", instance="n2"}', values: 1 0x9 }
      - { series: 'cairn_peers_unreachable{job="dead", instance="n1"}', values: 0 1x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="CairnLinkCut", instance="bad"}', value: 1 }

  - name: CairnNoNodeReady
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_ready{job="bad", instance="n1"}', values: 1 0x9 }
      - { series: 'cairn_groups_without_majority{job="bad", instance="n1"}', values: 0x10 }
      - { series: 'cairn_ready{job="good", instance="n1"}', values: 1 0x9 }
      - { series: 'cairn_ready{job="good", instance="n2"}', values: 1 0 1x8 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="CairnNoNodeReady"}', value: 1 }

  - name: CairnNodeFull
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_disk_full{instance="disk"}', values: 0 1x9 }
      - { series: 'cairn_store_full{instance="disk"}', values: 0x10 }
      - { series: 'cairn_disk_full{instance="store"}', values: 0x10 }
      - { series: 'cairn_store_full{instance="store"}', values: 0 1x9 }
      - { series: 'cairn_disk_full{instance="good"}', values: 0 1 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="CairnNodeFull", instance="disk"}', value: 1 }
          - { labels: '{alertname="CairnNodeFull", instance="store"}', value: 1 }

  - name: CairnReplicasDiffer
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_digests_differed_total{instance="bad"}', values: 0x4 1x9 }
      - { series: 'cairn_digests_differed_total{instance="good"}', values: 3x14 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnReplicasDiffer", instance="bad"}', value: 1 }

  - name: CairnReplicasDiffer before the first scrape
    interval: 1m
    input_series:
      - { series: 'up{job="cairn", instance="good"}', values: 1x70 }
      - { series: 'cairn_digests_differed_total{instance="bad"}', values: 3x70 }
      - { series: 'cairn_uptime_seconds{instance="bad"}', values: 10+60x70 }
      - { series: 'cairn_digests_differed_total{instance="good"}', values: 0x70 }
      - { series: 'cairn_uptime_seconds{instance="good"}', values: 10+60x70 }
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="CairnReplicasDiffer", instance="bad"}', value: 1 }
      - { expr: *firing, eval_time: 62m, exp_samples: [] }

  - name: CairnCertificateExpiresSoon
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_tls_expiry_time_seconds{instance="bad"}', values: 259200x10 }
      - { series: 'cairn_tls_expiry_time_seconds{instance="good"}', values: 1296000x10 }
      - { series: 'cairn_tls_expiry_time_seconds{instance="plain"}', values: 0x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnCertificateExpiresSoon", instance="bad"}', value: 1 }

  - name: CairnCertificateAlmostExpired
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_tls_expiry_time_seconds{instance="bad"}', values: 86400x10 }
      - { series: 'cairn_tls_expiry_time_seconds{instance="plain"}', values: 0x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnCertificateAlmostExpired", instance="bad"}', value: 1 }
          - { labels: '{alertname="CairnCertificateExpiresSoon", instance="bad"}', value: 1 }

  - name: CairnClientCertificateExpiresSoon
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_client_certificate_expiry_time_seconds{instance="bad"}', values: 1296000x4 259200 1296000x4 }
      - { series: 'cairn_client_certificate_expiry_time_seconds{instance="good"}', values: 1296000x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnClientCertificateExpiresSoon", instance="bad"}', value: 1 }

  - name: CairnAddressUnreachable
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_address_unreachable{instance="bad"}', values: 1x10 }
      - { series: 'cairn_address_unreachable{instance="good"}', values: 1 1 0x8 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnAddressUnreachable", instance="bad"}', value: 1 }

  - name: CairnNodeDown
    interval: 1m
    input_series:
      - { series: 'up{job="cairn", instance="bad"}', values: 1 0x9 }
      - { series: 'up{job="cairn", instance="good"}', values: 1 0 0 0 1x6 }
      - { series: 'up{job="cairn", instance="other"}', values: 1x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnNodeDown", instance="bad"}', value: 1 }

  - name: CairnNodeNotReady
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_ready{instance="bad"}', values: 0x10 }
      - { series: 'cairn_ready{instance="good"}', values: 0 0 1x8 }
      - { series: 'cairn_groups_without_majority{instance="bad"}', values: 0x10 }
      - { series: 'cairn_groups_without_majority{instance="good"}', values: 0x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnNodeNotReady", instance="bad"}', value: 1 }

  - name: CairnNodeRestartsOften
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_uptime_seconds{instance="bad"}', values: 900 10 70 10 70 10 70 }
      - { series: 'cairn_uptime_seconds{instance="good"}', values: 900 10 70 10+60x3 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnNodeRestartsOften", instance="bad"}', value: 1 }

  - name: CairnPeerUnreachable
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_peers_unreachable{instance="bad"}', values: 1x10 }
      - { series: 'cairn_peers_unreachable{instance="good"}', values: 1 1 1 0x7 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnPeerUnreachable", instance="bad"}', value: 1 }

  - name: CairnReplicasMissing
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_partitions_under_replicated{job="bad", instance="n1"}', values: 128x20 }
      - { series: 'cairn_partitions_under_replicated{job="bad", instance="n2"}', values: 0x20 }
      - { series: 'cairn_partitions_under_replicated{job="good", instance="n1"}', values: 128x13 0x6 }
    promql_expr_test:
      - { expr: *firing, eval_time: 14m, exp_samples: [] }
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="CairnReplicasMissing", job="bad"}', value: 1 }

  - name: CairnMovesPaused
    interval: 1m
    input_series:
      - { series: 'up{job="cairn", instance="good"}', values: 1x400 }
      - { series: 'cairn_moves_paused{job="bad", instance="n1"}', values: 0 1x400 }
      - { series: 'cairn_moves_paused{job="good", instance="n1"}', values: 0 1x300 0x99 }
    promql_expr_test:
      - { expr: *firing, eval_time: 360m, exp_samples: [] }
      - expr: *firing
        eval_time: 362m
        exp_samples:
          - { labels: '{alertname="CairnMovesPaused"}', value: 1 }

  - name: CairnBrokenKeys
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_broken_keys{job="bad", instance="n1"}', values: 0 3x9 }
      - { series: 'cairn_broken_keys{job="good", instance="n1"}', values: 0 3x3 0x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnBrokenKeys"}', value: 1 }

  - name: CairnStoreFragmented
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_store_fragmented{instance="bad"}', values: 0 1x9 }
      - { series: 'cairn_store_fragmented{instance="good"}', values: 0 1x3 0x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnStoreFragmented", instance="bad"}', value: 1 }

  - name: CairnIndexBuildsStalled
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_index_builds_stalled{instance="bad"}', values: 0 1x9 }
      - { series: 'cairn_index_builds_stalled{instance="good"}', values: 0 1x3 0x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnIndexBuildsStalled", instance="bad"}', value: 1 }

  - name: CairnStoreAlmostFull
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_store_used_bytes{instance="bad"}', values: 750x12 }
      - { series: 'cairn_store_used_bytes{instance="good"}', values: 750x12 }
      - { series: 'cairn_store_overlay_bytes{instance="bad"}', values: 60x12 }
      - { series: 'cairn_store_overlay_bytes{instance="good"}', values: 40x12 }
      - { series: 'cairn_store_size_bytes{instance="bad"}', values: 1000x12 }
      - { series: 'cairn_store_size_bytes{instance="good"}', values: 1000x12 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="CairnStoreAlmostFull", instance="bad"}', value: 1 }
    alert_rule_test:
      - alertname: CairnStoreAlmostFull
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, instance: bad }
            exp_annotations:
              summary: The store of bad is 81% full
              runbook: docs/guides/repair.md#a-full-node
              entry: --map-bytes

  - name: CairnDiskAlmostFull
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_disk_room_bytes{instance="bad"}', values: 1400x12 }
      - { series: 'cairn_disk_room_bytes{instance="good"}', values: 1600x12 }
      - { series: 'cairn_log_budget_bytes{instance="bad"}', values: 512x12 }
      - { series: 'cairn_log_budget_bytes{instance="good"}', values: 512x12 }
      - { series: 'cairn_disk_free_bytes{instance="emptied"}', values: 100x12 }
      - { series: 'cairn_disk_room_bytes{instance="emptied"}', values: 1600x12 }
      - { series: 'cairn_log_budget_bytes{instance="emptied"}', values: 512x12 }
      - { series: 'cairn_disk_free_bytes{instance="filled"}', values: 100x12 }
      - { series: 'cairn_disk_room_bytes{instance="filled"}', values: 1400x12 }
      - { series: 'cairn_log_budget_bytes{instance="filled"}', values: 512x12 }
      - { series: 'cairn_log_budget_bytes{instance="unknown"}', values: 512x12 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="CairnDiskAlmostFull", instance="bad"}', value: 1 }
          - { labels: '{alertname="CairnDiskAlmostFull", instance="filled"}', value: 1 }

  - name: CairnNoRoomForReplicas
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_replicas_without_room{instance="bad"}', values: 3x4 0 3x7 }
      - { series: 'cairn_replicas_without_room{instance="good"}', values: 3x2 0x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - expr: *firing
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="CairnNoRoomForReplicas", instance="bad"}', value: 1 }

  - name: CairnReplicasBehind
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_replicas_behind{instance="first"}', values: 1x7 0x14 }
      - { series: 'cairn_replicas_behind{instance="next"}', values: 0x8 1x7 0x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 14m, exp_samples: [] }
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="CairnReplicasBehind"}', value: 1 }
      - { expr: *firing, eval_time: 21m, exp_samples: [] }

  - name: CairnRepairTakesLong
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_replicas_suspect{instance="repair"}', values: 0x17 }
      - { series: 'cairn_replicas_in_repair{instance="repair"}', values: 2x17 }
      - { series: 'cairn_replicas_suspect{instance="suspect"}', values: 2x17 }
      - { series: 'cairn_replicas_in_repair{instance="suspect"}', values: 0x17 }
      - { series: 'cairn_replicas_suspect{instance="good"}', values: 2x10 0x6 }
      - { series: 'cairn_replicas_in_repair{instance="good"}', values: 0x17 }
    promql_expr_test:
      - { expr: *firing, eval_time: 14m, exp_samples: [] }
      - expr: *firing
        eval_time: 16m
        exp_samples:
          - { labels: '{alertname="CairnRepairTakesLong", instance="repair"}', value: 1 }
          - { labels: '{alertname="CairnRepairTakesLong", instance="suspect"}', value: 1 }

  - name: CairnDamageFound
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_log_holes_total{instance="log"}', values: 0x4 1x9 }
      - { series: 'cairn_replicas_damaged_total{instance="store"}', values: 0x4 1x9 }
      - { series: 'cairn_log_holes_total{instance="good"}', values: 2x4 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnDamageFound", instance="log"}', value: 1 }
          - { labels: '{alertname="CairnDamageFound", instance="store"}', value: 1 }

  - name: CairnDamageFound before the first scrape
    interval: 1m
    input_series:
      - { series: 'up{job="cairn", instance="good"}', values: 1x70 }
      - { series: 'cairn_log_holes_total{instance="log"}', values: 3x70 }
      - { series: 'cairn_uptime_seconds{instance="log"}', values: 10+60x70 }
      - { series: 'cairn_replicas_damaged_total{instance="store"}', values: 3x70 }
      - { series: 'cairn_uptime_seconds{instance="store"}', values: 10+60x70 }
      - { series: 'cairn_log_holes_total{instance="good"}', values: 0x70 }
      - { series: 'cairn_uptime_seconds{instance="good"}', values: 10+60x70 }
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="CairnDamageFound", instance="log"}', value: 1 }
          - { labels: '{alertname="CairnDamageFound", instance="store"}', value: 1 }
      - { expr: *firing, eval_time: 62m, exp_samples: [] }

  - name: CairnHistoryTrimmedEarly
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_history_trimmed_early{instance="short"}', values: 0x4 1x9 }
      - { series: 'cairn_history_trimmed_early{instance="good"}', values: 0x14 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnHistoryTrimmedEarly", instance="short"}', value: 1 }

  - name: CairnHistoryRuleShort
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_history_rules_short{instance="short"}', values: 0x4 2x9 }
      - { series: 'cairn_history_rules_short{instance="good"}', values: 0x14 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnHistoryRuleShort", instance="short"}', value: 1 }

  - name: CairnQuotaNearlyFull
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_quotas_nearly_full{job="bad", instance="n1"}', values: 0 1x9 }
      - { series: 'cairn_quotas_nearly_full{job="good", instance="n1"}', values: 0 1 0x8 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnQuotaNearlyFull"}', value: 1 }

  - name: CairnQuotaExceeded
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_quotas_exceeded{job="bad", instance="n1"}', values: 0 1x9 }
      - { series: 'cairn_quotas_exceeded{job="good", instance="n1"}', values: 0 1 0x8 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="CairnQuotaExceeded"}', value: 1 }

  - name: CairnQuotaReplacedValues
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_quotas_replaced_exceeded{job="bad", instance="n1"}', values: 0 1x9 }
      - { series: 'cairn_quotas_replaced_exceeded{job="good", instance="n1"}', values: 0 1 0x8 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - expr: *firing
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="CairnQuotaReplacedValues"}', value: 1 }

  - name: CairnMountUnstoredFiles
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_mounts_with_unstored_files{instance="bad"}', values: 0 0 0 1x9 }
      - { series: 'cairn_mounts_with_unstored_files{instance="good"}', values: 0 1 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="CairnMountUnstoredFiles"}', value: 1 }

  - name: CairnMountRescuedFiles
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_mounts_with_rescued_files{instance="bad"}', values: 0 0 0 1x9 }
      - { series: 'cairn_mounts_with_rescued_files{instance="good"}', values: 0 1 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 3m, exp_samples: [] }
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="CairnMountRescuedFiles"}', value: 1 }

  - name: CairnMountSilent
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_mounts_silent{instance="bad"}', values: 0 0 0 1x9 }
      - { series: 'cairn_mounts_silent{instance="good"}', values: 0 1 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 3m, exp_samples: [] }
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="CairnMountSilent"}', value: 1 }

  - name: CairnMountStopped
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_mounts_stopped{instance="bad"}', values: 0 0 0 1x9 }
      - { series: 'cairn_mounts_stopped{instance="good"}', values: 0 1 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 3m, exp_samples: [] }
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="CairnMountStopped"}', value: 1 }

  - name: CairnMountFencedHolders
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_mounts_with_fenced_holders{instance="bad"}', values: 0 0 0 1x9 }
      - { series: 'cairn_mounts_with_fenced_holders{instance="good"}', values: 0 1 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 7m, exp_samples: [] }
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="CairnMountFencedHolders"}', value: 1 }

  - name: CairnSnapshotScheduleLate
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_snapshot_schedules_late{job="bad", instance="n1"}', values: 0 1x2 0x9 }
      - { series: 'cairn_snapshot_schedules_late{job="bad", instance="n2"}', values: 0x3 1x9 }
      - { series: 'cairn_snapshot_schedules_late{job="good", instance="n1"}', values: 0 1x3 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnSnapshotScheduleLate"}', value: 1 }

  - name: CairnBackupSilent
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_backups_silent{job="bad", instance="n1"}', values: 0 1x2 0x9 }
      - { series: 'cairn_backups_silent{job="bad", instance="n2"}', values: 0x3 1x9 }
      - { series: 'cairn_backups_silent{job="good", instance="n1"}', values: 0 1x3 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnBackupSilent"}', value: 1 }

  - name: CairnBackupFailed
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_backups_failed{job="bad", instance="n1"}', values: 0 1x2 0x9 }
      - { series: 'cairn_backups_failed{job="bad", instance="n2"}', values: 0x3 1x9 }
      - { series: 'cairn_backups_failed{job="good", instance="n1"}', values: 0 1x3 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnBackupFailed"}', value: 1 }

  - name: CairnBackupDamaged
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_backups_damaged{job="bad", instance="n1"}', values: 0 1x2 0x9 }
      - { series: 'cairn_backups_damaged{job="bad", instance="n2"}', values: 0x3 1x9 }
      - { series: 'cairn_backups_damaged{job="good", instance="n1"}', values: 0 1x3 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnBackupDamaged"}', value: 1 }

  - name: CairnBackupUnpruned
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_backups_unmerged{job="bad", instance="n1"}', values: 0 1x2 0x9 }
      - { series: 'cairn_backups_unmerged{job="bad", instance="n2"}', values: 0x3 1x9 }
      - { series: 'cairn_backups_unmerged{job="good", instance="n1"}', values: 0 1x3 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnBackupUnpruned"}', value: 1 }

  - name: CairnRestoreUnfinished
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_restores_unfinished{job="bad", instance="n1"}', values: 0 1x2 0x9 }
      - { series: 'cairn_restores_unfinished{job="bad", instance="n2"}', values: 0x3 1x9 }
      - { series: 'cairn_restores_unfinished{job="good", instance="n1"}', values: 0 1x3 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnRestoreUnfinished"}', value: 1 }

  - name: CairnBackupMissing
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_backup_missing{job="bad", instance="n1"}', values: 0 1x2 0x9 }
      - { series: 'cairn_backup_missing{job="bad", instance="n2"}', values: 0x3 1x9 }
      - { series: 'cairn_backup_missing{job="good", instance="n1"}', values: 0 1x3 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnBackupMissing"}', value: 1 }

  - name: CairnBackupOld
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_backup_age_seconds{job="bad", instance="n1"}', values: 93570+60x9 }
      - { series: 'cairn_backup_age_seconds{job="bad", instance="n2"}', values: 0x9 }
      - { series: 'cairn_backup_age_seconds{job="good", instance="n1"}', values: 93000+60x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 5m, exp_samples: [] }
      - expr: *firing
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="CairnBackupOld"}', value: 1 }

  - name: CairnStandbyLate
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_standby_data_time_seconds{job="bad", instance="n1"}', values: 1000x12 }
      - { series: 'cairn_standby_lag_seconds{job="bad", instance="n1"}', values: 240+60x12 }
      - { series: 'cairn_standby_lag_limit_seconds{job="bad", instance="n1"}', values: 300x12 }
      - { series: 'cairn_standby_data_time_seconds{job="bad", instance="n2"}', values: 0x12 }
      - { series: 'cairn_standby_lag_seconds{job="bad", instance="n2"}', values: 0x12 }
      - { series: 'cairn_standby_lag_limit_seconds{job="bad", instance="n2"}', values: 0x12 }
      - { series: 'cairn_standby_data_time_seconds{job="good", instance="n1"}', values: 1000+60x12 }
      - { series: 'cairn_standby_lag_seconds{job="good", instance="n1"}', values: 290x12 }
      - { series: 'cairn_standby_lag_limit_seconds{job="good", instance="n1"}', values: 300x12 }
      - { series: 'cairn_standby_data_time_seconds{job="good", instance="n2"}', values: 900x12 }
      - { series: 'cairn_standby_lag_seconds{job="good", instance="n2"}', values: 390+60x12 }
      - { series: 'cairn_standby_lag_limit_seconds{job="good", instance="n2"}', values: 300x12 }
    promql_expr_test:
      - { expr: *firing, eval_time: 6m, exp_samples: [] }
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="CairnStandbyLate"}', value: 1 }

  - name: CairnStandbyLoading
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_standby_loading{job="bad", instance="n1"}', values: 0 1x40 }
      - { series: 'cairn_standby_loading{job="good", instance="n1"}', values: 0 1x25 0x15 }
    promql_expr_test:
      - { expr: *firing, eval_time: 30m, exp_samples: [] }
      - expr: *firing
        eval_time: 32m
        exp_samples:
          - { labels: '{alertname="CairnStandbyLoading"}', value: 1 }

  - name: CairnDataDirectoryLost
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_data_directory_lost{instance="lost"}', values: 0 0 1x3 }
      - { series: 'cairn_data_directory_lost{instance="good"}', values: 0x5 }
    promql_expr_test:
      - { expr: *firing, eval_time: 1m, exp_samples: [] }
      - expr: *firing
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="CairnDataDirectoryLost", instance="lost"}', value: 1 }

  - name: CairnDiskSlow
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_disk_slow{instance="log"}', values: 1x10 }
      - { series: 'cairn_flush_slow{instance="flush"}', values: 1x10 }
      - { series: 'cairn_disk_slow{instance="good"}', values: 1 1 0x8 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnDiskSlow", instance="flush"}', value: 1 }
          - { labels: '{alertname="CairnDiskSlow", instance="log"}', value: 1 }

  - name: CairnNetworkSlow
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_network_slow{instance="far"}', values: 1x10 }
      - { series: 'cairn_network_slow{instance="good"}', values: 1 1 0x8 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnNetworkSlow", instance="far"}', value: 1 }

  - name: CairnWritesWaitForFlush
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_flush_awaited{instance="bad"}', values: 1 0 1 0 1 0 1 0 1 0 1 }
      - { series: 'cairn_flush_awaited{instance="good"}', values: 1 0x9 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="CairnWritesWaitForFlush", instance="bad"}', value: 1 }

  - name: CairnClockWrong
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_clock_wrong{instance="bad"}', values: 1x10 }
      - { series: 'cairn_clock_wrong{instance="good"}', values: 1 1 0x8 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnClockWrong", instance="bad"}', value: 1 }

  - name: CairnDescriptorsLow
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_descriptors_used{instance="bad"}', values: 950x10 }
      - { series: 'cairn_descriptors_used{instance="good"}', values: 900x10 }
      - { series: 'cairn_descriptors_max{instance="bad"}', values: 1024x10 }
      - { series: 'cairn_descriptors_max{instance="good"}', values: 1024x10 }
      - { series: 'cairn_descriptors_used{instance="unlimited"}', values: 950x10 }
      - { series: 'cairn_descriptors_max{instance="unlimited"}', values: 0x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnDescriptorsLow", instance="bad"}', value: 1 }

  - name: CairnConnectionsRefused
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_connections_refused_total{instance="native"}', values: 0 0 4x8 }
      - { series: 'cairn_http_connections_refused_total{instance="http"}', values: 0 0 4x8 }
      - { series: 'cairn_connections_refused_total{instance="good"}', values: 4x10 }
    promql_expr_test:
      - { expr: *firing, eval_time: 2m, exp_samples: [] }
      - expr: *firing
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="CairnConnectionsRefused", instance="native"}', value: 1 }
          - { labels: '{alertname="CairnConnectionsRefused", instance="http"}', value: 1 }

  - name: CairnLogLinesDropped
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_log_lines_dropped_total{instance="bad"}', values: 0x4 70x9 }
      - { series: 'cairn_log_lines_dropped_total{instance="good"}', values: 70x14 }
      - { series: 'cairn_uptime_seconds{instance="good"}', values: 7200+60x14 }
    promql_expr_test:
      - { expr: *firing, eval_time: 4m, exp_samples: [] }
      - expr: *firing
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="CairnLogLinesDropped", instance="bad"}', value: 1 }

  - name: CairnLogLinesDropped before the first scrape
    interval: 1m
    input_series:
      - { series: 'up{job="cairn", instance="good"}', values: 1x70 }
      - { series: 'cairn_log_lines_dropped_total{instance="bad"}', values: 3x70 }
      - { series: 'cairn_uptime_seconds{instance="bad"}', values: 10+60x70 }
      - { series: 'cairn_log_lines_dropped_total{instance="good"}', values: 0x70 }
      - { series: 'cairn_uptime_seconds{instance="good"}', values: 10+60x70 }
    promql_expr_test:
      - expr: *firing
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="CairnLogLinesDropped", instance="bad"}', value: 1 }
      - { expr: *firing, eval_time: 62m, exp_samples: [] }

  - name: CairnElectionsContinue
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_elections_total{instance="bad"}', values: 0+1x40 }
      - { series: 'cairn_elections_total{instance="good"}', values: 0 43x19 129x19 }
    promql_expr_test:
      - { expr: *firing, eval_time: 29m, exp_samples: [] }
      - expr: *firing
        eval_time: 35m
        exp_samples:
          - { labels: '{alertname="CairnElectionsContinue", instance="bad"}', value: 1 }

  - name: CairnWritesSlow
    interval: 1m
    input_series:
      - *one_is_up
      - { series: 'cairn_replication_duration_seconds_bucket{instance="bad", le="0.524288"}', values: 0+95x15 }
      - { series: 'cairn_replication_duration_seconds_bucket{instance="bad", le="2.097152"}', values: 0+100x15 }
      - { series: 'cairn_replication_duration_seconds_bucket{instance="bad", le="+Inf"}', values: 0+100x15 }
      - { series: 'cairn_replication_duration_seconds_bucket{instance="good", le="0.524288"}', values: 0+995x15 }
      - { series: 'cairn_replication_duration_seconds_bucket{instance="good", le="2.097152"}', values: 0+1000x15 }
      - { series: 'cairn_replication_duration_seconds_bucket{instance="good", le="+Inf"}', values: 0+1000x15 }
    promql_expr_test:
      - { expr: *firing, eval_time: 9m, exp_samples: [] }
      - expr: *firing
        eval_time: 13m
        exp_samples:
          - { labels: '{alertname="CairnWritesSlow", instance="bad"}', value: 1 }
