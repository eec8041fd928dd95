// A client's Watch stream. Forwards requests to the watch service (the stream's Owner) and buffers
// responses for the client.
//
// The buffer is bounded. While it is full, Deliver() returns false. The stream's Owner is notified
// when space becomes available. Large events count against a memory budget that all streams share.
// A client that holds part of this budget is disconnected if it stops reading.
//
// Thread safety: same as GrpcCall. The watch::Stream methods, SendResponse() and End() are called
// on the watch thread.
#ifndef SYNOD_SERVICES_API_WATCH_WATCH_STREAM_H_
#define SYNOD_SERVICES_API_WATCH_WATCH_STREAM_H_

#include <cstddef>
#include <cstdint>
#include <list>
#include <memory>
#include <optional>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/types/span.h"
#include "common/etcd/metadata.h"
#include "common/grpc/server_call.h"
#include "common/limits/memory_budget.h"
#include "common/net/byte_queue.h"
#include "etcd/watch.pb.h"
#include "services/api/call/admitted_call.h"
#include "services/api/call/environment.h"
#include "services/api/watch/large_revision.h"
#include "services/store/watch/watcher.h"

namespace synod::api {

class WatchStream final : public AdmittedCall, public watch::Stream {
 public:
  struct Request {
    etcdserverpb::WatchRequest message;
    size_t bytes = 0;         // Memory reserved for the request until PopRequest() is called.
    bool is_resumed = false;  // The request restores a watcher (see watch::WatchRequest).
    etcd::CallerClock clock;  // As of the time when a balancer received the request.
  };

  // Receives notifications from the stream. The methods run on the event loop and must not block.
  // The owner must outlive the stream.
  class Owner {
   public:
    virtual ~Owner() = default;
    virtual void OnOpen(WatchStream* stream) = 0;
    // The following methods take a stream ID because the stream may be destroyed before the owner
    // processes the notification.
    //
    // OnRequestsQueued() is not called again until PopRequest() has returned false.
    virtual void OnRequestsQueued(uint64_t stream_id) = 0;
    virtual void OnWritable(uint64_t stream_id) = 0;
    // The owner must respond by calling End().
    virtual void OnCloseRequested(uint64_t stream_id, const absl::Status& status) = 0;
    // Runs on the watch thread. The owner must pass the pieces of `revision` to SendPiece() and
    // then call EndLargeRevision().
    virtual void OnLargeRevision(uint64_t stream_id, std::unique_ptr<LargeRevision> revision) = 0;
  };

  // `large_event_budget` is shared by all streams. The pointer arguments must outlive the stream.
  WatchStream(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args,
              MemoryBudget* large_event_budget, Owner* owner);

  uint64_t id() const { return id_; }
  bool is_json() const { return is_json_; }
  ClientId memory_owner() const override { return client(); }
  // Returns whether the client requires a leader, as with etcd's clientv3.WithRequireLeader().
  bool needs_leader() const { return Metadata(etcd::kHasLeaderKey) == "true"; }

  // Returns whether a balancer may resume the stream on another node (see etcd::kResumeWatchKey).
  bool is_resumable() const { return HasMetadata(etcd::kResumeWatchKey); }
  // Returns whether a balancer assigns the watch IDs (see common/etcd/watch_redirect.h).
  bool is_multiplexed() const;

  // Responds to a request to create a watcher with a cancellation.
  void RejectWatcher(kv::Revision revision, absl::string_view reason);
  // Responds to a request to create a watcher that this shard does not serve.
  void RejectMisplacedWatcher(const watch::WatcherPlacement& placement);

