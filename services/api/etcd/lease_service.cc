#include <algorithm>
#include <deque>
#include <limits>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/slow_clients.h"
#include "etcd/lease.pb.h"
#include "services/api/call/call.h"
#include "services/api/call/call_load.h"
#include "services/api/call/shard_waits.h"
#include "services/api/call/sharded_calls.h"
#include "services/api/etcd/etcd_services.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/lease_reads.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

class LeaseGrantCall final : public UnaryCall<pb::LeaseGrantRequest, pb::LeaseGrantResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    if (request_.ttl() > kv::kMaxLeaseTtl) return Fail(ToStatus(kv::Error::kLeaseTtlTooLarge));
    kv::LeaseGrantRequest grant{.id = request_.id(),
                                .ttl = std::max(request_.ttl(), options().min_lease_ttl_seconds),
                                .generated_id = request_.id() == 0};
    constexpr uint64_t kPositiveIdMask = std::numeric_limits<int64_t>::max();
    while (grant.id == 0) grant.id = static_cast<int64_t>(RandomNumber() & kPositiveIdMask);
    writer().Submit(grant);
  }

 private:
  void OnApplied(kv::Result result) override {
    const auto& grant_response = std::get<kv::LeaseGrantResponse>(result.response);
    response_.set_id(grant_response.id);
    response_.set_ttl(grant_response.ttl);
    Reply(result.revision);
  }
};

class LeaseRevokeCall final : public UnaryCall<pb::LeaseRevokeRequest, pb::LeaseRevokeResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    // The current users and map decide which shards must check the permissions on the keys.
    if (is_sharded()) return reader().Authorize(/*linearizable=*/true);
    Propose();
  }

 private:
  // The request names no grant, because a retry with the same request ID must be identical.
  void Propose() { writer().Submit(kv::LeaseRevokeRequest{request_.id()}); }

  void OnAuthorized() override {
    PostToLoop([this] { Propose(); });
  }
  kv::RequiredAccess RequiredAccess() const override {
    return {.level = kv::RequiredAccess::Level::kAuthenticated};
  }

  void EndInAllShards(kv::LeaseGrantId grant, kv::Revision revision) {
    const std::shared_ptr<const kv::ReadView> view = backend().View();
    if (!kv::IsSharded(view->shard_state())) return Reply(revision);
    const auto done = [this](const absl::StatusOr<kv::Revision>& ended) {
      if (!ended.ok()) return Fail(ShardWaitError(*this, ended.status(), ChangeState::kCommitted));
      if (!MustAlignWrite(*this)) return Reply(*ended);
      AlignWrite(*this, [this, last = *ended](const absl::Status& status) {
        status.ok() ? Reply(last) : Fail(status);
      });
    };
    backend().sharding()->EndLease(grant,
                                   UserToCheckInShards(*view, authorizer().admitted_principal()),
                                   deadline().value(), OnLoopOf(*this, done));
  }

  void OnApplied(kv::Result result) override {
    const auto* revoke_response = std::get_if<kv::LeaseRevokeResponse>(&result.response);
    if (revoke_response == nullptr) return Reply(result.revision);
    if (!revoke_response->more)
      return EndInAllShards({revoke_response->id, revoke_response->grant_id}, result.revision);
    // The lease still has keys, so propose the rest of the revocation. The grant ID distinguishes
    // this lease from a later one with the same lease ID. The follow-up write is therefore
    // idempotent and needs no request ID. If the client retries the revocation, the stored result
    // of its first attempt contains the same grant ID.
    if (revoke_response->keys > 0) is_partly_revoked_ = true;
    writer().SubmitFollowUp(kv::LeaseRevokeRequest{
        .id = revoke_response->id, .grant_id = revoke_response->grant_id, .allow_large = true});
  }

  // Reports a timeout once the lease is partly revoked, because a rejection of the follow-up write
  // would tell the client that the lease is intact.
  void Fail(const absl::Status& status) override {
    const bool is_misleading = is_partly_revoked_ && !absl::IsUnavailable(status);
    UnaryCall::Fail(is_misleading ? ToStatus(group::Failure::kTimeout) : status);
  }

  bool is_partly_revoked_ = false;
};

