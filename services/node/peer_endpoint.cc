#include "services/node/peer_endpoint.h"

#include <algorithm>
#include <functional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "services/api/store/load_report.h"
#include "services/node/auto_tls.h"
#include "services/node/bootstrap.h"
#include "services/node/datadir/file_names.h"
#include "services/replication/cluster/maintenance/corruption_checker.h"
#include "services/replication/cluster/membership/identity.h"
#include "services/replication/interface/cluster_time.h"
#include "services/replication/peers/peer_calls.h"

namespace synod::node {
namespace {

absl::Status NotServingError() {
  return absl::UnavailableError("this node is starting or stopping");
}

// A replacement, a restore or a recovery gives a member another ID than its flags yield. If the
// member loses its data, it returns with the ID of its flags, so no handshake would tell it.
void CheckForeignHello(const NodeOptions& options, ClusterId own_cluster,
                       cluster::MembershipTracker* membership, ClusterId peer_cluster, NodeId from,
                       NodeId to, const cluster::PeerIdentity& remote) {
  // If two established clusters share several addresses, either may be the outdated one.
  if (options.initial_cluster.size() > 1 && membership->identity().uuid()) return;
  const auto is_restored_with = [&](const std::string& token) {
    return to ==
           cluster::DeriveMemberId(LocalPeerUrls(options), cluster::RestoredClusterToken(token));
  };
  if (peer_cluster == own_cluster || is_restored_with(options.initial_cluster_token) ||
      is_restored_with(remote.cluster_uuid.ToString()))
    membership->CheckIdentity(to, from, remote);
}

// Sets the transport callbacks that do not need the LocalMember. These callbacks can run before the
// member has started.
void SetHandshakeHandlers(peers::PeerTransportOptions& transport, const PeerEndpoint::Deps& deps) {
  using cluster::MembershipTracker;
  MembershipTracker* const membership = deps.membership;
  transport.configuration_version = [membership] { return membership->members().version(); };
  transport.chosen_slot = [deps] {
    return deps.status_cache->Read(deps.clock->Monotonic()).chosen;
  };
  transport.cluster_time_us = [clock = deps.cluster_clock] {
    const absl::Time now = clock->Wall();
    return now == cluster::kUnknownTime ? 0 : absl::ToUnixMicros(now);
  };
  transport.last_election = [elections = deps.elections] { return elections->Report().last(); };
  transport.identity_for = [membership](NodeId peer) {
    return membership->identity().IdentityFor(peer);
  };
  transport.accept_identity = std::bind_front(&MembershipTracker::AcceptIdentity, membership);
  transport.on_peer_metadata = std::bind_front(&MembershipTracker::OnPeerMetadata, membership);
  transport.on_link_changed = std::bind_front(&MembershipTracker::OnLinkChanged, membership);
  transport.join = std::bind_front(&MembershipTracker::HandleJoin, membership);
  transport.discover = std::bind_front(&MembershipTracker::HandleDiscover, membership);
}

}  // namespace

absl::StatusOr<std::shared_ptr<TlsContext>> LoadPeerClientTls(const NodeOptions& options,
                                                              Logger* logger, const Clock* clock) {
  if (!options.may_dial_tls) return nullptr;
  ASSIGN_OR_RETURN(auto context, TlsContext::Load(TlsContext::Side::kClient,
                                                  options.peer_client_tls, clock, logger));
  return options.verify_peers ? context : WithoutServerVerification(context);
}

absl::StatusOr<peers::PeerTransportOptions> PeerListenerOptions(const NodeOptions& options,
                                                                Logger* logger, const Clock* clock,
                                                                PeerUrlSource peer_urls) {
  peers::PeerTransportOptions transport;
  transport.listen = UrlStrings(options.listen.peer);
  transport.logger = logger;
  transport.cluster_token = options.initial_cluster_token;
  if (AnyUsesTls(options.listen.peer)) {
    ASSIGN_OR_RETURN(auto tls,
                     TlsContext::Load(TlsContext::Side::kServer, options.peer_tls, clock, logger));
    transport.server_tls = AcceptOnlyMembers(std::move(tls), options, std::move(peer_urls), logger);
  } else if (!options.peer_tls.empty()) {
    logger->Warn("the peer port is not encrypted; the peer TLS files apply only to https peer URLs")
        .With("listen_peer_url", options.listen.peer.front().ToString());
  }
  return transport;
}

absl::StatusOr<std::unique_ptr<PeerEndpoint>> PeerEndpoint::Listen(const NodeOptions& options,
                                                                   const Deps& deps) {
  const cluster::NodeStatus status = deps.status_cache->Read(deps.clock->Monotonic());
  const auto peer_urls = [deps] {
    const cluster::NodeStatus current = deps.status_cache->Read(deps.clock->Monotonic());
    std::vector<std::string> urls;
    for (const cluster::Member& member : current.members)
      urls.insert(urls.end(), member.peer_urls.begin(), member.peer_urls.end());
    return urls;
  };
  ASSIGN_OR_RETURN(peers::PeerTransportOptions transport,
                   PeerListenerOptions(options, deps.logger, deps.clock, peer_urls));
  deps.on_tls_loaded(options.peer_tls, transport.server_tls);
  transport.cluster = status.cluster;
  transport.self = status.self;
  transport.client_tls = deps.client_tls;
  transport.metadata.name = options.name;
  transport.metadata.client_urls = UrlStrings(options.listen.advertised_client);
  deps.status_cache->SetPeerMetadata(status.self, transport.metadata);

  std::unique_ptr<PeerEndpoint> endpoint(new PeerEndpoint(options, status.cluster, deps.clock));
  SetHandshakeHandlers(transport, deps);
  transport.on_foreign_hello =
      std::bind_front(CheckForeignHello, options, status.cluster, deps.membership);
  endpoint->SetRequestHandlers(transport);
  transport.report_load = [sketch = endpoint->load_sketch_, clock = deps.clock](const auto& query) {
    api::LoadReport report(query);
    report.Add(*sketch, clock->Monotonic());
    return std::move(report).Finish();
  };
  const peers::TransportClient::Options client_options{status.self, options.election_timeout,
                                                       transport.hash_store};
  const auto receive = [self = endpoint.get()](std::vector<paxos::Message> messages) {
    cluster::LocalMember* const member = self->member_.load();
    if (member != nullptr) member->Receive(std::move(messages));
  };
  ASSIGN_OR_RETURN(endpoint->transport_,
                   peers::PeerTransport::Start(std::move(transport), receive));
  endpoint->client_ = std::make_unique<peers::TransportClient>(
      client_options, endpoint->transport_.get(), deps.clock);
  return endpoint;
}

PeerEndpoint::PeerEndpoint(const NodeOptions& options, ClusterId cluster_id, const Clock* clock)
    : allow_auto_join_(options.auto_join.allow_others),
      election_timeout_(options.election_timeout),
      load_sketch_(std::make_shared<api::LoadSketch>(RandomNumber())),
      snapshots_(
          {options.data_dir + "/" + datadir::kSnapshotsDir, cluster_id}, storage::Env::Posix(),
          [this](const std::string& dir) -> absl::StatusOr<Slot> {
            cluster::LocalMember* const member = member_.load();
            if (member == nullptr) return NotServingError();
            return member->group().applier().Checkpoint(dir);
          },
          clock) {}

void PeerEndpoint::SetRequestHandlers(peers::PeerTransportOptions& transport) {
  transport.on_peer_down = [this](NodeId peer) {
    cluster::LocalMember* const member = member_.load();
    if (member != nullptr) member->group().OnPeerDown(peer);
  };
  transport.state_stall = [this] {
    cluster::LocalMember* const member = member_.load();
    return member == nullptr ? absl::ZeroDuration() : member->StateStall();
  };
  transport.is_damaged = [this] {
    cluster::LocalMember* const member = member_.load();
    return member != nullptr && member->damage().is_impaired();
  };
  transport.can_serve = std::bind_front(&PeerEndpoint::CanServe, this);
  transport.has_dropped_out = [this] {
    cluster::LocalMember* const member = member_.load();
    return member != nullptr && member->Status().drop_out_cause.has_value();
  };
  // A member that wants to stop counts those that it can discover toward the quorum.
  transport.discover = [discover = transport.discover, has_dropped_out = transport.has_dropped_out](
                           const std::vector<std::string>& peer_urls) {
    return has_dropped_out() ? absl::UnavailableError("the member has dropped out")
                             : discover(peer_urls);
  };
  transport.diverged_members = [this] {
    const absl::MutexLock lock(&mutex_);
    return diverged_members_;
  };
  transport.log_digest = [this]() -> std::pair<Slot, kv::LogDigest> {
    cluster::LocalMember* const member = member_.load();
    if (member == nullptr) return {};
    return member->group().deps().state->Get()->machine->applied_log();
  };
  transport.chosen_bytes = [this] {
    cluster::LocalMember* const member = member_.load();
    return member == nullptr ? uint64_t{0} : member->group().chosen_bytes();
  };
  transport.cluster_version = [this] {
    cluster::LocalMember* const member = member_.load();
    return member == nullptr ? kv::kInitialClusterVersion : member->View()->cluster_version();
  };
  transport.open_snapshot = [this](Slot min_slot, uint64_t id) {
    // Do not reuse a snapshot that the log no longer continues.
    if (cluster::LocalMember* const member = member_.load()) {
      min_slot = std::max(min_slot, member->group().log_retention().truncated_through());
    }
    return snapshots_.Open(min_slot, id);
  };
  transport.hash_store = std::bind_front(&PeerEndpoint::HashStore, this);
  transport.copy_value = [this](const kv::VersionId& id) -> absl::StatusOr<cluster::ValueCopy> {
    cluster::LocalMember* const member = member_.load();
    if (member == nullptr) return NotServingError();
    return member->CopyValue(id);
  };
  transport.change_members = [this](cluster::MemberChange change, absl::Duration timeout,
                                    cluster::MemberChangeCallback done) {
    cluster::LocalMember* const member = member_.load();
    return member != nullptr &&
           member->HandleForwardedChange(std::move(change), timeout, std::move(done));
  };
  transport.slot_times = [this](Slot slot) {
    cluster::LocalMember* const member = member_.load();
    return member == nullptr ? std::nullopt : member->timeline().FindSlot(slot);
  };
  transport.auto_join = std::bind_front(&PeerEndpoint::AutoJoin, this);
  transport.query_leases = [this](std::vector<cluster::LeaseQuery> queries, absl::Duration timeout,
                                  cluster::LeaseResultsCallback done) {
    cluster::LocalMember* const member = member_.load();
    if (member == nullptr) return done(std::vector<cluster::LeaseResult>(queries.size()));
    member->HandleForwardedQueries(std::move(queries), timeout, std::move(done));
  };
}

bool PeerEndpoint::CanServe() const {
  const cluster::LocalMember* const member = member_.load();
  if (member == nullptr || !has_spare_resources_) return false;
  // As for its own health check, the member may be between two leaders.
  const absl::Duration timeout = 3 * election_timeout_;
  const cluster::NodeStatus status = member->Status();
  return status.quorum_contact_age <= timeout && status.stall_duration <= timeout &&
         !status.damage.is_state_damaged;
}

absl::Status PeerEndpoint::AutoJoin(cluster::JoinMember joiner, ClusterUuid uuid,
                                    absl::Duration timeout, cluster::MemberChangeCallback done) {
  if (!allow_auto_join_) {
    return absl::PermissionDeniedError(
        "the member does not accept automatic joins; restart it with --allow-auto-join");
  }
  cluster::LocalMember* const member = member_.load();
  if (member == nullptr) return NotServingError();
  if (member->Status().cluster_uuid != uuid) {
    return absl::FailedPreconditionError("the member belongs to another cluster");
  }
  member->ChangeMembers(std::move(joiner), member->Now() + timeout, std::move(done));
  return absl::OkStatus();
}

absl::StatusOr<kv::HashResponse> PeerEndpoint::HashStore(kv::Revision revision,
                                                         kv::IsCancelled is_cancelled) {
  cluster::LocalMember* const member = member_.load();
  if (member == nullptr) return NotServingError();
  const auto should_stop = [&] { return canceled_.load() || is_cancelled(); };
  return cluster::HashStore(*member, revision, should_stop);
}

absl::StatusOr<group::SlotTimes> PeerEndpoint::FetchSlotTimes(NodeId member, Slot slot,
                                                              absl::Duration timeout) {
  return peers::FetchSlotTimes({transport_.get(), member}, slot, timeout,
                               [this] { return canceled_.load(); });
}

absl::StatusOr<cluster::ValueCopy> PeerEndpoint::FetchValue(NodeId member, const kv::VersionId& id,
                                                            absl::Duration timeout) {
  return peers::FetchValue({transport_.get(), member}, id, timeout,
                           [this] { return canceled_.load(); });
}

void PeerEndpoint::SetDivergedMembers(std::vector<NodeId> members) {
  const absl::MutexLock lock(&mutex_);
  diverged_members_ = std::move(members);
}

void PeerEndpoint::CancelCalls() {
  canceled_.store(true);
  client_->CancelCalls();
}

void PeerEndpoint::StopServing() {
  member_.store(nullptr);
  snapshots_.Stop();
}

}  // namespace synod::node
