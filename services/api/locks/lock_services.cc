#include "services/api/locks/lock_services.h"

#include <algorithm>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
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
#include "services/api/locks/candidates.h"
#include "services/api/locks/queue_placement.h"
#include "services/api/locks/queue_wait.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/etcd_codec.h"
#include "services/api/wire/placement_error.h"
#include "services/store/kv/command/validate.h"
#include "services/store/kv/model/types.h"
#include "services/store/watch/watcher.h"

namespace synod::api {
namespace {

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

// How long a candidate keeps its place after a balancer has abandoned the attempt. By default, a
// balancer stops retrying after 15 seconds.
constexpr absl::Duration kResumeGracePeriod = absl::Seconds(20);

watch::WatchRequest WatchForDeletion(std::string key, kv::Revision start_revision) {
  return {.key = std::move(key), .start_revision = start_revision, .include_puts = false};
}

// Returns a handler that deletes `key` if the write that creates it is applied only after its call
// has failed. A key that existed before that write belongs to another call, and stays.
group::LateResultHandler WithdrawIfCreatedLate(const Call& call, const std::string& key) {
  constexpr size_t kOverheadBytes = 256;
  const auto withdraw = [key, &backend = call.backend(), self = call.environment().self,
                         timeout =
                             call.options().request_timeout](const group::ProposeOutcome& late) {
    const kv::Result& result = late.result;
    const auto* txn = std::get_if<kv::TxnResponse>(&result.response);
    if (result.error != kv::Error::kNone || result.is_duplicate || txn == nullptr ||
        !txn->succeeded)
      return;
    const kv::KeyValue own_key{
        .key = key, .create_revision = result.revision, .mod_revision = result.revision};
    backend.Propose({TxnToWithdraw(own_key), {.member = self}}, backend.Now() + timeout,
                    [](const group::ProposeOutcome&) {});
  };
  return {.done = withdraw, .bytes = kOverheadBytes + key.size()};
}

// --- Lock and Campaign ---------------------------------------------------------------------------

// Joins the queue of candidates for a lock or an election, and waits until it is first. The steps
// appear in the order in which they run.
//
// Invariants:
//   1. The call succeeds only if its key exists and is the oldest in the queue. Both conditions
//      are checked at a single revision, which is read after the wait has ended.
//   2. If the call fails or its client disconnects, its key is deleted, because an orphaned key
//      would block the other candidates. If the cluster is unreachable, the key is deleted when its
//      lease expires.
//   3. As an exception, a key is never deleted if another call with the same lease may be using it.
//      There are three such cases: a later call has overwritten the key, the key was created by
//      another call and is now first in the queue, or this call found it only after its
//      cancellation.
//   4. A call that belongs to a session comes from a balancer, which continues the call on another
//      member if this member fails. The key therefore keeps its place in the queue unless the
//      client itself ends the call. The next attempt overwrites the key, and the session prevents
//      a delayed earlier attempt from writing it again. If no other attempt follows, the key is
//      deleted after a grace period. This member may not survive to do that, so it also reports the
//      key to the balancer (see common/etcd/queue_entry.h).
//   5. If the queue moves to another shard, the call ends with a redirect. The key keeps its place
//      for the same grace period, so that the call can be repeated at the new owner.
class Candidate {
 public:
  // As in etcd, calls with the same name and lease share a key.
  struct Options {
    absl::string_view name;
    int64_t lease = 0;  // If 0, the call creates a lease.
    // If null, a new key gets an empty value, and an existing key keeps its value.
    const std::string* value = nullptr;
    etcd::Error expiry_error;  // Reported if the key is deleted during the wait.
    // Must send the response. Receives the revision at which the candidate was found to be first.
    std::function<void(const Candidate&, kv::Revision)> respond;
  };

  // The pointers, including those in `options`, must outlive this object.
  Candidate(Call* call, WatchService* watches, Options options)
      : call_(*call),
        options_(std::move(options)),
        candidates_(options_.name),
        wait_(call, watches) {
    own_key_.lease = options_.lease;
  }

  // Its mod revision is that of this call's write.
  const kv::KeyValue& own_key() const { return own_key_; }

