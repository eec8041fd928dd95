// What a node does for its clients and for other members; its threads are in node.cc.
#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/await_result.h"
#include "common/steady_wait.h"
#include "services/kv/command.h"
#include "services/node/cluster_files.h"
#include "services/node/membership.h"
#include "services/node/node.h"
#include "services/peers/peer_calls.h"

namespace synod::node {
namespace {

// Between two looks at whether the node stops.
constexpr absl::Duration kStopCheck = absl::Milliseconds(20);

// The member that asks has reached a quorum a moment ago.
constexpr absl::Duration kReadableTimeout = absl::Seconds(10);

// A store of a hundred gigabytes; a connection that breaks ends a call within seconds.
constexpr absl::Duration kHashTimeout = absl::Hours(1);

}  // namespace

// --- clients -----------------------------------------------------------------------------------

void Node::Resign() {
  const auto done = std::make_shared<Event>();
  changes_->Resign(Now() + options_.election_timeout, [done] { done->Notify(); });
  done->WaitWithTimeout(options_.election_timeout);
}

void Node::RefuseClients() {
  stopping_.store(true);
  fetch_->Cancel();
  for (const auto& [id, group] : groups_) group->Refuse();
}

void Node::Propose(kv::Command command, absl::Duration deadline, group::ProposeDone done) {
  kv_group().Propose(paxos::CommandKind::kRequest,
                     kv::EncodeCommand(command.request, command.header), deadline, std::move(done));
}

void Node::AwaitReadable(absl::Duration deadline, group::ReadableDone done) {
  kv_group().AwaitReadable(deadline, std::move(done));
}

void Node::AskAboutLease(const group::LeaseQuestion& question, absl::Duration deadline,
                         group::LeaseDone done) {
  lease_calls_->Ask(question, deadline, std::move(done));
}

void Node::ChangeMembers(group::MemberChange change, absl::Duration deadline,
                         group::MembersDone done) {
  changes_->Change(std::move(change), deadline, /*handed_on=*/false, std::move(done));
}

void Node::MoveLeader(NodeId to, absl::Duration deadline, TransferDone done) {
  changes_->MoveLeader(to, deadline, std::move(done));
}

std::shared_ptr<const kv::ReadView> Node::View() const {
  return data_->state()->View();
}

kv::Error Node::Refuses(const kv::Request& request, const kv::CommandHeader& header) const {
  return data_->state()->Get()->machine->Refuses(request, header);
}

void Node::Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                      std::function<void(absl::Status)> done) {
  const bool posted = defragmenter_->Post([this, cancel = std::move(cancel), done] {
    // History goes by whole files: those that are old enough need not be rewritten, and those that
    // were just written are old enough afterwards. So a compaction just before counts.
    absl::Status status = kv_group().applier().DropHistory();
    if (status.ok()) status = data_->state()->Get()->engine->Defragment(cancel.get());
    if (status.ok()) status = kv_group().applier().DropHistory();
    done(status);
  });
  if (!posted) {
    done(absl::FailedPreconditionError("this member is being defragmented; wait for the end"));
  }
}

api::NodeStatus Node::Status() const {
  api::NodeStatus status = board_.Read(clock_->Monotonic());
  status.cluster_uuid = identity_.uuid();
  status.applied = kv_group().applier().applied();
  status.stalled_for = std::max(log_writer_.stalled_for(), kv_group().applier().stalled_for());
  status.load = load_.Report(
      clock_->Monotonic(), {ProcessCpuTime(), static_cast<double>(metrics_.calls.finished_total()),
                            static_cast<double>(metrics_.calls.errors_total())});
  status.load.requests_in_flight = metrics_.calls.in_flight();
  return status;
}

api::DatabaseSize Node::Size() const {
  const std::shared_ptr<group::State> state = data_->state()->Get();
  return {state->engine->SizeBytes(), state->engine->SizeInUseBytes()};
}

std::vector<prometheus::MetricFamily> Node::metrics() {
  for (const auto& [id, group] : groups_) group->UpdateMetrics();
  metrics_.log_bytes.Set(static_cast<double>(log_writer_.size_bytes()));
  metrics_.log_backlog_bytes.Set(static_cast<double>(log_writer_.backlog_bytes()));
  metrics_.database_bytes.Set(static_cast<double>(data_->state()->Get()->engine->SizeBytes()));
  metrics_.cpu_seconds.Set(absl::ToDoubleSeconds(ProcessCpuTime()));
  metrics_.log_lines_dropped.Set(static_cast<double>(log_->dropped_total()));
  return metrics_.registry.Collect();
}

