// A call to a generic pool whose route has a retry or hedging policy.
//
// Each attempt is a BackendCall with its own copy of the request, and prefers a backend that no
// other attempt has used. The call commits to one attempt when response headers arrive, when no
// other attempt can follow, or when the request becomes too large to keep. From then on it is an
// ordinary GenericCall.
//
// RepeatState (policies/retry.h) decides when another attempt follows a failure. A hedged attempt
// that turns out to be unnecessary is charged to a budget of its own, so that hedging cannot
// multiply the load on a pool that is slow everywhere.
//
// Not thread-safe. Each call belongs to one worker.
#ifndef SYNOD_BALANCER_PROXY_HEDGED_RELAY_H_
#define SYNOD_BALANCER_PROXY_HEDGED_RELAY_H_

#include <list>

#include "balancer/policies/retry.h"
#include "balancer/proxy/plain_relay.h"

namespace synod::balancer {

class RepeatableCall final : public GenericCall {
 public:
  RepeatableCall(const Args& args, const RepeatPolicy& policy)
      : GenericCall(args), repeats_(policy) {}
  ~RepeatableCall() override { CommitTo(/*winner=*/nullptr); }

 private:
  // Receives the events of one BackendCall, unless the call has committed to it.
  struct Attempt final : BackendCall::Owner {
    Attempt(RepeatableCall* repeatable_call, BackendCall* backend_call)
        : parent(*repeatable_call), call(*backend_call) {
      call.set_owner(this);
    }

    bool CanRetry() const override { return is_running && call.request_body().can_rewind(); }
    void PrepareRetry() override { call.request_body().Rewind(); }
    void OnRequestSent() override;
    void OnResponseHeaders(HeaderList&& headers, bool end_stream) override;
    void OnResponseData(absl::string_view) override {}
    void OnResponseEnd(HeaderList&&) override {}
    void OnBackendDone(const CallFailure* failure) override;

    RepeatableCall& parent;
    BackendCall& call;
    bool is_running = true;
  };

  void Begin() override;
  void OnRequestData(absl::string_view bytes) override;
  void OnRequestEnd(HeaderList&& trailers) override;
  size_t extra_buffered_bytes() const override;
  void OnFinished() override { CommitTo(/*winner=*/nullptr); }

  void StartAttempt();
  void ScheduleAttempt(absl::Duration delay);
  // Returns false if the failure is the result of the call. `response` is null if the backend could
  // not be reached or its connection was lost.
  bool ContinueAfterFailure(Attempt& attempt, absl::StatusCode code, const HeaderList* response);
  Attempt* FindLeadingAttempt();  // Returns null if no attempt is running.
  // Cancels all attempts but `winner`. If `winner` is null, keeps the one that is `backend_call_`.
  void CommitTo(Attempt* winner);

  RepeatState repeats_;
  // Until the call commits, `backend_call_` has the request. It is the running attempt that has
  // sent the most, so that a stalled attempt does not hold back the upload.
  std::list<Attempt> attempts_;
  EventLoop::TimerId timer_{};  // Starts the next attempt.
  bool is_committed_ = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_HEDGED_RELAY_H_
