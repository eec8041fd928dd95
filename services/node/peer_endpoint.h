// The peer port of a node. It owns the transport, passes incoming messages and requests to the
// local member, and serves snapshots of the member's state.
//
// The transport starts before the member does, because the member's consensus core runs on the
// transport's event loop. Until Serve() is called, the endpoint accepts connections but drops
// messages and rejects requests.
//
// Thread safety: FetchSlotTimes(), FetchValue(), RemoveIdleSnapshots() and the accessors are
// thread-safe. The other methods must not be called concurrently.
#ifndef SYNOD_SERVICES_NODE_PEER_ENDPOINT_H_
#define SYNOD_SERVICES_NODE_PEER_ENDPOINT_H_

#include <atomic>
#include <memory>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "common/tls/certificates.h"
#include "common/tls/tls_context.h"
#include "services/api/telemetry/load_sketch.h"
#include "services/node/config/options.h"
#include "services/node/election_recorder.h"
#include "services/node/member_certificates.h"
#include "services/replication/cluster/local_member.h"
#include "services/replication/group/pipeline/snapshot_store.h"
#include "services/replication/peers/peer_transport.h"
#include "services/replication/peers/transport_client.h"

namespace synod::node {

// Loads the TLS context for outgoing peer connections. Returns null if this node never needs one.
absl::StatusOr<std::shared_ptr<TlsContext>> LoadPeerClientTls(const NodeOptions& options,
                                                              Logger* logger, const Clock* clock);

// Returns transport options that listen on --listen-peer-urls with the peer TLS settings. Fails if
// the TLS files cannot be loaded. `logger` and `clock` must outlive the transport. `peer_urls` is
// null if the node is not a member yet.
absl::StatusOr<peers::PeerTransportOptions> PeerListenerOptions(const NodeOptions& options,
                                                                Logger* logger, const Clock* clock,
                                                                PeerUrlSource peer_urls = nullptr);

class PeerEndpoint {
 public:
  // All pointers must outlive the endpoint.
  struct Deps {
    cluster::MembershipTracker* membership;
    cluster::StatusCache* status_cache;
    const ElectionRecorder* elections;
    std::shared_ptr<TlsContext> client_tls;  // Used to dial https URLs. May be null.
    TlsContextObserver on_tls_loaded;        // Receives the context of the listener.
    Logger* logger;
    const Clock* clock;
    const Clock* cluster_clock;
  };

  // Listens on --listen-peer-urls. Fails if the port is in use or the TLS files cannot be loaded.
  static absl::StatusOr<std::unique_ptr<PeerEndpoint>> Listen(const NodeOptions& options,
                                                              const Deps& deps);

  // Closes all connections and waits for in-progress requests to finish. The member must have
  // stopped.
  ~PeerEndpoint() = default;

  // Starts passing messages and requests to `member`, which must outlive the endpoint.
  void Serve(cluster::LocalMember* member) { member_.store(member); }

  // Cancels all requests for a hash of the key-value store and all forwarded membership changes
  // that are in progress. Paxos messages are still delivered.
  void CancelCalls();

  // Drops all further messages, rejects all further requests, and cancels any snapshot that is
  // being created.
  void StopServing();

  // See peers::FetchSlotTimes().
  absl::StatusOr<group::SlotTimes> FetchSlotTimes(NodeId member, Slot slot, absl::Duration timeout);

  // Deletes the snapshot kept for peers if it has not been used recently.
  void RemoveIdleSnapshots() { snapshots_.RemoveIdle(); }

  // Sets the members that the responses to probes report as diverged. Thread-safe.
  void SetDivergedMembers(std::vector<NodeId> members);

  // Sets whether the responses to probes may report that this member can serve. Thread-safe.
  void SetHasSpareResources(bool has_spare) { has_spare_resources_ = has_spare; }

  // Returns the sketch from which the endpoint reports load to its peers.
  const std::shared_ptr<api::LoadSketch>& load_sketch() const { return load_sketch_; }

  peers::PeerTransport* transport() { return transport_.get(); }
  cluster::PeerClient* client() { return client_.get(); }
  EventLoop* loop() { return transport_->loop(); }

  // See cluster::ValueFetcher.
  absl::StatusOr<cluster::ValueCopy> FetchValue(NodeId member, const kv::VersionId& id,
                                                absl::Duration timeout);

 private:
  PeerEndpoint(const NodeOptions& options, ClusterId cluster_id, const Clock* clock);

  // Sets the transport callbacks that pass requests to the member.
  void SetRequestHandlers(peers::PeerTransportOptions& transport);
  bool CanServe() const;  // See ProbeResponse.
  absl::Status AutoJoin(cluster::JoinMember joiner, ClusterUuid uuid, absl::Duration timeout,
                        cluster::MemberChangeCallback done);
  absl::StatusOr<kv::HashResponse> HashStore(kv::Revision revision, kv::IsCancelled is_cancelled);

  const bool allow_auto_join_;
  const absl::Duration election_timeout_;
  const std::shared_ptr<api::LoadSketch> load_sketch_;
  std::atomic<cluster::LocalMember*> member_{nullptr};  // Null unless the endpoint is serving.
  std::atomic<bool> canceled_{false};
  std::atomic<bool> has_spare_resources_{false};
  absl::Mutex mutex_;
  std::vector<NodeId> diverged_members_ ABSL_GUARDED_BY(mutex_);
  group::SnapshotStore snapshots_;
  std::unique_ptr<peers::PeerTransport> transport_;
  std::unique_ptr<peers::TransportClient> client_;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_PEER_ENDPOINT_H_
