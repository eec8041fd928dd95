#include "balancer/policies/retry.h"

#include "absl/algorithm/container.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"

namespace synod::balancer {
namespace {

// A tenth of the client's timeout, up to this limit, is reserved for delivering an error.
constexpr absl::Duration kMaxErrorDeliveryTime = absl::Milliseconds(250);
constexpr int kMaxExpiredSessions = 3;

// Drained and ejected backends receive no new calls, but they are working members of the cluster.
bool IsWorking(const Backend& backend) {
  return backend.state != BackendState::kConnecting && backend.state != BackendState::kUnhealthy;
}

bool IsReplacedLeader(const Route& route, const View& view) {
  const std::optional<size_t> old_leader = route.view->leader_index;
  return old_leader && route.backend == &route.view->backends[*old_leader] &&
         view.ConfirmedLeader() != nullptr &&
         view.ConfirmedLeader()->address != route.backend->address;
}

}  // namespace

bool HasQuorum(const View& view) {
  const auto working_voters = absl::c_count_if(view.backends, [](const Backend& b) {
    return b.role == BackendRole::kVoter && IsWorking(b);
  });
  return static_cast<size_t>(working_voters) >= MinActiveBackends(view);
}

std::string DescribeMissingQuorum(const View& view) {
  size_t voters = 0;
  std::vector<std::string> missing;
  for (const Backend& backend : view.backends) {
    if (backend.role != BackendRole::kVoter) continue;
    ++voters;
    if (!IsWorking(backend) && !backend.is_last_resort) missing.push_back(backend.name);
  }
  // The shard map determines the cluster of a shard, so it cannot be adopted.
  for (const Backend& backend : view.backends) {
    const std::string& uuid = backend.cluster_uuid;
    if (!view.shard.empty() || view.cluster_uuid.empty() || uuid.empty() ||
        uuid == view.cluster_uuid)
      continue;
    const auto count = std::ranges::count(view.backends, uuid, &Backend::cluster_uuid);
    if (static_cast<size_t>(count) <= voters / 2) continue;
    return absl::StrCat(
        "the nodes now form another cluster, which may lack the data and the users; "
        "restore a backup, or accept that cluster with 'synodctl lb adopt ",
        uuid, "'");
  }
  if (missing.empty()) return "no quorum: the voters are reachable but have no leader";
  return absl::StrCat("no quorum: ", missing.size(), " of ", voters, " voters are unavailable (",
                      absl::StrJoin(missing, ", "), ")");
}

bool IsReady(const View& view, absl::string_view address) {
  const Backend* const backend = view.Find(address);
  return backend != nullptr && backend->state == BackendState::kReady;
}

RetryState::RetryState(const RetryRules& rules, MonotonicTime now)
    : rules_(rules), start_time_(now), last_useful_time_(now + rules.timeout) {
  if (rules.timeout != absl::InfiniteDuration()) {
    last_useful_time_ -= std::min(rules.timeout / 10, kMaxErrorDeliveryTime);
  }
  ResetLimits(now);
}

void RetryState::ResetLimits(MonotonicTime now) {
  wait_deadline_ =
      std::min(last_useful_time_, now + std::max(rules_.max_wait, rules_.max_backend_wait));
  backoff_.Reset();
  attempt_count_ = 0;
  consecutive_internal_errors_ = 0;
  tried_all_backends_ = false;
  tried_addresses_.clear();
}

Route RetryState::Pick(Router& router, absl::string_view path, MonotonicTime now,
                       absl::string_view hash_key, MethodId method) {
  ++attempt_count_;
  Attempt attempt{path, tried_addresses_, hash_key, method, rules_.timeout};
  Route route = router.Pick(attempt, now);
  if (route.backend != nullptr || tried_addresses_.empty()) return route;
  // Every backend has been tried, so start over. A backend that closed one connection may still
  // serve the call on a new connection.
  tried_all_backends_ = true;
  tried_addresses_.clear();
  attempt.tried_addresses.clear();
  return router.Pick(attempt, now);
}

RetryState::Verdict RetryState::OnFailure(const FailedAttempt& attempt, const Route& route,
                                          RetryBudget& budget, MonotonicTime now) {
  using enum FailedAttempt::Kind;
  const bool is_free =
      attempt.kind == kUnprocessed || (attempt.kind == kConnectionLost && !maybe_executed_);
  if (attempt.kind == kUnknown || attempt.kind == kConnectionLost) {
    maybe_executed_ = true;
    if (!rules_.idempotent) return Verdict::kFail;
    if (rules_.may_crash_backend && attempt.time_until_close >= rules_.crash_threshold) {
      return Verdict::kSuspectedCrash;
    }
  }
  if (!attempt.request_buffered) return Verdict::kFail;
  // Once a call that cannot wait has used half of its timeout, the backend's error is more useful
  // to the client than another attempt.
  if (attempt.has_error_response && !CanWait(now) && now - start_time_ >= rules_.timeout / 2)
    return Verdict::kFail;

  tried_addresses_.push_back(route.backend->address);
  const bool is_internal = attempt.remedy == FailedAttempt::Remedy::kOtherBackend;
  consecutive_internal_errors_ = is_internal ? consecutive_internal_errors_ + 1 : 0;
  // An attempt that began before ResetLimits() does not count.
  const size_t attempts =
      is_internal ? std::min(consecutive_internal_errors_, attempt_count_) : attempt_count_;
  if (attempt.remedy != FailedAttempt::Remedy::kWait && attempts <= route.view->backends.size()) {
    if (is_free || budget.OnFailure()) return Verdict::kRetry;
    was_throttled_ = true;
    if (CanWait(now)) return Verdict::kWait;  // Another backend may still succeed.
  }
  return !is_internal && CanWait(now) ? Verdict::kWait : Verdict::kFail;
}

absl::Duration RetryState::NextWait(MonotonicTime now) {
  return std::min(backoff_.Next(), wait_deadline_ - now);
}

bool RetryState::ShouldMove(const Route& route, const View& view, bool is_sent) const {
  if (rules_.max_wait == absl::ZeroDuration() || (is_sent && !rules_.idempotent)) return false;
  const Backend* const backend = view.Find(route.backend->address);
  const bool is_write = route.method_class == MethodClass::kWrite;
  const bool is_usable = backend != nullptr && (route.method_class == MethodClass::kStream
                                                    ? backend->state == BackendState::kReady
                                                    : IsWorking(*backend));
  if (is_usable && !(is_write && IsReplacedLeader(route, view))) return false;
  // Only a voter can serve every kind of call.
  return absl::c_any_of(view.backends, [&](const Backend& other) {
    return &other != backend && other.state == BackendState::kReady &&
           other.role == BackendRole::kVoter;
  });
}

void RetryState::OnMoved(const Route& route, bool is_sent) {
  maybe_executed_ = maybe_executed_ || is_sent;
  tried_addresses_ = {route.backend->address};
}

bool RetryState::OnSessionExpired() {
  return !maybe_executed_ && ++expired_sessions_ <= kMaxExpiredSessions;
}

RepeatState::Verdict RepeatState::OnFailure(const Failure& failure, absl::Duration time_left,
                                            RetryBudget& budget, Random& random) {
  Verdict verdict;
  if (!policy_.codes[static_cast<size_t>(failure.code)]) {
    // An attempt that never reached a backend must not end the attempts that did.
    verdict.ends_call = failure.has_response || failure.maybe_executed;
  } else {
    const bool is_free = !failure.has_response && attempt_count_ == 1;
    const bool is_in_budget = is_free || budget.OnFailure();
    verdict.is_throttled = has_attempts_left() && !is_in_budget;
    if (has_attempts_left() && is_in_budget) verdict.delay = NextDelay(failure.pushback, random);
    if (verdict.delay >= time_left) verdict.delay.reset();
  }

  if (!verdict.delay) policy_.max_attempts = attempt_count_;
  return verdict;
}

// gRFC A6 prescribes the jitter of 20%, and that an invalid pushback ends the retries.
std::optional<absl::Duration> RepeatState::NextDelay(absl::string_view pushback, Random& random) {
  const absl::Duration delay =
      std::min(backoff_, policy_.max_backoff) * (0.8 + 0.4 * random.NextDouble());
  backoff_ *= policy_.backoff_multiplier;
  if (pushback.empty()) return delay;

  uint32_t milliseconds = 0;
  if (!absl::SimpleAtoi(pushback, &milliseconds)) return std::nullopt;
  backoff_ = policy_.initial_backoff;
  return absl::Milliseconds(milliseconds);
}

}  // namespace synod::balancer
