#include "services/api/locks/waiting_call.h"

#include <utility>

#include "common/base/check.h"
#include "common/etcd/outcome.h"
#include "services/api/core/error_table.h"
#include "services/api/watch/watch_service.h"

namespace synod::api {

void WaitingCall::Begin() {
  const absl::Status status = ParseMetadata();
  status.ok() ? Start() : Call::Fail(status);
}

void WaitingCall::Await(std::vector<watch::WatchRequest> any_of) {
  PostToLoop([this, any_of = std::move(any_of)]() mutable {
    if (cancelled()) return Fail(ToStatus(kv::Error::kCancelled));
    wait_ = watches_.Await({client(), std::move(any_of)},
                           [this](const absl::Status& status, std::string events) {
                             PostToLoop([this, status, events = std::move(events)] {
                               wait_.reset();
                               ResetDeadline();
                               status.ok() ? OnChanged(events) : Fail(status);
                             });
                           });
  });
}

void WaitingCall::OnChanged(const std::string&) {
  SYNOD_CHECK(false) << "a call that uses Await() must override OnChanged()";
}

void WaitingCall::Fail(const absl::Status& status) {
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
  if (wait_.has_value()) watches_.CancelWait(*wait_);
}

}  // namespace synod::api
