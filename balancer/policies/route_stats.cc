#include "balancer/policies/route_stats.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/escaping.h"

namespace synod::balancer {
namespace {

constexpr size_t kMaxReportedPathBytes = 200;
// A route that has worked is failing only once its errors span kMinFailingTime, because a busy
// service can return many legitimate errors in a row.
constexpr uint64_t kMinFailingCalls = 3;
constexpr absl::Duration kMinFailingTime = absl::Seconds(3);
// Only a success proves that a route has recovered, but its clients may have stopped calling, or
// may keep their streams open. The verdict therefore expires soon after the last error. A missing
// method does not appear by itself, so that error is reported for longer.
constexpr absl::Duration kFailingRouteMemory = absl::Seconds(10);
constexpr absl::Duration kMissingMethodMemory = absl::Minutes(1);
constexpr absl::Duration kSheddingMemory = absl::Seconds(10);

}  // namespace

void RouteStats::RecordError(absl::StatusCode code, absl::string_view path, bool may_be_misrouted,
                             MonotonicTime now) {
  calls_.Add(1);
  const absl::MutexLock lock(&mutex_);
  ++errors_;
  last_code_ = code;
  last_path_ = std::string(path.substr(0, kMaxReportedPathBytes));
  if (!may_be_misrouted) return;
  if (++consecutive_errors_ == 1) first_error_time_ = now;
  last_error_time_ = now;
  failure_code_ = code;
}

void RouteStats::RecordShedding(Shedding reason, MonotonicTime now) {
  const absl::MutexLock lock(&mutex_);
  ++shed_calls_[static_cast<size_t>(reason)];
  shedding_times_[static_cast<size_t>(reason)] = now;
}

RouteResult RouteStats::Read(std::string route, std::string pool, MonotonicTime now) const {
  const absl::MutexLock lock(&mutex_);
  RouteResult result = {std::move(route), std::move(pool), calls_.Sum(), errors_};
  result.shed_calls = shed_calls_;
  for (size_t i = 0; i < shed_calls_.size(); ++i)
    result.is_shedding[i] = shed_calls_[i] > 0 && now - shedding_times_[i] < kSheddingMemory;
  if (errors_ == 0) return result;

  result.last_error =
      absl::StrCat(absl::StatusCodeToString(last_code_), " for ", EscapeForDisplay(last_path_));
  result.failure_code = failure_code_;
  const absl::Duration memory = failure_code_ == absl::StatusCode::kUnimplemented
                                    ? kMissingMethodMemory
                                    : kFailingRouteMemory;
  result.is_failing =
      consecutive_errors_ >= kMinFailingCalls && now - last_error_time_ < memory &&
      (errors_ == result.calls || last_error_time_ - first_error_time_ >= kMinFailingTime);
  return result;
}

}  // namespace synod::balancer
