// Tests snapshot files, including migration from etcd to Synod and back.
#include <algorithm>
#include <atomic>
#include <map>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "common/base/random.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/clients/support/clients.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/etcd.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::clients {
namespace {

namespace pb = etcdserverpb;

using e2e::Client;
using e2e::Cluster;
using e2e::Etcd;
using ::testing::HasSubstr;

constexpr int kLeaseCount = 5;

testing::ProcessResult RunClient(const Argv& argv) {
  return testing::RunToCompletion({.argv = argv, .environment = {{"ETCDCTL_API", "3"}}},
                                  e2e::kTimeout);
}

// Runs the command, expects it to succeed, and returns its standard output.
std::string OutputOf(const Argv& argv) {
  const testing::ProcessResult result = RunClient(argv);
  EXPECT_EQ(result.exit_code, 0) << absl::StrJoin(argv, " ") << "\n"
                                 << result.output << result.error;
  return result.output;
}

Argv Synodctl(const Argv& arguments) {
  return Argv{e2e::Program("synodctl")} + arguments;
}

// Returns every key under k/ with its value, revisions, version and lease.
std::string KeysOf(const std::string& address) {
  pb::RangeResponse range_response;
  const grpc::Status status =
      Client(address).List("k/", e2e::Read::kLinearizable, e2e::kTimeout, &range_response);
  EXPECT_TRUE(status.ok()) << status.error_message();
  std::vector<std::string> keys;
  for (const auto& pair : range_response.kvs()) keys.push_back(pair.ShortDebugString());
  return absl::StrJoin(keys, "\n");
}

// Performs 4,000 puts and deletes on about 500 keys, and compacts once halfway through. Some of the
// puts attach a lease.
void WriteRandomData(const std::string& address) {
  Client client(address);
  Random random(11);
  for (int lease = 1; lease <= kLeaseCount; ++lease) {
    ASSERT_TRUE(client.LeaseGrant(lease, 10'000, e2e::kTimeout).ok());
  }
  pb::TxnResponse response;
  for (int i = 0; i < 200; ++i) {
    pb::TxnRequest txn;
    const uint64_t first_key = random.Below(500);
    for (uint64_t key = first_key; key < first_key + 20; ++key) {
      if (random.Below(3) == 0) {
        txn.add_success()->mutable_request_delete_range()->set_key(absl::StrCat("k/", key));
        continue;
      }
      pb::PutRequest& put = *txn.add_success()->mutable_request_put();
      put.set_key(absl::StrCat("k/", key));
      put.set_value(std::string(random.Below(random.Below(50) == 0 ? 20'000 : 100), 'v'));
      if (random.Below(4) == 0) put.set_lease(static_cast<int64_t>(1 + random.Below(kLeaseCount)));
    }
    const grpc::Status status = client.Txn(txn, e2e::kTimeout, &response);
    ASSERT_TRUE(status.ok()) << status.error_message();
    if (i != 100) continue;
    ASSERT_TRUE(client.Compact(response.header().revision(), e2e::kTimeout).ok());
  }
}

// The binaries of one etcd release.
struct Release {
  std::string etcd;
  std::string etcdctl;
  std::string etcdutl;  // For etcd 3.4, which has no etcdutl, this is etcdctl.
  bool is_newest = false;
};

class BackupClientsTest : public ::testing::TestWithParam<const char*> {
 protected:
  void SetUp() override {
    if (GetParam() == std::string("debian")) {
      const std::string etcdctl = testing::FindProgram("etcdctl");
      release_ = {testing::FindProgram("etcd"), etcdctl, etcdctl};
      ASSERT_NE(etcdctl, "") << "etcdctl not found; install it with 'deploy/packages.sh test'";
      return;
    }
    const std::string go = InstallDir("go");
    if (go.empty()) GTEST_SKIP() << "Go is missing, or too old for go/go.mod";
    release_ = {go + "/etcd", go + "/etcdctl", go + "/etcdutl", true};
  }

  std::string LeasesOf(const std::string& address) const {
    std::vector<std::string> lines = absl::StrSplit(
        OutputOf({release_.etcdctl, "--endpoints=" + address, "lease", "list"}), '\n');
    std::sort(lines.begin(), lines.end());
    return absl::StrJoin(lines, "\n");
  }

  void SaveSnapshot(const std::string& address, const std::string& file) const {
    OutputOf({release_.etcdctl, "--endpoints=" + address, "snapshot", "save", file});
  }

  Release release_;
  const testing::TempDir dir_;
};

TEST_P(BackupClientsTest, MigratesFromEtcdAndBack) {
  const std::string etcd_snapshot = dir_ / "from-etcd";
  const std::string synod_snapshot = dir_ / "from-synod";
  std::string keys;
  std::string leases;
  {
    const Etcd etcd({.program = release_.etcd});
    ASSERT_TRUE(etcd.AwaitServing());
    ASSERT_NO_FATAL_FAILURE(WriteRandomData(etcd.address()));
    keys = KeysOf(etcd.address());
    leases = LeasesOf(etcd.address());
    SaveSnapshot(etcd.address(), etcd_snapshot);
  }
  EXPECT_THAT(keys, HasSubstr("lease: 3"));
  if (release_.is_newest) {
    EXPECT_EQ(OutputOf(Synodctl({"snapshot", "status", etcd_snapshot})),
              OutputOf({release_.etcdutl, "snapshot", "status", etcd_snapshot}));
  }
  {
    const Cluster cluster({.backup = etcd_snapshot});
    for (int node = 1; node <= cluster.size(); ++node) {
      EXPECT_EQ(KeysOf(cluster.node_address(node)), keys);
    }
    EXPECT_EQ(LeasesOf(cluster.balancer_address()), leases);
    EXPECT_TRUE(Client(cluster.balancer_address()).Put("k/new", "1", e2e::kTimeout).ok());
    keys = KeysOf(cluster.balancer_address());
    SaveSnapshot(cluster.balancer_address(), synod_snapshot);
  }
  EXPECT_THAT(OutputOf({release_.etcdutl, "snapshot", "status", synod_snapshot}), HasSubstr(", "));
  const Etcd etcd({.program = release_.etcd,
                   .restore_command = {release_.etcdutl, "snapshot", "restore", synod_snapshot}});
  ASSERT_TRUE(etcd.AwaitServing());
  EXPECT_EQ(KeysOf(etcd.address()), keys);
  EXPECT_EQ(LeasesOf(etcd.address()), leases);
  EXPECT_TRUE(Client(etcd.address()).Put("k/new", "2", e2e::kTimeout).ok());
}

TEST_P(BackupClientsTest, RestoresBackupOfShardsIntoEtcd) {
  e2e::ShardedCluster cluster;
  const std::string address = cluster.endpoint().address;
  const auto expect_restores = [&](const std::string& file) {
    SaveSnapshot(address, file);
    const Etcd etcd({.program = release_.etcd,
                     .restore_command = {release_.etcdutl, "snapshot", "restore", file}});
    ASSERT_TRUE(etcd.AwaitServing());
    EXPECT_EQ(KeysOf(etcd.address()), KeysOf(address));
    EXPECT_EQ(LeasesOf(etcd.address()), LeasesOf(address));
    EXPECT_EQ(OutputOf({release_.etcdctl, "--endpoints=" + etcd.address(), "get", "", "--prefix"}),
              OutputOf({release_.etcdctl, "--endpoints=" + address, "get", "", "--prefix"}));
  };
  ASSERT_NO_FATAL_FAILURE(WriteRandomData(address));
  ASSERT_TRUE(cluster.Move("k/1", "s1"));
  ASSERT_TRUE(cluster.StartMove("k/2", "s1", {absl::Hours(1), /*force=*/false}).ok());
  for (int i = 0; i < 100; ++i) {  // The two shards use the same revisions.
    ASSERT_TRUE(cluster.client().Put(absl::StrCat("k/", 1 + i % 2, i), "new", e2e::kTimeout).ok());
  }
  expect_restores(dir_ / "during-move");

  ASSERT_TRUE(cluster.AbortMove("k/2").ok());
  ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  ASSERT_TRUE(cluster.Move("k/1", "root"));
  ASSERT_TRUE(cluster.CompactAndAwaitPurge());
  ASSERT_TRUE(cluster.RemoveShard("s1").ok());
  expect_restores(dir_ / "after-removal");
}

INSTANTIATE_TEST_SUITE_P(Releases, BackupClientsTest, ::testing::Values("debian", "newest"),
                         [](const auto& param_info) { return std::string(param_info.param); });

// Writes consecutive numbers, one per transaction. Number N is stored under both "k/<N mod 10>" and
// "k/last". A consistent snapshot therefore contains exactly the last ten numbers.
class CounterWriter {
 public:
  explicit CounterWriter(const std::string& address) : thread_([this, address] { Run(address); }) {}
  ~CounterWriter() {
    stop_.store(true);
    thread_.join();
  }
  int last_written() const { return last_written_.load(); }

 private:
  void Run(const std::string& address) {
    Client client(address);
    while (!stop_.load()) {
      const int next = last_written_.load() + 1;
      pb::TxnRequest txn;
      for (const std::string& key : {absl::StrCat("k/", next % 10), std::string("k/last")}) {
        pb::PutRequest& put = *txn.add_success()->mutable_request_put();
        put.set_key(key);
        put.set_value(absl::StrCat(next));
      }
      pb::TxnResponse response;
      if (client.Txn(txn, e2e::kTimeout, &response).ok()) last_written_.store(next);
    }
  }

  std::atomic<bool> stop_{false};
  std::atomic<int> last_written_{0};
  std::thread thread_;
};

TEST(SynodctlSnapshotTest, SavesConsistentSnapshotDuringWrites) {
  const testing::TempDir dir;
  const std::string file = dir / "backup";
  int last_written_before_save = 0;
  int last_written_after_save = 0;
  {
    const Cluster cluster({});
    Client client(cluster.balancer_address());
    for (int i = 0; i < 30; ++i) {
      ASSERT_TRUE(
          client.Put(absl::StrCat("large/", i), std::string(300'000, 'x'), e2e::kTimeout).ok());
    }
    const CounterWriter writer(cluster.balancer_address());
    while (writer.last_written() < 20) std::this_thread::yield();
    last_written_before_save = writer.last_written();
    OutputOf(Synodctl({"--endpoints=" + cluster.balancer_address(), "snapshot", "save", file}));
    last_written_after_save = writer.last_written();
  }
  const Cluster restored_cluster({.nodes = 1, .backup = file});
  pb::RangeResponse range_response;
  ASSERT_TRUE(Client(restored_cluster.balancer_address())
                  .List("k/", e2e::Read::kLinearizable, e2e::kTimeout, &range_response)
                  .ok());
  std::map<std::string, int> numbers;
  for (const auto& pair : range_response.kvs()) numbers[pair.key()] = std::stoi(pair.value());
  const int last_in_snapshot = numbers["k/last"];
  EXPECT_GE(last_in_snapshot, last_written_before_save) << "an acknowledged write is missing";
  EXPECT_LT(last_in_snapshot, last_written_after_save) << "writes stalled during the snapshot";
  for (int number = last_in_snapshot; number > last_in_snapshot - 10; --number) {
    EXPECT_EQ(numbers[absl::StrCat("k/", number % 10)], number);
  }
}

TEST(SynodctlSnapshotTest, RejectsCorruptSnapshotAndNonEmptyDataDir) {
  const testing::TempDir dir;
  const std::string intact_path = dir / "intact";
  const std::string corrupt_path = dir / "corrupt";
  {
    const Cluster cluster({.nodes = 1});
    ASSERT_TRUE(Client(cluster.balancer_address()).Put("k/1", "1", e2e::kTimeout).ok());
    OutputOf(
        Synodctl({"--endpoints=" + cluster.balancer_address(), "snapshot", "save", intact_path}));
  }
  const std::string bytes = testing::ReadFile(intact_path);
  std::string flipped_bytes = bytes;
  flipped_bytes[flipped_bytes.size() / 2] ^= 1;
  for (const std::string& damaged_bytes :
       {bytes.substr(0, bytes.size() / 2), bytes.substr(0, bytes.size() - 32), flipped_bytes}) {
    testing::WriteFile(corrupt_path, damaged_bytes);
    const testing::ProcessResult result =
        RunClient(Synodctl({"snapshot", "restore", corrupt_path, "--data-dir=" + (dir / "data")}));
    EXPECT_NE(result.exit_code, 0);
    EXPECT_THAT(result.error, HasSubstr("Error: " + corrupt_path + ": "));
  }
  const std::string data_dir_flag = "--data-dir=" + (dir / "data");
  OutputOf(Synodctl({"snapshot", "restore", intact_path, data_dir_flag}));
  EXPECT_THAT(RunClient(Synodctl({"snapshot", "restore", intact_path, data_dir_flag})).error,
              HasSubstr("not empty"));
}

}  // namespace
}  // namespace synod::clients
