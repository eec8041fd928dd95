#include "common/diagnosis/shards.h"

#include <gtest/gtest.h>

#include "common/diagnosis/findings.h"

namespace synod::diagnosis {
namespace {

TEST(DiagnoseShardsTest, WorstShardDeterminesVerdict) {
  const auto result = DiagnoseShards(
      Summarize({{Kind::kMemberDown, Severity::kDegraded, "n2", "n2 down"}}, ""),
      {{"s1", Summarize({{Kind::kNoQuorum, Severity::kCritical, "", "no quorum"}}, "")}}, {},
      nullptr);
  EXPECT_EQ(result.summary(), "Critical: shard s1: no quorum");
  ASSERT_EQ(result.problems_size(), 2);
  EXPECT_EQ(result.problems(1).title(), "shard root: n2 down");
}

TEST(DiagnoseShardsTest, MoveIsProblemOnlyWhileItIsRetried) {
  sharding::v1::ShardMap map;
  const auto summary = [&] {
    return DiagnoseShards(Summarize({}, ""), {{"s1", Summarize({}, "")}}, map, nullptr).summary();
  };
  sharding::v1::Move& move = *map.mutable_move();
  move.set_prefix("/a");
  move.set_destination("s1");
  move.set_state(sharding::v1::Move::RUNNING);
  EXPECT_EQ(summary(), "Healthy: all members of 2 shards are up and in sync; moving /a to s1");
  move.set_failures(1);
  EXPECT_EQ(summary(), "Warning: retrying the move of /a to s1");
  move.set_state(sharding::v1::Move::ABORTED);
  EXPECT_EQ(summary(), "Healthy: all members of 2 shards are up and in sync");
}

TEST(DiagnoseShardsTest, ReportsHealthyShardThatRootCannotReachForLong) {
  sharding::v1::Report report;
  const auto verdict = [&] {
    return DiagnoseShards(Summarize({}, ""), {{"s1", Summarize({}, "")}}, {}, &report).verdict();
  };
  report.add_shards()->set_error("connection refused");
  EXPECT_EQ(verdict(), "healthy");
  report.mutable_shards(0)->set_unreachable_ms(60'000);
  EXPECT_EQ(verdict(), "critical");
}

}  // namespace
}  // namespace synod::diagnosis
