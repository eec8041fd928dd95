// The backend side of a call: a sequence of attempts, each of which is a stream to a backend.
//
// RetryState (policies/retry.h) decides whether a failed attempt is retried at once, retried after
// a wait, or reported. The decision depends on how the stream ended and on whether the backend
// executed the call, which the backend reports in the outcome header (common/grpc/outcome.h). An
// attempt is also abandoned if a new view shows that its backend is no longer usable.
//
// The PoolProtocol (pool_protocol.h) adds what is particular to the kind of pool.
//
// Deterministic and not thread-safe. A subclass provides the clock, the timer and the streams, so
// the proxy (proxy/backend_call.h) and the simulator both run this code.
#ifndef SYNOD_BALANCER_FAILOVER_CALL_STATE_MACHINE_H_
#define SYNOD_BALANCER_FAILOVER_CALL_STATE_MACHINE_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/failover/call_failure.h"
#include "balancer/failover/pool_protocol.h"
#include "balancer/policies/retry.h"
#include "balancer/policies/route_stats.h"
#include "balancer/policies/router.h"
#include "balancer/view/backend_stats.h"
#include "common/base/monotonic_time.h"
#include "common/etcd/methods.h"
#include "common/etcd/shard_map.h"
#include "common/grpc/outcome.h"
#include "common/http/http2_stream.h"
#include "common/log/limits.h"

namespace synod::balancer {

class ShardSelector;

// Call counters. Each worker has an atomic instance, and Proxy::counters() returns their sum.
template <class Number>
struct CallCounters {
  Number open{0};
  Number total{0};
  Number rejections_total{0};          // Calls that the balancer itself rejected.
  Number replays_total{0};             // Transparent retries of attempts that were never processed.
  Number retries_total{0};             // Retries of attempts that may have reached a backend.
  Number preemptions_total{0};         // Calls preempted to free a stream for another client.
  Number moves_total{0};               // Attempts abandoned in favor of another backend.
  Number unprotected_writes_total{0};  // Writes sent without a session, which are not retried.
  Number redirects_total{0};           // Attempts that reached the wrong shard or a frozen range.
};

// The state that the calls of one thread to one pool share.
struct CallContext {
  CallContext(const std::shared_ptr<const View>& initial_view, uint64_t seed,
              const RetryBudget::Options& budget,
              CallCounters<std::atomic<uint64_t>>* call_counters)
      : view(initial_view), router(view, seed), retry_budget(budget), counters(*call_counters) {}

  // Returns null if the cluster is not known to have shards.
  const shardpb::ShardMap* shard_map() const { return root->view->shard_map.get(); }

  std::shared_ptr<const View> view;
  Router router;
  RetryBudget retry_budget;
  CallCounters<std::atomic<uint64_t>>& counters;
  // In a sharded cluster, each shard is a pool. See sharding/shard_router.h.
  CallContext* root = this;
  std::map<std::string, CallContext*, std::less<>> shards;  // Set in the root, which is omitted.
};

class CallStateMachine {
 public:
  class Owner {
   public:
    virtual ~Owner() = default;

    // Returns true if the request can be sent again and the client can accept another response.
    virtual bool CanRetry() const = 0;
    // Like CanRetry(), but for an attempt that has not failed.
    virtual bool CanMove() const { return CanRetry(); }
    // Called when a node resets the stream during its response, as it must if it fails within a
    // message. Returns true to try another node.
    virtual bool ContinueAfterReset() { return false; }
    // Called when an attempt has been abandoned and another will follow. The owner must restore
    // request_body() and discard any response that it is holding.
    virtual void PrepareRetry() = 0;
    // Called when part of request_body() has been sent, or the backend accepts more of it.
    virtual void OnRequestSent() {}
    // These three methods are called only for a Synod cluster. The owner must respond to
    // RequestSessionSlot() with ClusterFailover::OnSessionSlot(), possibly before returning.
    virtual void RequestSessionSlot() {}
    virtual void OnSessionExpired() {}
    // Called between attempts, after context() has become that of another shard.
    virtual void OnShardChanged() {}

    // These methods deliver the response of the current attempt. The owner may call Cancel() and
    // Start() from them.
    virtual void OnResponseHeaders(HeaderList&& headers, bool end_stream) = 0;
    virtual void OnResponseData(absl::string_view bytes) = 0;
    virtual void OnResponseEnd(HeaderList&& trailers) = 0;

    // Called when the call is over. `failure` is null if the response was complete. May delete the
    // state machine.
    virtual void OnBackendDone(const CallFailure* failure) = 0;
  };

  // `method` is null if the method is unknown. All arguments must outlive the call.
  CallStateMachine(CallContext* context, const etcd::MethodInfo* method, Owner* owner,
                   MonotonicTime now);
  virtual ~CallStateMachine() = default;

