// The results of the calls that one route has sent to one pool, as their clients saw them. Unlike
// the statistics of a backend, they include the errors that do not indicate a faulty server.
//
// Thread-safe. A successful call writes to no shared cache line, unless it follows a failure.
#ifndef SYNOD_BALANCER_POLICIES_ROUTE_STATS_H_
#define SYNOD_BALANCER_POLICIES_ROUTE_STATS_H_

#include <array>
#include <atomic>
#include <cstdint>
#include <string>

#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "common/base/monotonic_time.h"
#include "common/thread/sharded_counter.h"

namespace synod::balancer {

// Why the balancer has rejected a call in order to reduce the load.
enum class Shedding : uint8_t { kOverload, kRateLimit };
inline constexpr std::array<const char*, 2> kSheddingNames = {"overload", "rate_limit"};

// A snapshot for display.
struct RouteResult {
  std::string route;  // SERVICE/METHOD, SERVICE/* or *, and the names of its headers, if any.
  std::string pool;   // Empty for the calls that match no route.
  uint64_t calls = 0;
  uint64_t errors = 0;
  std::string last_error = {};  // A status code and a path.
  bool is_failing = false;      // All recent calls have failed.
  bool has_headers = false;
  uint32_t weight = 0;        // That of `pool` in the route's split.
  uint64_t total_weight = 0;  // That of all pools of the route.
  std::array<uint64_t, kSheddingNames.size()> shed_calls = {};  // Indexed by Shedding.
  std::array<bool, kSheddingNames.size()> is_shedding = {};     // Within the last few seconds.
  absl::StatusCode failure_code = {};  // From the last error that counts toward `is_failing`.
};

class RouteStats {
 public:
  // A failure counts toward RouteResult::is_failing only if `may_be_misrouted`.
  void RecordError(absl::StatusCode code, absl::string_view path, bool may_be_misrouted,
                   MonotonicTime now);
  // The call must also be recorded as an error, on the route that it has taken.
  void RecordShedding(Shedding reason, MonotonicTime now);
  void RecordSuccess() {
    calls_.Add(1);
    if (consecutive_errors_.load(std::memory_order_relaxed) != 0) consecutive_errors_ = 0;
  }
  RouteResult Read(std::string route, std::string pool, MonotonicTime now) const;

 private:
  ShardedCounter calls_;
  std::atomic<uint64_t> consecutive_errors_ = 0;
  mutable absl::Mutex mutex_;
  uint64_t errors_ ABSL_GUARDED_BY(mutex_) = 0;
  absl::StatusCode last_code_ ABSL_GUARDED_BY(mutex_) = {};
  std::string last_path_ ABSL_GUARDED_BY(mutex_);
  // The first and the last of the consecutive errors.
  MonotonicTime first_error_time_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime last_error_time_ ABSL_GUARDED_BY(mutex_);
  absl::StatusCode failure_code_ ABSL_GUARDED_BY(mutex_) = {};
  std::array<uint64_t, kSheddingNames.size()> shed_calls_ ABSL_GUARDED_BY(mutex_) = {};
  std::array<MonotonicTime, kSheddingNames.size()> shedding_times_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_ROUTE_STATS_H_
