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
// ... and that its rest is to be noted.
constexpr absl::Duration kLookForRests = absl::Seconds(1);

// Revocations in the log at the same time, unless one has as many keys as others may wait for.
constexpr size_t kMostEnding = 128;
constexpr int64_t kManyKeys = 1000;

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
  group_->duties().Every(kLookForRests, [this](const paxos::ReplicaStatus& leading, Done done) {
    NoteRests(leading.leader_ballot, std::numeric_limits<int64_t>::min(), std::move(done));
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
              ending_ = 0;
              most_ending_ = 1;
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
      clock_->Grant(granted->id, granted->ttl, Now());
    } else if (!revoked->more) {
      clock_->Forget(revoked->id);
    }
  }
}

// --- leases that are over ----------------------------------------------------------------------

void LeaseKeeper::EndLeases() {
  std::vector<int64_t> over;
  paxos::Ballot ballot;
  {
    absl::MutexLock lock(&mutex_);
    if (!clock_.has_value()) return;
    over = clock_->TakeEnded(Now(), most_ending_ - std::min(ending_, most_ending_));
    ending_ += over.size();
    ballot = ballot_;
  }
  for (const int64_t id : over) {
    Propose(ballot, kv::LeaseRevokeRequest{id},
            [this, ballot, id](const ProposeOutcome& outcome) { OnEnded(ballot, id, outcome); });
  }
}

void LeaseKeeper::OnEnded(const paxos::Ballot& ballot, int64_t id, const ProposeOutcome& outcome) {
  const bool done = IsDone(outcome);
  {
    absl::MutexLock lock(&mutex_);
    if (!Has(ballot)) return;
    --ending_;
    if (done) {
      const auto& revoked = std::get<kv::LeaseRevokeResponse>(outcome.result.response);
      const bool heavy = revoked.more || revoked.keys > kManyKeys;
      most_ending_ = heavy ? 1 : std::min(2 * most_ending_, kMostEnding);
    }
    const LeaseClock::Running* lease = clock_->Find(id);
    if (lease == nullptr || !lease->ending) {
      // OnApplied has seen its end, and perhaps a new one by the same id.
    } else if (outcome.result.error == kv::Error::kLeaseNotFound) {
      clock_->Forget(id);
    } else {
      clock_->EndAgain(id, done ? Now() : Now() + kPause);
    }
  }
  // Not after a refusal: the next would be refused, too.
  if (done) EndLeases();
}

// --- what the log holds of their rests ---------------------------------------------------------

void LeaseKeeper::NoteRests(const paxos::Ballot& ballot, int64_t from, Done done) {
  LeaseClock::Rests rests;
  {
    absl::MutexLock lock(&mutex_);
    if (!Has(ballot)) return done();
    rests = clock_->TakeRests(from, Now());
  }
  const auto go_on = [this, ballot, next = rests.next, done = std::move(done)] {
    if (!next.has_value()) return done();
    group_->duties().After(absl::ZeroDuration(),
                           [this, ballot, next, done] { NoteRests(ballot, *next, done); });
  };
  if (rests.leases.empty()) return go_on();
  Note(ballot, std::move(rests.leases), go_on);
}

void LeaseKeeper::Note(const paxos::Ballot& ballot, Rests rests, Done done) {
  const kv::LeaseCheckpointRequest request{rests};
  Propose(ballot, request,
          [this, ballot, rests = std::move(rests), done](const ProposeOutcome& outcome) {
            {
              absl::MutexLock lock(&mutex_);
              for (const auto& [id, seconds] : rests) {
                if (!Has(ballot)) break;
                // Refused: what the log holds may be less than all.
                clock_->Note(id, IsDone(outcome) && seconds == 0 ? LeaseClock::Noted::kWhole
                                                                 : LeaseClock::Noted::kLess);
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
    Rests to_note;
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
          answers[i] = Answer(questions[i], *view, to_note);
        }
      }
    }
    if (!to_note.empty()) Note(ballot, std::move(to_note), [] {});
    done(std::move(answers));
  });
}

LeaseAnswer LeaseKeeper::Answer(const LeaseQuestion& question, const kv::ReadView& view,
                                Rests& to_note) {
  using Kind = LeaseAnswer::Kind;
  const LeaseClock::Running* lease = clock_->Find(question.id);
  if (lease == nullptr) {
    // Perhaps it is not loaded yet.
    const auto stored = view.FindLease(question.id);
    const bool gone = stored.error == kv::Error::kNone && !stored.response.has_value();
    return {gone ? Kind::kNoLease : Kind::kAskAgain, 0};
  }
  const absl::Duration now = Now();
  if (!question.renew) {
    // A new leader may leave a lease more than it was granted; clients are not told.
    const int64_t left = absl::ToInt64Seconds(lease->end - now);
    return {Kind::kSeconds, std::clamp<int64_t>(left, 0, lease->ttl)};
  }
  // Its end is under way: the answer is that there is no such lease, but not before that is true.
  if (lease->ending || lease->end <= now) return {};
  if (lease->noted == LeaseClock::Noted::kLess) {
    clock_->Note(question.id, LeaseClock::Noted::kChanging);
    to_note.push_back({question.id, 0});
    return {};
  }
  if (lease->noted == LeaseClock::Noted::kChanging) return {};
  clock_->Renew(question.id, now);
  return {Kind::kSeconds, lease->ttl};
}

}  // namespace synod::group
