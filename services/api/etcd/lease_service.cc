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
#include "common/etcd/metadata.h"
#include "common/grpc/slow_clients.h"
#include "etcd/lease.pb.h"
#include "services/api/core/error_table.h"
#include "services/api/etcd/etcd_services.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

class LeaseGrantCall final : public UnaryCall<pb::LeaseGrantRequest, pb::LeaseGrantResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    if (const absl::Status status = ParseMetadata(); !status.ok()) return Fail(status);
    if (request_.ttl() > kv::kMaxLeaseTtl) return Fail(ToStatus(kv::Error::kLeaseTtlTooLarge));
    kv::LeaseGrantRequest grant{.id = request_.id(),
                                .ttl = std::max(request_.ttl(), options().min_lease_ttl),
                                .generated_id = request_.id() == 0};
    constexpr uint64_t kPositive = std::numeric_limits<int64_t>::max();
    while (grant.id == 0) grant.id = static_cast<int64_t>(RandomNumber() & kPositive);
    Propose(grant);
  }

 private:
  void OnApplied(kv::Result result) override {
    const auto& granted = std::get<kv::LeaseGrantResponse>(result.response);
    response_.set_id(granted.id);
    response_.set_ttl(granted.ttl);
    Reply(result.revision);
  }
};

class LeaseRevokeCall final : public UnaryCall<pb::LeaseRevokeRequest, pb::LeaseRevokeResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    if (const absl::Status status = ParseMetadata(); !status.ok()) return Fail(status);
    Propose(kv::LeaseRevokeRequest{request_.id()});
  }

 private:
  void OnApplied(kv::Result result) override {
    const auto* revoked = std::get_if<kv::LeaseRevokeResponse>(&result.response);
    if (revoked == nullptr || !revoked->more) return Reply(result.revision);
    // A retry with the same request ID receives the stored result and thus refers to the same
    // grant. The follow-up proposal is therefore idempotent and needs no request ID.
    ScheduleProposal(
        kv::LeaseRevokeRequest{.id = revoked->id, .grant = revoked->grant, .large = true});
  }
};

class LeaseTimeToLiveCall final
    : public UnaryCall<pb::LeaseTimeToLiveRequest, pb::LeaseTimeToLiveResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    if (const absl::Status status = ParseMetadata(); !status.ok()) return Fail(status);
    BeginRead(/*linearizable=*/true, request_.keys() ? ReadKind::kRange : ReadKind::kPoint);
  }

 private:
  // The granted TTL and the keys come from the local state. The remaining TTL comes from the
  // leader.
  void Read(const kv::ReadView& view) override {
    response_.Clear();
    response_.set_id(request_.id());
    const auto lease = view.FindLease(request_.id());
    if (lease.error != kv::Error::kNone) return FailRead(lease.error);
    if (!lease.response.has_value()) return ReplyWithoutLease(view.revision());
    response_.set_grantedttl(lease.response->ttl);
    if (request_.keys()) {
      auto keys = view.KeysOfLease(request_.id(),
                                   {[this] { return IsReadCancelled(); }, max_response_bytes()});
      if (keys.error != kv::Error::kNone) return FailRead(keys.error);
      for (std::string& key : keys.response) response_.add_keys(std::move(key));
    }
    const group::LeaseQuery query{.id = request_.id(), .grant = lease.response->grant};
    backend().QueryLease(query, Deadline(),
                         [this, revision = view.revision()](const group::LeaseOutcome& outcome) {
                           if (outcome.failure != group::Failure::kNone)
                             return Fail(FailureToStatus(outcome.failure));
                           if (outcome.result.kind == group::LeaseResult::Kind::kNoLease) {
                             return ReplyWithoutLease(revision);
                           }
                           response_.set_ttl(outcome.result.seconds);
                           Reply(revision);
                         });
  }

  kv::RequiredAccess RequiredAccess() const override {
    return kv::RequiredAccessFor(kv::ShowLease{request_.id(), request_.keys()});
  }

  void ReplyWithoutLease(kv::Revision revision) {
    response_.Clear();
    response_.set_id(request_.id());
    response_.set_ttl(-1);
    Reply(revision);
  }
};

// Unlike in etcd, the listing is linearizable, so it includes every lease that has been granted.
class LeaseLeasesCall final : public UnaryCall<pb::LeaseLeasesRequest, pb::LeaseLeasesResponse> {
 public:
  using UnaryCall::UnaryCall;

  void Begin() override {
    if (const absl::Status status = ParseMetadata(); !status.ok()) return Fail(status);
    BeginRead(/*linearizable=*/true, ReadKind::kRange);
  }

 private:
  static constexpr size_t kLeasesPerPage = 1024;
  static constexpr size_t kBytesPerLease = 64;  // Estimated size in the unencoded response.

