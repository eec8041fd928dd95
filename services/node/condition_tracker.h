// Decides which of a node's measurements are abnormal, and tracks for how long. All thresholds of
// the diagnosis (common/diagnosis/diagnose.h) and of the alerts that mirror it are defined here.
// The node tracks the durations so that a single run of `synodctl doctor` can report them.
//
// Noisy measurements are debounced with a score, which an abnormal sample increments and a normal
// sample decrements. The condition begins when the score reaches a limit and ends when it is zero.
//
// Deterministic. Not thread-safe.
#ifndef SYNOD_SERVICES_NODE_CONDITION_TRACKER_H_
#define SYNOD_SERVICES_NODE_CONDITION_TRACKER_H_

#include <array>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/time/time.h"
#include "common/base/ids.h"
#include "common/base/monotonic_time.h"
#include "common/log/limits.h"
#include "common/tls/certificates.h"
#include "services/node/shard_sample.h"
#include "services/replication/interface/node_status.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::node {

struct PeerSample {
  bool is_connected = false;  // If false, the other fields have their default values.
  absl::Duration round_trip = {};
  // How far the peer's clock is ahead, once measured. The error is at most half of `round_trip`.
  std::optional<absl::Duration> clock_offset = {};
  // Likewise for the peer's cluster clock (cluster_clock.h), if the peer knows the time.
  std::optional<absl::Duration> cluster_clock_offset = {};
  Slot chosen = {};
  bool runs_other_build = false;
  bool is_voter = false;
  absl::Duration state_stall = {};  // See HealthSample.
  uint64_t chosen_bytes = 0;     // Size of the values chosen since the peer started. 0 if unknown.
  uint64_t received_bytes = 0;   // Total that this node has received from the peer.
  bool lacks_log_space = false;  // See group::LogRetention::MembersLackingSpace().
  bool is_damaged = false;
  bool has_dropped_out = false;
  // The members that the peer's CORRUPT alarms name. Empty if the peer has not responded.
  std::optional<std::vector<NodeId>> diverged_members = {};
  bool is_arbiter = false;  // Known only on the leader.
};

// The measurements that may block on the disk.
struct StorageSample {
  uint64_t volume_bytes = 0;  // 0 if unknown.
  uint64_t free_bytes = 0;
  uint64_t database_bytes = 0;
  // For each active alarm, a member that it was raised for.
  std::optional<NodeId> nospace_alarm = {};
  std::optional<NodeId> corrupt_alarm = {};
  bool is_standby = false;
  bool is_switching = false;  // From etcd.
  // The time of the last backup, or of the cluster's creation if `has_backup` is false. Unset if
  // the cluster cannot record backups yet.
  std::optional<absl::Time> backup_time = {};
  absl::Duration archive_age = {};  // Since the backup agent's last report. 0 without an agent.
  bool has_backup = false;
  int64_t revision = 0;  // 0 if unknown, or if another shard controls compaction.
  int64_t compact_revision = 0;
};

// Totals since the node started.
struct ActivityTotals {
  uint64_t log_syncs = 0;
  absl::Duration log_sync_time = {};
  uint64_t requests = 0;
  uint64_t slow_requests = 0;
  uint64_t proposals = 0;
  // These exclude errors that are the client's fault.
  uint64_t failed_requests = 0;
  uint64_t failed_writes = 0;
};

struct ReloadRejection {
  MonotonicTime start_time;  // The time of the first rejection in a series.
  std::string reason;        // See Condition::reason.
};

struct HealthSample {
  MonotonicTime time;
  absl::Time wall_time;
  bool has_leader = false;
  Slot chosen = {};
  Slot applied = {};
  absl::Duration log_stall = {};    // How long the current log write has been running.
  absl::Duration state_stall = {};  // Age of the oldest apply operation or disk read in progress.
  cluster::DamageReport damage = {};
  std::optional<cluster::Shortage> drop_out_cause = {};
  ActivityTotals totals = {};
  StorageSample storage = {};
  std::map<NodeId, PeerSample> peers = {};
  std::vector<CertificateExpiry> certificates = {};
  LimitCounts limit_counts = {};
  ShardSample sharding = {};
  std::optional<ReloadRejection> reload_rejection = {};
  // The peer URLs that the node's flags advertise, if the member list has none of them.
  std::vector<std::string> unlisted_peer_urls = {};
};

// Returns the free space above the reserve below which a volume is low on space.
uint64_t MinVolumeHeadroom(uint64_t volume_bytes);

class ConditionTracker {
 public:
  using Condition = cluster::v1::Condition;

  static constexpr absl::Duration kSampleInterval = absl::Seconds(1);

  struct Limits {
    absl::Duration heartbeat_interval = {};
    uint64_t reserve_bytes = 0;          // Free space at which the NOSPACE alarm is raised.
    uint64_t quota_bytes = 0;            // 0 disables NEAR_QUOTA.
    absl::Duration max_backup_age = {};  // Zero disables STALE_BACKUP.
    bool has_auto_compaction = false;    // True disables UNCOMPACTED_HISTORY.
    absl::Duration stall_timeout = absl::Seconds(3);
  };

  explicit ConditionTracker(const Limits& limits) : limits_(limits) {}

  // Returns the conditions that hold after `sample`. Call this every kSampleInterval.
  std::vector<Condition> Update(const HealthSample& sample);

 private:
  using Key = std::pair<Condition::Kind, NodeId>;
  // The abnormal measurements of one sample. A missing key means "normal", and an unset value means
  // that there was nothing to measure.
  using Readings = std::map<Key, std::optional<double>>;

  struct Entry {
    MonotonicTime start_time;
    MonotonicTime last_abnormal_time;
    MonotonicTime visible_until = {};  // Applies if no further measurement is taken.
    double value = 0;
    int score = 0;
    bool is_active = false;
  };

  // The store when its current compaction revision was first sampled.
  struct HistoryBaseline {
    int64_t revision;
    int64_t compact_revision;
    MonotonicTime compaction_due_time;
  };

  // A series of hits of one limit. The series ends when the limit has not been hit for a while.
  struct LimitEntry {
    MonotonicTime start_time;
    MonotonicTime last_hit_time = MonotonicTime::InfinitePast();
    uint64_t count_at_start = 0;
    uint64_t count = 0;
  };

  void AppendLimits(const HealthSample& sample, std::vector<Condition>& conditions);
  void ReadHistory(const HealthSample& sample, Readings& readings);
  void ReadFaults(const HealthSample& sample, Readings& readings) const;
  void ReadActivity(const HealthSample& sample, Readings& readings);
  void ReadReplication(const HealthSample& sample, Readings& readings);
  void ReadCatchUp(const HealthSample& sample, Readings& readings);
  void ReadStorage(const StorageSample& storage, Readings& readings) const;
  void Debounce(const Readings& readings, MonotonicTime now);

  const Limits limits_;
  ActivityTotals previous_totals_;
  Slot previous_chosen_;  // The highest slot that any member had chosen in the previous sample.
  std::deque<std::map<NodeId, PeerSample>> lagging_samples_;  // The latest ones, while lagging.
  std::map<Key, Entry> entries_;
  std::optional<HistoryBaseline> history_;
  std::array<LimitEntry, std::size(kLimits)> limit_entries_;  // Indexed by Limit.
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CONDITION_TRACKER_H_
