// One call from its request headers to its end: a stream from a client, and one after another the
// streams to backends that try to answer it.
//
// Rules of replay (policies/replay.h), in order of what is known about an attempt that failed:
//  1. Response headers were forwarded: the call is committed; the client gets the failure.
//  2. The backend provably never acted on it (refused, above GOAWAY's id, never written): another
//     backend gets it, uncounted. gRFC A6, "transparent retries".
//  3. It may have acted on it: only methods that change nothing are replayed, by the retry budget.
//     The answer UNAVAILABLE counts as such a failure. Writes get UNAVAILABLE, and a read that may
//     have killed the backend gets ABORTED, which clients do not repeat by themselves.
//  Either way at most one attempt per backend and one more, and only while all request bytes are
//  still kept (replay_buffer_bytes).
//
// Thread-safety: none; one worker owns it.
#ifndef SYNOD_BALANCER_PROXY_CALL_H_
#define SYNOD_BALANCER_PROXY_CALL_H_

#include <cstddef>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "balancer/policies/replay.h"
#include "balancer/policies/router.h"
#include "balancer/proxy/backend_pool.h"
#include "balancer/proxy/worker.h"
#include "balancer/view/backend_stats.h"
#include "common/http/http2_session.h"
#include "common/http/http2_stream.h"
#include "common/http/server_connection.h"

namespace synod::balancer {

class Call final : public Exchange, private BackendPool::Waiter {
 public:
  Call(Worker* worker, ServerConnection* client);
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
  bool HasAskedAll() const override { return asked_all_; }
  ClientConnection* backend() const override { return backend_; }
  void Yield() override;

  void StartAttempt();
  // The attempt ended before response headers; `failed` says how. `why` names the backend and the
  // reason.
  void AttemptFailed(FailedAttempt failed, const std::string& why);
  // Gives a read to another backend when the whole answer of this one is that it cannot serve now,
  // for reasons of its own. Not late in the call's time, when a reason is worth more than a try.
  bool TryElsewhere(const HeaderList& answer);
  // With what is known of the call.
  FailedAttempt Judged(FailedAttempt failed) const;
  void Replay(const FailedAttempt& failed, const std::string& why);
  BackendPool::Lane lane() const;
  // The message of every failure that the balancer makes; see Fail.
  std::string Explain(absl::string_view reason, absl::string_view advice = {}) const;

  // Ends the backend's side, wherever it stands; what it still sends is dropped.
  void AbandonBackend(CallResult result);
  void Commit();
  void EndResponse(const HeaderList& last);
  // The same as Fail, before response headers and with the whole message.
  void Reply(absl::StatusCode code, absl::string_view message);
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
  bool grpc_ = false;
  bool idempotent_ = false;  // IsIdempotent of its :path
  absl::Duration arrived_;
  absl::Duration timeout_ = absl::InfiniteDuration();  // grpc-timeout

  Route route_;
  ActiveCall active_;
  ClientConnection* backend_ = nullptr;  // of the attempt under way
  bool waiting_ = false;                 // for a connection
  bool attempt_open_ = false;            // backend_end_ is on backend_
  int attempts_ = 0;
  bool asked_all_ = false;  // every backend once
  absl::Duration attempt_began_;
  bool maybe_executed_ = false;  // by an attempt that ended
  std::vector<std::string> tried_;
  std::string last_failure_;

  bool client_closed_ = false;    // the client's stream is gone
  bool responding_ = false;       // response headers went to the client
  bool http_failed_ = false;      // they said 5xx
  bool response_done_ = false;    // all of the response is in client_end_.body
  bool response_sent_ = false;    // and went to the client's connection
  bool request_dropped_ = false;  // nobody wants the rest of the request
  size_t request_held_ = 0;       // bytes of the client's window not yet given back
  size_t attempt_sent_ = 0;       // request bytes this attempt has sent
  size_t credited_ = 0;           // most that any attempt has sent
  size_t unread_ = 0;             // bytes of the answer that wait for the client
  absl::Duration read_at_;        // when it last took some, or the first of them came
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_CALL_H_
