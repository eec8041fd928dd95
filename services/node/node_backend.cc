// Node's handlers for client and peer requests. Startup and shutdown are in node.cc.
#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/sync/await_result.h"
#include "common/sync/steady_wait.h"
#include "services/cluster/membership/membership_rules.h"
#include "services/kv/command/command.h"
#include "services/node/disk/cluster_files.h"
#include "services/node/node.h"
#include "services/peers/calls/peer_calls.h"

namespace synod::node {
namespace {

// Interval at which blocking waits check for shutdown.
constexpr absl::Duration kStopPollInterval = absl::Milliseconds(20);

// Timeout of the linearizable read before hashing. The read should be fast, because the requester
// has recently reached a quorum.
constexpr absl::Duration kLinearizableReadTimeout = absl::Seconds(10);

// Long enough to hash a 100 GB store. A broken connection fails the call within seconds.
constexpr absl::Duration kHashTimeout = absl::Hours(1);

}  // namespace

// --- clients -----------------------------------------------------------------------------------

void Node::Resign() {
  const auto done = std::make_shared<Event>();
  member_changes_->Resign(Now() + options_.election_timeout, [done] { done->Notify(); });
  done->WaitWithTimeout(options_.election_timeout);
}

void Node::RejectClients() {
  stopping_.store(true);
  snapshot_receiver_->Cancel();
  if (group_) group_->RejectCalls();
}

void Node::Propose(kv::Command command, absl::Duration deadline, group::ProposeCallback done) {
  kv_group().Propose(paxos::CommandKind::kRequest,
                     kv::EncodeCommand(command.request, command.header), deadline, std::move(done));
}

void Node::AwaitReadable(absl::Duration deadline, group::ReadCallback done) {
  kv_group().AwaitReadable(deadline, std::move(done));
}

void Node::QueryLease(const cluster::LeaseQuery& query, absl::Duration deadline,
                      cluster::LeaseOutcomeCallback done) {
  lease_router_->Query(query, deadline, std::move(done));
}

void Node::ChangeMembers(cluster::MemberChange change, absl::Duration deadline,
                         cluster::MemberChangeCallback done) {
  member_changes_->Change(std::move(change), deadline, /*forwarded=*/false, std::move(done));
}

void Node::MoveLeader(NodeId to, absl::Duration deadline, TransferCallback done) {
  member_changes_->MoveLeader(to, deadline, std::move(done));
}

std::shared_ptr<const kv::ReadView> Node::View() const {
  return data_dir_->state()->View();
}

kv::Error Node::CheckAdmission(const kv::Request& request, const kv::CommandHeader& header) const {
  return data_dir_->state()->Get()->machine->Precheck(request, header);
}

void Node::Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                      std::function<void(absl::Status)> done) {
  const bool posted = defragment_pool_->Post([this, cancel = std::move(cancel), done] {
    // History is dropped in whole files. Drop it before defragmenting so that obsolete files are
    // not rewritten, and again afterward to cover newly written files. This ensures that the space
    // freed by a recent compaction is reclaimed.
    absl::Status status = kv_group().applier().DropHistory();
    if (status.ok()) status = data_dir_->state()->Get()->engine->Defragment(cancel.get());
    if (status.ok()) status = kv_group().applier().DropHistory();
    done(status);
  });
  if (!posted) {
    done(absl::FailedPreconditionError("defragmentation is already in progress on this member"));
  }
}

cluster::NodeStatus Node::Status() const {
  cluster::NodeStatus status = status_cache_.Read(clock_->Monotonic());
  status.cluster_uuid = cluster_identity_.uuid();
  status.applied = kv_group().applier().applied();
  status.stall_duration = std::max(log_writer_.stalled_for(), kv_group().applier().stalled_for());
  status.load = load_meter_.Report(
      clock_->Monotonic(), {ProcessCpuTime(), static_cast<double>(metrics_.calls.finished_total()),
                            static_cast<double>(metrics_.calls.errors_total())});
  status.load.requests_in_flight = metrics_.calls.in_flight();
  return status;
}

cluster::DatabaseSize Node::Size() const {
  const std::shared_ptr<group::State> state = data_dir_->state()->Get();
  return {state->engine->SizeBytes(), state->engine->SizeInUseBytes()};
}

std::vector<prometheus::MetricFamily> Node::metrics() {
  if (group_) group_->UpdateMetrics();
  metrics_.log_bytes.Set(static_cast<double>(log_writer_.size_bytes()));
  metrics_.log_backlog_bytes.Set(static_cast<double>(log_writer_.backlog_bytes()));
  metrics_.database_bytes.Set(static_cast<double>(data_dir_->state()->Get()->engine->SizeBytes()));
  metrics_.cpu_seconds.Set(absl::ToDoubleSeconds(ProcessCpuTime()));
  metrics_.log_lines_dropped.Set(static_cast<double>(logger_->dropped_total()));
  return metrics_.registry.Collect();
}