  // Sends a control response (a response without events) with `revision` in its header. The
  // response is sent even if the event buffer is full.
  void SendResponse(kv::Revision revision, etcdserverpb::WatchResponse response);
  // Returns the oldest unhandled request, which must exist. Valid until PopRequest() is called.
  const Request& NextRequest() const;
  // Removes that request and releases its memory. Returns true if more requests are queued.
  bool PopRequest();
  size_t queued_request_count() const;
  // Finishes the call. The stream may be destroyed by the time this returns.
  void End(const absl::Status& status);
  // Returns true if Deliver() failed because other streams had used up the shared memory budget.
  // Each failure is reported only once. The owner must poll this method, because OnWritable() is
  // not called when that memory becomes available.
  bool CheckAndClearOutOfMemory();

  // Sends the next bytes of a large revision. Control responses wait until EndLargeRevision().
  void SendPiece(std::string bytes, bool is_mid_message);
  void EndLargeRevision();
  bool has_held_responses() const;

  bool Deliver(const watch::Watcher& watcher,
               absl::Span<const watch::Event* const> events) override;
  bool PauseIfFull() override;
  void OnProgress(const watch::Watcher* watcher, kv::Revision revision) override;
  void OnCheckpoint(kv::Revision revision) override;
  void OnCompacted(const watch::Watcher& watcher, kv::Revision compact_revision) override;
  void OnMoved(const watch::Watcher& watcher, const watch::WatcherPlacement& placement) override;
  bool DeliverLargeRevision(const watch::Watcher& watcher, kv::Revision revision) override;
  bool reads_in_background() const override { return true; }

 private:
  // Buffered gRPC frames, with the number of bytes that are charged to the memory budget.
  struct Frames {
    ByteQueue bytes{};
    size_t large_event_bytes = 0;
    size_t control_bytes = 0;  // Bytes of responses without events.
  };

  const MemoryBudget* UnreadMessagesBudget() const override;
  void OnAdmitted() override;
  void OnMessage(absl::string_view bytes) override;
  // As in etcd, the stream stays open after the client half-closes it.
  void OnHalfClose() override {}
  void OnAllSent() override;
  void OnCancel() override;

  bool follows_redirects() const { return !Metadata(etcd::kWatchRedirectsKey).empty(); }
  // Drops all further responses, and asks the owner to end the stream.
  void Close(const absl::Status& status);

  bool QueueRequest(Request request);  // Returns false if a memory limit is reached.
  // Returns a response for `watcher` without its events. `revision` is that of the last event.
  etcdserverpb::WatchResponse MakeEnvelope(const watch::Watcher& watcher,
                                           kv::Revision revision) const;
  size_t max_fragment_bytes() const;
  // Reserves additional memory for events. If that fails, marks the stream as full.
  bool ReserveEventMemory(size_t bytes) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void SendNext() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  Owner* const owner_;
  const uint64_t id_;
  const bool is_json_;
  bool opened_ = false;  // OnOpen() has been called. Accessed only on the event loop.
  // Number of upcoming requests that restore watchers. Accessed only on the event loop.
  uint32_t watchers_to_restore_ = 0;
  bool has_responded_ = false;  // Accessed only on the watch thread.

  mutable absl::Mutex mutex_;
  Frames buffered_frames_ ABSL_GUARDED_BY(mutex_);
  // The control responses that follow the large revision. Set while there is such a revision.
  std::optional<Frames> held_frames_ ABSL_GUARDED_BY(mutex_);
  // Memory reserved for large events that are buffered or being sent.
  MemoryShare large_event_memory_ ABSL_GUARDED_BY(mutex_);
  std::list<Request> pending_requests_ ABSL_GUARDED_BY(mutex_);
  size_t pending_request_bytes_ ABSL_GUARDED_BY(mutex_) = 0;  // Size of the unhandled requests.
  MemoryShare pending_request_memory_ ABSL_GUARDED_BY(mutex_);
  // Size of the control responses that are buffered or being sent.
  size_t control_bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  MemoryShare control_memory_ ABSL_GUARDED_BY(mutex_);
  bool sending_ ABSL_GUARDED_BY(mutex_) = false;
  bool backpressured_ ABSL_GUARDED_BY(mutex_) = false;
  bool ended_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WATCH_WATCH_STREAM_H_
