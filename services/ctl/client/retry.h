// A retry loop for RPCs that must survive the loss of a member, such as Watch and Lock.
//
// Thread safety: RetryWhileUnavailable() may be called from any thread.
#ifndef SYNOD_SERVICES_CTL_CLIENT_RETRY_H_
#define SYNOD_SERVICES_CTL_CLIENT_RETRY_H_

#include <grpcpp/grpcpp.h>

#include <memory>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "services/ctl/client/session.h"

namespace synod::ctl {

inline constexpr absl::Duration kRetryInterval = absl::Milliseconds(500);

// Runs `attempt` on `channel`, and refreshes the auth token if necessary. If the connection or the
// attempt fails with Unavailable, this function waits for kRetryInterval, reconnects and tries
// again. Stops retrying when `is_cancelled` returns true. Returns the status of the last attempt.
absl::Status RetryWhileUnavailable(const Session& session,
                                   absl::StatusOr<std::shared_ptr<grpc::Channel>> channel,
                                   Session::Attempt attempt,
                                   absl::FunctionRef<bool()> is_cancelled);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_CLIENT_RETRY_H_
