// A reference model of the acceptor log. The model keeps all appended records and replays them for
// each query. This file also provides functions that build log records (see paxos/record.h) for
// tests.
#ifndef SYNOD_TESTS_UNIT_STORAGE_SUPPORT_LOG_MODEL_H_
#define SYNOD_TESTS_UNIT_STORAGE_SUPPORT_LOG_MODEL_H_

#include <algorithm>
#include <cstdint>
#include <map>
#include <string>
#include <variant>
#include <vector>

#include "common/base/ids.h"
#include "common/base/random.h"
#include "services/paxos/record.h"
#include "services/storage/log/acceptor_log.h"

namespace synod::storage {

inline paxos::Value ValueOf(uint64_t number, size_t bytes = 20) {
  std::string payload = std::to_string(number);
  payload.resize(std::max(payload.size(), bytes), '.');
  return paxos::Value::FromCommands({{{NodeId(1), number}, payload}});
}

inline paxos::Record Promise(uint64_t round) {
  return paxos::PromiseRecord{{round, NodeId(1)}};
}

inline paxos::Record Accepted(uint64_t slot, uint64_t round, paxos::Value value,
                              uint64_t chosen_through = 0) {
  return paxos::AcceptedRecord{
      Slot(slot), {round, NodeId(1)}, std::move(value), Slot(chosen_through)};
}

inline paxos::Record Learned(uint64_t slot, paxos::Value value) {
  return paxos::LearnedRecord{Slot(slot), std::move(value)};
}

inline paxos::Record MayVote(std::map<NodeId, uint64_t> incarnations) {
  return paxos::MayVoteRecord{std::move(incarnations)};
}

inline paxos::Record Repaired() {
  return paxos::RepairedRecord{};
}

struct ModelState {
  paxos::Ballot promised;
  bool may_vote = false;
  std::map<NodeId, uint64_t> incarnations;     // The other voters' log IDs (paxos/incarnations.h).
  std::map<Slot, paxos::AcceptedValue> slots;  // A learned (chosen) value has an empty ballot.
};

class LogModel {
 public:
  std::vector<paxos::Record> records;

  // Returns the state after the first `count` records.
  ModelState Replay(size_t count) const {
    ModelState state;
    for (size_t i = 0; i < count; ++i) {
      if (const auto* promise = std::get_if<paxos::PromiseRecord>(&records[i])) {
        state.promised = std::max(state.promised, promise->ballot);
      } else if (const auto* accepted = std::get_if<paxos::AcceptedRecord>(&records[i])) {
        state.promised = std::max(state.promised, accepted->ballot);
        const auto existing = state.slots.find(accepted->slot);
        const bool is_learned = existing != state.slots.end() && !existing->second.ballot;
        if (is_learned ||
            (existing != state.slots.end() && existing->second.ballot > accepted->ballot))
          continue;
        state.slots[accepted->slot] = {accepted->slot, accepted->ballot, accepted->value};
      } else if (const auto* learned_record = std::get_if<paxos::LearnedRecord>(&records[i])) {
        state.slots[learned_record->slot] = {learned_record->slot, paxos::Ballot(),
                                             learned_record->value};
      } else if (const auto* peers = std::get_if<paxos::PeerIncarnationsRecord>(&records[i])) {
        state.incarnations = peers->incarnations;
      } else if (const auto* may_vote = std::get_if<paxos::MayVoteRecord>(&records[i])) {
        state.may_vote = true;
        state.incarnations = may_vote->incarnations;
      }
    }
    return state;
  }

  // Returns whether the untruncated slots in `log` match the state after the first `count`
  // records.
  bool Matches(const AcceptorLog& log, size_t count) const {
    const ModelState expected = Replay(count);
    const Slot truncation_slot = log.State().truncated_through;
    const auto values = log.ReadAbove(truncation_slot);
    if (!values.ok()) return false;
    auto it = expected.slots.upper_bound(truncation_slot);
    for (const paxos::AcceptedValue& actual : *values) {
      if (it == expected.slots.end() || actual.slot != it->first ||
          actual.ballot != it->second.ballot || !(actual.value == it->second.value)) {
        return false;
      }
      ++it;
    }
    return it == expected.slots.end();
  }
};

}  // namespace synod::storage

#endif  // SYNOD_TESTS_UNIT_STORAGE_SUPPORT_LOG_MODEL_H_
