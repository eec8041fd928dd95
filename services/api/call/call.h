// Base class for the etcd RPCs ("calls") that have a single request message. This class receives
// the request, sends the response, and coordinates the following components:
//
//   AdmittedCall     Admits the call before its request is read.
//   Authorizer       Identifies the client and checks permissions.
//   CallDeadline     Combines the client's deadline with the server's request timeout.
//   ScheduledRead    Chooses the thread and the limits for a read.
//   WriteSubmitter   Checks, queues and proposes writes.
//
// A subclass validates the request in Begin() and then starts one of these steps:
//
//   BeginRead()            Authorizes the client and continues in Read().
//   Propose()              Continues in OnApplied(). The state machine authorizes the client.
//   BeginAuthorization()   Authorizes the client and continues in OnAuthorized().
//
// If the client disconnects or the deadline expires, a read stops as soon as possible. A write runs
// to completion, and its response is discarded.
//
// Thread safety: used by one thread at a time. A call is handed off between the event loop, the
// backend's completion pool and the read pools.
#ifndef SYNOD_SERVICES_API_CALL_CALL_H_
#define SYNOD_SERVICES_API_CALL_CALL_H_

#include <cstddef>
#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/grpc/server_call.h"
#include "common/limits/memory_budget.h"
#include "etcd/header.pb.h"
#include "services/api/call/admitted_call.h"
#include "services/api/call/call_deadline.h"
#include "services/api/call/scheduled_read.h"
#include "services/api/call/write_submitter.h"
#include "services/api/core/environment.h"
#include "services/cluster/interface/backend.h"
#include "services/kv/auth/access.h"

namespace synod::api {

class Call : public AdmittedCall, private WriteSubmitter::Owner {
 public:
  // `environment` must outlive the call.
  Call(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args);
  ~Call() override;

 protected:
  // Runs when the request has been received. Must eventually invoke Complete() or Fail().
  virtual void Begin() = 0;
  // Runs if the client disconnects or the server stops. Never runs before Begin().
  virtual void OnAbandon() {}

  cluster::Backend& backend() { return *environment().backend; }
  const ClientServerOptions& options() const { return environment().options; }

  // Parses the request metadata. On error, pass the returned status to Fail().
  //   client-api-version    Must be valid UTF-8, but its value is ignored.
  //   hasleader: true       Fails the call immediately if no leader is known.
  //   synod-min-revision    See BeginRead().
  //   synod-request-id      Client-chosen ID for deduplicating a write. Stored in the log entry.
  //   synod-session         Like synod-request-id, but assigned by a balancer.
  absl::Status ParseMetadata();

  // --- Authorization ---

  // Returns the permissions that the client needs for Read() or OnAuthorized(). The default is
  // administrator access.
  virtual kv::RequiredAccess RequiredAccess() const {
    return kv::RequiredAccessFor(kv::AdminAction());
  }

  // Runs OnAuthorized() if the client has RequiredAccess(), and fails the call otherwise. The check
  // uses the same view of the store that BeginRead() would use. That view may be stale unless
  // `linearizable` is true. Pass true if the call makes a change and the state machine does not
  // check the permissions again.
  void BeginAuthorization(bool linearizable);
  virtual void OnAuthorized();

  // Returns whether `view` grants RequiredAccess() to the client. If not, this method either fails
  // the call or restarts the current step with a newer view. Intended for subclasses that send data
  // outside of Read().
  bool CheckAccess(const kv::ReadView& view);

  // --- Reads ---

  // Runs Read() on the latest view of the store, provided that the client has RequiredAccess(). If
  // `linearizable` is true, or if the view is older than the client's synod-min-revision, the call
  // first waits until the view reflects all acknowledged writes. The call fails if no suitable view
  // is available. Read() runs again if the read is restarted as a large read (see
  // scheduled_read.h).
  void BeginRead(bool linearizable, ReadKind kind = ReadKind::kPoint);
  virtual void Read(const kv::ReadView& view);

  // Read() must keep its response within max_response_bytes() and must poll IsReadCancelled() while
  // it iterates.
  size_t max_response_bytes() const { return read_.max_response_bytes(); }
  bool IsReadCancelled() const { return read_.IsCancelled(); }

  // Fails the call with `error`. If the read merely exceeded the limits for a small read, restarts
  // it as a large read instead.
  void FailRead(kv::Error error);

  // --- Writes ---

