#include "services/api/locks/queue_wait.h"

#include <utility>

#include "common/base/check.h"
#include "services/api/wire/error_table.h"

namespace synod::api {

QueueWait::QueueWait(Call* call, WatchService* watches) : call_(*call), watches_(*watches) {
  call_.OnAbandon([this] {
    if (wait_id_.has_value()) watches_.CancelWait(*wait_id_);
  });
}

void QueueWait::Await(std::vector<watch::WatchRequest> any_of,
                      std::function<void(const absl::StatusOr<std::string>&)> then) {
  // Starting on the event loop orders the wait with a cancellation: either this task sees it, or it
  // finds `wait_id_`.
  call_.PostToLoop([this, any_of = std::move(any_of), then = std::move(then)]() mutable {
    SYNOD_CHECK(!wait_id_.has_value()) << "the call is already waiting";
    if (call_.cancelled()) return then(ToStatus(kv::Error::kCancelled));
    call_.ReleaseUploadTurn();  // The wait has no time limit.

    auto on_change = [this, then](const absl::Status& status, std::string events) {
      call_.PostToLoop([this, then, status, events = std::move(events)]() mutable {
        wait_id_.reset();
        call_.ResetDeadline();
        if (absl::IsResourceExhausted(status)) call_.RecordLimit(Limit::kWatchMemory);
        status.ok() ? then(std::move(events)) : then(status);
      });
    };
    wait_id_ = watches_.AwaitChange({call_.client(), std::move(any_of)}, std::move(on_change));
  });
}

void QueueWait::Announce(const CandidateRange& candidates) {
  if (conflict_source_.has_value()) return;
  const auto report = [this, candidates, caller = call_.DescribeCaller()](const auto& scan) {
    if (!call_.cancelled()) scan->Record(caller, {candidates.keys()});
  };
  conflict_source_.emplace(&call_.environment().move_conflict_detector, report);
  call_.DetectMoveConflicts(candidates.keys());
}

}  // namespace synod::api
