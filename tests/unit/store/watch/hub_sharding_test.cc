// Tests the hub of a root while the range "a" moves. See hub_test.cc for the format of responses.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "services/store/watch/hub.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/watch/recording_stream.h"

namespace synod::watch {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

class HubShardingTest : public ::testing::Test {
 protected:
  void Apply(const shardpb::Command& command) {
    const kv::Result result =
        store_.Apply(kv::ShardRequest{command.SerializeAsString()}, {.member = NodeId(1)});
    ASSERT_TRUE(std::get<kv::ShardResponse>(result.response).is_accepted);
  }
  void SetRange(const std::string& owner, shardpb::Range::Phase phase,
                kv::Revision final_revision = 0) {
    shardpb::Command command;
    command.mutable_change_map()->set_secret("secret");
    shardpb::ShardMap& map = *command.mutable_change_map()->mutable_map();
    map.set_version(++map_version_);
    map.add_shards()->set_name("root");
    map.add_shards()->set_name("s1");
    map.mutable_unordered()->Assign(unordered_.begin(), unordered_.end());
    shardpb::Range& range = *map.add_ranges();
    range.set_prefix("a");
    range.set_owner(owner);
    range.set_other(owner == "root" ? "s1" : "root");
    range.set_phase(phase);
    range.set_phase_version(map_version_);
    range.set_final_revision(final_revision);
    Apply(command);
  }
  // Freezes the range at revision 2, and advances the other keys to revision 5.
  void Freeze() {
    store_.Put("a", "1");
    SetRange("root", shardpb::Range::FROZEN);
    for (int i = 0; i < 3; ++i) store_.Put("z", "1");
  }
  void Unfreeze() { SetRange("root", shardpb::Range::COPYING); }
  void Move() { SetRange("s1", shardpb::Range::MOVED, 2); }
  void AddUnordered(kv::Revision first, kv::Revision last) {
    unordered_.emplace_back().set_first(first);
    unordered_.back().set_last(last);
    Unfreeze();
  }

  Hub::CreateResult Watch(const WatchRequest& request) {
    const auto view = store_.machine().View();
    return hub_.Create(&stream_, request, view->revision(), view->shard_state());
  }
  std::vector<std::string> Responses() {
    while (hub_.RunOnce(*store_.machine().View()) == Hub::RunResult::kMore) {
    }
    return stream_.TakeResponses();
  }

  static constexpr char kLastEvent[] = "0: put a=1@2/c2/v1/l0";
  static constexpr char kRedirect[] = "0: synod-redirect: 2/3/s1";

