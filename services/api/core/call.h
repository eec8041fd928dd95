// One unary etcd call from its arrival to its answer, and the conventions that all of them follow:
// admission, deadlines, response headers and metadata.
// And who may make it: while authentication is on, a read runs when its client may do what Needs
// says, and a write says who asks, so that the state machine can check it (kv/auth/access.h).
//
// A client that goes away, or a deadline that passes, ends a read at its next step; a write goes
// on, and its answer is thrown away.
//
// Thread-safety: one thread at a time; the node's answers and the pools for ranges hand it on.
#ifndef SYNOD_SERVICES_API_CORE_CALL_H_
#define SYNOD_SERVICES_API_CORE_CALL_H_

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/base/fair_pool.h"
#include "common/base/memory_budget.h"
#include "common/base/steady_wait.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/server_call.h"
#include "common/grpc/service.h"
#include "etcd/header.pb.h"
#include "services/api/auth/revocation_monitor.h"
#include "services/api/auth/tokens.h"
#include "services/api/backend.h"
#include "services/api/client_server.h"
#include "services/api/core/admitted_call.h"
#include "services/api/core/call_observer.h"
#include "services/api/core/large_reads.h"
#include "services/api/core/read_gate.h"
#include "services/api/core/startup_gate.h"
#include "services/api/core/write_scheduler.h"
#include "services/kv/auth/access.h"

namespace synod::api {

// What the calls of one server share; outlives them.
struct CallEnvironment {
  // The backend outlives it.
  CallEnvironment(ClientServerOptions server_options, Backend* node_backend);

  // The client's name by its certificate, when such names count.
  std::string CertificateName(const GrpcCallArgs& start) const;

  Backend* const backend;
  const ClientServerOptions options;

  // Of the backend's status; they never change.
  ClusterId cluster;
  NodeId self;
  std::string name;

  StartupGate startup;

  // Each may use those before it.
  MemoryBudget requests;
  MemoryBudget responses;
  MemoryBudget streams;            // One unit for each long-lived call.
  MemoryBudget anonymous_streams;  // Replaces `streams` for callers that failed to authenticate.
  MemoryBudget backups;            // One unit for each backup that is being made or sent.
  LargeReads large_reads;
  FairPool range_reads;
  FairPool full_scans;  // of the whole store
  WriteScheduler writes;
  FairPool passwords;

  const SystemClock clock;
  const std::shared_ptr<const TokenProvider> tokens;
};

// What every response of etcd's begins with.
void FillHeader(const CallEnvironment& environment, kv::Revision revision,
                etcdserverpb::ResponseHeader* header);

class WatchService;

// What those of one of its event loops share.
struct LoopEnvironment {
  CallEnvironment& server;
  ReadGate& gate;
  WatchService& watches;
  RevocationMonitor& revocations;
};

class Call : public AdmittedCall {
 public:
  Call(const LoopEnvironment& environment, Method method, const GrpcCallArgs& start);
  ~Call() override;

 protected:
  // The request is there. Ends in Complete or Fail, now or later.
  virtual void Begin() = 0;
  // The client went away, or the server stops, after Begin.
  virtual void OnAbandon() {}

  Backend& backend() { return *environment_.backend; }
  const ClientServerOptions& options() const { return environment_.options; }
  bool starting() const { return !environment_.startup.is_open(); }

  // Reads the request's metadata. Not OK: complete the call with it.
  //   client-api-version    must be UTF-8; nothing else is made of it
  //   hasleader: true       refuse at once when no leader is known
  //   synod-min-revision    see BeginRead
  //   synod-request-id      the client's name for a write, which goes into the log with it
  absl::Status ParseMetadata();

  // kWhole: of the whole store, one at a time. kLarge: what a point or a range turns into when its
  // answer is large, when there is no memory for it yet, or when it takes long.
  enum class ReadKind : uint8_t { kNone, kPoint, kRange, kLarge, kFullScan };

  // Runs Read with a view: the newest one, or, when `linearizable`, one that shows every write
  // acknowledged before now. Waits likewise when the view is older than the client's
  // synod-min-revision. Completes the call itself when there is no such view. A range waits for a
  // thread in any case, so that few run at once however many are asked for.
  //
  // This is also how a call begins that must know whether its client may make it, and reads
  // nothing.
  void BeginRead(bool linearizable, ReadKind kind = ReadKind::kPoint);
  virtual void Read(const kv::ReadView& view);
  // What the client needs for Read; a call that does not say it is the administrator's.
  virtual kv::RequiredAccess RequiredAccess() const {
    return kv::RequiredAccessFor(kv::AdminAction());
  }

  // Whether the client still has what it needs. If not, the call is completed, or begins again with
  // a newer view. For those who go on without Read.
  bool AuthorizeRead(const kv::ReadView& view);

  // How large an answer Read may build, and whether it must end: it asks while it walks.
  size_t max_response_bytes() const;
  bool IsReadCancelled() const;

  // Completes the call with the error of a read, or reads again as kLarge.
  void FailRead(kv::Error error);

  // Takes memory for an answer until the client has it; a large read waits for that. When there is
  // none, let go of the answer and call LoseAnswer.
  bool ReserveResponseMemory(size_t bytes);
  void OnResponseDropped();

  // Sends a part of the answer, of framed messages, for which KeepAnswer was called. When the
  // client has taken it the memory is given back, and OnPartSent runs on the event loop; or Fail,
  // when the client has gone away.
  void SendChunk(std::string messages);
  virtual void OnChunkSent();

