#include "services/api/locks/lock_services.h"

#include <algorithm>
#include <cstdint>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <type_traits>
#include <utility>
#include <variant>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/cord.h"
#include "absl/strings/escaping.h"
#include "absl/strings/numbers.h"
#include "common/base/check.h"
#include "common/base/random.h"
#include "common/etcd/metadata.h"
#include "common/etcd/queue_entry.h"
#include "common/grpc/outcome.h"
#include "common/limits/request_size.h"
#include "etcd/election.pb.h"
#include "etcd/lock.pb.h"
#include "etcd/mvcc.pb.h"
#include "etcd/watch.pb.h"
#include "services/api/call/call.h"
#include "services/api/call/shard_waits.h"
#include "services/api/locks/candidates.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/etcd_codec.h"
#include "services/api/wire/placement_error.h"
#include "services/store/kv/command/validate.h"
#include "services/store/kv/model/types.h"
#include "services/store/watch/watcher.h"

namespace synod::api {
namespace {

kv::Placement LocateKeys(const kv::ReadView& view, kv::KeyRange keys, kv::Revision revision = 0) {
  return view.shard_state() == nullptr ? kv::Placement()
                                       : kv::Locate(*view.shard_state(), keys, revision);
}

// Returns whether this shard has frozen the keys or is their previous owner.
bool HasFinalRevision(const kv::Placement& placement) {
  return placement.max_revision != std::numeric_limits<kv::Revision>::max();
}

// Base class for calls to etcd's Lock and Election services. To wait for other clients, a call
// registers a watcher instead of blocking a thread. The server's request timeout does not apply to
// the wait.
//
// Thread safety: same as Call. OnChanged() runs on the event loop. So does OnAbandon(), which is
// called if the client disconnects or the server stops.
class WaitingCall : public Call {
 public:
  // `watch_service` must outlive the call.
  WaitingCall(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args,
              WatchService* watch_service)
      : Call(environment, method, args), watch_service_(*watch_service) {}

 protected:
  // Waits for an event that matches any of the requests, then calls OnChanged() with the events
  // (see ChangeWaitRegistry::Callback). Calls Fail() instead if the client disconnects, the server
  // stops, or the node loses contact with the cluster. May be called from any thread.
  void AwaitChange(std::vector<watch::WatchRequest> watch_requests);
  virtual void OnChanged(const std::string& events);

  // Reports `candidates` to the MoveConflictDetector, now and for as long as the client is waiting.
  // The client must be authorized to read them.
  void TrackMoveConflicts(const CandidateRange& candidates);

  // etcd implements Lock and Election on top of an internal client that drops status codes. As a
  // result, etcd reports rejected requests as UNKNOWN. For compatibility, this method also uses
  // UNKNOWN, except for transient and internal errors, and for those that concern shards.
  void Fail(const absl::Status& status) override;

  void OnAbandon() override;

