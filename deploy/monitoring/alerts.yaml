# Prometheus alert rules for Synod. README.md describes the job names and labels that they expect.
#
# Most rules read synod_condition_duration_seconds. The nodes apply the thresholds, so the alerts
# agree with `synodctl doctor` and the console. The number in such a rule is the time in seconds for
# which the condition must have lasted.
groups:
  - name: synod
    rules:
      # Also fires if no member can be scraped or discovered.
      - alert: SynodNoQuorum
        expr: |
          group by (cluster, shard) (up{job=~"synod-node.*"} or absent(up{job=~"synod-node.*"}))
          unless on (cluster, shard) etcd_server_has_leader{job=~"synod-node.*"} == 1
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: The cluster has no quorum.
          description: >-
            No reachable member of {{ with $labels.shard }}shard {{ . }} of
            {{ end }}{{ $labels.cluster }} has a leader. Writes and linearizable reads fail.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#no-quorum

      # The second clause detects a voter that has no target, such as a pod that is not scheduled.
      - alert: SynodMemberDown
        expr: |
          up{job=~"synod-node.*"} == 0
          or
          max by (cluster, shard) (synod_cluster_voters{job=~"synod-node.*"})
            > count by (cluster, shard) (
              up{job=~"synod-node.*"} unless etcd_server_is_learner{job=~"synod-node.*"} == 1
            )
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: A member is down.
          description: >-
            {{ if $labels.instance }}{{ $labels.instance }} in {{ $labels.cluster }} cannot be
            scraped.{{ else }}A voter of {{ $labels.cluster }} is not among the scrape
            targets.{{ end }}
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#member-down

      - alert: SynodMemberDroppedOut
        expr: synod_condition_duration_seconds{job=~"synod-node.*", condition="dropped_out"} > 0
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: A member has dropped out.
          description: >-
            {{ $labels.instance }} in {{ $labels.cluster }} lacks disk space or file descriptors,
            and does not count toward the quorum.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#member-dropped-out

      - alert: SynodMemberIsolated
        expr: |
          synod_condition_duration_seconds{job=~"synod-node.*", condition="no_leader"} > 0
          and on (cluster, shard) etcd_server_has_leader{job=~"synod-node.*"} == 1
          unless on (cluster, instance) ALERTS{alertname="SynodMemberDroppedOut"}
        for: 45s
        labels: { severity: warning }
        annotations:
          summary: A member is cut off from the leader.
          description: >-
            {{ $labels.instance }} in {{ $labels.cluster }} has had no leader for
            {{ $value | humanizeDuration }}, although other members have one.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#member-isolated

      # Suppressed while one of the preceding alerts, pending or firing, explains the lost link.
      - alert: SynodPeerUnreachable
        expr: |
          synod_condition_duration_seconds{job=~"synod-node.*", condition="peer_unreachable"} > 0
          unless on (cluster, shard)
            ALERTS{alertname=~"SynodNoQuorum|SynodMemberDown|SynodMemberIsolated"}
        for: 45s
        labels: { severity: warning }
        annotations:
          summary: A link between two members is down.
          description: >-
            {{ $labels.instance }} in {{ $labels.cluster }} has been disconnected from a peer for
            {{ $value | humanizeDuration }}.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#link-down

      - alert: SynodNoSpaceAlarm
        expr: |
          max by (cluster, shard) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="nospace_alarm"}
          ) > 0
        labels: { severity: critical }
        annotations:
          summary: The NOSPACE alarm is active.
          description: >-
            {{ $labels.cluster }} rejects writes that add data, because a disk is full or the quota
            has been reached.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#nospace-alarm

      - alert: SynodSwitchInterrupted
        expr: |
          max by (cluster) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="switching"}
          ) > 10
        labels: { severity: critical }
        annotations:
          summary: A switch from etcd is unfinished.
          description: >-
            Neither {{ $labels.cluster }} nor its etcd may accept writes until the switch is
            repeated or aborted.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#switch-interrupted

      - alert: SynodCorruptAlarm
        expr: |
          max by (cluster, shard) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="corrupt_alarm"}
          ) > 0
        labels: { severity: critical }
        annotations:
          summary: The CORRUPT alarm is active.
          description: >-
            The members of {{ $labels.cluster }} have different data.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#corrupt-alarm

      - alert: SynodMemberStalled
        expr: |
          max by (cluster, shard) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="stalled"}
          ) > 30
        labels: { severity: warning }
        annotations:
          summary: A member is stalled.
          description: >-
            A disk read or an apply operation is stuck on a member of {{ $labels.cluster }}. Run
            `synodctl doctor` to identify the member.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#member-stalled

      - alert: SynodMemberDamaged
        expr: |
          synod_condition_duration_seconds{job=~"synod-node.*", condition="damaged"} > 30
            or synod_condition_duration_seconds{job=~"synod-node.*", condition="damaged_files"} > 30
        labels: { severity: critical }
        annotations:
          summary: A member has damage that it cannot repair.
          description: >-
            {{ $labels.instance }} in {{ $labels.cluster }} cannot read some of its data.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#member-damaged

      - alert: SynodFailingDisk
        expr: |
          synod_condition_duration_seconds{job=~"synod-node.*", condition="failing_disk"} > 0
        labels: { severity: warning }
        annotations:
          summary: A member's disk is failing.
          description: >-
            {{ $labels.instance }} in {{ $labels.cluster }} keeps finding damage or cannot write
            its repairs.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#failing-disk

      - alert: SynodDamageRepaired
        expr: |
          synod_condition_duration_seconds{job=~"synod-node.*", condition="repaired"} > 0
        labels: { severity: warning }
        annotations:
          summary: A member has repaired damaged data.
          description: >-
            {{ $labels.instance }} in {{ $labels.cluster }} repaired data in the last 24 hours.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#damage-repaired

      - alert: SynodMemberLagging
        expr: |
          synod_condition_duration_seconds{job=~"synod-node.*", condition="lagging"} > 60
        labels: { severity: warning }
        annotations:
          summary: A member is lagging.
          description: >-
            {{ $labels.instance }} in {{ $labels.cluster }} has been behind the other members for
            {{ $value | humanizeDuration }}.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#member-lagging

      - alert: SynodCatchUpBlocked
        expr: |
          max by (cluster, shard) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="catch_up_too_slow"}
            or synod_condition_duration_seconds{job=~"synod-node.*", condition="catch_up_disk_full"}
            or synod_condition_duration_seconds{job=~"synod-node.*", condition="log_not_retained"}
          ) > 60
        labels: { severity: warning }
        annotations:
          summary: A member cannot catch up.
          description: >-
            A member of {{ $labels.cluster }} lacks the bandwidth or the disk space to catch up. Run
            `synodctl doctor` to find out which.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#catch-up-blocked

      - alert: SynodSlowDisk
        expr: |
          synod_condition_duration_seconds{job=~"synod-node.*", condition="slow_disk"} > 60
        labels: { severity: warning }
        annotations:
          summary: A member's disk is slow.
          description: >-
            Log syncs on {{ $labels.instance }} in {{ $labels.cluster }} have been slow for
            {{ $value | humanizeDuration }}.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#slow-disk

      - alert: SynodSlowLink
        expr: |
          max by (cluster, shard) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="slow_link"}
          ) > 60
        labels: { severity: warning }
        annotations:
          summary: A link between two members is slow.
          description: >-
            The round-trip time between two members of {{ $labels.cluster }} has been high for
            {{ $value | humanizeDuration }}. Run `synodctl doctor` to identify them.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#slow-link

      - alert: SynodSlowRequests
        expr: |
          synod_condition_duration_seconds{job=~"synod-node.*", condition="slow_requests"} > 120
          or
          synod_balancer_condition_duration_seconds{
            job=~"synod-balancer.*", condition="slow_requests"} > 120
        labels: { severity: warning }
        annotations:
          summary: Requests are slow.
          description: >-
            Requests to {{ $labels.instance }} in {{ $labels.cluster }} have exceeded
            --slow-request-threshold for {{ $value | humanizeDuration }}. The logs show where the
            time is spent.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#slow-requests

      # The excluded limits fail no call.
      - alert: SynodLimitReached
        expr: |
          increase(synod_limit_hits_total{
            job=~"synod-node.*", limit!~"backups|concurrent_streams|idle_connections"}[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: A limit of a member has affected a client.
          description: >-
            The limit {{ $labels.limit }} has acted on {{ $labels.instance }} in
            {{ $labels.cluster }} in the last five minutes. The member's log names the client.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#limit-reached

      - alert: SynodUncompactedHistory
        expr: |
          max by (cluster) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="uncompacted_history"}
          ) > 60
        labels: { severity: warning }
        annotations:
          summary: The history grows without compaction.
          description: >-
            Nothing compacts the history of {{ $labels.cluster }}, so its database keeps growing.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#uncompacted-history

      - alert: SynodLowDiskSpace
        expr: |
          synod_condition_duration_seconds{job=~"synod-node.*", condition="low_disk_space"} > 60
        labels: { severity: warning }
        annotations:
          summary: A member is running out of disk space.
          description: >-
            The volume of {{ $labels.instance }} in {{ $labels.cluster }} is almost full. The
            NOSPACE alarm will stop writes.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#low-disk-space

      - alert: SynodNearQuota
        expr: |
          max by (cluster, shard) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="near_quota"}
          ) > 60
        labels: { severity: warning }
        annotations:
          summary: The database is close to its quota.
          description: >-
            The database of {{ $labels.cluster }} is approaching --quota-backend-bytes. The NOSPACE
            alarm will stop writes.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#near-quota

      - alert: SynodCertificateExpiring
        expr: |
          synod_certificate_expiring{job=~"synod-node.*"} == 1
          or
          synod_certificate_expiring{job=~"synod-balancer.*"} == 1
        labels: { severity: warning }
        annotations:
          summary: A certificate is about to expire.
          description: >-
            The certificate in --{{ $labels.flag }} of {{ $labels.instance }} in
            {{ $labels.cluster }} expires soon or has expired.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#certificate-expiring

      - alert: SynodClockSkew
        expr: |
          max by (cluster, shard) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="clock_skew"}
          ) > 60
        labels: { severity: warning }
        annotations:
          summary: The members' clocks differ.
          description: >-
            The clocks in {{ $labels.cluster }} have differed for {{ $value | humanizeDuration }}.
            Run `synodctl doctor` to identify the member.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#clock-skew

      # The delay allows for a rolling upgrade.
      - alert: SynodMixedVersions
        expr: |
          max by (cluster, shard) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="mixed_versions"}
          ) > 300
        labels: { severity: warning }
        annotations:
          summary: The members run different builds.
          description: >-
            The members of {{ $labels.cluster }} have run different builds for
            {{ $value | humanizeDuration }}. Complete the upgrade or roll it back.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#mixed-versions

      - alert: SynodNodeReloadRejected
        expr: |
          synod_condition_duration_seconds{job=~"synod-node.*", condition="reload_rejected"} > 300
        labels: { severity: warning }
        annotations:
          summary: A node has rejected its configuration file.
          description: >-
            The node {{ $labels.instance }} of {{ $labels.cluster }} runs with its previous
            settings. Run `synodctl doctor` for the keys that require a restart.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#reload-rejected

      - alert: SynodPeerUrlChanged
        expr: |
          synod_condition_duration_seconds{job=~"synod-node.*", condition="peer_url_changed"} > 300
        labels: { severity: warning }
        annotations:
          summary: A node's peer URL is not in the member list.
          description: >-
            The other members of {{ $labels.cluster }} dial {{ $labels.instance }} at another URL
            than the one that it advertises.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#peer-url-changed

      - alert: SynodBackupStale
        expr: |
          max by (cluster) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="stale_backup"}
          ) > 0
        labels: { severity: warning }
        annotations:
          summary: There is no recent backup.
          description: >-
            A backup of {{ $labels.cluster }} has been overdue for {{ $value | humanizeDuration }}.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#stale-backup

      # Also fires if the agent is down. An agent whose target has disappeared is remembered until
      # SynodBackupStale fires. The revision is zero while nothing can be restored.
      - alert: SynodArchiveLagging
        expr: |
          group by (cluster, job) (max_over_time(up{job=~"synod-backup-agent.*"}[25h]))
          unless on (cluster, job) (
            synod_backup_agent_lag_seconds{job=~"synod-backup-agent.*"} < 60
            and synod_backup_agent_revision{job=~"synod-backup-agent.*"} > 0
          )
          or on (cluster) group by (cluster) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="stale_archive"} > 0
          )
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The continuous backup is behind or down.
          description: >-
            No backup agent of {{ $labels.cluster }} has an archive that is less than a minute
            behind. A restore would lose recent writes.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#archive-lagging

      # The agent repeats a failed deletion within 40 minutes.
      - alert: SynodArchiveMaintenanceFailing
        expr: |
          sum by (cluster, job, operation) (increase(synod_backup_agent_failures_total{
            job=~"synod-backup-agent.*", operation=~"base|retention"}[50m])) > 0
        for: 90m
        labels: { severity: warning }
        annotations:
          summary: The backup agent cannot take bases or delete expired objects.
          description: >-
            The {{ $labels.operation }} operation of the backup agent of {{ $labels.cluster }} keeps
            failing. The archive grows, and damage to it may go unnoticed.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#archive-maintenance-failing

      # Members that have restarted are ignored, because a rolling restart moves the leader.
      - alert: SynodFrequentLeaderChanges
        expr: |
          max by (cluster, shard) (
            increase(etcd_server_leader_changes_seen_total{job=~"synod-node.*"}[15m])
            unless changes(process_start_time_seconds{job=~"synod-node.*"}[15m]) > 0
          ) >= 4
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: The leader changes frequently.
          description: >-
            The leader of {{ $labels.cluster }} has changed about {{ $value | printf "%.0f" }} times
            in 15 minutes.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#frequent-leader-changes

      - alert: SynodHighErrorRate
        expr: |
          synod_condition_duration_seconds{job=~"synod-node.*", condition="high_error_rate"} > 0
          or
          synod_balancer_condition_duration_seconds{
            job=~"synod-balancer.*", condition="high_error_rate"} > 0
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: Many requests fail.
          description: >-
            More than 5% of the requests to {{ $labels.instance }} in {{ $labels.cluster }} fail
            with a server error.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#high-error-rate

      # The second clause detects that the last balancer has disappeared from service discovery.
      - alert: SynodBalancerDown
        expr: |
          up{job=~"synod-balancer.*"} == 0
          or
          group by (cluster) (max_over_time(up{job=~"synod-balancer.*"}[1h]))
            and on (cluster) up{job=~"synod-node.*"}
            unless on (cluster) up{job=~"synod-balancer.*"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: A balancer is down.
          description: >-
            {{ if $labels.instance }}The balancer {{ $labels.instance }} of {{ $labels.cluster }}
            cannot be scraped.{{ else }}No balancer of {{ $labels.cluster }} is among the scrape
            targets.{{ end }}
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#balancer-down

      - alert: SynodBackendUnavailable
        expr: |
          synod_balancer_backend_ready{job=~"synod-balancer.*"} == 0
          unless synod_balancer_backend_draining{job=~"synod-balancer.*"} == 1
          unless on (cluster)
            ALERTS{alertname=~"SynodNoQuorum|SynodMember(Down|DroppedOut|Isolated)"}
          or
          max by (cluster, instance, pool) (
            synod_balancer_backend_ready{job=~"synod-balancer.*"}) == 0
          unless on (cluster) ALERTS{alertname="SynodNoQuorum"}
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: A balancer cannot use a backend.
          description: >-
            The balancer {{ $labels.instance }} of {{ $labels.cluster }} sends no calls to
            {{ or $labels.backend "any backend" }}.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#backend-unavailable

      # A pool without backends has no series for the preceding rule. Its verdict is critical (3) if a
      # route has no other pool.
      - alert: SynodPoolEmpty
        expr: |
          synod_balancer_ready_backends{job=~"synod-balancer.*"} == 0
          and synod_balancer_verdict{job=~"synod-balancer.*"} == 3
          unless on (cluster, instance, pool) synod_balancer_backend_ready{job=~"synod-balancer.*"}
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: A pool has no backends, and its calls fail.
          description: >-
            The balancer {{ $labels.instance }} of {{ $labels.cluster }} knows no backend of the
            pool {{ or $labels.pool "default" }}.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#pool-empty

      - alert: SynodSparePoolEmpty
        expr: |
          synod_balancer_ready_backends{job=~"synod-balancer.*"} == 0
          and synod_balancer_verdict{job=~"synod-balancer.*"} < 3
          unless on (cluster, instance, pool) synod_balancer_backend_ready{job=~"synod-balancer.*"}
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: A pool has no backends, but other pools serve its routes.
          description: >-
            The balancer {{ $labels.instance }} of {{ $labels.cluster }} knows no backend of the
            pool {{ or $labels.pool "default" }}.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#pool-empty

      - alert: SynodReloadRejected
        expr: synod_balancer_config_reload_failed{job=~"synod-balancer.*"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A balancer has rejected its configuration file.
          description: >-
            The balancer {{ $labels.instance }} of {{ $labels.cluster }} runs with its previous
            settings, and may fail to restart. Run `synodctl lb status` for the error.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#reload-rejected

      # One store or name server may serve all pools, so there is one alert for each balancer.
      - alert: SynodDiscoveryFailing
        expr: |
          count by (cluster, instance) (
            synod_balancer_discovery_failing{job=~"synod-balancer.*"} == 1)
          unless on (cluster) ALERTS{alertname="SynodNoQuorum"}
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A balancer cannot read a registry or resolve a name.
          description: >-
            The balancer {{ $labels.instance }} of {{ $labels.cluster }} cannot update the backends
            of {{ $value }} of its pools. Run `synodctl lb status` for the error.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#discovery-failing

      - alert: SynodRegistrationsExpired
        expr: |
          max by (cluster, pool) (
            synod_balancer_registrations_expired{job=~"synod-balancer.*"}) == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: A service has not registered again after an outage.
          description: >-
            The pool {{ $labels.pool }} of {{ $labels.cluster }} uses backends whose keys have
            expired. A balancer that restarts will not find them.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#registrations-expired

      - alert: SynodShardUnreachable
        expr: |
          max by (cluster) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="shard_unreachable"}
          ) > 30
        labels: { severity: critical }
        annotations:
          summary: The root cannot reach a shard.
          description: >-
            Compaction, backups and lease revocation fail in {{ $labels.cluster }}. Run
            `synodctl shard list` to identify the shard.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#shard-unreachable

      - alert: SynodRootUnreachable
        expr: |
          max by (cluster, shard) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="root_unreachable"}
          ) > 30
        labels: { severity: critical }
        annotations:
          summary: A shard cannot reach the root.
          description: >-
            Puts with a lease fail in shard {{ $labels.shard }} of {{ $labels.cluster }}.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#root-unreachable

      - alert: SynodShardStopped
        expr: |
          max by (cluster, shard) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="shard_stopped"}
          ) > 15
        labels: { severity: critical }
        annotations:
          summary: A shard has stopped because it contradicts the others.
          description: >-
            The keys of a shard of {{ $labels.cluster }} are not served. Run `synodctl doctor` for
            the cause.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#shard-stopped

      - alert: SynodRangeFrozen
        expr: |
          max by (cluster) (
            synod_condition_duration_seconds{job=~"synod-node.*", condition="range_frozen"}
          ) > 15
        labels: { severity: critical }
        annotations:
          summary: The hand-over of a range is stuck.
          description: >-
            A range of {{ $labels.cluster }} has been unavailable for
            {{ $value | humanizeDuration }}.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#range-frozen

      - alert: SynodMoveFailing
        expr: |
          max by (cluster) (synod_shard_move_failures{job=~"synod-node.*"}) > 0
          and on (cluster) synod_shard_move_state{job=~"synod-node.*", state="running"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: A move is being retried.
          description: >-
            An attempt to move a range of {{ $labels.cluster }} has failed. Run
            `synodctl shard list` for the cause.
          runbook_url: file:///usr/share/doc/synod/docs/operating/runbooks.md#move-failing
