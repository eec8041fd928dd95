// Tests the rules with which a shard and the root detect a rollback, and the fences of leases.
#include <gmock/gmock.h>

#include "services/store/kv/shard/rollback.h"
#include "tests/unit/store/kv/support/sharded_stores.h"

namespace synod::kv {
namespace {

class CheckpointsTest : public ShardedStoresTest {
 protected:
  CheckpointsTest() {
    checkpoint_.set_uuid("uuid");
    checkpoint_.set_sequence(1);
    checkpoint_.set_nonce(7);
    checkpoint_.set_revision(s1_.revision());
    checkpoint_.set_map_version(map_.version());
    EXPECT_EQ(SyncWith(checkpoint_), "");
  }

  // Returns the evidence if s1 has stopped.
  std::string SyncWith(const shardpb::Checkpoint& checkpoint) {
    shardpb::Command command = SyncCommand();
    *command.mutable_sync()->mutable_checkpoint() = checkpoint;
    s1_.Run(command);
    return s1_.state().stop().evidence();
  }

  void StopShard(shardpb::Stop::Reason reason, int64_t map_version) {
    shardpb::Command command;
    command.mutable_stop_serving()->mutable_stop()->set_reason(reason);
    command.mutable_stop_serving()->mutable_stop()->set_evidence("stopped");
    command.mutable_stop_serving()->set_map_version(map_version);
    s1_.Run(command);
  }

  shardpb::Checkpoint checkpoint_;
};

TEST_F(CheckpointsTest, ShardStopsForGoodIfItHasMissedCheckpoint) {
  checkpoint_.set_sequence(2);
  EXPECT_EQ(SyncWith(checkpoint_), "");
  checkpoint_.set_sequence(4);
  EXPECT_EQ(SyncWith(checkpoint_), "its checkpoint is 2, but the root has seen 3");
  checkpoint_.set_sequence(2);
  EXPECT_NE(SyncWith(checkpoint_), "");
}

TEST_F(CheckpointsTest, SyncDoesNotHideLostRevisions) {
  root_.Apply(PutRequest{"a"});
  checkpoint_.set_revision(s1_.revision() + 1);
  EXPECT_EQ(SyncWith(checkpoint_), "its revision is 1, but the root has seen 2");
  EXPECT_EQ(s1_.revision(), 1);
}

TEST_F(CheckpointsTest, ShardStopsIfItLacksRangeThatItHasReceived) {
  shardpb::Range& range = RangeOf("b");
  range.set_owner("s1");
  range.set_other("root");
  range.set_phase(shardpb::Range::MOVED);
  range.set_final_revision(1);
  Commit();
  EXPECT_THAT(SyncWith(checkpoint_), ::testing::HasSubstr("lacks the range"));
}

TEST_F(CheckpointsTest, ShardIgnoresMapFromCopyOfRoot) {
  Commit();
  checkpoint_.set_nonce(8);
  EXPECT_EQ(SyncWith(checkpoint_), "");
  EXPECT_EQ(s1_.state().map().version(), map_.version() - 1);
}

TEST_F(CheckpointsTest, ShardResumesWhenRootReturnsOrAddsItAgain) {
  StopShard(shardpb::Stop::ROOT_REPLACED, 0);
  EXPECT_TRUE(s1_.state().has_stop());
  EXPECT_EQ(SyncWith(checkpoint_), "");

  StopShard(shardpb::Stop::REMOVED, map_.version() - 1);  // A late response of the root.
  EXPECT_FALSE(s1_.state().has_stop());
  StopShard(shardpb::Stop::REMOVED, map_.version());
  EXPECT_EQ(SyncWith(checkpoint_), "stopped");
  Commit();
  EXPECT_EQ(SyncWith(checkpoint_), "");
}

TEST_F(CheckpointsTest, StoppedRootKeepsLeasesAndHistory) {
  root_.Apply(LeaseGrantRequest{1, 60});
  root_.Apply(PutRequest{"a", "value", 1});
  shardpb::Command command;
  command.mutable_stop_serving()->mutable_stop()->set_reason(shardpb::Stop::ROLLED_BACK);
  root_.Run(command);
  EXPECT_EQ(root_.Apply(LeaseRevokeRequest{1}).error, Error::kCorrupt);
  EXPECT_EQ(root_.Apply(CompactRequest{2}).error, Error::kCorrupt);
  EXPECT_EQ(root_.Count("a"), 1);
}

TEST_F(CheckpointsTest, RootComparesItselfWithStatusOfShard) {
  shardpb::Command command;
  *command.mutable_record_checkpoints()->add_checkpoints() = checkpoint_;
  root_.Run(command);
  command.mutable_record_checkpoints()->mutable_checkpoints(0)->set_nonce(8);
  root_.Run(command);  // Another coordinator has lost the race.
  shardpb::Shard shard;
  shard.set_name("s1");
  shard.set_uuid("uuid");
  const auto find = [&](int64_t sequence, uint64_t nonce, int64_t map_version) {
    shardpb::Status status;
    status.mutable_checkpoint()->set_sequence(sequence);
    status.mutable_checkpoint()->set_nonce(nonce);
    status.set_map_version(map_version);
    return FindRootRollback(root_.state(), shard, status);
  };
  EXPECT_EQ(find(1, 7, map_.version()), "");
  EXPECT_EQ(find(0, 0, 0), "");
  EXPECT_EQ(find(1, 8, 0), "shard s1 has a checkpoint from another copy of the root");
  EXPECT_EQ(find(2, 9, 0), "its checkpoint is 1, but shard s1 has seen 2");
  EXPECT_NE(find(1, 7, map_.version() + 1), "");
}

TEST_F(CheckpointsTest, FenceRejectsPutThatCheckedItsLeaseEarlier) {
  FinishMove(StartCopy("b", "s1"));
  const Slot before_fence = s1_.View()->applied();
  shardpb::Command command;
  command.mutable_fence_grants()->add_grant_ids(1);
  ASSERT_TRUE(s1_.Accepts(command));
  const Slot after_fence = s1_.View()->applied();
  const auto put = [&](int64_t grant_id, Slot check_slot) {
    CommandHeader header{.lease_grants = {{5, grant_id}}};
    header.lease_check_slot = check_slot;
    return s1_.Apply(PutRequest{"b", "value", 5}, header).error;
  };
  EXPECT_EQ(put(1, before_fence), Error::kStaleLeaseCheck);
  EXPECT_EQ(put(2, before_fence), Error::kNone);
  EXPECT_EQ(put(1, after_fence), Error::kNone);
  Publish();
  EXPECT_EQ(put(2, after_fence), Error::kStaleLeaseCheck);
}

}  // namespace
}  // namespace synod::kv
