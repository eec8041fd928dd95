// The server side of a gRPC call. Each RPC method is implemented by a handler, which is a subclass
// of GrpcCall. A handler receives request messages and responds with messages and a status.
//
// A call belongs to the event loop of its connection, and its virtual functions run there. Output
// from other threads is queued, so that the loop can process the output of many calls in a single
// wakeup. The handler must invoke Finish() exactly once, even if the client has disconnected. The
// GrpcCall is deleted once Finish() has been processed and the stream is closed.
//
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md.
// Thread safety: cancelled(), Send(), and Finish() may be called from any thread, but Send() and
// Finish() must not be called concurrently. All other methods must be called on the loop.
#ifndef SYNOD_COMMON_GRPC_SERVER_CALL_H_
#define SYNOD_COMMON_GRPC_SERVER_CALL_H_

#include <atomic>
#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/monotonic_time.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/method_stats.h"
#include "common/grpc/slow_clients.h"
#include "common/grpc/upload_throttle.h"
#include "common/http/header_list.h"
#include "common/http/http2_stream.h"
#include "common/http/http_session.h"
#include "common/http/server/server_connection.h"
#include "common/limits/memory_budget.h"
#include "common/net/event_loop.h"

namespace google::protobuf {
class Message;
}

namespace synod {

// Limits shared by all calls of a server.
struct GrpcServerLimits {
  size_t max_message_bytes = 4 << 20;
  // Limit on the extra memory needed to parse one message (see DecodingOverhead() in
  // decoded_size.h).
  size_t max_decoding_overhead = 8 << 20;
  // Memory budget for request messages of 4 KiB or more, including partially received messages.
  // Must outlive the server.
  MemoryBudget* request_budget = nullptr;
  // Memory budget for large responses. Handlers reserve from it. Must outlive the server.
  MemoryBudget* response_budget = nullptr;
  // A call fails with `out_of_memory_error` if a memory budget is exhausted, and with
  // `shutdown_error` if the server shuts down before responding.
  absl::Status out_of_memory_error = absl::ResourceExhaustedError("too many requests");
  absl::Status shutdown_error = absl::UnavailableError("the server has shut down");
  // Applies to the methods that wait for their whole request. May be null.
  UploadThrottle* upload_throttle = nullptr;
  size_t max_compression_ratio = kDefaultMaxCompressionRatio;  // See GrpcMessageReader.
};

// Identifies an anonymous caller by its IP address and connection. A proxy can identify the
// original client by sending the metadata "synod-client: HOST/CONNECTION", where HOST and
// CONNECTION are opaque strings.
ClientId IdentifyClient(const HeaderList& headers, const ServerConnection* connection);

// Returns the HOST in a synod-client value if it is an IP address, and otherwise an empty string.
std::string ProxiedAddress(absl::string_view client);

// Arguments for constructing a GrpcCall.
struct GrpcCallArgs {
  const HeaderList& headers;
  ServerConnection* connection;
  const GrpcServerLimits& limits;
  // Session that carries the call's stream. If null, the connection's session is used.
  HttpSession* session = nullptr;
};

class GrpcCall : public Exchange, private Http2Stream, private SlowClientTimer::Delegate {
 public:
  explicit GrpcCall(const GrpcCallArgs& args);
  ~GrpcCall() override;

  // Counts this call in `stats`, which must outlive it. Must be called right after construction.
  void RecordStatsIn(GrpcMethodStats* stats);

  // Sends messages framed by GrpcFrame().
  void Send(std::string messages);
  void Send(ByteQueue messages);
  // Ends the call after all previously sent messages and the optional final `message`. `trailers`
  // holds method-specific metadata. The payloads of `status` are sent as error details. Each
  // payload must be a serialized message keyed by its type URL. For an error, the trailers also
  // report whether the call was executed (see common/grpc/outcome.h).
  void Finish(const absl::Status& status, HeaderList trailers = {}, std::string message = {});

  // Reports that the server has caused the delay so far, so that the client is not evicted as slow.
  void ExcuseDelay() { slow_client_timer_.RestartWait(); }

  // Returns this call's state in the UploadThrottle, or null if a message of `bytes` is never
  // throttled. The call keeps its turns (see upload_throttle.h) until it responds.
  ThrottledUpload* ThrottleFor(size_t bytes);
  // Stops asking for a turn to receive the request.
  void EndThrottling() {
    if (upload_ != nullptr) upload_->OnInputEnd();
  }

  // Logs and counts that `limit` has acted on this call. May be called from any thread.
  void RecordLimit(Limit limit) const { connection_->RecordLimit(limit, Metadata(":path")); }

