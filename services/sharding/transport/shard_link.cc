#include "services/sharding/transport/shard_link.h"

#include <functional>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/utf8.h"
#include "common/etcd/metadata.h"
#include "common/etcd/methods.h"
#include "common/grpc/client_call.h"
#include "common/limits/request_size.h"

namespace synod::sharding {
namespace {

// The windows let several pages arrive in one round trip. Requests are sent one after another, so
// that on a slow link the oldest ones meet their deadlines.
constexpr ClientConnectionOptions kShardConnectionOptions = {
    .session = {.stream_window = 4 << 20,
                .connection_window = 16 << 20,
                .interleave_streams = false},
    .connect_timeout = absl::Seconds(5),
    .ping_interval = absl::Seconds(1),
    .ping_timeout = absl::Seconds(3)};

}  // namespace

class ShardLink::Call final : public GrpcClientCall {
 public:
  Call(ShardLink* link, uint64_t id, Request request)
      : GrpcClientCall(kMaxShardMessageBytes),
        link_(*link),
        id_(id),
        request_(std::move(request)),
        timer_(link_.loop_.AddTimer(remaining_time(), [this] {
          Abandon();
          link_.Finish(id_, absl::DeadlineExceededError("no response before the deadline"));
        })) {}
  ~Call() override { link_.loop_.CancelTimer(timer_); }

  // Returns false if the connection accepts no more calls.
  bool Submit(ClientConnection* connection) {
    const cluster::ShardTarget& target = request_.target;
    HeaderList metadata;
    metadata.Add("grpc-timeout", FormatGrpcTimeout(remaining_time()));
    if (!target.uuid.empty()) metadata.Add(etcd::kClusterKey, target.uuid);
    if (!target.credentials.caller.empty()) {
      metadata.Add(etcd::kShardCallerKey, target.credentials.caller);
      metadata.Add(etcd::kShardSecretKey, target.credentials.secret, /*never_index=*/true);
    }
    if (!Start(connection, link_.url_.address.ToString(),
               etcd::GetMethodInfo(etcd::Method::kShardPeerCall).path, metadata))
      return false;
    Send(std::move(request_.frame));
    CloseSend();
    return true;
  }

  const Request& request() const { return request_; }

 private:
  absl::Duration remaining_time() const { return request_.deadline - link_.loop_.now(); }

  void OnMessage(absl::string_view bytes) override {
    has_response_ = response_.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
  }

  void OnDone(const absl::Status& status) override { link_.Finish(id_, TakeResult(status)); }

  absl::StatusOr<shardpb::Response> TakeResult(const absl::Status& status) {
    if (was_refused()) {
      return absl::UnavailableError(
          "the server refused the call; it is stopping, overloaded or in another cluster");
    }
    if (!status.ok()) return status;
    if (!has_response_) return absl::UnavailableError("the response cannot be parsed");
    return std::move(response_);
  }

  ShardLink& link_;
  const uint64_t id_;
  Request request_;
  const EventLoop::TimerId timer_;
  shardpb::Response response_;
  bool has_response_ = false;
};

ShardLink::ShardLink(EventLoop* loop, const Url& url, TlsContext* tls)
    : loop_(*loop),
      url_(url),
      dialer_(
          loop,
          {.host_port = url.address.ToString(), .tls = tls, .tls_server_name = url.address.host},
          std::bind_front(&ShardLink::OnDialed, this)) {}

ShardLink::~ShardLink() = default;

void ShardLink::Start(Request request) {
  const uint64_t id = next_id_++;
  calls_[id] = std::make_unique<Call>(this, id, std::move(request));
  waiting_.insert(id);
  last_start_time_ = loop_.now();
  loop_.ScheduleFlush(this);
}

void ShardLink::Close(absl::string_view reason) {
  dialer_.Cancel();
  current_ = nullptr;
  FailWaitingCalls(reason);
  while (!connections_.empty()) connections_.begin()->second->session().Close(reason);
}

void ShardLink::OnFlush() {
  SubmitWaitingCalls();
  if (current_ != nullptr && current_->state() == ClientConnection::State::kRetired)
    current_ = nullptr;
  if (!waiting_.empty() && current_ == nullptr && dialer_.pending_attempts() == 0) dialer_.Dial();
}

void ShardLink::OnDialed(Dialer::Result transport) {
  if (!transport.ok()) return OnConnectFailed(transport.status().message());
  ClientConnection::Observer* const observer = this;
  auto connection = std::make_unique<ClientConnection>(&loop_, *std::move(transport),
                                                       kShardConnectionOptions, observer);
  current_ = connection.get();
  connections_[current_] = std::move(connection);
  current_->Start();
}

void ShardLink::OnReady() {
  dialer_.RecordSuccess();
  SubmitWaitingCalls();
}

void ShardLink::OnConnectionClosed(ClientConnection* connection, absl::string_view reason) {
  loop_.DeleteLater(std::move(connections_.extract(connection).mapped()));
  if (connection != current_) return;
  current_ = nullptr;
  if (connection->established()) return FailWaitingCalls(reason);
  OnConnectFailed(reason);
}

void ShardLink::OnConnectFailed(absl::string_view reason) {
  if (dialer_.RecordFailure()) return dialer_.DialNextAddress();
  FailWaitingCalls(reason);
}

void ShardLink::SubmitWaitingCalls() {
  while (!waiting_.empty() && current_ != nullptr && current_->HasCapacity()) {
    const uint64_t id = waiting_.extract(waiting_.begin()).value();
    if (calls_.at(id)->Submit(current_)) continue;
    current_->Retire();
    Finish(id, absl::UnavailableError("the connection is closing"));
  }
}

void ShardLink::FailWaitingCalls(absl::string_view reason) {
  while (!waiting_.empty()) Finish(*waiting_.begin(), absl::UnavailableError(reason));
}

void ShardLink::Finish(uint64_t id, absl::StatusOr<shardpb::Response> result) {
  const std::unique_ptr<Call> call = std::move(calls_.extract(id).mapped());
  waiting_.erase(id);
  if (!waiting_.empty()) loop_.ScheduleFlush(this);
  if (const absl::Status status = result.status(); !status.ok()) {
    std::string message(status.message());
    if (absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status))
      message = absl::StrCat(url_.ToString(), ": ", message);
    // The message may end up in a protobuf string.
    result = absl::Status(status.code(), IsUtf8(message) ? message : absl::CHexEscape(message));
  }
  call->request().done(std::move(result));
}

}  // namespace synod::sharding
