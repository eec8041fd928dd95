// Connects this node to the other members. Each pair of members shares one connection, which either
// of them may have dialed, and which carries everything between them: Paxos messages, keep-alives,
// membership changes, hashes and snapshots (synod/paxos/v1/peer.proto).
//
// Paxos messages are dropped while a peer is unreachable or its queue is full. A lost connection is
// dialed again indefinitely, with jittered backoff. peer_calls.h has the typed calls to a peer.
//
// Thread-safety: all methods may be called from any thread, SetPeers from one at a time. Unless
// noted otherwise, callbacks run on the transport's event loop and must not block.
#ifndef SYNOD_SERVICES_PEERS_PEER_TRANSPORT_H_
#define SYNOD_SERVICES_PEERS_PEER_TRANSPORT_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "common/net/event_loop.h"
#include "common/net/name_lookup.h"
#include "common/net/url.h"
#include "common/tls/tls_context.h"
#include "services/group/leader/lease_query.h"
#include "services/group/requests/member_change.h"
#include "services/group/snapshot/snapshot_source.h"
#include "services/kv/state_machine.h"
#include "services/paxos/message.h"
#include "services/peers/peer_identity.h"

namespace synod::paxos::v1 {
class Request;
class Response;
}  // namespace synod::paxos::v1

namespace synod::peers {

// The peer URLs of each member; at least one per member.
using PeerUrls = std::map<NodeId, std::vector<Url>>;

// Limit on the lease questions in one request.
inline constexpr size_t kMaxLeaseQueries = 16'384;

// What a node says of itself when it connects.
struct PeerIntroduction {
  std::string name;
  std::vector<std::string> client_urls;  // where it serves clients
};

// Tells a joining node which member it is.
struct JoinResult {
  ClusterId cluster;
  NodeId member;
  uint64_t configuration_version = 0;
  std::vector<group::Member> members;  // all of them
  ClusterUuid cluster_uuid = {};
};

struct PeerTransportOptions {
  ClusterId cluster;
  NodeId self;
  std::string listen;  // host:port of this node's peer server; port 0 picks a free one
  size_t max_queue_bytes = 64 << 20;  // per peer; beyond it new messages are dropped

  // For the listener. Null: it accepts plaintext.
  std::shared_ptr<TlsContext> server_tls;
  // For dialing https URLs, which fails when this is null. http URLs are dialed in plaintext.
  std::shared_ptr<TlsContext> client_tls;

  Logger* log = nullptr;  // Receives the reasons for rejected connections. Outlives the transport.

  NameLookup::Resolver resolver = NameLookup::SystemResolver;

  // Told to the peers.
  PeerIntroduction introduction;

  // Of the newest configuration that has this node as a member. Told to the peers.
  std::function<uint64_t()> configuration_version;

  // Returns the identity to send in a hello to `peer`.
  std::function<PeerIdentity(NodeId peer)> identity_for = [](NodeId) { return PeerIdentity(); };

  // Returns false if the identity in a peer's hello is that of another cluster. The hello is then
  // rejected before its sender is looked up among the members.
  std::function<bool(NodeId peer, const PeerIdentity&)> accept_identity =
      [](NodeId, const PeerIdentity&) { return true; };

  // What a peer said of itself when it connected.
  std::function<void(NodeId peer, PeerIntroduction introduction)> peer_introduced;

  // A connection to a peer has opened (OK), has ended, or could not be established. NotFound means
  // that the peer reports this node as removed from the cluster. A failure is reported again only
  // when its reason changes.
  std::function<void(NodeId peer, const absl::Status&)> link_changed;

  // The member with these peer URLs. NotFound when there is none.
  std::function<absl::StatusOr<JoinResult>(const std::vector<std::string>& peer_urls)> join;

  // A snapshot of the state as of this slot or a later one; with an id, exactly that one, NotFound
  // when it is gone. May block: it is called on a thread for such work.
  std::function<absl::StatusOr<std::shared_ptr<const group::SnapshotSource>>(Slot at_least,
                                                                             uint64_t id)>
      open_snapshot;

  // The hash of the store as of a revision that another member has applied; as kv::ReadView::Hash.
  // OutOfRange when it has been compacted. May block: it is called on a thread for such work.
  std::function<absl::StatusOr<kv::HashResponse>(kv::Revision revision,
                                                 kv::IsCancelled is_cancelled)>
      hash_store;

  // Changes the members if this node leads; false, with `done` unused, when it does not.
  std::function<bool(group::MemberChange change, absl::Duration timeout, group::MembersDone done)>
      change_members;

  // Answers each question if this node leads, and asks to ask again when it does not.
  std::function<void(std::vector<group::LeaseQuery> queries, absl::Duration timeout,
                     group::LeaseResultsDone done)>
      query_leases;
};

class PeerTransport {
 public:
  // Messages that arrived, in order per sender; must not block.
  using Receiver = std::function<void(std::vector<paxos::Message>)>;
  using ResponseCallback = std::function<void(absl::StatusOr<paxos::v1::Response>)>;

  // FailedPrecondition, with the address, when the port is in use.
  static absl::StatusOr<std::unique_ptr<PeerTransport>> Start(PeerTransportOptions options,
                                                              Receiver receiver);

  // Closes all connections, which fails the calls in progress, and waits for `open_snapshot` and
  // `hash_store` to return. No callback runs afterwards. The `done` functions that were passed to
  // callbacks may still be called.
  virtual ~PeerTransport() = default;

  // Where messages arrive and leave; runs as long as the transport exists.
  virtual EventLoop* loop() = 0;

  // Replaces the set of peers with that of the configuration with this version. `peers` must not
  // contain this node. An open connection survives a change of its peer's URLs. Blocks until the
  // change is in effect, so it must not be called from a callback.
  virtual void SetPeers(PeerUrls peers, uint64_t configuration_version) = 0;

  // Never blocks; a message to an unknown peer is dropped.
  virtual void Send(std::vector<paxos::Message> messages) = 0;

  // Sends `request` to `peer` and returns the ID of the call. Never blocks. `done` runs once unless
  // the call is cancelled, with the peer's response or error, or with
  //   FailedPrecondition  if there is no connection; the request was not sent;
  //   Unavailable         if the connection ended; the peer may have executed the request.
  virtual uint64_t Call(NodeId peer, paxos::v1::Request request, ResponseCallback done) = 0;

  // Abandons a call and tells the peer. `done` may still run if the response is already arriving.
  virtual void CancelCall(NodeId peer, uint64_t id) = 0;

  virtual uint16_t port() const = 0;
};

}  // namespace synod::peers

#endif  // SYNOD_SERVICES_PEERS_PEER_TRANSPORT_H_
