// Derives call rates, error rates and latency percentiles from the cumulative counters of the
// proxy, and keeps them for 15 minutes.
//
// Thread-safe.
#ifndef SYNOD_BALANCER_ADMIN_TRAFFIC_HISTORY_H_
#define SYNOD_BALANCER_ADMIN_TRAFFIC_HISTORY_H_

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "balancer/view/completed_calls.h"
#include "balancer/view/view.h"
#include "common/base/monotonic_time.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::balancer {

struct Percentiles {
  absl::Duration p50;
  absl::Duration p99;
};

// The calls that completed during a period. Every status except OK and CANCELLED is an error.
struct Traffic {
  double calls_per_second = 0;
  double errors_per_second = 0;
  std::map<absl::StatusCode, double> errors_per_second_by_code = {};
  // Nullopt if no such call was timed. In generic mode, all calls count as reads.
  std::optional<Percentiles> read_latency = {};
  std::optional<Percentiles> write_latency = {};
};

// Returns the addresses of the backends to which `view` sends new calls.
std::set<std::string> BackendsInRotation(const View& view);

struct TrafficSample {
  // Returns the traffic of the backend with this name.
  Traffic Of(const std::string& backend) const;

  MonotonicTime end_time;
  Traffic total;
  // Omits idle backends. May include kNoBackendLabel. After UpdateShards(), the keys are shards.
  std::map<std::string, Traffic> by_backend;
  // The highest fractions of any one method's calls that had a server error, or were slow. The
  // latency of a generic service is not judged.
  double max_server_error_fraction = 0;
  double max_slow_fraction = 0;
};

class TrafficHistory {
 public:
  static constexpr absl::Duration kUpdateInterval = absl::Seconds(1);
  static constexpr absl::Duration kSampleInterval = absl::Seconds(5);
  static constexpr absl::Duration kRecentPeriod = absl::Seconds(10);
  static constexpr absl::Duration kRetention = absl::Minutes(15);
  static constexpr size_t kMaxSampledBackends = 100;  // A chart cannot show more.

  // If `slow_threshold` is zero, no call counts as slow.
  explicit TrafficHistory(MonotonicTime now, absl::Duration slow_threshold = {})
      : slow_threshold_(slow_threshold), update_time_(now), sample_time_(now) {}

  // Reads the counters. Must be called about every kUpdateInterval.
  void Update(const View& view, CallCountsByMethod unrouted_calls, MonotonicTime now);

  // Like Update(), if it is known that neither the backends nor their counters have changed. It
  // takes constant time.
  void UpdateIdle(CallCountsByMethod unrouted_calls, MonotonicTime now);

  // Takes the place of Update() in a history that covers all shards of a cluster.
  struct Shard {
    std::string name;
    const View* view;
    CallCountsByMethod unrouted_calls;
  };
  void UpdateShards(std::vector<Shard> shards, MonotonicTime now);

  // Returns the traffic of the last kRecentPeriod. The period restarts when a backend leaves the
  // rotation, because earlier calls no longer show where the traffic goes.
  TrafficSample Recent() const;

  // Returns one sample per kSampleInterval, oldest first. Each has the busiest kMaxSampledBackends.
  std::vector<TrafficSample> samples() const;

  // Returns HIGH_ERROR_RATE and SLOW_REQUESTS if more than 5% of one method's calls were affected
  // in the last two samples. Healthy backends cannot report problems on the path that leads to
  // them.
  std::vector<cluster::v1::Condition> Conditions() const;

 private:
  // The calls that completed between two updates.
  struct Increment {
    MonotonicTime start_time;
    MonotonicTime end_time;
    std::map<std::string, CallCountsByMethod> by_backend = {};
    bool has_backend_failures = false;  // See BackendStats::failures_total.
  };

  Increment& BeginIncrement(MonotonicTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void EndIncrement(MonotonicTime now) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  // Combines the increments that ended after `time`.
  TrafficSample SummarizeSince(MonotonicTime time) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const absl::Duration slow_threshold_;
  mutable absl::Mutex mutex_;
  uint64_t backend_failures_ ABSL_GUARDED_BY(mutex_) = 0;  // As of the last update.
  MonotonicTime update_time_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime sample_time_ ABSL_GUARDED_BY(mutex_);
  // The counters as of the last update. The key is not the name, because a backend that is removed
  // and added again has new counters.
  std::map<std::weak_ptr<BackendStats>, CallCountsByMethod, std::owner_less<>> totals_
      ABSL_GUARDED_BY(mutex_);
  std::map<std::string, CallCountsByMethod> unrouted_totals_ ABSL_GUARDED_BY(mutex_);  // By shard.
  std::set<std::string> rotation_ ABSL_GUARDED_BY(mutex_);  // As of the last update.
  // The last update at which a backend had left the rotation.
  MonotonicTime departure_time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
  std::deque<Increment> increments_ ABSL_GUARDED_BY(mutex_);
  std::deque<TrafficSample> samples_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_ADMIN_TRAFFIC_HISTORY_H_
