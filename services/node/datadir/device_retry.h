// Waits out a short outage of the storage at startup. Treating the data as unreadable instead would
// keep the member from serving until its peers have repaired it, and they may have the same outage.
#ifndef SYNOD_SERVICES_NODE_DATADIR_DEVICE_RETRY_H_
#define SYNOD_SERVICES_NODE_DATADIR_DEVICE_RETRY_H_

#include <functional>

#include "absl/status/status.h"
#include "absl/time/clock.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/base/io_error.h"

namespace synod::datadir {

inline constexpr absl::Duration kDeviceRetryPeriod = absl::Seconds(5);

// Repeats `open`, which returns a StatusOr, for up to `period` while it fails with a device error.
// Returns the last result, or Cancelled.
template <class Open>
auto RetryDeviceErrors(absl::Duration period, const std::function<bool()>& stop_requested,
                       const Open& open) -> decltype(open()) {
  constexpr absl::Duration kInterval = absl::Milliseconds(200);
  const SystemClock clock;
  const MonotonicTime deadline = clock.Monotonic() + period;
  while (true) {
    auto result = open();
    if (!IsDeviceError(result.status()) || clock.Monotonic() >= deadline) return result;
    if (stop_requested()) return absl::CancelledError("the node is shutting down");
    absl::SleepFor(kInterval);
  }
}

}  // namespace synod::datadir

#endif  // SYNOD_SERVICES_NODE_DATADIR_DEVICE_RETRY_H_
