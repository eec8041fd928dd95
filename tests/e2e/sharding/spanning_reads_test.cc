// Tests Range and RangeStream across shards.
#include <atomic>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "common/grpc/grpc_headers.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/proto_text.h"

namespace synod::e2e {
namespace {

namespace pb = etcdserverpb;

using ::testing::HasSubstr;

class SpanningReadsTest : public ::testing::Test {
 protected:
  static pb::RangeRequest Keys(const std::string& key = "a", const std::string& end = "z") {
    pb::RangeRequest request;
    request.set_key(key);
    request.set_range_end(end);
    return request;
  }

  // Writes `count` keys under each of the prefixes "a" to "e".
  void Fill(int count, size_t value_bytes) {
    for (int i = 0; i < count; ++i) {
      for (const char* prefix : {"a", "b", "c", "d", "e"})
        ASSERT_TRUE(Put(absl::StrCat(prefix, i), std::string(value_bytes + i, *prefix)));
    }
  }

  bool Put(const std::string& key, const std::string& value) {
    return cluster_.client().Put(key, value, kTimeout).ok();
  }

  void Split() {
    ASSERT_TRUE(cluster_.Move("b", "s1"));
    ASSERT_TRUE(cluster_.Move("d", "s2"));
  }

  grpc::Status TryRange(const pb::RangeRequest& request, absl::Duration timeout = kTimeout) {
    return cluster_.client().Call(&pb::KV::Stub::Range, request, {timeout});
  }

  pb::RangeResponse Range(const pb::RangeRequest& request) {
    pb::RangeResponse response;
    EXPECT_EQ(CodeAndMessage(
                  cluster_.client().Call(&pb::KV::Stub::Range, request, {kTimeout}, &response)),
              "0 ");
    return response;
  }

  pb::RangeResponse Stream(const pb::RangeRequest& request) {
    pb::RangeResponse merged;
    const grpc::Status status = cluster_.client().RunWithContext({kTimeout}, [&](auto& context) {
      pb::KV::Stub stub(cluster_.client().channel());
      const auto stream = stub.RangeStream(&context, request);
      for (pb::RangeStreamResponse chunk; stream->Read(&chunk);) {
        EXPECT_LT(chunk.ByteSizeLong(), 4 * kMiB);
        merged.MergeFrom(chunk.range_response());
      }
      return stream->Finish();
    });
    EXPECT_EQ(CodeAndMessage(status), "0 ");
    return merged;
  }

  static std::string Body(pb::RangeResponse response) {
    response.clear_header();
    return response.SerializeAsString();
  }

  // Checks that random reads return the same before and after the keys are split.
  void ExpectUnchangedBySplit(int request_count) {
    const pb::RangeResponse all = Range(Keys());
    Random random(7);
    const auto up_to = [&](int64_t max) { return static_cast<int64_t>(1 + random.Below(max)); };
    const int64_t revision = all.header().revision();
    std::vector<std::pair<pb::RangeRequest, std::string>> reads;
    for (int i = 0; i < request_count; ++i) {
      pb::RangeRequest request = Keys(i % 3 ? "a" : "b3", i % 5 ? std::string(1, '\0') : "d4");
      if (random.Below(4) > 0) request.set_limit(up_to(all.count()));
      request.set_keys_only(random.Below(5) == 0);
      request.set_count_only(random.Below(9) == 0);
      request.set_serializable(random.Below(4) == 0);
      if (i % 4 > 0) {  // RangeStream supports none of these options.
        request.set_sort_order(static_cast<pb::RangeRequest::SortOrder>(random.Below(3)));
        if (random.Below(3) == 0) request.set_min_mod_revision(up_to(revision));
        if (random.Below(3) == 0) request.set_max_create_revision(up_to(revision));
      }
      reads.emplace_back(request, Body(Range(request)));
    }
    ASSERT_NO_FATAL_FAILURE(Split());
    for (int i = 0; i < request_count; ++i) {
      const auto& [request, expected] = reads[i];
      ASSERT_TRUE(Body(Range(request)) == expected) << ProtoText(request);
      ASSERT_TRUE(i % 4 > 0 || Body(Stream(request)) == expected) << ProtoText(request);
    }
  }