 private:
  WatchService& watch_service_;
  std::optional<uint64_t> wait_id_;  // ID of the pending wait. Accessed only on the event loop.
  std::optional<MoveConflictDetector::Source> conflict_source_;
};

void WaitingCall::AwaitChange(std::vector<watch::WatchRequest> watch_requests) {
  PostToLoop([this, any_of = std::move(watch_requests)]() mutable {
    if (cancelled()) return Fail(ToStatus(kv::Error::kCancelled));
    ReleaseUploadTurn();  // The wait has no time limit.
    auto on_change = [this](const absl::Status& status, std::string events) {
      PostToLoop([this, status, events = std::move(events)] {
        wait_id_.reset();
        ResetDeadline();
        if (absl::IsResourceExhausted(status)) RecordLimit(Limit::kWatchMemory);
        if (!status.ok()) return Fail(status);
        OnChanged(events);
      });
    };
    wait_id_ = watch_service_.AwaitChange({client(), std::move(any_of)}, std::move(on_change));
  });
}

void WaitingCall::TrackMoveConflicts(const CandidateRange& candidates) {
  if (conflict_source_.has_value()) return;
  const auto report = [this, candidates, caller = DescribeCaller()](const auto& scan) {
    if (!cancelled()) scan->Record(caller, {candidates.keys()});
  };
  conflict_source_.emplace(&environment().move_conflict_detector, report);
  DetectMoveConflicts(candidates.keys());
}

void WaitingCall::OnChanged(const std::string&) {
  SYNOD_CHECK(false) << "a call that uses AwaitChange() must override OnChanged()";
}

void WaitingCall::Fail(const absl::Status& status) {  // Like etcd, maps most errors to UNKNOWN.
  if (IsPlacementError(status)) return Call::Fail(status);
  switch (status.code()) {
    case absl::StatusCode::kUnavailable:
    case absl::StatusCode::kCancelled:
    case absl::StatusCode::kResourceExhausted:
    case absl::StatusCode::kDataLoss:
    case absl::StatusCode::kInternal:
      return Call::Fail(status);
    default:
      break;
  }
  absl::Status unknown = absl::UnknownError(status.message());
  unknown.SetPayload(rpc::kOutcomePayload, absl::Cord(rpc::FormatOutcome(rpc::OutcomeOf(status))));
  Call::Fail(unknown);
}

void WaitingCall::OnAbandon() {
  if (wait_id_.has_value()) watch_service_.CancelWait(*wait_id_);
}

// Base class for Lock and Campaign calls. A call joins the queue of candidates for a lock or an
// election and responds when it reaches the front of the queue.
//
// Invariants:
//   1. The call succeeds only if its key exists and is the oldest in the queue. Both conditions
//      are checked at a single revision, which is read after the wait has ended.
//   2. If the call fails or its client disconnects, its key is deleted, because an orphaned key
//      would block the other candidates. If the cluster is unreachable, the key is deleted when its
//      lease expires.
//   3. As an exception, a key is never deleted if another call with the same lease may be using it.
//      There are two such cases: a later call has overwritten the key, or the key was created by an
//      earlier call and is now first in the queue.
//   4. A call that belongs to a session comes from a balancer, which continues the call on another
//      member if this member fails. The key therefore keeps its place in the queue unless the
//      client itself ends the call. The next attempt overwrites the key, and the session prevents
//      a delayed earlier attempt from writing it again. If no other attempt follows, the key is
//      deleted after a grace period. This member may not survive to do that, so it also reports the
//      key to the balancer (see common/etcd/queue_entry.h).
//   5. If the queue moves to another shard, the call ends with a redirect. The key keeps its place
//      for the same grace period, so that the call can be repeated at the new owner.
//
// Thread safety: same as the base class, WaitingCall.
class CandidateCall : public WaitingCall {
 public:
  using WaitingCall::WaitingCall;

 protected:
  // Joins the queue for `name`. As in etcd, calls with the same name and lease share a key. If
  // `lease` is 0, the call creates a lease with a TTL of 60 seconds. If `value` is set, it is
  // written to the key whether or not the key already exists. If `value` is unset, a new key gets
  // an empty value and an existing key keeps its value. Eventually calls OnGranted() or Fail().
  void Enqueue(const std::string& name, int64_t lease, std::optional<std::string> value);

  // Called when the candidate is first in the queue. `revision` is the store revision at which the
  // queue was checked.
  virtual void OnGranted(kv::Revision revision) = 0;
  // Returns the error to report if the key is deleted during the wait, which typically means that
  // its lease expired.
  virtual absl::Status SessionExpiredError() const = 0;

  // create_revision() is the key's creation revision. enqueue_revision() is the store revision
  // after this call wrote the key.
  const std::string& key() const { return key_; }
  int64_t lease() const { return lease_; }
  kv::Revision create_revision() const { return create_revision_; }
  kv::Revision enqueue_revision() const { return enqueue_revision_; }

  void Fail(const absl::Status& status) final;

 private:
  kv::TxnRequest BuildEnqueueTxn();  // Also attaches the session to the next write.
  void RequestLeaseFromRoot();
  void OnAuthorized() final;
  void OnApplied(kv::Result result) final;
  void ReportQueueEntry(int64_t version);  // Must run on the event loop.
  void Read(const kv::ReadView& view) final;
  kv::RequiredAccess RequiredAccess() const final { return candidates_->RequiredAccess(); }
  void OnChanged(const std::string& events) final;
  void WithdrawAfterGracePeriod(absl::Duration remaining);
  void Withdraw();
  // Waits until the key is no longer frozen, and then withdraws it from the shard that owns it.
  void WithdrawAfterMove();