// --- group -------------------------------------------------------------------------------------

void Node::Receive(std::vector<paxos::Message> messages) {
  if (started_.load()) kv_group().Receive(std::move(messages));
}

void Node::Send(std::vector<paxos::Message> messages) {
  transport_->Send(std::move(messages));
}

void Node::OnStatus(const paxos::ReplicaStatus& status, absl::Duration last_contact) {
  status_cache_.Publish(status, last_contact);
}

void Node::OnProgress(std::vector<paxos::MemberProgress> progress) {
  status_cache_.PublishProgress(std::move(progress));
}

void Node::OnResults(absl::Span<const kv::Result> results) {
  lessor_->OnApplied(results);
}

// Marks the state as corrupt after DataLoss, so that the next startup rebuilds it instead of
// failing on the same block.
void Node::OnStateFailure(const group::State& state, absl::string_view operation,
                          const absl::Status& error) {
  if (absl::IsDataLoss(error)) {
    if (auto mark_status = MarkCorrupt(state, error.message()); !mark_status.ok()) {
      logger_->Error("cannot mark the state as corrupt").With("error", mark_status.message());
    }
  }
  callbacks_.fatal(operation, error);
}

// --- members -----------------------------------------------------------------------------------

void Node::PublishMembers(const paxos::ConfigurationHistory& configurations) {
  if (auto status = cluster_identity_.Update(*configurations.latest().configuration);
      !status.ok()) {
    return callbacks_.fatal("applying a configuration", status);
  }
  status_cache_.SetMembers(cluster::VersionOf(configurations),
                           cluster::MembersOf(*configurations.latest().configuration));
}

void Node::OnConfigurationChanged(const paxos::ConfigurationHistory& configurations) {
  members_.Set(configurations);
  PublishMembers(configurations);
  // If the queue is full, a task that is already queued will pick up these configurations.
  connect_pool_->Post([this] { ConnectToMembers(); });
}

void Node::ConnectToMembers() {
  const paxos::ConfigurationHistory configurations = members_.Get();
  cluster::PeerUrls peers;
  if (!configurations.empty()) {
    peers = PeerUrlsOf(configurations);
  } else if (node_identity_.running_cluster) {
    peers = node_identity_.running_cluster->peers;
  }
  peers.erase(node_identity_.self);
  transport_->SetPeers(std::move(peers), cluster::VersionOf(configurations));
}

bool Node::AcceptIdentity(NodeId peer, const cluster::PeerIdentity& identity) {
  using Verdict = cluster::ClusterIdentity::Verdict;
  const Verdict verdict = cluster_identity_.Check(peer, identity);
  if (verdict == Verdict::kSameCluster) return true;
  if (verdict != Verdict::kOtherCluster && !identity_conflict_.exchange(true)) {
    verdict == Verdict::kWiped ? OnWiped() : StopDuplicateCluster(peer, identity.cluster_uuid);
  }
  return false;
}

void Node::StopDuplicateCluster(NodeId peer, ClusterUuid existing_uuid) {
  const std::string message = absl::StrCat(
      "this node started with an empty data directory to bootstrap a new cluster, but member ",
      HexId(peer), " of the existing cluster ", existing_uuid.ToString(),
      " still lists it as a member. To rejoin, run 'synodctl member remove ",
      HexId(node_identity_.self),
      "' and 'synodctl member add' there, empty the data directory, and start this node with "
      "--initial-cluster-state=existing");
  const absl::Status mark_status =
      MarkDuplicateCluster(storage::Env::Posix(), options_.data_dir, message);
  if (!mark_status.ok())
    logger_->Error("cannot write the duplicate-cluster marker")
        .With("error", mark_status.message());
  callbacks_.fatal("bootstrapping a cluster", absl::FailedPreconditionError(message));
}

void Node::OnLinkChanged(NodeId peer, const absl::Status& status) {
  status_cache_.SetLink(peer, status.ok(), clock_->Monotonic());
  if (status.ok()) {
    logger_->Info("peer connected").With("peer", HexId(peer));
    return;
  }
  logger_->Warn("peer unreachable").With("peer", HexId(peer)).With("error", status.message());
  if (absl::IsNotFound(status) && cluster_identity_.ShouldTrustRemovalReport())
    StopAfterRemoval(status.message());
}

void Node::OnRemoved() {
  StopAfterRemoval("applied the membership change that removes this member");
}

void Node::StopAfterRemoval(absl::string_view reason) {
  if (stopping_.load() || removed_.exchange(true)) return;
  logger_->Warn("member removed from cluster; shutting down").With("reason", reason);
  callbacks_.on_removed();
}

