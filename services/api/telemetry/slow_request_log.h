// Logs the requests that exceed ClientServerOptions::slow_request_threshold. The log
// never receives a request message, so it cannot reveal a value or a password.
//
// Thread safety: safe for concurrent use.
#ifndef SYNOD_SERVICES_API_TELEMETRY_SLOW_REQUEST_LOG_H_
#define SYNOD_SERVICES_API_TELEMETRY_SLOW_REQUEST_LOG_H_

#include <cstddef>
#include <optional>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/etcd/methods.h"
#include "common/http/trace_context.h"
#include "common/log/logger.h"
#include "common/log/repeat_limiter.h"
#include "services/api/telemetry/phases.h"
#include "services/replication/group/requests/timeline.h"

namespace synod::api {

struct SlowRequest {
  etcd::Method method;
  RequestProgress progress;
  absl::Status status = {};
  absl::string_view user = {};
  absl::string_view key = {};
  size_t request_bytes = 0;
  size_t response_bytes = 0;
  std::optional<TraceContext> trace = {};
};

class SlowRequestLog {
 public:
  // After this many lines in an interval, only a new combination of method and status code is
  // logged. Requests that belong to a sampled trace have a separate limit of the same size.
  static constexpr int kMaxLines = 10;
  static constexpr absl::Duration kInterval = absl::Seconds(10);

  // `logger`, which may be null, and `timeline` must outlive this object.
  SlowRequestLog(absl::Duration threshold, Logger* logger, const group::Timeline* timeline)
      : threshold_(threshold), logger_(logger), timeline_(*timeline) {}

  bool IsSlow(etcd::Method method, absl::Duration latency) const {
    return latency >= threshold_ && !BlocksByDesign(method);
  }

  // Reports a request for which IsSlow() is true.
  void Record(const SlowRequest& request);

 private:
  static bool BlocksByDesign(etcd::Method method);

  const absl::Duration threshold_;
  Logger* const logger_;
  const group::Timeline& timeline_;
  RepeatLimiter limiter_{kMaxLines, kInterval};
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_TELEMETRY_SLOW_REQUEST_LOG_H_
