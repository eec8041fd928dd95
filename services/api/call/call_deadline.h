// Computes the deadline of a call from the client's deadline and the server's request timeout. All
// times are on the backend's clock. A call times out shortly before the client's deadline, so that
// the client receives the cause instead of a bare DEADLINE_EXCEEDED.
//
// Thread safety: used by one thread at a time.
#ifndef SYNOD_SERVICES_API_CALL_CALL_DEADLINE_H_
#define SYNOD_SERVICES_API_CALL_CALL_DEADLINE_H_

#include "absl/status/status.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "services/api/call/environment.h"
#include "services/replication/group/requests/outcome.h"

namespace synod::api {

class CallDeadline {
 public:
  // `client_timeout` is measured from now. `environment` must outlive this object.
  CallDeadline(const CallEnvironment* environment, absl::Duration client_timeout);

  // Starts or restarts the server's request timeout.
  void Reset();
  // Removes the client's deadline. value() reflects the change after the next Reset().
  void IgnoreClientDeadline() { client_deadline_ = MonotonicTime::InfiniteFuture(); }

  // Returns the earlier of client_deadline() and the time when the server's request timeout
  // expires.
  // Precondition: Reset() has been called.
  MonotonicTime value() const { return deadline_; }
  // Returns the client's deadline minus a margin for delivering the response.
  MonotonicTime client_deadline() const { return client_deadline_; }
  // Returns the time of the last Reset(), or the time of construction if Reset() has not been
  // called.
  MonotonicTime start_time() const { return start_time_; }

  // Converts `failure` to the status that is returned to the client. If a timeout occurred because
  // the member was cut off from the quorum or because the client's deadline was too short, the
  // status says so.
  absl::Status FailureToStatus(group::Failure failure) const;

 private:
  const CallEnvironment& environment_;
  MonotonicTime start_time_;
  MonotonicTime client_deadline_;
  MonotonicTime deadline_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_CALL_DEADLINE_H_
