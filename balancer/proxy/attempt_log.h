// Records the attempts of a call for the access log.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_PROXY_ATTEMPT_LOG_H_
#define SYNOD_BALANCER_PROXY_ATTEMPT_LOG_H_

#include <cstdint>
#include <optional>
#include <vector>

#include "balancer/failover/call_state_machine.h"
#include "balancer/proxy/access_log.h"

namespace synod::balancer {

struct AttemptLog {
  uint64_t count = 0;
  std::vector<AttemptRecord> records;  // At most kMaxLoggedAttempts.
};

// Must be the first stage, because the others may change an attempt's result for the statistics.
class AttemptLogStage final : public Stage {
 public:
  // The arguments must outlive the stage.
  AttemptLogStage(const CallStateMachine* call, AttemptLog* log) : call_(*call), log_(*log) {}

  CallResult OnAttemptEnded(CallResult result, std::optional<absl::StatusCode> code) override {
    if (++log_.count > kMaxLoggedAttempts) return result;
    const MonotonicTime start = call_.attempt_start_time();
    log_.records.push_back({call_.route().backend->name, DescribeAttemptResult(result, code),
                            start - call_.start_time(), call_.Now() - start});
    return result;
  }

 private:
  const CallStateMachine& call_;
  AttemptLog& log_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_ATTEMPT_LOG_H_
