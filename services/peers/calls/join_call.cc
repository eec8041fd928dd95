#include "services/peers/calls/join_call.h"

#include <memory>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/clock.h"
#include "common/grpc/client_call.h"
#include "common/grpc/message_reader.h"
#include "common/net/event_loop.h"
#include "common/net/name_lookup.h"
#include "services/peers/codec/member_codec.h"
#include "services/peers/codec/peer_codec.h"
#include "services/peers/dialed_connection.h"

namespace synod::peers {
namespace {

constexpr size_t kMaxJoinResponseBytes = 1 << 20;

// Runs one call on a dedicated event loop, trying the host's addresses in order.
class JoinCall final : private GrpcClientCall, private ClientConnection::Observer {
 public:
  JoinCall(const Url& url, TlsContext* tls, const paxos::v1::JoinRequest& request)
      : GrpcClientCall(kMaxJoinResponseBytes), url_(url), tls_(tls), request_(request) {}

  absl::StatusOr<paxos::v1::JoinResponse> Run(absl::Duration timeout) {
    const NameLookup lookup(&loop_, NameLookup::SystemResolver, url_.address.ToString(),
                            [this](const NameLookup::Result& addresses) {
                              if (!addresses.ok()) return Stop(addresses.status());
                              addresses_ = *addresses;
                              ConnectToNextAddress();
                            });
    loop_.AddTimer(timeout, [this, timeout] {
      Stop(absl::DeadlineExceededError(
          absl::StrCat(addresses_.empty() ? "name resolution has not finished" : "no response",
                       " within ", absl::FormatDuration(timeout))));
    });
    loop_.Run();
    if (!result_->ok()) return *result_;
    if (!parsed_) return absl::InternalError("the response is missing or cannot be parsed");
    return response_;
  }

 private:
  void ConnectToNextAddress() {
    auto http = ConnectToPeerPort(&loop_, {url_, addresses_[next_address_index_++]}, tls_, this);
    if (!http.ok()) return OnConnectFailed(http.status());
    http_ = *std::move(http);
  }

  void OnConnectFailed(const absl::Status& reason) {
    if (result_ || next_address_index_ == addresses_.size()) return Stop(reason);
    ConnectToNextAddress();
  }

  void OnReady() override {
    if (!Start(http_.get(), url_.address.ToString(), kJoinPath)) {
      return Stop(absl::UnavailableError("the peer is not accepting new streams"));
    }
    Send(GrpcFrame(request_));
    CloseSend();
  }

  void OnConnectionClosed(ClientConnection*, absl::string_view reason) override {
    loop_.DeleteLater(std::move(http_));
    OnConnectFailed(absl::UnavailableError(reason));
  }

  void OnMessage(absl::string_view bytes) override {
    parsed_ = response_.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
  }
  void OnDone(const absl::Status& status) override { Stop(status); }

  // Stops the event loop. Only the first result is kept.
  void Stop(const absl::Status& result) {
    if (!result_) result_ = result;
    loop_.Stop();
  }

  const Url& url_;
  TlsContext* const tls_;
  const paxos::v1::JoinRequest& request_;
  const SystemClock clock_;
  EventLoop loop_{&clock_};
  std::vector<SocketAddress> addresses_;
  size_t next_address_index_ = 0;
  std::unique_ptr<ClientConnection> http_;
  paxos::v1::JoinResponse response_;
  bool parsed_ = false;
  std::optional<absl::Status> result_;
};

}  // namespace

absl::StatusOr<JoinResult> RequestJoin(const Url& url, TlsContext* tls,
                                       const std::vector<std::string>& peer_urls,
                                       absl::Duration timeout) {
  paxos::v1::JoinRequest request;
  request.set_protocol_version(kPeerProtocolVersion);
  request.mutable_peer_urls()->Assign(peer_urls.begin(), peer_urls.end());
  const auto response = JoinCall(url, tls, request).Run(timeout);
  if (!response.ok()) return response.status();
  JoinResult join_result{ClusterId(response->cluster_id()),
                         NodeId(response->member_id()),
                         response->configuration_version(),
                         {}};
  for (const cluster::v1::Member& member : response->members()) {
    join_result.members.push_back(DecodeMember(member));
  }
  join_result.cluster_uuid = ClusterUuid::Parse(response->cluster_uuid()).value_or(ClusterUuid());
  return join_result;
}

}  // namespace synod::peers
