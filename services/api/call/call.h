// An RPC that has a single request message, as its handler sees it.
//
// A handler is a function that receives the call and the request (see registry.h). It validates the
// request, starts a step, and returns. The step runs its continuation later, which starts another
// step or ends the call:
//
//   void LeaseGrant(Call& call, const pb::LeaseGrantRequest& request) {
//     if (request.ttl() > kMaxTtl) return call.Fail(ToStatus(kv::Error::kLeaseTtlTooLarge));
//
//     call.Write(ToGrant(request), [&call](absl::StatusOr<kv::Result> result) {
//       if (!result.ok()) return call.Fail(result.status());
//       call.Respond(ToResponse(*result), result->revision);
//     });
//   }
//
// The rules for a handler:
//   - At most one step is pending, and every path ends the call exactly once.
//   - Starting a step or ending the call is the last thing that a function does with the call,
//     because another thread may then continue the call, or destroy it.
//   - The call, the request and the objects from Own() live until the call ends, so a continuation
//     may capture them by reference.
//
// If the client disconnects or the deadline expires, a read stops as soon as possible. A write runs
// to completion, and its response is discarded.
//
// Thread safety: used by one thread at a time. A handler starts on the call's event loop, and a
// continuation runs on any thread unless its step says otherwise.
#ifndef SYNOD_SERVICES_API_CALL_CALL_H_
#define SYNOD_SERVICES_API_CALL_CALL_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/etcd/methods.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/server_call.h"
#include "common/limits/memory_budget.h"
#include "services/api/call/admitted_call.h"
#include "services/api/call/call_audit.h"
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

// Returns the permissions of the root role.
inline kv::RequiredAccess AdminAccess() {
  return kv::RequiredAccessFor(kv::AdminAction());
}

// A handler function and its MethodOptions, without their types. Only registry.h implements this.
class Handler {
 public:
  using Message = google::protobuf::Message;

  virtual ~Handler() = default;
  virtual std::unique_ptr<Message> NewRequest() const = 0;
  virtual void Run(Call& call, Message& request) const = 0;
  virtual bool is_audited() const = 0;
  virtual void Audit(const Message& request, AuditDetails& details) const = 0;
  virtual absl::string_view LoggedKey(const Message& request) const = 0;
  virtual void Wipe(Message& request) const = 0;
  virtual absl::Status TranslateError(const absl::Status& error) const = 0;
};

class Call final : public AdmittedCall {
 public:
  // `environment` and `handler` must outlive the call.
  Call(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args,
       const Handler* handler);
  ~Call() override;

  // --- Steps -------------------------------------------------------------------------------------

  // Replicates and applies `request`, and passes its result or the error for the client to `then`.
  // The state machine authorizes the client. The first write of a call must be started on the event
  // loop. Only that write is also checked against this member's alarms and permissions beforehand.
  void Write(kv::Request request, WriteCallback then);

  // Runs `read` on a view of the store, provided that the client has `options.access`. Must be
  // called on the event loop.
  //
  // `read` must stay within reader().limits(), and pass any error of the store to
  // reader().FailOrRestart(). That method and Respond() may run it again on a newer view.
  void Read(ReadOptions options, ReadFunction read) {
    reader_.Start(std::move(options), std::move(read));
  }
  // Like Read(), for a range or a read-only transaction, which must live as long as the call.
  // `request` determines the permissions and the consistency. `read` must read at
  // reader().revision().
  template <class KeyRequest>
  void ReadKeys(const KeyRequest& request, ReadKind kind, ReadFunction read) {
    reader_.StartOnKeys(&request, kind, std::move(read));
  }

  // Runs `then` on the event loop, provided that the client has `options.access`. A denial goes to
  // `options.on_error` instead, so that a handler cannot overlook it. The check must be
  // linearizable if the call makes a change that the state machine does not authorize again. Must
  // be called on the event loop.
  void Authorize(ReadOptions options, std::function<void()> then);

  // Sends `messages`, which already have gRPC framing, as one chunk of the response.
  // ReserveResponseMemory() must have been called first. Once the chunk has been sent, the memory
  // is released and `then` runs on the event loop. The call fails if the client has disconnected.
  void SendChunk(std::string messages, std::function<void()> then);

  // --- Ending the call ---------------------------------------------------------------------------

  // Fills in the header of `response` if it has one, and sends it. If there is no memory for the
  // response, a read runs again, and any other call fails. `encoded_fields` precedes the fields of
  // `response`, as in GrpcFrame().
  template <class Response>
  void Respond(Response response, kv::Revision revision,
               std::string encoded_fields = std::string(kGrpcPrefixBytes, '\0')) {
    etcdserverpb::ResponseHeader* header = nullptr;
    if constexpr (requires { response.mutable_header(); }) header = response.mutable_header();
    RespondWithinBudget(response, header, revision, std::move(encoded_fields));
  }
  // Sends `response`, which was sized from `view`. Its memory_bytes() must have been reserved.
  void RespondInPieces(std::unique_ptr<PiecewiseResponse> response,
                       std::shared_ptr<const kv::ReadView> view, kv::Revision revision);
  // These methods send a response as it is, without reserving memory for it.
  void Complete(const google::protobuf::Message& response, kv::Revision revision) {
    CompleteWith(GrpcFrame(response), revision);
  }
  void CompleteWith(std::string message, kv::Revision revision);  // `message` has gRPC framing.

