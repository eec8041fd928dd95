// A test node that runs a peer transport in the test process. The node records incoming messages
// and events.
#ifndef SYNOD_TESTS_UNIT_REPLICATION_PEERS_PEER_NODE_H_
#define SYNOD_TESTS_UNIT_REPLICATION_PEERS_PEER_NODE_H_

#include <atomic>
#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "common/base/steady_wait.h"
#include "services/replication/peers/peer_calls.h"
#include "services/replication/peers/peer_transport.h"

namespace synod::peers {

constexpr absl::Duration kPeerTestTimeout = absl::Seconds(20);
constexpr ClusterId kCluster(0xc1);

// A URL on which nothing is listening.
inline const Url kUnreachableUrl{"http", {"127.0.0.1", 1}};

paxos::Message Heartbeat(NodeId from, NodeId to, uint64_t round);
uint64_t RoundOf(const paxos::Message& heartbeat);
paxos::Message Accept(NodeId from, NodeId to, size_t bytes);

// Contents of the files in the default snapshot.
inline const std::vector<std::string> kSnapshotFiles = {"abcdef", "", "ghij"};

// A snapshot with a single 1 TiB file. Counts calls to Read().
class HugeSnapshot final : public group::SnapshotSource {
 public:
  std::string descriptor() const override { return "huge"; }
  uint32_t file_count() const override { return 1; }
  uint64_t FileBytes(uint32_t) const override { return uint64_t{1} << 40; }
  absl::StatusOr<std::string> Read(uint32_t, uint64_t) const override {
    ++read_count;
    return std::string(1 << 20, 's');
  }

  mutable std::atomic<int> read_count{0};
};

// The result of hashing a PeerNode's store at revision 10. Older revisions are reported as
// compacted. Hashing a newer revision blocks until the call is canceled.
inline const kv::HashResponse kStoreHash{.hash = 123, .compact_revision = 4, .revision = 10};

// A peer with fake call handlers. It accepts join requests for the peer URL http://known:1, serves
// the default snapshot and responds to hash requests. After BecomeLeader(), it also accepts
// requests to add members.
class PeerNode {
 public:
  // `configure` may change the options of the transport before it starts.
  explicit PeerNode(uint64_t id,
                    const std::function<void(PeerTransportOptions&)>& configure = nullptr);
  ~PeerNode();

  NodeId id() const { return id_; }
  PeerTransport& transport() { return *transport_; }
  std::string address() const { return absl::StrCat("127.0.0.1:", transport_->port()); }
  Url url() const { return {"http", {"127.0.0.1", transport_->port()}}; }
  Callee callee(const PeerNode& peer) { return {transport_.get(), peer.id()}; }

  // Blocks or unblocks the receive callback. Blocking simulates a slow peer; a production callback
  // must never block.
  void SetReceiveBlocked(bool blocked) {
    absl::MutexLock lock(&mutex_);
    receive_blocked_ = blocked;
  }

  bool AwaitLink(NodeId peer, absl::StatusCode code) {  // Waits until link_status() has `code`.
    absl::MutexLock lock(&mutex_);
    const auto is_satisfied = [&] {
      const auto found = link_reports_.find(peer);
      return found != link_reports_.end() && found->second.back().code() == code;
    };
    return mutex_.AwaitWithTimeout(absl::Condition(&is_satisfied), kPeerTestTimeout);
  }

  bool AwaitReceived(size_t count) {
    absl::MutexLock lock(&mutex_);
    const auto is_satisfied = [&] { return received_.size() >= count; };
    return mutex_.AwaitWithTimeout(absl::Condition(&is_satisfied), kPeerTestTimeout);
  }

  // These methods wait for the start or the cancellation of a hash call that blocks (see
  // kStoreHash).
  bool AwaitHashing() const { return hash_started_.WaitWithTimeout(kPeerTestTimeout); }
  bool AwaitHashCanceled() const { return hash_canceled_.WaitWithTimeout(kPeerTestTimeout); }

  void BecomeLeader() {
    absl::MutexLock lock(&mutex_);
    is_leader_ = true;
  }
  // Leaves subsequent membership change requests unanswered until TakeHeldChange() is called or the
  // node is destroyed.
  void HoldChanges() {
    absl::MutexLock lock(&mutex_);
    holds_changes_ = true;
  }
  // The lease queries received in one call. The test must call `done` with one result per query.
  struct LeaseCall {
    std::vector<cluster::LeaseQuery> queries;
    cluster::LeaseResultsCallback done;
  };
  LeaseCall TakeLeaseCall() {
    absl::MutexLock lock(&mutex_);
    const auto has_call = [this] { return !lease_calls_.empty(); };
    if (!mutex_.AwaitWithTimeout(absl::Condition(&has_call), kPeerTestTimeout)) return {};
    LeaseCall call = std::move(lease_calls_.front());
    lease_calls_.pop_front();
    return call;
  }
  absl::Duration change_timeout() {
    absl::MutexLock lock(&mutex_);
    return change_timeout_;
  }
  cluster::PeerMetadata metadata(NodeId peer) {
    absl::MutexLock lock(&mutex_);
    return peer_metadata_[peer];
  }
  // Waits until a membership change request is being held (see HoldChanges()) and returns its
  // callback. The test must run the callback.
  cluster::MemberChangeCallback TakeHeldChange() {
    absl::MutexLock lock(&mutex_);
    const auto has_held_change = [this] { return !held_changes_.empty(); };
    if (!mutex_.AwaitWithTimeout(absl::Condition(&has_held_change), kPeerTestTimeout))
      return nullptr;
    return std::exchange(held_changes_, {}).front();
  }
  absl::Status link_status(NodeId peer) { return link_reports(peer).back(); }
  std::vector<absl::Status> link_reports(NodeId peer) {
    absl::MutexLock lock(&mutex_);
    return link_reports_[peer];
  }
  std::vector<paxos::Message> received() {
    absl::MutexLock lock(&mutex_);
    return received_;
  }

 private:
  const NodeId id_;
  Event hash_started_;
  Event hash_canceled_;
  absl::Mutex mutex_;
  std::map<NodeId, std::vector<absl::Status>> link_reports_;  // Oldest first. OK means connected.
  std::vector<paxos::Message> received_;
  std::map<NodeId, cluster::PeerMetadata> peer_metadata_;
  bool receive_blocked_ = false;
  bool is_leader_ = false;
  bool holds_changes_ = false;
  std::vector<cluster::MemberChangeCallback> held_changes_;
  std::deque<LeaseCall> lease_calls_;
  absl::Duration change_timeout_;  // The timeout of the last membership change request.
  // Declared last so that it is destroyed first, because its callbacks use the other fields.
  std::unique_ptr<PeerTransport> transport_;
};

// Makes `a` and `b` dial each other.
void ConnectBothWays(PeerNode& a, PeerNode& b);

// Makes `dialer` connect to `acceptor`. The acceptor cannot dial back, because it is given an
// unreachable URL for the dialer. Returns whether both nodes report the link as up.
bool ConnectOneWay(PeerNode& dialer, PeerNode& acceptor);

}  // namespace synod::peers

#endif  // SYNOD_TESTS_UNIT_REPLICATION_PEERS_PEER_NODE_H_
