// One call from its request headers to its end: a stream from a client, and one after another the
// streams to backends that try to answer it.
//
// Once response headers have been forwarded, the call is committed and the client gets any failure.
// Before that, RetryState (policies/replay.h) decides whether another backend gets the call, from
// how the stream ended or from the outcome that the node reported (common/etcd/outcome.h). A retry
// requires that all request bytes are still buffered (replay_buffer_bytes). A read that may have
// killed its backend gets ABORTED, which clients do not retry by themselves.
//
// Thread-safety: none; one worker owns it.
#ifndef SYNOD_BALANCER_PROXY_CALL_H_
#define SYNOD_BALANCER_PROXY_CALL_H_

#include <cstddef>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/policies/retry.h"
#include "balancer/policies/router.h"
#include "balancer/proxy/backend_pool.h"
#include "balancer/proxy/worker.h"
#include "balancer/view/backend_stats.h"
#include "common/etcd/methods.h"
#include "common/etcd/outcome.h"
#include "common/http/http2_session.h"
#include "common/http/http2_stream.h"
#include "common/http/server/server_connection.h"

namespace synod::balancer {

class Call final : public Exchange, private BackendPool::Waiter {
 public:
  // `grpc`: the client expects errors in gRPC form and not as an HTTP status.
  Call(Worker* worker, ServerConnection* client, bool grpc);
  ~Call() override;

  Http2Stream* stream() override { return &client_end_; }
  void Abort(absl::string_view reason) override;
  void CheckStall(absl::Duration limit) override;

 private:
  // Ends the call with the balancer's own error, as well as it still can: a status when no response
  // headers were forwarded, trailers for a gRPC call that is under way, else a reset. The message
  // adds to `reason` who speaks, whether the call was executed, and `advice`, or else what to do
  // after a failure of its method.
  void Fail(absl::StatusCode code, absl::string_view reason, absl::string_view advice = {});

  // The two ends hand what arrives on one to the other.
  class ClientEnd final : public Http2Stream {
   public:
    explicit ClientEnd(Call* call) : call_(call) {}
    void OnHeaders(HeaderList&& headers, bool end_stream) override;
    void OnData(absl::string_view bytes) override;
    void OnEnd(HeaderList&& trailers) override;
    void OnHeadersTooLarge() override;
    void OnSent(size_t n) override;
    void OnSendComplete() override;
    void OnClose(const StreamEnd& end) override;

   private:
    Call* call_;
  };

  class BackendEnd final : public Http2Stream {
   public:
    explicit BackendEnd(Call* call) : call_(call) {}
    void OnHeaders(HeaderList&& headers, bool end_stream) override;
    void OnData(absl::string_view bytes) override;
    void OnEnd(HeaderList&& trailers) override;
    void OnHeadersTooLarge() override;
    void OnSent(size_t n) override;
    void OnSendComplete() override {}
    void OnClose(const StreamEnd& end) override;

   private:
    Call* call_;
  };

  void OnConnection(ClientConnection* connection) override;
  void OnNoConnection(bool failed, absl::string_view reason) override;
  bool HasTriedAllBackends() const override { return retry_.tried_all(); }
  ClientConnection* backend() const override { return backend_; }
  void Preempt() override;

  void StartAttempt();
  // The attempt ended before response headers; `failed` says how. `why` names the backend and the
  // reason.
  void AttemptFailed(FailedAttempt failed, const std::string& reason);
  // Retries a call that the backend failed by its own fault, if it may be retried. Does not retry
  // late in the call's time, when the reason is worth more to the client than another attempt.
  bool MaybeRetry(const HeaderList& response);
  RetryState::Verdict RecordFailure(FailedAttempt failed);
  // Starts measuring the backend's latency if the request is complete.
  void StartWaiting();
  // Whether the client must assume that the call may have had an effect.
  bool MayHaveExecuted() const { return retry_.maybe_executed() || attempt_open_ || responding_; }
  // A backend's outcome covers only its own attempt. This extends it to the whole call.
  void AccountForEarlierAttempts(HeaderList& section) const;
  // Adds the status and outcome of a failure that the balancer reports itself.
  void AddFailure(absl::StatusCode code, absl::string_view message, HeaderList& section) const;
  void Replay(const FailedAttempt& failed, const std::string& reason);
  BackendPool::Lane lane() const;
  // The message of every failure that the balancer makes; see Fail.
  std::string FormatError(absl::string_view reason, absl::string_view advice = {}) const;

  // Ends the backend's side, wherever it stands; what it still sends is dropped.
  void AbandonBackend(CallResult result);
  void Commit();
  void EndResponse(const HeaderList& last);
  // The same as Fail, before response headers and with the whole message.
  // `http_status` replaces the status that `code` implies for clients that do not speak gRPC.
  void Reject(absl::StatusCode code, absl::string_view message, int http_status = 0);
  // Charges the buffered request and response to the client's connection. False if it has no room.
  bool ChargeBuffers() {
    return connection_->ChargeBuffer(this, backend_end_.body.held() + unread_);
  }
  // Gives the client its window back for request bytes that will go nowhere.
  void DropRequest();
  // The answer is complete and the backend's stream is gone: the rest of the request has no reader.
  void EndRequest();

  Worker* const worker_;
  ServerConnection* const connection_;  // the client's
  HttpSession* const client_;           // its session
  ClientEnd client_end_{this};
  BackendEnd backend_end_{this};

  HeaderList request_headers_;  // kept until the call is committed
  const bool grpc_;
  const etcd::MethodInfo* method_ = nullptr;  // Null if unknown, and in generic mode.
  absl::Duration arrived_;
  absl::Duration timeout_ = absl::InfiniteDuration();  // grpc-timeout

  Route route_;
  ActiveCall active_;
  ClientConnection* backend_ = nullptr;  // of the attempt under way
  bool waiting_ = false;                 // for a connection
  bool attempt_open_ = false;            // backend_end_ is on backend_
  RetryState retry_;
  absl::Duration attempt_began_;
  std::string last_failure_;

  bool client_closed_ = false;      // the client's stream is gone
  bool responding_ = false;         // response headers went to the client
  bool failed_in_headers_ = false;  // and already reported an error
  bool response_done_ = false;      // all of the response is in client_end_.body
  bool response_sent_ = false;      // and went to the client's connection
  bool request_dropped_ = false;    // nobody wants the rest of the request
  size_t request_held_ = 0;         // bytes of the client's window not yet given back
  size_t attempt_sent_ = 0;         // request bytes this attempt has sent
  size_t credited_ = 0;             // most that any attempt has sent
  size_t unread_ = 0;               // bytes of the answer that wait for the client
  absl::Duration read_at_;          // when it last took some, or the first of them came
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_CALL_H_
