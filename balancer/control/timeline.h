// The recent state transitions of the balancer. Each transition becomes one log line and one event
// in the console.
//
// Thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_TIMELINE_H_
#define SYNOD_BALANCER_CONTROL_TIMELINE_H_

#include <cstddef>
#include <deque>
#include <string>
#include <utility>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/log/logger.h"

namespace synod::balancer {

// All string views refer to string literals.
struct Transition {
  absl::string_view kind;         // One of verdict, election, backend, membership or operator.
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

  // `log` and `clock` must outlive the timeline.
  Timeline(Logger* log, const Clock* clock) : log_(log), clock_(clock) {}

  void Record(Transition transition);

  // Returns the retained transitions, oldest first and without their log fields.
  std::vector<Transition> events() const;

 private:
  Logger* const log_;
  const Clock* const clock_;
  mutable absl::Mutex mutex_;
  std::deque<Transition> events_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_TIMELINE_H_
