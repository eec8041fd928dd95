// Implements the injected bugs (bug.h) in the node code that surrounds the Paxos core.
#include <algorithm>
#include <utility>
#include <variant>

#include "services/store/kv/dedup/records.h"
#include "tests/sim/node/node.h"

namespace synod::sim {

void Node::InjectRecoveryBugs(paxos::RecoveredState& recovered) const {
  if (IsInjected(Bug::kForgetPromise)) recovered.promised = paxos::Ballot();
  if (IsInjected(Bug::kReuseBallot) && recovered.promised.node == id()) --recovered.promised.round;
  if (IsInjected(Bug::kForgetVotes)) recovered.accepted.clear();
  if (IsInjected(Bug::kHideLostVotes)) {
    recovered.lost_votes.clear();
    recovered.lost_through = paxos::Ballot();
  }
  if (IsInjected(Bug::kUnderstateLostVotes)) {
    for (paxos::UnknownVote& vote : recovered.lost_votes) vote.bound = paxos::Ballot();
    if (recovered.lost_through) recovered.lost_through = {1, NodeId(1)};
  }
  if (IsInjected(Bug::kVoteImmediately)) recovered.may_vote = true;
  if (IsInjected(Bug::kReuseIncarnation)) recovered.incarnation = id().value();
  if (IsInjected(Bug::kForgetConfigurations) && !options_.voters.empty()) {
    recovered.configurations = paxos::ConfigurationHistory(*storage_.InitialConfiguration());
  }
}

void Node::InjectOptionBugs(paxos::ReplicaOptions& options) const {
  if (IsInjected(Bug::kWiderWindow) && id() == NodeId(1)) options.window *= 2;
}

void Node::ForgetDedupHorizon() {  // Forgets which request IDs were evicted (kv/dedup/table.h).
  storage::Engine& engine = *volatile_state_->storage.state->Get()->engine;
  const std::string key = kv::AccountKey("");
  std::string bytes;
  if (!engine.Get(storage::Column::kMeta, key, &bytes).value_or(false)) return;
  kv::FieldReader<void> reader(bytes, /*max_depth=*/0);
  kv::DedupAccount account;
  kv::DedupAccount::Fields(reader, account);
  account.horizon = 0;
  account.last_evicted_key.clear();
  const std::unique_ptr<storage::EngineBatch> batch = engine.NewBatch();
  batch->Put(storage::Column::kMeta, key, kv::EncodeRecord(account));
  engine.Write(*batch).IgnoreError();
}

absl::StatusOr<Slot> Node::WriteFaultyCheckpoint(const std::string& dir) {
  const group::State& state = *volatile_state_->storage.state->Get();
  const std::string active_dir_path = volatile_state_->storage.directories->active_dir();
  const storage::MemoryImage image_before_flush = storage_.engine_disk().Load(active_dir_path);
  if (absl::Status status = state.engine->Flush(); !status.ok()) return status;
  storage::MemoryImage image = storage_.engine_disk().Load(active_dir_path);
  storage::MemoryTree& current_keys = image[static_cast<size_t>(storage::Column::kCurrent)];
  if (IsInjected(Bug::kMixedSnapshot)) {
    current_keys = image_before_flush[static_cast<size_t>(storage::Column::kCurrent)];
  } else {
    storage::MemoryTree::Cursor cursor(current_keys);
    cursor.SeekFirst();
    if (cursor.valid()) current_keys.Erase(std::string(cursor.key()));
  }
  if (auto status = storage_.engine_disk().Checkpoint(dir, image); !status.ok()) return status;
  return state.machine->applied();
}

void Node::InstallObsoleteSnapshot() {
  const cluster::StateStorage state_storage = storage_.StateStorageOf(volatile_state_->storage);
  const auto state = state_storage.store->Open(state_storage.directories->incoming_dir());
  if (!state.ok()) return;
  group::Applier& applier = replica_group().applier();
  applier.Pause();
  observer_.OnInstalled(id(), (*state)->machine->applied());
  if (!applier.Replace(*state).ok()) applier.Resume();
}

void Node::CompareZerosForDamagedValues() {
  class Handler final : public kv::DamageHandler {
    absl::StatusOr<std::string> RepairValue(const kv::DamagedValue& value,
                                            const storage::EngineReader&, bool must_wait) override {
      if (!must_wait) return kv::LostValueError(value);
      return value.Zeros();
    }
    void OnReadError(const absl::Status&) override {}
  };
  static auto* const handler = new Handler;
  state().machine->SetDamageHandler(handler);
}

bool Node::ShouldSkipReadQuorum() const {
  if (IsInjected(Bug::kReadWithoutQuorum)) return true;
  return IsInjected(Bug::kReadAfterPause) && volatile_state_->core->status().leader_serving &&
         world_.loop.now() - resumed_at_ < election_timeout();
}

// Injects an immediate response that appears to come from the recipient of `sent`.
void Node::ForgeResponse(const paxos::Message& sent, paxos::MessageBody response) {
  process_.After(absl::ZeroDuration(),
                 [this, forged = paxos::Message{sent.to, sent.from, std::move(response)}] {
                   replica_group().Receive({forged});
                 });
}

paxos::Message Node::InjectMessageBugs(paxos::Message message) {
  if (auto* promise = std::get_if<paxos::Promise>(&message.body)) {
    if (IsInjected(Bug::kHideVotes)) promise->accepted.clear();
    if (IsInjected(Bug::kPromiseOverstatesChosenThrough)) ++promise->chosen_through;
    if (IsInjected(Bug::kUnderstateVotes)) {
      for (paxos::AcceptedValue& vote : promise->accepted) vote.ballot = {1, NodeId(1)};
    }
  } else if (auto* accept = std::get_if<paxos::Accept>(&message.body)) {
    const bool is_first_peer = message.to == NodeId(id() == NodeId(1) ? 2 : 1);
    if (IsInjected(Bug::kForgeAccepted) || (IsInjected(Bug::kForgeOneVote) && is_first_peer)) {
      ForgeResponse(message, paxos::Accepted{accept->ballot, accept->slot});
    }
    if (IsInjected(Bug::kProposeTwoValuesInOneSlot) && is_first_peer)
      accept->value = paxos::Value();
  } else if (auto* heartbeat = std::get_if<paxos::Heartbeat>(&message.body)) {
    if (IsInjected(Bug::kLeaderOverstatesChosenThrough)) ++heartbeat->chosen_through;
    if (IsInjected(Bug::kAssumeHeartbeatsAcknowledged)) {
      ForgeResponse(message, paxos::HeartbeatReply{heartbeat->ballot, heartbeat->read_round, Slot(),
                                                   Slot(), 0});
    }
  } else if (auto* learned = std::get_if<paxos::Learned>(&message.body)) {
    if (IsInjected(Bug::kCatchUpWithNoOps)) {
      for (paxos::ChosenValue& value : learned->values) value.value = paxos::Value();
    }
  }
  return message;
}

}  // namespace synod::sim
