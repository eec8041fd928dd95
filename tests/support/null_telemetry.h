// A logger and a set of Paxos group metrics for tests that do not inspect them.
#ifndef SYNOD_TESTS_SUPPORT_NULL_TELEMETRY_H_
#define SYNOD_TESTS_SUPPORT_NULL_TELEMETRY_H_

#include "common/base/clock.h"
#include "common/log/logger.h"
#include "services/replication/group/runtime/metrics.h"

namespace synod::testing {

struct NullTelemetry {
  // Returns the instance for this thread. Tests share it because it is expensive to construct.
  static NullTelemetry& ForThisThread() {
    thread_local NullTelemetry instance;
    return instance;
  }

  SystemClock clock;
  Logger logger{{.level = LogLevel::kError}, &clock, [](absl::string_view) {}};
  prometheus::Registry registry;
  group::GroupMetrics metrics{registry};
};

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_NULL_TELEMETRY_H_
