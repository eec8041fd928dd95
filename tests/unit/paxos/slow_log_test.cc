// Tests elections and leadership transfers in a cluster of three replicas with slow disks. The
// timeouts are those of a node with default flags, where a tick lasts 25 ms.
#include <gtest/gtest.h>

#include <algorithm>
#include <cstdint>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "services/paxos/replica.h"
#include "tests/unit/paxos/replica_harness.h"

namespace synod::paxos {
namespace {

constexpr int kStallTicks = 40;
constexpr int kHungSyncTicks = 1'000'000;

// Messages arrive instantly. Each disk runs one sync at a time, which covers all queued records.
class SlowLogTest : public ::testing::Test {
 protected:
  SlowLogTest() {
    for (const NodeId id : kThreeVoters.voters()) {
      members_[id].replica = Replica::New({.self = id,
                                           .heartbeat_ticks = 4,
                                           .election_ticks = 26,
                                           .log_stall_ticks = kStallTicks,
                                           .seed = 10 * id.value()},
                                          VoterState());
    }
  }

  void SetSyncTicks(NodeId id, int ticks) { members_.at(id).sync_ticks = ticks; }
  void SetAllSyncTicks(int ticks) {
    for (auto& [id, member] : members_) member.sync_ticks = ticks;
  }

  // Advances all clocks and submits one command per tick to the leader.
  void RunTicks(int ticks) {
    for (int tick = 0; tick < ticks; ++tick) {
      for (auto& [id, member] : members_) {
        member.replica->Tick();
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
    int sync_ticks = 0;
    std::vector<Ready> queued;   // Waiting for the next sync.
    std::vector<Ready> syncing;  // Covered by the sync in progress.
    int remaining_ticks = 0;     // Until that sync finishes.
  };

  void Deliver(Message message) {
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

TEST_F(SlowLogTest, SlowLeaderTransfersLeadershipOnce) {
  RunTicks(100);
  const Ballot old_ballot = LeaderStatus().leader_ballot;
  SetSyncTicks(old_ballot.node, 20);
  RunTicks(400);
  EXPECT_NE(LeaderStatus().leader, old_ballot.node);
  EXPECT_EQ(LeaderStatus().leader_ballot.round, old_ballot.round + 1);
  ExpectStableLeader();
}

TEST_F(SlowLogTest, BriefSlowdownsCauseNoTransfer) {
  RunTicks(100);
  const Ballot ballot = LeaderStatus().leader_ballot;
  for (int i = 0; i < 5; ++i) {
    SetSyncTicks(ballot.node, 20);
    RunTicks(150);
    SetSyncTicks(ballot.node, 0);
    RunTicks(30);
  }
  EXPECT_EQ(LeaderStatus().leader_ballot, ballot);
}

TEST_F(SlowLogTest, NoTransferUnlessFastVotersFormQuorum) {
  RunTicks(100);
  SetAllSyncTicks(20);
  SetSyncTicks(NodeId(LeaderStatus().leader.value() % 3 + 1), 0);
  ExpectStableLeader();
}

TEST_F(SlowLogTest, LeaderStaysWhenAllDisksBecomeSlow) {
  RunTicks(100);
  SetAllSyncTicks(60);
  ExpectStableLeader();
}

TEST_F(SlowLogTest, ElectsLeaderWhenAllDisksAreSlow) {
  SetAllSyncTicks(60);
  RunTicks(600);
  ExpectStableLeader();
}

TEST_F(SlowLogTest, LeaderWithHungDiskIsReplaced) {
  RunTicks(100);
  SetSyncTicks(LeaderStatus().leader, kHungSyncTicks);
  RunTicks(kStallTicks + 2);
  EXPECT_FALSE(LeaderStatus().leader_serving);
  RunTicks(100);
  ExpectStableLeader();
}

TEST_F(SlowLogTest, LeaderStepsDownWhenAllDisksHang) {
  RunTicks(100);
  SetAllSyncTicks(kHungSyncTicks);
  RunTicks(10 * kStallTicks);
  EXPECT_FALSE(LeaderStatus().leader_serving);
}

}  // namespace
}  // namespace synod::paxos
