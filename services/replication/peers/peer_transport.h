// Connects this node to the other members. Each pair of members shares one connection, and either
// side can open it. The connection carries all of their traffic, including Paxos messages, lease
// keep-alives, membership changes, store hashes and snapshots (synod/paxos/v1/peer.proto).
//
// Paxos messages are dropped while a peer is unreachable or its queue is full. If a connection is
// lost, the transport redials at once and then with jittered backoff. See peer_calls.h for
// typed wrappers around Call().
//
// Thread safety: all methods are thread-safe, but SetPeers() must not run concurrently with itself.
// Unless noted otherwise, callbacks run on the transport's event loop and must not block.
#ifndef SYNOD_SERVICES_REPLICATION_PEERS_PEER_TRANSPORT_H_
#define SYNOD_SERVICES_REPLICATION_PEERS_PEER_TRANSPORT_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "common/net/dialer.h"
#include "common/net/event_loop.h"
#include "common/tls/tls_context.h"
#include "services/paxos/message.h"
#include "services/replication/group/pipeline/snapshot_source.h"
#include "services/replication/group/requests/timeline.h"
#include "services/replication/interface/lease_query.h"
#include "services/replication/interface/member_change.h"
#include "services/replication/interface/peer_info.h"
#include "services/replication/interface/value_copy.h"
#include "services/store/kv/model/log_digest.h"
#include "services/store/kv/state_machine.h"
#include "synod/cluster/v1/cluster.pb.h"
#include "synod/store/v1/store.pb.h"

namespace synod::paxos::v1 {
class Request;
class Response;
}  // namespace synod::paxos::v1

namespace synod::peers {

// Maximum number of lease queries in one request.
inline constexpr size_t kMaxLeaseQueries = 16'384;

struct PeerTransportOptions {
  ClusterId cluster;
  NodeId self;
  // Listen addresses of the peer server, in the format of HttpServerOptions::listen.
  std::vector<std::string> listen;
  size_t max_queue_bytes = 64 << 20;  // Per peer. New messages are dropped above this limit.

  // TLS context for the listeners. Required for https and unixs URLs.
  std::shared_ptr<TlsContext> server_tls;
  // TLS context for dialing https URLs. If it is null, dialing an https URL fails. Connections to
  // http URLs always use plaintext.
  std::shared_ptr<TlsContext> client_tls;

  Logger* logger = nullptr;  // Logs why connections are rejected. Must outlive the transport.

  NameLookup::Resolver resolver = NameLookup::SystemResolver;

  cluster::PeerMetadata metadata;  // Sent in the hello message (see hello.h).

  // Returns the version of the newest cluster configuration (membership) that includes this node.
  // The version is sent to peers in the hello.
  std::function<uint64_t()> configuration_version;

  // Returns this node's cluster version. Peers that do not support it are rejected.
  std::function<kv::ClusterVersion()> cluster_version = [] { return kv::kInitialClusterVersion; };

  // Returns the value of ProbeResponse.stall_ms.
  std::function<absl::Duration()> state_stall = absl::ZeroDuration;
  std::function<bool()> is_damaged = [] { return false; };       // See ProbeResponse.
  std::function<bool()> can_serve = [] { return false; };        // See ProbeResponse.
  std::function<bool()> has_dropped_out = [] { return false; };  // See ProbeResponse.
  std::function<std::vector<NodeId>()> diverged_members = [] {   // See ProbeResponse.
    return std::vector<NodeId>();
  };
  // Returns the applied slot and its digest, also for probes.
  std::function<std::pair<Slot, kv::LogDigest>()> log_digest = [] {
    return std::pair<Slot, kv::LogDigest>();
  };

  // Returns the highest slot that this node knows to be chosen, for the responses to probes.
  std::function<Slot()> chosen_slot = [] { return Slot(); };
  // Returns the total size of the values chosen since startup, also for probes.
  std::function<uint64_t()> chosen_bytes = [] { return uint64_t{0}; };
  // Returns the cluster's time in Unix microseconds, or 0 if it is unknown, also for probes.
  std::function<int64_t()> cluster_time_us = [] { return int64_t{0}; };

  // Returns the identity to include in the hello message for `peer`.
  std::function<cluster::PeerIdentity(NodeId peer)> identity_for = [](NodeId) {
    return cluster::PeerIdentity();
  };

  // Returns false if the identity in a peer's hello belongs to another cluster. The hello is then
  // rejected before the sender's membership is checked.
  std::function<bool(NodeId peer, const cluster::PeerIdentity&)> accept_identity =
      [](NodeId, const cluster::PeerIdentity&) { return true; };
  // Called before a hello is rejected for its cluster ID or its receiver.
  std::function<void(ClusterId, NodeId from, NodeId to, const cluster::PeerIdentity&)>
      on_foreign_hello = [](auto&&...) {};

  // Called with the metadata that a peer advertised when it connected.
  std::function<void(NodeId peer, cluster::PeerMetadata metadata)> on_peer_metadata;

  // Called when a connection to a peer opens, ends or cannot be established. The status is OK if
  // the connection has opened. It is NotFound if the peer says that this node has been removed from
  // the cluster. A failure is reported again only if its reason changes.
  std::function<void(NodeId peer, const absl::Status&)> on_link_changed;

  // Called when the connection to a peer has ended and the next attempt to dial the peer has
  // failed. This usually means that the peer's process has died. Called at most once per lost
  // connection, regardless of which side had dialed it.
  std::function<void(NodeId peer)> on_peer_down = [](NodeId) {};

  // Handles a request from a joining node by looking up the member that has these peer URLs.
  // Returns NotFound if there is none.
  std::function<absl::StatusOr<cluster::JoinResult>(const std::vector<std::string>& peer_urls)>
      join;

