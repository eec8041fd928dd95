// Detects and records the state transitions of the balancer: changes of the backends, the leader,
// the routing settings and the verdict. Each transition becomes one log line and one event in the
// console.
//
// Thread safety: Timeline is thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_TIMELINE_H_
#define SYNOD_BALANCER_CONTROL_TIMELINE_H_

#include <cstddef>
#include <deque>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "balancer/control/core/observed.h"
#include "balancer/view/view.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "synod/cluster/v1/diagnosis.pb.h"

namespace synod::balancer {

// All string views refer to string literals.
struct Transition {
  absl::string_view kind;         // verdict, election, backend, membership, shard or operator.
  std::string severity = "info";  // "info" or a verdict (see diagnosis.proto).
  std::string title = {};
  std::string detail = {};
  absl::string_view log_event;
  std::vector<std::pair<absl::string_view, std::string>> log_fields = {};
  absl::Time time = {};  // Set by Timeline::Record().
};

class Timeline {
 public:
  // The limit is per kind, so that a flapping backend does not displace the last election.
  static constexpr size_t kMaxEventsPerKind = 100;
  static constexpr size_t kMaxTextBytes = 300;
  static constexpr size_t kMaxElectionDetailBytes = 2000;

  // `log` and `clock` must outlive the timeline.
  Timeline(Logger* log, const Clock* clock, std::string pool = kDefaultPool)
      : log_(log), clock_(clock), pool_(std::move(pool)) {}

  void Record(Transition transition);

  // Replaces the detail of the latest transition of the kind "election" if it has this title.
  void AmendElection(absl::string_view title, std::string detail);

  // Returns the retained transitions, oldest first and without their log fields.
  std::vector<Transition> events() const;

 private:
  Logger* const log_;
  const Clock* const clock_;
  const std::string pool_;
  mutable absl::Mutex mutex_;
  std::deque<Transition> events_ ABSL_GUARDED_BY(mutex_);
};

// Records the differences between two consecutive views. `old_view` is null if `new_view` is the
// first view.
void RecordTransitions(const View* old_view, const View& new_view, Timeline& timeline);

// Adds the promises and the recovered slots to the entry for the current leader. The nodes report
// them only after the leader has changed, so this must follow every RecordTransitions().
void RecordElectionDetails(const View& view, const ObservedBackends& observed, Timeline& timeline);

// Records that the verdict has changed to that of `diagnosis`.
void RecordVerdict(const cluster::v1::Diagnosis& diagnosis, Timeline& timeline);

// Logs why backends are unreachable. RecordTransitions() does not cover this, because the error can
// change while the backend's state stays the same. Not thread-safe.
class BackendErrorLog {
 public:
  // Logs the current error of each backend, unless the same error has already been logged recently
  // during that backend's current outage.
  void LogNewErrors(const ObservedBackends& observed, Logger& log);

 private:
  // Keyed by address. Each list starts with the oldest error.
  std::map<std::string, std::vector<std::string>> logged_errors_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_TIMELINE_H_
