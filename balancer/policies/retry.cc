#include "balancer/policies/retry.h"

namespace synod::balancer {

Route RetryState::Pick(Router& router, absl::string_view path, absl::Duration now) {
  ++attempt_count_;
  Route route = router.Pick({.path = path, .tried_addresses = tried_addresses_}, now);
  if (route.backend != nullptr || tried_addresses_.empty()) return route;
  // Every backend has been tried, so start over. A backend that closed one connection may still
  // serve the call on a new connection.
  tried_all_backends_ = true;
  tried_addresses_.clear();
  return router.Pick({.path = path}, now);
}

RetryState::Verdict RetryState::OnFailure(const FailedAttempt& attempt, const Route& route,
                                          RetryBudget& budget) {
  using enum FailedAttempt::Kind;
  const bool is_first_connection_loss = attempt.kind == kConnectionLost && !maybe_executed_;
  if (attempt.kind == kUnknown || attempt.kind == kConnectionLost) {
    maybe_executed_ = true;
    if (!idempotent_) return Verdict::kFail;
    if (attempt.time_until_close >= kSuspectedCrashThreshold) return Verdict::kSuspectedCrash;
  }
  if (!attempt.request_buffered || attempt_count_ > route.view->backends.size())
    return Verdict::kFail;
  if (attempt.kind != kUnprocessed && !is_first_connection_loss && !budget.OnFailure())
    return Verdict::kFail;
  tried_addresses_.push_back(route.backend->address);
  return Verdict::kRetry;
}

}  // namespace synod::balancer
