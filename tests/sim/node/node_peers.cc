// Implements cluster::PeerClient on the simulated network. See node.h for the Node class.
#include <utility>

#include "services/store/kv/repair_reads.h"
#include "tests/sim/node/node.h"
#include "tests/sim/node/snapshot_stream.h"
#include "tests/sim/world/format.h"

namespace synod::sim {

std::vector<std::string> Node::ClientUrls() const {
  if (options_.shard.empty()) return {};
  return {ClientUrlOf(options_.shard, id())};
}

void Node::SetPeers(cluster::PeerUrls peers, uint64_t configuration_version) {
  VolatileState& state = *volatile_state_;
  recorded_uuid_ = state.membership->identity().uuid();
  state.admission.SetMembers(std::move(peers), configuration_version);
  for (const auto& peer : nodes_) {
    if (!IsLinkedTo(peer->id()) || state.admission.peers().contains(peer->id())) continue;
    OnPeerDisconnected(peer->id());
    if (peer->HasJoined()) peer->OnPeerDisconnected(id());
  }
  ScheduleDial(absl::ZeroDuration());
}

void Node::AnnounceStart() {
  volatile_state_->status_cache->SetPeerMetadata(id(), {"", ClientUrls()});
  for (const auto& peer : nodes_) {
    if (peer.get() != this && peer->HasJoined()) peer->OnPeerDisconnected(id());
  }
}

void Node::ScheduleDial(absl::Duration delay) {
  if (std::exchange(volatile_state_->is_dial_scheduled, true)) return;
  After(delay, [this] { DialPeers(); });
}

// A peer that is down is dialed again once it calls AnnounceStart().
void Node::DialPeers() {
  volatile_state_->is_dial_scheduled = false;
  for (const auto& [peer_id, urls] : volatile_state_->admission.peers()) {
    Node& peer = NodeOf(peer_id);
    if (urls.empty() || IsLinkedTo(peer_id) || !peer.HasJoined()) continue;
    if (!peer.paused() && network_.TryRoundTrip(id(), peer_id, election_timeout(), dial_random_))
      ShakeHands(peer);
    if (!running()) return;
    if (!IsLinkedTo(peer_id)) ScheduleDial(options_.tick_interval / 2);
  }
}

peers::PeerAdmission::Party Node::HelloFor(NodeId peer) const {
  const cluster::MembershipTracker& membership = *volatile_state_->membership;
  return {id(), membership.members().version(), membership.identity().IdentityFor(peer)};
}

// Runs the checks of a real handshake in the same order. A simulated connection then stays up until
// one of the two nodes restarts or no longer admits the other. Apart from MaybeReportPeerDown(),
// the only sign that a peer is unreachable is therefore that it stops responding.
void Node::ShakeHands(Node& callee) {
  using Admission = peers::PeerAdmission::Verdict;
  cluster::MembershipTracker& membership = *volatile_state_->membership;
  VolatileState& remote = *callee.volatile_state_;
  peers::PeerAdmission::Party hello = HelloFor(callee.id());
  const peers::PeerAdmission::Party response = callee.HelloFor(id());
  if (!remote.membership->AcceptIdentity(id(), hello.identity)) return;
  if (IsInjected(Bug::kRejectNewerMembers)) hello.identity = {};
  const bool was_known = remote.admission.peers().contains(id());
  const Admission verdict = remote.admission.Admit(response, hello);
  if (verdict == Admission::kRemoved) {
    world_.coverage.Hit(CoveragePoint::kRemovalReportedByPeer);
    return membership.OnLinkChanged(callee.id(), absl::NotFoundError("removed"));
  }
  if (verdict != Admission::kAdmitted || !membership.AcceptIdentity(callee.id(), response.identity))
    return;
  if (!was_known) world_.coverage.Hit(CoveragePoint::kNewerMemberAdmitted);
  world_.Record(id(), "connect", {{"peer", callee.id().value()}});
  OnPeerConnected(callee.id());
  callee.OnPeerConnected(id());
}

void Node::OnPeerConnected(NodeId peer) {
  volatile_state_->linked_peers.insert(peer);
  volatile_state_->membership->OnLinkChanged(peer, absl::OkStatus());
  volatile_state_->status_cache->SetPeerMetadata(peer,
                                                 {Concat("n", peer), NodeOf(peer).ClientUrls()});
}

void Node::OnPeerDisconnected(NodeId peer) {
  if (volatile_state_->linked_peers.erase(peer) > 0)
    volatile_state_->membership->OnLinkChanged(peer, absl::UnavailableError("connection lost"));
  ScheduleDial(absl::ZeroDuration());
}

void Node::CloseConnections() {
  for (const auto& peer : nodes_) {
    if (peer.get() != this) peer->MaybeReportPeerDown(id());
  }
}

void Node::MaybeReportPeerDown(NodeId peer) {
  if (!HasJoined() || !peer_down_random_.Chance(options_.peer_down_probability)) return;
  After(DrawDuration(peer_down_random_, options_.tick_interval), [this, peer] {
    world_.Record(id(), "peer-down", {{"peer", peer.value()}});
    if (Status()->leader == peer) world_.coverage.Hit(CoveragePoint::kLeaderReportedDown);
    replica_group().OnPeerDown(peer);
  });
}

void Node::Receive(paxos::Message message) {
  if (!IsLinkedTo(message.from)) return;
  std::vector<paxos::Message> messages;
  messages.push_back(std::move(message));
  replica_group().Receive(std::move(messages));
}

void Node::Send(std::vector<paxos::Message> messages) {
  for (paxos::Message& message : messages) {
    if (options_.bug != Bug::kNone) message = InjectMessageBugs(std::move(message));
    observer_.OnSend(message, process_.boot_id());
    coverage_tracker_.OnSend(message);
    if (IsLinkedTo(message.to)) network_.Send(message);  // Peer RPCs use SendBulk() instead.
  }
}

template <class Result>
void Node::CallPeer(PeerCall<Result> call) {
  const auto pending_callback = std::make_shared<std::function<void(Result)>>(std::move(call.done));
  const auto finish = [pending_callback](Result result) {
    if (*pending_callback) std::exchange(*pending_callback, nullptr)(std::move(result));
  };
  After(call.timeout, [finish, result = call.timeout_result] { finish(result); });

  if (!IsLinkedTo(call.callee)) return;
  Node& callee = NodeOf(call.callee);
  const auto respond = [this, &callee, caller_boot_id = boot_id(), finish](Result result) {
    network_.SendBulk(callee.id(), id(), [this, caller_boot_id, finish, result] {
      if (boot_id() != caller_boot_id) return;
      After(absl::ZeroDuration(), [finish, result] { finish(result); });
    });
  };
  network_.SendBulk(id(), callee.id(), [&callee, handler = std::move(call.handler), respond] {
    // A paused callee handles the request when it resumes.
    callee.After(absl::ZeroDuration(), [&callee, handler, respond] {
      if (callee.HasJoined()) handler(*callee.volatile_state_->member, respond);
    });
  });
}

void Node::ForwardMemberChange(NodeId leader, cluster::MemberChange change, MonotonicTime deadline,
                               cluster::ForwardedChangeCallback done) {
  world_.coverage.Hit(CoveragePoint::kChangeForwarded);
  const absl::Duration timeout = deadline - clock_.Monotonic();
  if (timeout <= absl::ZeroDuration())
    return done(absl::FailedPreconditionError("deadline exceeded"));
  const auto handler = [change, timeout](cluster::LocalMember& member,
                                         const cluster::ForwardedChangeCallback& respond) {
    if (!member.HandleForwardedChange(change, timeout, respond)) {
      respond(absl::FailedPreconditionError("this node is not the leader"));
    }
  };
  CallPeer<absl::StatusOr<cluster::MemberOutcome>>(
      {leader, handler, std::move(done), timeout, absl::DeadlineExceededError("no response")});
}

void Node::ForwardLeaseQuery(NodeId leader, const cluster::LeaseQuery& query,
                             cluster::LeaseResultCallback done) {
  world_.coverage.Hit(CoveragePoint::kLeaseQueryForwarded);
  const auto handler = [this, query](cluster::LocalMember& member,
                                     const cluster::LeaseResultCallback& respond) {
    member.HandleForwardedQueries(
        {query}, election_timeout(),
        [this, query, respond](std::vector<cluster::LeaseResult> results) {
          respond(RecordRenewal(query, results.front()));
        });
  };
  CallPeer<cluster::LeaseResult>({leader, handler, std::move(done), election_timeout(), {}});
}

void Node::FetchHash(cluster::HashQuery query, cluster::HashCallback done) {
  After(options_.hash_latency, [this, query = std::move(query), done = std::move(done)] {
    if (query.member != id() && !IsLinkedTo(query.member))
      return done(absl::FailedPreconditionError("there is no connection to the member"));
    done(NodeOf(query.member).HashStore(query.revision));
  });
}

absl::StatusOr<kv::HashResponse> Node::HashStore(kv::Revision revision) const {
  if (!HasJoined()) return absl::UnavailableError("member is down");
  const auto hash =
      kv::HashStore(*volatile_state_->member->View(), revision, {[] { return false; }});
  if (kv::IsStorageError(hash.error_or(kv::Error::kNone)))
    return kv::ToReadStatus(hash.error_or(kv::Error::kNone));
  if (hash.error_or(kv::Error::kNone) != kv::Error::kNone)
    return absl::OutOfRangeError("revision is not available");
  world_.coverage.Hit(CoveragePoint::kStoreHashed);
  return hash.value_or({});
}

std::unique_ptr<cluster::SnapshotStream> Node::OpenSnapshot(NodeId sender,
                                                            const cluster::SnapshotRequest& request,
                                                            std::function<void()> on_ready) {
  const bool is_first_stream = volatile_state_->install.num_streams_opened++ == 0;
  if (request.start_position.file > 0) {
    world_.coverage.Hit(is_first_stream ? CoveragePoint::kDownloadResumedByNewFetch
                                        : CoveragePoint::kDownloadResumed);
  }
  // The download is about to overwrite the incoming directory. The in-memory engine stores its data
  // outside that directory, so the old data has to be removed separately.
  storage_.engine_disk().Remove(volatile_state_->storage.directories->incoming_dir());

  Node& peer = NodeOf(sender);
  return StartSnapshotTransfer(
      {world_, network_, options_.snapshot, peer.snapshot_random_, sender, peer.process_, id(),
       process_,
       [this, &peer] {
         return peer.IsLinkedTo(id()) ? peer.volatile_state_->snapshots.get() : nullptr;
       },
       [&peer] { peer.RunSnapshotHook(SnapshotStage::kSent); }},
      request, std::move(on_ready));
}

}  // namespace synod::sim
