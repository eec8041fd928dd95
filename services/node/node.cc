#include "services/node/node.h"

#include <algorithm>
#include <functional>
#include <thread>
#include <utility>
#include <vector>

#include "common/random.h"
#include "common/tls/tls_context.h"
#include "services/node/identity.h"
#include "services/peers/peer_calls.h"

namespace synod::node {
namespace {

constexpr int kLeaderPatienceTimeouts = 3;

// Between two looks at the space left. A fast disk can take in some tens of MiB meanwhile.
constexpr absl::Duration kHousekeepingInterval = absl::Milliseconds(250);

int Cores() {
  return std::max(1, static_cast<int>(std::thread::hardware_concurrency()));
}

std::vector<std::string> Texts(const std::vector<Url>& urls) {
  std::vector<std::string> texts;
  for (const Url& url : urls) texts.push_back(url.ToString());
  return texts;
}

api::NodeStatus FixedStatus(const NodeOptions& options, const WhoIAm& self) {
  api::NodeStatus status;
  status.cluster = self.cluster;
  status.self = self.self;
  status.name = options.name;
  status.db_size_quota_bytes = options.quota_backend_bytes;
  return status;
}

ClusterIdentity::Options IdentityOptions(const WhoIAm& self, const DataDir& data) {
  ClusterIdentity::Options options{.uuid = data.cluster_uuid(),
                                   .incarnation = data.log()->incarnation(),
                                   .peer_incarnations = data.log()->State(kGroup).incarnations,
                                   .restored = self.restored};
  if (self.first) options.founders.insert(self.first->voters().begin(), self.first->voters().end());
  return options;
}

}  // namespace

absl::StatusOr<std::unique_ptr<Node>> Node::Start(const NodeOptions& options, Log* log,
                                                  const Clock* clock, Endings endings) {
  std::shared_ptr<TlsContext> client_tls;
  if (options.may_dial_tls) {
    auto loaded = TlsContext::Load(TlsContext::Side::kClient, options.peer_tls, clock, log);
    if (!loaded.ok()) return loaded.status();
    client_tls = *std::move(loaded);
  }
  auto self = FindOutWhoIAm(options, AskOverNetwork(clock, endings.told_to_stop, client_tls));
  if (!self.ok()) return self.status();
  auto data = DataDir::Open({options.data_dir, self->cluster, self->self, self->first,
                             RandomNumber(), endings.told_to_stop});
  if (!data.ok()) return data.status();
  for (const std::string& remark : (*data)->remarks()) log->Warn(remark);
  paxos::RecoveredState recovered = (*data)->TakeRecovered();
  if (recovered.configurations.empty() && !self->running) {
    // With patience of its own: a large log or snapshot may have taken minutes to be read.
    auto running = AskRunningCluster(
        options, AskOverNetwork(clock, endings.told_to_stop, client_tls), (*data)->cluster_uuid());
    if (absl::IsUnavailable(running.status())) {
      return absl::UnavailableError(absl::StrCat(
          "this member has no state and must fetch it, but ", running.status().message(),
          "; if the membership has changed, list the current members in --initial-cluster and set "
          "--initial-cluster-state=existing"));
    }
    if (!running.ok()) return running.status();
    if (running->cluster != self->cluster || running->self != self->self) {
      return absl::FailedPreconditionError(
          absl::StrCat("--data-dir ", options.data_dir,
                       " belongs to a member that the cluster has no more: give ",
                       "this one an empty directory"));
    }
    self->running = *std::move(running);
  }
  if (self->running) {
    const absl::Status recorded = (*data)->RecordClusterUuid(self->running->cluster_uuid);
    if (!recorded.ok()) return recorded;
  }
  std::unique_ptr<Node> node(
      new Node(options, *std::move(self), *std::move(data), log, clock, std::move(endings)));
  if (auto status = node->Listen(std::move(client_tls)); !status.ok()) return status;
  node->StartGroup(std::move(recovered));
  return node;
}

Node::Node(const NodeOptions& options, WhoIAm self, std::unique_ptr<DataDir> data, Log* log,
           const Clock* clock, Endings endings)
    : options_(options),
      self_(std::move(self)),
      log_(log),
      clock_(clock),
      endings_(std::move(endings)),
      data_(std::move(data)),
      identity_(IdentityOptions(self_, *data_), clock),
      board_(FixedStatus(options_, self_)),
      members_(self_.self, {}, self_.told_version()),
      load_(Cores()),
      log_writer_({data_->log(), &metrics_.group, log, clock}, threads_.New(group::Task::kLog),
                  endings_.fatal),
      snapshots_(
          {data_->path() + "/snapshots", self_.cluster}, storage::Env::Posix(),
          [this](const std::string& dir) { return kv_group().applier().Checkpoint(dir); }, clock),
      housekeeper_(threads_.New(group::Task::kWatch)) {
  board_.Introduce(self_.self, {options_.name, Texts(options_.advertise_client_urls)});
}

absl::Status Node::Listen(std::shared_ptr<TlsContext> client_tls) {
  peers::PeerTransportOptions transport;
  transport.cluster = self_.cluster;
  transport.self = self_.self;
  transport.listen = options_.listen_peer_url.address.ToString();
  transport.log = log_;
  transport.client_tls = std::move(client_tls);
  if (options_.listen_peer_url.scheme == "https") {
    auto loaded = TlsContext::Load(TlsContext::Side::kServer, options_.peer_tls, clock_, log_);
    if (!loaded.ok()) return loaded.status();
    transport.server_tls = *std::move(loaded);
  } else if (!options_.peer_tls.empty()) {
    log_->Warn("the peer port accepts plaintext; the peer TLS files apply only to https peer URLs")
        .With("listen_peer_url", options_.listen_peer_url.ToString());
  }
  transport.introduction = {options_.name, Texts(options_.advertise_client_urls)};
  transport.configuration_version = [this] { return members_.version(); };
  transport.identity_for = [this](NodeId peer) { return identity_.IdentityFor(peer); };
  transport.accept_identity = std::bind_front(&Node::AcceptIdentity, this);
  transport.peer_introduced = [this](NodeId peer, peers::PeerIntroduction introduction) {
    board_.Introduce(peer, std::move(introduction));
  };
  transport.link_changed = [this](NodeId peer, const absl::Status& status) {
    OnLink(peer, status);
  };
  transport.join = [this](const auto& peer_urls) { return AnswerJoining(peer_urls); };
  transport.open_snapshot =
      [this](Slot at_least,
             uint64_t id) -> absl::StatusOr<std::shared_ptr<const group::SnapshotSource>> {
    if (!started_.load()) return absl::UnavailableError("this node is starting");
    return snapshots_.Open(at_least, id);
  };
  transport.hash_store = [this](kv::Revision revision,
                                kv::GiveUp give_up) -> absl::StatusOr<kv::HashResponse> {
    if (!started_.load()) return absl::UnavailableError("this node is starting");
    return HashStore(revision, give_up);
  };
  transport.change_members = [this](group::MemberChange change, absl::Duration timeout,
                                    group::MembersDone done) {
    return TakeChange(std::move(change), timeout, std::move(done));
  };
  transport.ask_about_leases = [this](std::vector<group::LeaseQuestion> questions,
                                      absl::Duration timeout, const group::LeaseAnswersDone& done) {
    if (!started_.load()) return done(std::vector<group::LeaseAnswer>(questions.size()));
    leases_->Ask(std::move(questions), clock_->Monotonic() + timeout, done);
  };
  auto started = peers::PeerTransport::Start(
      std::move(transport),
      [this](std::vector<paxos::Message> messages) { Receive(std::move(messages)); });
  if (!started.ok()) return started.status();
  transport_ = *std::move(started);
  return absl::OkStatus();
}

void Node::StartGroup(paxos::RecoveredState recovered) {
  if (!recovered.configurations.empty()) {
    members_.Set(recovered.configurations);
    ShowMembers(recovered.configurations);
  }
  if (self_.running) {
    for (const auto& [peer, urls] : self_.running->peers) recovered.contacts.push_back(peer);
  }
  log_->Info("recovered")
      .With("node", HexId(self_.self))
      .With("cluster", HexId(self_.cluster))
      .With("cluster_uuid", identity_.uuid().ToString())
      .With("promised", recovered.promised)
      .With("applied", recovered.applied)
      .With("chosen_beyond", recovered.chosen.size())
      .With("accepted_beyond", recovered.accepted.size())
      .With("unknown", recovered.unknown.size());

  const group::Ticks ticks(options_.heartbeat_interval, options_.election_timeout);
  paxos::ReplicaOptions replica;
  replica.group = kGroup;
  replica.self = self_.self;
  replica.seed = RandomNumber();
  replica.candidate_uuid = identity_.GenerateCandidate();
  ticks.SetIn(replica);

  group::Group::Options options{
      .self = self_.self,
      .driver = {.group = kGroup,
                 .ticks = ticks,
                 .leader_patience = kLeaderPatienceTimeouts * options_.election_timeout,
                 .max_log_bytes = static_cast<uint64_t>(options_.max_log_bytes)},
      .applier = {.self = self_.self,
                  .window = replica.window,
                  .flush_slots = static_cast<uint64_t>(options_.snapshot_count)},
      .first_sequence = RandomNumber(),
      .answer_workers = static_cast<size_t>(std::clamp(Cores(), 2, 8))};
  group::Group::Recovered known{recovered.vote_floor, recovered.configurations};
  group_threads_.emplace(transport_->loop());
  groups_[kGroup] = std::make_unique<group::Group>(
      options,
      group::Group::Surroundings{&*group_threads_, data_->log(), &log_writer_, data_->state(), this,
                                 &metrics_.group, log_, clock_},
      paxos::Replica::New(std::move(replica), std::move(recovered)), std::move(known));
  fetch_.emplace(
      self_.cluster,
      SnapshotFetch::Surroundings{data_->state_directories(), data_->state(), &kv_group().applier(),
                                  log_, clock_},
      [this](Slot slot) { return TruncateLogDurably(slot); }, endings_.fatal);

  // Peers and clients come in last: by then everybody they are handed to is there.
  defragmenter_.emplace(1, 1);
  connector_.emplace(1, 2);
  fetcher_.emplace(1, 2);
  asker_.emplace(1, 256);
  space_.emplace(SpaceWatch::Limits{static_cast<uint64_t>(options_.disk_reserve_bytes),
                                    static_cast<uint64_t>(options_.quota_backend_bytes)},
                 SpaceWatch::Probes{[this] { return FreeBytes(options_.data_dir); },
                                    [this] { return data_->log()->short_of_space(); }},
                 this, log_);
  StartDuties();
  log_writer_.Start();
  for (const auto& [id, group] : groups_) group->Start();
  housekeeper_->Start([this] { return KeepHouse(); });
  started_.store(true);
  connector_->Post([this] { ConnectToMembers(); });
}

void Node::StartDuties() {
  const group::Ticks ticks(options_.heartbeat_interval, options_.election_timeout);
  changes_.emplace(
      MemberChanges::Options{self_.self, options_.election_timeout, ticks.election_ticks()},
      MemberChanges::Shared{&kv_group().duties(), &members_, &board_, log_, clock_},
      MemberChanges::Outlets{
          [this](absl::Duration deadline, group::ReadableDone done) {
            kv_group().AwaitReadable(deadline, std::move(done));
          },
          [this](std::string payload, absl::Duration deadline, group::ProposeDone done) {
            kv_group().Propose(paxos::CommandKind::kConfiguration, std::move(payload), deadline,
                               std::move(done));
          },
          [this](NodeId to) { kv_group().TransferLeadership(to); },
          [this](NodeId leader, const group::MemberChange& change, absl::Duration deadline,
                 const auto& done) {
            const bool posted = asker_->Post([=, this] {
              const absl::Duration left = deadline - clock_->Monotonic();
              // Its caller has given up, and must not find it done later.
              if (left <= absl::ZeroDuration())
                return done(absl::FailedPreconditionError("too late"));
              done(peers::AskForChange({transport_.get(), leader}, change, left,
                                       [this] { return stopping_.load(); }));
            });
            if (!posted) done(absl::FailedPreconditionError("too many changes wait here"));
          },
      });
  leases_.emplace(group::LeaseKeeper::Options{.election_timeout = options_.election_timeout},
                  &kv_group());
  lease_link_.emplace(transport_.get(), options_.election_timeout);
  lease_calls_.emplace(
      LeaseCalls::Shared{&kv_group().duties(), &*leases_, &*lease_link_, &board_, clock_});
  if (options_.corrupt_check_time > absl::ZeroDuration()) {
    comparison_.emplace(options_.corrupt_check_time, &kv_group(),
                        [this](const group::Comparison::Question& question, const auto& done) {
                          const bool posted =
                              asker_->Post([=, this] { done(AskForHash(question)); });
                          if (!posted)
                            done(absl::ResourceExhaustedError("too many questions wait here"));
                        });
  }
  if (options_.kept_time > absl::ZeroDuration() || options_.kept_revisions > 0) {
    compactor_.emplace(group::Compactor::Kept{options_.kept_time, options_.kept_revisions},
                       &kv_group());
  }
}

absl::Duration Node::KeepHouse() {
  space_->Look();
  snapshots_.RemoveIdle();
  RecordClusterUuid();
  return kHousekeepingInterval;
}

// A failure is not fatal: the replicated state holds the UUID, and the write is retried.
void Node::RecordClusterUuid() {
  if (auto status = data_->RecordClusterUuid(identity_.uuid()); !status.ok()) {
    log_->Warn("cannot record the cluster UUID").With("error", status.message());
  }
}

Node::~Node() {
  stopping_.store(true);
  started_.store(false);
  snapshots_.Stop();
  for (const auto& [id, group] : groups_) group->Refuse();
  housekeeper_->Stop();
  if (fetch_) fetch_->Cancel();
  defragmenter_.reset();
  for (const auto& [id, group] : groups_) group->Stop();
  fetcher_.reset();  // until now the group may have asked for a snapshot
  asker_.reset();
  lease_link_.reset();
  log_writer_.Stop();
  connector_.reset();
  transport_.reset();
  RecordClusterUuid();
  if (auto status = data_->state()->Get()->engine->Flush(); !status.ok()) {
    log_->Error("flushing the state engine failed").With("error", status.message());
  }
}

}  // namespace synod::node
