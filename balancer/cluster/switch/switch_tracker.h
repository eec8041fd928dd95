// Probes etcd and the standby while a balancer passes calls through to etcd, and notifies the calls
// that depend on the result. switch_evidence.h says what the probes prove.
//
// The probes visit the members in turn, and may overlap. A stalled member therefore delays nothing,
// and every member of the standby learns whether this balancer's etcd accepts writes.
//
// Not thread-safe. Each tracker belongs to one worker.
#ifndef SYNOD_BALANCER_CLUSTER_SWITCH_SWITCH_TRACKER_H_
#define SYNOD_BALANCER_CLUSTER_SWITCH_SWITCH_TRACKER_H_

#include <cstddef>
#include <list>
#include <memory>
#include <string>

#include "absl/container/flat_hash_set.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "balancer/cluster/requests/internal_call.h"
#include "balancer/cluster/switch/abandoned_keys.h"
#include "balancer/cluster/switch/switch_evidence.h"
#include "common/base/clock.h"
#include "common/etcd/methods.h"
#include "common/net/event_loop.h"

namespace synod::balancer {

class SwitchTracker {
 public:
  class Listener {
   public:
    virtual ~Listener() = default;
    // Called periodically and at the switch, and after each probe if the listener is waiting. May
    // remove listeners.
    virtual void OnSwitchProgress() = 0;
  };

  // The arguments must outlive the tracker.
  SwitchTracker(PoolContext* synod, PoolContext* etcd, SwitchEvidence* evidence,
                const Clock* clock);
  ~SwitchTracker();

  PoolContext& synod() const { return synod_.pool; }
  PoolContext& etcd() const { return etcd_.pool; }
  // Unlike the loop's time, this includes a pause of the process during the current iteration.
  MonotonicTime Now() const { return clock_.Monotonic(); }

  const SwitchOutlook& outlook() const { return outlook_; }
  bool has_switched() const { return outlook_.has_switched; }
  bool IsSwitching() const { return Now() < outlook_.switching_until; }
  // Returns one line that says why a call can use neither cluster.
  std::string DescribeUncertainty() const;

  void Add(Listener* listener) { listeners_.insert(listener); }
  void Remove(Listener* listener);
  // Starts a probe as soon as possible, and repeats it frequently until StopWaiting().
  void Await(Listener* listener);
  void StopWaiting(Listener* listener) { waiters_.erase(listener); }
  // See AbandonedKeys.
  void WithdrawAfterSwitch(std::string key);

 private:
  struct Probe {
    std::unique_ptr<InternalCall> call;
    MonotonicTime start_time;
    bool is_running = true;
  };
  struct Target {
    PoolContext& pool;
    std::list<Probe> probes = {};  // The newest one is last.
    size_t turn = 0;               // Selects the member for the next probe.
    std::string error = {};        // Empty unless the last probe has failed.
  };
  using Response = absl::StatusOr<std::string>;
  using ResultHandler = void (SwitchTracker::*)(const Response&, MonotonicTime start);

  void Tick();
  void ScheduleTick(absl::Duration delay);
  bool IsUrgent() const { return !waiters_.empty() || IsSwitching(); }
  bool IsPhaseProbeDue(MonotonicTime now, bool is_urgent) const;
  void RemoveEndedProbes(Target& target, MonotonicTime now);
  void Start(Target& target, etcd::Method method, const google::protobuf::MessageLite& request,
             MonotonicTime start, ResultHandler handler);
  void OnPhase(const Response& response, MonotonicTime start);
  void OnEmptyWrite(const Response& response, MonotonicTime start);
  void OnAlarms(const Response& response, MonotonicTime start);
  void Notify(const absl::flat_hash_set<Listener*>& listeners);

  Target synod_;
  Target etcd_;
  SwitchEvidence& evidence_;
  const Clock& clock_;
  EventLoop& loop_;
  EventLoop::TimerId timer_{};
  SwitchOutlook outlook_;
  AbandonedKeys abandoned_keys_{&synod_.pool};
  absl::flat_hash_set<Listener*> listeners_;
  absl::flat_hash_set<Listener*> waiters_;
  MonotonicTime last_wait_time_ = MonotonicTime::InfinitePast();
  MonotonicTime phase_probe_time_ = MonotonicTime::InfinitePast();
  MonotonicTime next_notification_time_ = MonotonicTime::InfinitePast();
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_SWITCH_SWITCH_TRACKER_H_
