// Relays a call to a generic pool whose route has a retry or hedging policy.
//
// Each attempt is a BackendCall with its own copy of the request, and prefers a backend that no
// other attempt has used. The call commits to one attempt when response headers arrive, when no
// other attempt can follow, or when the request becomes too large to keep. From then on, a
// PlainRelay takes over.
//
// RepeatState (policies/retry.h) decides when another attempt follows a failure. A hedged attempt
// that turns out to be unnecessary is charged to a budget of its own, so that hedging cannot
// multiply the load on a pool that is slow everywhere.
//
// Not thread-safe. Each relay belongs to one call.
#ifndef SYNOD_BALANCER_PROXY_HEDGED_RELAY_H_
#define SYNOD_BALANCER_PROXY_HEDGED_RELAY_H_

#include <cstddef>
#include <list>

#include "balancer/policies/retry.h"
#include "balancer/proxy/plain_relay.h"

namespace synod::balancer {

class HedgedRelay final : public Relay {
 public:
  using AddStages = void (*)(const Call& call, BackendCall& backend);

  // Becomes the listener of the call's backend(). `add_stages` prepares each further BackendCall.
  HedgedRelay(Call* call, const RepeatPolicy& policy, AddStages add_stages);

  void Begin() override;
  void OnRequestData(absl::string_view bytes) override;
  void OnRequestEnd(HeaderList&& trailers) override;
  void OnFinished() override { CommitTo(/*winner=*/nullptr); }
  size_t extra_buffered_bytes() const override;

 private:
  // Receives the events of one BackendCall, and passes those of the winner to the PlainRelay.
  struct Attempt final : CallStateMachine::Listener {
    Attempt(HedgedRelay* hedged_relay, BackendCall* backend_call)
        : relay(*hedged_relay), call(*backend_call) {
      call.set_listener(this);
    }

    bool has_won() const { return relay.is_committed_ && &relay.call_.backend() == &call; }

    bool CanRetry() const override;
    void PrepareRetry() override { call.request_body().Rewind(); }
    void OnRequestSent() override;
    void OnResponseHeaders(HeaderList&& headers, bool end_stream) override;
    void OnResponseData(absl::string_view bytes) override;
    void OnResponseEnd(HeaderList&& trailers) override;
    void OnBackendDone(const CallFailure* failure) override;

    HedgedRelay& relay;
    BackendCall& call;
    bool is_running = true;  // False for all attempts once the call has committed.
  };

  void StartAttempt();
  void ScheduleAttempt(absl::Duration delay);
  // Returns false if the failure is the result of the call. `response` is null if the backend could
  // not be reached or its connection was lost.
  bool ContinueAfterFailure(Attempt& attempt, absl::StatusCode code, const HeaderList* response);
  Attempt* FindLeadingAttempt();  // Returns null if no attempt is running.
  // Cancels all attempts but `winner`. If `winner` is null, keeps the call's backend().
  void CommitTo(Attempt* winner);

  Call& call_;
  const AddStages add_stages_;
  PlainRelay plain_{&call_};
  RepeatState repeats_;
  // Until the call commits, its backend() has the request. It is the running attempt that has
  // sent the most, so that a stalled attempt does not hold back the upload.
  std::list<Attempt> attempts_;
  EventLoop::TimerId timer_{};  // Starts the next attempt.
  bool is_committed_ = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_HEDGED_RELAY_H_
