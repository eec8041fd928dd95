// The watch threads of a node. Each event loop is assigned to one WatchService, which serves all
// watch streams and lock waits of that loop's connections. A stream never changes threads, so its
// responses stay in order. The threads share only their memory limits.
//
// Thread safety: all methods may be called from any thread.
#ifndef SYNOD_SERVICES_API_WATCH_WATCH_SERVICE_POOL_H_
#define SYNOD_SERVICES_API_WATCH_WATCH_SERVICE_POOL_H_

#include <atomic>
#include <cstddef>
#include <memory>
#include <vector>

#include "services/api/core/environment.h"
#include "services/api/watch/watch_service.h"

namespace synod::api {

class WatchServicePool {
 public:
  // `environment` must outlive the pool.
  explicit WatchServicePool(const CallEnvironment* environment);
  ~WatchServicePool();

  // Returns the service for a new event loop. The pool owns the service.
  WatchService* Assign() { return services_[assigned_count_++ % services_.size()].get(); }

  // These methods call the method of the same name on every service.
  void Poll(bool connected);
  void Shutdown();

 private:
  cluster::Backend& backend_;
  WatchMemory memory_;
  std::vector<std::unique_ptr<WatchService>> services_;
  std::atomic<size_t> assigned_count_{0};
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WATCH_WATCH_SERVICE_POOL_H_
