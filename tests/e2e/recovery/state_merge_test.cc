// Destroys parts of the tables of every member, so that no voter can send a snapshot.
#include <algorithm>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/base/random.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/random_damage.h"
#include "tests/e2e/support/write_load.h"
#include "tests/support/await.h"

namespace synod::e2e {
namespace {

namespace fs = std::filesystem;
namespace pb = etcdserverpb;
using ::testing::AllOf;
using ::testing::HasSubstr;

class StateMergeTest : public ::testing::Test {
 protected:
  static constexpr int kKeys = 10'000;

  // Starts from a backup, so that the log cannot rebuild the state.
  void Start(Security security, bool delay_peers = true) {
    Cluster source({.nodes = 1});
    Write(source, /*stride=*/1);
    ASSERT_TRUE(Client(source.endpoint()).Put("large", large_value_, kTimeout).ok());
    cluster_.emplace(ClusterOptions{.node_flags = {"--scrub-interval=1s"},
                                    .backup = source.SaveBackup(),
                                    .security = security,
                                    .relay_peers = delay_peers});
    Write(*cluster_, /*stride=*/10);
    ASSERT_TRUE(cluster_->AwaitEqualRevisions(kTimeout));
    for (const int node : cluster_->members()) {
      EXPECT_TRUE(Client(cluster_->endpoint(node)).Defragment(kTimeout).ok());
      if (delay_peers) cluster_->peer_relay(node).SetDelay(absl::Milliseconds(10));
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
  void Destroy(int node, const std::string& column, size_t from, size_t to, size_t min_bytes = 0) {
    int count = 0;
    for (const auto& entry : fs::directory_iterator(cluster_->data_dir(node) + "/state")) {
      if (entry.path().extension() != ".sst") continue;
      const std::string contents = testing::ReadFile(entry.path());
      if (!absl::StrContains(contents, "name" + column) || contents.size() < min_bytes) continue;
      fs::remove(fs::path(entry.path()).replace_extension(".parity"));
      std::fstream file(entry.path());
      file.seekp(static_cast<std::streamoff>(contents.size() * from / 100));
      count += (file << std::string(contents.size() * (to - from) / 100, '?')).good();
      damaged_tables_.push_back(entry.path());
    }
    EXPECT_GT(count, 0);
  }

  void SignalAll(int signal) {
    for (const int node : cluster_->members()) cluster_->process(node).Signal(signal);
  }

  int CountLogsWith(const char* text) const {
    int count = 0;
    for (const int node : cluster_->members())
      count += absl::StrContains(cluster_->LogOf(node), text);
    return count;
  }

  // Returns each member's last log message about its repair.
  std::string DescribeProgress() const {
    std::string text;
    for (const int node : cluster_->members()) {
      const std::string log = cluster_->LogOf(node);
      absl::string_view last;
      for (const absl::string_view line : absl::StrSplit(log, '\n')) {
        if (absl::StrContains(line, "merg") || absl::StrContains(line, "the state")) last = line;
      }
      absl::StrAppend(&text, "n", node, ": ", last, "\n");
    }
    return text;
  }

  // Acts as the supervisor, and writes, until the damaged tables are gone and every member serves.
  // The logs do not suffice: RocksDB may rewrite a damaged table from its block cache unnoticed.
  void AwaitNewStates() {
    Client client(cluster_->endpoint());
    ASSERT_TRUE(testing::Await(2 * kSanitizerSlowdown * kTimeout, [&] {
      for (const int node : cluster_->members()) {
        if (!cluster_->process(node).IsRunning()) cluster_->StartNode(node);
      }
      const std::string key = absl::StrCat("key/new/", values_.size());
      if (!client.Put(key, "new", absl::Seconds(1)).ok()) return false;
      values_[key] = "new";
      std::erase_if(damaged_tables_, [](const std::string& path) {
        return !absl::StrContains(testing::ReadFile(path), std::string(32, '?'));
      });
      const auto is_serving = [&](int node) {
        Client member(cluster_->endpoint(node));
        return member.Get(key, Read::kLinearizable, absl::Seconds(1), nullptr).ok();
      };
      return damaged_tables_.empty() && std::ranges::all_of(cluster_->members(), is_serving);
    })) << DescribeProgress();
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

  int64_t Revision() {
    pb::RangeResponse response;
    EXPECT_TRUE(
        Client(cluster_->endpoint()).Get("large", Read::kLinearizable, kTimeout, &response).ok());
    return response.header().revision();
  }

  grpc::Status ReadAt(int64_t revision) {
    pb::RangeRequest request;
    request.set_key(KeyAt(0));
    request.set_revision(revision);
    return Client(cluster_->endpoint()).Call(&pb::KV::Stub::Range, request, {kTimeout});
  }

  // Stops all members after node 1 has missed a compaction. The writes of `change` are in a
  // separate table.
  void StopWithLaggingMember(const std::function<void(Client&)>& change) {
    cluster_->KillNode(1);
    Client client(cluster_->endpoint());
    change(client);
    ASSERT_TRUE(client.Compact(Revision(), kTimeout).ok());
    for (const int node : {2, 3})
      ASSERT_TRUE(Client(cluster_->endpoint(node))
                      .Get("large", Read::kLinearizable, kTimeout, nullptr)
                      .ok());
    cluster_->StopNodes();
  }

  const std::string large_value_ = std::string(1000, 'v');
  Random random_{1};
  std::map<std::string, std::string> values_;
  std::vector<std::string> damaged_tables_;
  std::optional<Cluster> cluster_;
};

// A member without a state cannot take part in a merge unless it has these files.
TEST_F(StateMergeTest, ClusterFilesAreWrittenBeforeConfigurationIsApplied) {
  cluster_.emplace(ClusterOptions{.nodes = 1});
  const auto expect_files = [&](const std::vector<std::string>& names) {
    for (const int node : cluster_->members()) {
      ASSERT_TRUE(Client(cluster_->endpoint(node)).Put("key", "value", kTimeout).ok());
      for (const std::string& name : names)
        EXPECT_TRUE(fs::exists(cluster_->data_dir(node) + "/log/" + name)) << node << " " << name;
    }
  };
  expect_files({"cluster-uuid"});
  ASSERT_NE(cluster_->AddVoter(kTimeout), 0);
  expect_files({"cluster-uuid", "peer-urls"});
}

TEST_F(StateMergeTest, RunningMembersSupplyDifferentKeys) {
  Start(kTlsAndExpiringTokens);
  SignalAll(SIGSTOP);
  Destroy(1, "current", 5, 55);
  Destroy(2, "current", 35, 85);
  Destroy(3, "current", 5, 25);
  Destroy(3, "current", 65, 85);
  SignalAll(SIGCONT);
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

TEST_F(StateMergeTest, HistoryThatEveryMemberHasLostIsCompacted) {
  Start(kTlsAndExpiringTokens);
  const int64_t revision = Revision();
  for (const int node : cluster_->members()) cluster_->KillNode(node);
  for (const int node : cluster_->members()) Destroy(node, "history", 0, 100);
  ASSERT_NO_FATAL_FAILURE(ExpectRepair());
  EXPECT_THAT(ReadAt(revision - 1).error_message(), HasSubstr("compacted"));
  EXPECT_TRUE(ReadAt(revision).ok());
}

TEST_F(StateMergeTest, HistoryAfterLastGapIsKept) {
  Start(kPlain);
  const int64_t revision = Revision();
  SignalAll(SIGSTOP);
  for (const int node : cluster_->members()) Destroy(node, "history", 10, 30);
  SignalAll(SIGCONT);
  ASSERT_NO_FATAL_FAILURE(ExpectRepair());
  EXPECT_TRUE(ReadAt(revision - 2).ok());
}

TEST_F(StateMergeTest, CompleteLogRestoresLostHistory) {
  cluster_.emplace(ClusterOptions{.nodes = 1, .node_flags = {"--scrub-interval=1s"}});
  Write(*cluster_, /*stride=*/10);
  cluster_->StopNodes();  // Flushes the state. A defragmentation would truncate the log.
  Destroy(1, "history", 10, 30);
  cluster_->StartNode(1);
  ASSERT_TRUE(cluster_->process(1).WaitForExit(kTimeout).has_value());
  cluster_->StartNode(1);
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return ReadAt(1).ok(); }));
}

// Node 1 can neither catch up nor merge its own state.
TEST_F(StateMergeTest, MemberThatMissedCompactionSuppliesUnchangedKeys) {
  Start(kPlain);
  const int index = kKeys * 45 / 100;
  StopWithLaggingMember([&](Client& client) {
    for (const std::string& key : {KeyAt(index), KeyAt(index) + "/new"})
      EXPECT_TRUE(client.Put(key, values_[key] = "changed", kTimeout).ok());
    pb::TxnRequest deletion;
    deletion.add_success()->mutable_request_delete_range()->set_key(KeyAt(index + 1));
    EXPECT_TRUE(client.Txn(deletion, kTimeout, nullptr).ok());
    values_[KeyAt(index + 1)] = "";
  });
  Destroy(1, "history", 0, 100);
  Destroy(1, "current", 5, 20);
  for (const int node : {2, 3}) Destroy(node, "current", 30, 60, /*min_bytes=*/100'000);
  ExpectRepair();
}

TEST_F(StateMergeTest, MetadataIsMergedUnderLoad) {
  Start(kPlain);
  for (const int node : cluster_->members())
    cluster_->peer_relay(node).SetDelay(absl::ZeroDuration());
  std::vector<std::thread> threads;
  for (uint64_t seed = 1; seed <= 30; ++seed) {
    threads.emplace_back([this, random = Random(seed)]() mutable {
      Client client(cluster_->endpoint());
      for (int i = 0; i < 200; ++i) {
        const auto id = static_cast<int64_t>(1 + random.Below(uint64_t{1} << 62));
        ASSERT_EQ(CodeAndMessage(client.LeaseGrant(id, /*ttl=*/3600, kTimeout)), "0 ");
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
  for (const int node : cluster_->members()) {
    ASSERT_TRUE(
        Client(cluster_->endpoint(node)).Get("large", Read::kLinearizable, kTimeout, nullptr).ok());
    ASSERT_TRUE(Client(cluster_->endpoint(node)).Defragment(kTimeout).ok());
    cluster_->peer_relay(node).SetDelay(absl::Milliseconds(10));
  }
  WriteLoad load(cluster_->endpoint(), /*writers=*/8);
  SignalAll(SIGSTOP);
  Destroy(1, "default", 20, 25, /*min_bytes=*/50'000);
  Destroy(2, "default", 40, 45, /*min_bytes=*/50'000);
  Destroy(3, "default", 60, 65, /*min_bytes=*/50'000);
  SignalAll(SIGCONT);
  ASSERT_NO_FATAL_FAILURE(AwaitNewStates());
  load.Stop();
  EXPECT_THAT(load.Verify(cluster_->endpoint()), ::testing::IsEmpty());
}

// Every member has lost the same keys, so the merge fails.
class SharedDamageTest : public StateMergeTest {
 protected:
  static constexpr int kLostIndex = kKeys * 45 / 100;
  static constexpr char kSkip[] = "--skip-damaged-values";
  static constexpr char kRangeStart[] = "[\"key/1";

  void SetUp() override { Start(kPlain, /*delay_peers=*/false); }

  void KillAndDestroy() {
    for (const int node : cluster_->members()) cluster_->KillNode(node);
    for (const int node : cluster_->members()) Destroy(node, "current", 30, 60);
  }

  void RestartDamaged() {
    KillAndDestroy();
    for (const int node : cluster_->members()) cluster_->StartNode(node);
    ASSERT_TRUE(testing::Await(
        kTimeout, [&] { return CountLogsWith("no reachable member can read the keys") == 3; }));
  }

  testing::ProcessResult Synodctl(const std::vector<std::string>& arguments) const {
    return testing::RunToCompletion(cluster_->CtlCommand(Program("synodctl"), 0, arguments),
                                    kTimeout);
  }

  // Expects exactly the keys outside the range that `warnings` names.
  void ExpectSalvaged(const Endpoint& endpoint, const std::string& warnings) {
    ASSERT_THAT(warnings, HasSubstr(kRangeStart));
    const size_t lower = warnings.find(kRangeStart) + 2;
    const size_t upper = warnings.find("key/", lower + 1);
    values_.erase(values_.upper_bound(warnings.substr(lower, KeyAt(0).size())),
                  values_.lower_bound(warnings.substr(upper, KeyAt(0).size())));
    EXPECT_GT(std::ssize(values_), kKeys * 6 / 10);
    pb::RangeResponse response;
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      return Client(endpoint).List("key/", Read::kLinearizable, kTimeout, &response).ok();
    }));
    std::map<std::string, std::string> stored;
    for (const auto& kv : response.kvs()) stored[kv.key()] = kv.value();
    EXPECT_TRUE(stored == values_) << warnings;
  }
};

TEST_F(SharedDamageTest, RejectsOnlyWritesThatNeedLostKeys) {
  Client client(cluster_->endpoint());
  const std::string key = KeyAt(kLostIndex);
  pb::TxnRequest put, deletion, comparison;
  put.add_success()->mutable_request_put()->set_key(key);
  put.mutable_success(0)->mutable_request_put()->set_lease(1);
  deletion.add_success()->mutable_request_delete_range()->set_key(key);
  comparison.add_compare()->set_key(key);
  comparison.add_success()->mutable_request_put()->set_key("other");
  pb::RangeResponse response;
  ASSERT_TRUE(client.Get(key, Read::kLinearizable, kTimeout, &response).ok());
  const std::string request_id = absl::StrCat(response.header().revision(), "/applied");
  ASSERT_TRUE(client.Put(key, "old", kTimeout, request_id).ok());
  ASSERT_TRUE(client.LeaseGrant(1, /*ttl=*/15, kTimeout).ok());
  ASSERT_TRUE(client.Txn(put, kTimeout, nullptr).ok());
  ASSERT_TRUE(cluster_->AwaitEqualRevisions(kTimeout));
  for (const int node : cluster_->members()) {
    int64_t ttl = 0;
    ASSERT_TRUE(client.LeaseKeepAlive(1, kTimeout, &ttl).ok());
    ASSERT_TRUE(Client(cluster_->endpoint(node)).Defragment(kTimeout).ok());
  }
  ASSERT_NO_FATAL_FAILURE(RestartDamaged());
  ASSERT_TRUE(client.LeaseGrant(2, /*ttl=*/17, kTimeout).ok());

  for (const pb::TxnRequest& request : {put, deletion, comparison})
    EXPECT_THAT(client.Txn(request, kTimeout, nullptr).error_message(), HasSubstr(key));
  EXPECT_THAT(client.LeaseRevoke(1, kTimeout).error_message(), HasSubstr(key));
  EXPECT_EQ(client.Put(key, "new", kTimeout).error_code(), grpc::StatusCode::DATA_LOSS);
  EXPECT_EQ(CodeAndMessage(client.Put(key, "old", kTimeout, request_id)), "0 ");

  // Overfill the bucket in which the damage begins.
  int last_readable = 0;
  Client member(cluster_->endpoint(1));
  while (member.Get(KeyAt(last_readable + 10), Read::kSerializable, kTimeout, nullptr).ok())
    last_readable += 10;
  for (int index = 0; index < 600;) {
    pb::TxnRequest request;
    while (request.success_size() < 100)
      request.add_success()->mutable_request_put()->set_key(
          absl::StrCat(KeyAt(last_readable - 1), "/", index++));
    ASSERT_EQ(CodeAndMessage(client.Txn(request, kTimeout, nullptr)), "0 ");
  }

  // The ID becomes free when the second lease expires, which is after the first one is due.
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return client.LeaseGrant(2, 60, kTimeout).ok(); }));
  EXPECT_TRUE(client.Put(KeyAt(1), "new", kTimeout).ok());
  EXPECT_EQ(CountLogsWith("applying chosen commands failed"), 0);
}

TEST_F(SharedDamageTest, BackupSkipsUnreadableRangeOnRequest) {
  ASSERT_NO_FATAL_FAILURE(RestartDamaged());
  EXPECT_THAT(Client(cluster_->endpoint(1)).Defragment(kTimeout).error_message(),
              HasSubstr("after its repair"));
  const testing::TempDir dir;
  EXPECT_THAT(Synodctl({"snapshot", "save", dir / "backup"}).error,
              AllOf(HasSubstr(kRangeStart), HasSubstr(kSkip), HasSubstr("synodctl")));
  const std::string warnings = Synodctl({"snapshot", "save", dir / "backup", kSkip}).error;
  ASSERT_TRUE(fs::exists(dir / "backup")) << warnings;
  ExpectSalvaged(Cluster({.nodes = 1, .backup = dir / "backup"}).endpoint(), warnings);
}

TEST_F(SharedDamageTest, RecoveryUsesQuarantinedStateAndReportsLostSlots) {
  Client client(cluster_->endpoint(1));
  ASSERT_TRUE(client.Put(KeyAt(1), values_[KeyAt(1)] = "replayed", kTimeout).ok());
  ASSERT_TRUE(client.Put(KeyAt(kLostIndex), "lost", kTimeout).ok());
  ASSERT_TRUE(client.Put(KeyAt(2), "lost", kTimeout).ok());
  KillAndDestroy();
  const std::string source = cluster_->data_dir(1);
  testing::WriteFile(source + "/state/DAMAGED", "checksum mismatch");
  const auto names_losses = AllOf(HasSubstr(kRangeStart), HasSubstr("cannot replay slots"));
  EXPECT_THAT(Synodctl({"recover", source, "--dry-run"}).error,
              AllOf(names_losses, HasSubstr(kSkip)));

  fs::rename(source + "/state", source + "/state.damaged-1");
  const testing::TempDir dir;
  const std::string warnings =
      Synodctl({"recover", source, kSkip, "--snapshot", dir / "backup"}).error;
  EXPECT_THAT(warnings, AllOf(names_losses, HasSubstr("using state.damaged-1")));
  EXPECT_THAT(Synodctl({"recover", source, kSkip, "--dry-run"}).error, HasSubstr(warnings));
  cluster_->StartNode(1, {"--force-new-cluster", kSkip});
  ExpectSalvaged(cluster_->endpoint(1), warnings);
}

}  // namespace
}  // namespace synod::e2e
