#include "services/api/watch/watch_service_pool.h"

#include <algorithm>

namespace synod::api {
namespace {

// Every thread that has watchers scans every change, so more threads raise the cost of a write.
constexpr int kMaxWatchThreads = 4;

}  // namespace

WatchServicePool::WatchServicePool(const CallEnvironment* environment)
    : backend_(*environment->backend) {
  const int thread_count = std::clamp(environment->options.serving_threads, 1, kMaxWatchThreads);
  for (int i = 0; i < thread_count; ++i) {
    services_.push_back(std::make_unique<WatchService>(environment, &memory_));
  }
  backend_.SetApplyCallback([this] {
    for (const auto& service : services_) service->OnApplied();
  });
}

WatchServicePool::~WatchServicePool() {
  backend_.SetApplyCallback(nullptr);
}

void WatchServicePool::Poll(bool connected) {
  for (const auto& service : services_) service->Poll(connected);
}

void WatchServicePool::Shutdown() {
  for (const auto& service : services_) service->Shutdown();
}

}  // namespace synod::api
