// Combines the timelines of all members into the path of one write, for `synodctl paxos trace`.
//
// Only differences between two readings of the same clock are used, so the members' clocks need not
// be synchronized.
//
// Thread safety: CollectWriteTrace() is thread-safe.
#ifndef SYNOD_SERVICES_API_TELEMETRY_WRITE_TRACE_H_
#define SYNOD_SERVICES_API_TELEMETRY_WRITE_TRACE_H_

#include <functional>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "services/api/telemetry/phases.h"
#include "services/replication/group/requests/timeline.h"
#include "services/replication/interface/node_status.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::api {

// Returns the times that another member recorded for `slot`, on that member's clock. Blocks for at
// most `timeout`. Must be thread-safe.
using SlotTimesFetcher = std::function<absl::StatusOr<group::SlotTimes>(NodeId member, Slot slot,
                                                                        absl::Duration timeout)>;

struct WriteTraceOptions {
  cluster::NodeStatus status;
  const group::Timeline* timeline;
  SlotTimesFetcher fetch;
  std::function<MonotonicTime()> now;
  // Called while votes are missing. Pauses briefly, or returns false to stop waiting.
  std::function<bool()> wait_for_votes;
  MonotonicTime deadline;  // For the calls to other members.
};

// Describes a write that has completed or failed. Blocks while it queries the other members.
// Precondition: `request.write` is set.
cluster::v1::TraceWriteResponse CollectWriteTrace(const RequestProgress& request,
                                                  const WriteTraceOptions& options);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_TELEMETRY_WRITE_TRACE_H_