  ShardedCluster cluster_{{.shards = 2}};
};

// Tier: default
TEST_F(SpanningReadsTest, SmallResponsesMatchUnshardedOnes) {
  Fill(6, 126);
  ExpectUnchangedBySplit(300);
}

TEST_F(SpanningReadsTest, LargeResponsesMatchUnshardedOnes) {
  Fill(6, 200'000);
  ExpectUnchangedBySplit(30);
}

TEST_F(SpanningReadsTest, PagesKeepTheirRevisionAcrossMoves) {
  Fill(4, 10);
  ASSERT_TRUE(cluster_.Move("b", "s1"));
  ASSERT_TRUE(cluster_.CompactAndAwaitPurge());
  const pb::RangeResponse all = Range(Keys());
  pb::RangeRequest request = Keys();
  request.set_revision(all.header().revision());
  request.set_limit(1);
  for (int i = 0; i < all.kvs_size(); ++i) {
    if (i == 5) {
      ASSERT_TRUE(cluster_.Move("b", "s2"));
      ASSERT_TRUE(cluster_.Move("d", "s1"));
    }
    ASSERT_TRUE(Put(all.kvs(i).key(), "later"));
    const pb::RangeResponse page = Range(request);
    ASSERT_EQ(page.kvs_size(), 1);
    EXPECT_EQ(ProtoText(page.kvs(0)), ProtoText(all.kvs(i)));
    EXPECT_EQ(page.count(), all.count() - i);
    request.set_key(page.kvs(0).key() + '\0');
  }
  request.set_key("a");
  ASSERT_TRUE(cluster_.CompactAndAwaitPurge());
  EXPECT_THAT(TryRange(request).error_message(), HasSubstr("has been compacted"));
  request.set_revision(1'000'000);
  EXPECT_THAT(TryRange(request).error_message(), HasSubstr("is a future revision"));
}

TEST_F(SpanningReadsTest, SeesAcknowledgedWritesDuringMovesAndCompactions) {
  Fill(2, 300'000);
  ASSERT_TRUE(cluster_.Move("d", "s2"));
  std::atomic<bool> is_done = false;
  const std::jthread mover([&] {
    for (const char* shard : {"s1", "s2", "root"}) {
      EXPECT_TRUE(cluster_.Move("b", shard));
      EXPECT_TRUE(cluster_.CompactAndAwaitPurge());
    }
    is_done = true;
  });
  for (int i = 0; !is_done; ++i) {
    const std::string value = absl::StrCat(i);
    ASSERT_TRUE(Put("b0", value) && Put("d0", value));
    const pb::RangeResponse all = Range(Keys());
    ASSERT_EQ(all.kvs_size(), 10);
    ASSERT_EQ(all.kvs(2).value(), value);
    ASSERT_EQ(all.kvs(6).value(), value);
  }
}

TEST_F(SpanningReadsTest, ReplayReturnsSameResponse) {
  Fill(2, 200'000);
  ASSERT_NO_FATAL_FAILURE(Split());
  pb::KV::Stub root(OpenChannel(cluster_.root().endpoint(1)));
  grpc::ClientContext first;
  pb::RangeResponse original;
  ASSERT_TRUE(root.Range(&first, Keys(), &original).ok());
  const auto origin = first.GetServerInitialMetadata().find(kOriginKey);
  ASSERT_NE(origin, first.GetServerInitialMetadata().end());
  ASSERT_TRUE(cluster_.Move("c", "s1"));
  ASSERT_TRUE(Put("a0", "later") && Put("c0", "later") && Put("d0", "later"));

  grpc::ClientContext second;
  second.AddMetadata(kOriginKey, {origin->second.data(), origin->second.size()});
  pb::RangeResponse replay;
  ASSERT_TRUE(root.Range(&second, Keys(), &replay).ok());
  EXPECT_TRUE(replay.SerializeAsString() == original.SerializeAsString());
}

TEST_F(SpanningReadsTest, DeadShardFailsOnlyReadsThatIncludeIt) {
  Fill(1, 10);
  ASSERT_NO_FATAL_FAILURE(Split());
  cluster_.shard("s2").KillNode(1);
  std::vector<std::jthread> readers;
  for (int i = 0; i < 50; ++i)
    readers.emplace_back([&] { EXPECT_FALSE(TryRange(Keys(), absl::Seconds(1)).ok()); });
  for (int i = 0; i < 50; ++i) EXPECT_EQ(Range(Keys("a", "d")).kvs_size(), 3);
}

TEST(SpanningReadsAccessTest, RequiresPermissionForAllKeysAndKeyOrder) {
  ShardedCluster cluster({.cluster = {.nodes = 1, .security = kTlsAndAuth}});
  ASSERT_TRUE(cluster.Move("b", "s1"));
  for (const auto& command : std::vector<std::vector<std::string>>{
           {"put", "b", "value"},
           {"user", "add", "reader:secret"},
           {"role", "add", "reader"},
           {"role", "grant-permission", "reader", "read", "a", "b5"},
           {"user", "grant-role", "reader", "reader"}}) {
    ASSERT_EQ(cluster.Ctl(command).exit_code, 0);
  }
  Endpoint endpoint = cluster.endpoint();
  endpoint.credentials.user = "reader";
  endpoint.credentials.password = "secret";
  Client reader(endpoint);
  const auto read_up_to = [&](const char* end, pb::RangeRequest::SortTarget target) {
    pb::RangeRequest request;
    request.set_key("a");
    request.set_range_end(end);
    request.set_sort_target(target);
    return reader.Call(&pb::KV::Stub::Range, request, {kTimeout}).error_code();
  };
  EXPECT_EQ(read_up_to("b5", pb::RangeRequest::KEY), grpc::OK);
  EXPECT_EQ(read_up_to("b6", pb::RangeRequest::KEY), grpc::PERMISSION_DENIED);
  EXPECT_EQ(read_up_to("b5", pb::RangeRequest::MOD), grpc::FAILED_PRECONDITION);
}

}  // namespace
}  // namespace synod::e2e