  // Returns the client that the call's resource usage is charged to.
  const ClientId& client() const { return request_memory_.client(); }
  size_t max_message_bytes() const { return reader_.max_message_bytes(); }
  bool paused() const { return paused_; }
  // Returns false once the call has ended or been canceled. Later messages are dropped.
  bool wants_messages() const { return !trailers_sent_ && !cancelled(); }
  // Returns true if the method has side effects. If the response to such a call cannot be
  // delivered, the error must not suggest that the call was rejected.
  virtual bool IsWrite() const { return false; }

 protected:
  // Returns the value of the request metadata entry `name`. The metadata never changes.
  absl::string_view Metadata(absl::string_view name) const { return headers_.Get(name); }
  // Returns all request metadata. The reference is valid for the lifetime of the call. The list is
  // empty until OnStart() is called.
  const HeaderList& request_headers() const { return headers_; }
  // Returns the client's timeout, measured from the arrival of the call.
  absl::Duration timeout() const { return timeout_; }
  // Returns true if the client has disconnected or the server has aborted the call.
  bool cancelled() const { return cancelled_.load(std::memory_order_relaxed); }
  // Returns true if the client canceled the call with the CANCEL error code. A balancer uses
  // another code when it intends to continue the call elsewhere. Valid once cancelled() is true.
  bool cancelled_explicitly() const { return cancelled_explicitly_.load(); }

  // Returns the number of bytes passed to Send() but not yet written to the connection. `body` is
  // inherited from Http2Stream.
  size_t unsent_size() const { return body.unsent_size(); }
  // Returns the memory that the request holds. See AwaitsWholeRequest().
  size_t retained_bytes() const { return retained_bytes_; }
  ServerConnection& connection() const { return *connection_; }

  // Must be set while Send() has received only a part of a message. If the call ends in that state,
  // its stream is reset, because clients would ignore the status. May be called from any thread.
  void set_mid_message(bool mid_message) { mid_message_.store(mid_message); }

  // Sends `origin` as kOriginKey with the first message. May be called from any thread, but not
  // after Send().
  void set_origin(std::string origin) { origin_ = std::move(origin); }

  // Runs `task` on the loop. May be called from any thread until Finish() is called.
  void PostToLoop(std::function<void()> task) { connection_->loop().Post(std::move(task)); }

  // Lets other large requests proceed (see UploadThrottle) although this call has not responded.
  void ReleaseUploadTurn() { upload_.reset(); }

  // Returns the received part of an incomplete message, with its prefix.
  absl::string_view partial_frame() const { return reader_.partial_frame(); }

  // Overrides the server's maximum request message size for the rest of this call.
  void SetMaxMessageBytes(size_t bytes) { reader_.set_max_message_bytes(bytes); }
  // See GrpcMessageReader::TrustSender().
  void TrustClient() { reader_.TrustSender(); }

  // Sends the response headers immediately, including `metadata`. Precondition: nothing has been
  // sent yet.
  void SendHeaders(const HeaderList& metadata);

  // Defers OnMessage(), OnHalfClose(), and OnCancel() until ResumeRequest(). In the meantime, input
  // is buffered and charged to the request budget. The call is aborted if the buffered input
  // exceeds max_message_bytes(). Use this only from OnStart(). Finish() must not be called while
  // the request is paused.
  void PauseRequest() { paused_ = true; }
  // Ends the pause, runs `on_resume` unless the call was canceled, and delivers the deferred
  // events.
  void ResumeRequest(absl::FunctionRef<void()> on_resume);

  // Sets the client that the call's memory is charged to. Must be called before the first message.
  void ChargeTo(const ClientId& client) { request_memory_.Reassign(client); }

  // Parses `bytes`, the argument of OnMessage(), into `message`. The memory needed for parsing is
  // reserved up front and released together with the memory reserved for `bytes`. Returns the size
  // of `bytes` plus the estimated parsing overhead. Fails with InvalidArgument,
  // TooManyFieldsError(), or GrpcServerLimits::out_of_memory_error. If AwaitsWholeRequest() and
  // memory is short, it may instead leave the call paused(). The message is then delivered again.
  absl::StatusOr<size_t> Decode(absl::string_view bytes, google::protobuf::Message& message);
  virtual size_t MaxDecodingOverhead() const { return limits_.max_decoding_overhead; }
  virtual absl::Status TooManyFieldsError() const;  // For a message over MaxDecodingOverhead().

  // Responds with `status` and cancels the call. The handler must still call Finish().
  void AbortWithStatus(const absl::Status& status, HeaderList trailers = {});

