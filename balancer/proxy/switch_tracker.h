// Finds out whether etcd or Synod has the current data, while a balancer passes calls through to
// the etcd that its cluster follows. See "Passing through to etcd" in
// docs/internals/balancer-protocol.md.
//
// A fenced etcd rejects writes, but goes on serving reads and renewals. A call may therefore use
// etcd only if the switch had not been committed when the call arrived. Each of these results of a
// probe proves that for the calls that arrived before the probe began:
//   - Synod is FOLLOWING. This proof also covers the next etcd::kSwitchNoticeTime.
//   - Synod is SWITCHING.
//   - etcd is not fenced. This probe runs only if Synod does not respond, so that an outage of the
//     standby does not affect etcd's clients.
//
// Not thread-safe. Each tracker belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_SWITCH_TRACKER_H_
#define SYNOD_BALANCER_PROXY_SWITCH_TRACKER_H_

#include <memory>
#include <string>

#include "absl/container/flat_hash_set.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "balancer/proxy/abandoned_keys.h"
#include "balancer/proxy/internal_call.h"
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
    // delete listeners.
    virtual void OnSwitchProgress() = 0;
  };

  // The arguments must outlive the tracker.
  SwitchTracker(PoolContext* synod, PoolContext* etcd, const Clock* clock);
  ~SwitchTracker();

  PoolContext& synod() const { return synod_; }
  PoolContext& etcd() const { return etcd_; }
  // Unlike the loop's time, this includes a pause of the process during the current iteration.
  MonotonicTime Now() const { return clock_.Monotonic(); }

  bool has_switched() const { return has_switched_; }
  // Returns true if a switch has begun, or was aborted so recently that its fence may remain.
  bool IsSwitching() const { return Now() < switching_until_; }
  // The calls that have arrived by this time may use etcd.
  MonotonicTime current_until() const { return current_until_; }
  // etcd was not fenced at this time, or soon will not be.
  MonotonicTime writable_time() const { return writable_time_; }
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
    MonotonicTime start_time = MonotonicTime::InfinitePast();
    bool is_running = false;
    std::string error;  // Empty unless the last probe has failed.
  };
  using ResultHandler = void (SwitchTracker::*)(const absl::StatusOr<std::string>&);

  void Tick();
  void ScheduleTick(absl::Duration delay);
  absl::Duration interval() const;
  // Returns true if the previous probe has ended, and a new one could tell more.
  bool IsDue(Probe& probe, MonotonicTime now);
  void Start(Probe& probe, PoolContext& pool, etcd::Method method, std::string message,
             ResultHandler handler);
  void OnPhase(const absl::StatusOr<std::string>& response);
  // Logs a change that no other worker has seen yet.
  void PublishPhase(int phase);
  void OnEmptyWrite(const absl::StatusOr<std::string>& response);
  void RecordWritable(MonotonicTime time);
  void Notify(const absl::flat_hash_set<Listener*>& listeners);

  PoolContext& synod_;
  PoolContext& etcd_;
  const Clock& clock_;
  EventLoop& loop_;
  EventLoop::TimerId timer_{};
  AbandonedKeys abandoned_keys_{&synod_};
  Probe synod_probe_;
  Probe etcd_probe_;
  absl::flat_hash_set<Listener*> listeners_;
  absl::flat_hash_set<Listener*> waiters_;
  MonotonicTime last_wait_time_ = MonotonicTime::InfinitePast();
  MonotonicTime next_notification_time_ = MonotonicTime::InfinitePast();

  bool has_switched_ = false;
  MonotonicTime switching_until_ = MonotonicTime::InfinitePast();
  MonotonicTime current_until_ = MonotonicTime::InfinitePast();
  int64_t revision_ = 0;  // etcd has reached this revision.
  MonotonicTime writable_time_ = MonotonicTime::InfinitePast();
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_SWITCH_TRACKER_H_
