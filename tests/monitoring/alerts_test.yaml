# Run with `promtool test rules`. Each check lists all firing alerts, so it also verifies that no
# other alert fires.
rule_files: [../../deploy/monitoring/alerts.yaml]
evaluation_interval: 15s
tests:
  - name: a restart and an election raise nothing
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1 0 0 0 1x9
      - series: up{job="synod-node", cluster="a", instance="n2"}
        values: 1x12
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n2"}
        values: 1 0 1x10
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n2", condition="peer_unreachable"}
        values: 0 5 20 35 50 0x9
    promql_expr_test:
      - eval_time: 45s
        expr: &firing group by (alertname, cluster, instance) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 1m
        expr: *firing
        exp_samples: []
      - eval_time: 2m
        expr: *firing
        exp_samples: []

  - name: a dead member raises one alert and does not mask a lost link in another cluster
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: up{job="synod-node", cluster="a", instance="n2"}
        values: 0x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="peer_unreachable"}
        values: 0+15x60
      - series: synod_balancer_backend_ready{
          job="synod-balancer", cluster="a", instance="lb", backend="n3"}
        values: 1x60
      - series: synod_balancer_backend_ready{
          job="synod-balancer", cluster="a", instance="lb", backend="n2"}
        values: 0x60
      - series: up{job="synod-node", cluster="b", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="b", instance="n1"}
        values: 1x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="b", instance="n1", condition="peer_unreachable"}
        values: 0+15x60
    promql_expr_test:
      - eval_time: 1m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodMemberDown", cluster="a", instance="n2"}', value: 1 }
          - { labels: '{alertname="SynodPeerUnreachable", cluster="b", instance="n1"}', value: 1 }
      - eval_time: 5m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodMemberDown", cluster="a", instance="n2"}', value: 1 }
          - { labels: '{alertname="SynodPeerUnreachable", cluster="b", instance="n1"}', value: 1 }
    alert_rule_test:
      - eval_time: 1m
        alertname: SynodMemberDown
        exp_alerts:
          - exp_labels: { severity: warning, job: synod-node, cluster: a, instance: n2 }
            exp_annotations:
              summary: A member is down.
              description: n2 in a cannot be scraped.
              runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#member-down

  - name: a read replica does not make up for a voter without a target
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: up{job="synod-node", cluster="a", instance="n2"}
        values: 1x60
      - series: up{job="synod-node", cluster="a", instance="n3"}
        values: 1x4 stale
      - series: up{job="synod-node", cluster="a", instance="r1"}
        values: 1x60
      - series: etcd_server_is_learner{job="synod-node", cluster="a", instance="r1"}
        values: 1x60
      - series: synod_cluster_voters{job="synod-node", cluster="a", instance="n1"}
        values: 3x60
    promql_expr_test:
      - eval_time: 2m
        expr: *firing
        exp_samples: []
      - eval_time: 3m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodMemberDown", cluster="a"}', value: 1 }

  - name: a healthy cluster does not mask clusters without a leader or without running members
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 0x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="no_leader"}
        values: 0+15x60
      - series: up{job="synod-node", cluster="b", instance="n1"}
        values: 0x60
      - series: up{job="synod-node", cluster="c", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="c", instance="n1"}
        values: 1x60
    promql_expr_test:
      - eval_time: 1m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodNoQuorum", cluster="a"}', value: 1 }
          - { labels: '{alertname="SynodNoQuorum", cluster="b"}', value: 1 }
          - { labels: '{alertname="SynodMemberDown", cluster="b", instance="n1"}', value: 1 }

  - name: there are no targets
    interval: 15s
    input_series: []
    promql_expr_test:
      - eval_time: 1m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodNoQuorum"}', value: 1 }

  - name: a member is isolated
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n2", condition="no_leader"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n2", condition="peer_unreachable"}
        values: 0+15x60
    promql_expr_test:
      - eval_time: 1m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodMemberIsolated", cluster="a", instance="n2"}', value: 1 }

  - name: alarms and backups fire at once, once per cluster, and resolve
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="nospace_alarm"}
        values: 5 20 0
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n2", condition="nospace_alarm"}
        values: 5 20 0
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="corrupt_alarm"}
        values: 5 20 0
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="switching"}
        values: 5 20 0
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="stale_backup"}
        values: 5 20 0
    promql_expr_test:
      - eval_time: 15s
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodNoSpaceAlarm", cluster="a"}', value: 1 }
          - { labels: '{alertname="SynodCorruptAlarm", cluster="a"}', value: 1 }
          - { labels: '{alertname="SynodSwitchInterrupted", cluster="a"}', value: 1 }
          - { labels: '{alertname="SynodBackupStale", cluster="a"}', value: 1 }
      - eval_time: 30s
        expr: *firing
        exp_samples: []

  - name: repairs fire at once, and stalls and damage after 30 seconds
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="stalled"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="damaged"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n2", condition="damaged_files"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="failing_disk"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="repaired"}
        values: 0+15x60
    promql_expr_test:
      - eval_time: 30s
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodFailingDisk", cluster="a", instance="n1"}', value: 1 }
          - { labels: '{alertname="SynodDamageRepaired", cluster="a", instance="n1"}', value: 1 }
      - eval_time: 45s
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodFailingDisk", cluster="a", instance="n1"}', value: 1 }
          - { labels: '{alertname="SynodDamageRepaired", cluster="a", instance="n1"}', value: 1 }
          - { labels: '{alertname="SynodMemberStalled", cluster="a"}', value: 1 }
          - { labels: '{alertname="SynodMemberDamaged", cluster="a", instance="n1"}', value: 1 }
          - { labels: '{alertname="SynodMemberDamaged", cluster="a", instance="n2"}', value: 1 }

  - name: other conditions must last for a minute
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="lagging"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="log_not_retained"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="slow_disk"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="slow_link"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="low_disk_space"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="near_quota"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="clock_skew"}
        values: 0+15x60
    promql_expr_test:
      - eval_time: 1m
        expr: *firing
        exp_samples: []
      - eval_time: 75s
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodMemberLagging", cluster="a", instance="n1"}', value: 1 }
          - { labels: '{alertname="SynodCatchUpBlocked", cluster="a"}', value: 1 }
          - { labels: '{alertname="SynodSlowDisk", cluster="a", instance="n1"}', value: 1 }
          - { labels: '{alertname="SynodSlowLink", cluster="a"}', value: 1 }
          - { labels: '{alertname="SynodLowDiskSpace", cluster="a", instance="n1"}', value: 1 }
          - { labels: '{alertname="SynodNearQuota", cluster="a"}', value: 1 }
          - { labels: '{alertname="SynodClockSkew", cluster="a"}', value: 1 }

  - name: slow requests and mixed versions must last longer
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="slow_requests"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="mixed_versions"}
        values: 0+15x60
    promql_expr_test:
      - eval_time: 2m
        expr: *firing
        exp_samples: []
      - eval_time: 5m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodSlowRequests", cluster="a", instance="n1"}', value: 1 }
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodSlowRequests", cluster="a", instance="n1"}', value: 1 }
          - { labels: '{alertname="SynodMixedVersions", cluster="a"}', value: 1 }

  - name: a limit acts once while the history keeps growing
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_limit_hits_total{
          job="synod-node", cluster="a", instance="n1", limit="key_size"}
        values: 0 1x60
      - series: synod_limit_hits_total{
          job="synod-node", cluster="a", instance="n1", limit="concurrent_streams"}
        values: 0+1x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="uncompacted_history"}
        values: 0+15x60
    promql_expr_test:
      - eval_time: 1m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodLimitReached", cluster="a", instance="n1"}', value: 1 }
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodUncompactedHistory", cluster="a"}', value: 1 }

  - name: certificates expire
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_certificate_expiring{job="synod-node", cluster="a", instance="n1"}
        values: 0 1
      - series: synod_certificate_expiring{job="synod-balancer", cluster="a", instance="lb"}
        values: 0 1
    promql_expr_test:
      - eval_time: 0s
        expr: *firing
        exp_samples: []
      - eval_time: 15s
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodCertificateExpiring", cluster="a", instance="n1"}', value: 1 }
          - { labels: '{alertname="SynodCertificateExpiring", cluster="a", instance="lb"}', value: 1 }

  - name: leader changes count unless the members have restarted
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_leader_changes_seen_total{job="synod-node", cluster="a", instance="n1"}
        values: 1+1x5 6x50
      - series: etcd_server_leader_changes_seen_total{job="synod-node", cluster="b", instance="n1"}
        values: 1+1x5 6x50
      - series: process_start_time_seconds{job="synod-node", cluster="b", instance="n1"}
        values: 1x5 90x50
    promql_expr_test:
      - eval_time: 10m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodFrequentLeaderChanges", cluster="a"}', value: 1 }

  - name: sustained server errors count, but bursts do not
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="high_error_rate"}
        values: 0+15x60
      - series: synod_balancer_condition_duration_seconds{
          condition="high_error_rate", job="synod-balancer", cluster="a", instance="lb"}
        values: 0.5x60
      - series: synod_balancer_condition_duration_seconds{
          condition="high_error_rate", job="synod-balancer", cluster="b", instance="lb"}
        values: 1x4 0x56
    promql_expr_test:
      - eval_time: 2m
        expr: *firing
        exp_samples: []
      - eval_time: 4m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodHighErrorRate", cluster="a", instance="n1"}', value: 1 }
          - { labels: '{alertname="SynodHighErrorRate", cluster="a", instance="lb"}', value: 1 }

  - name: a balancer is down, has disappeared, or has been uninstalled with its cluster
    interval: 15s
    input_series:
      - series: up{job="synod-balancer", cluster="a", instance="lb"}
        values: 0x60
      - series: up{job="synod-node", cluster="b", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="b", instance="n1"}
        values: 1x60
      - series: up{job="synod-balancer", cluster="b", instance="lb"}
        values: 1 stale
      - series: up{job="synod-balancer", cluster="c", instance="lb"}
        values: 1 stale
    promql_expr_test:
      - eval_time: 2m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodBalancerDown", cluster="a", instance="lb"}', value: 1 }
          - { labels: '{alertname="SynodBalancerDown", cluster="b"}', value: 1 }

  - name: an empty pool is critical only if its calls fail
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_balancer_ready_backends{job="synod-balancer", cluster="a", instance="lb"}
        values: 0x60
      - series: synod_balancer_verdict{job="synod-balancer", cluster="a", instance="lb"}
        values: 3x11 1x48
    promql_expr_test:
      - eval_time: 2m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodPoolEmpty", cluster="a", instance="lb"}', value: 1 }
      - eval_time: 14m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodSparePoolEmpty", cluster="a", instance="lb"}', value: 1 }

  - name: a rejected reload, an unreadable registry and expired keys fire until they end
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_balancer_config_reload_failed{
          job="synod-balancer", cluster="a", instance="lb"}
        values: 1x28 0x31
      - series: synod_balancer_discovery_failing{
          job="synod-balancer", cluster="a", instance="lb", pool="cart"}
        values: 1x28 0x31
      - series: synod_balancer_discovery_failing{
          job="synod-balancer", cluster="a", instance="lb", pool="orders"}
        values: 1x28 0x31
      - series: synod_balancer_registrations_expired{
          job="synod-balancer", cluster="a", instance="lb", pool="cart"}
        values: 1x28 0x31
    promql_expr_test:
      - eval_time: 1m
        expr: *firing
        exp_samples: []
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodReloadRejected", cluster="a", instance="lb"}', value: 1 }
          - { labels: '{alertname="SynodDiscoveryFailing", cluster="a", instance="lb"}', value: 1 }
          - { labels: '{alertname="SynodRegistrationsExpired", cluster="a"}', value: 1 }
      - eval_time: 9m
        expr: *firing
        exp_samples: []

  - name: a backend is unavailable unless it is drained
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_balancer_backend_ready{
          job="synod-balancer", cluster="a", instance="lb", backend="n1"}
        values: 0x60
      - series: synod_balancer_backend_ready{
          job="synod-balancer", cluster="a", instance="lb", backend="n2"}
        values: 1x60
      - series: synod_balancer_backend_draining{
          job="synod-balancer", cluster="a", instance="lb", backend="n1"}
        values: 1x12 0x40
    promql_expr_test:
      - eval_time: 3m
        expr: *firing
        exp_samples: []
      - eval_time: 6m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodBackendUnavailable", cluster="a", instance="lb"}', value: 1 }

  - name: a member that is down does not hide a balancer without backends
    interval: 15s
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n2"}
        values: 0x60
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_balancer_backend_ready{
          job="synod-balancer", cluster="a", instance="lb", backend="n1"}
        values: 0x60
    promql_expr_test:
      - eval_time: 3m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodMemberDown", cluster="a", instance="n2"}', value: 1 }
          - { labels: '{alertname="SynodBackendUnavailable", cluster="a", instance="lb"}', value: 1 }

  - name: the root's members do not count for another shard
    interval: 15s
    input_series:
      - series: up{
          job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{
          job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: up{
          job="synod-node", cluster="a", shard="s1", instance="n4"}
        values: 1x60
      - series: synod_cluster_voters{
          job="synod-node", cluster="a", shard="s1", instance="n4"}
        values: 2x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", shard="s1", instance="n4", condition="no_leader"}
        values: 0+15x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="peer_unreachable"}
        values: 0+15x60
    promql_expr_test:
      - eval_time: 2m
        expr: group by (alertname, shard) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SynodNoQuorum", shard="s1"}', value: 1 }
          - { labels: '{alertname="SynodMemberDown", shard="s1"}', value: 1 }
          - { labels: '{alertname="SynodPeerUnreachable"}', value: 1 }

  - name: a partition between shards interrupts a move
    interval: 15s
    input_series:
      - series: up{
          job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: etcd_server_has_leader{
          job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="shard_unreachable"}
        values: 0+15x30 0x30
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", shard="s1", instance="n4", condition="root_unreachable"}
        values: 0+15x30 0x30
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", shard="s1", instance="n4", condition="range_frozen"}
        values: 0+15x30 0x30
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", shard="s2", instance="n7", condition="shard_stopped"}
        values: 0+15x30 0x30
      - series: synod_shard_move_failures{
          job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: synod_shard_move_state{
          job="synod-node", cluster="a", instance="n1", state="running"}
        values: 1x30 0x30
    promql_expr_test:
      - eval_time: 15s
        expr: group by (alertname, shard) (ALERTS{alertstate="firing"})
        exp_samples: []
      - eval_time: 6m
        expr: group by (alertname, shard) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="SynodShardUnreachable"}', value: 1 }
          - { labels: '{alertname="SynodRootUnreachable", shard="s1"}', value: 1 }
          - { labels: '{alertname="SynodShardStopped", shard="s2"}', value: 1 }
          - { labels: '{alertname="SynodRangeFrozen"}', value: 1 }
          - { labels: '{alertname="SynodMoveFailing"}', value: 1 }
      - eval_time: 9m
        expr: group by (alertname, shard) (ALERTS{alertstate="firing"})
        exp_samples: []

  - name: an archive lags unless a running agent keeps it current
    interval: 1m
    input_series:
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x60
      - series: up{job="synod-backup-agent", cluster="replaced", instance="old"}
        values: 1 stale
      - series: synod_backup_agent_lag_seconds{
          job="synod-backup-agent", cluster="replaced", instance="old"}
        values: 3 stale
      - series: synod_backup_agent_revision{
          job="synod-backup-agent", cluster="replaced", instance="old"}
        values: 9 stale
      - series: up{job="synod-backup-agent", cluster="replaced", instance="new"}
        values: _ _ _ 1x60
      - series: synod_backup_agent_lag_seconds{
          job="synod-backup-agent", cluster="replaced", instance="new"}
        values: _ _ _ 3x60
      - series: synod_backup_agent_revision{
          job="synod-backup-agent", cluster="replaced", instance="new"}
        values: _ _ _ 9x60
      - series: up{job="synod-backup-agent", cluster="behind", instance="a"}
        values: 1x60
      - series: synod_backup_agent_lag_seconds{
          job="synod-backup-agent", cluster="behind", instance="a"}
        values: 0+60x60
      - series: synod_backup_agent_revision{
          job="synod-backup-agent", cluster="behind", instance="a"}
        values: 9x60
      - series: up{job="synod-backup-agent", cluster="empty", instance="a"}
        values: 1x60
      - series: synod_backup_agent_lag_seconds{
          job="synod-backup-agent", cluster="empty", instance="a"}
        values: 5x60
      - series: synod_backup_agent_revision{
          job="synod-backup-agent", cluster="empty", instance="a"}
        values: 0x60
      - series: up{job="synod-backup-agent", cluster="dead", instance="a"}
        values: 0x60
      - series: up{job="synod-backup-agent", cluster="unscheduled", instance="a"}
        values: 1 stale
    promql_expr_test:
      - eval_time: 4m
        expr: *firing
        exp_samples: []
      - eval_time: 30m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodArchiveLagging", cluster="behind"}', value: 1 }
          - { labels: '{alertname="SynodArchiveLagging", cluster="empty"}', value: 1 }
          - { labels: '{alertname="SynodArchiveLagging", cluster="dead"}', value: 1 }
          - { labels: '{alertname="SynodArchiveLagging", cluster="unscheduled"}', value: 1 }

  - name: members report an agent that Prometheus does not scrape
    interval: 1m
    input_series:
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="stale_archive"}
        values: 0+60x10
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x10
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x10
    promql_expr_test:
      - eval_time: 8m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodArchiveLagging", cluster="a"}', value: 1 }

  - name: only persistent failures of archive maintenance fire
    interval: 1m
    input_series:
      - series: synod_backup_agent_failures_total{
          job="synod-backup-agent", cluster="stuck", operation="retention"}
        values: 0 1x39 2x39 3x39
      - series: synod_backup_agent_failures_total{
          job="synod-backup-agent", cluster="recovered", operation="base"}
        values: 0+1x20 20x100
    promql_expr_test:
      - eval_time: 100m
        expr: group by (alertname, cluster) (ALERTS{alertstate="firing", alertname=~"SynodArch.*"})
        exp_samples:
          - { labels: '{alertname="SynodArchiveMaintenanceFailing", cluster="stuck"}', value: 1 }

  - name: a member that has dropped out is not also reported as isolated
    interval: 1m
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x10
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x10
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="peer_url_changed"}
        values: 0+60x10
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n2", condition="dropped_out"}
        values: 0+60x10
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n2", condition="no_leader"}
        values: 0+60x10
    promql_expr_test:
      - eval_time: 7m
        expr: *firing
        exp_samples:
          - { labels: '{alertname="SynodMemberDroppedOut", cluster="a", instance="n2"}', value: 1 }
          - { labels: '{alertname="SynodPeerUrlChanged", cluster="a", instance="n1"}', value: 1 }

  - name: a node's rejected reload fires after five minutes, until it ends
    interval: 1m
    input_series:
      - series: up{job="synod-node", cluster="a", instance="n1"}
        values: 1x10
      - series: etcd_server_has_leader{job="synod-node", cluster="a", instance="n1"}
        values: 1x10
      - series: synod_condition_duration_seconds{
          job="synod-node", cluster="a", instance="n1", condition="reload_rejected"}
        values: 0+60x7 0x2
    promql_expr_test:
      - eval_time: 4m
        expr: *firing
        exp_samples: []
      - eval_time: 7m
        expr: *firing
        exp_samples:
          - labels: '{alertname="SynodNodeReloadRejected", cluster="a", instance="n1"}'
            value: 1
      - eval_time: 9m
        expr: *firing
        exp_samples: []