  void Start() {
    if (call_.HasMetadata(etcd::kRequestIdKey)) {
      return call_.Fail(absl::InvalidArgumentError(
          "synod: Lock and Campaign do not support synod-request-id; retry with the same lease"));
    }
    const size_t value_bytes = options_.value != nullptr ? options_.value->size() : 0;
    const size_t key_bytes = options_.name.size() + kLeaseSuffixBytes;
    if (3 * key_bytes + value_bytes > call_.options().max_request_bytes ||
        6 * key_bytes + 2 * value_bytes > size_t{kRequestBytesLimit}) {
      call_.RecordLimit(Limit::kRequestSize);
      return call_.Fail(ToStatus(etcd::Error::kRequestTooLarge));
    }

    // The session applies to the write of the key, not to that of the lease.
    session_ = call_.writer().ExchangeSession(std::nullopt);
    own_key_.lease == 0 ? GrantLease() : ConfirmQuorum();
  }

 private:
  void GrantLease() {
    // A balancer chooses the ID, so that all of its attempts share one lease.
    int64_t& lease = own_key_.lease;
    if (!absl::SimpleAtoi(call_.Metadata(etcd::kLockLeaseKey), &lease) || lease <= 0)
      lease = static_cast<int64_t>(RandomNumber() >> 1 | 1);  // A random positive lease ID.
    const int64_t ttl = std::max(kDefaultSessionTtlSeconds, call_.options().min_lease_ttl_seconds);

    call_.Write(
        kv::LeaseGrantRequest{lease, ttl}, [this](const absl::StatusOr<kv::Result>& result) {
          const bool was_granted_earlier =
              session_ && etcd::ErrorOf(result.status()) == etcd::Error::kLeaseExists;
          if (!result.ok() && !was_granted_earlier) return call_.Fail(result.status());
          call_.PostToLoop([this] { GrantConfirmsQuorum(call_) ? Enqueue() : ConfirmQuorum(); });
        });
  }

  // An earlier attempt may hold a place in the queue. Without a quorum, this attempt must fail
  // before it proposes a write whose outcome would remain unknown.
  void ConfirmQuorum() {
    if (call_.Metadata(etcd::kAlreadyQueuedKey).empty()) return Enqueue();
    call_.Authorize({.access = candidates_.RequiredAccess()}, [this] {
      call_.ResetDeadline();
      Enqueue();
    });
  }

  void Enqueue() {
    own_key_.key = candidates_.KeyForLease(own_key_.lease);
    kv::PutRequest put{.key = own_key_.key,
                       .value = options_.value != nullptr ? *options_.value : "",
                       .lease = own_key_.lease};
    kv::TxnRequest txn = TxnIfCreatedAt(0, own_key_.key, put);
    // If the key already exists, overwrite it. An earlier Lock or Campaign call may still be using
    // the key. If that call withdraws, the new mod revision prevents it from deleting the key.
    put.ignore_value = options_.value == nullptr;
    txn.failure.emplace_back(kv::RangeRequest{.key = own_key_.key, .keys_only = true});
    txn.failure.emplace_back(std::move(put));
    RequireWholeQueue(call_, candidates_, txn);

    call_.writer().ExchangeSession(session_);
    call_.writer().SetLateResultHandler(WithdrawIfCreatedLate(call_, own_key_.key));
    call_.Write(std::move(txn), [this](const absl::StatusOr<kv::Result>& result) {
      if (!result.ok()) return call_.Fail(result.status());
      // Every attempt has its own sequence number, so a stored result belongs to some other write.
      if (result->is_duplicate) return call_.Fail(ToStatus(kv::Error::kRequestIdInUse));

      own_key_.create_revision = own_key_.mod_revision = result->revision;
      own_key_.version = 1;
      if (const auto& outcome = std::get<kv::TxnResponse>(result->response); !outcome.succeeded) {
        const kv::KeyValue& previous = std::get<kv::RangeResponse>(outcome.responses[0]).kvs.at(0);
        own_key_.create_revision = previous.create_revision;
        own_key_.version = previous.version + 1;
        // A client that has left may have created this key through etcd's library in the meantime.
        if (call_.cancelled() && call_.Metadata(etcd::kAlreadyQueuedKey).empty())
          return call_.Fail(ToStatus(kv::Error::kCancelled));
      }
      // From here on, every failure must go through Leave() (invariant 2).
      call_.PostToLoop([this] {
        ReportKeyToBalancer();
        CheckPosition(/*linearizable=*/false);  // This member has applied the write.
      });
    });
  }