  Owner& owner() const { return *owner_; }
  void set_owner(Owner* owner) { owner_ = owner; }

  PoolProtocol& protocol() const { return *protocol_; }

  // Must be called once, before Start(). The timeouts in `rules` begin now.
  void Init(HeaderList headers, const RetryRules& rules);

  // Identifies a method of a generic backend in the statistics. Must precede Start().
  void set_method_id(MethodId id) { method_id_ = id; }
  MethodId method_id() const { return method_id_; }

  // Starts an attempt. May call OnBackendDone() before returning.
  void Start();
  // Ends the current attempt or wait without notifying the owner. `reset_code` is sent to the
  // backend. CANCEL tells a node that the client is gone, and NO_ERROR that it may try again.
  void Cancel(CallResult result, uint32_t reset_code = NGHTTP2_CANCEL);
  // Ends the call without another attempt, and calls OnBackendDone().
  void Fail(const CallFailure& failure);

  // Abandons the current response and tries another backend. If none is left, the call fails with
  // `reset_code`. May call OnBackendDone() before returning.
  void AbandonResponse(uint32_t reset_code = NGHTTP2_REFUSED_STREAM);

  HeaderList& request_headers() { return headers_; }
  const HeaderList& request_headers() const { return headers_; }
  virtual OutgoingBody& request_body() = 0;

  // Must be called after the context's view has changed. Only schedules work, so the caller may be
  // iterating over the calls.
  void OnViewChanged();
  // Routes the call again after `delay`, and moves it if the policy picks a backend that was not
  // ready in the view `before`. Does nothing unless EnableRebalancing() has been called.
  void ScheduleRebalance(const std::shared_ptr<const View>& before, absl::Duration delay);
  void EnableRebalancing() { is_rebalanced_ = true; }

  CallContext& context() const { return *context_; }
  const etcd::MethodInfo* method() const { return method_; }
  RetryState& retry_state() { return retry_state_; }
  const RetryState& retry_state() const { return retry_state_; }
  const Route& route() const { return route_; }  // Route of the latest attempt.
  MonotonicTime start_time() const { return start_time_; }
  MonotonicTime attempt_start_time() const { return attempt_start_time_; }
  uint64_t attempt_count() const { return attempt_count_; }
  bool is_open() const { return state_ == State::kOpen; }
  bool may_have_executed() const { return retry_state_.maybe_executed() || is_open(); }
  bool is_write() const { return protocol_->is_write(); }
  // Returns true if the client's timeout has probably expired.
  bool IsPastDeadline() const;

  virtual MonotonicTime Now() const = 0;
  // Reports that a limit has affected the call.
  virtual void OnLimit(Limit) {}

  // The remaining public methods are for the PoolProtocol.

  // Marks the call as waiting, until it is started or canceled. SuspendFor() also calls
  // PoolProtocol::OnWaitEnded() after `delay`.
  void Suspend() { state_ = State::kSuspended; }
  void SuspendFor(absl::Duration delay) { Wait(State::kSuspended, delay); }
  bool is_suspended() const { return state_ == State::kSuspended; }
  bool has_connected() const { return has_connected_; }  // Describes the latest attempt.
  bool has_response_begun() const { return response_ != Response::kNone; }
  // Like Cancel(), for an attempt whose `response` is not passed on.
  void Discard(CallResult result, const HeaderList& response, uint32_t reset_code = NGHTTP2_CANCEL);
  // Like Fail(), but prefers an outage of the pool to `reason` as the explanation.
  void FailAfterRetries(const std::string& reason);
  // Makes the following attempts go to another pool or shard.
  void EnterContext(CallContext& next);
  // Called at most once, when the call first meets a shard map or a redirect.
  virtual std::unique_ptr<ShardSelector> MakeShardSelector() = 0;
  // Returns false if waiting for an unavailable shard would take resources from the other shards.
  virtual bool HasRoomToWait() const { return true; }
  // The reason that the client receives if no further attempt can be made.
  const std::string& last_failure() const { return last_failure_; }
  void set_last_failure(std::string reason) { last_failure_ = std::move(reason); }

 protected:
  enum class State : uint8_t {
    kIdle,        // Before, between or after the attempts.
    kSuspended,   // See Suspend().
    kWaiting,     // For a usable backend or the end of a backoff.
    kQueued,      // For room at route().backend. See Admit().
    kConnecting,  // An attempt waits for a stream. Only this and later states have an attempt.
    kOpen,        // An attempt has a stream.
  };

