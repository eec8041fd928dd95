#include "services/node/recovery/shard_copies.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

namespace synod::recovery {
namespace {

using ::testing::HasSubstr;

// The map versions of a move of range "m" from the root to s1, whose final revision is 20.
enum MoveStep { kBeforeMove = 1, kCopying, kFrozen, kMoved, kPurging, kStable };

ShardDirectory StoppedAt(const std::string& shard, MoveStep step, kv::Revision revision) {
  shardpb::ShardState state;
  state.set_name(shard);
  shardpb::ShardMap& map = *state.mutable_map();
  map.set_version(step);
  for (const std::string name : {"root", "s1"}) {
    shardpb::Shard& entry = *map.add_shards();
    entry.set_name(name);
    entry.set_uuid("uuid-" + name);
  }
  if (step > kBeforeMove) {
    constexpr shardpb::Range::Phase kPhases[] = {shardpb::Range::COPYING, shardpb::Range::FROZEN,
                                                 shardpb::Range::MOVED, shardpb::Range::PURGING,
                                                 shardpb::Range::STABLE};
    shardpb::Range& range = *map.add_ranges();
    range.set_prefix("m");
    range.set_phase(kPhases[step - kCopying]);
    range.set_owner(step < kMoved ? "root" : "s1");
    if (step < kStable) range.set_other(step < kMoved ? "s1" : "root");
    if (step >= kMoved) range.set_final_revision(20);
  }
  if (step == kFrozen && shard == "root") state.set_frozen_revision(20);
  return {shard, "uuid-" + shard, state, revision};
}

ShardDirectory ImportedThrough(kv::Revision revision, uint32_t sub_revision = 0) {
  ShardDirectory directory = StoppedAt("s1", kCopying, 99);
  shardpb::Cursor& cursor = *directory.state->mutable_copy()->mutable_cursor();
  cursor.set_has_all_keys(true);
  cursor.set_revision(revision);
  cursor.set_sub_revision(sub_revision);
  return directory;
}

// Returns the path of the directory that supplies range "m", "none", or the error.
std::string SourceOfRange(const std::vector<ShardDirectory>& directories,
                          const std::vector<std::string>& lost_shards = {}) {
  const auto copies = ChooseShardCopies(directories, lost_shards);
  if (!copies.ok()) return std::string(copies.status().message());
  for (const auto& [keys, directory] : copies->parts) {
    if (keys == kv::Span{"m", "n"}) return directories[directory].path;
  }
  return "none";
}

TEST(ShardCopiesTest, NewOwnerWinsWhereverRootStopped) {
  for (const MoveStep root : {kBeforeMove, kCopying, kFrozen, kMoved, kPurging, kStable}) {
    for (const MoveStep s1 : {kMoved, kPurging, kStable})
      EXPECT_EQ(SourceOfRange({StoppedAt("root", root, 99), StoppedAt("s1", s1, 21)}), "s1");
  }
}

TEST(ShardCopiesTest, SourceWinsOverUnfinishedImport) {
  for (const MoveStep step : {kBeforeMove, kCopying, kFrozen, kMoved}) {
    const ShardDirectory root = StoppedAt("root", step, 20);
    EXPECT_EQ(SourceOfRange({root, StoppedAt("s1", kCopying, 99)}), "root");
    EXPECT_EQ(SourceOfRange({root, ImportedThrough(19)}), "root");
  }
}

TEST(ShardCopiesTest, CompleteImportWinsOverLaggingOrPurgedSource) {
  EXPECT_EQ(SourceOfRange({StoppedAt("root", kCopying, 10), ImportedThrough(15)}), "s1");
  EXPECT_EQ(SourceOfRange({StoppedAt("root", kPurging, 30), ImportedThrough(20)}), "s1");
}

TEST(ShardCopiesTest, RangeWithoutCompleteCopyRequiresConsent) {
  const std::vector directories = {StoppedAt("root", kPurging, 30), ImportedThrough(19, 1)};
  EXPECT_THAT(SourceOfRange(directories), HasSubstr("complete copy of range \"m\""));
  EXPECT_EQ(SourceOfRange(directories, {"s1"}), "none");
}

TEST(ShardCopiesTest, MissingShardRequiresConsent) {
  EXPECT_THAT(SourceOfRange({StoppedAt("root", kMoved, 30)}), HasSubstr("--lost-shard=s1"));
  EXPECT_EQ(SourceOfRange({StoppedAt("root", kMoved, 30)}, {"s1"}), "root");
  EXPECT_EQ(SourceOfRange({StoppedAt("root", kStable, 30)}, {"s1"}), "none");
  EXPECT_EQ(SourceOfRange({StoppedAt("s1", kStable, 30)}, {"root"}), "s1");
  EXPECT_THAT(SourceOfRange({StoppedAt("s1", kStable, 30)}, {"s2"}), HasSubstr("s2 is not in"));
}

TEST(ShardCopiesTest, DiscardedRangeStaysEmpty) {
  ShardDirectory root = StoppedAt("root", kFrozen, 30);
  root.state->mutable_map()->mutable_ranges(0)->set_phase(shardpb::Range::DISCARDING);
  EXPECT_EQ(SourceOfRange({root, ImportedThrough(15)}), "none");
}

TEST(ShardCopiesTest, UsesMemberWithHighestSlot) {
  const ShardDirectory older = StoppedAt("s1", kStable, 30);
  ShardDirectory newer = older;
  newer.path = "newer";
  newer.last_slot = Slot(1);
  EXPECT_EQ(SourceOfRange({older, newer, older, StoppedAt("root", kStable, 30)}), "newer");
}

TEST(ShardCopiesTest, RejectsForeignDirectories) {
  const ShardDirectory root = StoppedAt("root", kStable, 30);
  ShardDirectory s1 = StoppedAt("s1", kMoved, 30);
  s1.uuid = "other";
  EXPECT_THAT(SourceOfRange({root, s1}), HasSubstr("not in the shard map"));
  s1.state->mutable_map()->mutable_shards(0)->set_uuid("other");
  EXPECT_THAT(SourceOfRange({root, s1}), HasSubstr("different sharded clusters"));
  s1.state.reset();
  EXPECT_THAT(SourceOfRange({root, s1}), HasSubstr("does not belong to a sharded cluster"));
  EXPECT_THAT(SourceOfRange({root, s1}), HasSubstr("omit this directory and use --lost-shard"));
}

}  // namespace
}  // namespace synod::recovery
