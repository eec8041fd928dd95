#include "services/replication/peers/join_call.h"

#include <optional>

#include "common/base/status_macros.h"
#include "common/grpc/client_channel.h"
#include "services/replication/peers/codec/frame_checksum.h"
#include "services/replication/peers/codec/member_codec.h"
#include "services/replication/peers/codec/peer_codec.h"
#include "services/replication/peers/dialed_connection.h"

namespace synod::peers {
namespace {

constexpr size_t kMaxJoinResponseBytes = 1 << 20;

// Longer than the time after which the receiver reports why it cannot add the member.
constexpr absl::Duration kAutoJoinCallTimeout = absl::Seconds(3);

template <class Response>
absl::StatusOr<Response> CallPeerPort(const Url& url, TlsContext* tls, const char* path,
                                      const google::protobuf::MessageLite& request,
                                      absl::Duration timeout) {
  const GrpcChannelOptions options{PeerPortDialerOptions(url, tls), PeerPortConnectionOptions(),
                                   kMaxJoinResponseBytes};
  ASSIGN_OR_RETURN(const std::string bytes,
                   BlockingGrpcCall(options, path, SealFrame(UnsealedFrame(request)), timeout));
  if (!IsIntactMessage(bytes)) return DamagedMessageError();
  Response response;
  if (!response.ParseFromString(bytes)) return absl::InternalError("the response cannot be parsed");
  return response;
}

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
  ASSIGN_OR_RETURN(const auto response,
                   CallPeerPort<paxos::v1::JoinResponse>(url, tls, kJoinPath,
                                                         MakeJoinRequest(peer_urls), timeout));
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
  ASSIGN_OR_RETURN(const auto response,
                   CallPeerPort<paxos::v1::DiscoverResponse>(url, tls, kDiscoverPath,
                                                             MakeJoinRequest(peer_urls), timeout));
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
  return CallPeerPort<paxos::v1::AutoJoinResponse>(url, tls, kAutoJoinPath, request,
                                                   kAutoJoinCallTimeout)
      .status();
}

}  // namespace synod::peers
