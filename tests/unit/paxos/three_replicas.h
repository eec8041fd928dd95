// A cluster of three replicas. The timeouts are those of a node with default flags, where a tick
// lasts 25 ms.
#ifndef SYNOD_TESTS_UNIT_PAXOS_THREE_REPLICAS_H_
#define SYNOD_TESTS_UNIT_PAXOS_THREE_REPLICAS_H_

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "services/paxos/replica.h"
#include "tests/unit/paxos/replica_harness.h"

namespace synod::paxos {

// Messages arrive instantly. Each disk runs one sync at a time, which covers all queued records.
class ThreeReplicasTest : public ::testing::Test {
 protected:
  static constexpr int kStallTicks = 40;
  static constexpr int kTicksPerSecond = 40;

  // Creates the replicas 1 to 3 with these leader priorities.
  void Start(const std::array<uint32_t, 3>& priorities) {
    for (const NodeId id : kThreeVoters.voters()) {
      members_[id].replica = Replica::New({.self = id,
                                           .heartbeat_ticks = 4,
                                           .election_ticks = 26,
                                           .log_stall_ticks = kStallTicks,
                                           .leader_priority = priorities[id.value() - 1],
                                           .seed = 10 * id.value()},
                                          VoterState());
      members_[id].replica->SetFitToLead(true);
    }
  }

  Replica& replica(NodeId id) { return *members_.at(id).replica; }
  void SetIsolated(NodeId id, bool is_isolated) { members_.at(id).is_isolated = is_isolated; }
  void SetTicking(NodeId id, bool is_ticking) { members_.at(id).is_ticking = is_ticking; }
  void SetSyncTicks(NodeId id, int ticks) { members_.at(id).sync_ticks = ticks; }
  void SetAllSyncTicks(int ticks) {
    for (auto& [id, member] : members_) member.sync_ticks = ticks;
  }

  // Advances all clocks and submits one command per tick to the leader.
  void RunTicks(int ticks) {
    for (int tick = 0; tick < ticks; ++tick) {
      for (auto& [id, member] : members_) {
        if (member.is_ticking) member.replica->Tick();
        --member.remaining_ticks;
        if (member.replica->status().leader_serving)
          member.replica->Propose({{id, ++sequence_}, "x"});
      }
      for (bool is_busy = true; is_busy;) {
        is_busy = false;
        for (auto& [id, member] : members_) is_busy |= ProcessOutput(id, member);
      }
    }
  }

  // Returns the status of the serving leader, or an empty status if there is none.
  ReplicaStatus LeaderStatus() const {
    for (const auto& [id, member] : members_) {
      if (member.replica->status().leader_serving) return member.replica->status();
    }
    return {};
  }

  // Expects that the current leader stays in office for 25 seconds and gets values chosen.
  void ExpectStableLeader() {
    const ReplicaStatus before = LeaderStatus();
    ASSERT_TRUE(before.leader_serving);
    RunTicks(1000);
    EXPECT_EQ(LeaderStatus().leader_ballot, before.leader_ballot);
    EXPECT_GT(LeaderStatus().chosen_through, before.chosen_through + 5);
  }

 private:
  struct Member {
    std::unique_ptr<Replica> replica;
    bool is_isolated = false;
    bool is_ticking = true;
    int sync_ticks = 0;
    std::vector<Ready> queued;   // Waiting for the next sync.
    std::vector<Ready> syncing;  // Covered by the sync in progress.
    int remaining_ticks = 0;     // Until that sync finishes.
  };

  void Deliver(Message message) {
    if (members_.at(message.from).is_isolated || members_.at(message.to).is_isolated) return;
    Replica& receiver = *members_.at(message.to).replica;
    receiver.Step(std::move(message));
  }

  // Returns true if the member had any work to do.
  bool ProcessOutput(NodeId id, Member& member) {
    if (member.replica->HasReady()) {
      Ready ready = member.replica->TakeReady();
      for (const ChosenValue& chosen : ready.chosen) chosen_values_[chosen.slot] = chosen.value;
      for (Message& message : std::exchange(ready.messages, {})) Deliver(std::move(message));
      member.queued.push_back(std::move(ready));
    } else if (!member.syncing.empty()) {
      if (member.remaining_ticks > 0) return false;
      for (Ready& ready : std::exchange(member.syncing, {})) FinishSync(id, ready);
    } else {
      if (member.queued.empty()) return false;
      member.syncing.swap(member.queued);
      const bool has_records = std::any_of(member.syncing.begin(), member.syncing.end(),
                                           [](const Ready& ready) { return ready.token != 0; });
      member.remaining_ticks = has_records ? member.sync_ticks : 0;
    }
    return true;
  }

  void FinishSync(NodeId id, Ready& ready) {
    if (ready.token != 0) members_.at(id).replica->OnPersisted(ready.token);
    for (Message& message : ready.messages_after_sync) Deliver(std::move(message));
    for (const LearnReply& reply : ready.learn_replies) {
      Learned learned{{}, reply.last_slot};
      for (Slot slot = reply.first_slot; slot <= reply.last_slot && chosen_values_.contains(slot);
           ++slot) {
        learned.values.push_back({slot, chosen_values_.at(slot)});
      }
      Deliver({id, reply.to, std::move(learned)});
    }
  }

  std::map<NodeId, Member> members_;
  std::map<Slot, Value> chosen_values_;
  uint64_t sequence_ = 0;
};

}  // namespace synod::paxos

#endif  // SYNOD_TESTS_UNIT_PAXOS_THREE_REPLICAS_H_
