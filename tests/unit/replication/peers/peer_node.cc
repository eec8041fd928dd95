#include "tests/unit/replication/peers/peer_node.h"

#include <gtest/gtest.h>

#include <utility>
#include <variant>

#include "absl/strings/str_cat.h"

namespace synod::peers {

using paxos::Message;

namespace {

// Serves kSnapshotFiles in chunks of at most three bytes.
class DefaultSnapshot final : public group::SnapshotSource {
 public:
  std::string descriptor() const override { return "three files"; }
  uint32_t file_count() const override { return static_cast<uint32_t>(kSnapshotFiles.size()); }
  uint64_t FileBytes(uint32_t file) const override { return kSnapshotFiles[file].size(); }
  absl::StatusOr<std::string> Read(uint32_t file, uint64_t offset) const override {
    return kSnapshotFiles[file].substr(offset, 3);
  }
};

}  // namespace

Message Heartbeat(NodeId from, NodeId to, uint64_t round) {
  return {from, to, paxos::Heartbeat{{1, from}, Slot(), round, Slot()}};
}

uint64_t RoundOf(const Message& heartbeat) {
  return std::get<paxos::Heartbeat>(heartbeat.body).read_round;
}

Message Accept(NodeId from, NodeId to, size_t bytes) {
  return {from, to,
          paxos::Accept{{1, from},
                        Slot(1),
                        paxos::Value::FromCommands({{{from, 1}, std::string(bytes, 'v')}}),
                        Slot()}};
}

PeerNode::PeerNode(uint64_t id, const std::function<void(PeerTransportOptions&)>& configure)
    : id_(id) {
  PeerTransportOptions options;
  options.cluster = kCluster;
  options.self = id_;
  options.listen = {"127.0.0.1:0"};
  options.metadata = {absl::StrCat("n", id), {absl::StrCat("http://n", id, ":2379")}};
  options.configuration_version = [] { return 1; };
  options.on_peer_metadata = [this](NodeId peer, cluster::PeerMetadata metadata) {
    absl::MutexLock lock(&mutex_);
    peer_metadata_[peer] = std::move(metadata);
  };
  options.join =
      [](const std::vector<std::string>& peer_urls) -> absl::StatusOr<cluster::JoinResult> {
    if (peer_urls == std::vector<std::string>{"http://known:1"}) {
      return cluster::JoinResult{
          kCluster, NodeId(77), 5, {{NodeId(8), "n8", {"http://a:1"}, {}, false}}};
    }
    return absl::NotFoundError("no such member");
  };
  options.open_snapshot =
      [](Slot min_slot,
         uint64_t snapshot_id) -> absl::StatusOr<std::shared_ptr<const group::SnapshotSource>> {
    if (snapshot_id != 0 && snapshot_id != 5) return absl::NotFoundError("no such snapshot");
    EXPECT_EQ(min_slot, Slot(3));
    return std::make_shared<const DefaultSnapshot>();
  };
  options.hash_store = [this](kv::Revision revision,
                              kv::IsCancelled is_canceled) -> absl::StatusOr<kv::HashResponse> {
    if (revision > kStoreHash.revision) {
      hash_started_.Notify();
      const Event never_notified;
      while (!is_canceled()) never_notified.WaitWithTimeout(absl::Milliseconds(1));
      hash_canceled_.Notify();
      return absl::CancelledError("cancelled");
    }
    if (revision < kStoreHash.revision) return absl::OutOfRangeError("compacted");
    return kStoreHash;
  };
  options.change_members = [this](cluster::MemberChange change, absl::Duration timeout,
                                  cluster::MemberChangeCallback done) {
    absl::MutexLock lock(&mutex_);
    if (!is_leader_) return false;
    change_timeout_ = timeout;
    if (holds_changes_) {
      held_changes_.push_back(std::move(done));
      return true;
    }
    cluster::MemberOutcome outcome;
    outcome.added_id = NodeId(9);
    outcome.members = {{NodeId(9), "n9", std::get<cluster::AddMember>(change).peer_urls, {}, true}};
    done(outcome);
    return true;
  };
  options.query_leases = [this](std::vector<cluster::LeaseQuery> queries, absl::Duration,
                                cluster::LeaseResultsCallback done) {
    absl::MutexLock lock(&mutex_);
    lease_calls_.push_back({std::move(queries), std::move(done)});
  };
  options.on_link_changed = [this](NodeId peer, const absl::Status& status) {
    absl::MutexLock lock(&mutex_);
    link_reports_[peer].push_back(status);
  };
  if (configure) configure(options);
  auto transport = PeerTransport::Start(options, [this](std::vector<Message> messages) {
    absl::MutexLock lock(&mutex_);
    const auto is_unblocked = [this] { return !receive_blocked_; };
    mutex_.Await(absl::Condition(&is_unblocked));
    for (Message& message : messages) received_.push_back(std::move(message));
  });
  EXPECT_TRUE(transport.ok()) << transport.status();
  transport_ = *std::move(transport);
}

PeerNode::~PeerNode() {
  SetReceiveBlocked(false);
  std::vector<cluster::MemberChangeCallback> held_callbacks;
  {
    absl::MutexLock lock(&mutex_);
    holds_changes_ = false;
    held_callbacks.swap(held_changes_);
  }
  for (const cluster::MemberChangeCallback& done : held_callbacks) done({});
}

void ConnectBothWays(PeerNode& a, PeerNode& b) {
  a.transport().SetPeers({{b.id(), {b.url()}}}, 1);
  b.transport().SetPeers({{a.id(), {a.url()}}}, 1);
}

bool ConnectOneWay(PeerNode& dialer, PeerNode& acceptor) {
  acceptor.transport().SetPeers({{dialer.id(), {kUnreachableUrl}}}, 1);
  dialer.transport().SetPeers({{acceptor.id(), {acceptor.url()}}}, 1);
  return dialer.AwaitLink(acceptor.id(), absl::StatusCode::kOk) &&
         acceptor.AwaitLink(dialer.id(), absl::StatusCode::kOk);
}

}  // namespace synod::peers
