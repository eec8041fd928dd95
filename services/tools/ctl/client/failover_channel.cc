#include "services/tools/ctl/client/failover_channel.h"

#include "common/base/status_macros.h"
#include "common/etcd/errors.h"

namespace synod::ctl {

bool IsStaleToken(const absl::Status& status) {
  const std::optional<etcd::Error> error = etcd::ErrorOf(status);
  return error == etcd::Error::kInvalidAuthToken || error == etcd::Error::kAuthOldRevision;
}

absl::Status FailoverChannel::Run(Session::Attempt attempt) {
  ASSIGN_OR_RETURN(const Connection used, GetConnection());
  absl::Status status = attempt(used.channel);
  // There is no token if authentication was enabled after the last login.
  const bool lacks_token = etcd::ErrorOf(status) == etcd::Error::kUserEmpty;
  if (session_.has_user() && (lacks_token || IsStaleToken(status))) {
    status = RenewToken(used);
    if (status.ok()) status = attempt(used.channel);
  }
  if (status.ok()) session_.FollowMembers(used.channel);
  if (!status.ok() && should_fail_over_(status)) {
    absl::MutexLock lock(&mutex_);
    if (connection_.dials == used.dials) has_failed_ = true;
  }
  return status;
}

absl::StatusOr<FailoverChannel::Connection> FailoverChannel::GetConnection() {
  absl::MutexLock lock(&mutex_);
  if (connection_.channel != nullptr && !has_failed_) return connection_;
  if (connection_.dials++ > 0) ++endpoint_index_;
  // If the dial fails, the waiting threads try the old channel instead of dialing one by one.
  has_failed_ = false;
  ASSIGN_OR_RETURN(connection_.channel, session_.ConnectStartingAt(&endpoint_index_));
  return connection_;
}

absl::Status FailoverChannel::RenewToken(const Connection& used) {
  absl::MutexLock lock(&mutex_);
  if (connection_.logins != used.logins) return absl::OkStatus();
  ++connection_.logins;
  return session_.Authenticate(used.channel);
}

}  // namespace synod::ctl
