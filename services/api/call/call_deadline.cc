#include "services/api/call/call_deadline.h"

#include <algorithm>

#include "common/grpc/outcome.h"
#include "services/api/wire/error_table.h"

namespace synod::api {
namespace {

// A tenth of the client's timeout, up to kMaxDeadlineMargin, is reserved for delivering the
// response.
constexpr int kDeadlineMarginDivisor = 10;
constexpr absl::Duration kMaxDeadlineMargin = absl::Milliseconds(250);

// If the client's timeout is shorter than this value, a timeout error is attributed to the client
// rather than to the node. Otherwise, a client could make a healthy node appear slow by setting
// very short timeouts.
constexpr absl::Duration kMinReasonableClientTimeout = absl::Milliseconds(800);

// Returns the client's timeout minus the margin for delivering the response.
absl::Duration TimeoutMinusMargin(absl::Duration timeout) {
  return timeout - std::min(timeout / kDeadlineMarginDivisor, kMaxDeadlineMargin);
}

}  // namespace

CallDeadline::CallDeadline(const CallEnvironment* environment, absl::Duration client_timeout)
    : environment_(*environment),
      start_time_(environment->backend->Now()),
      client_deadline_(start_time_ + TimeoutMinusMargin(client_timeout)) {}

void CallDeadline::Reset() {
  start_time_ = environment_.backend->Now();
  deadline_ = std::min(client_deadline_, start_time_ + environment_.options.request_timeout);
}

absl::Status CallDeadline::FailureToStatus(group::Failure failure) const {
  const bool is_isolated =
      failure == group::Failure::kTimeout && environment_.backend->Status().quorum_contact_age >
                                                 environment_.options.quorum_contact_timeout;
  if (is_isolated) {
    return rpc::WithOutcome(ToStatus(etcd::Error::kTimeoutDueToConnectionLost),
                            rpc::Reason::kIsolated, rpc::Execution::kUnknown);
  }
  const bool timed_out =
      failure == group::Failure::kTimeout || failure == group::Failure::kTimeoutNotApplied;
  if (timed_out && client_deadline_ - start_time_ < kMinReasonableClientTimeout) {
    return rpc::WithOutcome(ToStatus(failure), rpc::Reason::kDeadline, rpc::Execution::kUnknown);
  }
  return ToStatus(failure);
}

}  // namespace synod::api
