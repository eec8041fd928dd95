// Sends a call to etcd until the switch to Synod (switch_tracker.h). The stage holds a write that
// etcd's fence has rejected, and lets the call continue in Synod after the switch. It must precede
// the stages of the cluster, which do nothing while the call is in etcd's pool.
//
// etcd has neither sessions nor resumable streams. If one of its members fails, the client
// therefore sees what it would see without the balancer, except that reads are retried.
//
// A waiting Lock or Campaign call, a candidate, stays in etcd's queue until the commit. etcd
// deletes the key of a canceled call at some later time, even if another attempt is using it by
// then, so the stage cancels an attempt only once etcd is fenced permanently. The standby has a
// copy of the key, with which the call keeps its place.
//
// Not thread-safe. Each stage belongs to one call.
#ifndef SYNOD_BALANCER_CLUSTER_SWITCH_SWITCH_STAGE_H_
#define SYNOD_BALANCER_CLUSTER_SWITCH_SWITCH_STAGE_H_

#include <cstdint>
#include <optional>
#include <string>

#include "balancer/cluster/switch/etcd_response_filter.h"
#include "balancer/cluster/switch/switch_tracker.h"
#include "balancer/failover/stage.h"
#include "balancer/proxy/backend_call.h"
#include "common/etcd/methods.h"
#include "common/http/header_list.h"

namespace synod::balancer {

// Returns true if etcd serves this request until the switch.
bool PassesThroughToEtcd(const etcd::MethodInfo& method, const HeaderList& headers);

class SwitchStage final : public Stage, private SwitchTracker::Listener {
 public:
  // The relay of a stream that can continue in Synod.
  class Stream {
   public:
    virtual ~Stream() = default;
    // Called periodically. Lets the stream record how far it has come.
    virtual void RequestCheckpoint() = 0;
    // Called once after the commit. See Resumer::RequestLastCheckpoint().
    virtual void RequestLastCheckpoint(int64_t revision) = 0;
    virtual bool AwaitsLastCheckpoint() const = 0;
  };

  // The arguments must outlive the stage.
  SwitchStage(SwitchTracker* tracker, BackendCall* call, const etcd::MethodInfo* method);

  // Returns the listener for the call, which passes the responses on to `relay`.
  CallStateMachine::Listener* FilterResponses(CallStateMachine::Listener* relay) {
    return &filter_.emplace(this, &call_, relay);
  }
  void set_stream(Stream* stream) { stream_ = stream; }

  // Returns false once etcd has responded, or the call has failed or left etcd.
  bool is_active() const { return state_ < State::kLeaving; }

  Step Before(CallStateMachine& call) override;
  Verdict During(CallStateMachine& call) override;
  Verdict After(CallStateMachine& call, AttemptError& error) override;
  bool Observe(CallStateMachine& call, Event event) override;

  // --- For the filter ----------------------------------------------------------------------------

  etcd::Method method() const { return method_.method; }
  bool is_stream() const { return is_stream_; }
  MonotonicTime Now() const { return tracker_.Now(); }
  // The call may use etcd if it has arrived by this time.
  MonotonicTime usable_until() const;
  // Makes the tracker probe frequently, or stop doing so.
  void AwaitProof() { tracker_.Await(this); }
  void StopWaiting() { tracker_.StopWaiting(this); }
  // Remembers the key of a candidate whose request is complete.
  void ReadQueueKey();
  void Finish();

 private:
  enum class State : uint8_t {
    kNew,
    kWaiting,  // For the proof that the call may use etcd.
    kHeld,     // Until the end of the switch.
    kSent,
    kLeaving,  // The next attempt goes to Synod.
    kDone,
  };

  void OnSwitchProgress() override;

  Step EnterEtcd();
  Step ContinueWaiting();
  Step SendOrHold();
  void Hold();
  void EnterSynod();

  Verdict ReviewCandidate();
  Verdict ReviewStream();
  // Returns true if the stream should stay on etcd a little longer.
  bool AwaitLastCheckpoint();
  Verdict LeaveEtcd();

  CallFailure UncertaintyFailure() const { return {.reason = tracker_.DescribeUncertainty()}; }
  bool HasWaitedTooLong(MonotonicTime since) const;

  SwitchTracker& tracker_;
  BackendCall& call_;
  const etcd::MethodInfo& method_;
  Stream* stream_ = nullptr;
  std::optional<EtcdResponseFilter> filter_;
  const bool is_stream_;          // The call lasts until the client ends it.
  const bool is_candidate_;       // A Lock or Campaign call.
  const bool is_administrative_;  // The call neither reads nor writes keys or leases.
  bool is_idempotent_in_synod_ = false;
  State state_ = State::kNew;
  const MonotonicTime start_time_;
  MonotonicTime hold_time_;
  MonotonicTime checkpoint_time_ = start_time_;
  std::optional<MonotonicTime> last_checkpoint_deadline_;
  // Set once a candidate's request is complete. Empty if the request does not determine the key.
  std::optional<std::string> queue_key_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_SWITCH_SWITCH_STAGE_H_
