// Damages a value in the state of every member.
#include <algorithm>
#include <atomic>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <optional>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/time/clock.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/incompressible.h"
#include "tests/support/speed_target.h"

namespace synod::e2e {
namespace {

namespace pb = etcdserverpb;
using ::testing::HasSubstr;

class LostValuesTest : public ::testing::Test {
 protected:
  static constexpr char kKey[] = "the-key";
  // The bytes in which a bit is flipped, relative to the start of the value.
  struct Bytes {
    int offset;
    int size;
  };
  static constexpr Bytes kContents{10, 1};
  static constexpr Bytes kChecksumAndContents{-8, 100};

  static std::string Value(char name) {
    return std::string("<") + name + testing::IncompressibleText(1000);
  }

  void Start(int nodes, std::vector<std::string> flags = {}) {
    cluster_.emplace(ClusterOptions{.nodes = nodes, .node_flags = std::move(flags)});
    Client client(cluster_->endpoint());
    const auto put_and_drain_buffer = [&] {  // A flush would also truncate the log.
      return client.Put("probe", Value('p'), kTimeout).ok() &&
             client.Put("filler", testing::IncompressibleText(1 << 20), kTimeout).ok();
    };
    EXPECT_TRUE(testing::Await(
        kTimeout, [&] { return put_and_drain_buffer() && Damage(1, Value('p'), {0, 0}); }));
    for (const char name : {'a', 'b'}) EXPECT_TRUE(client.Put(kKey, Value(name), kTimeout).ok());
    EXPECT_TRUE(put_and_drain_buffer());
    EXPECT_TRUE(cluster_->AwaitEqualRevisions(kTimeout));
    for (const int node : cluster_->members())
      EXPECT_TRUE(testing::Await(kTimeout, [&] { return Damage(node, Value('b'), {0, 0}); }));
  }

  void Restart() {
    cluster_->StopNodes();
    for (const int node : cluster_->members()) cluster_->StartNode(node);
    EXPECT_TRUE(cluster_->AwaitServing(kTimeout));
    EXPECT_TRUE(cluster_->AwaitEqualRevisions(kTimeout));
  }

  bool PutIfValueIs(char name, const std::string& key, const std::string& value) {
    pb::TxnRequest request;
    pb::Compare& compare = *request.add_compare();
    compare.set_key(kKey);
    compare.set_target(pb::Compare::VALUE);
    compare.set_value(Value(name));
    pb::PutRequest& put = *request.add_success()->mutable_request_put();
    put.set_key(key);
    put.set_value(value);
    pb::TxnResponse response;
    EXPECT_TRUE(Client(cluster_->endpoint()).Txn(request, kTimeout, &response).ok());
    return response.succeeded();
  }

  // Returns false if no value file contains `value`.
  bool Damage(int node, const std::string& value, Bytes bytes) {
    for (const auto& entry :
         std::filesystem::directory_iterator(cluster_->data_dir(node) + "/state")) {
      if (!entry.path().filename().string().starts_with("values-")) continue;
      const std::string contents = testing::ReadFile(entry.path());
      const size_t start = contents.find(value);
      if (start == std::string::npos) continue;
      const std::streamoff offset = static_cast<std::streamoff>(start) + bytes.offset;
      std::string damaged =
          contents.substr(static_cast<size_t>(offset), static_cast<size_t>(bytes.size));
      for (char& byte : damaged) byte ^= 1;
      std::fstream(entry.path()).seekp(offset) << damaged;
      return true;
    }
    return false;
  }

  // Returns the value, or an empty string after an error.
  std::string Get(const std::string& key) {
    pb::RangeResponse response;
    Client(cluster_->endpoint(1)).Get(key, Read::kLinearizable, absl::Seconds(1), &response);
    return response.kvs().empty() ? "" : response.kvs(0).value();
  }
  void ExpectValue(const std::string& key, const std::string& value) {
    std::string actual;
    EXPECT_TRUE(testing::Await(kTimeout, [&] { return !(actual = Get(key)).empty(); }));
    EXPECT_EQ(actual, value);
  }

  std::optional<Cluster> cluster_;
};

TEST_F(LostValuesTest, ReplaysComparisonOfLostValue) {
  Start(1);
  Restart();
  ASSERT_TRUE(PutIfValueIs('b', "guarded", "written"));
  cluster_->KillNode(1);
  ASSERT_TRUE(Damage(1, Value('b'), kChecksumAndContents));
  cluster_->StartNode(1);
  ExpectValue("guarded", "written");
  EXPECT_EQ(Get(kKey), "");
}

TEST_F(LostValuesTest, FetchFromSilentPeerDoesNotBlockEventLoop) {
  Start(2, {"--election-timeout=2000"});  // Also the timeout of a fetch.
  ASSERT_TRUE(Damage(1, Value('b'), kContents));
  cluster_->process(2).Signal(SIGSTOP);
  Client client(cluster_->endpoint(1));  // One connection, and therefore one event loop.
  std::atomic<bool> is_done = false;
  const std::jthread slow_read([&] {
    client.Get(kKey, Read::kSerializable, kTimeout, nullptr);
    is_done = true;
  });
  absl::Duration max_latency;
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    const absl::Time start = absl::Now();
    EXPECT_TRUE(client.Get("probe", Read::kSerializable, kTimeout, nullptr).ok());
    max_latency = std::max(max_latency, absl::Now() - start);
    return is_done.load();
  }));
  testing::ReportSpeed("longest read of another key", max_latency, absl::Seconds(1.5));
  cluster_->process(2).Signal(SIGCONT);
}

TEST_F(LostValuesTest, OldLostValueBlocksOnlyRemovalOfUnreachableMember) {
  Start(3, {"--corrupt-check-time=1s"});
  cluster_->StopNodes();
  for (const int node : {1, 2, 3}) ASSERT_TRUE(Damage(node, Value('a'), kChecksumAndContents));
  for (const int node : {1, 2}) cluster_->StartNode(node);
  ASSERT_TRUE(cluster_->AwaitServing(kTimeout));
  const auto prune = [&] {
    return testing::RunToCompletion(
        cluster_->CtlCommand(Program("synodctl"), cluster_->Leader() == 1 ? 2 : 1,
                             {"member", "prune", "--keep=n1,n2", "--timeout=2s"}),
        kTimeout);
  };
  std::string error;
  EXPECT_TRUE(
      testing::Await(kTimeout, [&] { return absl::StrContains(error = prune().error, kKey); }));
  EXPECT_THAT(error, HasSubstr("member remove"));

  cluster_->StartNode(3);
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(cluster_->LogOf(cluster_->Leader()), "all other data is equal");
  }));
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return prune().exit_code == 0; }));
  EXPECT_EQ(cluster_->process(3).WaitForExit(kTimeout), 0);
}

}  // namespace
}  // namespace synod::e2e
