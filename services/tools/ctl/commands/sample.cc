#include "services/tools/ctl/commands/sample.h"

#include <algorithm>
#include <nlohmann/json.hpp>

#include "common/diagnosis/diagnose.h"
#include "common/diagnosis/roster.h"
#include "services/tools/ctl/output/diagnosis.h"

namespace synod::ctl {
namespace {

MemberSample BuildMemberSample(const diagnosis::RosterEntry& entry, uint64_t chosen_slot) {
  MemberSample member;
  member.name = entry.name;
  member.role = DisplayRole(entry);
  if (entry.observation != nullptr) member.address = entry.observation->address;
  const cluster::v1::View* view = entry.view();
  if (view == nullptr) return member;
  member.responded = true;
  member.applied_slot = view->applied_slot();
  member.lag_slots = chosen_slot - std::min(chosen_slot, view->applied_slot());
  if (!view->release().empty()) member.release = view->release();
  if (!view->has_load()) return member;
  member.requests_per_second = view->load().requests_per_second();
  member.errors_per_second = view->load().errors_per_second();
  member.requests_in_flight = view->load().requests_in_flight();
  if (view->load().cpu_utilization() >= 0) member.cpu_utilization = view->load().cpu_utilization();
  return member;
}

template <class T>
Json ValueOrNull(const std::optional<T>& value) {
  return value ? Json(*value) : Json();
}

}  // namespace

ClusterSample BuildSample(const diagnosis::Evidence& evidence, absl::Time time,
                          const ClusterSample& previous) {
  ClusterSample sample;
  sample.time = time;
  sample.diagnosis = diagnosis::Diagnose(evidence);
  const diagnosis::Roster roster = diagnosis::BuildRoster(evidence);
  uint64_t chosen_slot = 0;
  for (const diagnosis::RosterEntry& entry : roster.members) {
    const cluster::v1::View* view = entry.view();
    if (view == nullptr) continue;
    chosen_slot = std::max(chosen_slot, view->chosen_slot());
    if (view->leading())
      sample.ballot = std::max(sample.ballot.value_or(0), view->leader_ballot().round());
    if (view->revision() > sample.revision.value_or(0)) {
      sample.revision = view->revision();
      sample.cluster_uuid = view->cluster_uuid();
    }
  }
  for (const diagnosis::RosterEntry& entry : roster.members) {
    sample.members.push_back(BuildMemberSample(entry, chosen_slot));
  }
  // The revision jumps after a restore, and falls back if the most advanced member fails.
  if (previous.revision && sample.revision >= previous.revision &&
      sample.cluster_uuid == previous.cluster_uuid && time > previous.time) {
    sample.revisions_per_second = static_cast<double>(*sample.revision - *previous.revision) /
                                  absl::ToDoubleSeconds(time - previous.time);
  }
  return sample;
}

Json SampleToJson(const ClusterSample& sample) {
  Json members = Json::array();
  for (const MemberSample& member : sample.members) {
    members.push_back({{"name", member.name},
                       {"address", member.address},
                       {"role", member.role},
                       {"requests_per_second", ValueOrNull(member.requests_per_second)},
                       {"errors_per_second", ValueOrNull(member.errors_per_second)},
                       {"requests_in_flight", ValueOrNull(member.requests_in_flight)},
                       {"lag_slots", ValueOrNull(member.lag_slots)},
                       {"cpu_utilization", ValueOrNull(member.cpu_utilization)},
                       {"db_size_bytes", ValueOrNull(member.db_size_bytes)},
                       {"applied_slot", ValueOrNull(member.applied_slot)},
                       {"release", ValueOrNull(member.release)}});
  }
  return {{"time", absl::FormatTime("%Y-%m-%dT%H:%M:%E3SZ", sample.time, absl::UTCTimeZone())},
          {"diagnosis", Json::parse(ToJson(sample.diagnosis))},
          {"ballot", ValueOrNull(sample.ballot)},
          {"revision", ValueOrNull(sample.revision)},
          {"revisions_per_second", ValueOrNull(sample.revisions_per_second)},
          {"members", members}};
}

}  // namespace synod::ctl
