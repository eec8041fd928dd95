#include "services/api/telemetry/phases.h"

#include <algorithm>

namespace synod::api {
namespace {

struct PhaseEnd {
  absl::string_view name;
  std::optional<MonotonicTime> time = {};  // Unset if the phase lasted until the request finished.
};

// The phase for the time that the timeline can no longer account for.
constexpr absl::string_view kUnknownPhase = "unknown";

std::vector<PhaseEnd> WritePhaseEnds(const group::WriteTimes& times, group::Failure failure) {
  if (!times.slot) {
    if (failure == group::Failure::kNone) return {{kUnknownPhase}};
    if (times.forwarded) return {{"queue", times.forwarded}, {"forward"}};
    // A new leader may have replaced the value that contained the command.
    return {{failure == group::Failure::kTimeoutLeaderFailed ? kUnknownPhase : "queue"}};
  }
  const group::SlotTimes& slot = *times.slot;
  std::vector<PhaseEnd> ends = {{"queue", times.forwarded.value_or(slot.proposed)}};
  if (times.forwarded) ends.push_back({"forward", slot.proposed});
  ends.insert(ends.end(), {{"sync", slot.synced},
                           {"quorum", slot.chosen},
                           {"apply_wait", slot.apply_started},
                           {"apply", slot.applied},
                           {"respond"}});
  return ends;
}

std::vector<PhaseEnd> ReadPhaseEnds(const RequestProgress& request,
                                    const group::Timeline& timeline) {
  const std::optional<MonotonicTime> started = request.read_started;
  if (request.read_round == 0) return {{"queue", started}, {"execute"}};
  const std::optional<group::ReadTimes> times = timeline.FindRead(request.read_round);
  if (!times) return {{kUnknownPhase, started}, {"execute"}};
  // A slot that came from a snapshot or from recovery has no time.
  return {{"read_index", times->confirmed},
          {"apply_wait", times->applied ? times->applied : started},
          {"queue", started},
          {"execute"}};
}

}  // namespace

Breakdown SplitIntoPhases(const RequestProgress& request, const group::Timeline& timeline) {
  Breakdown breakdown;
  std::vector<PhaseEnd> ends;
  if (request.write) {
    const group::WriteTimes times = timeline.FindWrite(request.write->sequence);
    ends = WritePhaseEnds(times, request.write->failure);
    breakdown.slot = times.slot;
  } else {
    ends = ReadPhaseEnds(request, timeline);
  }
  MonotonicTime start = request.received;
  for (const auto& [name, time] : ends) {
    // Stages overlap. For example, the other members can form a quorum before the local sync ends.
    const MonotonicTime end = std::clamp(time.value_or(request.finished), start, request.finished);
    breakdown.phases.push_back({name, end - start});
    if (!time || *time > request.finished) break;
    start = end;
  }
  return breakdown;
}

}  // namespace synod::api
