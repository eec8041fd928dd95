// Base class of unary etcd calls. Implements admission, deadlines, metadata, response headers and
// authorization.
//
// When authentication is enabled, a read runs only if the caller has the permissions returned by
// RequiredAccess(). A write carries the caller's principal so that the state machine can authorize
// it (see kv/auth/access.h).
//
// If the client disconnects or the deadline expires, a read stops at its next step. A write
// continues, and its response is discarded.
//
// Thread safety: used by one thread at a time. A call is handed off between the event loop, the
// backend's completion pool and the read pools.
#ifndef SYNOD_SERVICES_API_CORE_CALL_CALL_H_
#define SYNOD_SERVICES_API_CORE_CALL_CALL_H_

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/memory_budget.h"
#include "common/base/steady_wait.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/server_call.h"
#include "common/grpc/service.h"
#include "etcd/header.pb.h"
#include "services/api/auth/tokens.h"
#include "services/api/backend.h"
#include "services/api/core/call/admitted_call.h"
#include "services/api/core/call_observer.h"
#include "services/api/core/environment.h"
#include "services/kv/auth/access.h"

namespace synod::api {

class Call : public AdmittedCall {
 public:
  Call(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args);
  ~Call() override;

 protected:
  // Called when the request has been received. Must eventually call Complete() or Fail().
  virtual void Begin() = 0;
  // Called if the client disconnects or the server stops after Begin().
  virtual void OnAbandon() {}

  Backend& backend() { return *environment_.backend; }
  const ClientServerOptions& options() const { return environment_.options; }
  bool is_starting() const { return !environment_.startup_gate.is_open(); }

  // Parses the request metadata. On error, the caller must fail the call with the returned status.
  //   client-api-version    Must be valid UTF-8. Otherwise ignored.
  //   hasleader: true       Fails the call immediately if no leader is known.
  //   synod-min-revision    See BeginRead().
  //   synod-request-id      Client-chosen ID for deduplicating a write. Stored in the log entry.
  absl::Status ParseMetadata();

  // kFullScan reads the entire store, and only one runs at a time. A kPoint or kRange read is
  // restarted as kLarge if its response is large, no response memory is available, or it is slow.
  enum class ReadKind : uint8_t { kNone, kPoint, kRange, kLarge, kFullScan };

  // Calls Read() with the latest view. If `linearizable` is true, or if the view is older than the
  // client's synod-min-revision, first waits until the view reflects all acknowledged writes. Fails
  // the call if no suitable view is available. Range reads always run on a thread pool, which
  // bounds their concurrency.
  //
  // Calls that need authorization but read no data also use BeginRead().
  void BeginRead(bool linearizable, ReadKind kind = ReadKind::kPoint);
  virtual void Read(const kv::ReadView& view);
  // Returns the permissions that Read() requires. The default is administrator access.
  virtual kv::RequiredAccess RequiredAccess() const {
    return kv::RequiredAccessFor(kv::AdminAction());
  }

  // Returns whether the caller still has the required access. If not, fails the call or restarts
  // the read with a newer view. For subclasses that continue outside of Read().
  bool AuthorizeRead(const kv::ReadView& view);

  // Limits for Read(), which must poll IsReadCancelled() while it iterates.
  size_t max_response_bytes() const;
  bool IsReadCancelled() const;

  // Fails the call with a read error, or retries the read as kLarge.
  void FailRead(kv::Error error);

  // Reserves memory for a response until it has been sent. Large reads block until memory is
  // available. If this returns false, discard the response and call OnResponseDropped().
  bool ReserveResponseMemory(size_t bytes);
  void OnResponseDropped();

  // Sends framed messages as one chunk of the response. Requires a prior ReserveResponseMemory().
  // Once the chunk has been sent, the memory is released and OnChunkSent() runs on the event loop.
  // If the client has disconnected, Fail() runs instead.
  void SendChunk(std::string messages);
  virtual void OnChunkSent();

  // Runs `work` on the password hashing pool. Fails the call if the pool's queue is full.
  void SchedulePasswordHash(const ClientId& client_id, std::function<void()> work);
  const TokenProvider& tokens() const { return *environment_.tokens; }

  // Proposes `request` and calls OnApplied() once it has been applied locally. Fails the call on
  // error. A request that an alarm blocks is rejected without being proposed. The request may be
  // queued for fairness (see write_scheduler.h).
  void Propose(kv::Request request);
  virtual void OnApplied(kv::Result result);
  // Like Propose(), but skips the alarm check. For follow-up proposals of a call that already
  // passed it. May be called from any thread.
  void ScheduleProposal(kv::Request request);

