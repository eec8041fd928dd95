#include "services/api/telemetry/write_trace.h"

#include <algorithm>
#include <optional>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"

namespace synod::api {
namespace {

constexpr absl::Duration kSlotTimesTimeout = absl::Seconds(1);

class WriteTraceCollector {
 public:
  WriteTraceCollector(const RequestProgress& request, const WriteTraceOptions& options)
      : request_(request),
        options_(options),
        self_(options.status.self),
        local_(options.timeline->FindWrite(request.write->sequence)) {}

  cluster::v1::TraceWriteResponse Collect() && {
    trace_.set_duration_us(absl::ToInt64Microseconds(request_.finished - request_.received));
    AddStep("received", self_, request_.received);
    if (local_.forwarded) {
      AddStep("forwarded", self_, local_.forwarded);
      trace_.set_leader(NameOf(local_.forwarded_to));
    }
    if (local_.slot) {
      AddSlotSteps(*local_.slot);
    } else if (request_.write->failure == group::Failure::kNone) {
      AddStep("applied", self_, std::nullopt).set_error("the timing is no longer available");
    }
    std::stable_sort(trace_.mutable_steps()->begin(), trace_.mutable_steps()->end(),
                     [](const Step& a, const Step& b) {
                       return std::pair(!a.has_time_us(), a.time_us()) <
                              std::pair(!b.has_time_us(), b.time_us());
                     });
    return std::move(trace_);
  }

 private:
  using Step = cluster::v1::TraceWriteResponse::Step;

  void AddSlotSteps(const group::SlotTimes& slot) {
    const NodeId leader = slot.ballot ? slot.ballot.node : options_.status.leader;
    trace_.set_slot(slot.slot.value());
    trace_.set_leader(NameOf(leader));
    if (const absl::StatusOr<group::SlotTimes> times = AwaitVotes(leader); times.ok()) {
      AddLeaderSteps(*times);
    } else {
      AddStep("proposed", leader, std::nullopt).set_error(std::string(times.status().message()));
    }
    if (leader != self_ && slot.chosen) AddStep("learned", self_, slot.chosen);
    if (slot.applied) {
      AddStep("applied", self_, slot.applied)
          .set_duration_us(absl::ToInt64Microseconds(*slot.applied - *slot.apply_started));
    }
  }

  // Polls the leader until every connected voter has voted or the wait ends.
  absl::StatusOr<group::SlotTimes> AwaitVotes(NodeId leader) {
    const MonotonicTime start = options_.now();
    absl::StatusOr<group::SlotTimes> times = Fetch(leader);
    leader_round_trip_ = options_.now() - start;
    if (!times.ok()) return times;
    if (times->ballot.node != leader) return absl::AbortedError("the leader has changed");
    const auto is_awaited = [&](const cluster::Member& member) {
      return !member.non_voting && IsConnected(member) && !times->VoteTime(member.id);
    };
    while (std::ranges::any_of(options_.status.members, is_awaited) && options_.wait_for_votes()) {
      absl::StatusOr<group::SlotTimes> update = Fetch(leader);
      if (!update.ok() || update->ballot != times->ballot) break;
      times = std::move(update);
    }
    return times;
  }

  // Returns the value that converts the leader's times to the local clock. The leader proposed the
  // value about half a round trip before the value arrived here. Causality bounds that estimate.
  absl::Duration ClockOffset(const group::SlotTimes& leader) const {
    if (leader.ballot.node == self_) return absl::ZeroDuration();
    const group::SlotTimes& local = *local_.slot;
    const absl::Duration min_offset =
        local_.forwarded.value_or(request_.received) - leader.proposed;
    absl::Duration max_offset = local.proposed - leader.proposed;
    if (local.chosen && leader.chosen) {
      max_offset = std::min(max_offset, *local.chosen - *leader.chosen);
    }
    return max_offset - std::min(leader_round_trip_, max_offset - min_offset) / 2;
  }

  void AddLeaderSteps(const group::SlotTimes& times) {
    const NodeId leader = times.ballot.node;
    const absl::Duration waited =
        absl::Trunc(options_.now() - local_.slot->proposed, absl::Milliseconds(1));
    const absl::Duration offset = ClockOffset(times);
    const auto add_step = [&](const char* name, NodeId member, MonotonicTime time) -> Step& {
      Step& step = AddStep(name, member, time + offset);
      step.set_estimated(leader != self_);
      return step;
    };
    add_step("proposed", leader, times.proposed);
    for (const cluster::Member& member : options_.status.members) {
      if (member.non_voting) continue;
      const std::optional<MonotonicTime> vote = times.VoteTime(member.id);
      if (!vote) {
        AddStep("synced", member.id, std::nullopt)
            .set_error(IsConnected(member)
                           ? absl::StrCat("no vote within ", absl::FormatDuration(waited))
                           : absl::StrCat("no vote; unreachable from ", NameOf(self_)));
        continue;
      }
      Step& step = add_step("synced", member.id, *vote);
      // The acceptor's own measurement distinguishes a slow disk from a slow link.
      if (const auto acceptor = Fetch(member.id); acceptor.ok() && acceptor->synced) {
        step.set_duration_us(absl::ToInt64Microseconds(*acceptor->synced - acceptor->proposed));
      }
    }
    if (times.chosen) add_step("chosen", leader, *times.chosen);
  }

  absl::StatusOr<group::SlotTimes> Fetch(NodeId member) const {
    const Slot slot = local_.slot->slot;
    if (member == self_) {
      if (auto times = options_.timeline->FindSlot(slot)) return *std::move(times);
      return absl::NotFoundError("the member has no timing for the slot");
    }
    return options_.fetch(
        member, slot,
        std::clamp(options_.deadline - options_.now(), absl::ZeroDuration(), kSlotTimesTimeout));
  }

  Step& AddStep(const char* name, NodeId member, std::optional<MonotonicTime> time) {
    Step& step = *trace_.add_steps();
    step.set_name(name);
    step.set_member(NameOf(member));
    if (time) step.set_time_us(absl::ToInt64Microseconds(*time - request_.received));
    return step;
  }

  // A peer's supported versions are known only while the peer is connected.
  bool IsConnected(const cluster::Member& member) const {
    return member.id == self_ || member.supported_versions.is_known();
  }

  std::string NameOf(NodeId id) const {
    const auto member = std::ranges::find(options_.status.members, id, &cluster::Member::id);
    return member == options_.status.members.end() || member->name.empty() ? HexId(id)
                                                                           : member->name;
  }

  const RequestProgress& request_;
  const WriteTraceOptions& options_;
  const NodeId self_;
  const group::WriteTimes local_;
  absl::Duration leader_round_trip_;
  cluster::v1::TraceWriteResponse trace_;
};

}  // namespace

cluster::v1::TraceWriteResponse CollectWriteTrace(const RequestProgress& request,
                                                  const WriteTraceOptions& options) {
  return WriteTraceCollector(request, options).Collect();
}

}  // namespace synod::api