// --- the group ---------------------------------------------------------------------------------

void Node::Receive(std::vector<paxos::Message> messages) {
  if (started_.load()) kv_group().Receive(std::move(messages));
}

void Node::Send(std::vector<paxos::Message> messages) {
  transport_->Send(std::move(messages));
}

void Node::OnStatus(const paxos::ReplicaStatus& status, absl::Duration contact) {
  board_.Publish(status, contact);
}

void Node::OnProgress(std::vector<paxos::MemberProgress> progress) {
  board_.PublishProgress(std::move(progress));
}

void Node::OnResults(absl::Span<const kv::Result> results) {
  leases_->OnApplied(results);
}

// The next start must not run into the same block: it builds the state again.
void Node::OnStateFailure(const group::State& state, absl::string_view doing,
                          const absl::Status& why) {
  if (absl::IsDataLoss(why)) {
    if (auto marked = MarkDamaged(state, why.message()); !marked.ok()) {
      log_->Error("cannot mark the state as damaged").With("error", marked.message());
    }
  }
  endings_.fatal(doing, why);
}

// --- members -----------------------------------------------------------------------------------

void Node::ShowMembers(const paxos::ConfigurationHistory& configurations) {
  if (auto status = identity_.Update(*configurations.latest().configuration); !status.ok()) {
    return endings_.fatal("applying a configuration", status);
  }
  board_.SetMembers(group::VersionOf(configurations),
                    MembersOf(*configurations.latest().configuration));
}

void Node::OnConfigured(const paxos::ConfigurationHistory& configurations) {
  members_.Set(configurations);
  ShowMembers(configurations);
  // When it is full, one that is queued will see these configurations too.
  connector_->Post([this] { ConnectToMembers(); });
}

void Node::ConnectToMembers() {
  const paxos::ConfigurationHistory configurations = members_.Get();
  peers::PeerUrls peers;
  if (!configurations.empty()) {
    peers = PeerUrlsOf(configurations);
  } else if (self_.running) {
    peers = self_.running->peers;
  }
  peers.erase(self_.self);
  transport_->SetPeers(std::move(peers), group::VersionOf(configurations));
}

bool Node::AcceptIdentity(NodeId peer, const peers::PeerIdentity& identity) {
  using Verdict = ClusterIdentity::Verdict;
  const Verdict verdict = identity_.Check(peer, identity);
  if (verdict == Verdict::kSameCluster) return true;
  if (verdict != Verdict::kOtherCluster && !identity_conflict_.exchange(true)) {
    verdict == Verdict::kWiped ? OnWiped() : StopDuplicateCluster(peer, identity.cluster_uuid);
  }
  return false;
}

void Node::StopDuplicateCluster(NodeId peer, ClusterUuid existing) {
  const std::string message = absl::StrCat(
      "this node started with an empty data directory to found a new cluster, but member ",
      HexId(peer), " of the existing cluster ", existing.ToString(),
      " still lists it as a member. To rejoin, run 'synodctl member remove ", HexId(self_.self),
      "' and 'synodctl member add' there, empty the data directory, and start this node with "
      "--initial-cluster-state=existing");
  const absl::Status marked =
      MarkDuplicateCluster(storage::Env::Posix(), options_.data_dir, message);
  if (!marked.ok()) log_->Error("cannot mark the data directory").With("error", marked.message());
  endings_.fatal("founding a cluster", absl::FailedPreconditionError(message));
}

void Node::OnLink(NodeId peer, const absl::Status& status) {
  board_.SetLink(peer, status.ok(), clock_->Monotonic());
  if (status.ok()) {
    log_->Info("peer reached").With("peer", HexId(peer));
    return;
  }
  log_->Warn("peer out of reach").With("peer", HexId(peer)).With("error", status.message());
  if (absl::IsNotFound(status) && identity_.AcceptsRemoval()) Remove(status.message());
}

void Node::OnRemoved() {
  Remove("it has applied the change that removes it");
}

void Node::Remove(absl::string_view why) {
  if (stopping_.load() || removed_.exchange(true)) return;
  log_->Warn("this node is no member of the cluster any more; it stops for good").With("why", why);
  endings_.removed();
}

