// Implements the injected bugs (bug.h) that modify the inputs and outputs of a node's Paxos core.
#include <algorithm>
#include <utility>
#include <variant>

#include "services/store/kv/command/command.h"
#include "services/store/kv/shard/placement.h"
#include "tests/sim/node/node_storage.h"
#include "tests/sim/node/observed_core.h"

namespace synod::sim {
namespace {

constexpr size_t kMaxCatchUpBytes = 64 << 10;

template <class Record>
void DropRecords(std::vector<paxos::Record>& records) {
  std::erase_if(records,
                [](const paxos::Record& record) { return std::holds_alternative<Record>(record); });
}

}  // namespace

void ObservedCore::StripBallotFromRevocation(paxos::Command& command) {
  const auto decoded = kv::DecodeCommand(command.payload);
  if (decoded.ok() && std::holds_alternative<kv::LeaseRevokeRequest>(decoded->request)) {
    command = {command.id, kv::EncodeCommand(decoded->request)};
  }
}

void ObservedCore::StripGrantIdFromRevocation(paxos::Command& command) {
  auto decoded = kv::DecodeCommand(command.payload);
  auto* revoke = decoded.ok() ? std::get_if<kv::LeaseRevokeRequest>(&decoded->request) : nullptr;
  if (revoke == nullptr) return;
  revoke->grant_id = 0;
  command = {command.id, kv::EncodeCommand(decoded->request, decoded->header)};
}

void ObservedCore::SkipMovedPhase(paxos::Command& command) {
  auto decoded = kv::DecodeCommand(command.payload);
  auto* request = decoded.ok() ? std::get_if<kv::ShardRequest>(&decoded->request) : nullptr;
  shardpb::Command step;
  if (request == nullptr || !step.ParseFromString(request->command) || !step.has_change_map())
    return;
  for (shardpb::Range& range : *step.mutable_change_map()->mutable_map()->mutable_ranges()) {
    if (range.phase() == shardpb::Range::MOVED) range.set_phase(shardpb::Range::PURGING);
  }
  request->command = step.SerializeAsString();
  command = {command.id, kv::EncodeCommand(decoded->request, decoded->header)};
}

void ObservedCore::InjectReadyBugs(paxos::Ready& ready) {
  if (IsInjected(Bug::kReplyBeforeSync)) {
    for (paxos::Message& message : std::exchange(ready.messages_after_sync, {})) {
      ready.messages.push_back(std::move(message));
    }
  }
  if (IsInjected(Bug::kReportDurableBeforeSync) && ready.token != 0) {
    core_->OnPersisted(ready.token);
  }
  if (IsInjected(Bug::kCatchUpFromStaleLog)) {
    for (const auto& reply : std::exchange(ready.learn_replies, {}))
      SendCatchUpFromStaleLog(reply, ready);
  }
  if (IsInjected(Bug::kDropPromiseRecords)) DropRecords<paxos::PromiseRecord>(ready.records);
  if (IsInjected(Bug::kDropAcceptedRecords)) DropRecords<paxos::AcceptedRecord>(ready.records);
  if (IsInjected(Bug::kDropLearnedRecords)) DropRecords<paxos::LearnedRecord>(ready.records);
  if (IsInjected(Bug::kReadBeforeApplied)) {
    for (paxos::ConfirmedRead& read : ready.reads) read.slot = Slot();
  }
  if (IsInjected(Bug::kReadIndexTooLow)) {
    for (paxos::ConfirmedRead& read : ready.reads) read.slot = Slot(read.slot.value() / 2);
  }
  if (IsInjected(Bug::kCatchUpWithUnchosenValues)) {
    for (paxos::LearnReply& reply : ready.learn_replies) reply.last_slot = reply.last_slot + 100;
  }
}

void ObservedCore::InjectChosenBugs(std::vector<paxos::ChosenValue>& chosen) const {
  if (IsInjected(Bug::kSwapSlots) && chosen.size() > 1) std::swap(chosen[0].value, chosen[1].value);
  if (identity_.node != NodeId(1)) return;
  for (paxos::ChosenValue& value : chosen) {
    if (IsInjected(Bug::kSkipCommand) && value.slot.value() % 16 == 0) value.value = paxos::Value();
  }
  if (IsInjected(Bug::kLoseSlots)) {
    std::erase_if(chosen, [](const auto& value) { return value.slot.value() % 16 == 0; });
  }
}

void ObservedCore::InjectReceiveBugs(paxos::Message& message) {
  const paxos::Ballot promised = core_->status().promised;
  if (const auto* accept = std::get_if<paxos::Accept>(&message.body)) {
    if (IsInjected(Bug::kTreatAcceptedAsChosen)) {
      core_->Step({message.from, identity_.node,
                   paxos::Learned{{{accept->slot, accept->value}}, accept->slot}});
    }
    if (IsInjected(Bug::kAcceptBelowPromise) && accept->ballot < promised) {
      const paxos::Accepted vote{accept->ballot, accept->slot};
      forged_output_.records.push_back(
          paxos::AcceptedRecord{accept->slot, accept->ballot, accept->value, Slot()});
      forged_output_.messages_after_sync.push_back({identity_.node, message.from, vote});
    }
  } else if (const auto* prepare = std::get_if<paxos::Prepare>(&message.body)) {
    if (IsInjected(Bug::kPromiseLowerBallot) && prepare->ballot < promised) {
      forged_output_.messages.push_back(
          {identity_.node, message.from, paxos::Promise{prepare->ballot, Slot(), {}}});
    }
  } else {
    InjectResponseBugs(message);
  }
}

// Modifies an incoming message to emulate a core that handles the message incorrectly.
void ObservedCore::InjectResponseBugs(paxos::Message& message) {
  const paxos::ReplicaStatus status = core_->status();
  if (auto* promise = std::get_if<paxos::Promise>(&message.body)) {
    if (IsInjected(Bug::kIgnoreReportedVotes)) promise->accepted.clear();
    if (IsInjected(Bug::kLowestVoteWins)) {
      for (paxos::AcceptedValue& vote : promise->accepted) {
        vote.ballot.round = std::max<uint64_t>(1, promise->ballot.round - vote.ballot.round);
      }
    }
  } else if (std::holds_alternative<paxos::Accepted>(message.body)) {
    if (IsInjected(Bug::kCountNonVoterInQuorum) && status.role == paxos::Role::kLeader) {
      // Attribute the vote to the first voter other than this node.
      const std::vector<NodeId>& voters = status.configuration->voters();
      if (!status.configuration->IsVoter(message.from)) {
        message.from = voters[voters.front() == identity_.node && voters.size() > 1 ? 1 : 0];
      }
    }
  } else if (auto* forward = std::get_if<paxos::Forward>(&message.body)) {
    if (IsInjected(Bug::kProcessDuplicateForwards)) forward->boot_id = random_.Next();
  }
}

// Sends chosen values to a lagging peer. The bug is that the values are read from the log before
// the records in `ready` have been written to it.
void ObservedCore::SendCatchUpFromStaleLog(const paxos::LearnReply& reply,
                                           paxos::Ready& ready) const {
  auto values = deps_.log.ReadValues(reply.first_slot, reply.last_slot, kMaxCatchUpBytes);
  if (!values.ok() || values->empty()) return;
  paxos::Learned learned{{}, reply.last_slot};
  for (paxos::AcceptedValue& value : *values) {
    learned.values.push_back({value.slot, std::move(value.value)});
  }
  ready.messages.push_back({identity_.node, reply.to, std::move(learned)});
}

}  // namespace synod::sim
