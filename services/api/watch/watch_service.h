// Implements etcd's Watch service. Each instance manages one watch thread and the streams that the
// thread serves. A node runs several instances (see WatchServicePool).
//
// The watch thread owns the watch::Hub, which holds the watchers. If it has watchers, the thread
// wakes up after the state machine has applied entries. It reads the changes from the latest
// kv::ReadView and passes the watch events to the event loops. As a result, watchers never block
// writes or the event loops.
//
// The thread's task queue is bounded by the limit on long-lived calls. It holds at most one
// delivery task, one poll, and a constant number of notifications per stream or wait. Events stay
// in the store, and requests stay in the bounded queue of their stream.
//
// When authentication is enabled, watchers are checked against the current permissions. Unlike in
// etcd, a watcher is canceled when its permission is revoked. A stream is closed when its user is
// deleted or the user's password changes. This is enforced in two places:
//   - For every long-lived RPC, RevocationMonitor periodically rechecks the user who started it.
//     This check also covers streams that have no watchers.
//   - Before delivering events, the watch thread rechecks the user who created the watchers, so no
//     events leak after a revocation. Streams opened without authentication get only this check.
//
// Thread safety: all methods may be called from any thread.
#ifndef SYNOD_SERVICES_API_WATCH_WATCH_SERVICE_H_
#define SYNOD_SERVICES_API_WATCH_WATCH_SERVICE_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "absl/status/status.h"
#include "common/base/lifetime_guard.h"
#include "common/base/monotonic_time.h"
#include "common/base/random.h"
#include "common/limits/memory_budget.h"
#include "common/thread/work_pool.h"
#include "etcd/watch.pb.h"
#include "services/api/call/environment.h"
#include "services/api/call/registry.h"
#include "services/api/call/shard_waits.h"
#include "services/api/watch/change_waits.h"
#include "services/api/watch/watch_stream.h"
#include "services/store/watch/hub.h"

namespace synod::api {

// The memory limits that all watch threads of a node share.
struct WatchMemory {
  explicit WatchMemory(const BufferMemory& memory)
      : watchers(memory.watchers()), large_events(memory.responses()) {}

  MemoryBudget watchers;
  // Event responses of 64 KiB or more that clients have not read yet.
  MemoryBudget large_events;
};

class WatchService final : private WatchStream::Owner {
 public:
  // Both arguments must outlive the service.
  WatchService(CallEnvironment* environment, WatchMemory* memory);
  ~WatchService() override;

  // Registers the Watch method. The service must outlive all Watch RPCs.
  void Register(const CallRegistry& calls);

  // Starts waiting for a key to change on behalf of an RPC such as Lock or Campaign (see
  // change_waits.h). Returns the ID of the wait. `callback` runs on the watch thread.
  uint64_t AwaitChange(ChangeWaitRegistry::Request request, ChangeWaitRegistry::Callback callback);
  // Ends the wait with a CANCELLED status. Does nothing if the wait has already ended.
  void CancelWait(uint64_t wait_id);

  // Must be called whenever the backend's view may have advanced. Does not block.
  void OnApplied() {
    if (has_watchers_.load()) Wake();
  }

  // Sends the progress notifications that are due. Must be called several times per second.
  // `connected` is false if this node has been out of contact with the cluster for too long, in
  // which case all streams and waits are ended.
  void Poll(bool connected);

  size_t watcher_count() const { return hub_.size(); }

  // Ends all streams and waits, and rejects new ones.
  void Shutdown();

 private:
  struct StreamState {
    WatchStream* stream = nullptr;
    MonotonicTime next_progress_time;  // On the clock of CallEnvironment::backend.
    // The principal that created the watchers. Empty if authentication is disabled.
    kv::Principal creator{};
    // The version of the auth store at which the stream's token was rejected. Remembering the
    // rejection avoids verifying the token's signature again for every request.
    std::optional<AuthVersion> token_rejected_at_version{};
    // A JSON stream stays in the shard of its first watcher. This is the start of that watcher's
    // key.
    std::optional<std::string> shard_key{};

    // The large revision that the stream is sending, if any. Its watchers are blocked meanwhile.
    std::shared_ptr<LargeRevision> large_revision{};
    std::shared_ptr<const kv::ReadView> pinned_view{};  // Released at `unpin_time`.
    MonotonicTime unpin_time{};
    bool is_reading_piece = false;  // A pool thread is using `large_revision`.
  };

  void OnOpen(WatchStream* stream) override;
  void OnRequestsQueued(uint64_t stream_id) override;
  void OnWritable(uint64_t stream_id) override;
  void OnCloseRequested(uint64_t stream_id, const absl::Status& status) override;
  void OnLargeRevision(uint64_t stream_id, std::unique_ptr<LargeRevision> revision) override;