class LeaseTimeToLiveCall final
    : public UnaryCall<pb::LeaseTimeToLiveRequest, pb::LeaseTimeToLiveResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    reader().Start(/*linearizable=*/true, request_.keys() ? ReadKind::kRange : ReadKind::kPoint);
  }

 private:
  // The granted TTL and the keys come from the local state. The remaining TTL comes from the
  // leader.
  void Read(const kv::ReadView& view) override {
    response_.Clear();
    response_.set_id(request_.id());
    const auto lease = kv::FindLease(view, request_.id());
    if (lease.error != kv::Error::kNone) return reader().FailOrRestart(lease.error);
    if (!lease.response.has_value()) return ReplyLeaseNotFound(view.revision());
    response_.set_grantedttl(lease.response->ttl);
    if (request_.keys()) {
      const bool has_walked = walked_grant_id_ == lease.response->grant_id;
      if (!has_walked && kv::IsSharded(view.shard_state())) return WalkShards(*lease.response);
      auto keys = has_walked ? SortedWalkedKeys(reader().limits().max_response_bytes)
                             : kv::KeysOfLease(view, request_.id(), reader().limits());
      if (keys.error != kv::Error::kNone) return reader().FailOrRestart(keys.error);
      for (std::string& key : keys.response) response_.add_keys(std::move(key));
    }
    const cluster::LeaseQuery query{.id = request_.id(), .grant_id = lease.response->grant_id};
    backend().QueryLease(query, deadline().value(),
                         [this, revision = view.revision()](const cluster::LeaseOutcome& outcome) {
                           if (outcome.failure != group::Failure::kNone)
                             return FailWith(outcome.failure);
                           if (outcome.result.kind == cluster::LeaseResult::Kind::kNotFound) {
                             return ReplyLeaseNotFound(revision);
                           }
                           response_.set_ttl(outcome.result.ttl_seconds);
                           Reply(revision);
                         });
  }

  kv::RequiredAccess RequiredAccess() const override {
    return kv::RequiredAccessFor(kv::GetLeaseAction{request_.id(), request_.keys()});
  }

  void ReplyLeaseNotFound(kv::Revision revision) {
    response_.Clear();
    response_.set_id(request_.id());
    response_.set_ttl(-1);
    Reply(revision);
  }

  // Collects the keys of `lease` from all shards, and then repeats the read.
  void WalkShards(const kv::Lease& lease) {
    const auto done = [this](const absl::Status& status) {
      if (!status.ok()) return Fail(status);
      ResetDeadline();
      reader().Start(/*linearizable=*/false, ReadKind::kRange);
    };
    walked_grant_id_ = lease.grant_id;
    walk_ = sharded_calls().NewLeaseKeyWalk(*this, {lease.id, lease.grant_id}, &walked_, done);
    walk_->Start();
  }

  // Copies the keys, because Read() may run again.
  kv::ReadResult<std::vector<std::string>> SortedWalkedKeys(size_t max_bytes) const {
    if (walked_.bytes > max_bytes) return {kv::Error::kResponseTooLarge, {}};
    std::vector<std::string> keys = walked_.keys;
    std::ranges::sort(keys);
    return {.response = std::move(keys)};
  }

  std::optional<int64_t> walked_grant_id_;
  ShardedCalls::LeaseKeys walked_;
  std::unique_ptr<ShardedCalls::Task> walk_;
};

