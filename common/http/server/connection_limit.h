// Enforces the limit on the number of a server's connections.
#ifndef SYNOD_COMMON_HTTP_SERVER_CONNECTION_LIMIT_H_
#define SYNOD_COMMON_HTTP_SERVER_CONNECTION_LIMIT_H_

#include <cstddef>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/synchronization/mutex.h"
#include "common/net/event_loop.h"

namespace synod {

// Limits the number of connections to a server, in total and per host. A host may use at most 90%
// of the capacity that the other hosts leave free, so a client that leaks connections cannot lock
// out the operator.
//
// Thread safety: thread-safe.
class ConnectionLimit {
 public:
  explicit ConnectionLimit(size_t max_connections) : free_connections_(max_connections) {}

  // Counts a new connection from `host`. Returns false if the limit has been reached.
  bool Admit(const std::string& host) {
    absl::MutexLock lock(&mutex_);
    const auto it = connections_by_host_.find(host);
    if ((it == connections_by_host_.end() ? 0 : it->second) >= 9 * free_connections_) return false;
    ++connections_by_host_[host];
    --free_connections_;
    return true;
  }

  // Returns the number of open connections from `host`.
  size_t ConnectionCount(const std::string& host) {
    absl::MutexLock lock(&mutex_);
    const auto it = connections_by_host_.find(host);
    return it == connections_by_host_.end() ? 0 : it->second;
  }

  // Releases a connection that Admit() has counted.
  void Release(const std::string& host) {
    absl::MutexLock lock(&mutex_);
    if (--connections_by_host_[host] == 0) connections_by_host_.erase(host);
    ++free_connections_;
  }

 private:
  absl::Mutex mutex_;
  size_t free_connections_ ABSL_GUARDED_BY(mutex_);
  absl::flat_hash_map<std::string, size_t> connections_by_host_ ABSL_GUARDED_BY(mutex_);
};

// Rejects connections that exceed a server's connection limit. Each connection gets an error in the
// protocol that it uses (GOAWAY for HTTP/2, status 503 otherwise) and is then closed. The protocol
// is detected from the client's first bytes. If the client sends nothing for one second, the
// rejector assumes HTTP/2. The wait is cut short if too many newer connections are pending.
//
// Thread safety: none; one event loop owns it.
class ConnectionRejector {
 public:
  // `loop` must outlive the rejector. `text` is the error message and must be shorter than 247
  // bytes. At most `max_pending` sockets are kept open at a time. Precondition: max_pending >= 1.
  ConnectionRejector(EventLoop* loop, std::string text, size_t max_pending);
  ~ConnectionRejector();

  // Takes ownership of `fd`, which must not use TLS.
  void Add(int fd);

 private:
  class PendingConnection;

  EventLoop* const loop_;
  const std::string text_;
  const size_t max_pending_;
  std::vector<std::unique_ptr<PendingConnection>> pending_connections_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_CONNECTION_LIMIT_H_
