// Base class for the etcd RPCs ("calls") that have a single request message. This class receives
// the request, sends the response, and coordinates the following components:
//
//   AdmittedCall     Admits the call before its request is read.
//   Authorizer       Identifies the client and checks permissions.
//   CallDeadline     Combines the client's deadline with the server's request timeout.
//   ScheduledRead    Authorizes, schedules and limits reads.
//   WriteSubmitter   Checks, queues and proposes writes.
//
// A subclass validates the request in Begin() and then starts one of these steps:
//
//   reader().Start()       Authorizes the client and continues in Read().
//   reader().Authorize()   Authorizes the client and continues in OnAuthorized().
//   writer().Submit()      Continues in OnApplied(). The state machine authorizes the client.
//
// If the client disconnects or the deadline expires, a read stops as soon as possible. A write runs
// to completion, and its response is discarded.
//
// Thread safety: used by one thread at a time. A call is handed off between the event loop, the
// backend's completion pool and the read pools.
#ifndef SYNOD_SERVICES_API_CALL_CALL_H_
#define SYNOD_SERVICES_API_CALL_CALL_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/base/check.h"
#include "common/etcd/methods.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/server_call.h"
#include "common/limits/memory_budget.h"
#include "services/api/call/admitted_call.h"
#include "services/api/call/call_deadline.h"
#include "services/api/call/environment.h"
#include "services/api/call/piecewise_response.h"
#include "services/api/call/scheduled_read.h"
#include "services/api/call/write_submitter.h"
#include "services/store/kv/auth/access.h"
#include "services/store/kv/model/types.h"

namespace synod::api {

// A response of at least this size announces its origin, so that a balancer can continue it on
// another member. A balancer buffers a smaller response completely, even after conversion to JSON.
inline constexpr size_t kMinReplayableBytes = 8 << 10;

class Call : public AdmittedCall, private ScheduledRead::Owner, private WriteSubmitter::Owner {
 public:
  // `environment` must outlive the call.
  Call(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args);
  ~Call() override;

  const CallDeadline& deadline() const { return deadline_; }

  // Returns the permissions that the client needs for Read() or OnAuthorized().
  kv::RequiredAccess RequiredAccess() const override {
    return kv::RequiredAccessFor(kv::AdminAction());
  }

  // Reserves memory for a response, and never blocks. The reservation lasts until the response has
  // been sent. If this method returns false, discard the response and invoke OnResponseDropped(). A
  // read then waits for the memory without occupying a thread, and runs again.
  bool ReserveResponseMemory(size_t bytes);
  void OnResponseDropped();

  // Sends `messages`, which already have gRPC framing, as one chunk of the response.
  // ReserveResponseMemory() must have been called first. Once the chunk has been sent, the memory
  // is released and OnChunkSent() runs on the event loop. If the client has disconnected, Fail()
  // runs instead.
  void SendChunk(std::string messages);
  using GrpcCall::set_mid_message;

  // These methods send the response. The call must not be accessed afterward.
  void Complete(kv::Revision revision) { CompleteWith(TakeResponse(), revision); }
  void CompleteWith(std::string message, kv::Revision revision);  // `message` has gRPC framing.
  void Fail(const absl::Status& status) override { SendResponse(status, std::string()); }
  void FailWith(group::Failure failure);

  ScheduledRead& reader() { return reader_; }
  // Must be called on the event loop before a write waits for the root shard. Returns the deadline
  // of the wait.
  MonotonicTime BeginRootWait();

 protected:
  // Runs once the request and its metadata are parsed. Must eventually invoke Complete() or Fail().
  virtual void Begin() = 0;
  // Runs if the client disconnects or the server stops. Never runs before Begin().
  virtual void OnAbandon() {}

  WriteSubmitter& writer() { return writer_; }

  // A subclass must override the continuation of each step that it starts.
  void Read(const kv::ReadView&) override { SYNOD_CHECK(false) << MethodName(method()); }
  void OnAuthorized() override { SYNOD_CHECK(false) << MethodName(method()); }
  void OnApplied(kv::Result) override { SYNOD_CHECK(false) << MethodName(method()); }
  virtual void OnChunkSent() { SYNOD_CHECK(false) << MethodName(method()); }

  // Restarts the server's request timeout, so that time spent waiting for clients does not count
  // against it. Also marks the current read as finished.
  void ResetDeadline();
  // Allows the call to do cleanup work on the client's behalf, such as withdrawing a lock request.
  // Implies ResetDeadline(). From then on, the client's deadline is ignored. Writes also skip
  // permission checks, because the client's permissions may have been revoked.
  void DetachFromClient();

  // Runs `then` once all shards have the change that this call has committed in the root, or
  // immediately if there are no shards. Fails the call if a shard does not respond.
  void AwaitShardSync(std::function<void()> then);

