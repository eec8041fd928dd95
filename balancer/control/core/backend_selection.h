// Decides which of the backends that a DNS name or a registry lists a pool uses.
//
// Thread safety: BackendQuota is thread-safe. Each Share belongs to one pool.
#ifndef SYNOD_BALANCER_CONTROL_CORE_BACKEND_SELECTION_H_
#define SYNOD_BALANCER_CONTROL_CORE_BACKEND_SELECTION_H_

#include <cstddef>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "balancer/control/core/observed.h"
#include "balancer/control/core/registration.h"

namespace synod::balancer {

// Both limits are twice the size that tests/bench/scale.py measures, so that a balancer of that
// size can run old and new backends side by side.
inline constexpr size_t kMaxPools = 2'000;
inline constexpr size_t kMaxBackends = 20'000;  // In all pools together.

// Counts the backends of all pools.
class BackendQuota {
 public:
  class Share {
   public:
    explicit Share(BackendQuota* quota) : quota_(*quota) {}
    Share(const Share&) = delete;
    Share& operator=(const Share&) = delete;
    ~Share() { Set(0); }

    // For fixed addresses, which the configuration has already checked against the limit.
    void Set(size_t count);
    // Returns how many of `count` backends the pool may use. It never loses what it holds.
    size_t Request(size_t count);

   private:
    BackendQuota& quota_;
    size_t count_ = 0;
  };

  explicit BackendQuota(size_t limit) : limit_(limit) {}
  size_t limit() const { return limit_; }

 private:
  const size_t limit_;
  absl::Mutex mutex_;
  size_t used_ ABSL_GUARDED_BY(mutex_) = 0;
};

struct BackendSelection {
  DiscoveredBackends backends = {};
  size_t excess_count = 0;  // The backends for which the quota has no room.
};

// Returns the backends of `listed` to use. `in_use` holds the sorted addresses of the previous
// selection, which new ones never displace. A backend whose registration has expired stays only
// until it fails its health checks.
BackendSelection SelectBackends(const DiscoveredBackends& listed,
                                const std::vector<std::string>& in_use,
                                const ObservedBackends& observed, BackendQuota::Share& share);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CORE_BACKEND_SELECTION_H_
