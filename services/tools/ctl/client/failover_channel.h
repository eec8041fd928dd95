// The connection of a command that outlasts auth tokens and endpoints.
//
// Thread-safe. Concurrent calls that fail for one reason cause one login or one change of endpoint.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_FAILOVER_CHANNEL_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_FAILOVER_CHANNEL_H_

#include <cstddef>
#include <cstdint>
#include <memory>

#include "absl/base/thread_annotations.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

// Returns whether a server has rejected a call because its token is no longer valid.
bool IsStaleToken(const absl::Status& status);

class FailoverChannel {
 public:
  using ErrorFilter = bool (*)(const absl::Status& error);

  // After an error that satisfies `should_fail_over`, calls use the next reachable endpoint.
  // `session` must outlive the channel.
  FailoverChannel(const Session* session, ErrorFilter should_fail_over)
      : session_(*session), should_fail_over_(should_fail_over) {}

  // Connects now instead of in the next Run(). Returns the errors of Session::Connect().
  absl::Status Connect() { return GetConnection().status(); }

  // Runs `attempt`, and repeats it once if it needs a new token. Returns its status, or the errors
  // of Session::Connect().
  absl::Status Run(Session::Attempt attempt);

 private:
  struct Connection {
    std::shared_ptr<grpc::Channel> channel;
    // These counters include failures. They show whether another thread has reacted to an error.
    uint64_t dials = 0;
    uint64_t logins = 0;
  };

  absl::StatusOr<Connection> GetConnection();
  absl::Status RenewToken(const Connection& used);

  const Session& session_;
  const ErrorFilter should_fail_over_;
  absl::Mutex mutex_;
  Connection connection_ ABSL_GUARDED_BY(mutex_);
  size_t endpoint_index_ ABSL_GUARDED_BY(mutex_) = 0;
  bool has_failed_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_FAILOVER_CHANNEL_H_
