#include "services/group/metrics.h"

#include "common/metrics/instruments.h"

namespace synod::group {

GroupMetrics::GroupMetrics(prometheus::Registry& registry)
    : proposals(NewCounter(registry, "synod_proposals_total", "Writes taken from clients")),
      proposals_failed(NewGauge(registry, "synod_proposals_failed_total",
                                "Writes refused, timed out or of unknown outcome")),
      reads(NewCounter(registry, "synod_linearizable_reads_total",
                       "Linearizable reads taken from clients")),
      read_rounds(NewCounter(registry, "synod_read_rounds_total",
                             "Questions to the leader that those reads shared")),
      pending_proposals(NewGauge(registry, "synod_pending_proposals", "Writes not answered yet")),
      pending_reads(
          NewGauge(registry, "synod_pending_reads", "Linearizable reads not answered yet")),
      leader_changes(
          NewCounter(registry, "synod_leader_changes_total", "New leaders this node came to know")),
      has_leader(NewGauge(registry, "synod_has_leader", "1 when this node knows a leader")),
      is_leader(NewGauge(registry, "synod_is_leader", "1 when this node leads and may serve")),
      ballot_round(NewGauge(registry, "synod_ballot_round", "Round of the highest promise")),
      chosen_slot(NewGauge(registry, "synod_chosen_slot", "All slots through this are chosen")),
      quorum_contact_age_seconds(
          NewGauge(registry, "synod_quorum_contact_age_seconds",
                   "Since the leader, or as leader a quorum, was last heard")),
      messages_dropped(NewGauge(registry, "synod_peer_messages_dropped_total",
                                "Messages from peers that found the queue full")),
      log_sync_seconds(NewLatencyHistogram(registry, "synod_log_sync_seconds",
                                           "Writing and syncing one batch of the acceptor log")),
      log_batch_records(
          NewSizeHistogram(registry, "synod_log_batch_records", "Records that shared a sync")),
      unreadable_values(NewCounter(registry, "synod_log_unreadable_values_total",
                                   "Requests of peers that the log could not answer for damage")),
      commands_applied(
          NewCounter(registry, "synod_commands_applied_total", "Commands of any node applied")),
      apply_seconds(
          NewLatencyHistogram(registry, "synod_apply_seconds", "Applying one batch of slots")),
      apply_batch_commands(
          NewSizeHistogram(registry, "synod_apply_batch_commands", "Commands applied together")),
      applied_slot(NewGauge(registry, "synod_applied_slot", "All slots through this are applied")),
      apply_backlog_bytes(
          NewGauge(registry, "synod_apply_backlog_bytes", "Chosen values not applied yet")),
      flush_seconds(
          NewLatencyHistogram(registry, "synod_flush_seconds", "Flushing the state engine")) {}

}  // namespace synod::group