// Unlike in etcd, the listing is linearizable, so it includes every lease that has been granted.
class LeaseLeasesCall final : public UnaryCall<pb::LeaseLeasesRequest, pb::LeaseLeasesResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override { reader().Start(/*linearizable=*/true, ReadKind::kRange); }

 private:
  static constexpr size_t kLeasesPerPage = 1024;
  static constexpr size_t kBytesPerLease = 64;  // Estimated memory use in the response.

  void Read(const kv::ReadView& view) override {
    if (const absl::Status status = AuthorizeOtherShards(view); !status.ok()) return Fail(status);
    pb::LeaseLeasesResponse response;
    for (int64_t last_lease_id = 0;;) {
      if (reader().limits().is_cancelled()) return reader().FailOrRestart(kv::Error::kCancelled);
      const auto page = kv::ListLeases(view, last_lease_id, kLeasesPerPage);
      if (page.error != kv::Error::kNone) return reader().FailOrRestart(page.error);
      for (const kv::Lease& lease : page.response) response.add_leases()->set_id(lease.id);
      if (static_cast<size_t>(response.leases_size()) * kBytesPerLease >
          reader().limits().max_response_bytes) {
        return reader().FailOrRestart(kv::Error::kResponseTooLarge);
      }
      if (page.response.size() < kLeasesPerPage) break;
      last_lease_id = page.response.back().id;
    }
    response_.Swap(&response);
    Reply(view.revision());
  }
  kv::RequiredAccess RequiredAccess() const override {
    return kv::RequiredAccessFor(kv::ListLeasesAction());
  }

  // The caller must be allowed to read all keys with a lease, which may be any key of another
  // shard.
  absl::Status AuthorizeOtherShards(const kv::ReadView& view) const {
    if (!kv::IsSharded(view.shard_state())) return absl::OkStatus();
    kv::RequiredAccess access{.level = kv::RequiredAccess::Level::kAuthenticated};
    for (const shardpb::Range& range : view.shard_state()->map().ranges()) {
      if (range.owner() != etcd::kRootShard)
        access.keys.push_back(
            {kv::PermissionType::kRead, {range.prefix(), etcd::PrefixEnd(range.prefix())}});
    }
    return authorizer().Authorize(access, view, [] { return false; });
  }
};

// A LeaseKeepAlive stream. As in etcd, responses are sent in request order. Renewals are processed
// concurrently, because a client may renew thousands of leases at once.
//
// The call runs on its event loop, and backend results are posted to that loop. The call finishes
// only when no renewals are outstanding.
class LeaseKeepAliveCall final : public AdmittedCall {
 public:
  LeaseKeepAliveCall(const LoopEnvironment& environment, Method method, const GrpcCallArgs& args)
      : AdmittedCall(environment, method, args),
        memory_reservation_(&environment.server.request_budget, client(),
                            kMinChargedResponseBytes) {}

 private:
  // These limits protect against a client that sends requests faster than it reads responses. The
  // stream is closed if either limit is exceeded.
  static constexpr size_t kMaxPendingRenewals = 64 << 10;
  static constexpr size_t kMaxUnsentResponseBytes = 4 << 20;
  // Approximate memory use of a pending renewal.
  static constexpr size_t kBytesPerRenewal = 256;

  // If a permission check needs more than this many storage seeks, it is moved to a thread pool.
  static constexpr int kMaxSeeksOnLoop = 8;
  static constexpr uint64_t kRenewalsPerBatch = 16;

  // Identifies a renewal by its sequence number and lease ID.
  struct RenewalRef {
    uint64_t sequence = 0;
    int64_t id = 0;
  };

  struct Renewal {
    pb::LeaseKeepAliveResponse response;
    bool completed = false;
  };

  void OnAdmitted() override {
    memory_reservation_.Reassign(client());
    FinishIfDone();  // The server may have started draining while the call awaited admission.
    if (Metadata(etcd::kHasLeaderKey) == "true" && !backend().has_leader()) {
      End(ToStatus(group::Failure::kNoLeader));
    }
  }

  void OnMessage(absl::string_view bytes) override {
    if (final_status_.has_value()) return;
    RecordLoad(*this, {.request_bytes = bytes.size()});
    pb::LeaseKeepAliveRequest request;
    if (const auto decoded = Decode(bytes, request); !decoded.ok()) return End(decoded.status());
    if (renewals_.size() >= options().memory.Scale(kMaxPendingRenewals) ||
        unsent_size() >= options().memory.Scale(kMaxUnsentResponseBytes) || !UpdateMemoryCharge()) {
      RecordLimit(Limit::kWorkQueue);
      return End(ToStatus(group::Failure::kOverloaded));
    }
    Renewal& renewal = renewals_.emplace_back();
    renewal.response.set_id(request.id());
    ++outstanding_renewal_count_;
    StartLinearizableRead();
  }

  // A renewal changes a lease without passing through the state machine, so it must be authorized
  // after a linearizable read. The read is needed even if the local state shows authentication as
  // disabled, because that state may be stale. A single read covers all waiting renewals.
  void StartLinearizableRead() {
    const uint64_t end_sequence = front_sequence_ + renewals_.size();
    if (next_unchecked_sequence_ == end_sequence || read_in_progress_) return;
    read_in_progress_ = true;
    read_gate().Await(client(), RenewalDeadline(),
                      [this, end_sequence](group::Failure read_result) {
                        ProcessRenewalsBefore(end_sequence, read_result);
                      });
  }

