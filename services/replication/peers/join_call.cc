#include "services/replication/peers/join_call.h"

#include <memory>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/clock.h"
#include "common/base/status_macros.h"
#include "common/grpc/client_call.h"
#include "common/net/dialer.h"
#include "common/net/event_loop.h"
#include "services/replication/peers/codec/frame_checksum.h"
#include "services/replication/peers/codec/member_codec.h"
#include "services/replication/peers/codec/peer_codec.h"
#include "services/replication/peers/dialed_connection.h"

namespace synod::peers {
namespace {

constexpr size_t kMaxJoinResponseBytes = 1 << 20;

// Longer than the time after which the receiver reports why it cannot add the member.
constexpr absl::Duration kAutoJoinCallTimeout = absl::Seconds(3);

// Sends one request on a dedicated event loop, trying the host's addresses in order.
template <class Response>
class JoinCall final : private GrpcClientCall, private ClientConnection::Observer {
 public:
  JoinCall(const Url& url, TlsContext* tls, const char* path,
           const google::protobuf::MessageLite& request)
      : GrpcClientCall(kMaxJoinResponseBytes),
        url_(url),
        path_(path),
        request_(request),
        dialer_(&loop_, PeerPortDialerOptions(url, tls),
                [this](Dialer::Result transport) { OnDialed(std::move(transport)); }) {}

  absl::StatusOr<Response> Run(absl::Duration timeout) {
    loop_.AddTimer(timeout, [this, timeout] {
      Stop(absl::DeadlineExceededError(
          absl::StrCat(dialer_.is_resolving() ? "name resolution has not finished" : "no response",
                       " within ", absl::FormatDuration(timeout))));
    });
    dialer_.Dial();
    loop_.Run();
    if (!result_->ok()) return *result_;
    if (!has_response_) return absl::InternalError("the response is missing or cannot be parsed");
    return response_;
  }

 private:
  void OnDialed(Dialer::Result transport) {
    if (!transport.ok()) return OnConnectFailed(transport.status());
    connection_ = StartPeerPortConnection(&loop_, *std::move(transport), this);
  }

  void OnConnectFailed(const absl::Status& reason) {
    if (result_ || !dialer_.RecordFailure()) return Stop(reason);
    dialer_.DialNextAddress();
  }

  void OnReady() override {
    if (!Start(connection_.get(), url_.address.ToString(), path_)) {
      return Stop(absl::UnavailableError("the peer is not accepting new streams"));
    }
    Send(SealFrame(UnsealedFrame(request_)));
    CloseSend();
  }

  void OnConnectionClosed(ClientConnection*, absl::string_view reason) override {
    loop_.DeleteLater(std::move(connection_));
    OnConnectFailed(absl::UnavailableError(reason));
  }

  void OnMessage(absl::string_view bytes) override {
    if (!IsIntactMessage(bytes)) return Stop(DamagedMessageError());
    has_response_ = response_.ParseFromArray(bytes.data(), static_cast<int>(bytes.size()));
  }
  void OnDone(const absl::Status& status) override { Stop(status); }

  // Stops the event loop. Only the first result is kept.
  void Stop(const absl::Status& result) {
    if (!result_) result_ = result;
    loop_.Stop();
  }

  const Url& url_;
  const char* const path_;
  const google::protobuf::MessageLite& request_;
  const SystemClock clock_;
  EventLoop loop_{&clock_};
  Dialer dialer_;
  std::unique_ptr<ClientConnection> connection_;
  Response response_;
  bool has_response_ = false;
  std::optional<absl::Status> result_;
};

paxos::v1::JoinRequest MakeJoinRequest(const std::vector<std::string>& peer_urls) {
  paxos::v1::JoinRequest request;
  request.set_protocol_version(kPeerProtocolVersion);
  request.set_max_cluster_version(kv::kNewestClusterVersion);
  request.mutable_peer_urls()->Assign(peer_urls.begin(), peer_urls.end());
  return request;
}

}  // namespace

absl::StatusOr<cluster::JoinResult> RequestJoin(const Url& url, TlsContext* tls,
                                                const std::vector<std::string>& peer_urls,
                                                absl::Duration timeout) {
  ASSIGN_OR_RETURN(const auto response, JoinCall<paxos::v1::JoinResponse>(
                                            url, tls, kJoinPath, MakeJoinRequest(peer_urls))
                                            .Run(timeout));
  cluster::JoinResult join_result{ClusterId(response.cluster_id()),
                                  NodeId(response.member_id()),
                                  response.configuration_version(),
                                  {}};
  for (const cluster::v1::Member& member : response.members()) {
    join_result.members.push_back(DecodeMember(member));
  }
  join_result.cluster_uuid = ClusterUuid::Parse(response.cluster_uuid()).value_or(ClusterUuid());
  join_result.cluster_token = response.cluster_token();
  return join_result;
}

absl::StatusOr<cluster::DiscoveryResult> RequestDiscovery(const Url& url, TlsContext* tls,
                                                          const std::vector<std::string>& peer_urls,
                                                          absl::Duration timeout) {
  ASSIGN_OR_RETURN(const auto response, JoinCall<paxos::v1::DiscoverResponse>(
                                            url, tls, kDiscoverPath, MakeJoinRequest(peer_urls))
                                            .Run(timeout));
  const std::optional<ClusterUuid> uuid = ClusterUuid::Parse(response.cluster_uuid());
  if (!uuid) return absl::InternalError("the response has a malformed cluster UUID");
  cluster::DiscoveryResult result{.cluster = ClusterId(response.cluster_id()),
                                  .seed = NodeId(response.member_id()),
                                  .configuration_version = response.configuration_version(),
                                  .cluster_uuid = *uuid,
                                  .knows_caller = response.knows_caller()};
  for (const cluster::v1::Member& member : response.members()) {
    result.members.push_back(DecodeMember(member));
  }
  return result;
}

absl::Status RequestAutoJoin(const Url& url, TlsContext* tls, const cluster::JoinMember& member,
                             ClusterUuid uuid, const std::string& cluster_token) {
  paxos::v1::AutoJoinRequest request;
  request.set_protocol_version(kPeerProtocolVersion);
  request.set_max_cluster_version(kv::kNewestClusterVersion);
  request.set_cluster_uuid(uuid.ToString());
  request.set_cluster_token(cluster_token);
  EncodeJoinMember(member, *request.mutable_member());
  return JoinCall<paxos::v1::AutoJoinResponse>(url, tls, kAutoJoinPath, request)
      .Run(kAutoJoinCallTimeout)
      .status();
}

}  // namespace synod::peers
