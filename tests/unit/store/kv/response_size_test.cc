// Tests that requests with oversized responses are rejected early, deterministically and without
// side effects.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/store/kv/command/command.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::kv {
namespace {

using ::testing::ElementsAre;
using ::testing::Gt;

constexpr int kKeyCount = 20;
constexpr size_t kValueBytes = 100'000;
const RangeRequest kBigRange{.key = "big/", .range_end = "big0"};

void Fill(Store& store) {
  for (int i = 0; i < kKeyCount; ++i) {
    store.Put(absl::StrCat("big/", 10 + i), std::string(kValueBytes, 'x'));
  }
}

ReadLimits ByteLimit(size_t bytes) {
  // Static, because ReadLimits does not own the callback.
  static constexpr auto kNeverCanceled = [] { return false; };
  return {kNeverCanceled, bytes};
}

TEST(ResponseSizeTest, ReadFailsWhenResponseIsTooLarge) {
  Store store;
  Fill(store);
  const auto view = store.machine().View();
  EXPECT_EQ(view->Range(kBigRange, ByteLimit(kKeyCount * kValueBytes)).error_or(Error::kNone),
            Error::kResponseTooLarge);
  EXPECT_EQ(
      view->Range(kBigRange, ByteLimit(kKeyCount * (kValueBytes + 200))).error_or(Error::kNone),
      Error::kNone);
  TxnRequest two_range_txn{.success = {kBigRange, kBigRange}};
  const auto txn = view->Txn(two_range_txn, ByteLimit(kKeyCount * (kValueBytes + 200))).value();
  EXPECT_EQ(std::get<RangeResponse>(txn.responses.at(0)).deferred, nullptr);
  EXPECT_NE(std::get<RangeResponse>(txn.responses.at(1)).deferred, nullptr);
}

TEST(ResponseSizeTest, KeysOnlyAndCountOnlyResponsesFitWithinSmallLimit) {
  Store store;
  Fill(store);
  const auto view = store.machine().View();
  RangeRequest keys_only_range = kBigRange;
  keys_only_range.keys_only = true;
  EXPECT_EQ(view->Range(keys_only_range, ByteLimit(kValueBytes)).value().kvs.size(), kKeyCount);
  RangeRequest count_only_range = kBigRange;
  count_only_range.count_only = true;
  EXPECT_EQ(view->Range(count_only_range, ByteLimit(0)).value().count, kKeyCount);
}

// The read scans all keys but returns only two.
TEST(ResponseSizeTest, SortedRangeCountsOnlyReturnedKeysTowardLimit) {
  Store store;
  Fill(store);
  const auto view = store.machine().View();
  RangeRequest sorted_range = kBigRange;
  sorted_range.limit = 2;
  sorted_range.sort_target = SortTarget::kMod;
  sorted_range.sort_order = SortOrder::kDescend;
  const auto result = view->Range(sorted_range, ByteLimit(5 * kValueBytes));
  ASSERT_EQ(result.error_or(Error::kNone), Error::kNone);
  EXPECT_EQ(result.value().count, kKeyCount);
  EXPECT_TRUE(result.value().more);
  ASSERT_EQ(result.value().kvs.size(), 2u);
  EXPECT_EQ(result.value().kvs[0].key, "big/29");
  EXPECT_EQ(result.value().kvs[1].key, "big/28");
}

TEST(ResponseSizeTest, DropsResponseIfSizeCallbackReturnsFalse) {
  Store store;
  store.Put("a", "1");
  const std::string put = EncodeCommand(PutRequest{.key = "a", .value = "2", .prev_kv = true});
  const SlotCommands slot{store.machine().applied().next(), {put, put}};
  std::vector<size_t> response_sizes;
  const auto results = store.machine().Apply({&slot, 1}, [&](size_t i, size_t bytes) {
    response_sizes.push_back(bytes);
    return i == 1;
  });
  ASSERT_TRUE(results.ok());
  EXPECT_THAT(response_sizes, ElementsAre(Gt(2), Gt(2)));
  EXPECT_EQ((*results)[0].error, Error::kResponseDropped);
  EXPECT_EQ((*results)[0].revision, store.revision() - 1);
  EXPECT_EQ(std::get<PutResponse>((*results)[0].response).prev_kv, std::nullopt);
  EXPECT_EQ(std::get<PutResponse>((*results)[1].response).prev_kv->version, 2);
}

}  // namespace
}  // namespace synod::kv