  void ReportKeyToBalancer() {
    if (!session_ || !call_.wants_messages() || own_key_.key.size() > etcd::kMaxQueueEntryKeyBytes)
      return;
    mvccpb::KeyValue entry;
    ToProto(own_key_, entry);
    entry.clear_lease();
    HeaderList metadata;
    metadata.Add(etcd::kQueueEntryKey, absl::Base64Escape(entry.SerializeAsString()),
                 /*never_index=*/true);
    call_.SendHeaders(metadata);
  }

  void CheckPosition(bool linearizable) {
    const ReadOptions options{.access = candidates_.RequiredAccess(),
                              .linearizable = linearizable,
                              .kind = ReadKind::kRange,
                              .on_error = [this](const absl::Status& status) { Leave(status); }};
    call_.Read(options, [this](const kv::ReadView& view) {
      wait_.Announce(candidates_);
      const absl::StatusOr<kv::Revision> revision = CheckJoinedQueueIsHere(view, candidates_);
      if (!revision.ok()) return Leave(revision.status());
      const auto position = FindQueuePosition(view, candidates_, own_key_, call_.reader().limits());
      if (!position) return call_.reader().FailOrRestart(position.error());

      if (!position->own_key_exists) return call_.Fail(ToStatus(options_.expiry_error));
      if (call_.cancelled()) return Leave(ToStatus(kv::Error::kCancelled));
      if (!position->predecessor.has_value()) return options_.respond(*this, *revision);
      AwaitPredecessor(position->predecessor->key, view.revision() + 1);
    });
  }

  // The predecessor may have withdrawn instead of finishing, so the position is checked again.
  void AwaitPredecessor(const std::string& predecessor, kv::Revision start_revision) {
    wait_.Await({WatchForDeletion(own_key_.key, start_revision),
                 WatchForDeletion(predecessor, start_revision)},
                [this](const absl::StatusOr<std::string>& events) {
                  events.ok() ? CheckPosition(/*linearizable=*/true) : Leave(events.status());
                });
  }

  // The remaining steps delete the key of a call that has failed with `status`.
  void Leave(const absl::Status& status) {
    SYNOD_CHECK(own_key_.create_revision != 0 && failure_.ok()) << "no key to withdraw";
    failure_ = status;
    const bool is_cancelled = call_.cancelled();
    const bool may_be_retried =
        session_ && (is_cancelled ? !call_.cancelled_explicitly()
                                  : rpc::OutcomeOf(status).fault != rpc::Fault::kClient);
    if (!may_be_retried && (is_cancelled || !IsQueueMoving(status))) return Withdraw();

    // Respond at once, but keep the place for the next attempt (invariants 4 and 5).
    call_.PostToLoop([this] {
      call_.AbortWithStatus(failure_);
      WithdrawAfter(kResumeGracePeriod);
    });
  }

  // Waits in short steps, so that it does not delay a shutdown.
  void WithdrawAfter(absl::Duration delay) {
    if (call_.environment().stopping) return call_.Fail(failure_);
    if (delay <= absl::ZeroDuration()) return Withdraw();
    call_.loop().AddTimer(kWithdrawRetryInterval,
                          [this, delay] { WithdrawAfter(delay - kWithdrawRetryInterval); });
  }

  void Withdraw() {
    call_.DetachFromClient();
    call_.Write(TxnToWithdraw(own_key_), [this](const absl::StatusOr<kv::Result>& result) {
      FinishWithdrawal(result.status());
    });
  }

