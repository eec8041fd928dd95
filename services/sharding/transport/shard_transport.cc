#include "services/sharding/transport/shard_transport.h"

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/base/utf8.h"
#include "common/etcd/metadata.h"
#include "common/etcd/methods.h"
#include "common/grpc/message_reader.h"
#include "common/limits/request_size.h"
#include "common/net/url.h"
#include "common/thread/thread.h"

namespace synod::sharding {
namespace {

constexpr size_t kMaxControlRequestBytes = 64 << 10;
constexpr char kTransportStopped[] = "this member is stopping";

// The windows let several pages arrive in one round trip. Requests are sent one after another, so
// that on a slow channel the oldest ones meet their deadlines.
constexpr ClientConnectionOptions kShardConnectionOptions = {
    .session = {.stream_window = 4 << 20,
                .connection_window = 16 << 20,
                .interleave_streams = false},
    .connect_timeout = absl::Seconds(5),
    .ping_interval = absl::Seconds(1),
    .ping_timeout = absl::Seconds(3)};

HeaderList MetadataFor(const cluster::ShardTarget& target) {
  HeaderList metadata;
  if (!target.uuid.empty()) metadata.Add(etcd::kClusterKey, target.uuid);
  if (!target.credentials.caller.empty()) {
    metadata.Add(etcd::kShardCallerKey, target.credentials.caller);
    metadata.Add(etcd::kShardSecretKey, target.credentials.secret, /*never_index=*/true);
  }
  return metadata;
}

// Adds `url` to the errors that concern the member rather than the request.
absl::StatusOr<shardpb::Response> ParseShardResponse(const std::string& url,
                                                     absl::StatusOr<std::string> bytes) {
  shardpb::Response response;
  if (bytes.ok() && response.ParseFromString(*bytes)) return response;
  const absl::Status error =
      bytes.ok() ? absl::UnavailableError("the response cannot be parsed") : bytes.status();
  std::string message(error.message());
  if (absl::IsUnavailable(error) || absl::IsDeadlineExceeded(error))
    message = absl::StrCat(url, ": ", message);
  // Escape invalid UTF-8, because the message may end up in a protobuf string.
  return absl::Status(error.code(), IsUtf8(message) ? message : absl::CHexEscape(message));
}

}  // namespace

ShardTransport::Lane ShardTransport::LaneOf(const shardpb::Request& request, size_t bytes) {
  if (request.has_scan() || cluster::IsStoreRead(request)) return Lane::kReads;
  const bool is_page = request.has_export_page() || request.has_import_page();
  return is_page || bytes > kMaxControlRequestBytes ? Lane::kMove : Lane::kControl;
}

ShardTransport::ShardTransport(Options options, const Clock* clock)
    : options_(std::move(options)), clock_(clock) {
  loop_.Post([this] { CloseIdleChannels(); });
  thread_ = StartThread("shard-loop", [this] { loop_.Run(); });
}

void ShardTransport::Call(const cluster::ShardTarget& target, const shardpb::Request& request,
                          MonotonicTime deadline, cluster::ShardCallback<shardpb::Response> done) {
  std::string frame = GrpcFrame(request);
  const Lane lane = LaneOf(request, frame.size());
  auto count_and_finish = [this, url = target.url, kind = request.kind_case(),
                           sent_bytes = frame.size(),
                           done = std::move(done)](absl::StatusOr<std::string> bytes) {
    const size_t received_bytes = bytes.ok() ? kGrpcPrefixBytes + bytes->size() : 0;
    absl::StatusOr<shardpb::Response> response = ParseShardResponse(url, std::move(bytes));
    {
      absl::MutexLock lock(&mutex_);
      ++totals_.calls[{kind, response.status().code()}];
      totals_.sent_bytes += sent_bytes;
      totals_.received_bytes += received_bytes;
    }
    done(std::move(response));
  };
  GrpcChannel::Request call{etcd::GetMethodInfo(etcd::Method::kShardPeerCall).path,
                            MetadataFor(target), std::move(frame), deadline,
                            std::move(count_and_finish)};

  // Post the call under the lock, so that it precedes the task with which Stop() ends the loop.
  absl::ReleasableMutexLock lock(&mutex_);
  if (is_stopped_) {
    lock.Release();  // The callback takes the lock to count the call.
    return call.done(absl::UnavailableError(kTransportStopped));
  }
  loop_.Post([this, url = target.url, lane, call = std::move(call)]() mutable {
    const absl::StatusOr<GrpcChannel*> channel = FindOrAddChannel(url, lane);
    if (channel.ok()) return (*channel)->Start(std::move(call));
    // Report a retryable error, because the member may have another URL that works.
    call.done(absl::UnavailableError(channel.status().message()));
  });
}

void ShardTransport::Stop() {
  std::thread thread;
  {
    absl::MutexLock lock(&mutex_);
    is_stopped_ = true;
    thread = std::move(thread_);
  }
  if (!thread.joinable()) return;
  loop_.Post([this] {
    for (auto& [key, channel] : std::exchange(channels_, {}))
      CloseChannel(std::move(channel), kTransportStopped);
    loop_.Stop();
  });
  thread.join();
}

ShardTransport::Totals ShardTransport::totals() const {
  absl::MutexLock lock(&mutex_);
  return totals_;
}

absl::StatusOr<GrpcChannel*> ShardTransport::FindOrAddChannel(const std::string& url_text,
                                                              Lane lane) {
  if (const auto entry = channels_.find({url_text, lane}); entry != channels_.end())
    return entry->second.get();
  ASSIGN_OR_RETURN(const Url url, ParseUrl(url_text));
  const bool uses_tls = url.scheme == "https";
  if (!uses_tls && options_.requires_tls) {
    return absl::FailedPreconditionError(
        "shards must use https, because this member's --advertise-client-urls do");
  }
  if (uses_tls && tls_ == nullptr) {
    ASSIGN_OR_RETURN(tls_, options_.load_tls());
  }
  std::unique_ptr<GrpcChannel>& channel = channels_[{url_text, lane}];
  const DialerOptions dialer{.host_port = url.address.ToString(),
                             .tls = uses_tls ? tls_.get() : nullptr,
                             .tls_server_name = url.address.host};
  channel = std::make_unique<GrpcChannel>(
      &loop_, GrpcChannelOptions{dialer, kShardConnectionOptions, kMaxShardMessageBytes});
  return channel.get();
}

void ShardTransport::CloseIdleChannels() {
  for (auto& [key, channel] : channels_) {
    if (channel->IsIdleSince(loop_.now() - options_.idle_timeout))
      CloseChannel(std::move(channel), "the connection is idle");
  }
  std::erase_if(channels_, [](const auto& entry) { return entry.second == nullptr; });
  loop_.AddTimer(options_.idle_timeout / 2, [this] { CloseIdleChannels(); });
}

void ShardTransport::CloseChannel(std::unique_ptr<GrpcChannel> channel, absl::string_view reason) {
  channel->Close(reason);
  loop_.DeleteLater(std::move(channel));
}

}  // namespace synod::sharding