  // Returns the deadline for backend operations: the server's request timeout, or the client's
  // deadline minus a margin for delivering the response, whichever comes first.
  absl::Duration Deadline() const { return deadline_; }

  // Restarts the server's request timeout, so that time spent waiting for clients is not counted.
  void ResetDeadline();
  // Like ResetDeadline(), but for cleanup on behalf of the client. Afterward, the call ignores the
  // client's deadline and the client's permissions (which may have been revoked).
  void DetachFromClient();

  // Converts `failure` to the status that is returned to the client.
  absl::Status FailureToStatus(group::Failure failure) const;

  void FillHeader(kv::Revision revision, etcdserverpb::ResponseHeader* header) const {
    api::FillHeader(environment_, revision, header);
  }

  // Complete() and Fail() send the response. The call must not be accessed afterward.
  void Complete(kv::Revision revision);
  virtual void Fail(const absl::Status& status) { SendResponse(status, std::string()); }

 private:
  virtual google::protobuf::Message& request_message() = 0;
  // Returns the framed response and clears the response message.
  virtual std::string TakeResponse() = 0;

  void OnAdmitted() final { response_memory_.Reassign(client()); }
  void Reject(const absl::Status& status) final { Fail(status); }
  void OnMessage(absl::string_view bytes) final;
  bool AwaitsWholeRequest() const final { return true; }
  void OnHalfClose() final;
  void OnCancel() final;
  void OnAllSent() final;
  bool AllowsSlowReader() const final { return response_memory_.charged_bytes() == 0; }
  void ReadLatest();
  // Authorizes again after a linearizable read. Without a quorum, fails the call with `denial`.
  void ReauthorizeAfterRead(const absl::Status& denial);
  // Returns an error if the local state shows that the write would be rejected. Resolves the
  // caller's principal if one is required.
  absl::Status PrecheckWrite(const kv::Request& request);
  // Handles a write that has a request ID while the NOSPACE alarm is active, without using the log.
  // Responds with the stored result if the write was already applied, and with the alarm's error
  // otherwise. Requires a preceding linearizable read.
  void ReplayUnderNoSpaceAlarm(kv::Request request);
  void ProposeNow(kv::Request request, group::ProposeCallback done);
  void OnProposeOutcome(group::ProposeOutcome outcome);
  void SendResponse(const absl::Status& status, std::string message, HeaderList trailers = {});
  void PostRead();
  void ReleaseResponseMemory();
  // Returns whether the client has disconnected or the read's deadline has expired. As in etcd, the
  // server's request timeout does not apply to a read that has already started.
  bool IsAbandoned() const;
  bool is_small_read() const {
    return read_kind_ == ReadKind::kPoint || read_kind_ == ReadKind::kRange;
  }

  CallEnvironment& environment_;
  ReadGate& read_gate_;
  const Method method_;
  absl::Duration client_deadline_;
  absl::Duration start_time_;  // Time of the last ResetDeadline().
  absl::Duration deadline_;
  ReadKind read_kind_ = ReadKind::kNone;
  bool caught_up_ = false;  // The view reflects all writes acknowledged before the call.
  absl::Duration read_start_time_;
  kv::Revision min_revision_ = 0;
  kv::CommandHeader header_;
  MemoryShare response_memory_{&environment_.response_budget, client()};
  bool sending_chunk_ = false;
  bool has_written_ = false;  // A proposal of this call has been applied.
  bool request_received_ = false;
  bool begin_called_ = false;
};

// A call with typed request and response messages. `Base` must be Call or a subclass of it.
template <class RequestMessage, class ResponseMessage, class Base = Call>
class UnaryCall : public Base {
 public:
  using Base::Base;

 protected:
  // Fills in the header and sends the response.
  void Reply(kv::Revision revision) {
    this->FillHeader(revision, response_.mutable_header());
    if (this->ReserveResponseMemory(encoded_fields_.size() + response_.ByteSizeLong())) {
      return this->Complete(revision);
    }
    DropResponse();
    this->OnResponseDropped();
  }
  // Frees the response. Clear() would retain its memory.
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

// Registers `CallType` as the handler for `method`. `dependencies` are passed to the constructor of
// each call as its last arguments. `environment` and `dependencies` must outlive the calls.
template <class CallType, class... Dependencies>
void RegisterCall(const LoopEnvironment& environment, Method method, GrpcMethods& methods,
                  Dependencies*... dependencies) {
  methods[etcd::GetMethodInfo(method).path] = [&environment, method,
                                               dependencies...](const GrpcCallArgs& args) {
    return std::make_unique<CallType>(environment, method, args, dependencies...);
  };
}

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CORE_CALL_CALL_H_
