// Observer of client calls. The node implements it to collect metrics and to measure its load.
#ifndef SYNOD_SERVICES_API_TELEMETRY_CALL_OBSERVER_H_
#define SYNOD_SERVICES_API_TELEMETRY_CALL_OBSERVER_H_

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/etcd/methods.h"
#include "common/grpc/method_stats.h"

namespace synod::api {

using etcd::Method;

// Calls to the first kObservedMethodCount RPCs in the Method enum are reported to the observer. The
// remaining RPCs are long-lived streams or extend etcd's API, and are not reported.
inline constexpr int kObservedMethodCount = static_cast<int>(Method::kSnapshot);

// Returns the method's path without the leading slash, e.g. "etcdserverpb.KV/Range".
inline absl::string_view MethodName(Method method) {
  return etcd::GetMethodInfo(method).path.substr(1);
}

// Thread safety: the callbacks may run on any thread. They are on the request path, so they must be
// fast.
class CallObserver {
 public:
  virtual ~CallObserver() = default;

  // Returns the counters that the gRPC layer updates for `method`, or null. Called at startup for
  // every method, including those that are not reported to the callbacks below.
  virtual GrpcMethodStats* StatsFor(Method /*method*/) { return nullptr; }

  virtual void OnCallStarted(Method method) = 0;
  // Called once for each OnCallStarted(), with the status that is returned to the client.
  virtual void OnCallFinished(Method method, const absl::Status& status,
                              absl::Duration latency) = 0;
  // Called for every slow call (see slow_request_log.h), even if it is not logged.
  virtual void OnSlowCall() {}
  // Called several times per second with the number of watchers, including waits for locks.
  virtual void OnWatcherCount(size_t /*count*/) {}
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_TELEMETRY_CALL_OBSERVER_H_