  void FinishWithdrawal(const absl::Status& status) {
    if (IsQueueMoving(status)) {
      return call_.PostToLoop([this] {
        call_.AbortWithStatus(failure_);
        WithdrawAfterMove(
            call_, own_key_, [this] { Withdraw(); },
            [this](const absl::Status& remote_status) { FinishWithdrawal(remote_status); });
      });
    }

    // Retry only if the client is no longer waiting for a response.
    const bool should_retry = !status.ok() && call_.cancelled() &&
                              rpc::OutcomeOf(status).reason != rpc::Reason::kStopping &&
                              ++withdraw_attempts_ < kMaxWithdrawAttempts;
    if (!should_retry) return call_.Fail(failure_);
    call_.PostToLoop(
        [this] { call_.loop().AddTimer(kWithdrawRetryInterval, [this] { Withdraw(); }); });
  }

  Call& call_;
  const Options options_;
  const CandidateRange candidates_;
  QueueWait wait_;
  std::optional<kv::SessionWrite> session_;
  kv::KeyValue own_key_;  // Has no value. Its revisions are 0 until it has been written.
  absl::Status failure_;  // The status to return after leaving the queue.
  int withdraw_attempts_ = 0;
};

void Lock(Call& call, const v3lockpb::LockRequest& request, WatchService* watches) {
  const auto respond = [&call](const Candidate& holder, kv::Revision revision) {
    v3lockpb::LockResponse response;
    response.set_key(holder.own_key().key);
    call.Respond(std::move(response), revision);
  };
  Candidate::Options options{.name = request.name(),
                             .lease = request.lease(),
                             .expiry_error = etcd::Error::kSessionExpired,
                             .respond = respond};
  call.Own<Candidate>(&call, watches, std::move(options)).Start();
}

void Campaign(Call& call, const v3electionpb::CampaignRequest& request, WatchService* watches) {
  const auto respond = [&call, &request](const Candidate& winner, kv::Revision) {
    v3electionpb::CampaignResponse response;
    v3electionpb::LeaderKey& leader = *response.mutable_leader();
    leader.set_name(request.name());
    leader.set_key(winner.own_key().key);
    leader.set_rev(winner.own_key().create_revision);
    leader.set_lease(winner.own_key().lease);
    call.Respond(std::move(response), winner.own_key().mod_revision);
  };
  // Unlike here, Campaign succeeds in etcd even if the session has expired.
  Candidate::Options options{.name = request.name(),
                             .lease = request.lease(),
                             .value = &request.value(),
                             .expiry_error = etcd::Error::kElectionNotLeader,
                             .respond = respond};
  call.Own<Candidate>(&call, watches, std::move(options)).Start();
}

// --- Unlock, Proclaim and Resign -----------------------------------------------------------------

void Unlock(Call& call, const v3lockpb::UnlockRequest& request) {
  kv::DeleteRangeRequest deletion{.key = request.key()};
  if (const kv::Error error = kv::Validate(deletion); error != kv::Error::kNone)
    return call.Fail(ToStatus(error));

  call.Write(std::move(deletion), [&call](const absl::StatusOr<kv::Result>& result) {
    if (!result.ok()) return call.Fail(result.status());
    call.Respond(v3lockpb::UnlockResponse(), result->revision);
  });
}

// Runs `operation` only if the leader's key has the creation revision that the request names.
template <class Request>
void WriteIfLeader(Call& call, const Request& request, kv::Operation operation,
                   WriteCallback then) {
  const v3electionpb::LeaderKey& leader = request.leader();
  if (!request.has_leader()) return then(ToStatus(etcd::Error::kMissingLeaderKey));
  if (leader.key().empty()) return then(ToStatus(kv::Error::kEmptyKey));
  if (request.ByteSizeLong() + leader.key().size() > call.options().max_request_bytes)
    return then(ToStatus(etcd::Error::kRequestTooLarge));
  call.Write(TxnIfCreatedAt(leader.rev(), leader.key(), std::move(operation)), std::move(then));
}

void Proclaim(Call& call, const v3electionpb::ProclaimRequest& request) {
  const v3electionpb::LeaderKey& leader = request.leader();
  kv::PutRequest put{.key = leader.key(),
                     .value = request.value(),
                     .lease = leader.lease(),
                     .ignore_lease = leader.lease() == 0};
  WriteIfLeader(call, request, std::move(put), [&call](const absl::StatusOr<kv::Result>& result) {
    if (!result.ok()) return call.Fail(result.status());
    if (!std::get<kv::TxnResponse>(result->response).succeeded)
      return call.Fail(ToStatus(etcd::Error::kElectionNotLeader));
    call.Respond(v3electionpb::ProclaimResponse(), result->revision);
  });
}

// Succeeds even if the caller is no longer the leader.
void Resign(Call& call, const v3electionpb::ResignRequest& request) {
  WriteIfLeader(call, request, kv::DeleteRangeRequest{.key = request.leader().key()},
                [&call](const absl::StatusOr<kv::Result>& result) {
                  if (!result.ok()) return call.Fail(result.status());
                  call.Respond(v3electionpb::ResignResponse(), result->revision);
                });
}

// --- Leader and Observe --------------------------------------------------------------------------

void Leader(Call& call, const v3electionpb::LeaderRequest& request) {
  const auto& candidates = call.Own<CandidateRange>(request.name());
  const ReadOptions options{.access = candidates.RequiredAccess(), .kind = ReadKind::kRange};
  call.Read(options, [&call, &candidates](const kv::ReadView& view) {
    if (view.alarms().is_standby()) return call.Fail(ToStatus(kv::Error::kStandby));
    call.DetectMoveConflicts(candidates.keys());
    if (auto status = CheckQueueIsHere(view, candidates); !status.ok()) return call.Fail(status);
    auto leader = FindHolder(view, candidates, call.reader().limits());
    if (!leader) return call.reader().FailOrRestart(leader.error());
    if (!leader->has_value()) return call.Fail(ToStatus(etcd::Error::kElectionNoLeader));

    v3electionpb::LeaderResponse response;
    ToProto(**std::move(leader), *response.mutable_kv());
    call.Respond(std::move(response), view.revision());
  });
}

// Streams the leader's current value and each subsequent change. Changes are not queued for a slow
// client. Instead, the feed remembers the next revision to send.
class LeaderFeed {
 public:
  LeaderFeed(Call* call, WatchService* watches, absl::string_view name)
      : call_(*call), candidates_(name), wait_(call, watches) {}