  // Runs work that takes a password's time, or completes the call when too much of it waits. Tokens
  // are the server's.
  void SchedulePasswordHash(const ClientId& share, std::function<void()> work);
  const TokenProvider& tokens() const { return *environment_.tokens; }

  // Runs Written once the request is applied here, or completes the call with the reason why not. A
  // request that an alarm blocks is rejected without being proposed. A request may have
  // to wait for its client's turn (write_scheduler.h).
  void Propose(kv::Request request);
  virtual void OnApplied(kv::Result result);
  // Proposes without a look at the alarms: from any thread, for one who has passed them before.
  void ScheduleProposal(kv::Request request);

  // When the node must have answered: after the server's timeout, or before the client loses
  // patience.
  absl::Duration Deadline() const { return deadline_; }

  // What the call has waited for others does not count: the node's own work has its whole time
  // again.
  void ResetDeadline();
  // Like BeginAnew(), for cleanup after the client. Its deadline and its permissions, which may
  // have been revoked, no longer apply.
  void DetachFromClient();

  // What the client is told.
  absl::Status FailureToStatus(group::Failure failure) const;

  void FillHeader(kv::Revision revision, etcdserverpb::ResponseHeader* header) const {
    api::FillHeader(environment_, revision, header);
  }

  // Answer the client; the call must not be touched afterwards.
  void Complete(kv::Revision revision);
  virtual void Fail(const absl::Status& status) { SendResponse(status, std::string()); }

 private:
  virtual google::protobuf::Message& request_message() = 0;
  // Framed; the response is empty afterwards.
  virtual std::string TakeResponse() = 0;

  void OnAdmitted() final { response_memory_.Reassign(client()); }
  void Reject(const absl::Status& status) final { Fail(status); }
  void OnMessage(absl::string_view bytes) final;
  bool AwaitsWholeRequest() const final { return true; }
  void OnHalfClose() final;
  void OnCancel() final;
  void OnAllSent() final;
  bool AllowsSlowReader() const final { return response_memory_.taken() == 0; }
  void ReadLatest();
  // Authorizes again after a linearizable read. Without a quorum, the local denial stands.
  void RecheckAfterRead(const absl::Status& denial);
  // Why there is no use in proposing the request now. Finds out who asks when that matters.
  absl::Status PrecheckWrite(const kv::Request& request);
  // Completes a write with a request ID under the NOSPACE alarm, without using the log: with its
  // stored result if it has executed, or else with the alarm's error. The view must be current.
  void ReplayWithoutSpace(kv::Request request);
  void ProposeNow(kv::Request request, group::ProposeDone done);
  void OnProposeOutcome(group::ProposeOutcome outcome);
  void SendResponse(const absl::Status& status, std::string message, HeaderList trailers = {});
  void PostRead();
  void ReleaseResponseMemory();
  // Whether the client went away, or was to be answered by now. As in etcd the server's own timeout
  // does not count for a read that has begun: the node has done its part.
  bool IsAbandoned() const;
  // Of a point or a range.
  bool small_read() const {
    return read_kind_ == ReadKind::kPoint || read_kind_ == ReadKind::kRange;
  }

  CallEnvironment& environment_;
  ReadGate& gate_;
  const Method method_;
  absl::Duration client_deadline_;
  absl::Duration started_;  // when the request was there, or BeginAnew was called
  absl::Duration deadline_;
  ReadKind read_kind_ = ReadKind::kNone;
  bool caught_up_ = false;  // the view shows every write acknowledged before the call
  absl::Duration read_started_;
  kv::Revision min_revision_ = 0;
  kv::CommandHeader header_;
  MemoryShare response_memory_{&environment_.responses, client()};
  bool sending_chunk_ = false;
  bool has_written_ = false;  // A proposal of this call has been applied.
  bool parsed_ = false;
  bool begun_ = false;
};

// A call with its messages; `Base` is a Call.
template <class RequestMessage, class ResponseMessage, class Base = Call>
class UnaryCall : public Base {
 public:
  using Base::Base;

 protected:
  // Answers with what has been put into the response, and a header.
  void Reply(kv::Revision revision) {
    this->FillHeader(revision, response_.mutable_header());
    if (this->ReserveResponseMemory(encoded_.size() + response_.ByteSizeLong())) {
      return this->Complete(revision);
    }
    DropResponse();
    this->OnResponseDropped();
  }
  // Clearing them would keep their memory.
  void DropResponse() {
    ResponseMessage().Swap(&response_);
    std::string(kGrpcPrefixBytes, '\0').swap(encoded_);
  }

  RequestMessage request_;
  ResponseMessage response_;
  // Of the response what is encoded at once: it is sent before the rest (GrpcFrame).
  std::string encoded_ = std::string(kGrpcPrefixBytes, '\0');

 private:
  google::protobuf::Message& request_message() final { return request_; }
  std::string TakeResponse() final {
    ResponseMessage response;
    response.Swap(&response_);
    return GrpcFrame(response, std::move(encoded_));
  }
};

// Answers the method by calls of that type. The environment outlives them.
template <class CallType>
void Serve(const LoopEnvironment& environment, Method method, GrpcMethods& methods) {
  methods[etcd::InfoOf(method).path] = [&environment, method](const GrpcCallArgs& start) {
    return std::make_unique<CallType>(environment, method, start);
  };
}

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CORE_CALL_H_
