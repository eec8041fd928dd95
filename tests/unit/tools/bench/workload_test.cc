#include "services/tools/bench/workload.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <array>
#include <set>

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

TEST(WorkloadTest, ParsesOperationMixes) {
  const auto single_operation = ParseMix("range");
  ASSERT_TRUE(single_operation.ok());
  ASSERT_EQ(single_operation->size(), 1u);
  EXPECT_EQ(single_operation->front().operation, Operation::kRange);
  const auto weighted_mix = ParseMix("serializable-get=9,put=0.5");
  ASSERT_TRUE(weighted_mix.ok());
  EXPECT_EQ(weighted_mix->at(0).operation, Operation::kSerializableGet);
  EXPECT_EQ(weighted_mix->at(0).weight, 9);
  EXPECT_EQ(weighted_mix->at(1).weight, 0.5);
  for (const char* invalid_mix : {"", "delete", "get=", "get=0", "get=-1", "get=x", "get=nan"}) {
    EXPECT_EQ(ParseMix(invalid_mix).status().code(), absl::StatusCode::kInvalidArgument)
        << invalid_mix;
  }
  EXPECT_THAT(ParseMix("get,delete").status().message(), HasSubstr("'delete'"));
}

TEST(WorkloadTest, FramesContainRequestedKeys) {
  const Dataset dataset{.keys = 1000, .value_bytes = 40, .range_keys = 25, .txn_puts = 3};
  Random random(1);
  const auto get = Decode<etcdserverpb::RangeRequest>(
      RequestTemplate(Operation::kGet, dataset).BuildFrame(1'234'567'890, random));
  EXPECT_EQ(get.key(), "bench/1234567890");
  EXPECT_EQ(get.range_end(), "");
  EXPECT_FALSE(get.serializable());
  const auto serializable_get = Decode<etcdserverpb::RangeRequest>(
      RequestTemplate(Operation::kSerializableGet, dataset).BuildFrame(7, random));
  EXPECT_TRUE(serializable_get.serializable());
  const auto range = Decode<etcdserverpb::RangeRequest>(
      RequestTemplate(Operation::kRange, dataset).BuildFrame(980, random));
  EXPECT_EQ(range.key(), "bench/0000000980");
  EXPECT_EQ(range.range_end(), "bench/0000001005");
  const auto put = Decode<etcdserverpb::PutRequest>(
      RequestTemplate(Operation::kPut, dataset).BuildFrame(42, random));
  EXPECT_EQ(put.key(), "bench/0000000042");
  EXPECT_EQ(put.value().size(), 40u);
  const auto txn = Decode<etcdserverpb::TxnRequest>(
      RequestTemplate(Operation::kTxn, dataset).BuildFrame(99, random));
  ASSERT_EQ(txn.success_size(), 3);
  EXPECT_EQ(txn.success(0).request_put().key(), "bench/0000000099");
  EXPECT_EQ(txn.success(2).request_put().key(), "bench/0000000101");
}

TEST(WorkloadTest, NoPartOfAValueRepeats) {
  const RequestTemplate request(Operation::kTxn, {.value_bytes = 118, .txn_puts = 3});
  EXPECT_EQ(request.put_bytes(), 3 * 118u);
  Random random(1);
  std::set<std::string> parts;
  for (int call = 0; call < 2; ++call) {
    const auto txn = Decode<etcdserverpb::TxnRequest>(request.BuildFrame(0, random));
    for (const auto& operation : txn.success()) {
      for (size_t i = 0; i < 115; ++i) parts.insert(operation.request_put().value().substr(i, 4));
    }
  }
  EXPECT_EQ(parts.size(), 2 * 3 * 115u);
}

TEST(WorkloadTest, KubernetesUpdateComparesModRevision) {
  const RequestTemplate request(Operation::kKubernetes, {.key_prefix = "/pods/"});
  Random random(1);
  for (const int64_t revision : {0LL, 127LL, 128LL, 1LL << 40}) {
    const auto txn = Decode<etcdserverpb::TxnRequest>(request.BuildFrame(7, random, revision));
    EXPECT_EQ(txn.compare(0).target(), etcdserverpb::Compare::MOD);
    EXPECT_EQ(txn.compare(0).mod_revision(), revision);
    EXPECT_EQ(txn.compare(0).key(), "/pods/0000000007");
    EXPECT_EQ(txn.success(0).request_put().key(), "/pods/0000000007");
    EXPECT_EQ(txn.failure(0).request_range().key(), "/pods/0000000007");
  }
}

TEST(WorkloadTest, PicksOperationsByWeightAndKeysUniformly) {
  const Dataset dataset{.first_key = 70, .keys = 10, .value_bytes = 1, .range_keys = 8};
  const auto mix = *ParseMix("get=3,range=1");
  std::vector<RequestTemplate> requests;
  for (const WeightedOperation& entry : mix) requests.emplace_back(entry.operation, dataset);
  Workload workload(&requests, mix, dataset, /*seed=*/1);
  int range_count = 0;
  std::array<int, 10> get_count_by_key{};
  for (int i = 0; i < 10'000; ++i) {
    const CallSpec spec = workload.Next();
    ASSERT_GE(spec.first_key, 70);
    ASSERT_LE(spec.first_key + spec.request->keys_per_call(), 80);
    if (spec.request->operation() == Operation::kRange) {
      ++range_count;
    } else {
      ++get_count_by_key[static_cast<size_t>(spec.first_key - 70)];
    }
  }
  EXPECT_NEAR(range_count, 2500, 200);
  for (const int count : get_count_by_key) EXPECT_NEAR(count, 750, 150);
}

}  // namespace
}  // namespace synod::bench
