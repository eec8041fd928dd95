#include "services/replication/peers/hello.h"

#include <optional>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/replication/peers/codec/peer_codec.h"

namespace synod::peers {
namespace {

std::string NameOrId(const std::string& name, NodeId id) {
  constexpr size_t kMaxNameBytes = 255;  // The name may come from an unknown peer.
  return name.empty() ? HexId(id) : name.substr(0, kMaxNameBytes);
}

template <class... Reason>
absl::Status HelloRejectedError(const PeerTransportOptions& options, const Reason&... reason) {
  return absl::FailedPreconditionError(absl::StrCat("node ",
                                                    NameOrId(options.metadata.name, options.self),
                                                    " rejected the connection: ", reason...));
}

cluster::PeerIdentity IdentityOf(const paxos::v1::Hello& hello) {
  return {ClusterUuid::Parse(hello.cluster_uuid()).value_or(ClusterUuid()), hello.incarnation(),
          hello.receiver_incarnation()};
}

absl::Status CheckHelloIdentity(const PeerTransportOptions& options,
                                const paxos::v1::Hello& hello) {
  const NodeId sender(hello.from());
  const std::optional<ClusterUuid> uuid = ClusterUuid::Parse(hello.cluster_uuid());
  if (!uuid) return absl::InvalidArgumentError("the Hello has a malformed cluster UUID");
  if (!options.accept_identity(sender, IdentityOf(hello))) {
    const auto describe = [](ClusterUuid id) { return id ? id.ToString() : "not chosen yet"; };
    return HelloRejectedError(
        options,
        "the nodes belong to different clusters that were bootstrapped with the same flags: "
        "the local cluster UUID is ",
        describe(options.identity_for(sender).cluster_uuid), ", but node ", SenderName(hello),
        " has ", describe(*uuid), "; run synodctl doctor");
  }
  return absl::OkStatus();
}

}  // namespace

std::string SenderName(const paxos::v1::Hello& hello) {
  return NameOrId(hello.name(), NodeId(hello.from()));
}

paxos::v1::Hello MakeHello(const PeerTransportOptions& options, NodeId to) {
  paxos::v1::Hello hello;
  hello.set_cluster_id(options.cluster.value());
  hello.set_from(options.self.value());
  hello.set_to(to.value());
  hello.set_protocol_version(kPeerProtocolVersion);
  for (const std::string& url : options.metadata.client_urls) hello.add_client_urls(url);
  hello.set_name(options.metadata.name);
  hello.set_min_cluster_version(options.metadata.supported_versions.min);
  hello.set_max_cluster_version(options.metadata.supported_versions.max);
  hello.set_configuration_version(options.configuration_version());
  const cluster::PeerIdentity identity = options.identity_for(to);
  hello.set_cluster_uuid(identity.cluster_uuid.ToString());
  hello.set_incarnation(identity.incarnation);
  hello.set_receiver_incarnation(identity.receiver_incarnation);
  return hello;
}

absl::Status CheckProtocolVersion(const PeerTransportOptions& options, uint32_t version) {
  if (version == kPeerProtocolVersion) return absl::OkStatus();
  return absl::FailedPreconditionError(
      absl::StrCat("peer protocol mismatch: node ", NameOrId(options.metadata.name, options.self),
                   " uses version ", kPeerProtocolVersion, " and its peer uses version ", version,
                   "; different major releases, such as Synod 1.x and 2.0, cannot share a cluster "
                   "(see docs/operating/upgrade.md)"));
}

absl::Status CheckClusterVersion(const PeerTransportOptions& options,
                                 kv::ClusterVersion max_version) {
  const kv::ClusterVersion version = options.cluster_version();
  if (max_version >= version) return absl::OkStatus();
  return HelloRejectedError(options, "the cluster version is ", version,
                            ", but the other node runs a release that supports at most version ",
                            max_version, "; upgrade that node");
}

cluster::PeerMetadata MetadataOf(const paxos::v1::Hello& hello) {
  return {hello.name(),
          {hello.client_urls().begin(), hello.client_urls().end()},
          {hello.min_cluster_version(), hello.max_cluster_version()}};
}

absl::Status CheckHello(const PeerTransportOptions& options, const paxos::v1::Hello& hello) {
  RETURN_IF_ERROR(CheckProtocolVersion(options, hello.protocol_version()));
  const ClusterId cluster(hello.cluster_id());
  const NodeId receiver(hello.to());
  if (cluster != options.cluster || receiver != options.self)
    options.on_foreign_hello(cluster, NodeId(hello.from()), receiver, IdentityOf(hello));
  if (cluster != options.cluster) {
    return HelloRejectedError(
        options, "the sender is in cluster ", absl::Hex(hello.cluster_id()),
        ", but this node belongs to ", absl::Hex(options.cluster.value()),
        "; check that both nodes use the same --initial-cluster and --initial-cluster-token (and, "
        "after a restore, the same backup and --bump-revision); to join a running cluster, start "
        "with an empty --data-dir and "
        "--initial-cluster-state=existing");
  }
  if (receiver != options.self) {
    return HelloRejectedError(options, "the connection is meant for node ", absl::Hex(hello.to()),
                              "; check the peer URLs in --initial-cluster");
  }
  RETURN_IF_ERROR(CheckHelloIdentity(options, hello));
  return CheckClusterVersion(options, hello.max_cluster_version());
}

absl::Status AdmitSender(const PeerTransportOptions& options, const paxos::v1::Hello& hello,
                         PeerAdmission& admission) {
  const NodeId sender(hello.from());
  switch (
      admission.Admit({options.self, options.configuration_version(), options.identity_for(sender)},
                      {sender, hello.configuration_version(), IdentityOf(hello)})) {
    case PeerAdmission::Verdict::kAdmitted:
      return absl::OkStatus();
    case PeerAdmission::Verdict::kNotReady:
      return absl::UnavailableError("the peer is starting or stopping");
    case PeerAdmission::Verdict::kRemoved:
      // NotFound makes the sender shut down. A proxy or firewall cannot cause such a shutdown by
      // accident, because the sender treats any non-gRPC response as Unavailable.
      return absl::NotFoundError(
          absl::StrCat("node ", SenderName(hello), " has been removed from the cluster"));
    case PeerAdmission::Verdict::kUnknown:
      break;
  }
  return HelloRejectedError(options, "node ", SenderName(hello), " is not a known member");
}

}  // namespace synod::peers