  // Calls OnTimer() after `delay`, unless StopTimer() is called first. At most one timer runs.
  virtual void StartTimer(absl::Duration delay) = 0;
  virtual void StopTimer() = 0;
  // Returns true if an attempt may be sent to route().backend. Otherwise, it has called Shed() or
  // AwaitAdmission().
  virtual bool Admit() { return true; }
  // Called once for each attempt, when its result is known. Returns the result that counts in the
  // backend's statistics. `code` is the status of the response, if there is one.
  virtual CallResult OnAttemptEnded(CallResult result, std::optional<absl::StatusCode> /*code*/) {
    return result;
  }
  // Requests a stream to route().backend. Calls OnConnected() or OnConnectFailed(), possibly before
  // returning.
  virtual void Connect() = 0;
  // Sends the request on that stream, or returns false if the connection accepts no new streams.
  // The subclass passes the events of the stream to the OnStream methods below.
  virtual bool SendRequest() = 0;
  // Releases the stream, or the request for one, of a call that was in `state`. No further events
  // of the attempt may be delivered.
  virtual void ReleaseStream(State state, uint32_t reset_code) = 0;

  // Called before context() changes to `next`.
  virtual void OnLeaveContext(CallContext& /*next*/) {}
  // Moves the call to another pool of its route. Returns false if none is ready.
  virtual bool SwitchPool() { return false; }

  // Routes the call again after `timeout`, or if its backend becomes unusable, unless Dispatch() is
  // called first.
  void AwaitAdmission(absl::Duration timeout) { Wait(State::kQueued, timeout); }
  // Routes a queued call again if another backend has room. Only schedules work.
  void LeaveQueueForIdleBackend();
  void Dispatch();                        // Starts the attempt on route().
  void Shed(const CallFailure& failure);  // Fails a call that route().backend has no room for.

  BackendGate::Call DescribeForGate() const {
    return {headers_.Get(":path"), retry_state_.rules().timeout, start_time_};
  }
  int concurrency() const { return stats_.concurrency(); }  // Describes the latest attempt.

  void OnTimer();
  void OnConnected();
  // `unreachable` is false if the backend is only at capacity.
  void OnConnectFailed(bool unreachable, absl::string_view reason);
  void OnStreamHeaders(HeaderList&& headers, bool end_stream);
  void OnStreamTrailers(HeaderList&& trailers);
  void OnStreamClosed(const StreamEnd& end);
  // Must be called when request_body() ends during an attempt.
  void StartLatencyTimer();
  // Must be called when response data arrives. Headers do not stop the timer, because some servers
  // send them before they start working.
  void StopLatencyTimer() { stats_.OnResponseStarted(Now()); }
  // Reports that the request has been sent and that its connection has since been without any
  // response for `silence`. If that is too long for this call, counts a failure of the backend,
  // schedules a move if the call is safe to repeat, and returns true. Does so at most once per
  // call.
  bool DetectStall(absl::Duration silence);

 private:
  enum class Response : uint8_t { kNone, kStarted, kStartedWithError, kComplete };
  enum class Stall : uint8_t { kNone, kMovePending, kHandled };

  void StartAttempt(Route route);
  // `response` holds the status, or is null if the attempt ends without one.
  void FinishAttempt(CallResult result, const HeaderList* response);
  // Handles the headers or trailers that carry the status. Returns true if the attempt failed and
  // the owner must not see the response.
  bool InterceptFailure(HeaderList& response, CallResult result);
  // Decide() records a failed attempt, and Proceed() carries out the verdict.
  RetryState::Verdict Decide(FailedAttempt attempt);
  void Proceed(RetryState::Verdict verdict, const FailedAttempt& attempt, std::string reason);
  void Wait(State state, absl::Duration delay);
  void MoveOrRebalance();
  void SetTimer(absl::Duration delay);
  void CancelTimer();
  absl::string_view hash_key() const;

  Owner* owner_;
  CallContext* context_;
  const etcd::MethodInfo* const method_;
  const MonotonicTime start_time_;
  MethodId method_id_ =
      method_ != nullptr ? static_cast<MethodId>(method_->method) : MethodId::kOther;
  HeaderList headers_;
  RetryState retry_state_;
  PoolProtocol default_protocol_;
  const std::unique_ptr<PoolProtocol> other_protocol_;
  PoolProtocol* const protocol_ = other_protocol_ ? other_protocol_.get() : &default_protocol_;
  uint64_t attempt_count_ = 0;
  std::string last_failure_;
  State state_ = State::kIdle;
  Stall stall_ = Stall::kNone;
  bool has_timer_ = false;
  bool is_rebalanced_ = false;                         // See EnableRebalancing().
  std::shared_ptr<const View> view_before_rebalance_;  // Set while a rebalance is scheduled.

  // The current attempt.
  Route route_;
  ActiveCall stats_;
  bool has_connected_ = false;
  MonotonicTime attempt_start_time_;
  Response response_ = Response::kNone;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_FAILOVER_CALL_STATE_MACHINE_H_