  std::optional<CandidateRange> candidates_;
  std::optional<std::string> value_;
  std::string key_;
  int64_t lease_ = 0;
  std::optional<kv::SessionWrite> session_;
  kv::Revision enqueue_revision_ = 0;
  kv::Revision create_revision_ = 0;     // 0 if this call has no key to delete.
  std::optional<absl::Status> failure_;  // Status to return after leaving the queue.
  int withdraw_attempts_ = 0;
};

// TTL of the lease that is granted if the client does not provide one. The value comes from etcd's
// client/v3/concurrency/session.go.
constexpr int64_t kDefaultSessionTtlSeconds = 60;

// The transaction that creates a candidate's key has three copies of the key and one of the value
// in etcd, and up to twice as many here. The key is the name plus a slash and the lease ID.
constexpr size_t kLeaseSuffixBytes = 18;

// A candidate withdraws from the queue by deleting its key. If the deletion fails, for example
// because the cluster has no leader, the candidate retries. By the last attempt, the key's lease
// has usually expired anyway.
constexpr int kMaxWithdrawAttempts = 60;
constexpr absl::Duration kWithdrawRetryInterval = absl::Seconds(1);
constexpr absl::Duration kFreezePollInterval = absl::Milliseconds(100);

// How long a candidate keeps its place after a balancer has abandoned the attempt. By default, a
// balancer stops retrying after 15 seconds.
constexpr absl::Duration kResumeGracePeriod = absl::Seconds(20);

watch::WatchRequest WatchForDeletion(std::string key, kv::Revision start_revision) {
  return {.key = std::move(key), .start_revision = start_revision, .include_puts = false};
}

void CandidateCall::Enqueue(const std::string& name, int64_t lease,
                            std::optional<std::string> value) {
  candidates_.emplace(name);
  if (HasMetadata(etcd::kRequestIdKey)) {
    return Fail(absl::InvalidArgumentError(
        "synod: Lock and Campaign do not support synod-request-id; retry with the same lease"));
  }
  value_ = std::move(value);
  lease_ = lease;
  const size_t value_bytes = value_.has_value() ? value_->size() : 0;
  const size_t key_bytes = name.size() + kLeaseSuffixBytes;
  if (3 * key_bytes + value_bytes > options().max_request_bytes ||
      6 * key_bytes + 2 * value_bytes > size_t{kRequestBytesLimit}) {
    RecordLimit(Limit::kRequestSize);
    return Fail(ToStatus(errors::kRequestTooLarge));
  }
  session_ =
      writer().ExchangeSession(std::nullopt);  // The session applies to the key, not to the lease.
  if (lease_ != 0) {
    if (Metadata(etcd::kAlreadyQueuedKey).empty()) return writer().Submit(BuildEnqueueTxn());
    return reader().Authorize(/*linearizable=*/true);  // Confirms that there is a quorum.
  }
  if (!absl::SimpleAtoi(Metadata(etcd::kLockLeaseKey), &lease_) || lease_ <= 0) {
    lease_ = static_cast<int64_t>(RandomNumber() >> 1 | 1);  // A random positive lease ID.
  }
  if (!is_in_root()) return RequestLeaseFromRoot();
  writer().Submit(kv::LeaseGrantRequest{
      lease_, std::max(kDefaultSessionTtlSeconds, options().min_lease_ttl_seconds)});
}

void CandidateCall::RequestLeaseFromRoot() {
  shardpb::Request request;
  request.mutable_grant_lease()->set_lease(lease_);
  request.mutable_grant_lease()->set_ttl_seconds(kDefaultSessionTtlSeconds);
  request.mutable_grant_lease()->set_user(authorizer().admitted_principal().user);
  const auto done = [this](const absl::StatusOr<shardpb::Response>& response) {
    if (!response.ok())
      return Fail(ShardWaitError(*this, response.status(), ChangeState::kNotCommitted));
    reader().Authorize(/*linearizable=*/!Metadata(etcd::kAlreadyQueuedKey).empty());
  };
  backend().sharding()->Call(etcd::kRootShard, std::move(request), BeginRootWait(),
                             OnLoopOf(*this, done));
}

void CandidateCall::OnAuthorized() {
  ResetDeadline();
  writer().Submit(BuildEnqueueTxn());
}

kv::TxnRequest CandidateCall::BuildEnqueueTxn() {
  key_ = candidates_->KeyForLease(lease_);
  writer().ExchangeSession(session_);
  const bool has_value = value_.has_value();
  kv::PutRequest put{.key = key_, .value = std::move(value_).value_or(""), .lease = lease_};
  value_.reset();
  kv::TxnRequest txn = TxnIfCreatedAt(0, key_, put);
  txn.failure.emplace_back(kv::RangeRequest{.key = key_, .keys_only = true});
  // If the key already exists, overwrite it. An earlier Lock or Campaign call may still be using
  // the key. If that call withdraws, the new mod revision prevents it from deleting the key.
  put.ignore_value = !has_value;
  txn.failure.emplace_back(std::move(put));
  if (is_sharded()) {
    // This range never runs, but it makes the transaction fail unless one shard has the whole
    // queue.
    kv::TxnRequest whole_queue;
    whole_queue.failure.emplace_back(
        kv::RangeRequest{.key = candidates_->begin, .range_end = candidates_->end});
    txn.success.emplace_back(std::move(whole_queue));
  }
  return txn;
}

void CandidateCall::OnApplied(kv::Result result) {
  if (failure_.has_value()) return WaitingCall::Fail(*failure_);
  if (std::holds_alternative<kv::LeaseGrantResponse>(result.response)) {
    return writer().SubmitFollowUp(BuildEnqueueTxn());
  }
  // Every attempt has its own sequence number, so a stored result belongs to some other write.
  if (result.is_duplicate) return Fail(ToStatus(kv::Error::kRequestIdInUse));
  const auto& txn = std::get<kv::TxnResponse>(result.response);
  enqueue_revision_ = result.revision;
  create_revision_ = enqueue_revision_;
  int64_t version = 1;
  if (!txn.succeeded) {
    const kv::KeyValue& previous = std::get<kv::RangeResponse>(txn.responses[0]).kvs.at(0);
    create_revision_ = previous.create_revision;
    version = previous.version + 1;
  }
  PostToLoop([this, version] {
    ReportQueueEntry(version);
    // This node has already applied the transaction, so a serializable read is sufficient.
    reader().Start(/*linearizable=*/false, ReadKind::kRange);
  });
}

void CandidateCall::ReportQueueEntry(int64_t version) {
  if (!session_ || !wants_messages() || key_.size() > etcd::kMaxQueueEntryKeyBytes) return;
  mvccpb::KeyValue entry;
  entry.set_key(key_);
  entry.set_create_revision(create_revision_);
  entry.set_mod_revision(enqueue_revision_);
  entry.set_version(version);
  HeaderList metadata;
  metadata.Add(etcd::kQueueEntryKey, absl::Base64Escape(entry.SerializeAsString()),
               /*never_index=*/true);
  SendHeaders(metadata);
}

void CandidateCall::OnChanged(const std::string&) {
  reader().Start(/*linearizable=*/true, ReadKind::kRange);
}

void CandidateCall::Read(const kv::ReadView& view) {
  TrackMoveConflicts(*candidates_);
  // The queue was frozen during this call, so its frozen state is recent enough. Candidates thus
  // keep waiting through a move that is aborted.
  const kv::Placement placement = LocateKeys(view, candidates_->keys());
  const bool is_frozen_here =
      placement.kind == kv::Placement::Kind::kFrozen && HasFinalRevision(placement);
  if (!placement.is_local() && !is_frozen_here) return Fail(PlacementError(placement));
  auto position = FindQueuePosition(
      view, *candidates_, {.key = key_, .create_revision = create_revision_}, reader().limits());
  if (position.error != kv::Error::kNone) return reader().FailOrRestart(position.error);
  if (!position.response.own_key_exists) {
    create_revision_ = 0;
    return Fail(SessionExpiredError());
  }
  const std::optional<kv::KeyValue>& predecessor = position.response.predecessor;
  if (cancelled()) return Fail(ToStatus(kv::Error::kCancelled));
  if (!predecessor.has_value()) return OnGranted(std::min(view.revision(), placement.max_revision));
  const kv::Revision watch_start_revision = view.revision() + 1;
  AwaitChange({WatchForDeletion(key_, watch_start_revision),
               WatchForDeletion(predecessor->key, watch_start_revision)});
}

void CandidateCall::Fail(const absl::Status& status) {
  if (session_ && key_.empty() && absl::IsFailedPrecondition(status)) {
    return writer().SubmitFollowUp(
        BuildEnqueueTxn());  // An earlier attempt has already granted the lease.
  }
  if (create_revision_ == 0) return WaitingCall::Fail(status);
  if (!failure_.has_value()) {
    failure_ = status;
    const bool may_be_retried =
        session_ && (cancelled() ? !cancelled_explicitly()
                                 : rpc::OutcomeOf(status).fault != rpc::Fault::kClient);
    if (!may_be_retried && (cancelled() || !RedirectOf(status))) return Withdraw();
    return PostToLoop([this] {
      AbortWithStatus(*failure_);
      WithdrawAfterGracePeriod(kResumeGracePeriod);
    });
  }
  if (RedirectOf(status)) {
    return PostToLoop([this] {
      AbortWithStatus(*failure_);
      WithdrawAfterMove();
    });
  }
  // The withdrawal failed. Retry only if the client is no longer waiting for a response.
  const bool is_server_stopping = rpc::OutcomeOf(status).reason == rpc::Reason::kStopping;
  if (is_server_stopping || !cancelled()) return WaitingCall::Fail(*failure_);
  ++withdraw_attempts_;
  if (withdraw_attempts_ >= kMaxWithdrawAttempts) return WaitingCall::Fail(*failure_);
  PostToLoop([this] { loop().AddTimer(kWithdrawRetryInterval, [this] { Withdraw(); }); });
}

void CandidateCall::WithdrawAfterGracePeriod(absl::Duration remaining) {
  if (environment().stopping) return WaitingCall::Fail(*failure_);
  if (remaining <= absl::ZeroDuration()) return Withdraw();
  loop().AddTimer(kWithdrawRetryInterval, [this, remaining] {
    WithdrawAfterGracePeriod(remaining - kWithdrawRetryInterval);
  });
}

void CandidateCall::Withdraw() {
  DetachFromClient();
  writer().SubmitFollowUp(TxnToWithdraw(
      {.key = key_, .create_revision = create_revision_, .mod_revision = enqueue_revision_}));
}

void CandidateCall::WithdrawAfterMove() {
  if (environment().stopping) return WaitingCall::Fail(*failure_);
  const kv::Placement placement = LocateKeys(*backend().View(), {key_, ""});
  if (placement.is_local()) return Withdraw();
  if (placement.kind == kv::Placement::Kind::kFrozen) {
    loop().AddTimer(kFreezePollInterval, [this] { WithdrawAfterMove(); });
    return;
  }
  ResetDeadline();
  shardpb::Request request;
  request.mutable_withdraw()->set_key(key_);
  request.mutable_withdraw()->set_create_revision(create_revision_);
  request.mutable_withdraw()->set_mod_revision(enqueue_revision_);
  const auto done = [this](const absl::StatusOr<shardpb::Response>& response) {
    if (!response.ok()) return Fail(ShardWaitError(*this, response.status(), ChangeState::kNone));
    WaitingCall::Fail(*failure_);
  };
  backend().sharding()->Call(etcd::kRootShard, std::move(request), deadline().value(),
                             OnLoopOf(*this, done));
}

class LockCall final
    : public UnaryCall<v3lockpb::LockRequest, v3lockpb::LockResponse, CandidateCall> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override { Enqueue(request_.name(), request_.lease(), std::nullopt); }
  void OnGranted(kv::Revision revision) override {
    response_.set_key(key());
    Reply(revision);
  }
  absl::Status SessionExpiredError() const override {
    return absl::UnknownError("mutex: session is expired");
  }
};

class UnlockCall final
    : public UnaryCall<v3lockpb::UnlockRequest, v3lockpb::UnlockResponse, WaitingCall> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override {
    kv::DeleteRangeRequest unlock{.key = request_.key()};
    if (const kv::Error error = kv::Validate(unlock); error != kv::Error::kNone) {
      return Fail(ToStatus(error));
    }
    writer().Submit(std::move(unlock));
  }
  void OnApplied(kv::Result result) override { Reply(result.revision); }
};