  // Processes the renewals with sequence numbers below `end_sequence`. `read_result` is the result
  // of their linearizable read. Yields to the event loop between batches, so that a long backlog
  // does not delay other clients.
  void ProcessRenewalsBefore(uint64_t end_sequence, group::Failure read_result) {
    const uint64_t batch_end = std::min(end_sequence, next_unchecked_sequence_ + kRenewalsPerBatch);
    // As in etcd, fill in the header before renewing. A successful renewal then implies that the
    // lease had not been revoked at the header's revision.
    const kv::Revision revision = backend().View()->revision();
    while (next_unchecked_sequence_ < batch_end) {
      const uint64_t sequence = next_unchecked_sequence_++;
      if (read_result == group::Failure::kNone) {
        pb::LeaseKeepAliveResponse& response = renewals_[sequence - front_sequence_].response;
        FillHeader(revision, response.mutable_header());
        AuthorizeAndRenew({sequence, response.id()});
      } else {
        OnRenewalDone(sequence, {read_result, {}});
      }
    }
    if (batch_end < end_sequence)
      return PostToLoop(
          [this, end_sequence, read_result] { ProcessRenewalsBefore(end_sequence, read_result); });
    read_in_progress_ = false;
    StartLinearizableRead();
  }

  // Updates the memory reserved for this stream. Returns false if the client has used up its share
  // of the request memory.
  bool UpdateMemoryCharge() {
    return memory_reservation_.Resize(renewals_.size() * kBytesPerRenewal + unsent_size());
  }
  void OnAllSent() override { UpdateMemoryCharge(); }

  MonotonicTime RenewalDeadline() const { return backend().Now() + options().request_timeout; }

  // Checks that the client may write all keys of the lease. Returns the lease's grant ID, or zero
  // if the lease does not exist locally. The grant ID distinguishes leases that have the same lease
  // ID. May be called from any thread.
  absl::StatusOr<int64_t> AuthorizeRenewal(int64_t id, kv::IsCancelled is_cancelled) const {
    const std::shared_ptr<const kv::ReadView> view = backend().View();
    if (view->auth().enabled()) {
      RETURN_IF_ERROR(authorizer().Authorize(kv::RequiredAccessFor(kv::RenewLeaseAction{id}), *view,
                                             is_cancelled));
    }
    const auto lease = kv::FindLease(*view, id);
    if (lease.error != kv::Error::kNone) return ToStatus(lease.error);
    return lease.response.has_value() ? lease.response->grant_id : 0;
  }

  void AuthorizeAndRenew(RenewalRef renewal_ref) {
    int seek_count = 0;
    const auto grant_id =
        AuthorizeRenewal(renewal_ref.id, [&seek_count] { return ++seek_count > kMaxSeeksOnLoop; });
    if (seek_count <= kMaxSeeksOnLoop) return OnAuthorizationDone(renewal_ref, grant_id);
    const bool posted = environment().range_read_pool.Post(client(), [this, renewal_ref] {
      const auto grant_id_or_error =
          AuthorizeRenewal(renewal_ref.id, [this] { return cancelled(); });
      PostToLoop([this, renewal_ref, grant_id_or_error] {
        OnAuthorizationDone(renewal_ref, grant_id_or_error);
      });
    });
    if (!posted) OnRenewalDone(renewal_ref.sequence, {group::Failure::kOverloaded, {}});
  }

  void OnAuthorizationDone(RenewalRef renewal_ref, const absl::StatusOr<int64_t>& grant_id) {
    if (grant_id.ok() && *grant_id != 0) return AuthorizeInShardsAndRenew(renewal_ref, *grant_id);
    if (grant_id.ok()) {
      return OnRenewalDone(renewal_ref.sequence,
                           {.result = {cluster::LeaseResult::Kind::kNotFound, 0}});
    }
    --outstanding_renewal_count_;
    End(grant_id.status());
  }

