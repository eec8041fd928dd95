#include "services/group/leader/lease_keeper.h"

#include <algorithm>
#include <limits>
#include <utility>
#include <variant>

#include "services/kv/command.h"

namespace synod::group {
namespace {

// How late the end of a lease is noticed, at most.
constexpr absl::Duration kLook = absl::Milliseconds(200);
// Minimum interval between two checkpoints.
constexpr absl::Duration kCheckpointInterval = absl::Seconds(1);
// The time since the last checkpoint is lost in a leader change. It may grow to this fraction of
// the leader's term or of the shortest remaining TTL, whichever is less. A stable leader with
// long-lived leases therefore writes rarely.
constexpr int kCheckpointLagDivisor = 16;

// Limit on revocations of small leases in flight.
constexpr size_t kMaxSmallRevocations = 64;

// When a revocation that was refused is tried again.
constexpr absl::Duration kPause = absl::Seconds(1);

// Leases read at once: the applier waits for as many.
constexpr size_t kPageLeases = 1000;

bool IsDone(const ProposeOutcome& outcome) {
  return outcome.failure == Failure::kNone && outcome.result.error == kv::Error::kNone;
}

}  // namespace

LeaseKeeper::LeaseKeeper(const Options& options, Group* group)
    : options_(options), group_(group), around_(group->around()) {
  group_->duties().Every(kLook, [this](const paxos::ReplicaStatus& leading, Done done) {
    if (!Took(leading.leader_ballot)) return TakeOver(leading.leader_ballot, std::move(done));
    EndLeases();
    done();
  });
  group_->duties().Every(
      kCheckpointInterval, [this](const paxos::ReplicaStatus& leading, Done done) {
        Checkpoint(leading.leader_ballot, std::numeric_limits<int64_t>::min(), std::move(done));
      });
}

void LeaseKeeper::Propose(const paxos::Ballot& ballot, const kv::Request& request,
                          ProposeDone done) {
  const kv::CommandHeader header{.ballot_round = ballot.round, .ballot_node = ballot.node};
  group_->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(request, header),
                  absl::InfiniteDuration(), std::move(done));
}

// --- a new leader ------------------------------------------------------------------------------

bool LeaseKeeper::Took(const paxos::Ballot& ballot) {
  absl::MutexLock lock(&mutex_);
  return ballot_ == ballot;
}

void LeaseKeeper::TakeOver(const paxos::Ballot& ballot, Done done) {
  Propose(ballot, kv::LeaseCheckpointRequest(),
          [this, ballot, done = std::move(done)](const ProposeOutcome& outcome) {
            if (!IsDone(outcome)) return done();
            {
              absl::MutexLock lock(&mutex_);
              ballot_ = ballot;
              clock_.emplace();
              // The lease time resumes one election timeout from now, which extends every lease.
              const auto& stored = std::get<kv::LeaseCheckpointResponse>(outcome.result.response);
              const absl::Duration now = Now();
              const absl::Duration resume = now + options_.election_timeout;
              term_ = {.start = now, .origin = resume - absl::Milliseconds(stored.time_ms)};
            }
            Load(ballot, 0, done);
          });
}

void LeaseKeeper::Load(const paxos::Ballot& ballot, int64_t after, Done done) {
  size_t known = 0;
  {
    // Held while the page is read: a lease that is in it cannot have been forgotten by OnApplied.
    absl::MutexLock lock(&mutex_);
    if (!Has(ballot)) return done();
    const auto page = around_.state->View()->Leases(after, kPageLeases);
    for (const kv::Lease& lease : page.response) {
      clock_->TakeOver(lease, Now(), options_.election_timeout);
    }
    known = clock_->size();
    after = page.response.size() == kPageLeases ? page.response.back().id : 0;
  }
  if (after != 0) {
    group_->duties().After(absl::ZeroDuration(),
                           [this, ballot, after, done] { Load(ballot, after, done); });
    return;
  }
  if (known > 0) around_.lines->Info("took over the leases").With("leases", known);
  done();
}