  // Called when the request metadata has arrived.
  virtual void OnStart() {}
  virtual void OnMessage(absl::string_view bytes) = 0;
  // Returns true if the handler waits for the whole request before acting, as a unary method does.
  // In that case, the client has a limited time to finish sending. In addition, messages passed to
  // OnMessage() count against the request budget until the call ends. Such a handler must enforce
  // the deadline itself, so that it can report why the call timed out. GrpcCall checks the deadline
  // only every few seconds, as a fallback.
  virtual bool AwaitsWholeRequest() const { return false; }
  // Called when the client has finished sending.
  virtual void OnHalfClose() = 0;
  // Called when all sent messages have been written to the connection.
  virtual void OnAllSent() {}
  // Returns the budget that the unread messages sent before Finish() are charged to, or null. A
  // client that has stopped reading loses its call only if that budget runs short.
  virtual const MemoryBudget* UnreadMessagesBudget() const { return nullptr; }

  // Called before OnCancel() if the connection closes before Finish() is called.
  virtual void OnConnectionLost(absl::string_view /*reason*/) {}
  // Called when cancelled() becomes true. The handler must still call Finish().
  virtual void OnCancel() = 0;

 private:
  // Output from other threads that the loop has not processed yet.
  struct Outbox {
    ByteQueue messages;  // Concatenated, length-prefixed messages.
    std::optional<HeaderList> trailers;
    bool flush_scheduled = false;
  };

  Http2Stream* stream() final { return this; }
  void Abort(absl::string_view reason) final;
  void CheckStall(absl::Duration stall_timeout) final;

  void OnHeaders(HeaderList&& headers, bool end_stream) final;
  void OnData(absl::string_view bytes) final;
  void OnEnd(HeaderList&& trailers) final;
  void OnHeadersTooLarge() final;
  void OnSent(size_t n) final;
  void OnSendComplete() final;
  void OnClose(const StreamEnd& end) final;

  // SlowClientTimer::Delegate implementation. PendingTransfer() describes the request until that
  // is complete or the trailers are submitted. Afterward, it describes the response.
  SlowClientTimer::Transfer PendingTransfer() const final;
  void EvictSlowClient() final;
  bool HasReaderPaused() const;
  void OnReaderStalled();
  void AbandonResponse();
  const absl::Status& OutOfMemoryError() const;  // Also records the limit.

  template <class Bytes>
  void EnqueueOutput(Bytes&& messages, std::optional<HeaderList> trailers);
  void FlushOutbox();
  void Respond(ByteQueue&& messages, std::optional<HeaderList> trailers);
  void ReadMessages(absl::string_view bytes);
  void AwaitDecodingTurn(size_t bytes);
  void Cancel();
  // Counts the call as handled. Only the first status counts, because the status that the handler
  // reports after an abort is not sent.
  void RecordStatus(absl::StatusCode code);
  // Returns true if the handler has received input that it may have acted on.
  bool dispatched() const { return dispatched_.load(std::memory_order_relaxed); }
  // Returns `status` with its outcome set to "unknown" if dispatched() is true, and to "not
  // executed" otherwise.
  absl::Status WithInferredOutcome(const absl::Status& status) const;

  ServerConnection* const connection_;
  HttpSession* session_;
  const GrpcServerLimits& limits_;
  const absl::Duration timeout_;
  const MonotonicTime deadline_;
  HeaderList headers_;
  GrpcMessageReader reader_;
  std::string origin_;
  std::string paused_input_;    // Bytes that arrived while paused.
  size_t retained_bytes_ = 0;   // Total size of the messages that the handler keeps.
  MemoryShare request_memory_;  // Charged to limits_.request_budget.
  // Charges a small response to limits_.response_budget once its reader has stalled.
  std::unique_ptr<MemoryShare> stalled_response_memory_;
  const MemoryBudget* stalled_reader_budget_ = nullptr;  // Null unless the reader has stalled.
  std::atomic<bool> cancelled_{false};
  std::atomic<bool> cancelled_explicitly_{false};
  std::atomic<bool> dispatched_{false};
  std::atomic<bool> mid_message_{false};
  std::atomic<bool> status_recorded_{false};
  GrpcMethodStats* stats_ = nullptr;  // May be null.
  SlowClientTimer slow_client_timer_;
  MonotonicTime last_send_time_;
  // The values of unsent_size() and HttpSession::bytes_written() when the call started waiting for
  // the client to read the response.
  size_t unsent_bytes_at_wait_start_ = 0;
  uint64_t bytes_written_at_wait_start_ = 0;
  std::optional<EventLoop::TimerId> deadline_timer_;
  std::unique_ptr<ThrottledUpload> upload_;  // Null for small requests.
  bool headers_sent_ = false;                // The response headers have been submitted.
  bool trailers_sent_ = false;               // The trailers have been submitted.
  bool half_closed_ = false;
  bool paused_ = false;
  bool finished_ = false;  // The loop has processed Finish().
  bool stream_closed_ = false;

  absl::Mutex mutex_;
  Outbox outbox_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_SERVER_CALL_H_