  void AuthorizeInShardsAndRenew(RenewalRef renewal_ref, int64_t grant_id) {
    const std::shared_ptr<const kv::ReadView> view = backend().View();
    if (view->shard_state() == nullptr || !view->auth().enabled())
      return Renew(renewal_ref, grant_id);
    const absl::StatusOr<kv::Principal> principal = authorizer().Identify(view->auth());
    if (!principal.ok()) return OnAuthorizationDone(renewal_ref, principal.status());
    std::string user = UserToCheckInShards(*view, *principal);
    if (user.empty()) return Renew(renewal_ref, grant_id);
    const auto done = [=, this](const absl::StatusOr<std::vector<kv::LeaseGrantId>>& grants) {
      if (grants.ok()) return Renew(renewal_ref, grant_id);
      OnAuthorizationDone(renewal_ref, ShardWaitError(*this, grants.status(), ChangeState::kNone));
    };
    backend().sharding()->CheckLeases({renewal_ref.id}, std::move(user), RenewalDeadline(),
                                      OnLoopOf(*this, done));
  }

  // `grant_id` identifies the lease whose permissions were checked. It prevents the
  // renewal of a later lease with the same lease ID.
  void Renew(RenewalRef renewal_ref, int64_t grant_id) {
    const cluster::LeaseQuery query{.id = renewal_ref.id, .renew = true, .grant_id = grant_id};
    backend().QueryLease(
        query, RenewalDeadline(), [this, renewal_ref](const cluster::LeaseOutcome& outcome) {
          PostToLoop(
              [this, renewal_ref, outcome] { OnRenewalDone(renewal_ref.sequence, outcome); });
        });
  }

  void OnRenewalDone(uint64_t sequence, const cluster::LeaseOutcome& outcome) {
    --outstanding_renewal_count_;
    if (outcome.failure == group::Failure::kNone) {
      Renewal& renewal = renewals_[sequence - front_sequence_];
      renewal.response.set_ttl(outcome.result.ttl_seconds);  // Zero if the lease does not exist.
      renewal.completed = true;
      SendResponses();
    } else {
      if (outcome.failure == group::Failure::kOverloaded) RecordLimit(Limit::kWorkQueue);
      SetFinalStatus(ToStatus(outcome.failure));
    }
    FinishIfDone();
  }

  void SendResponses() {
    std::string frames;
    for (; !renewals_.empty() && renewals_.front().completed; ++front_sequence_) {
      frames += GrpcFrame(renewals_.front().response);
      renewals_.pop_front();
    }
    if (frames.empty()) return;
    RecordLoad(*this, {.calls = 0, .response_bytes = frames.size()});
    Send(std::move(frames));
  }

  void OnHalfClose() override { End(absl::OkStatus()); }
  // A client that has sent its last request gets its responses without an error.
  void OnDrain() override { End(final_status_.value_or(ToStatus(group::Failure::kStopped))); }
  void OnCancel() override { End(absl::CancelledError()); }

  // Stops accepting requests. The call finishes once all outstanding renewals have completed.
  void End(const absl::Status& status) {
    SetFinalStatus(status);
    FinishIfDone();
  }

  void SetFinalStatus(const absl::Status& status) {
    if (!final_status_.has_value() || final_status_->ok()) final_status_ = status;
  }

  void FinishIfDone() {
    if (paused()) return;  // The call is still awaiting admission.
    if (finished_ || !final_status_.has_value() || outstanding_renewal_count_ != 0) return;
    finished_ = true;
    Finish(*final_status_);
  }

  MemoryShare memory_reservation_;
  std::deque<Renewal> renewals_;          // Renewals whose responses have not been sent.
  uint64_t front_sequence_ = 0;           // Sequence number of renewals_.front().
  uint64_t next_unchecked_sequence_ = 0;  // First renewal that still needs a linearizable read.
  bool read_in_progress_ = false;
  size_t outstanding_renewal_count_ = 0;  // Number of renewals that have not completed.
  std::optional<absl::Status> final_status_;
  bool finished_ = false;
};

}  // namespace

void RegisterLeaseService(const CallRegistry& calls) {
  using enum Method;
  calls.Add<LeaseGrantCall>(kLeaseGrant);
  calls.Add<LeaseRevokeCall>(kLeaseRevoke);
  calls.Add<LeaseTimeToLiveCall>(kLeaseTimeToLive);
  calls.Add<LeaseLeasesCall>(kLeaseLeases);
  calls.Add<LeaseKeepAliveCall>(kLeaseKeepAlive);
}

}  // namespace synod::api
