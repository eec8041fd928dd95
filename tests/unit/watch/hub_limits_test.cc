// Tests backpressure and the memory limits that several hubs share.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "services/watch/hub.h"
#include "tests/unit/kv/support/store.h"
#include "tests/unit/watch/recording_stream.h"

namespace synod::watch {
namespace {

using ::testing::SizeIs;

TEST(HubLimitsTest, HubsShareWatcherMemory) {
  MemoryBudget memory(30'000);
  Hub first(EncodeText, {}, {.watchers = &memory});
  Hub second(EncodeText, {}, {.watchers = &memory});
  RecordingStream first_stream;
  RecordingStream second_stream;
  const WatchRequest request{.key = std::string(6'000, 'k')};
  EXPECT_EQ(first.Create(&first_stream, request, 1).rejection, Hub::Rejection::kNone);
  EXPECT_EQ(second.Create(&second_stream, request, 1).rejection, Hub::Rejection::kMemoryLimit);
  first.Close(&first_stream);
  EXPECT_EQ(second.Create(&second_stream, request, 1).rejection, Hub::Rejection::kNone);
}

TEST(HubLimitsTest, LargeRevisionWaitsForMemoryHeldByAnotherHub) {
  kv::Store store;
  for (const char* key : {"a", "b", "c", "d"}) store.Put(key, "v");
  store.Apply(kv::DeleteRangeRequest{.key = "a", .range_end = "z"});
  const auto view = store.machine().View();
  const PageLimits limits{.max_page_changes = 3, .max_synced_revision_bytes = 1};
  MemoryBudget memory(limits.max_unsynced_revision_bytes);
  Hub first(EncodeText, limits, {.large_revisions = &memory});
  Hub second(EncodeText, limits, {.large_revisions = &memory});
  RecordingStream first_stream;
  RecordingStream second_stream;
  const WatchRequest request{.key = "a", .range_end = "z", .start_revision = view->revision()};
  first.Create(&first_stream, request, view->revision());
  second.Create(&second_stream, request, view->revision());

  EXPECT_EQ(first.RunOnce(*view), Hub::RunResult::kMore);
  for (int attempt = 0; attempt < 2; ++attempt) {
    EXPECT_EQ(second.RunOnce(*view), Hub::RunResult::kIdle);
    EXPECT_TRUE(second.is_waiting_for_memory());
  }
  first.Close(&first_stream);
  EXPECT_EQ(second.RunOnce(*view), Hub::RunResult::kIdle);
  EXPECT_FALSE(second.is_waiting_for_memory());
  EXPECT_THAT(second_stream.events_by_watcher[0], SizeIs(4));
  EXPECT_EQ(memory.HeldBy({}), 0u);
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
