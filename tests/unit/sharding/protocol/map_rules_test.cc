#include "services/sharding/protocol/map_rules.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "absl/strings/str_cat.h"

namespace synod::sharding {
namespace {

class MapRulesTest : public ::testing::Test {
 protected:
  using Range = shardpb::Range;

  MapRulesTest() {
    for (const char* name : {"root", "s1", "s2"}) EXPECT_TRUE(Add(name, name).ok());
  }

  shardpb::ShardMap& Next() {
    map_.set_version(map_.version() + 1);
    return map_;
  }
  absl::Status Add(const std::string& name, const std::string& uuid) {
    shardpb::Shard shard;
    shard.set_name(name);
    shard.set_uuid(uuid);
    return AddShardToMap(shard, Next());
  }
  absl::Status Remove(const std::string& name, bool discard_data = false) {
    shardpb::RemoveShardRequest request;
    request.set_name(name);
    request.set_discard_data(discard_data);
    return RemoveShardFromMap(request, compact_revision_, Next());
  }
  absl::Status Request(const std::string& prefix, const std::string& to, bool force = false) {
    shardpb::MoveRequest request;
    request.set_prefix(prefix);
    request.set_destination(to);
    request.set_force(force);
    return RequestMove(request, compact_revision_, Next());
  }
  void Move(const std::string& prefix, const std::string& to, kv::Revision final_revision = 10) {
    ASSERT_EQ(Request(prefix, to), absl::OkStatus());
    StartCopy(Next());
    FreezeRange(Next());
    HandOverRange(final_revision, Next());
  }
  void Purge(const std::string& prefix) {
    compact_revision_ = etcd::FindRange(map_, prefix)->final_revision() + 1;
    StartPurge(prefix, Next());
    FinishPurge(prefix, Next());
  }
  std::string Split(const std::string& lower, const std::string& upper) const {
    std::string text;
    for (const etcd::ShardSegment& segment : etcd::SplitAtRanges(map_, lower, upper))
      absl::StrAppend(&text, "[", segment.lower, ",", segment.upper, ")",
                      etcd::ShardFor(segment.range));
    return text;
  }

