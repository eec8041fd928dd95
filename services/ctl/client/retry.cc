#include "services/ctl/client/retry.h"

#include "absl/time/clock.h"

namespace synod::ctl {

absl::Status RetryWhileUnavailable(const Session& session,
                                   absl::StatusOr<std::shared_ptr<grpc::Channel>> channel,
                                   Session::Attempt attempt,
                                   absl::FunctionRef<bool()> is_cancelled) {
  while (true) {
    absl::Status status =
        channel.ok() ? session.CallWithTokenRefresh(*channel, attempt) : channel.status();
    if (!absl::IsUnavailable(status) || is_cancelled()) return status;
    absl::SleepFor(kRetryInterval);
    channel = session.Connect();
  }
}

}  // namespace synod::ctl
