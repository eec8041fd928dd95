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
#include "services/api/call/shard_steps.h"
#include "services/api/call/shard_waits.h"
#include "services/api/etcd/etcd_services.h"
#include "services/api/wire/error_table.h"
#include "services/store/kv/lease_reads.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

void LeaseGrant(Call& call, const pb::LeaseGrantRequest& request) {
  if (request.ttl() > kv::kMaxLeaseTtl) return call.Fail(ToStatus(kv::Error::kLeaseTtlTooLarge));
  kv::LeaseGrantRequest grant{.id = request.id(),
                              .ttl = std::max(request.ttl(), call.options().min_lease_ttl_seconds),
                              .generated_id = request.id() == 0};
  constexpr uint64_t kPositiveIdMask = std::numeric_limits<int64_t>::max();
  while (grant.id == 0) grant.id = static_cast<int64_t>(RandomNumber() & kPositiveIdMask);

  call.Write(grant, [&call](const absl::StatusOr<kv::Result>& result) {
    if (!result.ok()) return call.Fail(result.status());
    const auto& granted = std::get<kv::LeaseGrantResponse>(result->response);
    pb::LeaseGrantResponse response;
    response.set_id(granted.id);
    response.set_ttl(granted.ttl);
    call.Respond(std::move(response), result->revision);
  });
}

// Writes `revocation`, and repeats until the lease has no keys left. `has_deleted_keys` tells
// whether an earlier write of this call has deleted some.
void RevokeLease(Call& call, const kv::LeaseRevokeRequest& revocation, bool has_deleted_keys) {
  call.Write(revocation, [&call, has_deleted_keys](const absl::StatusOr<kv::Result>& result) {
    if (!result.ok()) {
      // A rejection would tell the client that the lease is intact.
      const bool is_misleading = has_deleted_keys && !absl::IsUnavailable(result.status());
      return call.Fail(is_misleading ? ToStatus(group::Failure::kTimeout) : result.status());
    }
    const auto* revoked = std::get_if<kv::LeaseRevokeResponse>(&result->response);
    if (revoked == nullptr || !revoked->more)
      return call.Respond(pb::LeaseRevokeResponse(), result->revision);

    // The grant ID distinguishes this lease from a later one with the same lease ID. The next write
    // is therefore idempotent and needs no request ID. If the client retries the revocation, the
    // stored result of its first attempt contains the same grant ID.
    RevokeLease(call, {.id = revoked->id, .grant_id = revoked->grant_id, .allow_large = true},
                has_deleted_keys || revoked->keys > 0);
  });
}

void LeaseRevoke(Call& call, const pb::LeaseRevokeRequest& request) {
  // The first write names no grant, because a retry with the same request ID must be identical.
  RevokeLease(call, {.id = request.id()}, /*has_deleted_keys=*/false);
}

void RespondLeaseNotFound(Call& call, int64_t id, kv::Revision revision) {
  pb::LeaseTimeToLiveResponse response;
  response.set_id(id);
  response.set_ttl(-1);
  call.Respond(std::move(response), revision);
}

// The granted TTL and the keys come from the local state. The remaining TTL comes from the leader.
void LeaseTimeToLive(Call& call, const pb::LeaseTimeToLiveRequest& request) {
  const ReadOptions options{
      .access = kv::RequiredAccessFor(kv::GetLeaseAction{request.id(), request.keys()}),
      .kind = request.keys() ? ReadKind::kRange : ReadKind::kPoint};
  auto& key_reader = call.Own<LeaseKeyReader>();
  call.Read(options, [&call, &request, &key_reader](const kv::ReadView& view) {
    if (view.alarms().is_standby()) return call.Fail(ToStatus(kv::Error::kStandby));
    const auto found = kv::FindLease(view, request.id());
    if (!found) return call.reader().FailOrRestart(found.error());
    const std::optional<kv::Lease>& lease = *found;
    if (!lease.has_value()) return RespondLeaseNotFound(call, request.id(), view.revision());
    const auto response = std::make_shared<pb::LeaseTimeToLiveResponse>();
    response->set_id(request.id());
    response->set_grantedttl(lease->ttl);
    if (request.keys()) {
      std::optional<std::vector<std::string>> keys = key_reader.Read(call, view, *lease);
      if (!keys.has_value()) return;
      for (std::string& key : *keys) response->add_keys(std::move(key));
    }

    call.backend().QueryLease(
        {.id = request.id(), .grant_id = lease->grant_id}, call.deadline().value(),
        [&call, response, revision = view.revision()](const cluster::LeaseOutcome& outcome) {
          if (outcome.failure != group::Failure::kNone) return call.FailWith(outcome.failure);
          if (outcome.result.kind == cluster::LeaseResult::Kind::kNotFound)
            return RespondLeaseNotFound(call, response->id(), revision);
          response->set_ttl(outcome.result.ttl_seconds);
          call.Respond(std::move(*response), revision);
        });
  });
}

// Unlike in etcd, the listing is linearizable, so it includes every lease that has been granted.
void LeaseLeases(Call& call, const pb::LeaseLeasesRequest&) {
  static constexpr size_t kLeasesPerPage = 1024;
  static constexpr size_t kBytesPerLease = 64;  // Estimated memory use in the response.
  const ReadOptions options{.access = kv::RequiredAccessFor(kv::ListLeasesAction()),
                            .kind = ReadKind::kRange};
  call.Read(options, [&call](const kv::ReadView& view) {
    if (auto status = AuthorizeRemoteLeaseKeys(call, view); !status.ok()) return call.Fail(status);

    ScheduledRead& reader = call.reader();
    pb::LeaseLeasesResponse response;
    for (int64_t last_lease_id = 0;;) {
      if (reader.limits().is_cancelled()) return reader.FailOrRestart(kv::Error::kCancelled);
      const auto page = kv::ListLeases(view, last_lease_id, kLeasesPerPage);
      if (!page) return reader.FailOrRestart(page.error());
      for (const kv::Lease& lease : *page) response.add_leases()->set_id(lease.id);
      if (static_cast<size_t>(response.leases_size()) * kBytesPerLease >
          reader.limits().max_response_bytes) {
        return reader.FailOrRestart(kv::Error::kResponseTooLarge);
      }
      if (page->size() < kLeasesPerPage) break;
      last_lease_id = page->back().id;
    }
    call.Respond(std::move(response), view.revision());
  });
}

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
    if (view->alarms().is_standby()) return ToStatus(kv::Error::kStandby);
    const auto lease = kv::FindLease(*view, id);
    if (!lease) return ToStatus(lease.error());
    return lease->has_value() ? (*lease)->grant_id : 0;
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
  calls.Add(kLeaseGrant, LeaseGrant);
  calls.Add(kLeaseRevoke, LeaseRevoke);
  calls.Add(kLeaseTimeToLive, LeaseTimeToLive);
  calls.Add(kLeaseLeases, LeaseLeases);
  calls.AddStream<LeaseKeepAliveCall>(kLeaseKeepAlive);
}

}  // namespace synod::api