  // Returns the progress of the call as if the call finished now.
  RequestProgress Progress();
  // Returns the key that identifies the request in the slow-request log, if there is one.
  virtual absl::string_view LoggedKey() const { return {}; }

  // Keeps `view` for max_view_pin_time(), after which pinned_view() returns null. Does nothing if a
  // view was pinned before. PinView() must be called on the event loop.
  void PinView(std::shared_ptr<const kv::ReadView> view);
  std::shared_ptr<const kv::ReadView> pinned_view() const { return pinned_view_.lock(); }

  // Sends `response`, which was sized from `view`, and ends the call. Its memory_bytes() must have
  // been reserved. The call must not be accessed afterward.
  void CompleteInPieces(std::unique_ptr<PiecewiseResponse> response,
                        std::shared_ptr<const kv::ReadView> view, kv::Revision revision);

 private:
  enum class State : uint8_t { kAwaitingRequest, kAwaitingHalfClose, kRunning, kSendingChunk };

  virtual google::protobuf::Message& request_message() = 0;
  // Returns the response with gRPC framing, and clears the response message.
  virtual std::string TakeResponse() = 0;

  void OnAdmitted() final { response_memory_.Reassign(client()); }
  void Reject(const absl::Status& status) final { Fail(status); }
  void OnMessage(absl::string_view bytes) final;
  bool AwaitsWholeRequest() const final { return true; }
  bool IsWrite() const final {
    const etcd::MethodInfo& info = etcd::GetMethodInfo(method());
    return info.kind == etcd::MethodKind::kWrite ||
           info.retry_policy == etcd::RetryPolicy::kWithSession;
  }
  void OnHalfClose() final;
  void OnCancel() final;
  void OnAllSent() final;
  const MemoryBudget* UnreadMessagesBudget() const final {
    return response_memory_.charged_budget();
  }
  bool PrepareShardedWrite(const kv::Request& request, kv::CommandHeader& header,
                           std::function<void()> resume) final;

  bool has_begun() const { return state_ >= State::kRunning; }
  absl::Status ParseMetadata();
  void AddRevisionTag(kv::Revision revision, HeaderList& trailers) const;
  void ScheduleNextPiece();
  void SendNextPiece();
  void SendResponse(const absl::Status& status, std::string message, HeaderList trailers = {});
  void RecordLatency(const absl::Status& status, size_t response_bytes);
  void ReleaseResponseMemory();
  void AwaitResponseMemory();

  CallDeadline deadline_;
  ScheduledRead reader_;
  WriteSubmitter writer_;
  MemoryShare response_memory_;
  size_t wanted_response_bytes_ = 0;  // The argument of the last ReserveResponseMemory().
  std::unique_ptr<MemoryShare> root_wait_memory_;
  // Set once the first of several pieces is sent.
  std::unique_ptr<PiecewiseResponse> pieces_;
  kv::Revision pieces_revision_ = 0;
  std::weak_ptr<const kv::ReadView> pinned_view_;  // Owned by the callback of `unpin_timer_`.
  std::optional<EventLoop::TimerId> unpin_timer_;
  size_t request_bytes_ = 0;
  State state_ = State::kAwaitingRequest;
};

// A call with typed request and response messages. `Base` must be Call or a subclass of it.
template <class RequestMessage, class ResponseMessage, class Base = Call>
class UnaryCall : public Base {
 public:
  using Base::Base;

 protected:
  // Fills in the response header and sends the response.
  void Reply(kv::Revision revision) {
    this->FillHeader(revision, response_.mutable_header());
    const size_t bytes = encoded_fields_.size() + response_.ByteSizeLong();
    if (this->ReserveResponseMemory(bytes)) {
      if (bytes >= kMinReplayableBytes) this->AnnounceOrigin(response_.header());
      return this->Complete(revision);
    }
    DropResponse();
    this->OnResponseDropped();
  }
  void ReplyAfterShardSync(kv::Revision revision) {
    this->AwaitShardSync([this, revision] { Reply(revision); });
  }
  // Frees the response. Uses Swap() because Clear() would retain the memory.
  void DropResponse() {
    ResponseMessage().Swap(&response_);
    std::string(kGrpcPrefixBytes, '\0').swap(encoded_fields_);
  }

  RequestMessage request_;
  ResponseMessage response_;
  // Response fields that are already encoded. They are sent before `response_` (see GrpcFrame).
  std::string encoded_fields_ = std::string(kGrpcPrefixBytes, '\0');

 private:
  google::protobuf::Message& request_message() final { return request_; }
  std::string TakeResponse() final {
    ResponseMessage response;
    response.Swap(&response_);
    return GrpcFrame(response, std::move(encoded_fields_));
  }
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_CALL_H_