void LeaseKeeper::OnApplied(absl::Span<const kv::Result> results) {
  for (const kv::Result& result : results) {
    if (result.error != kv::Error::kNone || result.repeated) continue;
    const auto* granted = std::get_if<kv::LeaseGrantResponse>(&result.response);
    const auto* revoked = std::get_if<kv::LeaseRevokeResponse>(&result.response);
    if (granted == nullptr && revoked == nullptr) continue;
    absl::MutexLock lock(&mutex_);
    if (!clock_.has_value()) continue;
    // Its memory is of no use to one that does not lead any more.
    if (!group_->duties().Leads(ballot_)) {
      clock_.reset();
    } else if (granted != nullptr) {
      clock_->Grant({granted->id, granted->grant}, granted->ttl, Now());
    } else if (!revoked->more) {
      clock_->Forget({revoked->id, revoked->grant});
    }
  }
}

// --- leases that are over ----------------------------------------------------------------------

void LeaseKeeper::EndLeases() {
  std::vector<kv::LeaseRevokeRequest> requests;
  paxos::Ballot ballot;
  {
    absl::MutexLock lock(&mutex_);
    if (!clock_.has_value()) return;
    ballot = ballot_;
    const size_t room = kMaxSmallRevocations - term_.small_revocations;
    for (const GrantRef& ref : clock_->TakeEnded(Now(), room)) {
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
      OnEnded(ballot, request, outcome);
    });
  }
}

void LeaseKeeper::OnEnded(const paxos::Ballot& ballot, const kv::LeaseRevokeRequest& request,
                          const ProposeOutcome& outcome) {
  const bool done = IsDone(outcome);
  {
    absl::MutexLock lock(&mutex_);
    if (!Has(ballot)) return;
    if (!request.large) --term_.small_revocations;
    const GrantRef ref{request.id, request.grant};
    if (!done) {
      clock_->EndAgain(ref, Now() + kPause);
    } else if (std::get<kv::LeaseRevokeResponse>(outcome.result.response).more) {
      term_.large.push_back(ref);
    }
  }
  if (request.large) {
    // Leave the applier to other writes for as long as this revocation took.
    group_->duties().After(done ? outcome.result.apply_time : kPause,
                           [this, ballot] { AllowLargeRevocation(ballot); });
  } else if (done) {  // After a rejection the next revocation would be rejected too.
    EndLeases();
  }
}

void LeaseKeeper::AllowLargeRevocation(const paxos::Ballot& ballot) {
  {
    absl::MutexLock lock(&mutex_);
    if (!Has(ballot)) return;
    term_.large_revocation = false;
  }
  EndLeases();
}

// --- checkpoints -------------------------------------------------------------------------------

void LeaseKeeper::Checkpoint(const paxos::Ballot& ballot, int64_t from, Done done) {
  kv::LeaseCheckpointRequest request;
  LeaseClock::CheckpointPage page;
  bool needed = false;
  {
    absl::MutexLock lock(&mutex_);
    if (!Has(ballot)) return done();
    const absl::Duration now = Now();
    page = clock_->TakeCheckpoints(from, now);
    // The current time is rounded down and deadlines are rounded up, so no lease ends early.
    request.time_ms = std::max<int64_t>(0, absl::ToInt64Milliseconds(now - term_.origin));
    for (const auto& [ref, end] : page.due) {
      const int64_t end_ms = std::max<int64_t>(0, absl::ToInt64Milliseconds(end - term_.origin));
      request.leases.push_back({.id = ref.id, .grant = ref.grant, .time_ms = end_ms + 1});
    }
    needed = !request.leases.empty();
    if (page.earliest_end.has_value()) {
      const absl::Duration max_lag =
          std::min(now - term_.start, *page.earliest_end - now) / kCheckpointLagDivisor;
      needed = needed || now - term_.last_checkpoint >= std::max(max_lag, kCheckpointInterval);
    }
    if (needed) term_.last_checkpoint = now;
  }
  const auto go_on = [this, ballot, next = page.next, done = std::move(done)] {
    if (!next.has_value()) return done();
    group_->duties().After(absl::ZeroDuration(),
                           [this, ballot, next, done] { Checkpoint(ballot, *next, done); });
  };
  if (!needed) return go_on();
  ProposeCheckpoint(ballot, request, go_on);
}

