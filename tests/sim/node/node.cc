#include "tests/sim/node/node.h"

#include <algorithm>
#include <utility>

#include "tests/scenarios/words.h"
#include "tests/sim/checks/kv_model.h"
#include "tests/sim/world/say.h"
#include "tests/support/unread.h"

namespace synod::sim {

Node::Node(World& world, const Surroundings& around, NodeOptions options, Random random)
    : world_(world),
      network_(around.network),
      observer_(around.observer),
      spotter_(around.spotter),
      nodes_(around.nodes),
      leases_(around.leases),
      options_(std::move(options)),
      random_(random.Fork()),
      disk_random_(random.Fork()),
      process_(world.loop),
      storage_({options_.replica.self, options_.voters, options_.segment_bytes, options_.dedup},
               random.Fork(), world.coverage,
               {[this](Slot slot, absl::Span<const kv::Result> results) {
                  std::string flat;
                  for (const kv::Result& result : results) {
                    flat += Flatten(result);
                    if (leases_ != nullptr) leases_->OnApplied(result);
                    if (std::holds_alternative<kv::AlarmResponse>(result.response)) {
                      world_.verdict.Fail("E2: a leader takes equal stores for different ones");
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
                            ? life_->core->status().chosen_through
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
  if (life_) Bury();
  process_.Start();
  spotter_.OnStarted(id());
  world_.Note(id(), "start", {{"life", process_.life()}});
  Recover();
}

void Node::Recover() {
  // What is struck from now on shows at the next start; this one may die before it has joined.
  state_was_struck_ = std::exchange(state_struck_, false) || state_was_struck_;
  auto opened = storage_.Open();
  if (!opened.ok()) {
    OnStorageError(opened.status());
    return;
  }
  life_ = std::make_unique<Life>();
  Life& life = *life_;
  life.storage = *std::move(opened);
  process_.After(SyncLatency(), [this] { Join(); });
}

void Node::Join() {
  // Opening the log wrote and synced too; until now a crash could have taken that back.
  storage_.disk().Settle();
  Life& life = *life_;
  paxos::RecoveredState recovered = std::move(life.storage.recovered);
  world_.Note(id(), "recover", {{"applied", recovered.applied.value()}},
              world_.trace.printed() ? scenarios::RecoveredWords(recovered) : "");
  const bool struck = std::exchange(state_was_struck_, false);
  if (storage_.TakeStateLost() || struck) {
    observer_.OnDurableState(id(), recovered.applied);
  }
  observer_.OnRecovered(id(), recovered, !life.storage.log->damage().empty());
  CheckTruncation();
  BendRecovered(recovered);
  if (!recovered.unknown.empty()) world_.coverage.Saw(Situation::kLostVoteReported);
  if (recovered.lost_through) world_.coverage.Saw(Situation::kLostSlotsReported);
  MakeGroup(std::move(recovered));
  StartSnapshots();
  spotter_.OnJoined(id());
  world_.Note(id(), "join", {{"applied", applied().value()}});
  life.log_writer->Start();
  life.group->Start();
  RemoveIdleSnapshots();
}

void Node::MakeGroup(paxos::RecoveredState recovered) {
  testing::Unread& unread = testing::Unread::OfThisThread();
  Life& life = *life_;
  life.workers =
      std::make_unique<Workers>(world_.loop, process_,
                                Workers::Hooks{[this](group::Task task) { return DelayOf(task); },
                                               [this](group::Task task) { return BusyWith(task); },
                                               [this](group::Task task) { BeginTurn(task); }});
  life.log_writer = std::make_unique<group::LogWriter>(
      group::LogWriter::Surroundings{life.storage.log.get(), &unread.metrics, &unread.lines,
                                     &clock_},
      life.workers->New(group::Task::kLog),
      [this](absl::string_view, const absl::Status& why) { OnStorageError(why); }, options_.tick);

  paxos::ReplicaOptions replica = options_.replica;
  replica.seed = random_.Next();
  BendOptions(replica);
  group::Group::Options options{
      .self = id(),
      .driver = {.group = kGroup,
                 .ticks = group::Ticks(options_.tick, options_.replica.election_ticks),
                 .leader_patience = 4 * options_.replica.election_ticks * options_.tick,
                 .max_log_bytes = options_.max_log_bytes,
                 .refuse_commands_above = options_.refuse_commands_above,
                 .drop_messages_above = options_.drop_messages_above},
      .applier = options_.applier,
      .first_sequence = Injected(Bug::kReuseCommandIds) ? 1 : random_.Next()};
  options.applier.self = id();
  options.applier.window = options_.replica.window;
  group::Group::Recovered known{recovered.vote_floor, recovered.configurations};
  auto core = std::make_unique<ObservedCore>(
      ObservedCore::Identity{id(), process_.life(), options_.replica.election_ticks, options_.bug},
      ObservedCore::Surroundings{world_, observer_, spotter_, *life.storage.log},
      paxos::Replica::New(std::move(replica), std::move(recovered)), random_.Fork());
  life.core = core.get();
  life.group = std::make_unique<group::Group>(
      options,
      group::Group::Surroundings{life.workers.get(), life.storage.log.get(), life.log_writer.get(),
                                 life.storage.state.get(), this, &unread.metrics, &unread.lines,
                                 &clock_},
      std::move(core), std::move(known));
  life.comparison = std::make_unique<group::Comparison>(
      options_.compare_interval, life.group.get(),
      [this](const group::Comparison::Question& question, const auto& done) {
        process_.After(options_.hash_latency, [=, this] {
          done(nodes_[question.member.value() - 1]->HashStore(question.revision));
        });
      });
  if (leases_ == nullptr) return;
  life.leases = std::make_unique<group::LeaseKeeper>(
      group::LeaseKeeper::Options{.election_timeout =
                                      options_.replica.election_ticks * options_.tick},
      life.group.get());
}

void Node::Kill() {
  world_.Note(id(), "kill", {});
  spotter_.OnDied(id());
  process_.Kill();
  Bury();
}

void Node::Retire() {
  retired_ = true;
  if (!process_.alive()) return;
  world_.Note(id(), "retire", {});
  spotter_.OnDied(id());
  process_.Kill();
  BuryLater();
}

void Node::Wipe() {
  if (process_.alive()) Kill();
  if (life_) Bury();
  world_.Note(id(), "wipe", {});
  storage_.Wipe();
  observer_.OnWiped(id());
  truncated_for_ = Slot();
  wiped_ = true;
}

void Node::LoseEngine() {
  if (process_.alive()) Kill();
  if (life_) Bury();
  world_.Note(id(), "lose-engine", {});
  world_.coverage.Saw(Situation::kEngineLost);
  observer_.OnDurableState(id(), Slot());
  storage_.LoseState();
}

std::string Node::Strike(Damage damage, Random random) {
  std::string place = storage_.disk().Strike(damage, kLogDir, random);
  log_struck_ = log_struck_ || !place.empty();
  world_.Note(id(), "strike", {{"damage", static_cast<uint64_t>(damage)}}, place);
  return place;
}

// A process that is killed tidies nothing up.
void Node::Bury() {
  storage_.disk().KillProcess();
  life_.reset();
}

// A replica that cannot write must stop, not try again (acceptor_log.h). A sound disk has no
// errors.
void Node::OnStorageError(const absl::Status& status) {
  if (!storage_.disk().troubled()) {
    world_.verdict.Fail(Say("node ", id(), " stops: ", status.ToString()));
  }
  world_.Note(id(), "stop", {});
  spotter_.OnDied(id());
  process_.Kill();
  BuryLater();
}

// The code that found the reason to stop is still running.
void Node::BuryLater() {
  world_.loop.After(absl::ZeroDuration(), [this, life = process_.life()] {
    if (!process_.alive() && process_.life() == life) Bury();
  });
}

void Node::LosePower() {
  world_.Note(id(), "lose-power", {});
  spotter_.OnDied(id());
  process_.Kill();
  storage_.disk().LosePower();
  life_.reset();
}

void Node::Pause() {
  world_.Note(id(), "pause", {});
  spotter_.OnPaused(id());
  process_.Pause();
}

void Node::Resume() {
  world_.Note(id(), "resume", {});
  if (process_.paused()) resumed_at_ = world_.loop.now();
  process_.Resume();
}

void Node::RemoveIdleSnapshots() {
  life_->giver->RemoveIdle();
  process_.After(options_.snapshot.keep / 4, [this] { RemoveIdleSnapshots(); });
}

absl::Duration Node::DelayOf(group::Task task) {
  // The driver is left out: its next tick would make up for it.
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

// The log's worker waits for its device, the applier for the end of a stall.
absl::Duration Node::BusyWith(group::Task task) {
  if (task == group::Task::kApply && apply_stalled_until_ > world_.loop.now()) {
    world_.coverage.Saw(Situation::kApplyStalled);
    return apply_stalled_until_ - world_.loop.now();
  }
  if (task != group::Task::kLog || !life_->storage.log->device_busy()) return absl::ZeroDuration();
  const absl::Duration latency = SyncLatency();
  if (life_->fetching) {
    process_.After(latency / 2, [this] { Spring(SnapshotMoment::kTruncated); });
  }
  if (Injected(Bug::kReleaseBeforeSync)) {
    process_.After(latency, [this] { SettleLog(); });
    return absl::ZeroDuration();
  }
  return latency;
}

void Node::BeginTurn(group::Task task) {
  if (task == group::Task::kLog && !Injected(Bug::kReleaseBeforeSync)) SettleLog();
}

void Node::SettleLog() {
  if (!life_->storage.log->device_busy()) return;
  storage_.disk().Settle();
  const std::vector<paxos::Record> durable = life_->storage.log->Settle();
  observer_.OnDurable(id(), durable);
  for (const paxos::Record& record : durable) {
    spotter_.OnDurable(id(), record);
    world_.Note(id(), "logged", {{"kind", record.body.index()}},
                world_.trace.printed() ? scenarios::RecordWords(record.body) : "");
    may_vote_ = may_vote_ || std::holds_alternative<paxos::MayVoteRecord>(record.body);
  }
}

void Node::Receive(paxos::Message message) {
  if (!Joined()) return;  // still recovering
  std::vector<paxos::Message> messages;
  messages.push_back(std::move(message));
  life_->group->Receive(std::move(messages));
}

void Node::Send(std::vector<paxos::Message> messages) {
  for (paxos::Message& message : messages) {
    if (options_.bug != Bug::kNone) message = BendMessage(std::move(message));
    observer_.OnSend(message, process_.life());
    spotter_.OnSend(message);
    network_.Send(message);
  }
}

void Node::OnStatus(const paxos::ReplicaStatus&, absl::Duration) {}

// A node that was removed, or whose log is not the one that the others know, must not go on.
void Node::OnWiped() {
  world_.coverage.Saw(Situation::kWipedNodeStopped);
  Retire();
}

void Node::OnRemoved() {
  world_.coverage.Saw(Situation::kMemberRemoved);
  Retire();
}

void Node::OnStateFailure(const group::State&, absl::string_view doing, const absl::Status& why) {
  world_.verdict.Fail(Say("node ", id(), " fails at ", doing, ": ", why.ToString()));
}

absl::Duration Node::SyncLatency() {
  const absl::Duration latency = DrawDuration(disk_random_, options_.sync_latency * disk_slowness_);
  disk_busy_until_ = std::max(disk_busy_until_, world_.loop.now() + latency);
  return latency;
}

std::optional<paxos::ReplicaStatus> Node::Status() const {
  if (!Joined()) return std::nullopt;
  return life_->core->status();
}

absl::Duration Node::quorum_contact_age() const {
  return life_->core->status().ticks_since_quorum_contact * options_.tick;
}

absl::StatusOr<kv::HashResponse> Node::HashStore(kv::Revision revision) const {
  if (!Joined()) return absl::UnavailableError("it is down");
  const auto hash = life_->storage.state->View()->Hash(revision, [] { return false; });
  if (hash.error != kv::Error::kNone) return absl::OutOfRangeError("it has no such revision");
  world_.coverage.Saw(Situation::kStoreCompared);
  return hash.response;
}

absl::StatusOr<uint32_t> Node::StateHash() const {
  return life_->storage.state->Get()->machine->Hash();
}

}  // namespace synod::sim
