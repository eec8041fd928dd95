#include "tests/sim/node/node.h"

#include <algorithm>
#include <utility>

#include "tests/scenarios/format.h"
#include "tests/sim/checks/kv_model.h"
#include "tests/sim/world/format.h"
#include "tests/support/null_telemetry.h"

namespace synod::sim {

Node::Node(World& world, const Deps& deps, NodeOptions options, Random random)
    : world_(world),
      network_(deps.network),
      observer_(deps.observer),
      coverage_tracker_(deps.coverage_tracker),
      nodes_(deps.nodes),
      leases_(deps.leases),
      options_(std::move(options)),
      random_(random.Fork()),
      disk_random_(random.Fork()),
      process_(world.loop),
      storage_({options_.replica.self, options_.voters, options_.segment_bytes, options_.dedup},
               random.Fork(), world.coverage,
               {[this](Slot slot, absl::Span<const kv::Result> results) {
                  std::string flat;
                  for (const kv::Result& result : results) {
                    flat += SerializeForComparison(result);
                    if (leases_ != nullptr) leases_->OnApplied(result);
                    if (std::holds_alternative<kv::AlarmResponse>(result.response)) {
                      world_.verdict.Fail(
                          "E2: the leader raised a corruption alarm for identical stores");
                    }
                  }
                  observer_.OnApplied(id(), slot, HashBytes(flat));
                },
                [this](Slot durable) {
                  observer_.OnDurableState(id(), durable);
                  return Injected(Bug::kDurableEarly) ? applied() : durable;
                }},
               [this](Slot slot) {
                 return Injected(Bug::kTruncateEarly) && Joined()
                            ? boot_->core->status().chosen_through
                            : slot;
               }),
      snapshot_random_(random.Fork()),
      request_timeout_(options_.request_timeout) {
  network_.Attach(id(), [this](paxos::Message message) {
    if (process_.responsive()) return Receive(std::move(message));
    process_.After(absl::ZeroDuration(),
                   [this, message = std::move(message)]() mutable { Receive(std::move(message)); });
  });
  if (Injected(Bug::kIgnoreSyncs)) storage_.disk().IgnoreFileSyncs();
  if (Injected(Bug::kIgnoreDirectorySyncs)) storage_.disk().IgnoreDirectorySyncs();
}

Node::~Node() = default;

void Node::Start() {
  if (boot_) CleanUpProcess();
  process_.Start();
  coverage_tracker_.OnStarted(id());
  world_.Record(id(), "start", {{"boot", process_.boot_id()}});
  Recover();
}

void Node::Recover() {
  // Corruption injected from now on is detected at the next start. Earlier corruption stays
  // recorded, because this process may die before it joins.
  state_was_corrupted_ = std::exchange(state_corrupted_, false) || state_was_corrupted_;
  auto opened = storage_.Open();
  if (!opened.ok()) {
    OnStorageError(opened.status());
    return;
  }
  boot_ = std::make_unique<BootState>();
  BootState& boot = *boot_;
  boot.storage = *std::move(opened);
  process_.After(SyncLatency(), [this] { Join(); });
}

void Node::Join() {
  // Opening the log also issued writes and syncs, which a crash could have undone until now.
  storage_.disk().Settle();
  BootState& boot = *boot_;
  paxos::RecoveredState recovered = std::move(boot.storage.recovered);
  world_.Record(id(), "recover", {{"applied", recovered.applied.value()}},
                world_.trace.printed() ? scenarios::FormatRecoveredState(recovered) : "");
  const bool corrupted = std::exchange(state_was_corrupted_, false);
  if (storage_.TakeStateLost() || corrupted) {
    observer_.OnDurableState(id(), recovered.applied);
  }
  observer_.OnRecovered(id(), recovered, !boot.storage.log->damage().empty());
  CheckTruncation();
  InjectRecoveryBugs(recovered);
  if (!recovered.unknown.empty()) world_.coverage.Hit(CoveragePoint::kLostVoteReported);
  if (recovered.lost_through) world_.coverage.Hit(CoveragePoint::kLostSlotsReported);
  MakeGroup(std::move(recovered));
  StartSnapshots();
  coverage_tracker_.OnJoined(id());
  world_.Record(id(), "join", {{"applied", applied().value()}});
  boot.log_writer->Start();
  boot.group->Start();
  RemoveIdleSnapshots();
}

void Node::MakeGroup(paxos::RecoveredState recovered) {
  testing::NullTelemetry& sinks = testing::NullTelemetry::ForThisThread();
  BootState& boot = *boot_;
  boot.workers =
      std::make_unique<Workers>(world_.loop, process_,
                                Workers::Hooks{[this](group::Task task) { return DelayOf(task); },
                                               [this](group::Task task) { return BusyTime(task); },
                                               [this](group::Task task) { BeforeRun(task); }});
  boot.log_writer = std::make_unique<group::LogWriter>(
      group::LogWriter::Deps{boot.storage.log.get(), &sinks.metrics, &sinks.logger, &clock_},
      boot.workers->New(group::Task::kLog),
      [this](absl::string_view, const absl::Status& error) { OnStorageError(error); },
      options_.tick);

  paxos::ReplicaOptions replica = options_.replica;
  replica.seed = random_.Next();
  InjectOptionBugs(replica);
  group::Group::Options options{
      .self = id(),
      .driver = {.group = kGroup,
                 .ticks = group::Ticks(options_.tick, options_.replica.election_ticks),
                 .no_leader_timeout = 4 * options_.replica.election_ticks * options_.tick,
                 .max_log_bytes = options_.max_log_bytes,
                 .reject_commands_above = options_.reject_commands_above,
                 .drop_messages_above = options_.drop_messages_above},
      .applier = options_.applier,
      .first_sequence = Injected(Bug::kReuseCommandIds) ? 1 : random_.Next()};
  options.applier.self = id();
  options.applier.window = options_.replica.window;
  group::Group::Recovered known{recovered.vote_floor, recovered.configurations};
  auto core = std::make_unique<ObservedCore>(
      ObservedCore::Identity{id(), process_.boot_id(), options_.replica.election_ticks,
                             options_.bug},
      ObservedCore::Deps{world_, observer_, coverage_tracker_, *boot.storage.log},
      paxos::Replica::New(std::move(replica), std::move(recovered)), random_.Fork());
  boot.core = core.get();
  boot.group = std::make_unique<group::Group>(
      options,
      group::Group::Deps{boot.workers.get(), boot.storage.log.get(), boot.log_writer.get(),
                         boot.storage.state.get(), this, &sinks.metrics, &sinks.logger, &clock_},
      std::move(core), std::move(known));
  boot.corruption_checker = std::make_unique<group::CorruptionChecker>(
      options_.corruption_check_interval, boot.group.get(),
      [this](const group::CorruptionChecker::HashQuery& query, const auto& done) {
        process_.After(options_.hash_latency, [=, this] {
          done(nodes_[query.member.value() - 1]->HashStore(query.revision));
        });
      });
  if (leases_ == nullptr) return;
  boot.lessor = std::make_unique<group::Lessor>(
      group::Lessor::Options{.election_timeout = options_.replica.election_ticks * options_.tick},
      boot.group.get());
}

void Node::Kill() {
  world_.Record(id(), "kill", {});
  coverage_tracker_.OnDied(id());
  process_.Kill();
  CleanUpProcess();
}

void Node::Retire() {
  retired_ = true;
  if (!process_.alive()) return;
  world_.Record(id(), "retire", {});
  coverage_tracker_.OnDied(id());
  process_.Kill();
  ScheduleCleanup();
}

void Node::Wipe() {
  if (process_.alive()) Kill();
  if (boot_) CleanUpProcess();
  world_.Record(id(), "wipe", {});
  storage_.Wipe();
  observer_.OnWiped(id());
  truncated_for_ = Slot();
  wiped_ = true;
}

void Node::LoseEngine() {
  if (process_.alive()) Kill();
  if (boot_) CleanUpProcess();
  world_.Record(id(), "lose-engine", {});
  world_.coverage.Hit(CoveragePoint::kEngineLost);
  observer_.OnDurableState(id(), Slot());
  storage_.LoseState();
}

std::string Node::CorruptLog(Damage damage, Random random) {
  std::string location = storage_.disk().CorruptLog(damage, kLogDir, random);
  log_corrupted_ = log_corrupted_ || !location.empty();
  world_.Record(id(), "strike", {{"damage", static_cast<uint64_t>(damage)}}, location);
  return location;
}

// Disables the disk first, because a killed process cannot write during cleanup.
void Node::CleanUpProcess() {
  storage_.disk().KillProcess();
  boot_.reset();
}

// A replica that cannot write must stop instead of retrying (acceptor_log.h). An error that was not
// injected fails the run.
void Node::OnStorageError(const absl::Status& status) {
  if (!storage_.disk().injects_errors()) {
    world_.verdict.Fail(Concat("node ", id(), " stopped: ", status.ToString()));
  }
  world_.Record(id(), "stop", {});
  coverage_tracker_.OnDied(id());
  process_.Kill();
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
  boot_.reset();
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

void Node::RemoveIdleSnapshots() {
  boot_->snapshot_sender->RemoveIdle();
  process_.After(options_.snapshot.idle_timeout / 4, [this] { RemoveIdleSnapshots(); });
}

absl::Duration Node::DelayOf(group::Task task) {
  // Exempt the driver, because its next tick would mask the lost wake-up.
  if (Injected(Bug::kLoseWakeUps) && task != group::Task::kDrive && random_.Chance(0.1)) {
    return absl::InfiniteDuration();
  }
  switch (task) {
    case group::Task::kDrive:
      return options_.ready_delay == absl::ZeroDuration()
                 ? absl::ZeroDuration()
                 : DrawDuration(random_, options_.ready_delay);
    case group::Task::kApply:
      return DrawDuration(random_, options_.apply_latency);
    default:
      return absl::ZeroDuration();
  }
}

// Returns how long the worker stays blocked. The log worker waits for the disk, and the applier
// waits for a stall to end.
absl::Duration Node::BusyTime(group::Task task) {
  if (task == group::Task::kApply && apply_stalled_until_ > world_.loop.now()) {
    world_.coverage.Hit(CoveragePoint::kApplyStalled);
    return apply_stalled_until_ - world_.loop.now();
  }
  if (task != group::Task::kLog || !boot_->storage.log->device_busy()) return absl::ZeroDuration();
  const absl::Duration latency = SyncLatency();
  if (boot_->fetching) {
    process_.After(latency / 2, [this] { RunSnapshotHook(SnapshotStage::kTruncated); });
  }
  if (Injected(Bug::kReleaseBeforeSync)) {
    process_.After(latency, [this] { SettleLog(); });
    return absl::ZeroDuration();
  }
  return latency;
}

void Node::BeforeRun(group::Task task) {
  if (task == group::Task::kLog && !Injected(Bug::kReleaseBeforeSync)) SettleLog();
}

void Node::SettleLog() {
  if (!boot_->storage.log->device_busy()) return;
  storage_.disk().Settle();
  const std::vector<paxos::Record> durable = boot_->storage.log->Settle();
  observer_.OnDurable(id(), durable);
  for (const paxos::Record& record : durable) {
    coverage_tracker_.OnDurable(id(), record);
    world_.Record(id(), "logged", {{"kind", record.body.index()}},
                  world_.trace.printed() ? scenarios::FormatRecord(record.body) : "");
    may_vote_ = may_vote_ || std::holds_alternative<paxos::MayVoteRecord>(record.body);
  }
}

void Node::Receive(paxos::Message message) {
  if (!Joined()) return;  // Still recovering.
  std::vector<paxos::Message> messages;
  messages.push_back(std::move(message));
  boot_->group->Receive(std::move(messages));
}

void Node::Send(std::vector<paxos::Message> messages) {
  for (paxos::Message& message : messages) {
    if (options_.bug != Bug::kNone) message = InjectMessageBugs(std::move(message));
    observer_.OnSend(message, process_.boot_id());
    coverage_tracker_.OnSend(message);
    network_.Send(message);
  }
}

void Node::OnStatus(const paxos::ReplicaStatus&, absl::Duration) {}

// A node must stop if it was removed or if its log does not match the incarnation known to its
// peers.
void Node::OnWiped() {
  world_.coverage.Hit(CoveragePoint::kWipedNodeStopped);
  Retire();
}

void Node::OnRemoved() {
  world_.coverage.Hit(CoveragePoint::kMemberRemoved);
  Retire();
}

void Node::OnStateFailure(const group::State&, absl::string_view operation,
                          const absl::Status& error) {
  world_.verdict.Fail(Concat("node ", id(), " failed while ", operation, ": ", error.ToString()));
}

absl::Duration Node::SyncLatency() {
  const absl::Duration latency = DrawDuration(disk_random_, options_.sync_latency * disk_slowdown_);
  disk_busy_until_ = std::max(disk_busy_until_, world_.loop.now() + latency);
  return latency;
}

std::optional<paxos::ReplicaStatus> Node::Status() const {
  if (!Joined()) return std::nullopt;
  return boot_->core->status();
}

absl::Duration Node::quorum_contact_age() const {
  return boot_->core->status().ticks_since_quorum_contact * options_.tick;
}

absl::StatusOr<kv::HashResponse> Node::HashStore(kv::Revision revision) const {
  if (!Joined()) return absl::UnavailableError("member is down");
  const auto hash = boot_->storage.state->View()->Hash(revision, [] { return false; });
  if (hash.error != kv::Error::kNone) return absl::OutOfRangeError("revision is not available");
  world_.coverage.Hit(CoveragePoint::kStoreCompared);
  return hash.response;
}

absl::StatusOr<uint32_t> Node::StateHash() const {
  return boot_->storage.state->Get()->machine->Hash();
}

}  // namespace synod::sim
