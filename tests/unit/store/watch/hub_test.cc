// Tests which watchers receive which events, and when. See hub_model_test.cc for randomized tests.
// Responses are written as "<watch ID>: <events>". In an event, "a=1@4/c2/v3/l0" means key a, value
// 1, mod revision 4, create revision 2, version 3 and lease 0.
#include "services/store/watch/hub.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <functional>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "tests/support/manual_clock.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/watch/recording_stream.h"

namespace synod::watch {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::IsEmpty;
using ::testing::SizeIs;
using ::testing::UnorderedElementsAre;

class HubTest : public ::testing::Test {
 protected:
  int64_t Watch(const WatchRequest& request) { return Watch(stream_, request); }
  int64_t Watch(RecordingStream& stream, const WatchRequest& request) {
    return hub_.Create(&stream, request, store_.revision()).id;
  }

  // Runs the hub until it is idle. Returns the number of iterations.
  int RunUntilIdle() {
    int iterations = 1;
    while (hub_.RunOnce(*store_.machine().View()) == Hub::RunResult::kMore) ++iterations;
    return iterations;
  }
  std::vector<std::string> RunAndTakeResponses() {
    RunUntilIdle();
    return stream_.TakeResponses();
  }

  kv::Store store_{{.max_bucket_keys = 4}};
  Hub hub_{EncodeText};
  RecordingStream stream_;
};

TEST_F(HubTest, NotifiesMatchingWatchers) {
  Watch({.id = 1, .key = "a"});
  Watch({.id = 2, .key = "a", .range_end = "b"});
  Watch({.id = 3, .key = "b", .range_end = std::string(1, '\0')});
  Watch({.id = 4});  // As in etcd, an empty key means the smallest key.
  store_.Put("a", "1");
  store_.Put("aa", "2");
  EXPECT_THAT(
      RunAndTakeResponses(),
      UnorderedElementsAre("1: put a=1@2/c2/v1/l0", "2: put a=1@2/c2/v1/l0, put aa=2@3/c3/v1/l0"));
  store_.Put("c", "3");
  EXPECT_THAT(RunAndTakeResponses(), ElementsAre("3: put c=3@4/c4/v1/l0"));
}

TEST_F(HubTest, AppliesFiltersAndPrevKv) {
  store_.Put("a", "1");
  Watch({.id = 1, .key = "a", .prev_kv = true, .include_puts = false});
  Watch({.id = 2, .key = "a", .include_deletes = false});
  store_.Put("a", "2");
  store_.Delete("a");
  EXPECT_THAT(
      RunAndTakeResponses(),
      UnorderedElementsAre("1: delete a=@4/c0/v0/l0 was a=2@3/c2/v2/l0", "2: put a=2@3/c2/v2/l0"));
}

TEST_F(HubTest, StartsAtPastAndFutureRevisions) {
  store_.Put("a", "1");
  store_.Put("a", "2");
  Watch({.id = 1, .key = "a", .start_revision = 2});
  Watch({.id = 2, .key = "a", .start_revision = 3});
  Watch({.id = 3, .key = "a", .start_revision = 5});
  EXPECT_THAT(
      RunAndTakeResponses(),
      UnorderedElementsAre("1: put a=1@2/c2/v1/l0, put a=2@3/c2/v2/l0", "2: put a=2@3/c2/v2/l0"));
  store_.Put("a", "3");
  EXPECT_THAT(RunAndTakeResponses(), SizeIs(2));
  store_.Put("a", "4");
  EXPECT_THAT(RunAndTakeResponses(), SizeIs(3));
}

TEST_F(HubTest, AssignsUnusedIds) {
  EXPECT_EQ(Watch({.key = "a"}), 0);
  EXPECT_EQ(Watch({.id = 1, .key = "a"}), 1);
  EXPECT_EQ(Watch({.key = "a"}), 2);
  EXPECT_EQ(hub_.Create(&stream_, {.id = 2, .key = "a"}, 1).rejection,
            Hub::Rejection::kDuplicateId);
  EXPECT_EQ(hub_.Create(&stream_, {.key = "b", .range_end = "b"}, 1).rejection,
            Hub::Rejection::kEmptyRange);
  EXPECT_TRUE(hub_.Cancel(&stream_, 1));
  EXPECT_FALSE(hub_.Cancel(&stream_, 1));
  store_.Put("a", "1");
  EXPECT_THAT(RunAndTakeResponses(), SizeIs(2));
}

TEST_F(HubTest, RequestedProgressNotificationFollowsAllPendingEvents) {
  hub_.RequestProgress(&stream_);
  EXPECT_THAT(RunAndTakeResponses(), IsEmpty()) << "the stream has no watchers";
  Watch({.id = 1, .key = "a"});
  hub_.RequestProgress(&stream_);
  EXPECT_THAT(RunAndTakeResponses(), ElementsAre("-1: progress 1"))
      << "idle watchers must also be notified";
  store_.Put("a", "1");
  hub_.RequestProgress(&stream_);
  EXPECT_THAT(RunAndTakeResponses(), ElementsAre("1: put a=1@2/c2/v1/l0", "-1: progress 2"));

  Watch({.id = 2, .key = "a", .start_revision = 2});
  hub_.RequestProgress(&stream_);
  EXPECT_THAT(RunAndTakeResponses(), ElementsAre("2: put a=1@2/c2/v1/l0", "-1: progress 2"));
  Watch({.id = 3, .key = "a", .start_revision = 9});
  hub_.RequestProgress(&stream_);
  EXPECT_THAT(RunAndTakeResponses(), IsEmpty())
      << "the reported revision would precede the start revision of watcher 3 (etcd#20221)";
}

TEST_F(HubTest, SendsPeriodicProgressOnlyToIdleWatchers) {
  Watch({.id = 1, .key = "a", .progress_notify = true});
  Watch({.id = 2, .key = "b", .progress_notify = true});
  Watch({.id = 3, .key = "c"});
  store_.Put("a", "1");
  RunAndTakeResponses();
  hub_.OnProgressTimer(&stream_);
  EXPECT_THAT(RunAndTakeResponses(), ElementsAre("2: progress 2"));
  hub_.OnProgressTimer(&stream_);
  EXPECT_THAT(RunAndTakeResponses(), ElementsAre("1: progress 2", "2: progress 2"));
}

TEST_F(HubTest, ExpensiveWatchersOfOneUserDoNotDelayOtherUsers) {
  Hub hub(EncodeText, {.max_page_visits = 200});  // A visit checks one change against one watcher.
  RecordingStream expensive_stream;
  expensive_stream.client.principal = 1;
  kv::TxnRequest txn;
  for (int i = 0; i < 100; ++i) {
    hub.Create(&expensive_stream, {.key = "a", .range_end = "b", .include_puts = false},
               store_.revision());
    hub.Create(&expensive_stream, {.key = "a", .range_end = "b", .start_revision = 1000},
               store_.revision());
    txn.success.push_back(kv::PutRequest{.key = absl::StrCat("a", i)});
  }
  hub.Create(&stream_, {.key = "a", .range_end = "c"}, store_.revision());
  store_.Apply(txn);
  store_.Delete("a7");
  const auto run_once = [&] { return hub.RunOnce(*store_.machine().View()); };
  for (int i = 0; i < 4; ++i) run_once();
  EXPECT_THAT(stream_.events_by_watcher[0], SizeIs(101));
  EXPECT_THAT(expensive_stream.TakeResponses(), IsEmpty())
      << "an iteration exceeded its work limit";

  RecordingStream late_stream;
  hub.Create(&late_stream, {.key = "a7", .start_revision = 1}, store_.revision());
  for (int i = 0; i < 3; ++i) run_once();
  EXPECT_THAT(late_stream.events_by_watcher[0], SizeIs(2));

  while (run_once() == Hub::RunResult::kMore) continue;
  EXPECT_THAT(expensive_stream.TakeResponses(), SizeIs(100));
}

TEST_F(HubTest, FullStreamDoesNotBlockOtherStreams) {
  RecordingStream fast_stream;
  Watch({.id = 1, .key = "a"});
  Watch({.id = 2, .key = "a"});
  Watch(fast_stream, {.id = 1, .key = "a"});
  stream_.capacity = 1;
  store_.Put("a", "1");
  RunUntilIdle();
  EXPECT_THAT(stream_.TakeResponses(), ElementsAre("1: put a=1@2/c2/v1/l0"));
  EXPECT_THAT(fast_stream.TakeResponses(), SizeIs(1));
  store_.Put("a", "2");
  RunUntilIdle();
  EXPECT_THAT(stream_.TakeResponses(), IsEmpty()) << "watcher 1 must wait for watcher 2";
  EXPECT_THAT(fast_stream.TakeResponses(), SizeIs(1));

  stream_.capacity = 100;
  hub_.Resume(&stream_);
  EXPECT_THAT(
      RunAndTakeResponses(),
      UnorderedElementsAre("1: put a=2@3/c2/v2/l0", "2: put a=1@2/c2/v1/l0, put a=2@3/c2/v2/l0"));
  hub_.Close(&fast_stream);
}

// Regression test for etcd#17529. A slow stream accepts 40 responses per round, so each of its 300
// watchers must be served at least once every eight rounds.
TEST_F(HubTest, ServesWatchersOfSlowStreamFairly) {
  constexpr int kWatcherCount = 300;
  constexpr int kResponsesPerRound = 40;
  constexpr int kRoundsPerCycle = (kWatcherCount + kResponsesPerRound - 1) / kResponsesPerRound;
  for (int i = 1; i <= kWatcherCount; ++i) {
    Watch({.id = i, .key = "a", .range_end = "b", .prev_kv = true});
  }
  for (int round = 1; round < 60; ++round) {
    store_.Put(absl::StrCat("a", round % 7), "v");
    stream_.capacity = kResponsesPerRound;
    hub_.Resume(&stream_);
    RunUntilIdle();
    if (round <= kRoundsPerCycle) continue;
    ASSERT_EQ(stream_.last_delivered_revisions.size(), size_t{kWatcherCount});
    for (const auto& [id, revision] : stream_.last_delivered_revisions) {
      ASSERT_GE(revision, store_.revision() - kRoundsPerCycle)
          << "watcher " << id << " in round " << round;
    }
  }
}

TEST_F(HubTest, CancelsWatchersBelowCompactRevision) {
  store_.Put("a", "1");
  store_.Put("a", "2");
  store_.Put("a", "3");
  Watch({.id = 1, .key = "a"});
  stream_.capacity = 0;
  store_.Put("a", "4");
  RunUntilIdle();
  ASSERT_EQ(store_.Compact(4), kv::Error::kNone);
  RecordingStream late_stream;
  Watch(late_stream, {.id = 1, .key = "a", .start_revision = 3});
  Watch(late_stream, {.id = 2, .key = "a", .start_revision = 4});
  RunUntilIdle();
  EXPECT_THAT(late_stream.TakeResponses(),
              ElementsAre("1: compacted 4", "2: put a=3@4/c2/v3/l0, put a=4@5/c2/v4/l0"));
  store_.Put("a", "5");
  ASSERT_EQ(store_.Compact(6), kv::Error::kNone);
  stream_.capacity = 100;
  hub_.Resume(&stream_);
  EXPECT_THAT(RunAndTakeResponses(), ElementsAre("1: compacted 6"));
  hub_.Close(&late_stream);
}

class PinnedHistoryTest : public ::testing::Test {
 protected:
  static constexpr absl::Duration kPinTime = absl::Seconds(30);

