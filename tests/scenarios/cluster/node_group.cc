// The part of Node that creates the replication group and describes the group's activity in the
// scenario's output.
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "tests/scenarios/cluster/format.h"
#include "tests/scenarios/cluster/node.h"
#include "tests/support/forwarding_replica.h"
#include "tests/support/memory_engine.h"
#include "tests/support/null_telemetry.h"

namespace synod::scenarios {
namespace {

const group::Ticks kTicks(absl::Milliseconds(100), paxos::ReplicaOptions().election_ticks);

std::string FormatRole(const paxos::ReplicaStatus& status) {
  switch (status.role) {
    case paxos::Role::kPreVoting:
      return "starts a pre-vote";
    case paxos::Role::kPreparing:
      return absl::StrCat("prepares ballot ", FormatBallot(status.promised));
    case paxos::Role::kLeader:
      return absl::StrCat("wins the election at ballot ", FormatBallot(status.leader_ballot));
    case paxos::Role::kFollower:
      break;
  }
  if (!status.leader) return "has no leader";
  return absl::StrCat("follows ", NodeName(status.leader), " at ballot ",
                      FormatBallot(status.leader_ballot));
}

}  // namespace

class Node::ReportingReplica final : public testing::ForwardingReplica {
 public:
  ReportingReplica(Node& node, std::unique_ptr<paxos::Replica> core)
      : ForwardingReplica(std::move(core)), node_(node) {}

  void Step(paxos::Message message) override {
    core_->Step(std::move(message));
    node_.ReportChanges();
  }
  void Tick() override {
    core_->Tick();
    node_.ReportChanges();
  }
  void OnPeerDown(NodeId peer) override {
    core_->OnPeerDown(peer);
    node_.ReportChanges();
  }
  void TransferLeadership(NodeId to) override {
    core_->TransferLeadership(to);
    if (core_->HasReady()) return;  // success: a heartbeat announces the transfer
    node_.Report(Level::kResult, absl::StrCat("cannot transfer leadership to ", NodeName(to)));
  }
  void OnPersisted(paxos::PersistToken token) override {
    for (; !unsynced_records_.empty() && unsynced_records_.front().first <= token;
         unsynced_records_.pop_front()) {
      if (!node_.deps_.transcript.IsEnabled(Level::kRecord)) continue;
      node_.Report(Level::kRecord,
                   absl::StrCat("logs ", FormatRecord(unsynced_records_.front().second)));
    }
    core_->OnPersisted(token);
    node_.ReportChanges();
  }
  paxos::Ready TakeReady() override {
    paxos::Ready ready = core_->TakeReady();
    for (const paxos::ChosenValue& chosen : ready.chosen) {
      node_.unapplied_values_.insert_or_assign(chosen.slot, chosen.value);
    }
    for (const paxos::Record& record : ready.records)
      unsynced_records_.emplace_back(ready.token, record);
    node_.ReportChanges();
    return ready;
  }

 private:
  Node& node_;
  std::deque<std::pair<paxos::PersistToken, paxos::Record>> unsynced_records_;
};

// A state machine that does nothing but store the applied values in the Node.
class Node::RecordingStateMachine final : public kv::StateMachine {
 public:
  explicit RecordingStateMachine(Node& node)
      : node_(node), configurations_(node.state_.configurations.Encode()) {}

  Slot applied() const override { return node_.state_.slot; }
  std::pair<Slot, kv::LogDigest> applied_log() const override { return {}; }
  kv::ClusterVersion cluster_version() const override { return kv::kInitialClusterVersion; }
  const std::string& configurations() const override { return configurations_; }
  absl::StatusOr<std::vector<kv::Result>> Apply(absl::Span<const kv::SlotCommands> slots,
                                                ResponseFilter) override {
    std::vector<kv::Result> results;
    for (const kv::SlotCommands& slot : slots) {
      if (!slot.configurations.empty()) configurations_ = std::string(slot.configurations);
      if (slot.slot <= applied()) continue;  // already covered by a snapshot
      node_.Apply(slot.slot);
      results.resize(results.size() + slot.commands.size());
    }
    return results;
  }
  std::shared_ptr<const kv::ReadView> View() const override { return nullptr; }
  kv::Error Precheck(const kv::Request&, const kv::CommandHeader&) const override {
    return kv::Error::kNone;
  }
  absl::StatusOr<bool> Sweep() override { return false; }
  void SetDefragmenting(bool) override {}
  bool is_defragmenting() const override { return false; }
  kv::Revision min_viewed_compact_revision() const override { return 0; }
  uint64_t garbage_bytes() const override { return 0; }
  absl::StatusOr<Slot> DurableAppliedSlot() override { return node_.durable_state_.slot; }
  absl::StatusOr<uint32_t> Hash() const override { return 0; }