  // Runs `task` on the watch thread, unless the stream has ended by then.
  void Post(uint64_t stream_id, std::function<void(WatchStream&)> task);
  void Wake();  // Schedules RunOnce(), unless it is already scheduled.

  // The methods below run on the watch thread.
  //
  // Handles queued requests in order until one of them has to wait for a linearizable read or for
  // other shards. The first `caught_up_count` requests have already waited for such a read and do
  // not wait again. `wait` is set if the first request has waited for other shards.
  void HandleRequests(WatchStream& stream, size_t caught_up_count, RevisionWait wait = {});
  // These two methods continue with HandleRequests(). Clients expect responses in request order, so
  // all later requests wait too.
  void AwaitLinearizableRead(WatchStream& stream);
  void AwaitOtherShards(WatchStream& stream, kv::Revision revision, size_t caught_up_count);
  // A lagging node may deny a request because its auth state or shard map is stale. These methods
  // therefore deny a request only if `caught_up` is true. Otherwise they return false without
  // responding, and the caller must retry after a linearizable read.
  bool TryHandleRequest(WatchStream& stream, const WatchStream::Request& request, bool caught_up);
  bool TryCreateWatcher(WatchStream& stream, watch::WatchRequest request, bool caught_up);

  // Reads the next piece of the stream's large revision, or else unblocks its watchers. Pieces are
  // read on the pool for range reads, so that they do not delay the events of other clients.
  void Resume(WatchStream& stream);
  void OnPieceRead(WatchStream& stream, kv::ReadResult<std::string> piece);
  void CancelLargeRevision(WatchStream& stream, const LargeRevision& revision, kv::Error error);

  // Checks the `creator` of each stream. Ends the stream if that user's credentials have been
  // revoked. Cancels a watcher if that user may no longer read the watched keys.
  void RecheckPermissions(const kv::ReadView& view);
  void ReportWatchers(MoveConflictDetector::Scan& scan) const;
  void SendDueProgressNotifications();
  // Must precede the creation of a watcher, which has no use for earlier compactions.
  void ResetPinnedHistoryIfUnused(const kv::ReadView& view);
  // Tells balancers how far their idle watchers have advanced. Without checkpoints, such a watcher
  // would be resumed at an old revision, which may have been compacted.
  void SendDueCheckpoints();
  void EndAllAfterLosingContact();
  void End(WatchStream& stream, const absl::Status& status);
  void EndAll(const absl::Status& status);
  MonotonicTime FirstProgressTime();
  void RunOnce();  // Rechecks permissions and delivers new events to the watchers.

  const CallEnvironment& environment_;
  WatchMemory& memory_;
  watch::Hub hub_;
  watch::PinnedHistory pinned_history_;
  ChangeWaitRegistry change_waits_{&hub_, &memory_.large_events};
  std::map<uint64_t, StreamState> streams_;
  std::shared_ptr<const kv::ReadView> hub_view_;  // Set while the hub is running.
  Random random_;
  AuthVersion checked_auth_version_;  // Auth store version at the last permission check.
  struct {
    MonotonicTime time = MonotonicTime::InfinitePast();
    kv::Revision revision = 0;
    kv::Revision compact_revision = 0;
    int64_t map_version = 0;
  } last_checkpoint_;
  bool shut_down_ = false;
  std::atomic<bool> run_scheduled_{false};  // A call to RunOnce() has been posted.
  std::atomic<bool> poll_scheduled_{false};
  std::atomic<bool> connected_{true};      // The argument of the last Poll() call.
  std::atomic<bool> has_watchers_{false};  // As of the last RunOnce() call.
  std::atomic<uint64_t> last_wait_id_{0};
  std::atomic<size_t> stream_and_wait_count_{0};
  LifetimeGuard lifetime_;  // A linearizable read may complete after the service is destroyed.
  WorkPool thread_;
  // Posts to `thread_`, so it must be destroyed first.
  MoveConflictDetector::Source conflict_source_;
};

// The watch threads of a node. Each event loop is assigned to one WatchService, which serves all
// watch streams and lock waits of that loop's connections. A stream never changes threads, so its
// responses stay in order. The threads share only their memory limits.
//
// Thread safety: all methods may be called from any thread.
class WatchServicePool {
 public:
  // `environment` must outlive the pool.
  explicit WatchServicePool(CallEnvironment* environment);
  ~WatchServicePool();

  // Returns the service for a new event loop. The pool owns the service.
  WatchService* Assign() { return services_[assigned_count_++ % services_.size()].get(); }

  size_t watcher_count() const {
    size_t count = 0;
    for (const auto& service : services_) count += service->watcher_count();
    return count;
  }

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

#endif  // SYNOD_SERVICES_API_WATCH_WATCH_SERVICE_H_
