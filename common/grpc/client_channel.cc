#include "common/grpc/client_channel.h"

#include <optional>
#include <utility>

#include "common/grpc/client_call.h"
#include "common/grpc/grpc_headers.h"

namespace synod {

class GrpcChannel::Call final : public GrpcClientCall {
 public:
  Call(GrpcChannel* channel, uint64_t id, Request request)
      : GrpcClientCall(channel->options_.max_response_bytes),
        channel_(*channel),
        id_(id),
        request_(std::move(request)),
        timer_(channel_.loop_.AddTimer(remaining_time(), [this] { OnDeadline(); })) {}
  ~Call() override { channel_.loop_.CancelTimer(timer_); }

  // Returns false if the connection accepts no more calls.
  bool Submit(ClientConnection* connection) {
    request_.metadata.Add("grpc-timeout", FormatGrpcTimeout(remaining_time()));
    if (!Start(connection, channel_.options_.dialer.host_port, request_.path, request_.metadata))
      return false;
    Send(std::move(request_.frame));
    CloseSend();
    return true;
  }

  const Request& request() const { return request_; }

 private:
  absl::Duration remaining_time() const { return request_.deadline - channel_.loop_.now(); }

  void OnDeadline() {
    Abandon();
    channel_.Finish(id_, absl::DeadlineExceededError(
                             channel_.dialer_.is_resolving()
                                 ? "name resolution has not finished before the deadline"
                                 : "no response before the deadline"));
  }

  void OnMessage(absl::string_view bytes) override { response_ = std::string(bytes); }

  void OnDone(const absl::Status& status) override { channel_.Finish(id_, TakeResult(status)); }

  absl::StatusOr<std::string> TakeResult(const absl::Status& status) {
    if (was_refused()) {
      return absl::UnavailableError(
          "the server refused the call; it is stopping, overloaded or in another cluster");
    }
    if (!status.ok()) return status;
    if (!response_) return absl::UnavailableError("the response has no message");
    return *std::move(response_);
  }

  GrpcChannel& channel_;
  const uint64_t id_;
  Request request_;
  const EventLoop::TimerId timer_;
  std::optional<std::string> response_;
};

GrpcChannel::GrpcChannel(EventLoop* loop, GrpcChannelOptions options)
    : loop_(*loop),
      options_(std::move(options)),
      dialer_(loop, options_.dialer, std::bind_front(&GrpcChannel::OnDialed, this)) {}

GrpcChannel::~GrpcChannel() = default;

void GrpcChannel::Start(Request request) {
  const uint64_t id = next_id_++;
  calls_[id] = std::make_unique<Call>(this, id, std::move(request));
  waiting_.insert(id);
  last_start_time_ = loop_.now();
  loop_.ScheduleFlush(this);
}

void GrpcChannel::Close(absl::string_view reason) {
  dialer_.Cancel();
  current_ = nullptr;
  FailWaitingCalls(reason);
  while (!connections_.empty()) connections_.begin()->second->session().Close(reason);
}

void GrpcChannel::OnFlush() {
  SubmitWaitingCalls();
  if (current_ != nullptr && current_->state() == ClientConnection::State::kRetired)
    current_ = nullptr;
  if (!waiting_.empty() && current_ == nullptr && dialer_.pending_attempts() == 0) dialer_.Dial();
}

void GrpcChannel::OnDialed(Dialer::Result transport) {
  if (!transport.ok()) return OnConnectFailed(transport.status().message());
  ClientConnection::Observer* const observer = this;
  auto connection = std::make_unique<ClientConnection>(&loop_, *std::move(transport),
                                                       options_.connection, observer);
  current_ = connection.get();
  connections_[current_] = std::move(connection);
  current_->Start();
}

void GrpcChannel::OnReady() {
  dialer_.RecordSuccess();
  SubmitWaitingCalls();
}

void GrpcChannel::OnConnectionClosed(ClientConnection* connection, absl::string_view reason) {
  loop_.DeleteLater(std::move(connections_.extract(connection).mapped()));
  if (connection != current_) return;
  current_ = nullptr;
  if (connection->established()) return FailWaitingCalls(reason);
  OnConnectFailed(reason);
}

void GrpcChannel::OnConnectFailed(absl::string_view reason) {
  if (dialer_.RecordFailure()) return dialer_.DialNextAddress();
  FailWaitingCalls(reason);
}

void GrpcChannel::SubmitWaitingCalls() {
  while (!waiting_.empty() && current_ != nullptr && current_->HasCapacity()) {
    const uint64_t id = waiting_.extract(waiting_.begin()).value();
    if (calls_.at(id)->Submit(current_)) continue;
    current_->Retire();
    Finish(id, absl::UnavailableError("the connection is closing"));
  }
}

void GrpcChannel::FailWaitingCalls(absl::string_view reason) {
  while (!waiting_.empty()) Finish(*waiting_.begin(), absl::UnavailableError(reason));
}

void GrpcChannel::Finish(uint64_t id, absl::StatusOr<std::string> result) {
  const std::unique_ptr<Call> call = std::move(calls_.extract(id).mapped());
  waiting_.erase(id);
  if (!waiting_.empty()) loop_.ScheduleFlush(this);
  call->request().done(std::move(result));
}

absl::StatusOr<std::string> BlockingGrpcCall(GrpcChannelOptions options, absl::string_view path,
                                             std::string frame, absl::Duration timeout,
                                             HeaderList metadata) {
  const SystemClock clock;
  EventLoop loop(&clock);
  GrpcChannel channel(&loop, std::move(options));
  absl::StatusOr<std::string> result;
  const auto done = [&](absl::StatusOr<std::string> response) {
    result = std::move(response);
    loop.Stop();
  };
  // The channel dials at the end of an iteration, so the call must start within one.
  loop.Post([&] {
    channel.Start({path, std::move(metadata), std::move(frame), loop.now() + timeout, done});
  });
  loop.Run();
  return result;
}

}  // namespace synod
