// Lets a Lock, Campaign or Observe call wait for other clients. The call registers a watcher
// instead of blocking a thread, and the server's request timeout does not apply to the wait.
//
// Thread safety: same as Call.
#ifndef SYNOD_SERVICES_API_LOCKS_QUEUE_WAIT_H_
#define SYNOD_SERVICES_API_LOCKS_QUEUE_WAIT_H_

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "services/api/call/call.h"
#include "services/api/locks/candidates.h"
#include "services/api/watch/watch_service.h"

namespace synod::api {

class QueueWait {
 public:
  // Must be created on the event loop, and be owned by `call`. `watches` must outlive the call.
  QueueWait(Call* call, WatchService* watches);
  QueueWait(const QueueWait&) = delete;
  QueueWait& operator=(const QueueWait&) = delete;

  // Waits for an event that matches any of the requests, and passes the events (see
  // ChangeWaitRegistry::Callback) to `then` on the event loop. Passes an error instead if the
  // client disconnects, the server stops, or the node loses contact with the cluster.
  void Await(std::vector<watch::WatchRequest> any_of,
             std::function<void(const absl::StatusOr<std::string>&)> then);

  // Reports `candidates` to the MoveConflictDetector, now and for as long as the client is waiting.
  // The client must be authorized to read them.
  void Announce(const CandidateRange& candidates);

 private:
  Call& call_;
  WatchService& watches_;
  std::optional<uint64_t> wait_id_;  // ID of the pending wait. Accessed only on the event loop.
  std::optional<MoveConflictDetector::Source> conflict_source_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_LOCKS_QUEUE_WAIT_H_
