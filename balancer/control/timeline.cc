#include "balancer/control/timeline.h"

#include <algorithm>

namespace synod::balancer {

void Timeline::Record(Transition transition) {
  const bool is_problem = transition.severity != "info" && transition.severity != "healthy";
  LogEntry entry = is_problem ? log_->Warn(transition.log_event) : log_->Info(transition.log_event);
  entry.AsTransition();
  for (const auto& [key, value] : std::exchange(transition.log_fields, {})) entry.With(key, value);

  transition.time = clock_->Wall();
  for (std::string* text : {&transition.title, &transition.detail}) {
    if (text->size() > kMaxTextBytes) *text = text->substr(0, kMaxTextBytes - 3) + "...";
  }
  const absl::MutexLock lock(&mutex_);
  if (std::ranges::count(events_, transition.kind, &Transition::kind) == kMaxEventsPerKind) {
    events_.erase(std::ranges::find(events_, transition.kind, &Transition::kind));
  }
  events_.push_back(std::move(transition));
}

std::vector<Transition> Timeline::events() const {
  const absl::MutexLock lock(&mutex_);
  return {events_.begin(), events_.end()};
}

}  // namespace synod::balancer
