// The data that `synodctl top` shows in one refresh. The functions are pure.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_SAMPLE_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_SAMPLE_H_

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "common/diagnosis/evidence.h"
#include "services/tools/ctl/output/json.h"
#include "synod/cluster/v1/diagnosis.pb.h"

namespace synod::ctl {

// A measurement is unset if the member is unreachable or did not report it.
struct MemberSample {
  std::string name;
  std::string address;
  // One of leader, follower, learner, starting, leaderless, unreachable or down.
  std::string role;
  bool responded = false;
  std::optional<double> requests_per_second;
  std::optional<double> errors_per_second;
  std::optional<uint64_t> requests_in_flight;
  std::optional<uint64_t>
      lag_slots;  // Slots that some member has chosen and this one has not applied.
  std::optional<double> cpu_utilization;
  std::optional<uint64_t> db_size_bytes;
  std::optional<uint64_t> applied_slot;
  std::optional<std::string> release;
};

struct ClusterSample {
  absl::Time time;
  cluster::v1::Diagnosis diagnosis;
  std::string cluster_uuid;
  std::optional<uint64_t> ballot;  // The round of the leader's ballot.
  std::optional<int64_t> revision;
  std::optional<double> revisions_per_second;
  std::vector<MemberSample> members;  // Sorted by name.
};

// Summarizes `evidence` that was collected at `time`. `previous` is the preceding sample, or an
// empty one. Views do not contain the database size, so `db_size_bytes` is left to the caller.
ClusterSample BuildSample(const diagnosis::Evidence& evidence, absl::Time time,
                          const ClusterSample& previous);

// Unset measurements become null.
Json SampleToJson(const ClusterSample& sample);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_SAMPLE_H_
