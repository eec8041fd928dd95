// Divides the duration of a request into consecutive phases. docs/operating/monitoring.md defines
// the phases.
//
// Thread safety: SplitIntoPhases() is thread-safe.
#ifndef SYNOD_SERVICES_API_TELEMETRY_PHASES_H_
#define SYNOD_SERVICES_API_TELEMETRY_PHASES_H_

#include <cstdint>
#include <optional>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "services/replication/group/requests/outcome.h"
#include "services/replication/group/requests/timeline.h"

namespace synod::api {

// How the latest write of a call ended.
struct WriteProgress {
  uint64_t sequence = 0;  // See group::ProposeOutcome.
  group::Failure failure = group::Failure::kNone;
};

// What a call records about itself. All times are on the backend's clock.
struct RequestProgress {
  MonotonicTime received;  // The last byte of the request had arrived.
  MonotonicTime finished;  // The response was ready to be sent.
  std::optional<WriteProgress> write = {};
  uint64_t read_round = 0;  // 0 unless the call waited for a linearizable read.
  std::optional<MonotonicTime> read_started = {};
};

struct Phase {
  absl::string_view name;
  absl::Duration duration;
};

struct Breakdown {
  // The durations add up to that of the request. If the request failed, the last phase is the one
  // in which it failed.
  std::vector<Phase> phases;
  std::optional<group::SlotTimes> slot;  // Set for a write that reached the log.
};

Breakdown SplitIntoPhases(const RequestProgress& request, const group::Timeline& timeline);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_TELEMETRY_PHASES_H_
