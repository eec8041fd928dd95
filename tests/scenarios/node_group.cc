// The part of Node that creates the group and reports its activity to the transcript.
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "tests/scenarios/format.h"
#include "tests/scenarios/node.h"
#include "tests/support/forwarding_replica.h"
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
      return absl::StrCat("leads at ballot ", FormatBallot(status.leader_ballot));
    case paxos::Role::kFollower:
      break;
  }
  if (!status.leader) return "has no leader";
  return absl::StrCat("follows ", NodeName(status.leader), " at ballot ",
                      FormatBallot(status.leader_ballot));
}

}  // namespace

class Node::Core final : public testing::ForwardingReplica {
 public:
  Core(Node& node, std::unique_ptr<paxos::Replica> core)
      : ForwardingReplica(std::move(core)), node_(node) {}

  void Step(paxos::Message message) override {
    core_->Step(std::move(message));
    node_.ReportChanges();
  }
  void Tick() override {
    core_->Tick();
    node_.ReportChanges();
  }
  void TransferLeadership(NodeId to) override {
    core_->TransferLeadership(to);
    if (core_->HasReady()) return;  // the heartbeat that announces the transfer
    node_.Report(Level::kResult, absl::StrCat("cannot transfer leadership to ", NodeName(to)));
  }
  void Persisted(paxos::PersistToken token) override {
    for (; !unlogged_.empty() && unlogged_.front().first <= token; unlogged_.pop_front()) {
      if (!node_.deps_.transcript.IsEnabled(Level::kRecord)) continue;
      node_.Report(Level::kRecord,
                   absl::StrCat("logs ", FormatRecord(unlogged_.front().second.body)));
    }
    core_->Persisted(token);
    node_.ReportChanges();
  }
  paxos::Ready TakeReady() override {
    paxos::Ready ready = core_->TakeReady();
    for (const paxos::ChosenValue& chosen : ready.chosen) {
      node_.chosen_.insert_or_assign(chosen.slot, chosen.value);
    }
    for (const paxos::Record& record : ready.records) unlogged_.emplace_back(ready.token, record);
    node_.ReportChanges();
    return ready;
  }

 private:
  Node& node_;
  std::deque<std::pair<paxos::PersistToken, paxos::Record>> unlogged_;
};

// State machine that stores its state in the Node.
class Node::Machine final : public kv::StateMachine {
 public:
  explicit Machine(Node& node)
      : node_(node), configurations_(node.state_.configurations.Encode()) {}

  Slot applied() const override { return node_.state_.slot; }
  const std::string& configurations() const override { return configurations_; }
  absl::StatusOr<std::vector<kv::Result>> Apply(absl::Span<const kv::SlotCommands> slots,
                                                KeepResponse) override {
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
  absl::StatusOr<Slot> DurableApplied() override { return node_.durable_.slot; }
  absl::StatusOr<uint32_t> Hash() const override { return 0; }

 private:
  Node& node_;
  std::string configurations_;
};

std::shared_ptr<group::State> Node::NewState() {
  auto state = std::make_shared<group::State>();
  state->machine = std::make_unique<Machine>(*this);
  return state;
}

void Node::MakeGroup(paxos::RecoveredState recovered) {
  testing::NullTelemetry& sinks = testing::NullTelemetry::ForThisThread();
  writer_ = std::make_unique<group::LogWriter>(
      group::LogWriter::Deps{log_.get(), &sinks.metrics, &sinks.logger, &clock_},
      workers_.New(group::Task::kLog), [](absl::string_view operation, const absl::Status& error) {
        SYNOD_CHECK(false) << operation << ": " << error;
      });
  applied_.Replace(NewState());

  group::Group::Options options{
      .self = id(),
      .driver = {.group = kGroup,
                 .ticks = kTicks,
                 .no_leader_timeout = 3 * kTicks.election_ticks() * kTicks.tick(),
                 .reject_commands_above = options_.reject_commands_above,
                 .drop_messages_above = options_.drop_messages_above},
      .applier = {.self = id(),
                  .window = options_.window,
                  .batch_slots = 1,
                  .durable_check_interval = kTicks.tick()},
      .first_sequence = sequence_ + 1};
  // The scenario state machine accepts any text as a command.
  if (options_.state == nullptr) options.is_decodable = [](absl::string_view) { return true; };
  const group::Group::Recovered known{recovered.vote_floor, recovered.configurations};

  paxos::ReplicaOptions replica;
  replica.group = kGroup;
  replica.self = id();
  replica.window = options_.window;
  replica.seed = 1000 * boot_count_ + id().value();
  auto core =
      std::make_unique<Core>(*this, paxos::Replica::New(std::move(replica), std::move(recovered)));
  core_ = core.get();
  reported_status_ = status();
  group_ = std::make_unique<group::Group>(
      options,
      group::Group::Deps{&workers_, log_.get(), writer_.get(),
                         options_.state == nullptr ? &applied_ : options_.state, this,
                         &sinks.metrics, &sinks.logger, &clock_},
      std::move(core), known);
  writer_->Start();
  group_->Start();
}

void Node::Tick() {
  clock_.Advance(kTicks.tick());
  workers_.Run();
}

void Node::Apply(Slot slot) {
  const paxos::Value value = chosen_.extract(slot).mapped();
  state_.slot = slot;
  state_.values.emplace(slot, value);
  const bool takes_effect = state_.configurations.Choose(slot, value, options_.window);
  if (!deps_.transcript.IsEnabled(Level::kChange)) return;
  std::string text = FormatValue(value);
  if (takes_effect) {
    absl::StrAppend(&text, ", effective from slot ",
                    state_.configurations.latest().effective_from.value());
  } else if (value.kind() == paxos::Value::Kind::kConfiguration) {
    absl::StrAppend(&text, ", superseded");
  }
  Report(Level::kChange, absl::StrCat("applies slot ", slot.value(), ": ", text));
}

void Node::ReportChanges() {
  const paxos::ReplicaStatus before = std::exchange(reported_status_, status());
  if (!deps_.transcript.IsEnabled(Level::kChange)) return;
  const paxos::ReplicaStatus& now = reported_status_;
  if (FormatRole(before) != FormatRole(now)) Report(Level::kChange, FormatRole(now));
  if (now.leader_serving && !before.leader_serving) Report(Level::kChange, "serves");
  if (now.may_vote && !before.may_vote) Report(Level::kChange, "may vote");
  if (now.wiped && !before.wiped) {
    Report(Level::kChange, "was wiped: its peers know a different log incarnation");
  }
  if (now.sealed > before.sealed) {
    Report(Level::kChange, absl::StrCat("learns that the configuration of slot ",
                                        now.sealed.value(), " is sealed"));
  }
  if (now.removed && !before.removed) Report(Level::kChange, "is removed and can shut down");
}

}  // namespace synod::scenarios
