#include "services/group/leader/lessor.h"

#include <algorithm>
#include <limits>
#include <utility>
#include <variant>

#include "services/kv/command/command.h"

namespace synod::group {
namespace {

// Maximum delay in detecting an expired lease.
constexpr absl::Duration kExpiryPollInterval = absl::Milliseconds(200);
// Minimum interval between two checkpoints.
constexpr absl::Duration kCheckpointInterval = absl::Seconds(1);
// The time since the last checkpoint is lost in a leader change. It may grow to this fraction of
// the leader's term or of the shortest remaining TTL, whichever is less. A stable leader with
// long-lived leases therefore writes rarely.
constexpr int kCheckpointLagDivisor = 16;

// Limit on revocations of small leases in flight.
constexpr size_t kMaxSmallRevocations = 64;

// Delay before a failed revocation is retried.
constexpr absl::Duration kRevokeRetryDelay = absl::Seconds(1);

// Number of leases loaded per step. The applier is blocked while a page is loaded.
constexpr size_t kLeaseLoadPageSize = 1000;

bool Succeeded(const ProposeOutcome& outcome) {
  return outcome.failure == Failure::kNone && outcome.result.error == kv::Error::kNone;
}

}  // namespace

Lessor::Lessor(const Options& options, Group* group)
    : options_(options), group_(group), deps_(group->deps()) {
  group_->leader_tasks().RunEvery(kExpiryPollInterval,
                                  [this](const paxos::ReplicaStatus& status, Done done) {
                                    if (!HasTakenOver(status.leader_ballot))
                                      return TakeOver(status.leader_ballot, std::move(done));
                                    RevokeExpired();
                                    done();
                                  });
  group_->leader_tasks().RunEvery(
      kCheckpointInterval, [this](const paxos::ReplicaStatus& status, Done done) {
        Checkpoint(status.leader_ballot, std::numeric_limits<int64_t>::min(), std::move(done));
      });
}

void Lessor::Propose(const paxos::Ballot& ballot, const kv::Request& request, ProposeDone done) {
  const kv::CommandHeader header{.ballot_round = ballot.round, .ballot_node = ballot.node};
  group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(request, header),
                  absl::InfiniteDuration(), std::move(done));
}

// --- takeover ----------------------------------------------------------------------------------

bool Lessor::HasTakenOver(const paxos::Ballot& ballot) {
  absl::MutexLock lock(&mutex_);
  return ballot_ == ballot;
}

void Lessor::TakeOver(const paxos::Ballot& ballot, Done done) {
  Propose(ballot, kv::LeaseCheckpointRequest(),
          [this, ballot, done = std::move(done)](const ProposeOutcome& outcome) {
            if (!Succeeded(outcome)) return done();
            {
              absl::MutexLock lock(&mutex_);
              ballot_ = ballot;
              expiry_queue_.emplace();
              // The lease time resumes one election timeout from now, which extends every lease.
              const auto& stored = std::get<kv::LeaseCheckpointResponse>(outcome.result.response);
              const absl::Duration now = Now();
              const absl::Duration resume = now + options_.election_timeout;
              term_ = {.start = now, .origin = resume - absl::Milliseconds(stored.time_ms)};
            }
            Load(ballot, 0, done);
          });
}

void Lessor::Load(const paxos::Ballot& ballot, int64_t after, Done done) {
  size_t lease_count = 0;
  {
    // Hold the mutex while reading the page, so that a lease removed by OnApplied() is not
    // re-added.
    absl::MutexLock lock(&mutex_);
    if (!IsActiveAt(ballot)) return done();
    const auto page = deps_.state->View()->Leases(after, kLeaseLoadPageSize);
    for (const kv::Lease& lease : page.response) {
      expiry_queue_->TakeOver(lease, Now(), options_.election_timeout);
    }
    lease_count = expiry_queue_->size();
    after = page.response.size() == kLeaseLoadPageSize ? page.response.back().id : 0;
  }
  if (after != 0) {
    group_->leader_tasks().RunAfter(absl::ZeroDuration(),
                                    [this, ballot, after, done] { Load(ballot, after, done); });
    return;
  }
  if (lease_count > 0) deps_.logger->Info("took over leases").With("leases", lease_count);
  done();
}

