#include "services/replication/cluster/lease/lessor.h"

#include <algorithm>
#include <limits>
#include <utility>
#include <variant>

#include "services/store/kv/command/command.h"
#include "services/store/kv/lease_reads.h"
#include "services/store/kv/probe_write.h"

namespace synod::cluster {
namespace {

// Maximum delay in detecting an expired lease.
constexpr absl::Duration kExpiryPollInterval = absl::Milliseconds(200);
// Minimum interval between two checkpoints. A checkpoint writes lease deadlines and the current
// value of the lease clock to the log (see lessor.h).
constexpr absl::Duration kCheckpointInterval = absl::Seconds(1);
// A new leader resumes the lease timers from the last checkpoint, so the leases gain the time that
// has passed since that checkpoint. To limit this gain, the leader writes a checkpoint at least
// every T / kCheckpointLagDivisor. T is the smaller of two durations: the shortest remaining TTL,
// and the time since this member became the leader. A stable leader with long-lived leases
// therefore rarely writes checkpoints.
constexpr int kCheckpointLagDivisor = 16;

// Maximum number of small revocations in flight. A revocation is small if its lease has few keys.
constexpr size_t kMaxSmallRevocationsInFlight = 64;

// Delay before a failed revocation is retried.
constexpr absl::Duration kRevokeRetryDelay = absl::Seconds(1);

// Number of leases loaded per page. Loading a page may block the thread that applies log entries.
constexpr size_t kLeaseLoadPageSize = 1000;

bool Succeeded(const group::ProposeOutcome& outcome) {
  return outcome.failure == group::Failure::kNone && outcome.result.error == kv::Error::kNone;
}

}  // namespace

Lessor::Lessor(const Options& options, group::Group* group)
    : options_(options), group_(group), deps_(group->deps()) {
  group_->leader_tasks().RunEvery(kExpiryPollInterval,
                                  [this](const paxos::ReplicaStatus& status, DoneCallback done) {
                                    // A standby's leases end when those of etcd do.
                                    if (deps_.state->View()->alarms().is_standby()) return done();
                                    if (!HasTakenOver(status.leader_ballot))
                                      return TakeOver(status.leader_ballot, std::move(done));
                                    RevokeExpired();
                                    done();
                                  });
  group_->leader_tasks().RunEvery(kCheckpointInterval, [this](const paxos::ReplicaStatus& status,
                                                              DoneCallback done) {
    WriteCheckpoints(status.leader_ballot, std::numeric_limits<int64_t>::min(), std::move(done));
  });
}

void Lessor::Propose(const paxos::Ballot& ballot, const kv::Request& request,
                     group::ProposeCallback done) {
  const kv::CommandHeader header{.ballot_round = ballot.round,
                                 .ballot_node = ballot.node,
                                 .allowance = options_.command_limits.AllowanceFor(request)};
  group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(request, header),
                  MonotonicTime::InfiniteFuture(), std::move(done));
}

// --- takeover ----------------------------------------------------------------------------------

bool Lessor::HasTakenOver(const paxos::Ballot& ballot) {
  absl::MutexLock lock(&mutex_);
  return ballot_ == ballot;
}

void Lessor::TakeOver(const paxos::Ballot& ballot, DoneCallback done) {
  Propose(ballot, kv::LeaseCheckpointRequest(),
          [this, ballot, done = std::move(done)](const group::ProposeOutcome& outcome) {
            if (!Succeeded(outcome)) return done();
            {
              absl::MutexLock lock(&mutex_);
              ballot_ = ballot;
              expiry_queue_.emplace();
              // Resume the lease clock (see kv/lease/leases.h) one election timeout from now. This
              // extends every lease by that amount.
              const auto& stored = std::get<kv::LeaseCheckpointResponse>(outcome.result.response);
              const MonotonicTime now = Now();
              const MonotonicTime resume_time = now + options_.election_timeout;
              takeover_ = {.start_time = now,
                           .lease_clock_origin = resume_time - absl::Milliseconds(stored.time_ms)};
            }
            LoadLeases(ballot, 0, done);
          });
}