absl::Status NotLeaderError() {
  return absl::UnknownError("election: not leader");
}

class CampaignCall final : public UnaryCall<v3electionpb::CampaignRequest,
                                            v3electionpb::CampaignResponse, CandidateCall> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override { Enqueue(request_.name(), request_.lease(), request_.value()); }
  void OnGranted(kv::Revision) override {
    v3electionpb::LeaderKey& leader = *response_.mutable_leader();
    leader.set_name(request_.name());
    leader.set_key(key());
    leader.set_rev(create_revision());
    leader.set_lease(lease());
    Reply(enqueue_revision());
  }
  // This differs from etcd, where Campaign succeeds even if the session has expired.
  absl::Status SessionExpiredError() const override { return NotLeaderError(); }
};

kv::Operation ToOperation(const v3electionpb::ProclaimRequest& request) {
  const v3electionpb::LeaderKey& leader = request.leader();
  return kv::PutRequest{.key = leader.key(),
                        .value = request.value(),
                        .lease = leader.lease(),
                        .ignore_lease = leader.lease() == 0};
}
kv::Operation ToOperation(const v3electionpb::ResignRequest& request) {
  return kv::DeleteRangeRequest{.key = request.leader().key()};
}

// Handles Proclaim and Resign. They modify the key of the election's leader only if its creation
// revision matches the revision in the request.
template <class Request, class Response>
class LeaderKeyCall final : public UnaryCall<Request, Response, WaitingCall> {
 public:
  using UnaryCall<Request, Response, WaitingCall>::UnaryCall;