void Node::OnWiped() {
  endings_.fatal(
      "taking part in the cluster",
      absl::FailedPreconditionError(absl::StrCat(
          "the other members know this one by another disk: --data-dir ", options_.data_dir,
          " was wiped or replaced, and has forgotten what it promised. If it still is a member, "
          "remove it (synodctl member remove ",
          HexId(self_.self),
          "); add it again (synodctl member add), and start it with an empty directory and "
          "--initial-cluster-state=existing. If the cluster has never come up, empty the "
          "directories "
          "of all its members and start them again instead")));
}

absl::StatusOr<peers::JoinAnswer> Node::AnswerJoining(
    const std::vector<std::string>& peer_urls) const {
  const paxos::ConfigurationHistory configurations = members_.Get();
  if (configurations.empty()) return absl::UnavailableError("this node knows no members yet");
  const paxos::Configuration& latest = *configurations.latest().configuration;
  const NodeId member = FindByPeerUrls(latest, peer_urls);
  if (!member) return absl::NotFoundError("no member has these peer URLs");
  return peers::JoinAnswer{self_.cluster, member, group::VersionOf(configurations),
                           MembersOf(latest), identity_.uuid()};
}

bool Node::TakeChange(group::MemberChange change, absl::Duration timeout, group::MembersDone done) {
  if (!started_.load() || !board_.Read(clock_->Monotonic()).leading) return false;
  changes_->Change(std::move(change), clock_->Monotonic() + timeout, /*handed_on=*/true,
                   std::move(done));
  return true;
}

// --- snapshots ---------------------------------------------------------------------------------

void Node::Fetch(const paxos::SnapshotFetch& wanted) {
  if (!fetcher_->Post([this, wanted] { kv_group().FetchEnded(FetchNow(wanted)); })) {
    kv_group().FetchEnded({});
  }
}

group::FetchEnd Node::FetchNow(const paxos::SnapshotFetch& wanted) {
  // A snapshot from before this node was a member would tell it that it is none.
  const uint64_t told = self_.told_version();
  const Slot at_least = std::max(wanted.at_least, Slot(told == 0 ? 0 : told - 1));
  const auto installed = fetch_->Fetch({transport_.get(), wanted.from}, at_least);
  if (!installed.ok()) {
    log_->Warn("fetching a snapshot failed; it will be tried again")
        .With("peer", HexId(wanted.from))
        .With("error", installed.status().message());
    return {};
  }
  for (const std::string& remark : data_->ForgetOldDamage()) log_->Warn(remark);
  return {*installed, members_.Get()};
}

absl::Status Node::TruncateLogDurably(Slot slot) {
  const auto done = std::make_shared<Event>();
  log_writer_.TruncateDurably(kGroup, slot, [done] { done->Notify(); });
  while (!done->WaitWithTimeout(kStopCheck)) {
    if (stopping_.load()) return absl::CancelledError("the node stops");
  }
  return absl::OkStatus();
}

// --- hashes of whole stores: this member's for others, and others' for this one ----------------

// The revision is there when this member has applied what any member had before the question: that
// is what a linearizable read waits for.
absl::StatusOr<kv::HashResponse> Node::HashStore(kv::Revision revision, kv::GiveUp give_up) {
  const auto newest = AwaitResult<group::Failure>(
      [&](auto done) { AwaitReadable(Now() + kReadableTimeout, done); });
  if (newest != group::Failure::kNone) {
    return absl::UnavailableError("this member cannot catch up with the others");
  }
  const auto given_up = [&] { return stopping_.load() || give_up(); };
  const kv::ReadResult<kv::HashResponse> result = View()->Hash(revision, given_up);
  switch (result.error) {
    case kv::Error::kNone:
      return result.response;
    case kv::Error::kCompacted:
    case kv::Error::kFutureRevision:
      return absl::OutOfRangeError(absl::StrCat("revision ", revision, " cannot be read here"));
    case kv::Error::kGivenUp:
      return absl::CancelledError("nobody waits for this hash");
    default:
      return absl::DataLossError("this member cannot read its own store");
  }
}

absl::StatusOr<kv::HashResponse> Node::AskForHash(const group::Comparison::Question& question) {
  const auto& [member, revision, over] = question;
  const auto give_up = [&] { return stopping_.load() || over(); };
  if (member == self_.self) return HashStore(revision, give_up);
  return peers::AskForHash({transport_.get(), member}, revision, kHashTimeout, give_up);
}

}  // namespace synod::node
