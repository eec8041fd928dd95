#include "tests/sim/node/node.h"

#include <algorithm>
#include <utility>

#include "absl/strings/match.h"
#include "services/sharding/protocol/shard_member.h"
#include "tests/scenarios/cluster/format.h"
#include "tests/sim/checks/serialize_result.h"
#include "tests/sim/world/format.h"
#include "tests/support/null_telemetry.h"

namespace synod::sim {
namespace {

bool IsCorruptionAlarm(const kv::Result& result) {
  const auto* response = std::get_if<kv::AlarmResponse>(&result.response);
  return response != nullptr &&
         std::ranges::count(response->alarms, kv::AlarmType::kCorrupt, &kv::Alarm::type) > 0;
}

}  // namespace

Node::Node(World& world, const Deps& deps, NodeOptions options, Random random)
    : world_(world),
      network_(deps.network),
      observer_(deps.observer),
      coverage_tracker_(deps.coverage_tracker),
      nodes_(deps.nodes),
      lease_checker_(deps.lease_checker),
      options_(std::move(options)),
      random_(random.Fork()),
      disk_random_(random.Fork()),
      process_(world.loop),
      storage_({options_.replica.self, options_.voters, options_.segment_bytes, options_.dedup,
                options_.has_production_sizes, options_.expects_damage, &clock_, options_.bug},
               random.Fork(), world,
               {[this](Slot slot, absl::Span<const kv::Result> results) {
                  std::string serialized_results;
                  bool is_complete = true;
                  for (const kv::Result& result :
                       results) {  // For check E2, see docs/internals/testing.md.
                    serialized_results += SerializeForComparison(result);
                    is_complete &= !IsResponseLost(result);
                    if (lease_checker_ != nullptr) lease_checker_->OnApplied(result);
                    if (result.error == kv::Error::kLeaderChanged)
                      world_.coverage.Hit(CoveragePoint::kStaleLeaseCommandIgnored);
                    if (std::holds_alternative<kv::RaiseClusterVersionResponse>(result.response)) {
                      world_.coverage.Hit(CoveragePoint::kClusterVersionRaised);
                    }
                    if (IsCorruptionAlarm(result)) {
                      world_.verdict.Fail("E2: the leader raised a false corruption alarm");
                    }
                  }
                  observer_.OnApplied(
                      id(), slot,
                      is_complete ? std::optional(HashBytes(serialized_results)) : std::nullopt);
                },
                [this](Slot durable_slot) {
                  observer_.OnDurableState(id(), durable_slot);
                  return IsInjected(Bug::kReportDurableBeforeFlush) ? applied() : durable_slot;
                },
                [this](Slot slot) {
                  world_.verdict.Fail(Concat("O5: node ", id(), " skipped the slot before ", slot));
                }},
               [this](Slot slot) {
                 if (log_damage_.contains(Damage::kMissing))
                   world_.coverage.Hit(CoveragePoint::kTruncatedAfterFileLoss);
                 return IsInjected(Bug::kTruncateEarly) && HasJoined()
                            ? volatile_state_->core->status().chosen_through
                            : slot;
               }),
      snapshot_random_(random.Fork()),
      peer_down_random_(random.Fork()),
      repair_random_(random.Fork()),
      request_timeout_(options_.request_timeout) {
  network_.Attach(id(), [this](paxos::Message message) {
    if (process_.responsive()) return Receive(std::move(message));
    process_.After(absl::ZeroDuration(),
                   [this, message = std::move(message)]() mutable { Receive(std::move(message)); });
  });
  if (IsInjected(Bug::kIgnoreSyncs)) storage_.disk().IgnoreFileSyncs();
  if (IsInjected(Bug::kIgnoreDirectorySyncs)) storage_.disk().IgnoreDirectorySyncs();
  if (IsInjected(Bug::kReadErrorAsZeros)) storage_.disk().HideSegmentReadErrors();
}

Node::~Node() = default;

void Node::Start() {
  if (volatile_state_) CleanUpProcess();
  process_.Start();
  earlier_failed_reads_ = storage_.disk().num_failed_reads();
  coverage_tracker_.OnStarted(id());
  world_.Record(id(), "start", {{"boot", process_.boot_id()}});
  Recover();
}

void Node::Recover() {
  // Corruption that is injected from now on will be detected only at the next start. Corruption
  // that was injected earlier must be remembered until Join() has run, even if this process dies
  // before then.
  state_corrupted_before_open_ =
      std::exchange(state_corrupted_since_open_, false) || state_corrupted_before_open_;
  auto opened_storage = storage_.Recover();
  if (!running()) return;  // See CrashAt().
  if (!opened_storage.ok()) {
    OnStorageError(opened_storage.status());
    return;
  }
  volatile_state_ = std::make_unique<VolatileState>();
  VolatileState& volatile_state = *volatile_state_;
  volatile_state.storage = *std::move(opened_storage);
  process_.After(RandomSyncLatency(), [this] { Join(); });
}

void Node::Join() {  // The second phase of startup: starts taking part in the cluster.
  // Complete the writes and syncs issued while opening the log. Until now, a crash could have
  // undone them.
  storage_.disk().Settle();
  // Wait until this node has been added to the cluster. A real node keeps sending join requests in
  // the meantime (services/node/bootstrap.h).
  const std::optional<Observer::Epoch> first_epoch = observer_.FirstEpochOf(id());
  if (!first_epoch) return process_.After(options_.tick_interval, [this] { Join(); });
  VolatileState& volatile_state = *volatile_state_;
  paxos::RecoveredState recovered = std::move(volatile_state.storage.recovered);
  world_.Record(id(), "recover", {{"applied", recovered.applied.value()}},
                world_.trace.is_printing() ? scenarios::FormatRecoveredState(recovered) : "");
  const bool was_state_corrupted = std::exchange(state_corrupted_before_open_, false);
  if (storage_.ConsumeStateLostFlag() || was_state_corrupted) {
    observer_.OnDurableState(id(), recovered.applied);
  }
  observer_.OnRecovered(id(), recovered, !volatile_state.storage.log->damage().empty());
  CheckLogTruncation();
  CheckLostVotes(recovered);
  InjectRecoveryBugs(recovered);
  if (!recovered.lost_votes.empty()) world_.coverage.Hit(CoveragePoint::kLostVotesInKnownSlots);
  if (recovered.lost_through) world_.coverage.Hit(CoveragePoint::kLostVotesInUnknownSlots);
  if (log_damage_.contains(Damage::kUnreadable))
    world_.coverage.Hit(CoveragePoint::kUnreadableLogOpened);
  if (log_damage_.contains(Damage::kMisdirected) && log_damage_.contains(Damage::kMisread))
    world_.coverage.Hit(CoveragePoint::kMisreadAfterMisdirectedWrite);
  CreateMembershipTracker(recovered, *first_epoch);
  CreateLocalMember(std::move(recovered));
  coverage_tracker_.OnJoined(id());
  world_.Record(id(), "join", {{"applied", applied().value()}});
  volatile_state.member->SetApplyCallback([this] { OnApplied(); });
  volatile_state.member->Start();
  if (IsInjected(Bug::kCompareLostValue)) CompareZerosForDamagedValues();
  StartSnapshotStore();
  AnnounceStart();
  SampleHealth();
}

// Checks rule A6 (docs/internals/testing.md): a read error that has passed costs no vote.
void Node::CheckLostVotes(const paxos::RecoveredState& recovered) {
  // If the peers have replaced a segment's unread tail, no later recovery syncs that segment.
  if (!HasReadFailed() && !unread_through_) failed_reads_before_tail_sync_ = earlier_failed_reads_;
  if (log_corrupted() || (recovered.lost_votes.empty() && !recovered.lost_through)) return;
  if (!HasReadFailed()) {
    // Once the peers have replaced the unread records, the log may free their segments. It then
    // reports every chosen slot without a record as lost, up to the ballot of that time.
    const bool is_repaired = unread_through_ && !recovered.lost_through &&
                             std::ranges::all_of(recovered.lost_votes, [this](const auto& vote) {
                               return vote.bound <= unread_through_;
                             });
    if (is_repaired || may_have_lost_tail_) return;
    return world_.verdict.Fail(Concat("A6: node ", id(), " lost votes although its log is intact"));
  }
  unread_through_ = std::max(unread_through_, recovered.lost_through);
  volatile_state_->has_unread_votes = true;
  world_.coverage.Hit(CoveragePoint::kStartedWithUnreadVotes);
  const auto num_affected = std::ranges::count_if(nodes_, [](const auto& node) {
    return node->running() && node->volatile_state_ && node->volatile_state_->has_unread_votes;
  });
  if (2 * num_affected > std::ssize(observer_.latest_epoch().voters))
    world_.coverage.Hit(CoveragePoint::kMajorityHasUnreadVotes);
}

void Node::CreateMembershipTracker(const paxos::RecoveredState& recovered,
                                   const Observer::Epoch& first_epoch) {
  cluster::MembershipTracker::Options options{
      .cluster = kCluster,
      .self = id(),
      .identity = {.uuid = recorded_uuid_,
                   .incarnation = recovered.incarnation,
                   .peer_incarnations = recovered.incarnations,
                   .bootstrap_members = {options_.voters.begin(), options_.voters.end()}}};
  if (options_.knows_uuid_at_start || recovered.configurations.empty())
    options.identity.uuid = options_.replica.candidate_uuid;
  if (recovered.configurations.empty()) {
    // The oldest response that a request to join could have received.
    options.join_version = first_epoch.chosen_at.value() + 1;
    for (const std::vector<NodeId>& peers : {first_epoch.members, recovered.contacts}) {
      for (const NodeId peer : peers) options.join_peers[peer] = {Url()};
    }
  }
  cluster::NodeStatus status;
  status.cluster = kCluster;
  status.self = id();
  volatile_state_->status_cache = std::make_unique<cluster::StatusCache>(std::move(status));
  const auto retire = [this](CoveragePoint reason, bool is_true) {
    if (!is_true)
      world_.verdict.Fail(Concat("S3: node ", id(), " wrongly concluded: ", NameOf(reason)));
    world_.coverage.Hit(reason);
    Retire();
  };
  volatile_state_->membership = std::make_unique<cluster::MembershipTracker>(
      std::move(options),
      cluster::MembershipTracker::Deps{volatile_state_->status_cache.get(),
                                       &testing::NullTelemetry::ForThisThread().logger, &clock_},
      cluster::MembershipTracker::Callbacks{
          .on_removed =
              [this, retire] {
                retire(CoveragePoint::kMemberRemoved,
                       std::ranges::count(observer_.latest_epoch().members, id()) == 0);
              },
          .on_wiped = [this, retire](NodeId) { retire(CoveragePoint::kWipedNodeStopped, wiped_); },
          .on_duplicate_cluster =
              [this, retire](NodeId, NodeId, ClusterUuid) {
                retire(CoveragePoint::kWipedNodeStopped, wiped_);
              }});
}

void Node::CreateLocalMember(paxos::RecoveredState recovered) {
  testing::NullTelemetry& telemetry = testing::NullTelemetry::ForThisThread();
  VolatileState& volatile_state = *volatile_state_;
  volatile_state.workers = std::make_unique<Workers>(
      world_.loop, process_,
      Workers::Hooks{[this](group::WorkerKind worker_kind) { return WakeUpDelay(worker_kind); },
                     [this](group::WorkerKind worker_kind) { return BusyTime(worker_kind); },
                     [this](group::WorkerKind worker_kind) { BeforeWorkerRuns(worker_kind); }});

  paxos::ReplicaOptions replica = options_.replica;
  replica.seed = random_.Next();
  InjectOptionBugs(replica);
  cluster::LocalMember::Options options{
      .group = {.self = id(),
                .driver = {.ticks = {options_.tick_interval, options_.replica.election_ticks},
                           .no_leader_timeout = 4 * election_timeout(),
                           .max_log_bytes = options_.max_log_bytes,
                           .reject_commands_backlog_bytes = options_.reject_commands_backlog_bytes,
                           .drop_messages_backlog_bytes = options_.drop_messages_backlog_bytes},
                .applier = options_.applier,
                .first_sequence = IsInjected(Bug::kReuseCommandIds) ? 1 : random_.Next(),
                .disk_full_retry_interval = options_.tick_interval},
      .election_timeout = election_timeout(),
      .corruption_check_interval = options_.corruption_check_interval,
      .scrub_interval =
          IsInjected(Bug::kNeverScrub) ? absl::ZeroDuration() : options_.scrub_interval,
      .finalize_delay = options_.finalize_delay};
  options.strict_reconfig_check = options_.strict_reconfig_check;
  options.group.applier.self = id();
  options.group.applier.window = options_.replica.window;
  group::Group::Recovered group_state{recovered.votes_discarded_through, recovered.configurations};
  auto core = std::make_unique<ObservedCore>(
      ObservedCore::Identity{id(), process_.boot_id(), options_.replica.election_ticks,
                             options_.bug},
      ObservedCore::Deps{world_, observer_, coverage_tracker_, *volatile_state.storage.log},
      paxos::Replica::New(std::move(replica), std::move(recovered)), random_.Fork());
  volatile_state.core = core.get();
  if (options_.new_shard_client) volatile_state.shard_client = options_.new_shard_client(id());
  volatile_state.member = std::make_unique<cluster::LocalMember>(
      options,
      cluster::LocalMember::Deps{volatile_state.workers.get(), volatile_state.storage.log.get(),
                                 volatile_state.storage.state.get(),
                                 storage_.StateStorageOf(volatile_state.storage),
                                 volatile_state.membership.get(), volatile_state.status_cache.get(),
                                 this, &telemetry.metrics, &telemetry.logger, &clock_},
      cluster::LocalMember::Callbacks{.fatal = std::bind_front(&Node::OnFatalError, this),
                                      .measure_load = [] { return cluster::LoadReport(); },
                                      .random_member_id = [this] { return NextUnusedMemberId(); },
                                      .fetch_value = std::bind_front(&Node::FetchValue, this),
                                      .oldest_read = [this] { return InjectedStall(); },
                                      .wait = [this](absl::Duration) { return WaitForCopy(); }},
      std::move(core), std::move(group_state));
  if (volatile_state.shard_client == nullptr) return;
  volatile_state.member->AttachSharding(std::make_unique<sharding::ShardMember>(
      options_.sharding, id(),
      sharding::LocalShard::Deps{volatile_state.member.get(), volatile_state.workers.get(),
                                 &telemetry.logger, &clock_,
                                 std::bind_front(&Node::OnFatalError, this, "sharding")},
      volatile_state.shard_client.get(),
      [cache = volatile_state.status_cache.get()] { cache->NotifyChange(); }));
}

// The simulator identifies nodes by small numbers, so a new member gets the lowest ID that no
// member has ever had.
uint64_t Node::NextUnusedMemberId() const {
  uint64_t next = 1;
  while (observer_.WasMember(NodeId(next))) ++next;
  return next;
}

void Node::Kill() {
  world_.Record(id(), "kill", {});
  coverage_tracker_.OnDied(id());
  process_.Kill();
  CloseConnections();
  CleanUpProcess();
}

void Node::Retire() {  // Stops the node permanently.
  retired_ = true;
  if (!process_.alive()) return;
  world_.Record(id(), "retire", {});
  coverage_tracker_.OnDied(id());
  process_.Kill();
  CloseConnections();
  ScheduleCleanup();
}

void Node::Wipe() {
  if (process_.alive()) Kill();
  if (volatile_state_) CleanUpProcess();
  world_.Record(id(), "wipe", {});
  storage_.Wipe();
  observer_.OnWiped(id());
  installed_snapshot_slot_ = Slot();
  recorded_uuid_ = ClusterUuid();
  wiped_ = true;
}

void Node::WipeStateEngine() {
  if (process_.alive()) Kill();
  if (volatile_state_) CleanUpProcess();
  world_.Record(id(), "lose-engine", {});
  world_.coverage.Hit(CoveragePoint::kStateEngineLost);
  observer_.OnDurableState(id(), Slot());
  storage_.WipeState();
}

std::string Node::CorruptLog(Damage damage, Random random) {
  std::string location = storage_.disk().CorruptLog(damage, kLogDir, random);
  if (!location.empty()) log_damage_.insert(damage);
  world_.Record(id(), "corrupt-log", {{"damage", static_cast<uint64_t>(damage)}}, location);
  return location;
}

// Disables the disk before destroying the process's objects. Otherwise, their destructors could
// write to the disk after the process has died.
void Node::CleanUpProcess() {
  storage_.disk().KillProcess();
  volatile_state_.reset();
}

// The state engine is in memory, so failed writes can affect only the log and snapshots. Any other
// fatal error fails the run, unless a failed read or damage to the state explains it.
void Node::OnFatalError(absl::string_view operation, const absl::Status& error) {
  if (HasJoined() && volatile_state_->is_applier_blocked && kv::IsLostValue(error)) return;
  if (HasJoined() && absl::IsDataLoss(error) && has_damage()) {
    world_.coverage.Hit(CoveragePoint::kDamagedStateDiscarded);
    return ExitAndRestart();
  }
  if (HasReadFailed() || absl::StrContains(operation, "acceptor log") ||
      absl::StrContains(operation, "snapshot")) {
    return OnStorageError(error);
  }
  world_.verdict.Fail(
      Concat("S2: node ", id(), " failed while ", operation, ": ", error.ToString()));
}

// Stops the process, because a replica must not retry a failed write (acceptor_log.h). If the
// simulator did not inject the error, also fails the simulation run.
void Node::OnStorageError(const absl::Status& status) {
  // Damage that overwrites an unreadable sector also makes it readable.
  if (HasReadFailed() ||
      (log_corrupted() && absl::StrContains(status.message(), "readable again"))) {
    world_.Record(id(), "fail", {}, status.ToString());
    world_.coverage.Hit(CoveragePoint::kExitedAfterFailedRead);
    return ExitAndRestart();
  }
  if (!storage_.disk().injects_errors()) {
    world_.verdict.Fail(Concat("S2: node ", id(), " stopped: ", status.ToString()));
  }
  Exit();
}

void Node::Exit() {
  world_.Record(id(), "stop", {});
  coverage_tracker_.OnDied(id());
  process_.Kill();
  CloseConnections();
  ScheduleCleanup();
}

// Defers the cleanup, because the code that detected the failure is still on the stack.
void Node::ScheduleCleanup() {
  world_.loop.After(absl::ZeroDuration(), [this, boot_id = process_.boot_id()] {
    if (!process_.alive() && process_.boot_id() == boot_id) CleanUpProcess();
  });
}

void Node::LosePower() {
  world_.Record(id(), "lose-power", {});
  coverage_tracker_.OnDied(id());
  process_.Kill();
  storage_.disk().LosePower();
  // Recovery does not sync a segment with read errors, so a batch that it has seen may be gone.
  may_have_lost_tail_ |= storage_.disk().num_failed_reads() > failed_reads_before_tail_sync_;
  volatile_state_.reset();
}

void Node::Pause() {
  world_.Record(id(), "pause", {});
  coverage_tracker_.OnPaused(id());
  process_.Pause();
}

void Node::Resume() {
  world_.Record(id(), "resume", {});
  if (process_.paused()) resumed_at_ = world_.loop.now();
  process_.Resume();
}

absl::Duration Node::WakeUpDelay(group::WorkerKind worker_kind) {
  // The driver (the Paxos worker) is exempt, because its next tick would wake it anyway and hide
  // the bug.
  if (IsInjected(Bug::kLoseWakeUps) && worker_kind != group::WorkerKind::kDriver &&
      random_.Chance(0.1)) {
    return absl::InfiniteDuration();
  }
  switch (worker_kind) {
    case group::WorkerKind::kDriver:
      return options_.driver_wake_up_delay == absl::ZeroDuration()
                 ? absl::ZeroDuration()
                 : DrawDuration(random_, options_.driver_wake_up_delay);
    case group::WorkerKind::kApply:
      return DrawDuration(random_, options_.apply_latency);
    default:
      return absl::ZeroDuration();
  }
}

// Returns how long the worker stays blocked. The log and snapshot workers wait for the disk, and
// the applier waits for an injected stall to end.
absl::Duration Node::BusyTime(group::WorkerKind worker_kind) {
  if (worker_kind == group::WorkerKind::kSnapshot) return AfterSnapshotStep();
  if (worker_kind == group::WorkerKind::kApply && apply_stalled_until_ > world_.loop.now()) {
    world_.coverage.Hit(CoveragePoint::kApplyStalled);
    return apply_stalled_until_ - world_.loop.now();
  }
  if (worker_kind != group::WorkerKind::kLog || !volatile_state_->storage.log->has_pending_sync())
    return absl::ZeroDuration();
  const absl::Duration latency = RandomSyncLatency();
  if (snapshot_step() == SnapshotStep::kTruncateLog) {
    process_.After(latency / 2, [this] { RunSnapshotHook(SnapshotStage::kTruncated); });
  }
  if (IsInjected(Bug::kReleaseBeforeSync)) {
    process_.After(latency, [this] { CompleteLogSyncs(); });
    return absl::ZeroDuration();
  }
  return latency;
}

void Node::BeforeWorkerRuns(group::WorkerKind worker_kind) {
  if (worker_kind == group::WorkerKind::kLog && !IsInjected(Bug::kReleaseBeforeSync))
    CompleteLogSyncs();
  if (worker_kind == group::WorkerKind::kSnapshot) BeforeSnapshotStep();
}

void Node::CompleteLogSyncs() {
  if (!volatile_state_->storage.log->has_pending_sync()) return;
  storage_.disk().Settle();
  const std::vector<paxos::Record> durable_records = volatile_state_->storage.log->Settle();
  observer_.OnDurable(id(), durable_records);
  for (const paxos::Record& record : durable_records) {
    coverage_tracker_.OnDurable(id(), record);
    world_.Record(id(), "logged", {{"kind", record.index()}},
                  world_.trace.is_printing() ? scenarios::FormatRecord(record) : "");
    may_vote_ = may_vote_ || std::holds_alternative<paxos::MayVoteRecord>(record);
  }
}

absl::Duration Node::RandomSyncLatency() {
  const absl::Duration latency = DrawDuration(disk_random_, options_.sync_latency * disk_slowdown_);
  disk_busy_until_ = std::max(disk_busy_until_, world_.loop.now() + latency);
  return latency;
}

std::optional<paxos::ReplicaStatus> Node::Status() const {
  if (!HasJoined()) return std::nullopt;
  return volatile_state_->core->status();
}

absl::Duration Node::quorum_contact_age() const {
  return volatile_state_->core->status().ticks_since_quorum_contact * options_.tick_interval;
}

absl::StatusOr<uint32_t> Node::StateHash() const {
  return volatile_state_->storage.state->Get()->machine->Hash();
}

kv::ClusterVersion Node::cluster_version() const {
  return volatile_state_->storage.state->View()->cluster_version();
}

}  // namespace synod::sim
