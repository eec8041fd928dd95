// One call of a gRPC method by a client that speaks JSON: between the client's stream, which it is,
// and the method's, whose session it is.
//
// The method has a call of its own (server_call.h), which the connection owns like any other. One
// that streams keeps what it has answered until the client has read that, so its own rules for slow
// clients hold.
//
// Thread-safety: none; the connection's event loop owns it.
#ifndef SYNOD_COMMON_GRPC_GATEWAY_JSON_CALL_H_
#define SYNOD_COMMON_GRPC_GATEWAY_JSON_CALL_H_

#include <google/protobuf/descriptor.h>

#include <cstddef>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/fair_pool.h"
#include "common/base/memory_budget.h"
#include "common/grpc/gateway/json_codec.h"
#include "common/grpc/server_call.h"
#include "common/grpc/service.h"
#include "common/http/header_list.h"
#include "common/http/http2_stream.h"
#include "common/http/http_session.h"
#include "common/http/server/server_connection.h"
#include "common/net/event_loop.h"

namespace synod {

// What the calls of one server share.
struct JsonCallEnvironment {
  // Of limits.answers they take what the text of their answers needs.
  const GrpcServerLimits& limits;
  const JsonCodec messages;
  FairPool conversion_pool;  // for messages that would hold up an event loop
};

class JsonCall final : public Exchange, private Http2Stream, private HttpSession {
 public:
  // All but `start` outlives the call; `make` makes the method's.
  JsonCall(JsonCallEnvironment* environment, const google::protobuf::MethodDescriptor& method,
           const GrpcMethods::mapped_type& factory, const GrpcCallArgs& start);
  ~JsonCall() override;

 private:
  // The client's stream.
  Http2Stream* stream() override { return this; }
  void Abort(absl::string_view) override {}  // the method is told itself
  void CheckStall(absl::Duration limit) override;
  void OnHeaders(HeaderList&& headers, bool end_stream) override;
  void OnData(absl::string_view bytes) override;
  void OnEnd(HeaderList&& trailers) override;
  void OnHeadersTooLarge() override { OnEnd(HeaderList()); }  // they are trailers
  void OnSent(size_t) override {
    if (body.unsent() == 0 && !finished_) Schedule();
  }
  // What the client still sends is dropped; see PageExchange.
  void OnSendComplete() override {}
  void OnClose(const StreamEnd& end) override;

  // The method's session.
  void SubmitResponse(const HeaderList& headers, Http2Stream* inner_stream) override;
  void Resume(Http2Stream*) override { Schedule(); }
  void Reset(Http2Stream*, uint32_t code) override { connection_->session().Reset(this, code); }
  void Release(Http2Stream*, size_t) override {}  // it gets a message at a time
  void OnRequestResumed() override;
  bool closed() const override { return closed_; }

  // Gives the method the messages that have come whole.
  void ProcessRequest();
  void Parse(absl::string_view json);
  void DeliverMessage();
  void EndRequest();
  // Charges memory to the client that the method has identified.
  void AdoptClient();
  // Refuses more than the client may send.
  void ChargeRequestMemory();

  // Goes on with the answer, but not from within the method's own functions.
  void Schedule();
  void ProcessResponse();
  void Print(absl::string_view frames);
  void SendPrinted(size_t frame_bytes);
  // Ends the answer, by an error unless it is OK, and the method's call.
  void Finish(const absl::Status& status, HeaderList trailers = {});
  void Respond(int http_status, const HeaderList& extra_headers = {});

  // While others find no memory, a client must be quick with what it holds of it: of the answer
  // once there is some, before of the request.
  void StartSlowClientTimer();
  void CheckSlowClient();
  const MemoryShare& memory() const;

  // Runs `work` and then `then`: at once, or the first on another thread when it is much. Nothing
  // else happens to the call in between.
  void RunOrOffload(size_t bytes, const std::function<void()>& work,
                    const std::function<void()>& then);
  void CloseInnerCall();
  // Deletes the call once the client has gone and nothing is under way.
  void MaybeDelete();

  absl::Duration now() const { return connection_->loop().now(); }

  JsonCallEnvironment& environment_;
  const google::protobuf::MethodDescriptor& method_;
  const GrpcMethods::mapped_type& factory_;
  ServerConnection* const connection_;
  GrpcCall* call_ = nullptr;             // Valid as long as called_ is set.
  Http2Stream* inner_stream_ = nullptr;  // the method's, until it is closed
  bool offloaded_ = false;               // on another thread
  bool scheduled_ = false;
  bool closed_ = false;

  JsonObjectSplitter objects_;
  MemoryShare request_memory_;
  absl::StatusOr<std::string> message_;  // the last object
  size_t unreleased_ = 0;                // bytes of the client's window
  bool message_delivered_ = false;       // the method has had a message
  bool client_half_closed_ = false;      // the client sends no more
  bool half_close_delivered_ = false;    // and the method knows
  absl::Duration waiting_since_;  // for the rest of an object, or for the last answer's reader
  std::optional<EventLoop::TimerId> slow_client_timer_;
  uint64_t shortages_ = 0;  // of memory(), when last looked at

  std::string origin_;   // The browser's origin, which the gateway has allowed. May be empty.
  HeaderList metadata_;  // in the headers of the method's answer
  size_t printed_ = 0;   // bytes at the front of its body that text_, or what was sent, is made of
  std::string frames_copy_;  // a copy of what the method may add to
  std::string text_;
  absl::Status print_status_;
  MemoryShare response_memory_;
  bool responding_ = false;
  bool finished_ = false;
};

}  // namespace synod

#endif  // SYNOD_COMMON_GRPC_GATEWAY_JSON_CALL_H_
