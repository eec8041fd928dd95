// Tests Store.Usage and `synodctl du`.
#include <atomic>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "gmock/gmock.h"
#include "synod/store/v1/store.grpc.pb.h"
#include "tests/e2e/support/sharded_cluster.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

class DuTest : public ::testing::Test {
 protected:
  using Request = store::v1::UsageRequest;
  using Response = store::v1::UsageResponse;

  void Put(const std::string& key, size_t value_bytes) {
    ASSERT_TRUE(cluster_.client().Put(key, std::string(value_bytes, 'v'), kTimeout).ok());
  }

  static Request Query(const std::string& prefix, uint32_t limit) {
    Request request;
    request.set_prefix(prefix);
    request.set_limit(limit);
    return request;
  }

  // Clears the fields that a move changes.
  Response Usage(const Request& request) {
    Response response;
    const grpc::Status status = cluster_.client().RunWithContext({kTimeout}, [&](auto& context) {
      return store::v1::Store::Stub(cluster_.client().channel())
          .Usage(&context, request, &response);
    });
    EXPECT_EQ(CodeAndMessage(status), "0 ");
    response.clear_revision();
    for (auto& child : *response.mutable_children()) child.clear_shards();
    return response;
  }

  ShardedCluster cluster_{{.shards = 2}};
};

// Tier: default
TEST_F(DuTest, PrintsLargestChildrenWithOwners) {
  Put("/a/1", 96);
  Put("/a/1", 196);
  Put("/a/x/1", 94);
  Put("/gone/1", 93);
  Put("/\033[m", 46);
  Put("/z", 0);
  ASSERT_EQ(cluster_.Ctl({"del", "/gone/", "--prefix"}).exit_code, 0);
  ASSERT_TRUE(cluster_.Move("/a/x/", "s1"));
  EXPECT_EQ(cluster_.Ctl({"du", "/", "--limit=3"}).output,
            "     KEYS     LIVE  HISTORY  SHARD    PREFIX\n"
            "        2    300 B    100 B  root,s1  /a/\n"
            "        0      0 B    100 B  root     /gone/\n"
            "        1     50 B      0 B  root     $'/\\x1b[m'\n"
            "        4    352 B    200 B           (total, including 1 more; see --limit)\n");
  EXPECT_THAT(cluster_.Ctl({"du", "-w", "json"}).output,
              HasSubstr(R"("total":{"keys":4,"live_bytes":352,"history_bytes":200})"));
}

TEST_F(DuTest, SkipsSharedLevelsOnlyWithoutPrefix) {
  Put("/app/a/1", 20);
  Put("/app/b/1", 10);
  EXPECT_EQ(cluster_.Ctl({"du"}).output, cluster_.Ctl({"du", "/app/"}).output);
  EXPECT_THAT(cluster_.Ctl({"du", "--limit=1"}).output, HasSubstr(" /app/a/\n"));
  EXPECT_THAT(cluster_.Ctl({"du", ""}).output, HasSubstr(" /\n"));
}

TEST_F(DuTest, FindsChildThatIsLargestInNoSingleShard) {
  for (const char* key : {"a/1", "a/2", "a/3"}) Put(key, 97);
  for (const char* key : {"b", "c", "d"}) Put(key, 199);
  const Response before = Usage(Query("", 1));
  ASSERT_EQ(before.children_size(), 1);
  EXPECT_EQ(before.children(0).prefix(), "a/");
  ASSERT_TRUE(cluster_.Move("a/1", "s1") && cluster_.Move("b", "s1"));
  ASSERT_TRUE(cluster_.Move("a/2", "s2") && cluster_.Move("c", "s2"));
  EXPECT_EQ(Usage(Query("", 1)).DebugString(), before.DebugString());
}

TEST_F(DuTest, ResultsAndPagesStayTheSameWhileRangesMove) {
  Random random(1);
  for (int i = 0; i < 100; ++i)
    Put(absl::StrCat(random.Below(4), random.Below(3), "/", random.Below(3)), random.Below(500));
  const auto read_all = [&] {
    const Response whole = Usage(Query("", 0));
    std::string text = whole.DebugString();
    Request request = Query("", 5);
    request.set_in_key_order(true);
    int children = 0;
    do {
      const Response page = Usage(request);
      text += page.DebugString();
      children += page.children_size();
      request.set_start(page.next_start());
    } while (!request.start().empty());
    EXPECT_EQ(children, whole.children_size());
    return text;
  };
  const std::string before = read_all();
  std::atomic<bool> has_moved = false;
  std::thread mover([&] {
    EXPECT_TRUE(cluster_.Move("1", "s1") && cluster_.Move("21/1", "s2"));
    has_moved = true;
  });
  while (!has_moved && !HasFailure()) EXPECT_EQ(read_all(), before);
  mover.join();
  EXPECT_EQ(read_all(), before);

  store::v1::Size compacted = Usage(Query("", 0)).total();
  compacted.clear_history_bytes();
  ASSERT_TRUE(cluster_.CompactAndAwaitPurge());
  EXPECT_EQ(Usage(Query("", 0)).total().DebugString(), compacted.DebugString());
}

TEST_F(DuTest, DeadShardAffectsOnlyItsOwnRanges) {
  Put("b", 1);
  ASSERT_TRUE(cluster_.Move("a", "s1") && cluster_.Move("b", "s2"));
  cluster_.shard("s1").KillNode(1);
  EXPECT_THAT(cluster_.Ctl({"du", "--command-timeout=2s"}).error, HasSubstr("shard s1"));
  EXPECT_EQ(Usage(Query("b", 0)).total().keys(), 1);
}

TEST_F(DuTest, BoundsResponseForHugePrefix) {
  const std::string prefix(7 << 10, 'k');
  for (int i = 0; i < 258; ++i) Put(absl::StrCat(prefix, i), 0);
  const Response response = Usage(Query(prefix, 1000));
  EXPECT_EQ(response.children_size(), 256);
  EXPECT_EQ(response.omitted_children(), 2);
}

}  // namespace
}  // namespace synod::e2e
