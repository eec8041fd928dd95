// Tests for large values before cluster version 3, which are stored in their own engine column.
// A large value must be written once, never copied, and removed when it becomes unreachable.
// Sweep() and SweepAll() run the garbage collection that follows a compaction.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "services/store/kv/command/command.h"
#include "tests/unit/store/kv/support/random_requests.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

using storage::Column;
using ::testing::IsEmpty;

constexpr size_t kLargeValueBytes = 1'000'000;

std::string LargeValue(char letter) {
  return std::string(kLargeValueBytes, letter);
}

size_t CountValueRecords(Store& store) {
  return store.CountRecords(Column::kValues);
}

// Returns the total size of all columns other than the values column.
size_t BytesInOtherColumns(Store& store) {
  size_t bytes = 0;
  for (const Column column : {Column::kMeta, Column::kCurrent, Column::kHistory}) {
    const auto it = store.engine().NewIterator(column, "", "");
    for (it->SeekToFirst(); it->Valid(); it->Next()) bytes += it->key().size() + it->value().size();
  }
  return bytes;
}

// If values were copied, a 20-byte command could make every replica copy a megabyte, and copy it
// again whenever the log is replayed.
TEST(LargeValuesTest, LaterWritesToKeyDoNotCopyItsValue) {
  Store store({}, kInitialClusterVersion);
  for (int i = 0; i < 10; ++i) store.Put(absl::StrCat("big/", i), LargeValue('x'));  // revision 11
  for (int i = 0; i < 20; ++i) {
    ASSERT_EQ(store.Apply(PutRequest{.key = "big/0", .ignore_value = true}).error, Error::kNone);
  }
  store.Put("big/1", "small");
  store.Delete("big/2");
  store.Delete("big/", "big0");
  EXPECT_EQ(CountValueRecords(store), 10u);
  EXPECT_LT(BytesInOtherColumns(store), 10'000u);
  EXPECT_EQ(store.Get("big/0", 20)[0].value, LargeValue('x'));
  EXPECT_EQ(store.Get("big/1", 11)[0].value, LargeValue('x'));
  EXPECT_EQ(store.Get("big/2", 11)[0].value, LargeValue('x'));
  EXPECT_EQ(store.Get("big/3", 33)[0].value, LargeValue('x'));
  EXPECT_THAT(store.Get("big/3"), IsEmpty());
}

TEST(LargeValuesTest, ReadsTreatLargeValuesLikeSmallValues) {
  Store store({}, kInitialClusterVersion);
  store.Put("a", LargeValue('a'));
  store.Put("b", LargeValue('b'));
  EXPECT_EQ(store
                .Range({.key = "a",
                        .range_end = "c",
                        .limit = 1,
                        .sort_order = SortOrder::kDescend,
                        .sort_target = SortTarget::kValue})
                .kvs[0]
                .key,
            "b");
  const Result put = store.Apply(PutRequest{.key = "a", .value = LargeValue('A'), .prev_kv = true});
  EXPECT_EQ(std::get<PutResponse>(put.response).prev_kv->value, LargeValue('a'));
  const Result txn = store.Apply(TxnRequest{
      .compare = {{.target = CompareTarget::kValue, .key = "a", .value = LargeValue('A')}},
      .success = {DeleteRangeRequest{.key = "a", .range_end = "c", .prev_kv = true}}});
  const auto& response = std::get<TxnResponse>(txn.response);
  ASSERT_TRUE(response.succeeded);
  const auto& delete_response = std::get<DeleteRangeResponse>(response.responses[0]);
  EXPECT_EQ(delete_response.prev_kvs[0].value, LargeValue('A'));
  EXPECT_EQ(delete_response.prev_kvs[1].value, LargeValue('b'));
}

TEST(LargeValuesTest, ReplacedValueIsGarbageCollectedAfterCompaction) {
  Store store({}, kInitialClusterVersion);
  store.Put("a", LargeValue('1'));  // revision 2
  store.Apply(PutRequest{.key = "a", .ignore_value = true});
  store.Put("a", LargeValue('2'));  // revision 4
  const auto view = store.machine().View();
  ASSERT_EQ(store.Compact(3), Error::kNone);
  store.SweepAll();
  EXPECT_EQ(store.Get("a", 3)[0].value, LargeValue('1'));
  ASSERT_EQ(store.Compact(4), Error::kNone);
  store.SweepAll();
  EXPECT_EQ(CountValueRecords(store), 1u);
  EXPECT_EQ(store.Get("a")[0].value, LargeValue('2'));
  EXPECT_EQ(view->Range({.key = "a", .revision = 3}).response.kvs[0].value, LargeValue('1'));
}

TEST(LargeValuesTest, RejectedCommandDoesNotStoreItsValue) {
  Store store({}, kInitialClusterVersion);
  store.Put("a", LargeValue('1'));
  TxnRequest txn{.success = {PutRequest{.key = "a", .value = LargeValue('2')}}};
  txn.success.insert(txn.success.end(), 20, RangeRequest{.key = "a"});
  ASSERT_EQ(store.Apply(txn).error, Error::kResponseTooLarge);
  EXPECT_EQ(CountValueRecords(store), 1u);
  ASSERT_EQ(store.Compact(2), Error::kNone);
  store.SweepAll();
  EXPECT_EQ(store.Get("a")[0].value, LargeValue('1'));
}

// After any sequence of commands and crashes, garbage collection must keep every reachable value
// and remove all other values.
TEST(LargeValuesTest, RandomHistoriesNeitherLoseNorLeakValues) {
  for (uint64_t seed = 1; seed <= 100; ++seed) {
    Store store({.cache_bytes = 500, .max_bucket_keys = 3, .large_value_threshold = 0},
                kInitialClusterVersion);
    Random random(seed);
    RandomRequests requests{random.Fork()};
    for (int i = 0; i < 300; ++i) {
      const Request request = requests.Command(store.revision());
      if (!std::holds_alternative<AlarmRequest>(request)) store.Apply(request);
      if (random.Chance(0.05)) SYNOD_CHECK(store.engine().Flush().ok());
      if (random.Chance(0.1)) SYNOD_CHECK(store.machine().Sweep().ok());
      if (random.Chance(0.02)) store.Reopen();
    }
    store.Put("last", "");
    ASSERT_EQ(store.Compact(store.revision()), Error::kNone) << "seed " << seed;
    store.SweepAll();
    size_t live_value_count = 0;
    for (const KeyValue& kv : store.Range({.key = NulKey(), .range_end = NulKey()}).kvs) {
      live_value_count += kv.value.empty() ? 0 : 1;
    }
    ASSERT_EQ(CountValueRecords(store), live_value_count) << "seed " << seed;
    ASSERT_EQ(store.CountRecords(Column::kMeta, "kv.replaced."), 0u) << "seed " << seed;
  }
}

}  // namespace
}  // namespace synod::kv