  void Fail(const absl::Status& status);
  void FailWith(group::Failure failure) { Fail(RecordFailure(failure)); }

  // --- Everything else ---------------------------------------------------------------------------

  // Returns a new object that lives as long as the call. A handler with several steps keeps its
  // state in such an object.
  template <class T, class... Args>
  T& Own(Args&&... args) {
    auto object = std::make_unique<OwnedValue<T>>(std::forward<Args>(args)...);
    T& value = object->value;
    object->previous = std::move(owned_);
    owned_ = std::move(object);
    return value;
  }

  const CallDeadline& deadline() const { return deadline_; }
  // Restarts the server's request timeout, so that time spent waiting for clients does not count
  // against it. Also marks the current read as finished.
  void ResetDeadline();
  // Must be called on the event loop before a write waits for the root shard. Returns the deadline
  // for the root's response.
  MonotonicTime BeginRootWait();
  // Returns the error for `failure`, and counts an overload.
  absl::Status RecordFailure(group::Failure failure) const;

  // Runs `callback` on the event loop if the client disconnects or the server stops. The pending
  // step must still end the call. Must be called on the event loop.
  void OnAbandon(std::function<void()> callback) { on_abandon_ = std::move(callback); }
  // Allows the call to do cleanup work on the client's behalf, such as withdrawing a lock request.
  // Implies ResetDeadline(). From then on, the client's deadline is ignored. Writes also skip
  // permission checks, because the client's permissions may have been revoked.
  void DetachFromClient();

  // Reserves memory for a response, and never blocks. The reservation lasts until the response has
  // been sent. If this method returns false, discard the response and invoke OnResponseDropped(). A
  // read then waits for the memory without occupying a thread, and runs again.
  bool ReserveResponseMemory(size_t bytes);
  void OnResponseDropped();

  // Keeps `view` for max_view_pin_time(), after which pinned_view() returns null. Does nothing if a
  // view was pinned before. PinView() must be called on the event loop.
  void PinView(std::shared_ptr<const kv::ReadView> view);
  std::shared_ptr<const kv::ReadView> pinned_view() const { return pinned_view_.lock(); }

  // Returns the progress of the call as if the call finished now.
  RequestProgress Progress() const;

  ScheduledRead& reader() { return reader_; }
  WriteSubmitter& writer() { return writer_; }
  bool is_audited() const override { return handler_.is_audited(); }
  bool IsWrite() const override;

  using GrpcCall::AbortWithStatus;
  using GrpcCall::cancelled_explicitly;
  using GrpcCall::PostToLoop;
  using GrpcCall::ReleaseUploadTurn;
  using GrpcCall::retained_bytes;
  using GrpcCall::SendHeaders;
  using GrpcCall::set_mid_message;

 private:
  enum class State : uint8_t { kAwaitingRequest, kAwaitingHalfClose, kRunning, kSendingChunk };

  // A stack of the objects from Own(). The newest one is destroyed first.
  struct Owned {
    virtual ~Owned() = default;
    std::unique_ptr<Owned> previous;
  };
  template <class T>
  struct OwnedValue final : Owned {
    template <class... Args>
    explicit OwnedValue(Args&&... args) : value(std::forward<Args>(args)...) {}
    T value;
  };

  void OnAdmitted() override { response_memory_.Reassign(client()); }
  void Reject(const absl::Status& status) override { Fail(status); }
  void OnMessage(absl::string_view bytes) override;
  absl::Status TooManyFieldsError() const override;
  bool AwaitsWholeRequest() const override { return true; }
  void OnHalfClose() override;
  void OnCancel() override;
  void OnAllSent() override;
  const MemoryBudget* UnreadMessagesBudget() const override {
    return response_memory_.charged_budget();
  }

  bool has_begun() const { return state_ >= State::kRunning; }
  absl::Status ParseMetadata();
  void RespondWithinBudget(const google::protobuf::Message& response,
                           etcdserverpb::ResponseHeader* header, kv::Revision revision,
                           std::string encoded_fields);
  void AddRevisionTag(kv::Revision revision, HeaderList& trailers) const;
  void ScheduleNextPiece();
  void SendNextPiece();
  void SendResponse(const absl::Status& status, std::string message, HeaderList trailers = {});
  void WriteAuditRecord(const absl::Status& status);
  void RecordLatency(const absl::Status& status, size_t response_bytes);
  void RecordSpans(const absl::Status& status);
  void ReleaseResponseMemory();
  void AwaitResponseMemory();

  const Handler& handler_;
  const std::unique_ptr<google::protobuf::Message> request_;
  std::unique_ptr<Owned> owned_;
  CallDeadline deadline_;
  ScheduledRead reader_;
  WriteSubmitter writer_;
  std::function<void()> on_abandon_;
  std::function<void()> after_chunk_;  // Null unless a chunk of the handler is being sent.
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
  bool has_authorized_ = false;  // A continuation of Authorize() has run.
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_CALL_H_