 private:
  void Begin() override {
    const v3electionpb::LeaderKey& leader = this->request_.leader();
    if (!this->request_.has_leader()) {
      return this->Fail(absl::UnknownError("\"leader\" field must be provided"));
    }
    if (leader.key().empty()) return this->Fail(ToStatus(kv::Error::kEmptyKey));
    kv::TxnRequest txn = TxnIfCreatedAt(leader.rev(), leader.key(), ToOperation(this->request_));
    if (this->request_.ByteSizeLong() + leader.key().size() > this->options().max_request_bytes) {
      return this->Fail(ToStatus(errors::kRequestTooLarge));
    }
    this->writer().Submit(std::move(txn));
  }
  void OnApplied(kv::Result result) override {
    constexpr bool kRequiresLeadership = std::is_same_v<Request, v3electionpb::ProclaimRequest>;
    if (kRequiresLeadership && !std::get<kv::TxnResponse>(result.response).succeeded) {
      return this->Fail(NotLeaderError());
    }
    this->Reply(result.revision);
  }
};
using ProclaimCall = LeaderKeyCall<v3electionpb::ProclaimRequest, v3electionpb::ProclaimResponse>;
using ResignCall = LeaderKeyCall<v3electionpb::ResignRequest, v3electionpb::ResignResponse>;

