// One client's Watch stream: its requests on their way to the service, its responses on their way
// to the client.
//
// What the client has not read yet is bounded: while there is no room, Deliver refuses, and the
// owner hears when there is again. Events that are too large to be kept by every slow client share
// a budget, and a client that holds some of it must read, or is disconnected.
//
// Thread-safety: what GrpcCall demands; watch::Stream's functions, Tell and End are the watch
// thread's.
#ifndef SYNOD_SERVICES_API_WATCH_WATCH_STREAM_H_
#define SYNOD_SERVICES_API_WATCH_WATCH_STREAM_H_

#include <cstddef>
#include <cstdint>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/types/span.h"
#include "common/base/memory_budget.h"
#include "common/etcd/metadata.h"
#include "common/grpc/server_call.h"
#include "etcd/watch.pb.h"
#include "services/api/core/admitted_call.h"
#include "services/api/core/call.h"
#include "services/kv/read/changes.h"
#include "services/watch/watcher.h"

namespace synod::api {

// An event, as a piece of a WatchResponse.
std::string EncodeEvent(const kv::Change& change, bool with_previous);

class WatchStream final : public AdmittedCall, public watch::Stream {
 public:
  struct Request {
    etcdserverpb::WatchRequest message;
    size_t bytes = 0;  // The memory that it takes, charged until Handled().
  };

  // What the stream belongs to; outlives it. Called on the event loop; must be quick.
  class Owner {
   public:
    virtual ~Owner() = default;
    virtual void OnOpen(WatchStream* stream) = 0;
    // `stream` names it from now on: it may be gone when the owner gets there.
    virtual void OnRequest(uint64_t stream, Request request) = 0;
    virtual void OnWritable(uint64_t stream) = 0;
    // To be answered by End.
    virtual void OnCloseRequested(uint64_t stream, const absl::Status& status) = 0;
  };

  // `large` is what large events of all streams may take; both outlive the stream.
  WatchStream(const GrpcCallArgs& start, const LoopEnvironment& environment, MemoryBudget* large,
              Owner* owner);

  uint64_t id() const { return id_; }
  ClientId share() const override { return client(); }
  // The client wants no events from a node that has lost touch with the cluster.
  bool needs_leader() const { return Metadata(etcd::kHasLeaderKey) == "true"; }

  // A response with a header of this revision, whether there is room or not.
  void SendResponse(kv::Revision revision, etcdserverpb::WatchResponse response);
  // A request has been dealt with.
  void OnRequestHandled(const Request& request);
  // Last of all: the stream may be gone when this returns.
  void End(const absl::Status& status);
  // Whether Deliver refused for want of memory that others have, not of room: nobody will tell.
  bool TakeStarved();

  bool Deliver(const watch::Watcher& watcher,
               absl::Span<const watch::Event* const> events) override;
  void OnProgress(const watch::Watcher* watcher, kv::Revision revision) override;
  void OnCompacted(const watch::Watcher& watcher, kv::Revision readable) override;
  void OnRevisionTooLarge(const watch::Watcher& watcher, kv::Revision revision) override;

 private:
  // Frames, and what they have taken of the budget.
  struct Frames {
    std::string bytes{};
    size_t large = 0;
    size_t control = 0;  // Bytes of responses without events.
  };

  bool AllowsSlowReader() const override;
  void OnAdmitted() override;
  void OnMessage(absl::string_view bytes) override;
  // etcd's streams go on when the client has nothing more to ask.
  void OnHalfClose() override {}
  void OnAllSent() override;
  void OnCancel() override;

  bool ReserveRequest(size_t bytes);
  void FillHeader(kv::Revision revision, etcdserverpb::WatchResponse& response) const;
  void AddResponse(const watch::Watcher& watcher, absl::Span<const watch::Event* const> events,
                   bool more, std::string& frames) const;
  void SendNext() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const CallEnvironment& environment_;
  Owner* const owner_;
  const uint64_t id_;
  bool opened_ = false;  // The owner knows the stream. Used on the event loop only.

  mutable absl::Mutex mutex_;
  Frames waiting_ ABSL_GUARDED_BY(mutex_);
  MemoryShare large_event_memory_ ABSL_GUARDED_BY(mutex_);  // of what waits, and what is being sent
  size_t pending_bytes_ ABSL_GUARDED_BY(mutex_) = 0;        // Requests that have not been handled.
  MemoryShare pending_memory_ ABSL_GUARDED_BY(mutex_);
  size_t control_bytes_ ABSL_GUARDED_BY(mutex_) = 0;  // Frames::control, waiting or being sent.
  MemoryShare control_memory_ ABSL_GUARDED_BY(mutex_);
  bool sending_ ABSL_GUARDED_BY(mutex_) = false;
  bool backpressured_ ABSL_GUARDED_BY(mutex_) = false;
  bool ended_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_WATCH_WATCH_STREAM_H_