  kv::Store store_;
  int64_t map_version_ = 0;
  std::vector<shardpb::RevisionSpan> unordered_;
  Hub hub_{EncodeText};
  RecordingStream stream_;
};

TEST_F(HubShardingTest, DeliversThroughFinalRevisionEvenIfItSkipsTheFreeze) {
  Watch({.key = "a"});
  Freeze();
  Move();
  hub_.RequestProgress(&stream_);
  EXPECT_THAT(Responses(), ElementsAre(kLastEvent, kRedirect));
  EXPECT_EQ(stream_.checkpoint, 2);
}

TEST_F(HubShardingTest, CancelsOnlyWatchersThatStartAfterUnorderedRevision) {
  for (int i = 0; i < 8; ++i) store_.Put("z", "1");
  for (const kv::Revision start : {0, 4, 5, 7, 8}) Watch({.key = "k", .start_revision = start});
  EXPECT_THAT(Responses(), IsEmpty());
  AddUnordered(4, 6);
  EXPECT_THAT(Responses(), ::testing::UnorderedElementsAre("2: compacted 8", "3: compacted 8"));

  Watch({.id = 10, .key = "k", .start_revision = 6});
  Watch({.id = 11, .key = "k", .start_revision = 6, .is_resumed = true});
  EXPECT_THAT(Responses(), ::testing::UnorderedElementsAre("10: compacted 8", "11: compacted 8"));
  Unfreeze();
  EXPECT_THAT(Responses(), IsEmpty());

  AddUnordered(5, 7);
  EXPECT_THAT(Responses(), ElementsAre("4: compacted 9"));
}

TEST_F(HubShardingTest, RedirectsBlockedWatcherOnlyAfterItsEvents) {
  Watch({.key = "a"});
  stream_.capacity = 0;
  Freeze();
  Move();
  EXPECT_THAT(Responses(), IsEmpty());
  stream_.capacity = 10;
  hub_.Resume(&stream_);
  EXPECT_THAT(Responses(), ElementsAre(kLastEvent, kRedirect));
}

TEST_F(HubShardingTest, ReportsNothingAboveFrozenRevision) {
  Freeze();
  EXPECT_EQ(Watch({.key = "a", .progress_notify = true}).placement.limit.max_revision, 2);
  hub_.OnProgressTimer(&stream_);
  hub_.RequestProgress(&stream_);
  EXPECT_THAT(Responses(), ElementsAre("0: progress 2", "-1: progress 2"));
  Watch({.key = "z"});
  hub_.RequestProgress(&stream_);
  hub_.RequestCheckpoint(&stream_);
  EXPECT_THAT(Responses(), ElementsAre("0: progress 2", "1: progress 5"));
  EXPECT_EQ(stream_.checkpoint, 2);
  EXPECT_EQ(hub_.RevisionFor(stream_, 0, *store_.machine().View()), 2);
}

TEST_F(HubShardingTest, CompactionDuringFreezeDoesNotCancelWatcher) {
  Freeze();
  store_.Compact(5);
  Watch({.key = "a", .start_revision = 3, .is_resumed = true});
  EXPECT_THAT(Responses(), IsEmpty());
  Unfreeze();
  store_.Put("a", "2");
  EXPECT_THAT(Responses(), ElementsAre("0: put a=2@6/c2/v2/l0"));
}

TEST_F(HubShardingTest, WatcherCreatedDuringFreezeContinuesAfterFinalRevision) {
  Freeze();
  Watch({.key = "a"});
  EXPECT_THAT(Responses(), IsEmpty());
  store_.Compact(5);
  SetRange("s1", shardpb::Range::PURGING, 2);
  EXPECT_THAT(Responses(), ElementsAre(kRedirect));
}

TEST_F(HubShardingTest, RedirectKeepsFutureStartRevision) {
  Watch({.key = "a", .start_revision = 100});
  Freeze();
  Move();
  EXPECT_THAT(Responses(), ElementsAre("0: synod-redirect: 2/100/s1"));
}

TEST_F(HubShardingTest, PreviousOwnerServesOnlyHistory) {
  Freeze();
  Move();
  EXPECT_EQ(Watch({.key = "a"}).placement.redirect, (etcd::ShardRedirect{2, "s1", 0}));
  EXPECT_EQ(Watch({.key = "a", .start_revision = 3}).rejection, Hub::Rejection::kWrongShard);
  Watch({.key = "a", .start_revision = 1});
  EXPECT_THAT(Responses(), ElementsAre(kLastEvent, kRedirect));
}

TEST_F(HubShardingTest, NewOwnerServesNoHistory) {
  SetRange("root", shardpb::Range::MOVED, 7);
  EXPECT_EQ(Watch({.key = "a", .start_revision = 7}).placement.redirect,
            (etcd::ShardRedirect{1, "s1", 7}));
  Watch({.key = "a", .range_end = "c", .start_revision = 7});
  EXPECT_THAT(Responses(), ElementsAre("0: compacted 8"));
}

TEST_F(HubShardingTest, HoldsPartlyFrozenWatcherUntilUnfrozen) {
  Watch({.key = "a", .range_end = "zz"});
  Freeze();
  EXPECT_THAT(Responses(), ElementsAre(kLastEvent));
  Unfreeze();
  EXPECT_THAT(Responses(), ElementsAre(HasSubstr("0: put z=1@3")));
}

TEST_F(HubShardingTest, CancelsSpanningWatcher) {
  Watch({.key = "a", .range_end = "zz"});
  Freeze();
  Move();
  EXPECT_THAT(Responses(), ElementsAre(kLastEvent, HasSubstr("\"a\" is in shard s1")));
  EXPECT_EQ(Watch({.key = "a", .range_end = "zz"}).rejection, Hub::Rejection::kWrongShard);
}

TEST_F(HubShardingTest, ReportsProgressAcrossGapAndBesideFutureWatcher) {
  Unfreeze();
  Watch({.key = "a"});
  Watch({.key = "z", .start_revision = 100});
  hub_.RequestProgress(&stream_);
  EXPECT_THAT(Responses(), ElementsAre("0: progress 1"));
  shardpb::Command command;
  command.mutable_sync()->set_revision(1'000'000'000'000);
  Apply(command);
  hub_.RequestProgress(&stream_);
  EXPECT_THAT(Responses(), ElementsAre("-1: progress 1000000000000"));
}

}  // namespace
}  // namespace synod::watch