class LeaderCall final
    : public UnaryCall<v3electionpb::LeaderRequest, v3electionpb::LeaderResponse, WaitingCall> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override { reader().Start(/*linearizable=*/true, ReadKind::kRange); }
  kv::RequiredAccess RequiredAccess() const override {
    return CandidateRange(request_.name()).RequiredAccess();
  }
  void Read(const kv::ReadView& view) override {
    const CandidateRange candidates(request_.name());
    DetectMoveConflicts(candidates.keys());
    const kv::Placement placement = LocateKeys(view, candidates.keys());
    if (!placement.is_local()) return Fail(PlacementError(placement));
    CandidateResult leader = FindHolder(view, candidates, reader().limits());
    if (leader.error != kv::Error::kNone) return reader().FailOrRestart(leader.error);
    if (!leader.response.has_value()) return Fail(absl::UnknownError("election: no leader"));
    ToProto(*std::move(leader.response), *response_.mutable_kv());
    Reply(view.revision());
  }
};

// Streams the leader's current value and each subsequent change. Changes are not queued for a slow
// client. Instead, the call remembers the next revision to send.
class ObserveCall final
    : public UnaryCall<v3electionpb::LeaderRequest, v3electionpb::LeaderResponse, WaitingCall> {
 public:
  using UnaryCall::UnaryCall;

 private:
  void Begin() override { reader().Start(/*linearizable=*/true, ReadKind::kRange); }
  kv::RequiredAccess RequiredAccess() const override {
    return CandidateRange(request_.name()).RequiredAccess();
  }

  void Read(const kv::ReadView& view) override {
    const CandidateRange candidates(request_.name());
    TrackMoveConflicts(candidates);
    kv::Revision revision = ResumeRevision(view);
    const kv::Placement placement = LocateKeys(view, candidates.keys(), revision);
    if (!placement.is_local()) return Redirect(placement, std::max(revision, next_revision_));
    if (revision == 0) revision = view.revision();
    CandidateResult leader = FindHolder(view, candidates, reader().limits(), revision);
    if (leader.error != kv::Error::kNone) return reader().FailOrRestart(leader.error);
    next_revision_ = revision + 1;
    leader_key_.clear();
    if (!leader.response.has_value()) return WatchLeader();
    leader_key_ = leader.response->key;
    mvccpb::KeyValue kv;
    ToProto(*std::move(leader.response), kv);
    std::string message = EncodeResponse(std::move(kv), revision);
    if (!ReserveResponseMemory(message.size())) return OnResponseDropped();
    SendChunk(std::move(message));
  }

  // A stream that a balancer has resumed starts where it left off, unless that revision has been
  // compacted. Returns 0 for the current revision.
  kv::Revision ResumeRevision(const kv::ReadView& view) const {
    kv::Revision revision = 0;
    const bool can_resume =
        next_revision_ == 0 && absl::SimpleAtoi(Metadata(etcd::kResumeRevisionKey), &revision) &&
        revision > 0 && revision >= view.compact_revision() && revision <= view.revision();
    return can_resume ? revision : 0;
  }

  // `position` is 0 if the stream starts at the current revision.
  void Redirect(const kv::Placement& placement, kv::Revision position) {
    if (position != 0 && HasFinalRevision(placement))
      position = std::max(position, placement.max_revision + 1);
    Fail(PlacementError(placement, position));
  }

  // Watches the leader's key. If there is no leader, waits for the first candidate.
  void WatchLeader() {
    if (!leader_key_.empty())
      return AwaitChange({{.key = leader_key_, .start_revision = next_revision_}});
    const CandidateRange candidates(request_.name());
    AwaitChange({{.key = candidates.begin,
                  .range_end = candidates.end,
                  .start_revision = next_revision_,
                  .include_deletes = false}});
  }

  void OnChanged(const std::string& events) override {
    if (!reader().CheckAccess(*backend().View())) return;
    etcdserverpb::WatchResponse changes;
    const bool has_events = changes.ParseFromString(events) && !changes.events().empty();
    must_reread_leader_ = !has_events;
    std::string messages;
    for (mvccpb::Event& event : *changes.mutable_events()) {
      must_reread_leader_ = event.type() == mvccpb::Event::DELETE;
      if (must_reread_leader_) break;
      const kv::Revision revision = event.kv().mod_revision();
      const bool is_new_leader = leader_key_.empty();
      if (is_new_leader) leader_key_ = event.kv().key();
      next_revision_ = revision + 1;
      messages += EncodeResponse(std::move(*event.mutable_kv()), revision);
      if (is_new_leader) break;  // The remaining events may belong to other candidates.
    }
    if (messages.empty()) return OnChunkSent();
    if (!ReserveResponseMemory(messages.size())) return FailWith(group::Failure::kOverloaded);
    SendChunk(std::move(messages));
  }

  std::string EncodeResponse(mvccpb::KeyValue kv, kv::Revision revision) {
    v3electionpb::LeaderResponse response;
    FillHeader(revision, response.mutable_header());
    *response.mutable_kv() = std::move(kv);
    return GrpcFrame(response);
  }

  void OnChunkSent() override {
    if (!std::exchange(must_reread_leader_, false)) return WatchLeader();
    reader().Start(/*linearizable=*/false, ReadKind::kRange);
  }

  std::string leader_key_;           // The leader's key. Empty if there is no leader.
  kv::Revision next_revision_ = 0;   // First revision that has not been sent to the client.
  bool must_reread_leader_ = false;  // Set if the leader key was deleted or events were lost.
};

}  // namespace

void RegisterLockServices(const CallRegistry& calls, WatchService* watch_service) {
  using enum Method;
  calls.Add<LockCall>(kLock, watch_service);
  calls.Add<UnlockCall>(kUnlock, watch_service);
  calls.Add<CampaignCall>(kCampaign, watch_service);
  calls.Add<ProclaimCall>(kProclaim, watch_service);
  calls.Add<LeaderCall>(kLeader, watch_service);
  calls.Add<ObserveCall>(kObserve, watch_service);
  calls.Add<ResignCall>(kResign, watch_service);
}

}  // namespace synod::api