 private:
  Node& node_;
  std::string configurations_;
};

std::shared_ptr<group::State> Node::NewState() {
  auto state = std::make_shared<group::State>();
  state->engine = storage::OpenMemoryEngine(std::make_shared<storage::MemoryDisk>()).value();
  state->machine = std::make_unique<RecordingStateMachine>(*this);
  return state;
}

void Node::MakeGroup(paxos::RecoveredState recovered) {
  testing::NullTelemetry& telemetry = testing::NullTelemetry::ForThisThread();
  applied_state_.Replace(NewState());

  group::Group::Options options{
      .self = id(),
      .driver = {.ticks = kTicks,
                 .no_leader_timeout = 3 * kTicks.election_ticks() * kTicks.tick(),
                 .reject_commands_backlog_bytes = options_.reject_commands_backlog_bytes,
                 .drop_messages_backlog_bytes = options_.drop_messages_backlog_bytes},
      .applier = {.self = id(),
                  .window = options_.window,
                  .max_batch_slots = 1,
                  .durable_check_interval = kTicks.tick()},
      .first_sequence = last_command_sequence_ + 1};
  // The scenario state machine accepts any text as a command.
  if (options_.state == nullptr) options.is_decodable = [](absl::string_view) { return true; };
  const group::Group::Recovered group_state{recovered.votes_discarded_through,
                                            recovered.configurations};

  paxos::ReplicaOptions replica_options;
  replica_options.self = id();
  replica_options.window = options_.window;
  replica_options.seed = 1000 * boot_count_ + id().value();
  auto core = std::make_unique<ReportingReplica>(
      *this, paxos::Replica::New(std::move(replica_options), std::move(recovered)));
  core_ = core.get();
  reported_status_ = status();
  group_ = std::make_unique<group::Group>(
      options,
      group::Group::Deps{&workers_, log_.get(),
                         options_.state == nullptr ? &applied_state_ : options_.state, this,
                         &telemetry.metrics, &telemetry.logger, &clock_},
      std::move(core), group_state);
  group_->Start();
}

void Node::OnLogFailure(absl::string_view operation, const absl::Status& error) {
  SYNOD_CHECK(false) << operation << ": " << error;
}

void Node::Tick() {
  clock_.Advance(kTicks.tick());
  workers_.Run();
}

void Node::Apply(Slot slot) {
  const paxos::Value value = unapplied_values_.extract(slot).mapped();
  state_.slot = slot;
  state_.values.emplace(slot, value);
  const bool takes_effect = state_.configurations.Choose(slot, value, options_.window);
  if (!deps_.transcript.IsEnabled(Level::kChange)) return;
  std::string text = FormatValue(value);
  if (takes_effect) {
    absl::StrAppend(&text, ", effective from slot ",
                    state_.configurations.latest().effective_from.value());
  } else if (value.kind() == paxos::Value::Kind::kConfiguration) {
    absl::StrAppend(&text, ", ignored (superseded by another change)");
  }
  Report(Level::kChange, absl::StrCat("applies slot ", slot.value(), ": ", text));
}

void Node::ReportChanges() {
  const paxos::ReplicaStatus previous = std::exchange(reported_status_, status());
  if (!deps_.transcript.IsEnabled(Level::kChange)) return;
  const paxos::ReplicaStatus& current = reported_status_;
  if (FormatRole(previous) != FormatRole(current)) Report(Level::kChange, FormatRole(current));
  if (current.leader_serving && !previous.leader_serving) {
    Report(Level::kChange, "becomes the active leader");
  }
  if (current.may_vote && !previous.may_vote) Report(Level::kChange, "can now vote");
  if (current.wiped && !previous.wiped) {
    Report(Level::kChange, "was wiped: its peers know a different log incarnation");
  }
  if (current.sealed_slot > previous.sealed_slot) {
    Report(Level::kChange, absl::StrCat("learns that the configuration chosen in slot ",
                                        current.sealed_slot.value(), " is sealed"));
  }
  if (current.removed && !previous.removed) Report(Level::kChange, "is removed and can shut down");
}

}  // namespace synod::scenarios
