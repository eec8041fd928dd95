#include "common/base/descriptor_budget.h"

#include <sys/resource.h>

#include <algorithm>

#include "common/base/check.h"

namespace synod {
namespace {

// An event loop has its epoll and wake-up descriptors, its listening sockets, and one connection
// that is accepted but not yet admitted.
constexpr size_t kPerEventLoop = 6;
constexpr size_t kControlListeners = 2;
constexpr size_t kMaxControlDescriptors = 272;
constexpr size_t kMinListenerDescriptors = 8;
constexpr size_t kMaxEngineFiles = 512;

size_t ConnectionsWithin(size_t descriptors) {
  descriptors = std::max(descriptors, kMinListenerDescriptors);
  return descriptors - std::max<size_t>(1, descriptors / kConnectionsPerRejection);
}

}  // namespace

DescriptorBudget DescriptorBudget::Divide(size_t limit, int threads) {
  const size_t reserved = limit / 2;
  const size_t control = std::min(limit / 16, kMaxControlDescriptors);
  const size_t loops = (static_cast<size_t>(threads) + kControlListeners) * kPerEventLoop;
  const size_t taken = reserved + kControlListeners * control + loops;
  return {.client_connections = ConnectionsWithin(limit - std::min(limit, taken)),
          .control_connections = ConnectionsWithin(control),
          .reserved = reserved,
          .engine_files = std::min(reserved / 3, kMaxEngineFiles)};
}

DescriptorBudget DescriptorBudget::ForProcess(int threads) {
  rlimit files{};
  SYNOD_CHECK(getrlimit(RLIMIT_NOFILE, &files) == 0);
  const rlimit raised{.rlim_cur = files.rlim_max, .rlim_max = files.rlim_max};
  if (setrlimit(RLIMIT_NOFILE, &raised) == 0) files = raised;
  return Divide(files.rlim_cur, threads);
}

}  // namespace synod