void Lessor::LoadLeases(const paxos::Ballot& ballot, int64_t after_id, DoneCallback done) {
  size_t lease_count = 0;
  {
    // Hold the mutex while reading the page. Otherwise, the loop below could add back a lease that
    // OnApplied() has just removed.
    absl::MutexLock lock(&mutex_);
    if (!IsActiveAt(ballot)) return done();
    const auto page = kv::ListLeases(*deps_.state->View(), after_id, kLeaseLoadPageSize);
    if (!page) {  // The remaining leases would never expire.
      deps_.logger->Warn("failed to read the leases; will retry");
      group_->leader_tasks().RunAfter(kRevokeRetryDelay, [this, ballot, after_id, done] {
        LoadLeases(ballot, after_id, done);
      });
      return;
    }
    for (const kv::Lease& lease : *page) {
      expiry_queue_->TakeOver(lease, Now(), options_.election_timeout);
    }
    lease_count = expiry_queue_->size();
    after_id = page->size() == kLeaseLoadPageSize ? page->back().id : 0;
  }
  if (after_id != 0) {
    group_->leader_tasks().RunAfter(absl::ZeroDuration(), [this, ballot, after_id, done] {
      LoadLeases(ballot, after_id, done);
    });
    return;
  }
  if (lease_count > 0) deps_.logger->Info("took over leases").With("leases", lease_count);
  done();
}

