// One gRPC call at the server. What a method does derives from it: it gets messages, and answers
// with messages and a status.
//
// A call lives on the event loop of its connection, where its virtual functions run. What other
// threads send and finish is taken over there, of all calls together at one wake-up. Finish must be
// called once, whatever has become of the client; the call is deleted when that is done and its
// stream is closed.
//
// Source: grpc/grpc, doc/PROTOCOL-HTTP2.md.
// Thread-safety: cancelled, Send and Finish may be called from any thread, the last two by one at a
// time; everything else on the loop.
#ifndef SYNOD_COMMON_GRPC_SERVER_CALL_H_
#define SYNOD_COMMON_GRPC_SERVER_CALL_H_

#include <atomic>
#include <cstddef>
#include <functional>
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
#include "common/base/memory_budget.h"
#include "common/grpc/message_reader.h"
#include "common/http/header_list.h"
#include "common/http/http2_stream.h"
#include "common/http/http_session.h"
#include "common/http/server/server_connection.h"
#include "common/net/event_loop.h"

namespace google::protobuf {
class Message;
}

namespace synod {

// What the calls of one server share.
struct GrpcServerLimits {
  size_t max_message_bytes = 4 << 20;
  // Limit on DecodingOverhead() of one message (decoded_size.h).
  size_t max_decoding_overhead = 8 << 20;
  // For the messages of clients, complete or not, from 4 KiB on; outlives the server.
  MemoryBudget* requests = nullptr;
  // What the methods take for large answers; outlives the server.
  MemoryBudget* responses = nullptr;
  // What a client hears when there is none left, and when the server shuts down before its answer.
  absl::Status no_memory = absl::ResourceExhaustedError("too many requests");
  absl::Status shut_down = absl::UnavailableError("the server has shut down");
};

// Identifies an anonymous caller by its IP address and connection. A proxy adds its own client as
// the metadata "synod-client: HOST/CONNECTION", both parts being opaque.
ClientId ClientOf(const HeaderList& headers, const ServerConnection* connection);

// What a call is made of.
struct GrpcCallArgs {
  const HeaderList& headers;
  ServerConnection* connection;
  const GrpcServerLimits& limits;
  // What carries the call's stream; null: the connection's own.
  HttpSession* session = nullptr;
};

class GrpcCall : public Exchange, private Http2Stream {
 public:
  explicit GrpcCall(const GrpcCallArgs& args);
  ~GrpcCall() override;

  // `message` comes from GrpcFrame.
  void Send(std::string message) { EnqueueOutput(std::move(message), std::nullopt); }
  // Ends the call behind what was sent, and behind `message` if there is one. `trailers` are the
  // method's own metadata. Payloads of `status` become its details: each is a message, by its
  // type's URL. A failure is sent with its outcome (common/etcd/outcome.h).
  void Finish(const absl::Status& status, HeaderList trailers = {}, std::string message = {});

  // Whose share of limited resources the call uses.
  const ClientId& client() const { return request_memory_.client(); }
  size_t max_message_bytes() const { return reader_.max_message_bytes(); }
  bool paused() const { return paused_; }
  // False once further messages would be dropped.
  bool wants_messages() const { return !responded_ && !cancelled(); }

 protected:
  // All there is of the client's metadata; never changes.
  absl::string_view Metadata(absl::string_view name) const { return headers_.Get(name); }
  // How long the client waits for the answer, counted from the call's arrival.
  absl::Duration timeout() const { return timeout_; }
  // The client has gone away, or the server gives the call up.
  bool cancelled() const { return cancelled_.load(std::memory_order_relaxed); }
  // What was sent and has not left for the connection.
  size_t unsent() const { return body.unsent(); }
  // Runs `task` on the loop. From any thread, as long as Finish has not been called.
  void PostToLoop(std::function<void()> task) { connection_->loop().Post(std::move(task)); }

  // Replaces the server's limit on the size of a message for the rest of this call.
  void SetMaxMessageBytes(size_t bytes) { reader_.set_max_message_bytes(bytes); }

  // Sends the response's headers now, with metadata of the method's own. Precondition: nothing is
  // sent yet.
  void SendHeaders(const HeaderList& metadata);

  // Holds back OnMessage(), OnHalfClose() and OnCancel(). Up to max_message_bytes() are kept and
  // count as request memory; more ends the call. Call it from OnStart(). Do not Finish() meanwhile.
  void PauseRequest() { paused_ = true; }
  // Ends the pause, runs `first` unless the call was cancelled, and delivers what was held back.
  void ResumeRequest(absl::FunctionRef<void()> first);

