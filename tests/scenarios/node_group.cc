// The part of Node that makes its group, and tells what that does.
#include "absl/strings/str_cat.h"
#include "common/check.h"
#include "tests/scenarios/node.h"
#include "tests/scenarios/words.h"
#include "tests/support/forwarding_replica.h"
#include "tests/support/unread.h"

namespace synod::scenarios {
namespace {

const group::Ticks kTicks(absl::Milliseconds(100), paxos::ReplicaOptions().election_ticks);

std::string RoleWords(const paxos::ReplicaStatus& status) {
  switch (status.role) {
    case paxos::Role::kProbing:
      return "probes";
    case paxos::Role::kPreparing:
      return absl::StrCat("prepares ballot ", BallotWord(status.promised));
    case paxos::Role::kLeader:
      return absl::StrCat("leads at ballot ", BallotWord(status.leader_ballot));
    case paxos::Role::kFollower:
      break;
  }
  if (!status.leader) return "follows nobody";
  return absl::StrCat("follows ", NodeName(status.leader), " at ballot ",
                      BallotWord(status.leader_ballot));
}

}  // namespace

class Node::Core final : public testing::ForwardingReplica {
 public:
  Core(Node& node, std::unique_ptr<paxos::Replica> core)
      : ForwardingReplica(std::move(core)), node_(node) {}

  void Step(paxos::Message message) override {
    core_->Step(std::move(message));
    node_.SayChanges();
  }
  void Tick() override {
    core_->Tick();
    node_.SayChanges();
  }
  void TransferLeadership(NodeId to) override {
    core_->TransferLeadership(to);
    if (core_->HasReady()) return;  // with the heartbeat that tells the others
    node_.Say(Level::kAnswer, absl::StrCat("cannot transfer leadership to ", NodeName(to)));
  }
  void Persisted(paxos::PersistToken token) override {
    for (; !unlogged_.empty() && unlogged_.front().first <= token; unlogged_.pop_front()) {
      if (!node_.around_.transcript.Shows(Level::kRecord)) continue;
      node_.Say(Level::kRecord, absl::StrCat("logs ", RecordWords(unlogged_.front().second.body)));
    }
    core_->Persisted(token);
    node_.SayChanges();
  }
  paxos::Ready TakeReady() override {
    paxos::Ready ready = core_->TakeReady();
    for (const paxos::ChosenValue& chosen : ready.chosen) {
      node_.chosen_.insert_or_assign(chosen.slot, chosen.value);
    }
    for (const paxos::Record& record : ready.records) unlogged_.emplace_back(ready.token, record);
    node_.SayChanges();
    return ready;
  }

 private:
  Node& node_;
  std::deque<std::pair<paxos::PersistToken, paxos::Record>> unlogged_;
};

// Its state is the node's.
class Node::Machine final : public kv::StateMachine {
 public:
  explicit Machine(Node& node)
      : node_(node), configurations_(node.state_.configurations.Encode()) {}

  Slot applied() const override { return node_.state_.slot; }
  const std::string& configurations() const override { return configurations_; }
  absl::StatusOr<std::vector<kv::Result>> Apply(absl::Span<const kv::SlotCommands> slots,
                                                Keep) override {
    std::vector<kv::Result> results;
    for (const kv::SlotCommands& slot : slots) {
      if (!slot.configurations.empty()) configurations_ = std::string(slot.configurations);
      if (slot.slot <= applied()) continue;  // a snapshot was quicker
      node_.Apply(slot.slot);
      results.resize(results.size() + slot.commands.size());
    }
    return results;
  }
  std::shared_ptr<const kv::ReadView> View() const override { return nullptr; }
  kv::Error Refuses(const kv::Request&, const kv::CommandHeader&) const override {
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
  testing::Unread& unread = testing::Unread::OfThisThread();
  writer_ = std::make_unique<group::LogWriter>(
      group::LogWriter::Surroundings{log_.get(), &unread.metrics, &unread.lines, &clock_},
      workers_.New(group::Task::kLog), [](absl::string_view doing, const absl::Status& why) {
        SYNOD_CHECK(false) << doing << ": " << why;
      });
  applied_.Replace(NewState());

  group::Group::Options options{
      .self = id(),
      .driver = {.group = kGroup,
                 .ticks = kTicks,
                 .leader_patience = 3 * kTicks.election_ticks() * kTicks.tick(),
                 .refuse_commands_above = options_.refuse_commands_above,
                 .drop_messages_above = options_.drop_messages_above},
      .applier = {.self = id(),
                  .window = options_.window,
                  .batch_slots = 1,
                  .durable_check = kTicks.tick()},
      .first_sequence = sequence_ + 1};
  // The state machine of a scenario takes any text as a command.
  if (options_.state == nullptr) options.is_decodable = [](absl::string_view) { return true; };
  const group::Group::Recovered known{recovered.vote_floor, recovered.configurations};

  paxos::ReplicaOptions replica;
  replica.group = kGroup;
  replica.self = id();
  replica.window = options_.window;
  replica.seed = 1000 * lives_ + id().value();
  auto core =
      std::make_unique<Core>(*this, paxos::Replica::New(std::move(replica), std::move(recovered)));
  core_ = core.get();
  said_ = status();
  group_ = std::make_unique<group::Group>(
      options,
      group::Group::Surroundings{&workers_, log_.get(), writer_.get(),
                                 options_.state == nullptr ? &applied_ : options_.state, this,
                                 &unread.metrics, &unread.lines, &clock_},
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
  if (!around_.transcript.Shows(Level::kChange)) return;
  std::string words = ValueWords(value);
  if (takes_effect) {
    absl::StrAppend(&words, ", in force from slot ",
                    state_.configurations.latest().governs_from.value());
  } else if (value.kind() == paxos::Value::Kind::kConfiguration) {
    absl::StrAppend(&words, ", void");
  }
  Say(Level::kChange, absl::StrCat("applies slot ", slot.value(), ": ", words));
}

void Node::SayChanges() {
  const paxos::ReplicaStatus before = std::exchange(said_, status());
  if (!around_.transcript.Shows(Level::kChange)) return;
  const paxos::ReplicaStatus& now = said_;
  if (RoleWords(before) != RoleWords(now)) Say(Level::kChange, RoleWords(now));
  if (now.leader_serves && !before.leader_serves) Say(Level::kChange, "serves");
  if (now.may_vote && !before.may_vote) Say(Level::kChange, "may vote");
  if (now.wiped && !before.wiped) {
    Say(Level::kChange, "is a wiped replica: others know it by another log");
  }
  if (now.sealed > before.sealed) {
    Say(Level::kChange,
        absl::StrCat("knows the configuration of slot ", now.sealed.value(), " to be sealed"));
  }
  if (now.removed && !before.removed) Say(Level::kChange, "is removed and may go");
}

}  // namespace synod::scenarios
