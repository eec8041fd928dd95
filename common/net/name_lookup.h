// Resolves one host name without blocking the event loop.
//
// getaddrinfo cannot be interrupted, so each lookup runs on its own detached thread. A lookup that
// hangs therefore delays neither other lookups nor shutdown. To bound the number of threads, the
// caller must wait for a lookup to finish before resolving the same name again.
//
// Thread safety: none; the event loop owns it.
#ifndef SYNOD_COMMON_NET_NAME_LOOKUP_H_
#define SYNOD_COMMON_NET_NAME_LOOKUP_H_

#include <functional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "common/net/event_loop.h"
#include "common/net/socket.h"
#include "common/net/task_scope.h"

namespace synod {

class NameLookup {
 public:
  // A non-empty list of addresses, or an error.
  using Result = absl::StatusOr<std::vector<SocketAddress>>;
  // May block, and may still be running after the lookup and the loop have been destroyed.
  using Resolver = std::function<Result(const std::string& host_port)>;

  static Result SystemResolver(const std::string& host_port);

  // Starts resolving `host_port`. A numeric address needs neither a thread nor `resolver`. `done`
  // runs in a later task on the loop and may destroy the lookup. It does not run if the lookup is
  // destroyed first.
  NameLookup(EventLoop* loop, const Resolver& resolver, const std::string& host_port,
             std::function<void(const Result&)> done);

 private:
  TaskScope scope_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_NAME_LOOKUP_H_
