// The part of a call's life before the switch from etcd to Synod (switch_tracker.h). The leg stands
// between a BackendCall and its owner. It sends the call to etcd, holds a write that etcd's fence
// has rejected, and hands the call over to Synod after the switch.
//
// etcd has neither sessions nor resumable streams. If one of its members fails, the client
// therefore sees what it would see without the balancer, except that reads are retried.
//
// A waiting Lock or Campaign call, a candidate, stays in etcd's queue until the commit. etcd
// deletes the key of a canceled call at some later time, even if another attempt is using it by
// then, so the leg cancels an attempt only once etcd is fenced permanently. The standby has a copy
// of the key, with which the call keeps its place.
//
// Not thread-safe. Each leg belongs to one worker.
#ifndef SYNOD_BALANCER_CLUSTER_SWITCH_SWITCH_STAGE_H_
#define SYNOD_BALANCER_CLUSTER_SWITCH_SWITCH_STAGE_H_

#include <cstdint>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "balancer/proxy/backend_call.h"
#include "balancer/cluster/switch/switch_tracker.h"
#include "common/etcd/methods.h"
#include "common/http/header_list.h"

namespace synod::balancer {

// Returns true if etcd serves this request until the switch.
bool PassesThroughToEtcd(const etcd::MethodInfo& method, const HeaderList& headers);

class EtcdLeg final : private BackendCall::Owner, private SwitchTracker::Listener {
 public:
  // The client side of the call.
  class Client {
   public:
    virtual ~Client() = default;
    // Returns true if the call has ended without the leg's involvement.
    virtual bool HasEnded() const = 0;
    // Called periodically. Lets a stream record how far it has come.
    virtual void RequestCheckpoint() {}
    // Called once after the commit. See Resumer::RequestLastCheckpoint().
    virtual void RequestLastCheckpoint(int64_t /*revision*/) {}
    virtual bool AwaitsLastCheckpoint() const { return false; }
    // Starts the backend call, which belongs to its owner again. May destroy the leg.
    virtual void StartInSynod() = 0;
  };

  // The arguments must outlive the leg. Precondition: !tracker->has_switched().
  EtcdLeg(SwitchTracker* tracker, BackendCall* call, Client* client);
  ~EtcdLeg() override { Abandon(); }

  // Takes the place of CallStateMachine::Start(). May end the call before returning.
  void Start();

  bool is_active() const { return state_ != State::kDone; }

 private:
  enum class State : uint8_t {
    kWaiting,  // For the proof that the call may use etcd.
    kHeld,     // Until the end of the switch.
    kSent,
    kDone,  // etcd has responded, or the call has failed or moved to Synod.
  };

  void OnSwitchProgress() override;
  void Send();
  void Hold();
  void ReadQueueKey();
  void ContinueCandidate();
  void ContinueStream();
  // Returns true if the stream should stay on etcd a little longer.
  bool AwaitLastCheckpoint();
  void MoveToSynod();
  // Ends the leg of a call that has ended without etcd's response.
  void Abandon();
  void Finish();
  // If `response` is a rejection by the fence, prepares another attempt and returns true.
  bool InterceptFence(const HeaderList& response);
  void ReleaseHeaders();
  bool ReleaseMemberList();  // Returns false if the call has failed.
  void ReleaseRenewals();
  // The call may use etcd if it has arrived by this time.
  MonotonicTime usable_until() const;
  bool HasWaitedTooLong(MonotonicTime since) const;

  // BackendCall::Owner implementation.
  bool CanRetry() const override { return owner_.CanRetry(); }
  bool CanMove() const override { return owner_.CanMove(); }
  void PrepareRetry() override;
  void OnRequestSent() override;
  void OnResponseHeaders(HeaderList&& headers, bool end_stream) override;
  void OnResponseData(absl::string_view bytes) override;
  void OnResponseEnd(HeaderList&& trailers) override;
  void OnBackendDone(const CallFailure* failure) override;

  SwitchTracker& tracker_;
  BackendCall& call_;
  Client& client_;
  BackendCall::Owner& owner_;
  const etcd::Method method_;
  const bool is_stream_;          // The call lasts until the client ends it.
  const bool is_candidate_;       // A Lock or Campaign call.
  const bool is_administrative_;  // The call neither reads nor writes keys or leases.
  const bool is_idempotent_in_synod_;
  const MonotonicTime start_time_;
  // Set once a candidate's request is complete. Empty if the request does not determine the key.
  std::optional<std::string> queue_key_;
  MonotonicTime checkpoint_time_ = start_time_;
  std::optional<MonotonicTime> last_checkpoint_deadline_;
  State state_ = State::kWaiting;
  MonotonicTime hold_time_;
  // Headers are held until a message follows, because the trailers may still report the fence.
  std::optional<HeaderList> held_headers_;
  std::string member_list_;  // The bytes of a MemberList response.
  // The bytes of a LeaseKeepAlive response, and their times of arrival. They wait for the proof
  // that etcd still had the leases.
  std::vector<std::pair<MonotonicTime, std::string>> held_renewals_;
  std::optional<HeaderList> held_trailers_;  // The end of that response.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_SWITCH_SWITCH_STAGE_H_
