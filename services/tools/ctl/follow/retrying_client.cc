#include "services/tools/ctl/follow/retrying_client.h"

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/backoff.h"
#include "common/base/clock.h"
#include "common/etcd/errors.h"

namespace synod::ctl {

// etcd reports some timeouts as UNKNOWN, and a server that stops cancels its calls.
bool IsPassingFailure(const absl::Status& status) {
  return absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status) ||
         absl::IsCancelled(status) || absl::IsUnknown(status) || absl::IsInternal(status) ||
         etcd::ErrorOf(status) == etcd::Error::kTooManyRequests ||
         etcd::ErrorOf(status) == etcd::Error::kFutureRevision;
}

absl::Status RetryingClient::Run(Session::Attempt attempt) {
  const MonotonicTime start = SystemClock().Monotonic();
  for (Backoff backoff(absl::Milliseconds(10), kRetryInterval);; absl::SleepFor(backoff.Next())) {
    absl::Status status = channel_.Run(attempt);
    if (!IsPassingFailure(status)) return status;
    const std::string message = absl::StrCat(options_.name, ": ", status.message());
    if (SystemClock().Monotonic() - start >= options_.retry_timeout)
      return absl::UnavailableError(message);
    options_.report_retry(message + "; retrying");
  }
}

}  // namespace synod::ctl