void LeaseKeeper::ProposeCheckpoint(const paxos::Ballot& ballot,
                                    const kv::LeaseCheckpointRequest& request, Done done) {
  Propose(ballot, request,
          [this, ballot, leases = request.leases, done](const ProposeOutcome& outcome) {
            {
              absl::MutexLock lock(&mutex_);
              for (const auto& [id, grant, time_ms] : leases) {
                if (!Has(ballot)) break;
                // After a failure the log may or may not hold a deadline.
                const bool cleared = IsDone(outcome) && time_ms == 0;
                clock_->Note({id, grant},
                             cleared ? LeaseClock::Noted::kWhole : LeaseClock::Noted::kLess);
              }
            }
            done();
          });
}

// --- questions ---------------------------------------------------------------------------------

void LeaseKeeper::Ask(std::vector<LeaseQuestion> questions, absl::Duration deadline,
                      LeaseAnswersDone done) {
  group_->AwaitReadable(deadline, [this, asked_at = Now(), questions = std::move(questions),
                                   done = std::move(done)](Failure failure) {
    std::vector<LeaseAnswer> answers(questions.size());
    Deadlines to_clear;
    paxos::Ballot ballot;
    {
      absl::MutexLock lock(&mutex_);
      // A later leader has given at most an election timeout more since it was confirmed that there
      // was none.
      const bool confirmed =
          failure == Failure::kNone && Now() - asked_at <= options_.election_timeout;
      if (confirmed && clock_.has_value() && group_->duties().Leads(ballot_)) {
        ballot = ballot_;
        const std::shared_ptr<const kv::ReadView> view = around_.state->View();
        for (size_t i = 0; i < questions.size(); ++i) {
          answers[i] = Answer(questions[i], *view, to_clear);
        }
      }
    }
    if (!to_clear.empty()) ProposeCheckpoint(ballot, {.leases = std::move(to_clear)}, [] {});
    done(std::move(answers));
  });
}

LeaseAnswer LeaseKeeper::Answer(const LeaseQuestion& question, const kv::ReadView& view,
                                Deadlines& to_clear) {
  using Kind = LeaseAnswer::Kind;
  const LeaseClock::Running* lease = clock_->Find(question.id);
  if (lease == nullptr) {
    // Perhaps it is not loaded yet.
    const auto stored = view.FindLease(question.id);
    const bool gone = stored.error == kv::Error::kNone && !stored.response.has_value();
    return {gone ? Kind::kNoLease : Kind::kAskAgain, 0};
  }
  if (question.grant != 0 && question.grant != lease->grant) return {Kind::kNoLease, 0};
  const absl::Duration now = Now();
  if (!question.renew) {
    // A new leader may leave a lease more than it was granted; clients are not told.
    const int64_t left = absl::ToInt64Seconds(lease->end - now);
    return {Kind::kSeconds, std::clamp<int64_t>(left, 0, lease->ttl)};
  }
  // Its end is under way: the answer is that there is no such lease, but not before that is true.
  if (lease->ending || lease->end <= now) return {};
  if (lease->noted == LeaseClock::Noted::kChanging) return {};
  clock_->Renew(question.id, now);
  if (lease->noted == LeaseClock::Noted::kWhole) return {Kind::kSeconds, lease->ttl};
  // The caller retries, and is acknowledged once the checkpoint has been cleared.
  clock_->Note({question.id, lease->grant}, LeaseClock::Noted::kChanging);
  to_clear.push_back({.id = question.id, .grant = lease->grant});
  return {};
}

}  // namespace synod::group
