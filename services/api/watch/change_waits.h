// Calls that wait for a key to change, beside the clients' watch streams: each costs a watcher or
// two of the hub.
//
// Not thread-safe: the watch thread's.
#ifndef SYNOD_SERVICES_API_WATCH_CHANGE_WAITS_H_
#define SYNOD_SERVICES_API_WATCH_CHANGE_WAITS_H_

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "common/base/client_id.h"
#include "common/base/memory_budget.h"
#include "services/kv/types.h"
#include "services/watch/hub.h"
#include "services/watch/watcher.h"

namespace synod::api {

class ChangeWaits {
 public:
  // OK: something has changed. `events` are the first of that, as the events of a WatchResponse;
  // none when they cannot be told any more, because of a compaction or a lack of memory: the keys
  // must be read. Otherwise the wait has ended without a change. Runs once, and must be quick.
  using Callback = std::function<void(const absl::Status&, std::string events)>;

  // Large events are charged to `event_memory`. Both arguments outlive this object.
  ChangeWaits(watch::Hub* hub, MemoryBudget* event_memory);
  ~ChangeWaits();

  // Waits for the first event that one of the requests asks for. `now` is the store's revision.
  // Ends with ResourceExhausted if the client's share of the watcher memory is used up.
  struct Request {
    ClientId client{};
    std::vector<watch::WatchRequest> any_of{};
  };
  void Begin(uint64_t id, Request request, kv::Revision now, Callback callback);

  // Precondition: the status is not OK. No effect when there is no such wait any more.
  void End(uint64_t id, const absl::Status& status);
  void EndAll(const absl::Status& status);

  // Tells those for whom the last turn of the hub had something.
  void NotifyChanged();

 private:
  class Wait;

  watch::Hub& hub_;
  MemoryBudget* const event_memory_;
  std::map<uint64_t, std::unique_ptr<Wait>> waits_;
  std::vector<uint64_t> changed_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WATCH_CHANGE_WAITS_H_
