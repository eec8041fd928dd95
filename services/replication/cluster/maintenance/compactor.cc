#include "services/replication/cluster/maintenance/compactor.h"

#include <algorithm>
#include <utility>

#include "services/store/kv/command/command.h"
#include "services/store/kv/shard/placement.h"

namespace synod::cluster {
namespace {

constexpr absl::Duration kRevisionModeCheckInterval = absl::Minutes(5);
constexpr absl::Duration kMaxCompactionPeriod = absl::Hours(1);  // Max time between compactions.
constexpr absl::Duration kMinSampleInterval = absl::Milliseconds(10);
constexpr int kSamplesPerPeriod = 10;

constexpr absl::Duration kCompactTimeout = absl::Seconds(10);

absl::Duration SampleInterval(const Compactor::Retention& retention) {
  if (retention.revisions > 0) return kRevisionModeCheckInterval;
  return std::max(kMinSampleInterval,
                  std::min(retention.period, kMaxCompactionPeriod) / kSamplesPerPeriod);
}

}  // namespace

Compactor::Compactor(const Retention& retention, group::Group* group)
    : retention_(retention),
      group_(group),
      deps_(group->deps()),
      check_interval_(SampleInterval(retention)),
      last_compaction_time_(deps_.clock->Monotonic()),
      compaction_delay_(retention.period) {
  if (retention.revisions == 0) SampleRevision();
  group_->leader_tasks().RunEvery(
      check_interval_, [this](const paxos::ReplicaStatus& status, auto done) {
        const kv::Revision target_revision = NextCompactRevision();
        target_revision > compacted_revision_
            ? Compact(status.leader_ballot, target_revision, std::move(done))
            : done();
      });
}

void Compactor::SampleRevision() {
  revision_samples_.push_back(deps_.state->View()->revision());
  if (revision_samples_.size() > static_cast<size_t>(retention_.period / check_interval_) + 1)
    revision_samples_.pop_front();
  group_->leader_tasks().RunAfter(check_interval_, [this] { SampleRevision(); });
}

kv::Revision Compactor::NextCompactRevision() const {
  if (!kv::IsRoot(deps_.state->View()->shard_state())) return 0;
  if (retention_.revisions > 0) return deps_.state->View()->revision() - retention_.revisions;
  return deps_.clock->Monotonic() - last_compaction_time_ < compaction_delay_
             ? 0
             : revision_samples_.front();
}

void Compactor::Compact(const paxos::Ballot& ballot, kv::Revision revision,
                        std::function<void()> done) {
  // The ballot marks the command as coming from the leader. Otherwise, the command would be treated
  // as a client request and would require authentication.
  const kv::CommandHeader header{.ballot_round = ballot.round, .ballot_node = ballot.node};
  group_->Propose(
      paxos::CommandKind::kRequest,
      kv::EncodeCommand(kv::CompactRequest{.revision = revision}, header),
      deps_.clock->Monotonic() + kCompactTimeout,
      [this, revision, done = std::move(done)](const group::ProposeOutcome& outcome) {
        const kv::Error error = outcome.result.error;
        if (outcome.failure != group::Failure::kNone) {
          deps_.logger->Warn("auto-compaction failed; will retry").With("revision", revision);
        } else if (error == kv::Error::kNone || error == kv::Error::kCompacted) {
          deps_.logger->Info("completed auto-compaction").With("revision", revision);
          compacted_revision_ = revision;
          last_compaction_time_ = deps_.clock->Monotonic();
          compaction_delay_ = std::min(retention_.period, kMaxCompactionPeriod);
        }
        done();
      });
}

}  // namespace synod::cluster
