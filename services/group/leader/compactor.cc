#include "services/group/leader/compactor.h"

#include <algorithm>
#include <utility>

#include "services/kv/command.h"

namespace synod::group {
namespace {

constexpr absl::Duration kRevisionsInterval = absl::Minutes(5);
constexpr absl::Duration kLongestPause = absl::Hours(1);
constexpr absl::Duration kShortestInterval = absl::Milliseconds(10);
constexpr int kLooksInAPause = 10;

constexpr absl::Duration kCompactTimeout = absl::Seconds(10);

absl::Duration IntervalOf(const Compactor::Kept& kept) {
  if (kept.revisions > 0) return kRevisionsInterval;
  return std::max(kShortestInterval, std::min(kept.time, kLongestPause) / kLooksInAPause);
}

}  // namespace

Compactor::Compactor(const Kept& kept, Group* group)
    : kept_(kept),
      group_(group),
      around_(group->around()),
      interval_(IntervalOf(kept)),
      compacted_at_(around_.clock->Monotonic()),
      pause_(kept.time) {
  if (kept.revisions == 0) Remember();
  group_->duties().Every(interval_, [this](const paxos::ReplicaStatus& leading, auto done) {
    const kv::Revision next = Next();
    next > compacted_ ? Compact(leading.leader_ballot, next, std::move(done)) : done();
  });
}

void Compactor::Remember() {
  revisions_.push_back(around_.state->View()->revision());
  if (revisions_.size() > static_cast<size_t>(kept_.time / interval_) + 1) revisions_.pop_front();
  group_->duties().After(interval_, [this] { Remember(); });
}

kv::Revision Compactor::Next() const {
  if (kept_.revisions > 0) return around_.state->View()->revision() - kept_.revisions;
  return around_.clock->Monotonic() - compacted_at_ < pause_ ? 0 : revisions_.front();
}

void Compactor::Compact(const paxos::Ballot& decided, kv::Revision revision,
                        std::function<void()> done) {
  // Without it the command would be a client's, who must have signed in.
  const kv::CommandHeader header{.ballot_round = decided.round, .ballot_node = decided.node};
  group_->Propose(paxos::CommandKind::kRequest,
                  kv::EncodeCommand(kv::CompactRequest{.revision = revision}, header),
                  around_.clock->Monotonic() + kCompactTimeout,
                  [this, revision, done = std::move(done)](const ProposeOutcome& outcome) {
                    const kv::Error error = outcome.result.error;
                    if (outcome.failure != Failure::kNone) {
                      around_.lines->Warn("compaction failed; it will be tried again")
                          .With("revision", revision);
                    } else if (error == kv::Error::kNone || error == kv::Error::kCompacted) {
                      around_.lines->Info("compacted").With("revision", revision);
                      compacted_ = revision;
                      compacted_at_ = around_.clock->Monotonic();
                      pause_ = std::min(kept_.time, kLongestPause);
                    }
                    done();
                  });
}

}  // namespace synod::group