  void ReadLeader(bool linearizable) {
    const ReadOptions options{.access = candidates_.RequiredAccess(),
                              .linearizable = linearizable,
                              .kind = ReadKind::kRange};
    call_.Read(options, [this](const kv::ReadView& view) {
      wait_.Announce(candidates_);
      kv::Revision revision = ResumeRevision(view);
      const absl::Status status =
          CheckQueueIsHere(view, candidates_, revision, std::max(revision, next_revision_));
      if (!status.ok()) return call_.Fail(status);
      if (revision == 0) revision = view.revision();
      auto leader = FindHolder(view, candidates_, call_.reader().limits(), revision);
      if (!leader) return call_.reader().FailOrRestart(leader.error());

      next_revision_ = revision + 1;
      leader_key_ = leader->has_value() ? (*leader)->key : "";
      if (!leader->has_value()) return WatchLeader();
      mvccpb::KeyValue pair;
      ToProto(**std::move(leader), pair);
      std::string message = EncodeResponse(std::move(pair), revision);
      if (!call_.ReserveResponseMemory(message.size())) return call_.OnResponseDropped();
      call_.SendChunk(std::move(message), [this] { WatchLeader(); });
    });
  }

 private:
  // A stream that a balancer has resumed starts where it left off, unless that revision has been
  // compacted. Returns 0 for the current revision.
  kv::Revision ResumeRevision(const kv::ReadView& view) const {
    kv::Revision revision = 0;
    const bool can_resume = next_revision_ == 0 &&
                            absl::SimpleAtoi(call_.Metadata(etcd::kResumeRevisionKey), &revision) &&
                            revision > 0 && revision >= view.compact_revision() &&
                            revision <= view.revision();
    return can_resume ? revision : 0;
  }

