// Tests that a large value is written once and never copied.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "absl/strings/str_cat.h"
#include "services/store/kv/command/command.h"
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
  size_t bytes = 0;
  for (const storage::ValueExtent& file : store.engine().ListValueFiles()) bytes += file.size;
  return bytes / kLargeValueBytes;
}

size_t BytesInColumns(Store& store) {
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
  Store store;
  for (int i = 0; i < 10; ++i) store.Put(absl::StrCat("big/", i), LargeValue('x'));  // revision 11
  for (int i = 0; i < 20; ++i) {
    ASSERT_EQ(store.Apply(PutRequest{.key = "big/0", .ignore_value = true}).error, Error::kNone);
  }
  store.Put("big/1", "small");
  store.Delete("big/2");
  store.Delete("big/", "big0");
  EXPECT_EQ(CountValueRecords(store), 10u);
  EXPECT_LT(BytesInColumns(store), 10'000u);
  EXPECT_EQ(store.Get("big/0", 20)[0].value, LargeValue('x'));
  EXPECT_EQ(store.Get("big/1", 11)[0].value, LargeValue('x'));
  EXPECT_EQ(store.Get("big/2", 11)[0].value, LargeValue('x'));
  EXPECT_EQ(store.Get("big/3", 33)[0].value, LargeValue('x'));
  EXPECT_THAT(store.Get("big/3"), IsEmpty());
}

TEST(LargeValuesTest, ReadsTreatLargeValuesLikeSmallValues) {
  Store store;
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
  EXPECT_EQ(store.Range(*std::get<PutResponse>(put.response).deferred).kvs.at(0).value,
            LargeValue('a'));
  const Result txn = store.Apply(TxnRequest{
      .compare = {{.target = CompareTarget::kValue, .key = "a", .value = LargeValue('A')}},
      .success = {DeleteRangeRequest{.key = "a", .range_end = "c", .prev_kv = true}}});
  const auto& response = std::get<TxnResponse>(txn.response);
  ASSERT_TRUE(response.succeeded);
  const RangeResponse deleted =
      store.Range(*std::get<DeleteRangeResponse>(response.responses[0]).deferred);
  EXPECT_EQ(deleted.kvs.at(0).value, LargeValue('A'));
  EXPECT_EQ(deleted.kvs.at(1).value, LargeValue('b'));
}

}  // namespace
}  // namespace synod::kv
