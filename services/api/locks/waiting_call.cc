#include "services/api/locks/waiting_call.h"

#include <utility>

#include "common/base/check.h"
#include "common/etcd/outcome.h"
#include "services/api/core/error_table.h"

namespace synod::api {

void WaitingCall::AwaitChange(std::vector<watch::WatchRequest> watch_requests) {
  PostToLoop([this, any_of = std::move(watch_requests)]() mutable {
    if (cancelled()) return Fail(ToStatus(kv::Error::kCancelled));
    auto on_change = [this](const absl::Status& status, std::string events) {
      PostToLoop([this, status, events = std::move(events)] {
        wait_id_.reset();
        ResetDeadline();
        if (!status.ok()) return Fail(status);
        OnChanged(events);
      });
    };
    wait_id_ = watch_service_.AwaitChange({client(), std::move(any_of)}, std::move(on_change));
  });
}

void WaitingCall::OnChanged(const std::string&) {
  SYNOD_CHECK(false) << "a call that uses AwaitChange() must override OnChanged()";
}

void WaitingCall::Fail(const absl::Status& status) {  // Like etcd, maps most errors to UNKNOWN.
  switch (status.code()) {
    case absl::StatusCode::kUnavailable:
    case absl::StatusCode::kCancelled:
    case absl::StatusCode::kResourceExhausted:
    case absl::StatusCode::kDataLoss:
    case absl::StatusCode::kInternal:
      return Call::Fail(status);
    default:
      break;
  }
  const etcd::Outcome outcome = etcd::OutcomeOf(status);
  Call::Fail(
      etcd::WithOutcome(absl::UnknownError(status.message()), outcome.reason, outcome.execution));
}

void WaitingCall::OnAbandon() {
  if (wait_id_.has_value()) watch_service_.CancelWait(*wait_id_);
}

}  // namespace synod::api
