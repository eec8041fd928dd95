// etcd's Watch service: the streams of this node's clients, and the thread that serves them.
//
// The thread owns the hub (services/watch/hub.h). It is woken when the state machine has applied
// something, reads the changes from the newest view, and hands the events to the event loops. So
// neither the writes nor the loops wait for a watcher.
//
// While authentication is on, a watcher sees what its client may read now: unlike etcd's it ends
// when the right does. A stream ends when its user is deleted or gets a new password.
//
// Thread-safety: all methods from any thread.
#ifndef SYNOD_SERVICES_API_WATCH_WATCH_SERVICE_H_
#define SYNOD_SERVICES_API_WATCH_WATCH_SERVICE_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/lifetime_guard.h"
#include "common/base/memory_budget.h"
#include "common/base/random.h"
#include "common/base/work_pool.h"
#include "common/grpc/service.h"
#include "etcd/watch.pb.h"
#include "services/api/core/call.h"
#include "services/api/watch/change_waits.h"
#include "services/api/watch/watch_stream.h"
#include "services/watch/hub.h"

namespace synod::api {

class WatchService final : private WatchStream::Owner {
 public:
  // The environment outlives the service.
  explicit WatchService(const CallEnvironment* environment);
  ~WatchService() override;

  // Adds the method; the service outlives its calls.
  void Serve(const LoopEnvironment& environment, GrpcMethods& methods);

  // ChangeWaits::Begin on the service's thread, where `told` runs. Returns the wait's id.
  uint64_t Await(ChangeWaits::Request request, ChangeWaits::Callback callback);
  // Ends it with Cancelled, unless it has ended.
  void CancelWait(uint64_t wait);

  // To be called several times a second: sends the notices of progress that are due. `in_touch`:
  // this node hears what the cluster decides, or has not been without that for long. Otherwise all
  // streams and waits end.
  void Poll(bool connected);

  // Ends all streams and waits, later ones at once.
  void Shutdown();

 private:
  struct StreamState {
    WatchStream* stream = nullptr;
    absl::Duration next_progress;  // of the backend's clock
    kv::Principal principal{};     // The creator of the watchers; empty without authentication.
    // Why the stream's token was rejected, so that its signature is not verified for each request.
    absl::Status token_error{};
    AuthVersion token_checked{};
    // Clients match responses to requests by order, so requests wait here while the first of them
    // waits for a linearizable read.
    std::list<WatchStream::Request> backlog{};
  };

  void OnOpen(WatchStream* stream) override;
  void OnRequest(uint64_t stream, WatchStream::Request request) override;
  void OnWritable(uint64_t stream) override;
  void OnCloseRequested(uint64_t stream, const absl::Status& status) override;

  // Runs it on the thread, unless the stream has ended by then.
  void Post(uint64_t stream, std::function<void(WatchStream&)> task);

  // What follows is the thread's.
  // Handles requests in order until one must wait. The first `caught_up` of them arrived before a
  // linearizable read that has completed.
  void HandleBacklog(StreamState& open, size_t caught_up);
  // These return false, without any effect, if the request would be denied and `caught_up` is
  // false.
  bool Handle(WatchStream& stream, const etcdserverpb::WatchRequest& request, bool caught_up);
  bool Create(WatchStream& stream, const etcdserverpb::WatchCreateRequest& request, bool caught_up);
  // Ends the watchers whose clients may not see any more what they watch.
  void RecheckPermissions(const kv::ReadView& view);
  void SendDueProgress();
  void EndAllOnIsolation();
  void End(WatchStream& stream, const absl::Status& status);
  void EndAll(const absl::Status& status);
  absl::Duration NextProgress();
  void Wake();
  void RunOnce();

  const CallEnvironment& environment_;
  MemoryBudget large_event_memory_;  // of the events that slow clients have not read
  watch::Hub hub_;
  ChangeWaits change_waits_{&hub_, &large_event_memory_};
  std::map<uint64_t, StreamState> streams_;
  Random random_;
  AuthVersion checked_auth_version_;  // that the watchers were checked by
  bool shut_down_ = false;
  bool run_scheduled_ = false;               // a turn is on its way
  std::atomic<bool> awaiting_apply_{false};  // for the state machine to apply something
  std::atomic<uint64_t> last_wait_id_{0};
  std::atomic<size_t> open_count_{0};  // streams and waits
  LifetimeGuard lifetime_;  // A linearizable read may complete after the service is destroyed.
  WorkPool thread_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WATCH_WATCH_SERVICE_H_