void Lessor::OnApplied(absl::Span<const kv::Result> results) {
  for (const kv::Result& result : results) {
    if (result.error != kv::Error::kNone || result.repeated) continue;
    const auto* granted = std::get_if<kv::LeaseGrantResponse>(&result.response);
    const auto* revoked = std::get_if<kv::LeaseRevokeResponse>(&result.response);
    if (granted == nullptr && revoked == nullptr) continue;
    absl::MutexLock lock(&mutex_);
    if (!expiry_queue_.has_value()) continue;
    // Free the queue after losing leadership.
    if (!group_->leader_tasks().IsLeaderAt(ballot_)) {
      expiry_queue_.reset();
    } else if (granted != nullptr) {
      expiry_queue_->Grant({granted->id, granted->grant}, granted->ttl, Now());
    } else if (!revoked->more) {
      expiry_queue_->Remove({revoked->id, revoked->grant});
    }
  }
}

// --- expiry ------------------------------------------------------------------------------------

void Lessor::RevokeExpired() {
  std::vector<kv::LeaseRevokeRequest> requests;
  paxos::Ballot ballot;
  {
    absl::MutexLock lock(&mutex_);
    if (!expiry_queue_.has_value()) return;
    ballot = ballot_;
    const size_t free_slots = kMaxSmallRevocations - term_.small_revocations;
    for (const GrantRef& ref : expiry_queue_->TakeExpired(Now(), free_slots)) {
      requests.push_back({.id = ref.id, .grant = ref.grant});
      ++term_.small_revocations;
    }
    if (!term_.large_revocation && !term_.large.empty()) {
      const GrantRef ref = term_.large.front();
      term_.large.pop_front();
      requests.push_back({.id = ref.id, .grant = ref.grant, .large = true});
      term_.large_revocation = true;
    }
  }
  for (const kv::LeaseRevokeRequest& request : requests) {
    Propose(ballot, request, [this, ballot, request](const ProposeOutcome& outcome) {
      OnRevoked(ballot, request, outcome);
    });
  }
}

void Lessor::OnRevoked(const paxos::Ballot& ballot, const kv::LeaseRevokeRequest& request,
                       const ProposeOutcome& outcome) {
  const bool succeeded = Succeeded(outcome);
  {
    absl::MutexLock lock(&mutex_);
    if (!IsActiveAt(ballot)) return;
    if (!request.large) --term_.small_revocations;
    const GrantRef ref{request.id, request.grant};
    if (!succeeded) {
      expiry_queue_->RetryExpiry(ref, Now() + kRevokeRetryDelay);
    } else if (std::get<kv::LeaseRevokeResponse>(outcome.result.response).more) {
      term_.large.push_back(ref);
    }
  }
  if (request.large) {
    // Yield the applier to other writes for as long as this revocation took.
    group_->leader_tasks().RunAfter(succeeded ? outcome.result.apply_time : kRevokeRetryDelay,
                                    [this, ballot] { AllowLargeRevocation(ballot); });
  } else if (succeeded) {  // After a rejection the next revocation would be rejected too.
    RevokeExpired();
  }
}

void Lessor::AllowLargeRevocation(const paxos::Ballot& ballot) {
  {
    absl::MutexLock lock(&mutex_);
    if (!IsActiveAt(ballot)) return;
    term_.large_revocation = false;
  }
  RevokeExpired();
}

// --- checkpoints -------------------------------------------------------------------------------

void Lessor::Checkpoint(const paxos::Ballot& ballot, int64_t from, Done done) {
  kv::LeaseCheckpointRequest request;
  LeaseExpiryQueue::CheckpointPage page;
  bool needed = false;
  {
    absl::MutexLock lock(&mutex_);
    if (!IsActiveAt(ballot)) return done();
    const absl::Duration now = Now();
    page = expiry_queue_->TakeCheckpoints(from, now);
    // The current time is rounded down and deadlines are rounded up, so no lease ends early.
    request.time_ms = std::max<int64_t>(0, absl::ToInt64Milliseconds(now - term_.origin));
    for (const auto& [ref, end] : page.due) {
      const int64_t end_ms = std::max<int64_t>(0, absl::ToInt64Milliseconds(end - term_.origin));
      request.leases.push_back({.id = ref.id, .grant = ref.grant, .time_ms = end_ms + 1});
    }
    needed = !request.leases.empty();
    if (page.earliest_expiry.has_value()) {
      const absl::Duration max_lag =
          std::min(now - term_.start, *page.earliest_expiry - now) / kCheckpointLagDivisor;
      needed = needed || now - term_.last_checkpoint >= std::max(max_lag, kCheckpointInterval);
    }
    if (needed) term_.last_checkpoint = now;
  }
  const auto next_page = [this, ballot, next = page.next, done = std::move(done)] {
    if (!next.has_value()) return done();
    group_->leader_tasks().RunAfter(
        absl::ZeroDuration(), [this, ballot, next, done] { Checkpoint(ballot, *next, done); });
  };
  if (!needed) return next_page();
  ProposeCheckpoint(ballot, request, next_page);
}