void Lessor::OnApplied(absl::Span<const kv::Result> results) {
  for (const kv::Result& result : results) {
    if (result.error != kv::Error::kNone || result.is_duplicate) continue;
    const auto* grant_response = std::get_if<kv::LeaseGrantResponse>(&result.response);
    const auto* revoke_response = std::get_if<kv::LeaseRevokeResponse>(&result.response);
    if (grant_response == nullptr && revoke_response == nullptr) continue;
    if (revoke_response != nullptr && revoke_response->more && revoke_response->keys > 0)
      Logger::LimitReached(deps_.logger, Limit::kLeaseKeys).With("lease", revoke_response->id);
    absl::MutexLock lock(&mutex_);
    if (!expiry_queue_.has_value()) continue;
    // Free the queue if this member is no longer the leader.
    if (!group_->leader_tasks().IsLeaderAt(ballot_)) {
      expiry_queue_.reset();
    } else if (grant_response != nullptr) {
      expiry_queue_->Grant({grant_response->id, grant_response->grant_id}, grant_response->ttl,
                           Now());
    } else if (!revoke_response->more) {  // `more` means that the lease still has keys to delete.
      expiry_queue_->Remove({revoke_response->id, revoke_response->grant_id});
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
    const size_t max_new_revocations =
        kMaxSmallRevocationsInFlight - takeover_.small_revocations_in_flight;
    for (const GrantRef& ref : expiry_queue_->TakeExpired(Now(), max_new_revocations)) {
      requests.push_back({.id = ref.id, .grant_id = ref.grant_id});
      ++takeover_.small_revocations_in_flight;
    }
    if (!takeover_.large_revocation_active && !takeover_.large_revocation_queue.empty()) {
      const GrantRef ref = takeover_.large_revocation_queue.front();
      takeover_.large_revocation_queue.pop_front();
      requests.push_back({.id = ref.id, .grant_id = ref.grant_id, .allow_large = true});
      takeover_.large_revocation_active = true;
    }
  }
  for (const kv::LeaseRevokeRequest& request : requests) {
    // A replica that cannot apply a chosen command must discard its state. A revocation that needs
    // damaged records is therefore treated as a failed proposal, which is retried later.
    if (options_.may_be_damaged()) {
      group::ProposeOutcome probe;
      probe.result.error = kv::ProbeWrite(*deps_.state->View(), request, [] { return false; });
      if (probe.result.error != kv::Error::kNone) {
        OnRevoked(ballot, request, probe);
        continue;
      }
    }
    Propose(ballot, request, [this, ballot, request](const group::ProposeOutcome& outcome) {
      OnRevoked(ballot, request, outcome);
    });
  }
}

void Lessor::OnRevoked(const paxos::Ballot& ballot, const kv::LeaseRevokeRequest& request,
                       const group::ProposeOutcome& outcome) {
  const bool succeeded = Succeeded(outcome);
  {
    absl::MutexLock lock(&mutex_);
    if (!IsActiveAt(ballot)) return;
    if (!request.allow_large) --takeover_.small_revocations_in_flight;
    const GrantRef ref{request.id, request.grant_id};
    if (!succeeded) {
      expiry_queue_->RetryExpiry(ref, Now() + kRevokeRetryDelay);
    } else if (std::get<kv::LeaseRevokeResponse>(outcome.result.response).more) {
      takeover_.large_revocation_queue.push_back(ref);
    } else {
      deps_.metrics->leases_expired.Increment();
    }
  }
  if (request.allow_large) {
    // Before the next large revocation, give other writes a chance to be applied. The pause lasts
    // as long as this revocation took.
    group_->leader_tasks().RunAfter(succeeded ? outcome.result.apply_time : kRevokeRetryDelay,
                                    [this, ballot] { AllowNextLargeRevocation(ballot); });
  } else if (succeeded) {  // After a failure, an immediate retry would fail too.
    RevokeExpired();
  }
}

void Lessor::AllowNextLargeRevocation(const paxos::Ballot& ballot) {
  {
    absl::MutexLock lock(&mutex_);
    if (!IsActiveAt(ballot)) return;
    takeover_.large_revocation_active = false;
  }
  RevokeExpired();
}

// --- checkpoints -------------------------------------------------------------------------------

void Lessor::WriteCheckpoints(const paxos::Ballot& ballot, int64_t first_id, DoneCallback done) {
  kv::LeaseCheckpointRequest request;
  LeaseExpiryQueue::CheckpointPage page;
  bool should_propose = false;
  {
    absl::MutexLock lock(&mutex_);
    if (!IsActiveAt(ballot)) return done();
    const MonotonicTime now = Now();
    page = expiry_queue_->TakeDueCheckpoints(first_id, now);
    // The current time is rounded down and deadlines are rounded up, so that no lease expires
    // early.
    request.time_ms =
        std::max<int64_t>(0, absl::ToInt64Milliseconds(now - takeover_.lease_clock_origin));
    for (const auto& [ref, expiry] : page.due_leases) {
      const int64_t expiry_ms =
          std::max<int64_t>(0, absl::ToInt64Milliseconds(expiry - takeover_.lease_clock_origin));
      request.leases.push_back({.id = ref.id, .grant_id = ref.grant_id, .time_ms = expiry_ms + 1});
    }
    should_propose = !request.leases.empty();
    if (page.earliest_expiry.has_value()) {
      const absl::Duration max_lag =
          std::min(now - takeover_.start_time, *page.earliest_expiry - now) / kCheckpointLagDivisor;
      should_propose = should_propose || now - takeover_.last_checkpoint_time >=
                                             std::max(max_lag, kCheckpointInterval);
    }
    if (should_propose) takeover_.last_checkpoint_time = now;
  }
  const auto process_next_page = [this, ballot, next_first_id = page.next_page_first_id,
                                  done = std::move(done)] {
    if (!next_first_id.has_value()) return done();
    group_->leader_tasks().RunAfter(absl::ZeroDuration(), [this, ballot, next_first_id, done] {
      WriteCheckpoints(ballot, *next_first_id, done);
    });
  };
  if (!should_propose) return process_next_page();
  ProposeCheckpoint(ballot, request, process_next_page);
}

void Lessor::ProposeCheckpoint(const paxos::Ballot& ballot,
                               const kv::LeaseCheckpointRequest& request, DoneCallback done) {
  Propose(ballot, request,
          [this, ballot, leases = request.leases, done](const group::ProposeOutcome& outcome) {
            {
              absl::MutexLock lock(&mutex_);
              for (const auto& [id, grant_id, time_ms] : leases) {
                if (!IsActiveAt(ballot)) break;
                // If the proposal failed, the log may or may not hold a checkpoint. Assume that it
                // does.
                const bool cleared = Succeeded(outcome) && time_ms == 0;
                expiry_queue_->SetCheckpointState(
                    {id, grant_id}, cleared ? LeaseExpiryQueue::CheckpointState::kNone
                                            : LeaseExpiryQueue::CheckpointState::kStored);
              }
            }
            done();
          });
}

// --- queries -----------------------------------------------------------------------------------

// A confirmation expires after one election timeout, because that is all the extra time that a new
// leader gives to each lease. Reusing it for only half as long leaves time to deliver the response.
void Lessor::Query(std::vector<LeaseQuery> queries, MonotonicTime deadline,
                   LeaseResultsCallback done) {
  if (std::ranges::all_of(queries, [](const LeaseQuery& query) { return query.grant_id != 0; })) {
    std::vector<LeaseResult> results = EvaluateAll(queries, options_.election_timeout / 2);
    // If a lease is missing, this replica may not have applied its grant yet.
    const auto is_ok = [](const LeaseResult& result) {
      return result.kind == LeaseResult::Kind::kOk;
    };
    if (std::ranges::all_of(results, is_ok)) return done(std::move(results));
  }
  group_->AwaitReadable(deadline, [this, start = Now(), queries = std::move(queries),
                                   done = std::move(done)](group::Failure failure) {
    if (failure != group::Failure::kNone) return done(std::vector<LeaseResult>(queries.size()));
    if (absl::MutexLock lock(&mutex_); group_->leader_tasks().IsLeaderAt(ballot_))
      takeover_.confirmation_time = std::max(takeover_.confirmation_time, start);
    done(EvaluateAll(queries, options_.election_timeout));
  });
}

std::vector<LeaseResult> Lessor::EvaluateAll(absl::Span<const LeaseQuery> queries,
                                             absl::Duration max_age) {
  std::vector<LeaseResult> results(queries.size());
  Deadlines checkpoints_to_clear;
  paxos::Ballot ballot;
  {
    absl::MutexLock lock(&mutex_);
    if (!expiry_queue_.has_value() || Now() > takeover_.confirmation_time + max_age ||
        !group_->leader_tasks().IsLeaderAt(ballot_)) {
      return results;
    }
    ballot = ballot_;
    for (size_t i = 0; i < queries.size(); ++i)
      results[i] = Evaluate(queries[i], checkpoints_to_clear);
  }
  if (!checkpoints_to_clear.empty())
    ProposeCheckpoint(ballot, {.leases = std::move(checkpoints_to_clear)}, [] {});
  return results;
}

LeaseResult Lessor::Evaluate(const LeaseQuery& query, Deadlines& checkpoints_to_clear) {
  using Kind = LeaseResult::Kind;
  const LeaseExpiryQueue::Entry* lease = expiry_queue_->Find(query.id);
  if (lease == nullptr) {
    // The lease may exist in the store even though LoadLeases() has not reached it yet.
    const auto stored = kv::FindLease(*deps_.state->View(), query.id);
    const bool not_found = stored && !stored->has_value();
    return {not_found ? Kind::kNotFound : Kind::kRetry, 0};
  }
  if (query.grant_id != 0 && query.grant_id != lease->grant_id) return {Kind::kNotFound, 0};
  const MonotonicTime now = Now();
  if (!query.renew) {
    // A takeover may extend a lease beyond its granted TTL. Hide the extension from clients.
    const int64_t remaining_seconds = absl::ToInt64Seconds(lease->expiry - now);
    return {Kind::kOk, std::clamp<int64_t>(remaining_seconds, 0, lease->ttl)};
  }
  // If the lease has expired, make the caller retry, so that "not found" is reported only after the
  // revocation has been applied.
  if (lease->revoking || lease->expiry <= now) return {};  // The default result is kRetry.
  if (lease->checkpoint_state == LeaseExpiryQueue::CheckpointState::kPending) return {};
  expiry_queue_->Renew(query.id, now);
  if (lease->checkpoint_state == LeaseExpiryQueue::CheckpointState::kNone) {
    deps_.metrics->leases_renewed.Increment();
    return {Kind::kOk, lease->ttl};
  }
  // Make the caller retry. The renewal succeeds once the checkpoint has been cleared.
  expiry_queue_->SetCheckpointState({query.id, lease->grant_id},
                                    LeaseExpiryQueue::CheckpointState::kPending);
  checkpoints_to_clear.push_back({.id = query.id, .grant_id = lease->grant_id});
  return {};
}

}  // namespace synod::cluster
