// Concludes from the probes of etcd and of the standby which of them has the current data. See
// "Passing through to etcd" in docs/internals/balancer-protocol.md.
//
// A fenced etcd rejects writes, but goes on serving reads and renewals. The rules are:
//   1. A call may use etcd only if no standby had taken over from it when the call arrived. That
//      holds for etcd::kMinFenceTime after etcd has accepted a write. It also holds while etcd has
//      only the fences of this balancer's standby, and that standby has not committed.
//   2. Calls move to the standby only if it has committed, and etcd has shown the fence of that
//      commit. As an exception, a balancer that starts after etcd has been stopped needs no proof.
//   3. Once etcd has shown the fence of a running switch, it receives no writes even if its alarms
//      are disarmed, because the commit may already be under way.
//
// With authentication, etcd lists its alarms only to a balancer with a client certificate. Any
// other balancer sees that etcd is fenced, but not by which standby. It holds reads too, and takes
// any fence during its standby's switch for that standby's, provided that the cluster IDs match.
//
// Thread-safe. All workers share one instance. Each `start` is the time at which a probe was sent.
#ifndef SYNOD_BALANCER_CLUSTER_SWITCH_SWITCH_EVIDENCE_H_
#define SYNOD_BALANCER_CLUSTER_SWITCH_SWITCH_EVIDENCE_H_

#include <cstdint>
#include <optional>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "etcd/header.pb.h"
#include "synod/cluster/v1/standby.pb.h"

namespace synod {
class Logger;
}  // namespace synod

namespace synod::balancer {

struct SwitchOutlook {
  bool has_switched = false;
  // Says why neither cluster may be used, and what to do.
  std::optional<absl::string_view> conflict;
  bool is_fenced = false;
  bool holds_writes = false;  // See rule 3.
  // A switch has begun, or was aborted so recently that its fence may remain.
  MonotonicTime switching_until = MonotonicTime::InfinitePast();
  // The calls that have arrived by this time may use etcd.
  MonotonicTime current_until = MonotonicTime::InfinitePast();
  MonotonicTime uncommitted_time = MonotonicTime::InfinitePast();  // The standby had not committed.
  MonotonicTime writable_time = MonotonicTime::InfinitePast();     // etcd was open for writes.
  int64_t revision = 0;                                            // etcd has reached this one.
  std::optional<int64_t> lag;  // The number of revisions by which the standby is behind etcd.
};

class SwitchEvidence {
 public:
  // The member IDs of etcd's CORRUPT alarms, unless etcd does not list them to this balancer.
  using Fences = std::optional<std::vector<uint64_t>>;

  // Returns true if the caller should probe etcd now. Limits the rate of all workers together.
  bool TakeEtcdProbeTurn(bool is_urgent, MonotonicTime now);

  void OnPhase(const cluster::v1::GetPhaseResponse& response, MonotonicTime start,
               MonotonicTime now);
  void OnWritable(const etcdserverpb::ResponseHeader& header, MonotonicTime start,
                  MonotonicTime now);
  void OnFenced(Fences fences, MonotonicTime start, MonotonicTime now);
  void OnEtcdFailure(MonotonicTime now);

  // Returns the request that tells the standby when etcd last accepted a write.
  cluster::v1::GetPhaseRequest MakePhaseRequest(MonotonicTime now) const;

  // Applies the rules, and logs a change of the result unless `log` is null.
  SwitchOutlook Conclude(MonotonicTime now, Logger* log);
  SwitchOutlook outlook() const;  // The last result of Conclude().

 private:
  bool is_fenced() const ABSL_SHARED_LOCKS_REQUIRED(mutex_) { return fence_time_ > write_time_; }
  bool HasSeenCurrentFence() const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  bool HoldsWrites(MonotonicTime now) const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  bool FollowsOtherCluster() const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  bool HasForeignFence(MonotonicTime now) const ABSL_SHARED_LOCKS_REQUIRED(mutex_);
  void MatchFence() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void LogChange(Logger& log) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  static constexpr MonotonicTime kNever = MonotonicTime::InfinitePast();

  mutable absl::Mutex mutex_;
  SwitchOutlook outlook_ ABSL_GUARDED_BY(mutex_);
  absl::string_view logged_state_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime first_probe_time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfiniteFuture();
  MonotonicTime last_probe_time_ ABSL_GUARDED_BY(mutex_) = kNever;

  // The standby.
  cluster::v1::GetPhaseResponse standby_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime standby_time_ ABSL_GUARDED_BY(mutex_) = kNever;  // The start of that probe.
  MonotonicTime commit_time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfiniteFuture();

  // etcd. `write_time_` and `fence_time_` are the starts of the last probes with those results.
  uint64_t etcd_cluster_id_ ABSL_GUARDED_BY(mutex_) = 0;
  MonotonicTime write_time_ ABSL_GUARDED_BY(mutex_) = kNever;
  MonotonicTime fence_time_ ABSL_GUARDED_BY(mutex_) = kNever;
  MonotonicTime fenced_since_ ABSL_GUARDED_BY(mutex_) = kNever;
  MonotonicTime failure_time_ ABSL_GUARDED_BY(mutex_) = kNever;
  Fences fences_ ABSL_GUARDED_BY(mutex_);

  std::optional<uint64_t> matched_fence_ ABSL_GUARDED_BY(mutex_);  // Both clusters have shown it.
  // etcd had no fence of another standby at this time.
  MonotonicTime exclusive_time_ ABSL_GUARDED_BY(mutex_) = kNever;
  bool has_outlived_commit_ ABSL_GUARDED_BY(mutex_) = false;  // etcd has accepted a later write.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_SWITCH_SWITCH_EVIDENCE_H_
