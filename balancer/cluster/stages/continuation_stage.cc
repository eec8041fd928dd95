#include "balancer/cluster/stages/continuation_stage.h"

#include <string>

#include "absl/strings/str_cat.h"
#include "balancer/failover/call_result.h"
#include "balancer/failover/call_state_machine.h"
#include "common/etcd/continuation.h"
#include "common/etcd/metadata.h"
#include "common/grpc/grpc_headers.h"

namespace synod::balancer {

void ContinuationStage::OnSend(CallStateMachine& call) {
  if (call.attempt_count() <= 1 && !was_admitted_) return;
  HeaderList& headers = call.request_headers();
  const std::string& voucher = call.route().view->voucher;
  const bool has_certificate = headers.Has(etcd::kForwardedKey);
  if (method_ == nullptr || (voucher.empty() && !has_certificate)) return;

  if (has_certificate && headers.Get(etcd::kContinuationKey).empty()) {
    headers.RemoveIf([](absl::string_view name) { return name == etcd::kForwardedKey; });
    headers.Add(etcd::kForwardedKey, etcd::kForwardedContinuation);
  }
  if (headers.Get(etcd::kVoucherKey) != voucher)
    headers.SetOrAdd(etcd::kVoucherKey, voucher, /*never_index=*/true);
  headers.SetOrAdd(etcd::kContinuationKey,
                   etcd::FormatContinuation({call.Now() - token_time_, was_admitted_}),
                   /*never_index=*/true);
}

// These headers show that the node has accepted the credentials. A node rejects those of a gRPC
// call with a trailers-only response.
void ContinuationStage::OnResponse(const HeaderList& headers) {
  was_admitted_ = was_admitted_ || IsGrpcContentType(headers.Get("content-type")) ||
                  !headers.Get(kOriginKey).empty();
}

Verdict ContinuationStage::After(CallStateMachine& call, AttemptError& error) {
  if (!call.is_write() || !error.follows_possible_execution || error.response == nullptr ||
      CoversEarlierAttempts(*error.response, error.outcome.value_or(rpc::Outcome())))
    return Verdict::Accept();

  // The backend's message is omitted, because some clients search for it to recognize an error.
  const absl::StatusCode code = FindStatusCode(*error.response).value_or(absl::StatusCode::kOk);
  return Verdict::Fail(
      {.reason = absl::StrCat("backend ", call.route().backend->NameAndAddress(),
                              " rejected a retry with status code ", static_cast<int>(code),
                              "; previous attempt: ", call.last_failure())});
}

bool ContinuationStage::CoversEarlierAttempts(const HeaderList& response,
                                              const rpc::Outcome& outcome) const {
  // Each attempt of a Lock or Campaign call has a stored result of its own.
  if (outcome.is_stored) return method_->retry_policy == etcd::RetryPolicy::kWithRequestId;
  const auto code = ParseGrpcStatus(response.Get("grpc-status"));
  // A node uses UNKNOWN for a failure that follows the write, such as the expiry of a lock's lease.
  if (code == absl::StatusCode::kUnknown) return outcome.execution == rpc::Execution::kUnknown;
  return code == absl::StatusCode::kUnavailable;
}

}  // namespace synod::balancer
