#include "tests/bench/workload.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>

#include "etcd/kv.pb.h"

namespace synod::bench {
namespace {

using ::testing::HasSubstr;

template <class Message>
Message Decode(const std::string& frame) {
  Message message;
  EXPECT_TRUE(message.ParseFromArray(frame.data() + 5, static_cast<int>(frame.size()) - 5));
  return message;
}

TEST(WorkloadTest, ParsesMixes) {
  const auto one = ParseMix("range");
  ASSERT_TRUE(one.ok());
  ASSERT_EQ(one->size(), 1u);
  EXPECT_EQ(one->front().operation, Operation::kRange);
  const auto two = ParseMix("serializable-get=9,put=0.5");
  ASSERT_TRUE(two.ok());
  EXPECT_EQ(two->at(0).operation, Operation::kSerializableGet);
  EXPECT_EQ(two->at(0).weight, 9);
  EXPECT_EQ(two->at(1).weight, 0.5);
  for (const char* wrong : {"", "delete", "get=", "get=0", "get=-1", "get=x", "get=nan"}) {
    EXPECT_EQ(ParseMix(wrong).status().code(), absl::StatusCode::kInvalidArgument) << wrong;
  }
  EXPECT_THAT(ParseMix("get,delete").status().message(), HasSubstr("'delete'"));
}

TEST(WorkloadTest, FramesContainRequestedKeys) {
  const Dataset dataset{.keys = 1000, .value_bytes = 40, .range_keys = 25, .txn_puts = 3};
  const auto get = Decode<etcdserverpb::RangeRequest>(
      RequestTemplate(Operation::kGet, dataset).Frame(1'234'567'890));
  EXPECT_EQ(get.key(), "bench/1234567890");
  EXPECT_EQ(get.range_end(), "");
  EXPECT_FALSE(get.serializable());
  const auto serializable = Decode<etcdserverpb::RangeRequest>(
      RequestTemplate(Operation::kSerializableGet, dataset).Frame(7));
  EXPECT_TRUE(serializable.serializable());
  const auto range =
      Decode<etcdserverpb::RangeRequest>(RequestTemplate(Operation::kRange, dataset).Frame(980));
  EXPECT_EQ(range.key(), "bench/0000000980");
  EXPECT_EQ(range.range_end(), "bench/0000001005");
  const auto put =
      Decode<etcdserverpb::PutRequest>(RequestTemplate(Operation::kPut, dataset).Frame(42));
  EXPECT_EQ(put.key(), "bench/0000000042");
  EXPECT_EQ(put.value().size(), 40u);
  const auto txn =
      Decode<etcdserverpb::TxnRequest>(RequestTemplate(Operation::kTxn, dataset).Frame(99));
  ASSERT_EQ(txn.success_size(), 3);
  EXPECT_EQ(txn.success(0).request_put().key(), "bench/0000000099");
  EXPECT_EQ(txn.success(2).request_put().key(), "bench/0000000101");
}

TEST(WorkloadTest, SamplesByWeightWithinKeyRange) {
  const Dataset dataset{.first_key = 70, .keys = 10, .value_bytes = 1, .range_keys = 8};
  const auto mix = *ParseMix("get=3,range=1");
  std::vector<RequestTemplate> requests;
  for (const WeightedOperation& share : mix) requests.emplace_back(share.operation, dataset);
  Workload workload(&requests, mix, dataset, /*seed=*/1);
  int ranges = 0;
  std::array<int, 10> gets{};
  for (int i = 0; i < 10'000; ++i) {
    const CallSpec draw = workload.Next();
    ASSERT_GE(draw.first_key, 70);
    ASSERT_LE(draw.first_key + draw.request->keys_per_call(), 80);
    if (draw.request->operation() == Operation::kRange) {
      ++ranges;
    } else {
      ++gets[static_cast<size_t>(draw.first_key - 70)];
    }
  }
  EXPECT_NEAR(ranges, 2500, 200);
  for (const int count : gets) EXPECT_NEAR(count, 750, 150);
}

}  // namespace
}  // namespace synod::bench
