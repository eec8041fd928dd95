// What happened during one call, for its line in the access log and for its spans. A call has a
// record only if there is an access log, or if the call is traced.
//
// Not thread-safe. Each record belongs to one call.
#ifndef SYNOD_BALANCER_PROXY_CALL_RECORD_H_
#define SYNOD_BALANCER_PROXY_CALL_RECORD_H_

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "balancer/failover/call_state_machine.h"
#include "balancer/proxy/access_log.h"
#include "common/tracing/span.h"

namespace synod::balancer {

struct CallRecord {
  // Makes the balancer's span the parent that `headers` name.
  void NameAsParent(HeaderList& headers) const;
  // Returns the span of the call, one for each attempt, and one for each period without an attempt.
  // `call` describes this record. Precondition: `span` is set.
  std::vector<tracing::Span> MakeSpans(const AccessRecord& call, absl::string_view method_path,
                                       MonotonicTime start_time) const;

  std::optional<tracing::SpanContext> span;  // Set if the call is traced.
  uint64_t attempt_count = 0;
  std::vector<AttemptRecord> attempts;  // The first kMaxLoggedAttempts.
  std::string error;
  absl::StatusCode code = absl::StatusCode::kOk;
  MonotonicTime end_time;
  absl::Duration latency;
};

// Records the attempts, and passes the span of each to its backend. Must be the first stage,
// because the others may change an attempt's result for the statistics.
class RecordStage final : public Stage {
 public:
  // The arguments must outlive the stage.
  RecordStage(const CallStateMachine* call, CallRecord* record) : call_(*call), record_(*record) {}

  void OnSend(CallStateMachine& call) override;
  CallResult OnAttemptEnded(CallResult result, std::optional<absl::StatusCode> code) override;

 private:
  const CallStateMachine& call_;
  CallRecord& record_;
  std::optional<tracing::SpanContext> attempt_span_;  // Set once the backend has been told of it.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_CALL_RECORD_H_
