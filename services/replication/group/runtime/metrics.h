// Prometheus metrics of a group. The help strings in metrics.cc describe each one. All metrics are
// thread-safe.
#ifndef SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_METRICS_H_
#define SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_METRICS_H_

#include <prometheus/counter.h>
#include <prometheus/gauge.h>
#include <prometheus/histogram.h>
#include <prometheus/registry.h>

#include "common/metrics/instruments.h"

namespace synod::group {

struct GroupMetrics {
  // `registry` must outlive this object.
  explicit GroupMetrics(prometheus::Registry& registry);

  // Clients.
  prometheus::Counter& proposals;
  SampledCounter proposals_failed;
  prometheus::Counter& reads;
  prometheus::Counter& read_rounds;
  prometheus::Gauge& pending_proposals;
  prometheus::Gauge& pending_reads;

  // Consensus.
  prometheus::Counter& leader_changes;
  prometheus::Gauge& has_leader;
  prometheus::Gauge& is_leader;
  prometheus::Gauge& ballot_round;
  SampledCounter chosen_slot;
  prometheus::Gauge& quorum_contact_age_seconds;
  SampledCounter messages_dropped;
  prometheus::Counter& damaged_commands;

  // Log.
  prometheus::Histogram& log_sync_seconds;
  prometheus::Histogram& log_batch_records;
  prometheus::Counter& unreadable_values;

  // State machine.
  prometheus::Counter& commands_applied;
  prometheus::Histogram& apply_seconds;
  prometheus::Histogram& apply_batch_commands;
  SampledCounter applied_slot;
  prometheus::Gauge& apply_backlog_bytes;
  prometheus::Histogram& flush_seconds;
  prometheus::Counter& keys_put;
  prometheus::Counter& keys_deleted;

  // Leases.
  prometheus::Counter& leases_granted;
  prometheus::Counter& leases_revoked;
  prometheus::Counter& leases_renewed;
  prometheus::Counter& leases_expired;
};

}  // namespace synod::group

#endif  // SYNOD_SERVICES_REPLICATION_GROUP_RUNTIME_METRICS_H_
