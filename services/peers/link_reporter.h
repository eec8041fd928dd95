// Reports the status of a peer link. A report is made whenever the link goes up or down, or fails
// for a new reason. A failure that recurs on each connection attempt is not reported again.
//
// Thread safety: not thread-safe.
#ifndef SYNOD_SERVICES_PEERS_LINK_REPORTER_H_
#define SYNOD_SERVICES_PEERS_LINK_REPORTER_H_

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/time/time.h"

namespace synod::peers {

class LinkReporter {
 public:
  // Minimum interval between two reports of the same failure reason. A peer may have two addresses
  // that fail for different reasons. Without this limit, the alternating reasons would cause a
  // report on every attempt.
  static constexpr absl::Duration kRepeatInterval = absl::Seconds(30);

  explicit LinkReporter(std::function<void(const absl::Status&)> report)
      : report_(std::move(report)) {}

  // `status` is OK when the link is up. `now` must come from a monotonic clock.
  void Update(const absl::Status& status, absl::Duration now) {
    if (!report_ || last_reported_status_ == status) return;
    std::erase_if(failure_report_times_, [&](const auto& entry) {
      return status.ok() || now - entry.second >= kRepeatInterval;
    });
    if (!status.ok() && !failure_report_times_.emplace(status.ToString(), now).second) return;
    last_reported_status_ = status;
    report_(status);
  }

  // Ignores all further updates.
  void Stop() { report_ = nullptr; }

 private:
  std::function<void(const absl::Status&)> report_;
  std::optional<absl::Status> last_reported_status_;
  // When each recent failure was reported, keyed by its status text. Cleared when the link comes
  // up.
  std::map<std::string, absl::Duration> failure_report_times_;
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_LINK_REPORTER_H_
