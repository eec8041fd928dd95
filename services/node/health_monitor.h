// Samples a node's health. Publishes the resulting conditions (condition_tracker.h) for the node's
// view, exports them as metrics, and logs when they begin and end. It also tells the member which
// peers are impaired, and transfers the leadership of a stalled or damaged node (stall_handover.h).
// The monitor reads existing counters, so requests do no additional work for it.
//
// Thread safety: Poll() and SampleStorage() may each be called by one thread. The other methods
// are thread-safe.
#ifndef SYNOD_SERVICES_NODE_HEALTH_MONITOR_H_
#define SYNOD_SERVICES_NODE_HEALTH_MONITOR_H_

#include <prometheus/family.h>
#include <prometheus/gauge.h>
#include <prometheus/histogram.h>
#include <prometheus/registry.h>

#include <atomic>
#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "services/node/cluster_clock.h"
#include "services/node/condition_tracker.h"
#include "services/node/size_history.h"
#include "services/node/stall_handover.h"
#include "services/replication/cluster/local_member.h"
#include "services/replication/interface/node_status.h"
#include "services/replication/peers/peer_transport.h"
#include "services/storage/disk_budget.h"

namespace synod::node {

// Measures the link to each peer with a request on the connection that carries the Paxos messages.
// At most one request per peer is outstanding.
//
// Thread safety: all methods are thread-safe.
class PeerProber {
 public:
  // `checker` receives the digests of the peers' logs. `registry` and `clock` must outlive the
  // prober. The prober must outlive `transport`, which completes the outstanding requests when it
  // is destroyed.
  PeerProber(peers::PeerTransport* transport, cluster::CorruptionChecker* checker,
             prometheus::Registry& registry, const Clock* clock);

  // Returns the latest measurements for the other members in `status`, and sends new requests.
  // Never blocks.
  std::map<NodeId, PeerSample> Poll(const cluster::NodeStatus& status);

 private:
  struct Peer {
    prometheus::Histogram* round_trip_seconds = nullptr;
    prometheus::Gauge* clock_offset_seconds = nullptr;  // Null while the offset is unknown.
    std::optional<MonotonicTime> send_time;             // Set while a request is outstanding.
    PeerSample sample;
  };

  Peer& FindOrAdd(NodeId id) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void ExportClockOffset(NodeId id, Peer& peer) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void OnResponse(NodeId id, const absl::StatusOr<paxos::v1::Response>& response);

  peers::PeerTransport* const transport_;
  cluster::CorruptionChecker* const checker_;
  const Clock* const clock_;
  prometheus::Family<prometheus::Histogram>& round_trips_;
  prometheus::Family<prometheus::Gauge>& clock_offsets_;
  absl::Mutex mutex_;
  std::map<NodeId, Peer> peers_ ABSL_GUARDED_BY(mutex_);
};

class HealthMonitor {
 public:
  using Condition = cluster::v1::Condition;

  // See PeerProber for the lifetime of `transport`. The other objects must outlive the monitor.
  struct Deps {
    cluster::LocalMember* member;
    peers::PeerTransport* transport;
    prometheus::Registry* registry;
    std::function<ActivityTotals()> totals;
    std::function<std::vector<CertificateExpiry>()> certificates;
    std::function<ShardSample()> sharding;
    std::function<std::optional<ReloadRejection>()> reload_rejection;
    std::vector<std::string> peer_urls;  // Those that the flags advertise. May be empty.
    Logger* logger;
    const Clock* clock;
    ClusterClock* cluster_clock;  // Poll() adjusts it.
    // Receives the members that the CORRUPT alarms in the local state name.
    std::function<void(std::vector<NodeId>)> publish_diverged_members;
  };

  HealthMonitor(const ConditionTracker::Limits& limits, Deps deps);

  // Adjusts the cluster clock, takes a sample if one is due, and returns the delay until the next
  // call. Does not access the disk, so that it can report a hung disk.
  absl::Duration Poll();

  // Reads the state of the store for later calls of Poll(), unless the last sample is recent. May
  // block on the disk.
  void SampleStorage(absl::FunctionRef<absl::StatusOr<storage::VolumeSpace>()> measure_volume);

  // Returns true while an apply operation or a disk read exceeds the stall timeout. Reading the
  // store may then block indefinitely.
  bool IsStalled() const { return deps_.member->StateStall() > stall_timeout_; }

  // Returns whether the leader last reported a CORRUPT alarm for this member. A member that is
  // ahead on a different log never applies that alarm.
  bool is_named_by_leader() const { return is_named_by_leader_.load(); }

  // Returns the conditions as of the last Poll().
  std::vector<Condition> conditions() const;

  // Appends the database sizes that SampleStorage() has measured.
  void AppendSizeHistory(cluster::v1::GrowthResponse& response) const;

 private:
  void TakeSample(const cluster::NodeStatus& status, std::map<NodeId, PeerSample> peers);
  void LogChanges(const std::vector<Condition>& before, const std::vector<Condition>& after) const;

  const Deps deps_;
  const absl::Duration stall_timeout_;
  StallHandover handover_;
  ConditionTracker tracker_;
  PeerProber prober_;
  std::map<Condition::Kind, prometheus::Gauge*> duration_gauges_;
  prometheus::Gauge& free_bytes_gauge_;
  MonotonicTime next_sample_time_ = MonotonicTime::InfinitePast();
  absl::Duration startup_probe_interval_;
  MonotonicTime next_storage_sample_time_ = MonotonicTime::InfinitePast();
  std::atomic<bool> is_named_by_leader_{false};

  mutable absl::Mutex mutex_;
  StorageSample storage_ ABSL_GUARDED_BY(mutex_);
  SizeHistory size_history_ ABSL_GUARDED_BY(mutex_);
  std::vector<Condition> conditions_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_HEALTH_MONITOR_H_
