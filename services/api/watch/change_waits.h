// Allows RPCs such as Lock and Campaign to wait for a key to change. Each wait registers one or two
// watchers with watch::Hub, which manages all watchers of a watch thread.
//
// Not thread-safe. Used only on the watch thread.
#ifndef SYNOD_SERVICES_API_WATCH_CHANGE_WAITS_H_
#define SYNOD_SERVICES_API_WATCH_CHANGE_WAITS_H_

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "common/limits/client_id.h"
#include "common/limits/memory_budget.h"
#include "services/store/kv/model/types.h"
#include "services/store/watch/hub.h"
#include "services/store/watch/watcher.h"

namespace synod::api {

class ChangeWaitRegistry {
 public:
  // Called exactly once, when the wait ends. Must return quickly. An OK status means that a key
  // changed, and `events` holds the first batch of matching events, encoded as a WatchResponse.
  // `events` is empty if the events were compacted or did not fit in memory, or if the keys are in
  // another shard. The caller must then read the keys again. Any other status means that the wait
  // ended without a change.
  using Callback = std::function<void(const absl::Status&, std::string events)>;

  // Large events are charged to `event_memory`. Both arguments must outlive this object.
  ChangeWaitRegistry(watch::Hub* hub, MemoryBudget* event_memory);
  ~ChangeWaitRegistry();

  // Begin() starts a wait for the first event that matches any of `watch_requests`. The wait fails
  // with ResourceExhausted if the client has reached its memory limit for watchers.
  struct Request {
    ClientId client{};
    std::vector<watch::WatchRequest> watch_requests{};
  };
  void Begin(uint64_t id, Request request, const kv::ReadView& view, Callback callback);

  // Ends a wait with `status`. Does nothing if the wait has already ended.
  void End(uint64_t id, const absl::Status& status);
  void EndAll(const absl::Status& status);

  // Ends the waits that were triggered by the hub's last RunOnce().
  void CompleteTriggeredWaits();

 private:
  class Wait;

  watch::Hub& hub_;
  MemoryBudget* const event_memory_;
  std::map<uint64_t, std::unique_ptr<Wait>> waits_;
  std::vector<uint64_t> triggered_wait_ids_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WATCH_CHANGE_WAITS_H_
