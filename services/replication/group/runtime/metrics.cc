#include "services/replication/group/runtime/metrics.h"

namespace synod::group {

GroupMetrics::GroupMetrics(prometheus::Registry& registry)
    : proposals(NewCounter(registry, "synod_proposals_total",
                           "Total number of write proposals received")),
      proposals_failed(NewCounter(
          registry, "etcd_server_proposals_failed_total",
          "Total number of proposals that were rejected, timed out or had an unknown outcome")),
      reads(NewCounter(registry, "synod_linearizable_reads_total",
                       "Total number of batches of linearizable reads received")),
      read_rounds(NewCounter(
          registry, "synod_read_rounds_total",
          "Total number of read index rounds; each round serves a batch of linearizable reads")),
      pending_proposals(NewGauge(registry, "etcd_server_proposals_pending",
                                 "Current number of pending proposals")),
      pending_reads(NewGauge(registry, "synod_pending_reads",
                             "Current number of pending linearizable reads")),
      leader_changes(NewCounter(registry, "etcd_server_leader_changes_seen_total",
                                "Total number of leader changes seen")),
      has_leader(NewGauge(registry, "etcd_server_has_leader",
                          "1 if this member has a leader, 0 otherwise")),
      is_leader(NewGauge(registry, "etcd_server_is_leader",
                         "1 if this member is the leader and is ready to serve, 0 otherwise")),
      ballot_round(
          NewGauge(registry, "synod_ballot_round", "Round of the highest promised ballot")),
      chosen_slot(NewCounter(registry, "etcd_server_proposals_committed_total",
                             "Highest contiguous chosen slot; a slot holds a batch of writes")),
      quorum_contact_age_seconds(NewGauge(
          registry, "synod_quorum_contact_age_seconds",
          "Seconds since the last contact with the leader or, on the leader, with a quorum")),
      messages_dropped(NewCounter(registry, "synod_peer_messages_dropped_total",
                                  "Total number of peer messages dropped because of overload")),
      damaged_commands(NewCounter(
          registry, "synod_peer_damaged_commands_total",
          "Total number of commands and values from peers dropped because of a checksum mismatch")),
      log_sync_seconds(
          NewLatencyHistogram(registry, "etcd_disk_wal_fsync_duration_seconds",
                              "Latency of writing and syncing one acceptor log batch")),
      log_batch_records(
          NewSizeHistogram(registry, "synod_log_batch_records", "Number of log records per sync")),
      unreadable_values(NewCounter(
          registry, "synod_log_unreadable_values_total",
          "Total number of catch-up requests that failed because the log could not be read")),
      commands_applied(
          NewCounter(registry, "synod_commands_applied_total", "Total number of commands applied")),
      apply_seconds(NewLatencyHistogram(
          registry, "etcd_disk_backend_commit_duration_seconds",
          "Latency of applying one batch of slots and writing it to the database")),
      apply_batch_commands(NewSizeHistogram(registry, "synod_apply_batch_commands",
                                            "Number of commands per apply batch")),
      applied_slot(
          NewCounter(registry, "etcd_server_proposals_applied_total", "Highest applied slot")),
      apply_backlog_bytes(NewGauge(registry, "synod_apply_backlog_bytes",
                                   "Size in bytes of chosen values waiting to be applied")),
      flush_seconds(
          NewLatencyHistogram(registry, "synod_flush_seconds",
                              "Duration of flushes triggered by log growth, including pacing")),
      keys_put(NewCounter(registry, "etcd_mvcc_put_total",
                          "Total number of puts applied, including those in transactions")),
      keys_deleted(NewCounter(registry, "etcd_mvcc_delete_total", "Total number of keys deleted")),
      leases_granted(NewCounter(registry, "etcd_debugging_lease_granted_total",
                                "Total number of leases granted")),
      leases_revoked(NewCounter(registry, "etcd_debugging_lease_revoked_total",
                                "Total number of leases revoked, including expired leases")),
      leases_renewed(NewCounter(registry, "etcd_debugging_lease_renewed_total",
                                "Total number of lease renewals while this member was the leader")),
      leases_expired(
          NewCounter(registry, "etcd_debugging_server_lease_expired_total",
                     "Total number of leases that expired while this member was the leader")) {}

}  // namespace synod::group
