// etcd's Watch service: the streams of this node's clients, and the thread that serves them.
//
// The thread owns the hub (services/watch/hub.h). It is woken when the state machine has applied
// something, reads the changes from the newest view, and hands the events to the event loops. So
// neither the writes nor the loops wait for a watcher.
//
// While authentication is on, a watcher sees what its client may read now: unlike etcd's it ends
// when the right does.
//
// Thread-safety: all methods from any thread.
#ifndef SYNOD_SERVICES_API_WATCH_WATCH_SERVICE_H_
#define SYNOD_SERVICES_API_WATCH_WATCH_SERVICE_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "common/grpc/service.h"
#include "common/memory_budget.h"
#include "common/random.h"
#include "common/work_pool.h"
#include "etcd/watch.pb.h"
#include "services/api/call.h"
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
  void Serve(GrpcMethods& methods);

  // ChangeWaits::Begin on the service's thread, where `told` runs. Returns the wait's id.
  uint64_t Await(std::vector<watch::WatchRequest> any_of, ChangeWaits::Told told);
  // Ends it with Cancelled, unless it has ended.
  void Forget(uint64_t wait);

  // To be called several times a second: sends the notices of progress that are due. `in_touch`:
  // this node hears what the cluster decides, or has not been without that for long. Otherwise all
  // streams and waits end.
  void Look(bool in_touch);

  // Ends all streams and waits, later ones at once.
  void Shutdown();

 private:
  struct Open {
    WatchStream* stream = nullptr;
    absl::Duration next_progress;  // of the backend's clock
    std::string user{};            // who has signed in; empty: nobody
  };

  // Of the rights, what tells that they have changed.
  struct RightsMark {
    bool enabled = false;
    uint64_t revision = 0;

    bool operator==(const RightsMark&) const = default;
  };

  void OnOpen(WatchStream* stream) override;
  void OnRequest(uint64_t stream, etcdserverpb::WatchRequest request) override;
  void OnRoom(uint64_t stream) override;
  void OnOver(uint64_t stream, const absl::Status& status) override;

  // Runs it on the thread, unless the stream has ended by then.
  void Post(uint64_t stream, std::function<void(WatchStream&)> task);

  // What follows is the thread's.
  void Answer(WatchStream& stream, const etcdserverpb::WatchRequest& request);
  // `caught_up`: whether this replica knows every change of rights made before the request.
  void Create(WatchStream& stream, const etcdserverpb::WatchCreateRequest& request, bool caught_up);
  // Ends the watchers whose clients may not see any more what they watch.
  void CheckRights(const kv::ReadView& view);
  void TellDue();
  void EndOutOfTouch();
  void End(WatchStream& stream, const absl::Status& status);
  void EndAll(const absl::Status& status);
  absl::Duration NextProgress();
  void Wake();
  void Turn();

  const CallEnvironment& environment_;
  MemoryBudget large_;  // of the events that slow clients have not read
  watch::Hub hub_;
  ChangeWaits change_waits_{&hub_};
  std::map<uint64_t, Open> streams_;
  Random random_;
  RightsMark rights_;  // that the watchers were checked by
  bool shut_down_ = false;
  bool awake_ = false;              // a turn is on its way
  std::atomic<bool> waits_{false};  // for the state machine to apply something
  std::atomic<uint64_t> last_wait_{0};
  std::atomic<size_t> open_{0};  // streams and waits
  WorkPool thread_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WATCH_WATCH_SERVICE_H_
