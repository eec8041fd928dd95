// Destroys parts of the tables of several members, beyond what parity can correct.
#include <algorithm>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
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

class DamagedTablesTest : public ::testing::Test {
 protected:
  static constexpr int kKeys = 10'000;

  // Starts from a backup, so that the log cannot rebuild the state.
  void Start(Security security, bool delay_peers = true) {
    Cluster source({.nodes = 1});
    Write(source, /*stride=*/1);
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
        if (absl::StrContains(line, "the state")) last = line;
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

  Random random_{1};
  std::map<std::string, std::string> values_;
  std::vector<std::string> damaged_tables_;
  std::optional<Cluster> cluster_;
};

// A member without a state cannot find its cluster unless it has these files.
TEST_F(DamagedTablesTest, ClusterFilesAreWrittenBeforeConfigurationIsApplied) {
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

TEST_F(DamagedTablesTest, OneIntactMemberRebuildsBothOthers) {
  Start(kTlsAndExpiringTokens);
  SignalAll(SIGSTOP);
  Destroy(1, "current", 5, 55);
  Destroy(2, "current", 35, 85);
  SignalAll(SIGCONT);
  ExpectRepair();
}

TEST_F(DamagedTablesTest, SoleMemberWithFlippedBitInManifestNamesWorkingRecovery) {
  Cluster source({.nodes = 1});
  Write(source, /*stride=*/10);
  cluster_.emplace(ClusterOptions{.nodes = 1, .backup = source.SaveBackup()});
  Write(*cluster_, /*stride=*/20);
  cluster_->KillNode(1);  // Only the log has these writes and the cluster UUID.
  const std::string data_dir = cluster_->data_dir(1);
  std::string manifest = data_dir + "/state/" + testing::ReadFile(data_dir + "/state/CURRENT");
  manifest.pop_back();  // The newline.
  std::string bytes = testing::ReadFile(manifest);
  bytes.at(10) ^= 1;
  testing::WriteFile(manifest, bytes);

  cluster_->StartNode(1);
  ASSERT_EQ(cluster_->process(1).WaitForExit(kTimeout), 1);
  EXPECT_THAT(cluster_->LogOf(1), HasSubstr("save the readable keys with: synodctl recover " +
                                            data_dir + " --snapshot FILE --skip-damaged-values"));
  const testing::TempDir dir;
  const testing::ProcessResult result =
      testing::RunToCompletion({.argv = {Program("synodctl"), "recover", data_dir, "--snapshot",
                                         dir / "backup", "--skip-damaged-values"}},
                               kTimeout);
  ASSERT_EQ(result.exit_code, 0) << result.error;
  cluster_.emplace(ClusterOptions{.nodes = 1, .backup = dir / "backup"});
  ExpectRepair();
}

// Every member has lost the same keys.
class SharedDamageTest : public DamagedTablesTest {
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
    ASSERT_TRUE(testing::Await(kTimeout,
                               [&] { return CountLogsWith("synodctl snapshot save FILE") == 3; }));
    ASSERT_TRUE(cluster_->AwaitAllReady(kTimeout));
  }

  testing::ProcessResult Synodctl(const std::vector<std::string>& arguments) const {
    return testing::RunToCompletion(cluster_->CtlCommand(Program("synodctl"), 0, arguments),
                                    kTimeout);
  }

  // Runs the command that the log of node 1 recommends, and returns its warnings.
  std::string FollowAdvice(const std::string& backup) const {
    const std::string log = cluster_->LogOf(1);
    const std::string prefix = "command=\"synodctl ";
    const size_t start = log.rfind(prefix) + prefix.size();
    std::vector<std::string> arguments =
        absl::StrSplit(log.substr(start, log.find('"', start) - start), ' ');
    std::ranges::replace(arguments, "FILE", backup);
    const testing::ProcessResult result = Synodctl(arguments);
    EXPECT_EQ(result.exit_code, 0) << result.error;
    return result.error;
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

// Tier: release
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

  // The damaged leader may hand over during a call, whose outcome is then unknown.
  const auto expect_rejection = [&](const auto& call) {
    grpc::Status status;
    testing::Await(kTimeout, [&] {
      status = call();
      return !absl::StrContains(status.error_message(), "may or may not have been executed");
    });
    EXPECT_EQ(status.error_code(), grpc::StatusCode::DATA_LOSS);
    EXPECT_THAT(status.error_message(), HasSubstr(key));
  };
  for (const pb::TxnRequest& request : {put, deletion, comparison})
    expect_rejection([&] { return client.Txn(request, kTimeout, nullptr); });
  expect_rejection([&] { return client.LeaseRevoke(1, kTimeout); });
  expect_rejection([&] { return client.Put(key, "new", kTimeout); });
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
  const std::string warnings = FollowAdvice(dir / "backup");
  for (const std::string& path : damaged_tables_) EXPECT_TRUE(fs::exists(path)) << path;
  ASSERT_TRUE(fs::exists(dir / "backup")) << warnings;
  ExpectSalvaged(Cluster({.nodes = 1, .backup = dir / "backup"}).endpoint(), warnings);
}

TEST_F(SharedDamageTest, MembersWithoutStateKeepTheirFilesAndNameRecovery) {
  KillAndDestroy();
  for (const int node : cluster_->members())
    testing::WriteFile(cluster_->data_dir(node) + "/state/DAMAGED", "checksum mismatch");
  // More restarts than a member keeps quarantined states.
  for (int round = 0; round < 4; ++round) {
    for (const int node : cluster_->members()) {
      const size_t offset = cluster_->LogOf(node).size();
      cluster_->StartNode(node);
      ASSERT_TRUE(testing::Await(kTimeout, [&] {
        return absl::StrContains(cluster_->LogOf(node).substr(offset), "synodctl recover ");
      }));
    }
    for (const int node : cluster_->members()) cluster_->KillNode(node);
  }
  for (const std::string& path : damaged_tables_)
    EXPECT_TRUE(fs::exists(absl::StrReplaceAll(path, {{"/state/", "/state.damaged-1/"}}))) << path;
  const testing::TempDir dir;
  const std::string warnings = FollowAdvice(dir / "backup");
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
