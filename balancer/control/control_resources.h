// The threads and the limit that the controls of all pools share. The number of threads does not
// depend on the number of pools or backends.
//
// Thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_CONTROL_RESOURCES_H_
#define SYNOD_BALANCER_CONTROL_CONTROL_RESOURCES_H_

#include <cstddef>
#include <cstdint>

#include "absl/time/time.h"
#include "balancer/control/control_loop.h"
#include "balancer/control/core/backend_selection.h"
#include "balancer/control/health_checker.h"
#include "common/limits/descriptor_budget.h"
#include "common/thread/work_pool.h"

namespace synod::balancer {

struct ControlResources {
  static constexpr int kResolverThreads = 16;  // A few lookups that hang must not block the others.

  // Health checks may keep half of the file descriptors. Calls need the others.
  static size_t MaxIdleHealthConnections() {
    const DescriptorBudget budget = DescriptorBudget::ForProcess();
    return (budget.client_connections + budget.reserved) / 2;
  }

  explicit ControlResources(size_t max_backends = kMaxBackends) : quota(max_backends) {}

  BackendQuota quota;
  // Synod clusters have a loop of their own, so that a failover never waits for a large pool.
  ControlLoop cluster_loop{/*max_rest=*/absl::ZeroDuration()};
  ControlLoop generic_loop{/*max_rest=*/absl::Milliseconds(100)};
  HealthChecker health_checker{MaxIdleHealthConnections()};
  // Each pool has at most one pending lookup. The names whose previous lookup was slow have threads
  // of their own, because many of them would occupy all threads.
  WorkPool resolver{"resolver", kResolverThreads, /*max_tasks=*/SIZE_MAX};
  WorkPool slow_resolver{"resolver", kResolverThreads, /*max_tasks=*/SIZE_MAX};
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_CONTROL_RESOURCES_H_
