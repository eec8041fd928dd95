#include "services/tools/ctl/client/retrying_client.h"

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/backoff.h"
#include "common/base/clock.h"
#include "common/etcd/errors.h"

namespace synod::ctl {
namespace {

// A member that stops in an orderly way is replaced within milliseconds.
constexpr absl::Duration kFirstRetryDelay = absl::Milliseconds(10);

}  // namespace

bool IsPassingFailure(const absl::Status& status) {
  // etcd reports some timeouts as UNKNOWN, and a server that stops cancels its calls.
  if (absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status) ||
      absl::IsCancelled(status) || absl::IsUnknown(status) || absl::IsInternal(status))
    return true;

  // A member that lags may not know a revision or a token yet.
  using enum etcd::Error;
  const std::optional<etcd::Error> error = etcd::ErrorOf(status);
  return error == kTooManyRequests || error == kFutureRevision || error == kInvalidAuthToken ||
         error == kAuthOldRevision;
}

absl::Status RetryingClient::Run(Session::Attempt attempt) {
  const MonotonicTime start = SystemClock().Monotonic();
  for (Backoff backoff(kFirstRetryDelay, kRetryInterval);;) {
    absl::Status status = Attempt(attempt, IsPassingFailure);
    if (!IsPassingFailure(status)) return status;
    if (options_.only_outages && !absl::IsUnavailable(status)) return status;

    // The first attempt may have spent the whole time on one frozen member.
    const bool is_retry = backoff.delay() > absl::ZeroDuration();
    const std::string message =
        absl::StrCat(options_.name, options_.name.empty() ? "" : ": ", status.message());
    if (is_retry && SystemClock().Monotonic() - start >= options_.retry_timeout)
      return absl::UnavailableError(message);

    if (options_.report_retry) options_.report_retry(message + "; retrying");
    if (!options_.await_stop) {
      absl::SleepFor(backoff.Next());
    } else if (options_.await_stop(backoff.Next())) {
      return status;
    }
  }
}

absl::Status RetryingClient::RunOnce(Session::Attempt attempt) {
  return Attempt(attempt, [](const absl::Status&) { return true; });
}

absl::Status RetryingClient::Attempt(Session::Attempt attempt,
                                     bool (*should_fail_over)(const absl::Status&)) {
  ASSIGN_OR_RETURN(const Connection used, GetConnection());
  absl::Status status = session_.CallWithTokenRefresh(used.channel, attempt);
  if (status.ok()) {
    session_.FollowMembers(used.channel);
  } else if (should_fail_over(status)) {
    const absl::MutexLock lock(&mutex_);
    if (connection_.dials == used.dials) has_failed_ = true;
  }
  return status;
}

absl::StatusOr<RetryingClient::Connection> RetryingClient::GetConnection() {
  const absl::MutexLock lock(&mutex_);
  if (connection_.channel != nullptr && !has_failed_) return connection_;
  if (connection_.dials++ > 0) ++endpoint_index_;

  // If the dial fails, the waiting threads try the old channel instead of dialing one by one.
  has_failed_ = false;
  ASSIGN_OR_RETURN(connection_.channel, session_.ConnectStartingAt(&endpoint_index_));
  session_.FollowMembers(connection_.channel);  // The attempt may be a stream that never succeeds.
  return connection_;
}

}  // namespace synod::ctl