  // Describes this node and its cluster to a node that has these peer URLs and no data.
  std::function<absl::StatusOr<cluster::DiscoveryResult>(const std::vector<std::string>& peer_urls)>
      discover = [](const auto&) { return absl::UnimplementedError("discovery is not supported"); };

  // A request to join that carries another token is rejected before it reaches `auto_join`.
  std::string cluster_token = {};

  // Starts adding a node that has asked to join the cluster `uuid`. If the request is not allowed,
  // returns an error without calling `done`.
  std::function<absl::Status(cluster::JoinMember member, ClusterUuid uuid, absl::Duration timeout,
                             cluster::MemberChangeCallback done)>
      auto_join = [](auto&&...) { return absl::UnavailableError("this node is not a member"); };

  // Called first for each incoming hello, with the sender's name and cluster UUID. The hello is
  // rejected if the result is an error.
  std::function<absl::Status(const std::string& name, ClusterUuid uuid)> screen_hello =
      [](const std::string&, ClusterUuid) { return absl::OkStatus(); };

  // Opens a snapshot of the state at `min_slot` or later. If `id` is nonzero, opens the snapshot
  // with that ID, or returns NotFound if it no longer exists. Runs on a worker thread and may
  // block.
  std::function<absl::StatusOr<std::shared_ptr<const group::SnapshotSource>>(Slot min_slot,
                                                                             uint64_t id)>
      open_snapshot;

  // Returns the hash of the store at `revision` (see kv::HashStore), or OutOfRange if the
  // revision has been compacted. The requesting member has already applied that revision. Runs on a
  // worker thread and may block.
  std::function<absl::StatusOr<kv::HashResponse>(kv::Revision revision,
                                                 kv::IsCancelled is_cancelled)>
      hash_store;

  // Reads a value for a damaged peer. Runs on a worker thread and may block.
  std::function<absl::StatusOr<cluster::ValueCopy>(const kv::VersionId& id)> copy_value =
      [](const kv::VersionId&) { return absl::UnavailableError("this node has no store"); };

  // Starts a membership change. If this node is not the leader, returns false without calling
  // `done`.
  std::function<bool(cluster::MemberChange change, absl::Duration timeout,
                     cluster::MemberChangeCallback done)>
      change_members;

  // Executes the lease queries. If this node is not the leader, every result is kRetry.
  std::function<void(std::vector<cluster::LeaseQuery> queries, absl::Duration timeout,
                     cluster::LeaseResultsCallback done)>
      query_leases;

  // Returns the recent load of this node's clients. Runs on a worker thread.
  std::function<store::v1::LoadResponse(const store::v1::LoadRequest&)> report_load =
      [](const store::v1::LoadRequest&) { return store::v1::LoadResponse(); };

  // Returns this node's timing of a recent slot.
  std::function<std::optional<group::SlotTimes>(Slot)> slot_times = [](Slot) {
    return std::nullopt;
  };

  // Returns the last election that this node knows.
  std::function<cluster::v1::Election()> last_election = [] { return cluster::v1::Election(); };
};

// Totals for one peer. The byte counts cover Paxos messages, RPCs and snapshots.
struct PeerTraffic {
  uint64_t sent_bytes = 0;
  uint64_t received_bytes = 0;
  uint64_t dropped_messages = 0;  // Paxos messages that could not be sent.
};

class PeerTransport {
 public:
  // Receives incoming messages, in order for each sender. Must not block.
  using Receiver = std::function<void(std::vector<paxos::Message>)>;
  using ResponseCallback = std::function<void(absl::StatusOr<paxos::v1::Response>)>;

  // Starts the transport. If the port is in use, returns a FailedPrecondition error that includes
  // the address.
  static absl::StatusOr<std::unique_ptr<PeerTransport>> Start(PeerTransportOptions options,
                                                              Receiver receiver);

  // Closes all connections, fails the RPCs in progress, and waits for `open_snapshot` and
  // `hash_store` to return. No callback runs afterward. It remains safe to call the `done`
  // functions that were passed to `change_members`, `auto_join` and `query_leases`.
  virtual ~PeerTransport() = default;

  // Returns the event loop that sends and receives messages. It runs for the transport's lifetime.
  virtual EventLoop* loop() = 0;

  // Replaces the set of peers. `configuration_version` identifies the cluster configuration that
  // `peers` comes from. `peers` must not contain this node. A connection stays open even if the
  // peer's URLs change. A peer without URLs is not dialed but may connect, and so may a member of a
  // newer configuration (see peer_admission.h). This method blocks until the new set is in effect,
  // so it must not be called from a callback.
  virtual void SetPeers(cluster::PeerUrls peers, uint64_t configuration_version) = 0;

  // Sends the messages without blocking. Messages to unknown peers are dropped.
  virtual void Send(std::vector<paxos::Message> messages) = 0;

  // Sends `request` to `peer` and returns the ID of the call. Never blocks. Unless the call is
  // canceled, `done` runs exactly once. It receives the peer's response, the peer's error, or one
  // of these:
  //   FailedPrecondition  if there is no connection; the request was not sent;
  //   Unavailable         if the connection ended; the peer may have executed the request.
  virtual uint64_t Call(NodeId peer, paxos::v1::Request request, ResponseCallback done) = 0;

  // Cancels a call and notifies the peer. `done` may still run if the response is already in
  // flight.
  virtual void CancelCall(NodeId peer, uint64_t id) = 0;

  // Returns the totals for each current peer.
  virtual std::map<NodeId, PeerTraffic> Traffic() = 0;

  virtual uint16_t port() const = 0;
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_REPLICATION_PEERS_PEER_TRANSPORT_H_
