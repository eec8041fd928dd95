#include "services/replication/cluster/maintenance/time_marker.h"

#include <algorithm>

#include "common/base/status_macros.h"
#include "services/replication/interface/cluster_time.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/mvcc/time_index.h"

namespace synod::cluster {
namespace {

constexpr int kPollsPerMarkInterval = 10;
constexpr absl::Duration kMarkTimeout = absl::Seconds(10);

}  // namespace

void TimeMarker::Start(group::Group* group, const ClusterIdentity* identity) {
  const kv::Revision initial_revision = group->deps().state->View()->revision();
  const MonotonicTime initial_time = clock_.Monotonic();
  const auto task = [=, this](const paxos::ReplicaStatus& status, auto done) {
    const kv::CommandHeader header{.ballot_round = status.leader_ballot.round,
                                   .ballot_node = status.leader_ballot.node};
    group::AppliedState& state = *group->deps().state;
    if (state.Get()->machine->Precheck(kv::MarkTimeRequest(), header) != kv::Error::kNone)
      return done();
    // Wait until the slots of earlier leaders are applied. A mark from a view that lacks the
    // previous leader's marks would look like a rollback.
    if (ballot_ != status.leader_ballot) {
      ballot_ = status.leader_ballot;
      inherited_slot_ = status.chosen_through;
      start_.reset();  // It may have been observed after another leader had taken over.
    }
    if (state.View()->applied() < inherited_slot_) return done();
    const absl::Time now = clock_.Wall();
    if (now == kUnknownTime) return done();
    if (!start_ && identity->IsNewCluster())
      start_ = {initial_revision, absl::ToUnixMillis(now - (clock_.Monotonic() - initial_time))};
    const std::optional<kv::MarkTimeRequest> request = Poll(*state.View());
    if (!request) return done();
    group->Propose(paxos::CommandKind::kRequest, kv::EncodeCommand(*request, header),
                   clock_.Monotonic() + kMarkTimeout,
                   [done](const group::ProposeOutcome&) { done(); });
  };
  group->leader_tasks().RunEvery(interval_ / kPollsPerMarkInterval, task);
}

// The clock is read after the view was opened, so the revision includes no later write.
TimeMarker::Observation TimeMarker::Observe(const kv::ReadView& view) const {
  return {view.revision(), absl::ToUnixMillis(clock_.Wall())};
}

std::optional<kv::MarkTimeRequest> TimeMarker::Poll(const kv::ReadView& view) {
  const Observation now = Observe(view);
  if (!start_ || start_->revision == now.revision) start_ = now;
  if (now.revision == marked_revision_ || clock_.Monotonic() < next_mark_time_) return std::nullopt;

  kv::MarkTimeRequest request{{now.revision, now.time_ms, start_->revision, start_->time_ms}};
  const auto read_index = [&](const kv::Versions& versions) -> absl::Status {
    ASSIGN_OR_RETURN(auto marks, kv::ListTimeMarks(versions, now.revision - 1));
    if (!marks.empty()) {
      marked_revision_ = now.revision;
    } else if (mark_count_ % kMarksPerThinning == 0) {
      // This delays the other leader tasks, but waits for no peer, and reads less than 1 MB of
      // adjacent records about every two minutes, regardless of the size of the store.
      ASSIGN_OR_RETURN(marks, kv::ListTimeMarks(versions));
      request.erased_revisions = kv::SelectMarksToErase(marks, kMaxMarks, view.compact_revision());
    }
    return absl::OkStatus();
  };
  const kv::Error error = view.ReadVersions({[] { return false; }}, read_index);
  start_ = now;
  if (now.revision == marked_revision_) return std::nullopt;
  const MonotonicTime burst_start = clock_.Monotonic() - (kMaxBurst - 1) * interval_;
  next_mark_time_ = std::max(next_mark_time_.value_or(burst_start), burst_start) + interval_;
  if (error != kv::Error::kNone) return std::nullopt;  // The view has reported the damage.
  ++mark_count_;
  return request;
}

}  // namespace synod::cluster
