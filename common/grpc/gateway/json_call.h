// Translates a JSON request into a gRPC call, referred to as the inner call. A JsonCall plays two
// roles: to the client's connection it is an Http2Stream, and to the inner call it is the
// HttpSession.
//
// The inner call (server_call.h) is owned by the connection like any other call. A streaming inner
// call keeps its responses in its own buffer until the client has read them. This lets the inner
// call detect a client that reads too slowly.
//
// Not thread-safe. Use it only on the connection's event loop.
#ifndef SYNOD_COMMON_GRPC_GATEWAY_JSON_CALL_H_
#define SYNOD_COMMON_GRPC_GATEWAY_JSON_CALL_H_

#include <google/protobuf/descriptor.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/grpc/gateway/json_codec.h"
#include "common/grpc/server_call.h"
#include "common/grpc/service.h"
#include "common/grpc/slow_clients.h"
#include "common/http/header_list.h"
#include "common/http/http2_stream.h"
#include "common/http/http_session.h"
#include "common/http/server/server_connection.h"
#include "common/limits/fair_pool.h"
#include "common/limits/memory_budget.h"

namespace synod {

// State shared by all JSON calls of a server.
struct JsonCallEnvironment {
  // The JSON text of responses is charged to limits.response_budget.
  const GrpcServerLimits& limits;
  const JsonCodec codec;
  FairPool conversion_pool;  // Converts messages that are too large to convert inline.
};

class JsonCall final : public Exchange,
                       private Http2Stream,
                       private HttpSession,
                       private SlowClientTimer::Delegate {
 public:
  // All arguments except `args` must outlive the call. `factory` creates the inner call.
  JsonCall(JsonCallEnvironment* environment, const google::protobuf::MethodDescriptor& method,
           const GrpcMethods::mapped_type& factory, const GrpcCallArgs& args);

 private:
  // Interface to the client's stream.
  Http2Stream* stream() override { return this; }
  void Abort(absl::string_view) override {}  // The inner call is aborted separately.
  void CheckStall(absl::Duration stall_timeout) override;
  void OnHeaders(HeaderList&& headers, bool end_stream) override;
  void OnData(absl::string_view bytes) override;
  void OnEnd(HeaderList&& trailers) override;
  void OnHeadersTooLarge() override { OnEnd(HeaderList()); }  // Called only for trailers.
  void OnSent(size_t) override {
    if (body.unsent_size() == 0 && !finished_) ScheduleProcessing();
  }
  // As in EndpointExchange, the stream is not reset, and the rest of the request is discarded.
  void OnSendComplete() override {}
  void OnClose(const StreamEnd& end) override;

  // HttpSession implementation for the inner call.
  void SubmitResponse(const HeaderList& headers, Http2Stream* inner_stream) override;
  void Resume(Http2Stream*) override { ScheduleProcessing(); }
  void Reset(Http2Stream*, uint32_t code) override { connection_->session().Reset(this, code); }
  void Release(Http2Stream*, size_t) override {}  // The inner call receives whole messages.
  void OnRequestResumed() override;
  bool closed() const override { return client_stream_closed_; }

  // Returns true if another JSON object is expected. Only client-streaming methods accept more than
  // one. For other methods, all input after the first object is ignored.
  bool expects_message() const { return !message_delivered_ || method_.client_streaming(); }
  // Delivers all complete request messages to the inner call.
  void ProcessRequest();
  void Parse(absl::string_view json);
  void DeliverMessage();
  void EndRequest();
  // Once the inner call has identified the client, charges this JsonCall's memory to that client.
  void SyncClientIdentity();
  // Reserves memory for the buffered request. Fails the call if a limit is exceeded.
  void ChargeRequestMemory();

  // Continues processing in a later event loop task. Continuing immediately could reenter the inner
  // call.
  void ScheduleProcessing();
  void ProcessResponse();
  void ConvertToJson(absl::string_view frames);
  void SendJson(size_t frame_bytes);
  // Ends the response and closes the inner call. Sends an error body if `status` is not OK.
  void Finish(absl::Status status, HeaderList trailers = {});
  void Respond(int http_status, const HeaderList& extra_headers = {});

  // SlowClientTimer::Delegate implementation. The pending transfer is the response if there is one
  // to send, and the request otherwise.
  SlowClientTimer::Transfer PendingTransfer() const override;
  void EvictSlowClient() override;
  bool has_pending_response() const { return finished_ || body.unsent_size() > 0; }
  // Returns the budget from which the pending transfer has reserved memory, or null if it has
  // reserved none.
  const MemoryBudget* monitored_budget() const;

  // Runs `work` and then `continuation`. If `bytes` is large, `work` runs on the conversion pool.
  // This JsonCall does no other processing until `continuation` runs.
  void RunOrOffload(size_t bytes, const std::function<void()>& work,
                    const std::function<void()>& continuation);
  void CloseInnerCall();
  // Deletes this JsonCall once the client's stream is closed and no task is pending.
  void MaybeDelete();

  JsonCallEnvironment& environment_;
  const google::protobuf::MethodDescriptor& method_;
  const GrpcMethods::mapped_type& factory_;
  ServerConnection* const connection_;
  GrpcCall* inner_call_ = nullptr;              // Valid while inner_stream_ is not null.
  Http2Stream* inner_stream_ = nullptr;         // Null once the inner call is closed.
  uint32_t inner_reset_code_ = NGHTTP2_CANCEL;  // See GrpcCall::cancelled_explicitly().
  bool conversion_offloaded_ = false;           // Work is running on the conversion pool.
  bool processing_scheduled_ = false;
  bool client_stream_closed_ = false;

  JsonObjectSplitter splitter_;
  MemoryShare request_memory_;
  absl::StatusOr<std::string> parsed_message_;  // Result of parsing the last JSON object.
  size_t unreleased_bytes_ = 0;                 // Not yet returned to the flow-control window.
  bool message_delivered_ = false;              // The inner call has received a message.
  bool client_half_closed_ = false;             // The client has finished sending.
  bool half_close_delivered_ = false;           // The inner call has seen the half-close.
  SlowClientTimer slow_client_timer_;

  std::string origin_;  // The Origin header, if any. The gateway has already validated it.
  HeaderList inner_response_headers_;
  // Bytes at the front of the inner call's body that have already been converted to JSON.
  size_t converted_bytes_ = 0;
  std::string frames_copy_;  // Frames being converted, copied because the body may still grow.
  std::string response_json_;
  absl::Status conversion_status_;
  MemoryShare response_memory_;
  bool headers_sent_ = false;
  bool finished_ = false;
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_GATEWAY_JSON_CALL_H_