  void Read(const kv::ReadView& view) override {
    pb::LeaseLeasesResponse response;
    for (int64_t after = 0;;) {
      if (IsReadCancelled()) return FailRead(kv::Error::kCancelled);
      const auto page = view.Leases(after, kLeasesPerPage);
      if (page.error != kv::Error::kNone) return FailRead(page.error);
      for (const kv::Lease& lease : page.response) response.add_leases()->set_id(lease.id);
      if (static_cast<size_t>(response.leases_size()) * kBytesPerLease > max_response_bytes()) {
        return FailRead(kv::Error::kResponseTooLarge);
      }
      if (page.response.size() < kLeasesPerPage) break;
      after = page.response.back().id;
    }
    response_.Swap(&response);
    Reply(view.revision());
  }
  kv::RequiredAccess RequiredAccess() const override {
    return kv::RequiredAccessFor(kv::ShowLeases());
  }
};

// A LeaseKeepAlive stream. As in etcd, responses are sent in request order. Renewals are processed
// concurrently because a client with thousands of leases sends them all at once.
//
// The call runs on its event loop, and backend results are posted to that loop. It finishes only
// when no renewals are outstanding.
class LeaseKeepAliveCall final : public AdmittedCall {
 public:
  LeaseKeepAliveCall(const LoopEnvironment& environment, const GrpcCallArgs& start)
      : AdmittedCall(environment, Method::kLeaseKeepAlive, start),
        server_(environment.server),
        gate_(environment.gate),
        loop_(start.connection->loop()),
        memory_(&server_.requests, client(), kCountedResponseBytes) {}

 private:
  // The stream is closed if the client sends requests faster than it reads responses and exceeds
  // either limit.
  static constexpr size_t kMaxPendingRenewals = 64 << 10;
  static constexpr size_t kMaxUnsentResponseBytes = 4 << 20;
  // Approximate memory use of a pending renewal.
  static constexpr size_t kBytesPerRenewal = 256;

  // A permission check that needs more seeks than this moves off the event loop.
  static constexpr int kMaxSeeksOnLoop = 8;
  static constexpr uint64_t kChecksPerBatch = 64;

  // Identifies a renewal by its sequence number and lease ID.
  struct Attempt {
    uint64_t number = 0;
    int64_t id = 0;
  };

  struct Renewal {
    pb::LeaseKeepAliveResponse response;
    bool completed = false;
  };

  void OnAdmitted() override {
    memory_.Reassign(client());
    FinishWhenDone();  // The server may have begun to drain during admission.
    if (Metadata(etcd::kHasLeaderKey) == "true" && !server_.backend->Status().leader) {
      End(ToStatus(group::Failure::kNoLeader));
    }
  }

  void OnMessage(absl::string_view bytes) override {
    if (end_.has_value()) return;
    pb::LeaseKeepAliveRequest request;
    if (const auto decoded = Decode(bytes, request); !decoded.ok()) return End(decoded.status());
    if (renewals_.size() >= kMaxPendingRenewals || unsent() >= kMaxUnsentResponseBytes ||
        !UpdateMemory()) {
      return End(ToStatus(group::Failure::kOverloaded));
    }
    Renewal& renewal = renewals_.emplace_back();
    renewal.response.set_id(request.id());
    // As in etcd, fill the header before renewing, so that the lease existed at the reported
    // revision.
    const std::shared_ptr<const kv::ReadView> view = server_.backend->View();
    FillHeader(server_, view->revision(), renewal.response.mutable_header());
    ++outstanding_;
    CatchUp();
  }

  // A renewal extends a lease, so it is authorized against linearizable state, even if the local
  // state shows authentication as disabled. A single read covers all waiting renewals.
  void CatchUp() {
    const uint64_t end = first_ + renewals_.size();
    if (next_unchecked_ == end || std::exchange(catching_up_, true)) return;
    gate_.Await(client(), Deadline(), [this, end](group::Failure read) { CheckUntil(end, read); });
  }

  // Processes the renewals with sequence numbers below `end`. `read` is the result of their
  // linearizable read. Yields to the event loop between batches, so that a long backlog does not
  // delay other clients.
  void CheckUntil(uint64_t end, group::Failure read) {
    const uint64_t batch_end = std::min(end, next_unchecked_ + kChecksPerBatch);
    while (next_unchecked_ < batch_end) {
      const uint64_t number = next_unchecked_++;
      read == group::Failure::kNone ? Check({number, renewals_[number - first_].response.id()})
                                    : OnRenewalDone(number, {read, {}});
    }
    if (batch_end < end) return loop_.Post([this, end, read] { CheckUntil(end, read); });
    catching_up_ = false;
    CatchUp();
  }

  // Returns false if the client's share of the request memory is used up.
  bool UpdateMemory() { return memory_.Resize(renewals_.size() * kBytesPerRenewal + unsent()); }
  void OnAllSent() override { UpdateMemory(); }

  absl::Duration Deadline() const {
    return server_.backend->Now() + server_.options.request_timeout;
  }

