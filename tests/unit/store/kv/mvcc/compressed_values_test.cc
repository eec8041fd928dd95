// Tests that the store treats a compressed value exactly like the plain one.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <variant>

#include "common/base/random.h"
#include "services/store/kv/model/value_compression.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::kv {
namespace {

Request Compressed(Request request) {
  CompressValues(request);
  return request;
}

PutRequest CompressedPut(std::string value) {
  return std::get<PutRequest>(Compressed(PutRequest{.key = "a", .value = std::move(value)}));
}

uint64_t ValueLogBytes(Store& store) {
  uint64_t bytes = 0;
  for (const storage::ValueExtent& file : store.engine().ListValueFiles()) bytes += file.size;
  return bytes;
}

TEST(CompressedValuesTest, LeavesSmallAndRandomValuesPlain) {
  Random random(1);
  std::string noise(4096, '\0');
  for (char& c : noise) c = static_cast<char>(random.Next());
  for (const std::string& value : {std::string(255, 'v'), noise}) {
    EXPECT_EQ(CompressedPut(value).plain_size, 0);
    EXPECT_EQ(CompressedPut(value).value, value);
  }
  EXPECT_EQ(CompressedPut(std::string(256, 'v')).plain_size, 256);
}

TEST(CompressedValuesTest, CompressesNestedPutsOnlyOnce) {
  const PutRequest put{.key = "a", .value = std::string(1 << 20, 'v')};
  const Request plain = TxnRequest{.success = {put}, .failure = {TxnRequest{.success = {put}}}};
  Request request = Compressed(Compressed(plain));
  EXPECT_LT(EncodeCommand(request).size(), 10'000u);
  DecompressValues(request);
  EXPECT_TRUE(EncodeCommand(request) == EncodeCommand(plain));
}

TEST(CompressedValuesTest, ResultsAndHashesEqualThoseOfPlainValues) {
  const StateMachine::Options options{.value_file_bytes = 2000};
  Store plain(options);
  Store compressed(options);
  Random random(1);
  const auto random_key = [&] { return std::string(1, static_cast<char>('a' + random.Below(5))); };
  // The larger values exceed what a command may read for its response.
  const auto random_value = [&] {
    return std::string(random.Below(2) ? 300 : 70'000, random_key()[0]);
  };
  const RangeRequest all{.key = "a",
                         .range_end = "z",
                         .sort_order = SortOrder::kDescend,
                         .sort_target = SortTarget::kValue};
  for (int i = 0; i < 200; ++i) {
    const PutRequest put{.key = random_key(), .value = random_value(), .prev_kv = true};
    ASSERT_NE(CompressedPut(put.value).plain_size, 0);
    const Request requests[] = {
        put, PutRequest{.key = random_key(), .prev_kv = true, .ignore_value = true},
        DeleteRangeRequest{.key = random_key(), .prev_kv = true},
        TxnRequest{.compare = {{.target = CompareTarget::kValue,
                                .key = random_key(),
                                .value = random_value()}},
                   .failure = {put, RangeRequest{.key = put.key}}},
        CompactRequest{.revision = plain.revision()}};
    const Request& request = requests[random.Below(std::size(requests))];
    ASSERT_EQ(Text(compressed.Apply(Compressed(request))), Text(plain.Apply(request))) << i;
    if (i % 10 == 0) compressed.SweepAll();
    ASSERT_TRUE(compressed.Range(all).kvs == plain.Range(all).kvs) << i;
    ASSERT_EQ(compressed.machine().Hash(), plain.machine().Hash()) << i;
  }
}

TEST(CompressedValuesTest, DefragmentationKeepsValueCompressed) {
  Store store;
  const std::string value(100'000, 'v');
  for (int i = 0; i < 2; ++i) store.Apply(CompressedPut(value));
  store.Compact(store.revision());
  store.machine().SetDefragmenting(true);
  store.SweepAll();
  EXPECT_EQ(ValueLogBytes(store), CompressedPut(value).value.size() + storage::kValueHeaderBytes);
  EXPECT_LT(ValueLogBytes(store), value.size() / 10);
  ASSERT_TRUE(store.engine().Flush().ok());
  store.Reopen();
  EXPECT_TRUE(store.Get("a").at(0).value == value);
}

TEST(CompressedValuesTest, RetryMatchesRequestIdWhetherOrNotItIsCompressed) {
  Store store;
  const PutRequest put{.key = "a", .value = std::string(1000, 'v')};
  EXPECT_FALSE(store.Apply(put, {.request_id = "1/id"}).is_duplicate);
  const Result retry = store.Apply(Compressed(put), {.request_id = "1/id"});
  EXPECT_EQ(retry.error, Error::kNone);
  EXPECT_TRUE(retry.is_duplicate);
}

TEST(CompressedValuesTest, CommandWithImpossiblePlainSizeIsUndecodable) {
  const auto is_decodable = [](size_t block_size, int64_t plain_size) {
    return IsDecodable(EncodeCommand(
        PutRequest{.key = "a", .value = std::string(block_size, 'v'), .plain_size = plain_size}));
  };
  EXPECT_TRUE(is_decodable(10, 11));
  EXPECT_TRUE(is_decodable(10, 2550));
  for (const int64_t plain_size : {-1, 10, 2551}) EXPECT_FALSE(is_decodable(10, plain_size));
  EXPECT_FALSE(is_decodable(1 << 20, (16 << 20) + 1));
}

TEST(CompressedValuesTest, MalformedBlockIsNeverReturned) {
  const PutRequest good = CompressedPut(std::string(1000, 'v'));
  PutRequest truncated = good;
  truncated.value.pop_back();
  PutRequest longer = good;
  ++longer.plain_size;
  PutRequest shorter = good;
  --shorter.plain_size;
  for (const PutRequest& put : {truncated, longer, shorter}) {
    Store store;
    store.Apply(put);
    EXPECT_EQ(store.TryRange({.key = "a"}).error_or(Error::kNone), Error::kUnreadable);
    // The key can still be replaced.
    EXPECT_EQ(store.Apply(PutRequest{.key = "a", .value = "new", .prev_kv = true}).error,
              Error::kResponseUnreadable);
    EXPECT_EQ(store.Get("a").at(0).value, "new");
  }
}

}  // namespace
}  // namespace synod::kv