  // Both methods propose `request`. OnApplied() runs once the request has been applied locally. If
  // an error occurs, the call fails. See WriteSubmitter::Submit() and SubmitFollowUp().
  void Propose(kv::Request request) { write_submitter_.Submit(std::move(request)); }
  void ProposeFollowUp(kv::Request request) { write_submitter_.SubmitFollowUp(std::move(request)); }
  void OnApplied(kv::Result result) override;

  // By default, the call's session applies to its first write. See
  // WriteSubmitter::ExchangeSession().
  std::optional<kv::SessionWrite> ExchangeSession(std::optional<kv::SessionWrite> session) {
    return write_submitter_.ExchangeSession(session);
  }

  // --- Deadlines ---

  // Returns the deadline for backend operations.
  absl::Duration Deadline() const { return deadline_.value(); }
  // Like Deadline(), but ignores the server's request timeout.
  absl::Duration ClientDeadline() const { return deadline_.client_deadline(); }
  // Restarts the server's request timeout, so that time spent waiting for clients does not count
  // against it. Also marks the current read as finished.
  void ResetDeadline();
  // Allows the call to do cleanup work on the client's behalf, such as withdrawing a lock request.
  // Implies ResetDeadline(). From then on, the client's deadline is ignored. Writes also skip
  // permission checks, because the client's permissions may have been revoked.
  void DetachFromClient();

  // Converts `failure` to the status that is returned to the client.
  absl::Status FailureToStatus(group::Failure failure) const {
    return deadline_.FailureToStatus(failure);
  }

  // --- Tracing ---

  // Returns the progress of the call as if the call finished now.
  RequestProgress Progress();
  // Returns the key that identifies the request in the slow-request log, if there is one.
  virtual absl::string_view LoggedKey() const { return {}; }

  // --- Responses ---

  void FillHeader(kv::Revision revision, etcdserverpb::ResponseHeader* header) const {
    api::FillHeader(environment(), revision, header);
  }

  // Reserves memory for a response. The reservation lasts until the response has been sent. Large
  // reads block until memory is available. If this method returns false, discard the response and
  // invoke OnResponseDropped().
  bool ReserveResponseMemory(size_t bytes);
  void OnResponseDropped();

  // Sends `messages`, which already have gRPC framing, as one chunk of the response.
  // ReserveResponseMemory() must have been called first. Once the chunk has been sent, the memory
  // is released and OnChunkSent() runs on the event loop. If the client has disconnected, Fail()
  // runs instead.
  void SendChunk(std::string messages);
  virtual void OnChunkSent();

  // Complete() and Fail() send the response. The call must not be accessed afterward.
  void Complete(kv::Revision revision);
  void Fail(const absl::Status& status) override { SendResponse(status, std::string()); }

 private:
  virtual google::protobuf::Message& request_message() = 0;
  // Returns the response with gRPC framing, and clears the response message.
  virtual std::string TakeResponse() = 0;

  void OnAdmitted() final { response_memory_.Reassign(client()); }
  void Reject(const absl::Status& status) final { Fail(status); }
  void OnMessage(absl::string_view bytes) final;
  bool AwaitsWholeRequest() const final { return true; }
  void OnHalfClose() final;
  void OnCancel() final;
  void OnAllSent() final;
  bool AllowsSlowReader() const final { return response_memory_.charged_bytes() == 0; }

  // BeginRead() and BeginAuthorization() share these steps: wait until the view is recent enough,
  // switch to the thread that handles this kind of read, and authorize the client against the
  // latest view.
  void AwaitView(bool linearizable, ReadKind kind);
  void DispatchRead();
  void RunWithLatestView();
  // Performs a linearizable read and then repeats the permission check. If no quorum is available,
  // the call fails with `denial`.
  void ReauthorizeAfterLinearizableRead(const absl::Status& denial);
  void SendResponse(const absl::Status& status, std::string message, HeaderList trailers = {});
  void RecordLatency(const absl::Status& status, size_t response_bytes);
  void ReleaseResponseMemory();

  CallDeadline deadline_;
  ScheduledRead read_;
  WriteSubmitter write_submitter_;
  MemoryShare response_memory_;
  kv::Revision min_revision_ = 0;
  uint64_t read_round_ = 0;      // See RequestProgress.
  bool authorize_only_ = false;  // Continue in OnAuthorized() instead of Read().
  bool authorized_ = false;      // OnAuthorized() has been called.
  bool awaited_linearizable_read_ = false;
  bool sending_chunk_ = false;
  bool request_received_ = false;
  bool begin_called_ = false;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_CALL_H_
