// Counts client calls; the node implements it for its metrics and its load report.
#ifndef SYNOD_SERVICES_API_CORE_CALL_OBSERVER_H_
#define SYNOD_SERVICES_API_CORE_CALL_OBSERVER_H_

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/etcd/methods.h"

namespace synod::api {

using etcd::Method;

// The observer receives the methods that precede the long-lived streams in Method.
inline constexpr int kMethodCount = static_cast<int>(Method::kSnapshot);

// As on the wire, without the leading slash: "etcdserverpb.KV/Range".
inline absl::string_view MethodName(Method method) {
  return etcd::InfoOf(method).path.substr(1);
}

// Thread-safety: called from any thread, on the request path; must be quick.
class CallObserver {
 public:
  virtual ~CallObserver() = default;
  virtual void Started(Method method) = 0;
  // Once per Started; the status is what the client gets.
  virtual void Finished(Method method, const absl::Status& status, absl::Duration latency) = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CORE_CALL_OBSERVER_H_
