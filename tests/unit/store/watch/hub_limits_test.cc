// Tests backpressure and the memory limits that several hubs share.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "services/store/watch/hub.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/watch/recording_stream.h"

namespace synod::watch {
namespace {

using ::testing::SizeIs;

TEST(HubLimitsTest, HubsShareWatcherMemory) {
  MemoryBudget memory(30'000);
  Hub first(EncodeText, {}, &memory);
  Hub second(EncodeText, {}, &memory);
  RecordingStream first_stream;
  RecordingStream second_stream;
  const WatchRequest request{.key = std::string(6'000, 'k')};
  EXPECT_EQ(first.Create(&first_stream, request, 1).rejection, Hub::Rejection::kNone);
  EXPECT_EQ(second.Create(&second_stream, request, 1).rejection, Hub::Rejection::kMemoryLimit);
  first.Close(&first_stream);
  EXPECT_EQ(second.Create(&second_stream, request, 1).rejection, Hub::Rejection::kNone);
}

TEST(HubLimitsTest, LostValueAffectsOnlyWatchersThatNeedIt) {
  kv::Store store;
  store.Put("k", std::string(1000, 'v'));
  store.engine().SealValueLogTail();
  const auto batch = store.engine().NewBatch();
  batch->DeleteValueFile(store.engine().ListValueFiles().front().file);
  ASSERT_TRUE(store.engine().Write(*batch).ok());
  Hub hub(EncodeText);
  RecordingStream stream;
  int handed_over = 0;
  stream.on_large_revision = [&](const Watcher&, kv::Revision) { ++handed_over; };
  hub.Create(&stream, {.key = "k", .include_puts = false}, 1);
  EXPECT_EQ(hub.RunOnce(*store.machine().View()), Hub::RunResult::kIdle);
  EXPECT_EQ(handed_over, 0);
  hub.Create(&stream, {.key = "k", .start_revision = 2}, 2);
  EXPECT_EQ(hub.RunOnce(*store.machine().View()), Hub::RunResult::kIdle);
  EXPECT_EQ(handed_over, 1);
}

TEST(HubLimitsTest, SmallWatchersOfLargeRevisionAreServedInBatches) {
  kv::Store store;
  Hub hub(EncodeText, {.max_revision_bytes = 5000});
  RecordingStream stream;
  kv::TxnRequest puts;
  for (int i = 0; i < 100; ++i) {
    puts.success.emplace_back(kv::PutRequest{absl::StrCat("k", i), std::string(100, 'v')});
    hub.Create(&stream, {.key = absl::StrCat("k", i)}, 1);
  }
  store.Apply(puts);
  for (int pass = 0; pass < 6; ++pass) hub.RunOnce(*store.machine().View());
  EXPECT_THAT(stream.events_by_watcher, SizeIs(100));
}

TEST(HubLimitsTest, ReplayToSlowStreamReadsEachChangeOnce) {
  kv::Store store;
  for (int i = 0; i < 5; ++i) store.Put("k", "v");
  int encoded_count = 0;
  const auto encode = [&](const kv::Change& change, bool with_prev_kv) {
    ++encoded_count;
    return EncodeText(change, with_prev_kv);
  };
  Hub hub(encode, {.target_page_changes = 1});
  RecordingStream stream;
  hub.Create(&stream, {.key = "k", .start_revision = 2}, store.revision());
  for (int i = 0; i < 5; ++i) {
    stream.capacity = 1;
    hub.Resume(&stream);
    while (hub.RunOnce(*store.machine().View()) == Hub::RunResult::kMore) {
    }
  }
  EXPECT_THAT(stream.responses, SizeIs(5));
  EXPECT_EQ(encoded_count, 5);
}

}  // namespace
}  // namespace synod::watch
