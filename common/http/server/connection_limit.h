// Limits the connections of a server, in total and per host. A host may use at most 90% of the
// capacity that other hosts leave free, so a client that leaks connections cannot lock out the
// operator.
//
// Thread-safety: thread-safe.
#ifndef SYNOD_COMMON_HTTP_SERVER_CONNECTION_LIMIT_H_
#define SYNOD_COMMON_HTTP_SERVER_CONNECTION_LIMIT_H_

#include <cstddef>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/synchronization/mutex.h"

namespace synod {

class ConnectionLimit {
 public:
  explicit ConnectionLimit(size_t max_connections) : free_(max_connections) {}

  // Counts a new connection from `host`. Returns false if the limit has been reached.
  bool Admit(const std::string& host) {
    absl::MutexLock lock(&mutex_);
    const auto held = by_host_.find(host);
    if ((held == by_host_.end() ? 0 : held->second) >= 9 * free_) return false;
    ++by_host_[host];
    --free_;
    return true;
  }

  // Returns the number of connections that the host has.
  size_t HeldBy(const std::string& host) {
    absl::MutexLock lock(&mutex_);
    const auto held = by_host_.find(host);
    return held == by_host_.end() ? 0 : held->second;
  }

  // Releases a connection that Admit() has counted.
  void Release(const std::string& host) {
    absl::MutexLock lock(&mutex_);
    if (--by_host_[host] == 0) by_host_.erase(host);
    ++free_;
  }

 private:
  absl::Mutex mutex_;
  size_t free_ ABSL_GUARDED_BY(mutex_);
  absl::flat_hash_map<std::string, size_t> by_host_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_CONNECTION_LIMIT_H_