  // Selects whose share the call uses. May be called only before the first message.
  void ChargeTo(const ClientId& client) { request_memory_.Reassign(client); }

  // Parses the argument of OnMessage(). The memory that this takes is bounded and reserved first,
  // and stays reserved as long as that of the message. Returns that memory in bytes. Fails with
  // InvalidArgument, TooManyFields() or GrpcServerLimits::no_memory.
  absl::StatusOr<size_t> Decode(absl::string_view bytes, google::protobuf::Message& message);
  virtual absl::Status TooManyFields() const;

  // Responds in the method's place and cancels the call. The method must still call Finish().
  void AbortWithStatus(const absl::Status& status, HeaderList trailers = {});

  // The metadata are there.
  virtual void OnStart() {}
  virtual void OnMessage(absl::string_view bytes) = 0;
  // Whether the method waits for the request's end. The client must come to it in time, and what
  // OnMessage gets counts as memory until the call ends. Such a method watches the deadline itself,
  // so as to say why it has passed; the call does so only every few seconds.
  virtual bool AwaitsWholeRequest() const { return false; }
  // The client sends no more messages.
  virtual void OnHalfClose() = 0;
  // Everything that was sent has left for the connection.
  virtual void OnAllSent() {}
  // Whether the client may take its time to read what is sent before the end. Otherwise a call that
  // it keeps waiting is ended.
  virtual bool AllowsSlowReader() const { return false; }
  // The connection has ended for `reason` before Finish was called. Precedes OnCancel.
  virtual void OnConnectionLost(absl::string_view /*reason*/) {}
  // cancelled() has become true: nobody wants the answer. Finish is still to be called.
  virtual void OnCancel() = 0;

 private:
  // What other threads said and the loop has not taken over.
  struct Outbox {
    std::string messages;  // each with its prefix
    std::optional<HeaderList> trailers;
    bool posted = false;
  };

  Http2Stream* stream() final { return this; }
  void Abort(absl::string_view reason) final;
  void CheckStall(absl::Duration limit) final;

  void OnHeaders(HeaderList&& headers, bool end_stream) final;
  void OnData(absl::string_view bytes) final;
  void OnEnd(HeaderList&& trailers) final;
  void OnHeadersTooLarge() final;
  void OnSent(size_t n) final;
  void OnSendComplete() final;
  void OnClose(const StreamEnd& end) final;

  void EnqueueOutput(std::string messages, std::optional<HeaderList> trailers);
  void FlushOutbox();
  void Respond(std::string messages, std::optional<HeaderList> trailers);
  void ReadMessages(absl::string_view bytes);
  void Cancel();
  // Whether the method has received something that it may act on.
  bool dispatched() const { return dispatched_.load(std::memory_order_relaxed); }
  // Marks the failure as not executed if nothing was dispatched, and otherwise as unknown.
  absl::Status WithExecutionSoFar(const absl::Status& status) const;
  // While others find no memory, a client must be quick with what it holds of it. Of the answer
  // once there is one, before of the request.
  void StartSlowClientTimer();
  void CheckSlowClient();
  const MemoryBudget* memory() const { return responded_ ? limits_.responses : limits_.requests; }
  ServerConnection* const connection_;
  HttpSession* session_;
  const GrpcServerLimits& limits_;
  const absl::Duration timeout_;
  const absl::Duration deadline_;
  HeaderList headers_;
  GrpcMessageReader reader_;
  std::string paused_input_;    // Bytes that arrived while paused.
  size_t retained_bytes_ = 0;   // bytes of messages that the method keeps
  MemoryShare request_memory_;  // of limits_.requests
  std::atomic<bool> cancelled_{false};
  std::atomic<bool> dispatched_{false};
  absl::Duration waiting_since_;  // for the rest of a message, or for the answer to be read
  size_t waiting_bytes_ = 0;      // of that answer, at first
  std::optional<EventLoop::TimerId> slow_client_timer_;
  std::optional<EventLoop::TimerId> deadline_timer_;
  uint64_t written_before_ = 0;  // HttpSession::written, when the answer began to wait
  uint64_t shortages_ = 0;       // of memory(), when last looked at
  bool responding_ = false;      // response headers are submitted
  bool responded_ = false;       // and so is the end
  bool half_closed_ = false;
  bool paused_ = false;
  bool finished_ = false;  // Finish was taken over
  bool closed_ = false;    // the stream is gone

  absl::Mutex mutex_;
  Outbox outbox_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_SERVER_CALL_H_