  shardpb::ShardMap map_;
  kv::Revision compact_revision_ = -1;
};

TEST_F(MapRulesTest, CoversEachIsolationOnceInBoundedSpace) {
  shardpb::Isolation isolation;
  for (int64_t count = 1; count <= kMaxUnorderedSpans + 1; ++count) {
    isolation.set_count(count);
    isolation.set_first_revision(100 * count);
    CoverIsolation("s1", isolation, 100 * count + 5, Next());
    CoverIsolation("s1", isolation, 100 * count + 9, Next());
    CoverIsolation("removed", isolation, 100 * count + 9, Next());
    EXPECT_EQ(etcd::LastUnorderedRevision(map_), 100 * count + 5);
  }
  ASSERT_EQ(map_.unordered_size(), kMaxUnorderedSpans);
  EXPECT_EQ(map_.unordered(0).first(), 100);
  EXPECT_EQ(map_.unordered(0).last(), 205);
}

TEST_F(MapRulesTest, RangesSplitTheKeySpaceInOrder) {
  Move("\xff", "s1");
  Move("c", "s2");
  Move("b", "s1");
  EXPECT_EQ(Split("", ""), "[,b)root[b,c)s1[c,d)s2[d,\xff)root[\xff,)s1");
  EXPECT_EQ(Split("b1", "c1"), "[b1,c)s1[c,c1)s2");
  EXPECT_EQ(Split("a", "b"), "[a,b)root");
  EXPECT_EQ(Split("c", "b"), "");
}

TEST_F(MapRulesTest, PreviousOwnerServesHistoryUntilItIsCompacted) {
  Move("a", "s1", 10);
  EXPECT_EQ(etcd::ShardFor(&map_.ranges(0), 10), "root");
  EXPECT_EQ(etcd::ShardFor(&map_.ranges(0), 11), "s1");
  compact_revision_ = 10;
  EXPECT_THAT(Request("a", "s2").ToString(), ::testing::HasSubstr("synodctl compaction 11"));
  compact_revision_ = 11;
  EXPECT_TRUE(absl::IsAborted(Request("a", "s2")));
  Purge("a");
  EXPECT_TRUE(Request("a", "s2").ok());
}

TEST_F(MapRulesTest, FinalRevisionOutlivesARangeThatReturnsToTheRoot) {
  Move("a", "s1", 10);
  Purge("a");
  Move("a", "root", 20);
  Purge("a");
  EXPECT_EQ(map_.ranges_size(), 0);
  ASSERT_TRUE(Request("ab", "s1").ok());
  StartCopy(Next());
  EXPECT_EQ(map_.ranges(0).final_revision(), 20);
}

TEST_F(MapRulesTest, RejectsInvalidMoves) {
  Move("ab", "s1");
  EXPECT_TRUE(absl::IsFailedPrecondition(Request("a", "s2")));
  EXPECT_TRUE(absl::IsFailedPrecondition(Request("abc", "s2")));
  EXPECT_TRUE(absl::IsInvalidArgument(Request("", "s2")));
  EXPECT_TRUE(absl::IsNotFound(Request("b", "s3")));
  EXPECT_TRUE(absl::IsInvalidArgument(Request("/b/", "s2")));
  EXPECT_TRUE(Request("/b/", "s2", /*force=*/true).ok());
  EXPECT_TRUE(absl::IsAborted(Request("c", "s2")));
}

TEST_F(MapRulesTest, AllowsTrailingSlashInPrefixThatKubernetesCannotUse) {
  EXPECT_TRUE(Request("b/", "s2").ok());
}

TEST_F(MapRulesTest, AllowsOnlyInnerDashesInShardNames) {
  EXPECT_EQ(CheckShardName("s-1"), absl::OkStatus());
  EXPECT_TRUE(absl::IsInvalidArgument(CheckShardName("-s1")));
  EXPECT_TRUE(absl::IsInvalidArgument(CheckShardName("s1-")));
}

TEST_F(MapRulesTest, EnforcesTheLimits) {
  for (int i = 0; i < etcd::kMaxShardRanges; ++i) Move(absl::StrCat(1000 + i), "s1");
  EXPECT_TRUE(absl::IsFailedPrecondition(Request("a", "s1")));
  for (int i = map_.shards_size(); i < etcd::kMaxShards; ++i)
    EXPECT_TRUE(Add(absl::StrCat("s", i), absl::StrCat(i)).ok());
  EXPECT_TRUE(absl::IsFailedPrecondition(Add("extra", "extra")));
  EXPECT_TRUE(Add("s1", "s1").ok());
}

TEST_F(MapRulesTest, ThawKeepsTheCopyUntilTheRetriesAreUsedUp) {
  ASSERT_TRUE(Request("a", "s1").ok());
  StartCopy(Next());
  const int64_t copy_id = map_.ranges(0).copy_id();
  for (int i = 0; i <= kMaxMoveRetries; ++i) {
    EXPECT_EQ(map_.ranges(0).copy_id(), copy_id);
    FreezeRange(Next());
    FailMove(MoveRecovery::kThaw, "slow", Next());
  }
  EXPECT_EQ(map_.move().state(), shardpb::Move::ABORTED);
  EXPECT_EQ(map_.ranges(0).phase(), Range::PURGING);
  EXPECT_EQ(map_.ranges(0).owner(), "root");
}

TEST_F(MapRulesTest, RemovesOnlyAShardWithoutKeysOrHistory) {
  Move("a", "s1", 10);
  EXPECT_TRUE(absl::IsFailedPrecondition(Remove("s1")));
  Purge("a");
  Move("a", "s2", 20);
  EXPECT_TRUE(absl::IsFailedPrecondition(Remove("s1")));
  compact_revision_ = 21;
  EXPECT_TRUE(absl::IsAborted(Remove("s1")));
  Purge("a");
  EXPECT_TRUE(Remove("s1").ok());
}

TEST_F(MapRulesTest, DiscardingTheSourceOfAMovePurgesItsDestination) {
  Move("a", "s1");
  Purge("a");
  ASSERT_TRUE(Request("a", "s2").ok());
  StartCopy(Next());
  compact_revision_ = 1000;
  ASSERT_TRUE(Remove("s1", /*discard_data=*/true).ok());
  EXPECT_EQ(map_.move().state(), shardpb::Move::ABORTED);
  EXPECT_EQ(map_.ranges(0).phase(), Range::DISCARDING);
  EXPECT_EQ(map_.ranges(0).owner(), "root");
  EXPECT_EQ(map_.ranges(0).other(), "s2");
}

}  // namespace
}  // namespace synod::sharding