  // Checks that the client may write all keys of the lease. Returns the grant number of the lease
  // that was checked, or zero if the local view has no such lease. Thread-safe.
  absl::StatusOr<int64_t> AuthorizeRenewal(int64_t id, kv::IsCancelled is_cancelled) const {
    const std::shared_ptr<const kv::ReadView> view = server_.backend->View();
    const absl::Status status =
        Authorize(kv::RequiredAccessFor(kv::RenewLease{id}), *view, is_cancelled);
    if (!status.ok()) return status;
    const auto lease = view->FindLease(id);
    if (lease.error != kv::Error::kNone) return ToStatus(lease.error);
    return lease.response.has_value() ? lease.response->grant : 0;
  }

  void Check(Attempt attempt) {
    if (!server_.backend->View()->auth().enabled()) return Renew(attempt, /*grant=*/0);
    int seeks = 0;
    const auto grant = AuthorizeRenewal(attempt.id, [&seeks] { return ++seeks > kMaxSeeksOnLoop; });
    if (seeks <= kMaxSeeksOnLoop) return OnChecked(attempt, grant);
    const bool posted = server_.range_reads.Post(client(), [this, attempt] {
      const auto checked = AuthorizeRenewal(attempt.id, [this] { return cancelled(); });
      loop_.Post([this, attempt, checked] { OnChecked(attempt, checked); });
    });
    if (!posted) OnRenewalDone(attempt.number, {group::Failure::kOverloaded, {}});
  }

  void OnChecked(Attempt attempt, const absl::StatusOr<int64_t>& grant) {
    if (grant.ok() && *grant != 0) return Renew(attempt, *grant);
    if (grant.ok()) {
      return OnRenewalDone(attempt.number, {.result = {group::LeaseResult::Kind::kNoLease, 0}});
    }
    --outstanding_;
    End(grant.status());
  }

  // A nonzero `grant` restricts the renewal to the lease that was authorized.
  void Renew(Attempt attempt, int64_t grant) {
    const group::LeaseQuery query{.id = attempt.id, .renew = true, .grant = grant};
    server_.backend->QueryLease(
        query, Deadline(), [this, attempt](const group::LeaseOutcome& outcome) {
          loop_.Post([this, attempt, outcome] { OnRenewalDone(attempt.number, outcome); });
        });
  }

  void OnRenewalDone(uint64_t number, const group::LeaseOutcome& outcome) {
    --outstanding_;
    if (outcome.failure == group::Failure::kNone) {
      Renewal& renewal = renewals_[number - first_];
      renewal.response.set_ttl(outcome.result.seconds);  // Zero if the lease does not exist.
      renewal.completed = true;
      SendResponses();
    } else {
      SetEnd(ToStatus(outcome.failure));
    }
    FinishWhenDone();
  }

  void SendResponses() {
    std::string frames;
    for (; !renewals_.empty() && renewals_.front().completed; ++first_) {
      frames += GrpcFrame(renewals_.front().response);
      renewals_.pop_front();
    }
    if (!frames.empty()) Send(std::move(frames));
  }

  void OnHalfClose() override { End(absl::OkStatus()); }
  void OnDrain() override { End(ToStatus(group::Failure::kStopped)); }
  void OnCancel() override { End(absl::CancelledError()); }

  // Stops accepting requests. The call finishes once all outstanding renewals have completed.
  void End(const absl::Status& status) {
    SetEnd(status);
    FinishWhenDone();
  }

  void SetEnd(const absl::Status& status) {
    if (!end_.has_value() || end_->ok()) end_ = status;
  }

  void FinishWhenDone() {
    if (paused()) return;
    if (end_.has_value() && outstanding_ == 0 && !std::exchange(finished_, true)) Finish(*end_);
  }

  CallEnvironment& server_;
  ReadGate& gate_;
  EventLoop& loop_;
  MemoryShare memory_;
  std::deque<Renewal> renewals_;  // Renewals whose responses have not been sent.
  uint64_t first_ = 0;            // Sequence number of renewals_.front().
  uint64_t next_unchecked_ = 0;   // The first renewal that still needs a linearizable read.
  bool catching_up_ = false;
  size_t outstanding_ = 0;  // Number of renewals that have not completed.
  std::optional<absl::Status> end_;
  bool finished_ = false;
};

}  // namespace

void ServeLease(const LoopEnvironment& environment, GrpcMethods& methods) {
  Serve<LeaseGrantCall>(environment, Method::kLeaseGrant, methods);
  Serve<LeaseRevokeCall>(environment, Method::kLeaseRevoke, methods);
  Serve<LeaseTimeToLiveCall>(environment, Method::kLeaseTimeToLive, methods);
  Serve<LeaseLeasesCall>(environment, Method::kLeaseLeases, methods);
  methods[etcd::InfoOf(etcd::Method::kLeaseKeepAlive).path] =
      [&environment](const GrpcCallArgs& start) {
        return std::make_unique<LeaseKeepAliveCall>(environment, start);
      };
}

}  // namespace synod::api
