#include "common/limits/descriptor_budget.h"

#include <sys/resource.h>

#include <algorithm>

#include "common/base/check.h"

namespace synod {
namespace {

// An event loop needs descriptors for epoll, for wakeups, for its listening sockets, and for one
// connection that has been accepted but not yet checked against the connection limit.
constexpr size_t kDescriptorsPerEventLoop = 6;
constexpr size_t kControlListenerCount = 2;     // Peer and metrics ports, or the two admin ports.
constexpr size_t kMaxControlDescriptors = 272;  // Per control listener.
constexpr size_t kMinListenerDescriptors = 8;
constexpr size_t kAmpleReservedDescriptors = 4096;
constexpr size_t kMaxEngineFiles = 4096;  // Open files per storage engine.

size_t MaxConnectionsFor(size_t descriptors) {
  descriptors = std::max(descriptors, kMinListenerDescriptors);
  return descriptors - std::max<size_t>(1, descriptors / kConnectionsPerPendingRejection);
}

}  // namespace

DescriptorBudget DescriptorBudget::Divide(size_t limit, int threads) {
  const size_t reserved = std::clamp(kAmpleReservedDescriptors, limit / 4, limit / 2);
  const size_t control_descriptors = std::min(limit / 16, kMaxControlDescriptors);
  const size_t loop_descriptors =
      (static_cast<size_t>(threads) + kControlListenerCount) * kDescriptorsPerEventLoop;
  const size_t non_client_descriptors =
      reserved + kControlListenerCount * control_descriptors + loop_descriptors;
  return {.client_connections = MaxConnectionsFor(limit - std::min(limit, non_client_descriptors)),
          .control_connections = MaxConnectionsFor(control_descriptors),
          .reserved = reserved,
          .engine_files = std::min(reserved / 3, kMaxEngineFiles)};
}

DescriptorBudget DescriptorBudget::ForProcess(int threads) {
  rlimit file_limit{};
  SYNOD_CHECK(getrlimit(RLIMIT_NOFILE, &file_limit) == 0);
  const rlimit raised_limit{.rlim_cur = file_limit.rlim_max, .rlim_max = file_limit.rlim_max};
  if (setrlimit(RLIMIT_NOFILE, &raised_limit) == 0) file_limit = raised_limit;
  return Divide(file_limit.rlim_cur, threads);
}

}  // namespace synod
