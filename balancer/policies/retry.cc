#include "balancer/policies/retry.h"

namespace synod::balancer {

Route RetryState::Pick(Router& router, absl::string_view path, absl::Duration now) {
  ++attempts_;
  Route route = router.Pick({.path = path, .tried_addresses = tried_}, now);
  if (route.backend != nullptr || tried_.empty()) return route;
  // Start over. A backend that closed one connection may still serve the call on a new connection.
  tried_all_ = true;
  tried_.clear();
  return router.Pick({.path = path}, now);
}

RetryState::Verdict RetryState::OnFailure(const FailedAttempt& failed, const Route& route,
                                          RetryBudget& budget) {
  using enum FailedAttempt::Kind;
  const bool first_loss = failed.kind == kConnectionLost && !maybe_executed_;
  if (failed.kind == kUnknown || failed.kind == kConnectionLost) {
    maybe_executed_ = true;
    if (!idempotent_) return Verdict::kFail;
    if (failed.time_until_close >= kCrashSuspectThreshold) return Verdict::kSuspectedCrash;
  }
  if (!failed.request_buffered || attempts_ > route.view->backends.size()) return Verdict::kFail;
  if (failed.kind != kUnprocessed && !first_loss && !budget.OnFailure()) return Verdict::kFail;
  tried_.push_back(route.backend->address);
  return Verdict::kRetry;
}

}  // namespace synod::balancer
