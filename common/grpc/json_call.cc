#include "common/grpc/json_call.h"

#include <limits>
#include <memory>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/etcd/metadata.h"
#include "common/etcd/outcome.h"
#include "common/grpc/decoded_size.h"
#include "common/grpc/gateway_text.h"
#include "common/grpc/grpc_text.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/slow_clients.h"

namespace synod {
namespace {

// Larger messages are read and written on those threads: it takes a millisecond at worst.
constexpr size_t kQuickBytes = 4 << 10;

// After this many messages of one stream, the event loop serves other connections.
constexpr int kMaxMessagesPerTurn = 256;

constexpr char kMetadata[] = "grpc-metadata-";

// What the method is told of the client's headers.
HeaderList HeadersFor(absl::string_view method, const HeaderList& headers) {
  HeaderList result;
  for (size_t i = 0; i < headers.size(); ++i) {
    absl::string_view name = headers.name(i);
    if (name == "grpc-encoding") continue;  // of a body that nobody here sends
    // A proxy names its clients, not they themselves.
    if (absl::ConsumePrefix(&name, kMetadata) && name == etcd::kClientKey) continue;
    result.Add(name, name == ":path" ? method : headers.value(i));
  }
  const absl::string_view token = headers.Get(etcd::kAuthorizationKey);
  if (!token.empty() && result.Get(etcd::kTokenKey).empty()) result.Add(etcd::kTokenKey, token);
  return result;
}

absl::Status StatusOfTrailers(const HeaderList& trailers) {
  const auto code = ParseGrpcStatus(trailers.Get("grpc-status"));
  return {code.value_or(absl::StatusCode::kUnknown), PercentDecode(trailers.Get("grpc-message"))};
}

}  // namespace

JsonCall::JsonCall(JsonCallEnvironment* environment,
                   const google::protobuf::MethodDescriptor& method,
                   const GrpcMethods::mapped_type& make, const GrpcStart& start)
    : environment_(*environment),
      method_(method),
      make_(make),
      connection_(start.connection),
      objects_(start.limits.max_decoding_overhead / kFieldOverheadBytes),
      request_memory_(start.limits.requests, ClientOf(start.headers, connection_),
                      kCountedRequestBytes),
      answer_memory_(start.limits.answers, request_memory_.client(), kCountedAnswerBytes) {}

JsonCall::~JsonCall() {
  if (hurry_) connection_->loop().CancelTimer(*hurry_);
}

// --- the request ---------------------------------------------------------------------------------

void JsonCall::OnHeaders(HeaderList&& headers, bool end_stream) {
  const std::string path = absl::StrCat("/", method_.service()->full_name(), "/", method_.name());
  HeaderList request = HeadersFor(path, headers);
  origin_ = std::string(headers.Get("origin"));
  std::unique_ptr<GrpcCall> call = make_({request, connection_, environment_.limits, this});
  call_ = call.get();
  called_ = static_cast<Exchange*>(call_)->stream();
  connection_->Adopt(std::move(call));
  called_->OnHeaders(std::move(request), /*end_stream=*/false);
  AdoptClient();
  if (end_stream) OnEnd(HeaderList());
}

void JsonCall::OnRequestResumed() {
  AdoptClient();
  KeepRequest();
  Schedule();
}

void JsonCall::AdoptClient() {
  request_memory_.Reassign(call_->client());
  answer_memory_.Reassign(call_->client());
}

void JsonCall::OnData(absl::string_view bytes) {
  unreleased_ += bytes.size();
  const bool wanted =
      !concluded_ && call_->wants_messages() && (!asked_ || method_.client_streaming());
  if (wanted && objects_.held() == 0) waiting_since_ = now();
  if (wanted) objects_.Add(bytes);
  KeepRequest();
  Ask();
}

void JsonCall::OnEnd(HeaderList&&) {
  ended_ = true;
  Ask();
}

void JsonCall::KeepRequest() {
  if (working_ || concluded_) return;  // what comes meanwhile is bounded by the client's window
  if (!call_->wants_messages()) return;
  const size_t held = objects_.held();
  const size_t most = call_->max_message_bytes() / 2 * 3;  // base64 takes a third more
  if (held > most) {
    Conclude(absl::ResourceExhaustedError(
        absl::StrCat("grpc: received message larger than max (", held, " vs. ", most, ")")));
  } else if (!request_memory_.Resize(held)) {
    Conclude(environment_.limits.no_memory);
  } else if (!hurry_) {
    StartWatch();
  }
}

void JsonCall::Ask() {
  for (int messages = 0; !working_ && !concluded_ && !asked_all_; ++messages) {
    if (call_->paused() || !call_->wants_messages()) break;
    if (messages == kMaxMessagesPerTurn) return Schedule();
    absl::StatusOr<std::optional<std::string>> object = std::nullopt;
    if (!asked_ || method_.client_streaming()) object = objects_.Next();
    if (!object.ok()) {
      Conclude(object.status());
    } else if (object->has_value()) {
      Do((*object)->size(), [this, json = **std::move(object)] { Parse(json); },
         [this] { Tell(); });
    } else if (ended_) {
      EndRequest();
    } else {
      break;
    }
  }
  if (working_) return;
  request_memory_.Resize(objects_.held());
  connection_->session().Release(this, std::exchange(unreleased_, 0));
}

void JsonCall::Parse(absl::string_view json) {
  message_ = environment_.messages.Parse(*method_.input_type(), json);
}

void JsonCall::Tell() {
  if (!message_.ok()) return Conclude(message_.status());
  asked_ = true;
  std::string frame;
  AddGrpcPrefix(message_->size(), frame);
  frame.append(*message_);
  std::string().swap(*message_);  // A stream may stay open for days.
  called_->OnData(frame);
}

void JsonCall::EndRequest() {
  if (!asked_ && objects_.held() > 0) {
    return Conclude(absl::InvalidArgumentError("the JSON cannot be read: it ends too soon"));
  }
  if (!asked_ && !method_.client_streaming()) {  // nothing is an empty message
    message_ = std::string();
    Tell();
  }
  asked_all_ = true;
  called_->OnEnd(HeaderList());
}

// --- the answer ----------------------------------------------------------------------------------

void JsonCall::SubmitResponse(const HeaderList& headers, Http2Stream*) {
  for (size_t i = 0; i < headers.size(); ++i) {
    const absl::string_view name = headers.name(i);
    if (name != ":status" && name != "content-type") metadata_.Add(name, headers.value(i));
  }
  Schedule();
}

void JsonCall::Schedule() {
  if (std::exchange(scheduled_, true)) return;
  connection_->loop().Post([this] {
    scheduled_ = false;
    if (closed_) return Leave();
    Ask();
    Answer();
  });
}

void JsonCall::Answer() {
  while (!working_ && !concluded_ && body.unsent() == 0) {
    OutgoingBody& answer = called_->body;
    if (method_.server_streaming() && printed_ > 0) {  // the client has that
      const size_t sent = std::exchange(printed_, 0);
      answer.MarkSent(sent);
      answer_memory_.Resize(0);
      called_->OnSent(sent);
    }
    absl::string_view frames = answer.waiting().substr(printed_);
    if (frames.empty()) {
      if (!answer.ended()) return;
      const HeaderList& trailers = answer.trailers().empty() ? metadata_ : answer.trailers();
      return Conclude(StatusOfTrailers(trailers), trailers);
    }
    if (!answer.ended()) frames = growing_ = std::string(frames);
    Do(
        frames.size(), [this, frames] { Print(frames); },
        [this, frames] { PassOn(frames.size()); });
  }
}

void JsonCall::Print(absl::string_view frames) {
  const bool stream = method_.server_streaming();
  GrpcMessageReader reader(std::numeric_limits<size_t>::max());
  absl::Status printed;
  const absl::Status read = reader.Read(frames, [&](absl::string_view message) {
    if (!printed.ok()) return;
    if (stream) text_ += "{\"result\":";
    printed = environment_.messages.Print(*method_.output_type(), message, answer_memory_, text_);
    if (stream) text_ += "}\n";
  });
  print_status_ = read.ok() ? printed : read;
}

void JsonCall::PassOn(size_t frames) {
  if (!print_status_.ok()) return Conclude(print_status_);
  printed_ += frames;
  if (!method_.server_streaming()) return;  // until the status is known
  body.Append(std::exchange(text_, {}));
  waiting_since_ = now();
  StartWatch();
  Respond(200);
}

void JsonCall::Conclude(const absl::Status& status, HeaderList trailers) {
  concluded_ = true;
  CloseMethod();  // its answer has memory that others may need sooner than the client reads
  if (!status.ok()) {
    text_ = method_.server_streaming() ? GatewayStreamError(status) : GatewayError(status);
    answer_memory_.Resize(text_.size());
  }
  if (!status.ok() && trailers.empty()) {  // The gateway failed, not the method.
    etcd::Outcome outcome = etcd::OutcomeOf(status);
    outcome.fault = etcd::Fault::kClient;  // Any node would fail to convert the same messages.
    const bool dispatched = asked_all_ || (asked_ && method_.client_streaming());
    outcome.execution = dispatched ? etcd::Execution::kUnknown : etcd::Execution::kNotExecuted;
    trailers.Add(etcd::kOutcomeKey, etcd::FormatOutcome(outcome));
  }
  // A proxy learns of a failure before it has passed anything on, and may ask another server.
  const HeaderList failure = status.ok() ? HeaderList() : trailers;
  body.Append(std::exchange(text_, {}));
  body.End(std::move(trailers));
  waiting_since_ = now();
  StartWatch();
  Respond(HttpStatusFor(status.code()), failure);
}

void JsonCall::Respond(int http_status, const HeaderList& more) {
  if (std::exchange(responding_, true)) return connection_->session().Resume(this);
  HeaderList headers;
  headers.Add(":status", absl::StrCat(http_status));
  headers.Add("content-type", "application/json");
  if (!origin_.empty()) headers.Add("access-control-allow-origin", origin_);
  headers.Append(more);
  connection_->session().SubmitResponse(headers, this);
}

// --- slow clients --------------------------------------------------------------------------------

const MemoryShare& JsonCall::memory() const {
  return concluded_ || body.unsent() > 0 ? answer_memory_ : request_memory_;
}

void JsonCall::StartWatch() {
  if (hurry_) connection_->loop().CancelTimer(*hurry_);
  hurry_.reset();
  if (memory().taken() == 0) return;
  shortages_ = memory().shortages();
  hurry_ = connection_->loop().AddTimer(kHurry, [this] { WatchClient(); });
}

void JsonCall::WatchClient() {
  hurry_.reset();
  if (working_) return;  // it is not the client that others wait for
  const size_t bytes = BytesDue(memory().taken(), body.unsent());
  const absl::Duration most = HurriedTimeFor(bytes);
  const bool slow = memory().taken() > 0 && now() - waiting_since_ >= most;
  if (!slow || memory().shortages() == shortages_) return StartWatch();
  if (concluded_ || body.unsent() > 0) {
    return connection_->session().Reset(this, NGHTTP2_ENHANCE_YOUR_CALM);
  }
  Conclude(environment_.limits.no_memory);
}

void JsonCall::CheckStall(absl::Duration limit) {
  if (working_ || closed_) return;
  const size_t bytes =
      concluded_ ? BytesDue(answer_memory_.taken(), body.unsent()) : objects_.held();
  const absl::Duration most = TimeFor(bytes, limit);
  if (now() - waiting_since_ < most) return;
  if (concluded_) {  // of an answer that goes on, the method looks after its readers
    connection_->session().Reset(this, NGHTTP2_CANCEL);
  } else if (bytes > 0) {
    Conclude(RequestTooSlow(most));
  }
}

// --- the end -------------------------------------------------------------------------------------

void JsonCall::Do(size_t bytes, const std::function<void()>& work,
                  const std::function<void()>& then) {
  if (bytes <= kQuickBytes) {
    work();
    return then();
  }
  working_ = environment_.large.Post(request_memory_.client(), [this, work, then,
                                                                loop = &connection_->loop()] {
    work();
    loop->Post([this, then] {
      working_ = false;
      if (closed_) return Leave();
      then();
      Ask();
      Answer();
    });
  });
  if (!working_) Conclude(environment_.limits.no_memory);
}

void JsonCall::CloseMethod() {
  if (Http2Stream* const called = std::exchange(called_, nullptr)) {
    called->OnClose({.code = NGHTTP2_CANCEL, .reset_by_peer = true});
  }
}

void JsonCall::OnClose(const StreamEnd&) {
  closed_ = true;
  connection_->session().Release(this, std::exchange(unreleased_, 0));
  Leave();
}

void JsonCall::Leave() {
  if (working_) return;
  CloseMethod();
  if (!scheduled_) connection_->End(this);  // deletes the call
}

}  // namespace synod