  void Watch(const WatchRequest& request) {
    const auto view = store_.machine().View();
    hub_.Create(&stream_, request, view->revision(), nullptr, view->compact_revision());
  }
  // Does what the watch thread does after the applier has run, and then in its next poll.
  std::vector<std::string> Run() {
    const auto view = store_.machine().View();
    pinned_.Update(view, clock_.Monotonic() + kPinTime);
    while (hub_.RunOnce(*view, &pinned_) == Hub::RunResult::kMore) continue;
    pinned_.Release(clock_.Monotonic(), std::bind_front(&Hub::MinNextRevision, &hub_));
    return stream_.TakeResponses();
  }
  void PutTwiceAndCompact() {
    store_.Put("a", "1");
    store_.Put("a", "2");
    ASSERT_EQ(store_.Compact(store_.revision()), kv::Error::kNone);
  }
  void Unblock() {
    stream_.capacity = 100;
    hub_.Resume(&stream_);
  }

  testing::ManualClock clock_;
  kv::Store store_{{.max_bucket_keys = 4, .clock = &clock_}};
  PinnedHistory pinned_;
  Hub hub_{EncodeText};
  RecordingStream stream_;
};

TEST_F(PinnedHistoryTest, DeliversBulkDeleteThatIsCompactedBeforeWatcherRuns) {
  constexpr int kKeyCount = 10'000;
  kv::TxnRequest puts;
  for (int i = 0; i < kKeyCount; ++i)
    puts.success.emplace_back(kv::PutRequest{.key = absl::StrCat("k", i), .value = "v"});
  store_.Apply(puts);
  Watch({.id = 1, .key = "k", .range_end = "l"});
  store_.Apply(kv::DeleteRangeRequest{.key = "k", .range_end = "l"});
  ASSERT_EQ(store_.Compact(store_.revision()), kv::Error::kNone);
  store_.SweepAll();

  EXPECT_THAT(Run(), SizeIs(1));
  EXPECT_THAT(stream_.events_by_watcher[1], SizeIs(kKeyCount));
  EXPECT_TRUE(pinned_.empty());
}

TEST_F(PinnedHistoryTest, ServesPausedWatcherButNotNewOne) {
  Watch({.id = 1, .key = "a"});
  stream_.capacity = 0;
  PutTwiceAndCompact();
  PutTwiceAndCompact();
  EXPECT_THAT(Run(), IsEmpty());
  Unblock();
  Watch({.id = 2, .key = "a", .start_revision = 2});
  EXPECT_THAT(Run(), Contains("2: compacted 5"));
  EXPECT_THAT(stream_.events_by_watcher[1], SizeIs(4));
  EXPECT_TRUE(pinned_.empty());
}

TEST_F(PinnedHistoryTest, StuckWatcherPinsHistoryOnlyOnce) {
  Watch({.id = 1, .key = "a"});
  stream_.capacity = 0;
  PutTwiceAndCompact();
  Run();
  EXPECT_FALSE(pinned_.empty());
  clock_.Advance(kPinTime);
  PutTwiceAndCompact();
  Run();
  EXPECT_TRUE(pinned_.empty());
  Unblock();
  EXPECT_THAT(Run(), ElementsAre("1: compacted 5"));
}

// A single revision deletes so many keys that the hub needs several iterations to read the events.
// Once the store is compacted at that revision, the deleted keys may be garbage-collected. A new
// watcher that needs those keys is therefore canceled.
TEST_F(HubTest, BulkDeleteIsAtomicAndDoesNotBlockOtherStreams) {
  constexpr int kKeyCount = 10'000;
  kv::TxnRequest puts;
  for (int i = 0; i < kKeyCount; ++i) {
    puts.success.emplace_back(kv::PutRequest{.key = absl::StrCat("k", i), .value = "v"});
  }
  store_.Apply(puts);
  RecordingStream other_stream;
  Watch({.id = 1, .key = "k", .range_end = "l"});
  Watch(other_stream, {.id = 1, .key = "o"});
  store_.Delete("k", "l");
  store_.Put("o", "1");
  hub_.RunOnce(*store_.machine().View());
  EXPECT_THAT(other_stream.TakeResponses(), SizeIs(1))
      << "the other stream's event must be delivered in the first iteration";
  EXPECT_THAT(stream_.responses, IsEmpty());
  EXPECT_GT(RunUntilIdle(), 1);
  EXPECT_THAT(stream_.TakeResponses(), SizeIs(1)) << "a revision is never split across responses";
  EXPECT_THAT(stream_.events_by_watcher[1], SizeIs(kKeyCount));

  ASSERT_EQ(store_.Compact(3), kv::Error::kNone);
  Watch({.id = 2, .key = "k", .range_end = "l", .start_revision = 3});
  Watch({.id = 3, .key = "o", .start_revision = 3});
  EXPECT_THAT(RunAndTakeResponses(),
              UnorderedElementsAre("2: compacted 4", "3: put o=1@4/c4/v1/l0"));
  hub_.Close(&other_stream);
}

TEST_F(HubTest, HandsLargeRevisionToStreamAndContinuesAfterIt) {
  Hub hub(EncodeText, {.max_revision_bytes = 3000});
  hub.Create(&stream_, {.id = 1, .key = "k", .range_end = "l"}, 1);
  hub.Create(&stream_, {.id = 2, .key = "k07"}, 1);
  hub.Create(&stream_, {.id = 3, .key = "k", .range_end = "k05"}, 1);
  kv::TxnRequest puts;
  for (int i = 0; i < 20; ++i) {
    puts.success.emplace_back(kv::PutRequest{
        .key = absl::StrCat("k", absl::Dec(i, absl::kZeroPad2)), .value = std::string(100, 'x')});
  }
  store_.Apply(puts);
  store_.Put("kz", "later");
  const auto run = [&] {
    while (hub.RunOnce(*store_.machine().View()) == Hub::RunResult::kMore) {
    }
  };
  run();
  EXPECT_THAT(stream_.TakeResponses(), ElementsAre("1: large 2"));
  hub.Resume(&stream_);
  run();
  EXPECT_THAT(stream_.events_by_watcher[1], SizeIs(1));
  EXPECT_THAT(stream_.events_by_watcher[2], SizeIs(1));
  EXPECT_THAT(stream_.events_by_watcher[3], SizeIs(5));
  hub.Close(&stream_);
}

// By default, gRPC clients reject messages larger than 4 MiB. A response with historical events
// must stay within that limit, unless a single revision exceeds it.
TEST_F(HubTest, SendsLargeRevisionsInSeparateResponses) {
  store_.Put("a", "0");
  for (int i = 0; i < 4; ++i) store_.Put("a", std::string(1'200'000, 'x'));
  Watch({.id = 1, .key = "a", .start_revision = 2});
  EXPECT_THAT(RunAndTakeResponses(), SizeIs(4));
  EXPECT_THAT(stream_.events_by_watcher[1], SizeIs(5));
}

}  // namespace
}  // namespace synod::watch
