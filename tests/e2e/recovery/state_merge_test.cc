// Destroys parts of the tables of every member, so that no voter can send a snapshot.
#include <csignal>
#include <filesystem>
#include <fstream>
#include <map>
#include <optional>
#include <string>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/random_damage.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

namespace fs = std::filesystem;
namespace pb = etcdserverpb;

class StateMergeTest : public ::testing::Test {
 protected:
  static constexpr int kKeys = 10'000;

  // Starts from a backup, so that the log cannot rebuild the state.
  void Start(Security security) {
    Cluster source({.nodes = 1});
    Write(source, /*stride=*/1);
    ASSERT_TRUE(Client(source.endpoint()).Put("large", large_value_, kTimeout).ok());
    cluster_.emplace(ClusterOptions{.node_flags = {"--scrub-interval=1s"},
                                    .backup = source.SaveBackup(),
                                    .security = security,
                                    .relay_peers = true});
    Write(*cluster_, /*stride=*/10);
    ASSERT_TRUE(cluster_->AwaitEqualRevisions(kTimeout));
    for (const int node : cluster_->members()) {
      EXPECT_TRUE(Client(cluster_->endpoint(node)).Defragment(kTimeout).ok());
      cluster_->peer_relay(node).SetDelay(absl::Milliseconds(10));
    }
  }

  static std::string KeyAt(int index) { return absl::StrCat("key/", kKeys + index); }

  // The values are incompressible, and small enough to be stored in the tables.
  void Write(const Cluster& cluster, int stride) {
    Client client(cluster.endpoint());
    for (int index = 0; index < kKeys;) {
      pb::TxnRequest request;
      for (; request.success_size() < 100; index += stride) {
        std::string& value = values_[KeyAt(index)] = std::string(100, '\0');
        for (char& byte : value) byte = static_cast<char>(random_.Below(256));
        pb::PutRequest& put = *request.add_success()->mutable_request_put();
        put.set_key(KeyAt(index));
        put.set_value(value);
      }
      ASSERT_TRUE(client.Txn(request, kTimeout, nullptr).ok());
    }
  }

  // Overwrites every table of a column family from one percentage of its size to another.
  void Destroy(int node, const std::string& column, size_t from, size_t to) {
    int count = 0;
    for (const auto& entry : fs::directory_iterator(cluster_->data_dir(node) + "/state")) {
      if (entry.path().extension() != ".sst") continue;
      const std::string contents = testing::ReadFile(entry.path());
      if (!absl::StrContains(contents, "name" + column)) continue;
      fs::remove(fs::path(entry.path()).replace_extension(".parity"));
      std::fstream file(entry.path());
      file.seekp(static_cast<std::streamoff>(contents.size() * from / 100));
      count += (file << std::string(contents.size() * (to - from) / 100, '?')).good();
    }
    EXPECT_GT(count, 0);
  }

  int CountLogsWith(const char* text) const {
    int count = 0;
    for (const int node : cluster_->members())
      count += absl::StrContains(cluster_->LogOf(node), text);
    return count;
  }

  // Acts as the supervisor, and writes, until every member has a new state.
  void AwaitNewStates() {
    Client client(cluster_->endpoint());
    ASSERT_TRUE(testing::Await(2 * kTimeout, [&] {
      for (const int node : cluster_->members()) {
        if (!cluster_->process(node).IsRunning()) cluster_->StartNode(node);
      }
      const std::string key = absl::StrCat("key/new/", values_.size());
      if (client.Put(key, "new", absl::Milliseconds(300)).ok()) values_[key] = "new";
      return CountLogsWith("installing the merged") + CountLogsWith("snapshot installed") >= 3;
    }));
  }

  void ExpectRepair() {
    ASSERT_NO_FATAL_FAILURE(AwaitNewStates());
    ExpectMembersAgree(*cluster_);
    pb::RangeResponse response;
    ASSERT_TRUE(
        Client(cluster_->endpoint(1)).List("key/", Read::kLinearizable, kTimeout, &response).ok());
    std::map<std::string, std::string> stored;
    for (const auto& kv : response.kvs()) stored[kv.key()] = kv.value();
    for (const auto& [key, value] : values_) ASSERT_EQ(stored[key], value) << key;
  }

  const std::string large_value_ = std::string(1000, 'v');
  Random random_{1};
  std::map<std::string, std::string> values_;
  std::optional<Cluster> cluster_;
};

TEST_F(StateMergeTest, RunningMembersSupplyDifferentKeys) {
  Start(kTlsAndExpiringTokens);
  Destroy(1, "current", 5, 55);
  Destroy(2, "current", 35, 85);
  Destroy(3, "current", 5, 25);
  Destroy(3, "current", 65, 85);
  ExpectRepair();
}

TEST_F(StateMergeTest, QuarantinedStatesSupplyDifferentColumns) {
  Start(kPlain);
  for (const int node : cluster_->members()) cluster_->KillNode(node);
  Destroy(1, "default", 0, 100);
  Destroy(2, "current", 0, 100);
  Destroy(3, "history", 0, 100);
  ExpectRepair();
}

TEST_F(StateMergeTest, LostValueCostsOnlyThatValue) {
  Start(kPlain);
  for (const int node : cluster_->members()) cluster_->KillNode(node);
  for (const int node : cluster_->members()) {
    for (const auto& entry : fs::directory_iterator(cluster_->data_dir(node) + "/state")) {
      const size_t offset = testing::ReadFile(entry.path()).find(large_value_);
      if (offset != std::string::npos)
        std::fstream(entry.path()).seekp(static_cast<std::streamoff>(offset)) << '?';
    }
    Destroy(node, node == 1 ? "current" : "history", 0, 100);
  }
  ASSERT_NO_FATAL_FAILURE(AwaitNewStates());
  Client client(cluster_->endpoint());
  EXPECT_EQ(client.Get("large", Read::kLinearizable, kTimeout, nullptr).error_code(),
            grpc::StatusCode::DATA_LOSS);
  EXPECT_TRUE(client.List("key/", Read::kLinearizable, kTimeout, nullptr).ok());
}

TEST_F(StateMergeTest, FailedMergeKeepsStates) {
  Start(kPlain);
  for (const int node : cluster_->members()) cluster_->KillNode(node);
  for (const int node : cluster_->members()) {
    Destroy(node, "current", 30, 60);
    cluster_->StartNode(node);
  }
  ASSERT_TRUE(testing::Await(
      kTimeout, [&] { return CountLogsWith("no reachable member can read the keys") == 3; }));
  Client client(cluster_->endpoint());
  EXPECT_TRUE(client.Get(KeyAt(1), Read::kLinearizable, kTimeout, nullptr).ok());
  EXPECT_TRUE(client.Put(KeyAt(1), "new", kTimeout).ok());
}

}  // namespace
}  // namespace synod::e2e