void Lessor::ProposeCheckpoint(const paxos::Ballot& ballot,
                               const kv::LeaseCheckpointRequest& request, Done done) {
  Propose(ballot, request,
          [this, ballot, leases = request.leases, done](const ProposeOutcome& outcome) {
            {
              absl::MutexLock lock(&mutex_);
              for (const auto& [id, grant, time_ms] : leases) {
                if (!IsActiveAt(ballot)) break;
                // After a failure the log may or may not hold a deadline.
                const bool cleared = Succeeded(outcome) && time_ms == 0;
                expiry_queue_->SetCheckpointState(
                    {id, grant}, cleared ? LeaseExpiryQueue::CheckpointState::kNone
                                         : LeaseExpiryQueue::CheckpointState::kStored);
              }
            }
            done();
          });
}

// --- queries -----------------------------------------------------------------------------------

void Lessor::Query(std::vector<LeaseQuery> queries, absl::Duration deadline,
                   LeaseResultsDone done) {
  group_->AwaitReadable(deadline, [this, requested_at = Now(), queries = std::move(queries),
                                   done = std::move(done)](Failure failure) {
    std::vector<LeaseResult> results(queries.size());
    Deadlines to_clear;
    paxos::Ballot ballot;
    {
      absl::MutexLock lock(&mutex_);
      // A new leader extends leases by only one election timeout, so an older leadership
      // confirmation is not safe to use.
      const bool confirmed =
          failure == Failure::kNone && Now() - requested_at <= options_.election_timeout;
      if (confirmed && expiry_queue_.has_value() && group_->leader_tasks().IsLeaderAt(ballot_)) {
        ballot = ballot_;
        const std::shared_ptr<const kv::ReadView> view = deps_.state->View();
        for (size_t i = 0; i < queries.size(); ++i) {
          results[i] = Evaluate(queries[i], *view, to_clear);
        }
      }
    }
    if (!to_clear.empty()) ProposeCheckpoint(ballot, {.leases = std::move(to_clear)}, [] {});
    done(std::move(results));
  });
}

LeaseResult Lessor::Evaluate(const LeaseQuery& query, const kv::ReadView& view,
                             Deadlines& to_clear) {
  using Kind = LeaseResult::Kind;
  const LeaseExpiryQueue::Entry* lease = expiry_queue_->Find(query.id);
  if (lease == nullptr) {
    // The lease may not have been loaded yet.
    const auto stored = view.FindLease(query.id);
    const bool not_found = stored.error == kv::Error::kNone && !stored.response.has_value();
    return {not_found ? Kind::kNoLease : Kind::kRetry, 0};
  }
  if (query.grant != 0 && query.grant != lease->grant) return {Kind::kNoLease, 0};
  const absl::Duration now = Now();
  if (!query.renew) {
    // A takeover may extend a lease beyond its granted TTL. Hide the extension from clients.
    const int64_t remaining = absl::ToInt64Seconds(lease->expiry - now);
    return {Kind::kSeconds, std::clamp<int64_t>(remaining, 0, lease->ttl)};
  }
  // The lease has expired. Make the caller retry, so that "not found" is reported only after the
  // revocation has been applied.
  if (lease->revoking || lease->expiry <= now) return {};
  if (lease->checkpoint_state == LeaseExpiryQueue::CheckpointState::kPending) return {};
  expiry_queue_->Renew(query.id, now);
  if (lease->checkpoint_state == LeaseExpiryQueue::CheckpointState::kNone)
    return {Kind::kSeconds, lease->ttl};
  // The caller retries, and is acknowledged once the checkpoint has been cleared.
  expiry_queue_->SetCheckpointState({query.id, lease->grant},
                                    LeaseExpiryQueue::CheckpointState::kPending);
  to_clear.push_back({.id = query.id, .grant = lease->grant});
  return {};
}

}  // namespace synod::group