  // Watches the leader's key. If there is no leader, waits for the first candidate.
  void WatchLeader() {
    watch::WatchRequest request{.key = leader_key_, .start_revision = next_revision_};
    if (leader_key_.empty()) {
      request.key = candidates_.begin;
      request.range_end = candidates_.end;
      request.include_deletes = false;
    }
    wait_.Await({std::move(request)}, [this](const absl::StatusOr<std::string>& events) {
      events.ok() ? SendChanges(*events) : call_.Fail(events.status());
    });
  }

  void SendChanges(const std::string& events) {
    // The client may have lost its permission during the wait.
    if (!call_.reader().CheckAccess(*call_.backend().View())) return;

    // The leader is unknown if events were lost or its key was deleted.
    etcdserverpb::WatchResponse changes;
    bool is_leader_known = changes.ParseFromString(events) && !changes.events().empty();
    std::string messages;
    for (mvccpb::Event& event : *changes.mutable_events()) {
      is_leader_known = event.type() != mvccpb::Event::DELETE;
      if (!is_leader_known) break;
      const kv::Revision revision = event.kv().mod_revision();
      const bool is_new_leader = leader_key_.empty();
      if (is_new_leader) leader_key_ = event.kv().key();
      next_revision_ = revision + 1;
      messages += EncodeResponse(std::move(*event.mutable_kv()), revision);
      if (is_new_leader) break;  // The remaining events may belong to other candidates.
    }

    const auto next = [this, is_leader_known] {
      is_leader_known ? WatchLeader() : ReadLeader(/*linearizable=*/false);
    };
    if (messages.empty()) return next();
    if (!call_.ReserveResponseMemory(messages.size()))
      return call_.FailWith(group::Failure::kOverloaded);
    call_.SendChunk(std::move(messages), next);
  }

  std::string EncodeResponse(mvccpb::KeyValue pair, kv::Revision revision) const {
    v3electionpb::LeaderResponse response;
    call_.FillHeader(revision, response.mutable_header());
    *response.mutable_kv() = std::move(pair);
    return GrpcFrame(response);
  }

  Call& call_;
  const CandidateRange candidates_;
  QueueWait wait_;
  std::string leader_key_;          // Empty if there is no leader.
  kv::Revision next_revision_ = 0;  // First revision that has not been sent to the client.
};

void Observe(Call& call, const v3electionpb::LeaderRequest& request, WatchService* watches) {
  call.Own<LeaderFeed>(&call, watches, request.name()).ReadLeader(/*linearizable=*/true);
}

// etcd implements these services on top of an internal client that drops status codes, so it
// reports rejected requests as UNKNOWN. Transient and internal errors keep their codes here, and so
// do redirects.
absl::Status DropStatusCode(const absl::Status& error) {
  if (IsPlacementError(error)) return error;
  switch (error.code()) {
    case absl::StatusCode::kUnavailable:
    case absl::StatusCode::kCancelled:
    case absl::StatusCode::kResourceExhausted:
    case absl::StatusCode::kDataLoss:
    case absl::StatusCode::kInternal:
      return error;
    default:
      break;
  }
  absl::Status unknown = absl::UnknownError(error.message());
  unknown.SetPayload(rpc::kOutcomePayload, absl::Cord(rpc::FormatOutcome(rpc::OutcomeOf(error))));
  return unknown;
}

}  // namespace

void RegisterLockServices(const CallRegistry& calls, WatchService* watch_service) {
  using enum Method;
  calls.Add(kLock, Lock, {.translate_error = DropStatusCode}, watch_service);
  calls.Add(kUnlock, Unlock, {.translate_error = DropStatusCode});
  calls.Add(kCampaign, Campaign, {.translate_error = DropStatusCode}, watch_service);
  calls.Add(kProclaim, Proclaim, {.translate_error = DropStatusCode});
  calls.Add(kLeader, Leader, {.translate_error = DropStatusCode});
  calls.Add(kObserve, Observe, {.translate_error = DropStatusCode}, watch_service);
  calls.Add(kResign, Resign, {.translate_error = DropStatusCode});
}

}  // namespace synod::api
