// Resolves host names, one at a time, without blocking the event loop. Dialer uses this class.
//
// getaddrinfo cannot be interrupted, so by default each lookup runs on its own detached thread. As
// a result, a hung lookup does not delay other lookups or shutdown. A program that resolves many
// names can pass a thread pool to limit the number of threads.
//
// Thread safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_NET_NAME_LOOKUP_H_
#define SYNOD_COMMON_NET_NAME_LOOKUP_H_

#include <functional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "common/base/work_pool.h"
#include "common/net/event_loop.h"
#include "common/net/socket.h"
#include "common/net/task_scope.h"

namespace synod {

class NameLookup {
 public:
  // A non-empty list of addresses, or an error.
  using Result = absl::StatusOr<std::vector<SocketAddress>>;
  // A resolver may block. It may still be running after the NameLookup and the loop have been
  // destroyed.
  using Resolver = std::function<Result(const std::string& host_port)>;

  static Result SystemResolver(const std::string& host_port);

  // If `pool` is not null, it runs the lookups and must be destroyed before `loop`.
  NameLookup(EventLoop* loop, Resolver resolver, WorkPool* pool);

  // Starts resolving `host_port`. `done` runs in a later task on the loop, unless this object is
  // destroyed first. If the pool is full, returns Unavailable and never calls `done`.
  // Precondition: !in_progress().
  absl::Status Start(const std::string& host_port, std::function<void(const Result&)> done);

  // Returns true from a successful Start() until just before `done` runs.
  bool in_progress() const { return in_progress_; }

 private:
  EventLoop* const loop_;
  const Resolver resolver_;
  WorkPool* const pool_;
  bool in_progress_ = false;
  TaskScope scope_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_NAME_LOOKUP_H_