void Node::OnWiped() {
  callbacks_.fatal(
      "joining the cluster",
      absl::FailedPreconditionError(absl::StrCat(
          "the other members have recorded a different log for this member: --data-dir ",
          options_.data_dir,
          " was wiped or replaced, and its promises are lost. If it is still a member, "
          "remove it (synodctl member remove ",
          HexId(node_identity_.self),
          "), add it again (synodctl member add), and start it with an empty data directory and "
          "--initial-cluster-state=existing. If the cluster has never been available, empty the "
          "data "
          "directories of all members and restart them instead")));
}

absl::StatusOr<cluster::JoinResult> Node::HandleJoin(
    const std::vector<std::string>& peer_urls) const {
  const paxos::ConfigurationHistory configurations = members_.Get();
  if (configurations.empty())
    return absl::UnavailableError("this node has no membership information yet");
  const paxos::Configuration& latest = *configurations.latest().configuration;
  const NodeId member = FindByPeerUrls(latest, peer_urls);
  if (!member) return absl::NotFoundError("no member has these peer URLs");
  return cluster::JoinResult{node_identity_.cluster, member, cluster::VersionOf(configurations),
                             cluster::MembersOf(latest), cluster_identity_.uuid()};
}

bool Node::HandleForwardedChange(cluster::MemberChange change, absl::Duration timeout,
                                 cluster::MemberChangeCallback done) {
  if (!started_.load() || !status_cache_.Read(clock_->Monotonic()).is_leader) return false;
  member_changes_->Change(std::move(change), clock_->Monotonic() + timeout, /*forwarded=*/true,
                          std::move(done));
  return true;
}

// --- snapshots ---------------------------------------------------------------------------------

void Node::FetchSnapshot(const paxos::SnapshotFetch& fetch_request) {
  if (!snapshot_fetch_pool_->Post(
          [this, fetch_request] { kv_group().OnFetchDone(FetchAndInstall(fetch_request)); })) {
    kv_group().OnFetchDone({});
  }
}

group::FetchResult Node::FetchAndInstall(const paxos::SnapshotFetch& fetch_request) {
  // A snapshot that predates this node's membership would make the node conclude that it was
  // removed.
  const uint64_t join_version = node_identity_.join_version();
  const Slot min_slot =
      std::max(fetch_request.min_slot, Slot(join_version == 0 ? 0 : join_version - 1));
  const auto installed_slot =
      snapshot_receiver_->Fetch({transport_.get(), fetch_request.from}, min_slot);
  if (!installed_slot.ok()) {
    logger_->Warn("fetching a snapshot failed; will retry")
        .With("peer", HexId(fetch_request.from))
        .With("error", installed_slot.status().message());
    return {};
  }
  for (const std::string& warning : data_dir_->PruneCorruptStates()) logger_->Warn(warning);
  return {*installed_slot, members_.Get()};
}

absl::Status Node::TruncateLogDurably(Slot slot) {
  const auto done = std::make_shared<Event>();
  log_writer_.TruncateDurably(slot, [done] { done->Notify(); });
  while (!done->WaitWithTimeout(kStopPollInterval)) {
    if (stopping_.load()) return absl::CancelledError("the node is shutting down");
  }
  return absl::OkStatus();
}

// --- store hashes for the corruption check -----------------------------------------------------

// The linearizable read ensures that this member has applied every revision that any member had
// applied before the request.
absl::StatusOr<kv::HashResponse> Node::HashStore(kv::Revision revision,
                                                 kv::IsCancelled is_cancelled) {
  const auto read_failure = AwaitResult<group::Failure>(
      [&](auto done) { AwaitReadable(Now() + kLinearizableReadTimeout, done); });
  if (read_failure != group::Failure::kNone) {
    return absl::UnavailableError("linearizable read failed on this member");
  }
  const auto should_stop = [&] { return stopping_.load() || is_cancelled(); };
  const kv::ReadResult<kv::HashResponse> result = View()->Hash(revision, should_stop);
  switch (result.error) {
    case kv::Error::kNone:
      return result.response;
    case kv::Error::kCompacted:
    case kv::Error::kFutureRevision:
      return absl::OutOfRangeError(
          absl::StrCat("revision ", revision, " is compacted or not yet applied on this member"));
    case kv::Error::kCancelled:
      return absl::CancelledError("hash request cancelled");
    default:
      return absl::DataLossError("failed to read the local store");
  }
}

absl::StatusOr<kv::HashResponse> Node::FetchMemberHash(
    const cluster::CorruptionChecker::HashQuery& query) {
  const auto& [member, revision, round_cancelled] = query;
  const auto is_cancelled = [&] { return stopping_.load() || round_cancelled(); };
  if (member == node_identity_.self) return HashStore(revision, is_cancelled);
  return peers::FetchHash({transport_.get(), member}, revision, kHashTimeout, is_cancelled);
}

}  // namespace synod::node
