// Damages the database files of real nodes. Clients must not notice as long as some member has a
// good copy. Without a good copy, a damaged value must cost only that value.
//
// SYNOD_E2E_CORRUPTIONS sets the number of random corruptions.
#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <functional>
#include <optional>
#include <stop_token>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/time/clock.h"
#include "common/base/check.h"
#include "common/base/sha256.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/random_damage.h"
#include "tests/support/await.h"
#include "tests/support/incompressible.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

namespace fs = std::filesystem;
namespace pb = etcdserverpb;
using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::Not;
using testing::ProcessResult;

constexpr int kKeyCount = 3000;
constexpr char kOk[] = "0 ";  // See CodeAndMessage().
constexpr char kSkipFlag[] = "--skip-damaged-values";

std::string Key(int index) {
  return absl::StrCat("key/", absl::Dec(index, absl::kZeroPad4));
}

// Returns a unique value that is too large to be stored inline.
std::string ValueOf(const std::string& name) {
  return absl::StrCat("<", name, ">", testing::IncompressibleText(1000));
}

// Modifies a file in place, which a running node notices at its next read.
class Damage {
 public:
  // Flips the bits of `mask` in up to `size` bytes.
  Damage(std::string path, size_t offset, size_t size = 1, char mask = 1)
      : path_(std::move(path)),
        offset_(offset),
        original_(testing::ReadFile(path_).substr(offset, size)) {
    std::string bytes = original_;
    for (char& byte : bytes) byte ^= mask;
    std::fstream file(path_, std::ios::in | std::ios::out | std::ios::binary);
    EXPECT_TRUE(file.seekp(static_cast<std::streamoff>(offset)) << bytes << std::flush) << path_;
  }

  bool IsRepaired() const {
    return absl::StartsWith(absl::ClippedSubstr(testing::ReadFile(path_), offset_), original_);
  }

 private:
  std::string path_;
  size_t offset_;
  std::string original_;
};

// Starts each cluster from a backup, so that the log cannot rebuild the values.
class DamagedFilesTest : public ::testing::Test {
 protected:
  static void SetUpTestSuite() {
    Cluster source({.nodes = 1});
    Client client(source.endpoint());
    for (int index = 0; index < kKeyCount;) {
      pb::TxnRequest request;
      for (; request.success_size() < 100; ++index) {
        pb::PutRequest& put = *request.add_success()->mutable_request_put();
        put.set_key(Key(index));
        put.set_value(ValueOf(Key(index)));
      }
      EXPECT_EQ(CodeAndMessage(client.Txn(request, kTimeout, nullptr)), kOk);
    }
    backup_dir_.emplace();
    fs::copy_file(source.SaveBackup(), *backup_dir_ / "backup");
  }
  static void TearDownTestSuite() { backup_dir_.reset(); }

  void Start(int nodes, Security security = kPlain, const std::string& scrub_interval = "0") {
    cluster_.emplace(ClusterOptions{
        .nodes = nodes,
        .node_flags = {"--corrupt-check-time=0", "--scrub-interval=" + scrub_interval},
        .balancer_flags = {"--policy=round_robin"},
        .backup = *backup_dir_ / "backup",
        .security = security,
        .allow_sync_delays = true,
        .relay_peers = true});
    client_.emplace(cluster_->endpoint());
    // A defragmentation flushes the state, so that the tests find its files.
    for (const int node : cluster_->members()) {
      EXPECT_TRUE(testing::Await(kTimeout, [&] {
        if (!Client(cluster_->endpoint(node)).Defragment(kTimeout).ok()) return false;
        int count = 0;
        for (const std::string& path : Files(node, "values-")) {
          std::string contents = testing::ReadFile(path);
          count += absl::StrReplaceAll({{"<key/", ""}}, &contents);
        }
        return count >= kKeyCount;
      }));
    }
  }

  void Stop(int node) {
    cluster_->process(node).Signal(SIGTERM);
    EXPECT_EQ(cluster_->process(node).WaitForExit(kTimeout), 0);
  }

  void StartAndAwait(int node, const std::vector<std::string>& flags = {}) {
    cluster_->StartNode(node, flags);
    Client client(cluster_->endpoint(node));
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      return !cluster_->process(node).IsRunning() ||
             client.Get("absent", Read::kLinearizable, absl::Seconds(1), nullptr).ok();
    }));
    ASSERT_TRUE(cluster_->process(node).IsRunning()) << cluster_->LogOf(node);
  }

  int64_t CurrentRevision() {
    pb::RangeResponse response;
    EXPECT_EQ(CodeAndMessage(client_->Get("absent", Read::kLinearizable, kTimeout, &response)),
              kOk);
    return response.header().revision();
  }

  int Follower() const { return cluster_->Leader() % cluster_->size() + 1; }

  ProcessResult Synodctl(std::vector<std::string> arguments) const {
    return testing::RunToCompletion(
        cluster_->CtlCommand(Program("synodctl"), 0, std::move(arguments)), kTimeout);
  }

  // Returns the nonempty database files whose names contain `name_part`.
  std::vector<std::string> Files(int node, const char* name_part) const {
    std::vector<std::string> paths;
    for (const auto& entry : fs::directory_iterator(cluster_->data_dir(node) + "/state")) {
      std::error_code error;  // The node may be deleting the file.
      if (absl::StrContains(entry.path().filename().string(), name_part) &&
          entry.file_size(error) > 0 && !error) {
        paths.push_back(entry.path());
      }
    }
    return paths;
  }

  // Returns the file and the offset of ValueOf(key).
  std::optional<std::pair<std::string, size_t>> FindValue(int node, const std::string& key) const {
    for (const std::string& path : Files(node, "values-")) {
      const size_t offset = testing::ReadFile(path).find(ValueOf(key));
      if (offset != std::string::npos) return std::pair(path, offset);
    }
    return std::nullopt;
  }

  // Damages ValueOf(key) and its checksum.
  Damage DamageValue(int node, const std::string& key) const {
    const auto location = FindValue(node, key);
    SYNOD_CHECK(location.has_value()) << "no value file contains " << key;
    return Damage(location->first, location->second - 4, /*size=*/8);
  }

  void ExpectGet(const std::string& key) {
    pb::RangeResponse response;
    ASSERT_EQ(CodeAndMessage(client_->Get(key, Read::kLinearizable, kTimeout, &response)), kOk);
    ASSERT_EQ(response.kvs_size(), 1);
    EXPECT_EQ(response.kvs(0).value(), ValueOf(key));
  }

  void ExpectList(int key_count = kKeyCount) {
    pb::RangeResponse response;
    ASSERT_EQ(CodeAndMessage(client_->List("key/", Read::kLinearizable, kTimeout, &response)), kOk);
    ASSERT_EQ(response.kvs_size(), key_count);
    for (const auto& kv : response.kvs()) ASSERT_EQ(kv.value(), ValueOf(kv.key()));
  }

  // Repeats `read` until the balancer has sent it to the damaged member.
  static void ExpectRepairedBy(const Damage& damage, const std::function<void()>& read) {
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      read();
      return HasFailure() || damage.IsRepaired();
    }));
  }

  uint32_t HashOf(int node) const {
    pb::HashKVResponse response;
    EXPECT_EQ(CodeAndMessage(Client(cluster_->endpoint(node))
                                 .Call(&pb::Maintenance::Stub::HashKV, pb::HashKVRequest(),
                                       {kTimeout}, &response)),
              kOk);
    return response.hash();
  }

  void ExpectEqualHashes() const {
    ASSERT_TRUE(cluster_->AwaitEqualRevisions(kTimeout));
    for (const int node : {2, 3}) EXPECT_EQ(HashOf(node), HashOf(1));
  }

  // Writes `key` if the value of `compared_key` is the original one.
  grpc::Status PutIfIntact(const std::string& compared_key, const std::string& key,
                           pb::TxnResponse* response) {
    pb::TxnRequest request;
    pb::Compare& compare = *request.add_compare();
    compare.set_key(compared_key);
    compare.set_target(pb::Compare::VALUE);
    compare.set_value(ValueOf(compared_key));
    pb::PutRequest& put = *request.add_success()->mutable_request_put();
    put.set_key(key);
    put.set_value(ValueOf(key));
    return client_->Txn(request, kTimeout, response);
  }

  void ExpectComparisonSucceeds(const std::string& key) {
    pb::TxnResponse response;
    EXPECT_EQ(CodeAndMessage(PutIfIntact(key, "compared/" + key, &response)), kOk);
    EXPECT_TRUE(response.succeeded());
  }

  static inline std::optional<testing::TempDir> backup_dir_;
  std::optional<Cluster> cluster_;
  std::optional<Client> client_;  // Initially connected to the balancer.
};

TEST_F(DamagedFilesTest, EveryKindOfReadRepairsValueWithoutClientError) {
  Start(3);
  const int node = Follower();
  pb::TxnResponse written;
  ASSERT_EQ(CodeAndMessage(PutIfIntact(Key(0), "watched", &written)), kOk);
  ASSERT_TRUE(cluster_->AwaitEqualRevisions(kTimeout));
  Stop(node);  // Removes the event from memory.
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(node));
  ASSERT_TRUE(cluster_->AwaitAllReady(kTimeout));

  const auto expect_event = [&](const std::string& key) {
    std::string value;
    const grpc::Status status =
        client_->Watch(key, written.header().revision(), kTimeout, [&](const auto& response) {
          if (!response.events().empty()) value = response.events(0).kv().value();
          return value.empty() && !response.canceled();
        });
    EXPECT_EQ(value, ValueOf(key)) << CodeAndMessage(status);
  };
  ExpectRepairedBy(DamageValue(node, "watched"), [&] { expect_event("watched"); });

  std::vector<std::jthread> unrelated_watches;
  for (int i = 0; i < cluster_->size(); ++i) unrelated_watches.emplace_back(expect_event, "last");
  ExpectRepairedBy(DamageValue(node, Key(1)), [&] { ExpectGet(Key(1)); });
  ExpectRepairedBy(DamageValue(node, Key(kKeyCount - 1)), [&] { ExpectList(); });
  ExpectRepairedBy(DamageValue(node, Key(2)), [&] { cluster_->SaveBackup(); });
  EXPECT_EQ(CodeAndMessage(client_->Put("last", ValueOf("last"), kTimeout)), kOk);
  unrelated_watches.clear();
  client_.emplace(cluster_->endpoint(node));  // Only the proposer reads a compared value.
  ExpectRepairedBy(DamageValue(node, Key(3)), [&] { ExpectComparisonSucceeds(Key(3)); });
  ExpectEqualHashes();
}

TEST_F(DamagedFilesTest, RepairsDifferentValueOnEveryMember) {
  Start(3, kTlsAndAuth);
  std::vector<Damage> damages;
  for (const int node : cluster_->members()) damages.push_back(DamageValue(node, Key(node)));
  for (const Damage& damage : damages) ExpectRepairedBy(damage, [&] { ExpectList(); });
  ExpectEqualHashes();
}

TEST_F(DamagedFilesTest, ScrubberRepairsUnreadValue) {
  Start(3, kPlain, /*scrub_interval=*/"1s");
  const Damage damage = DamageValue(Follower(), Key(1));
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return damage.IsRepaired(); }));
}

TEST_F(DamagedFilesTest, ScrubberRepairsLog) {
  Start(3, kPlain, /*scrub_interval=*/"1s");
  ASSERT_EQ(CodeAndMessage(client_->Put("unflushed", "value", kTimeout)), kOk);
  const int node = cluster_->Leader();
  std::string segment;  // The oldest one.
  for (const auto& entry : fs::directory_iterator(cluster_->data_dir(node) + "/log")) {
    if (entry.path().extension() == ".log" && (segment.empty() || entry.path() < segment))
      segment = entry.path();
  }
  const Damage damage(segment, 4100);
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(Synodctl({"doctor"}).output, "amage repaired on");
  })) << cluster_->LogOf(node);
  EXPECT_FALSE(fs::exists(segment));
  Stop(node);
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(node));
  EXPECT_THAT(cluster_->LogOf(node), Not(HasSubstr("log corrupt")));
  ExpectEqualHashes();
}

TEST_F(DamagedFilesTest, ReportsRepairAtStartup) {
  Start(1);
  Stop(1);
  const Damage damage(cluster_->data_dir(1) + "/log/identity", 40);
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(1));
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(Synodctl({"doctor"}).output, "amage repaired on");
  }));
}

TEST_F(DamagedFilesTest, DamagedCompactedValueDoesNotBlockSnapshot) {
  Start(3);
  pb::TxnResponse written;
  ASSERT_EQ(CodeAndMessage(client_->Put(Key(1), "new", kTimeout)), kOk);
  ASSERT_EQ(CodeAndMessage(PutIfIntact(Key(0), "later", &written)), kOk);
  ASSERT_EQ(CodeAndMessage(client_->Compact(written.header().revision(), kTimeout)), kOk);
  Stop(3);
  fs::remove_all(cluster_->data_dir(3) + "/state");
  for (const int node : {1, 2}) {
    DamageValue(node, Key(1));
    DamageValue(node, Key(10 + node));  // Either snapshot also contains a damaged live value.
  }
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(3));
  ExpectEqualHashes();
  EXPECT_THAT(cluster_->LogOf(3),
              AllOf(HasSubstr("snapshot installed"), Not(HasSubstr("failed to fetch a snapshot"))));
}

TEST_F(DamagedFilesTest, SnapshotRequestRevealsDamagedManifest) {
  Start(3);
  Stop(3);
  fs::remove_all(cluster_->data_dir(3) + "/state");
  for (const int node : {1, 2}) fs::resize_file(Files(node, "MANIFEST").at(0), 10);
  cluster_->StartNode(3);
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(cluster_->LogOf(1) + cluster_->LogOf(2), "synodctl snapshot save");
  }));
  cluster_->SaveBackup();
}

TEST_F(DamagedFilesTest, LeaderWithDamagedTableResignsAndRebuildsState) {
  Start(3, kPlain, /*scrub_interval=*/"5s");  // Reads miss the damage if its block is cached.
  const int node = cluster_->Leader();
  const std::string table = std::ranges::max(
      Files(node, ".sst"), {}, [](const std::string& path) { return fs::file_size(path); });
  const Damage damage(table, 0, fs::file_size(table) / 2);  // Too much for the parity.
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    for (int list = 0; list < cluster_->size(); ++list) ExpectList();
    EXPECT_EQ(CodeAndMessage(client_->Put("written", "value", kTimeout)), kOk);
    return HasFailure() || !cluster_->process(node).IsRunning();
  }));
  EXPECT_EQ(cluster_->process(node).WaitForExit(kTimeout), 1);
  EXPECT_THAT(cluster_->LogOf(node), HasSubstr("transferring leadership"));
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(node));
  ExpectEqualHashes();
}

TEST_F(DamagedFilesTest, LostValueCanBeOverwrittenOrDeleted) {
  Start(1);
  for (const int index : {1, 2, 3}) DamageValue(1, Key(index));
  const grpc::Status status = client_->Get(Key(1), Read::kLinearizable, kTimeout, nullptr);
  EXPECT_EQ(status.error_code(), grpc::StatusCode::DATA_LOSS);
  EXPECT_THAT(status.error_message(), HasSubstr(Key(1)));
  ExpectGet(Key(0));

  EXPECT_THAT(PutIfIntact(Key(1), "key/guarded", nullptr).error_message(), HasSubstr(Key(1)));
  EXPECT_EQ(CodeAndMessage(client_->Put(Key(1), ValueOf(Key(1)), kTimeout)), kOk);
  EXPECT_EQ(Synodctl({"del", Key(2)}).output, "1\n");
  EXPECT_NE(Synodctl({"del", Key(3), "--prev-kv"}).exit_code, 0);  // Deletes the key nevertheless.
  ExpectList(kKeyCount - 2);

  cluster_->KillNode(1);  // Both a recovery and the next start apply these commands again.
  const ProcessResult dry_run = Synodctl({"recover", cluster_->data_dir(1), "--dry-run"});
  EXPECT_EQ(dry_run.exit_code, 0) << dry_run.error;
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(1));
  ASSERT_TRUE(cluster_->AwaitServing(kTimeout));
  ExpectList(kKeyCount - 2);
  cluster_->SaveBackup();
}

TEST_F(DamagedFilesTest, ComparisonOfValueLostOnAllMembersDoesNotBlockWrites) {
  Start(3);
  for (const int node : cluster_->members()) DamageValue(node, Key(1));
  EXPECT_THAT(PutIfIntact(Key(1), "guarded", nullptr).error_message(), HasSubstr(Key(1)));
  pb::TxnRequest sorted;
  sorted.add_success()->mutable_request_put()->set_key("guarded");
  pb::RangeRequest& range = *sorted.add_success()->mutable_request_range();
  range.set_key(Key(0));
  range.set_range_end(Key(3));
  range.set_sort_target(pb::RangeRequest::VALUE);
  range.set_revision(CurrentRevision() + 1);
  EXPECT_THAT(client_->Txn(sorted, kTimeout, nullptr).error_message(), HasSubstr(Key(1)));
  EXPECT_EQ(CodeAndMessage(client_->Put(Key(1), ValueOf(Key(1)), kTimeout)), kOk);
  ExpectComparisonSucceeds(Key(1));
}

TEST_F(DamagedFilesTest, TruncatedFileCostsOnlyItsLastValue) {
  Start(1);
  ASSERT_EQ(CodeAndMessage(client_->Put("last", ValueOf("last"), kTimeout)), kOk);
  Stop(1);
  const auto [path, offset] = FindValue(1, "last").value();
  fs::resize_file(path, offset);
  const ProcessResult dry_run =
      Synodctl({"recover", cluster_->data_dir(1), "--dry-run", kSkipFlag});
  EXPECT_EQ(dry_run.exit_code, 0) << dry_run.error;
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(1));
  ASSERT_TRUE(cluster_->AwaitServing(kTimeout));
  ExpectList();
}

TEST_F(DamagedFilesTest, LostValueEndsWatchAndEjectsNoBackend) {
  Start(3);
  pb::TxnResponse written;
  ASSERT_EQ(CodeAndMessage(PutIfIntact(Key(0), "watched", &written)), kOk);
  ASSERT_TRUE(cluster_->AwaitEqualRevisions(kTimeout));
  for (const int node : cluster_->members()) Stop(node);
  for (const int node : cluster_->members()) DamageValue(node, "watched");
  for (const int node : cluster_->members()) cluster_->StartNode(node);
  ASSERT_TRUE(cluster_->AwaitAllReady(kTimeout));
  for (int i = 0; i < 20; ++i) {
    const grpc::Status status = client_->Watch("watched", written.header().revision(), kTimeout,
                                               [](const auto&) { return true; });
    ASSERT_EQ(status.error_code(), grpc::StatusCode::DATA_LOSS) << status.error_message();
  }
  EXPECT_THAT(cluster_->LogOf(0), Not(HasSubstr("state=ejected")));
}

TEST_F(DamagedFilesTest, EveryErrorNamesKeyOfLostValue) {
  Start(1);
  const std::string key = Key(kKeyCount - 1);  // A list has begun its response by then.
  DamageValue(1, key);
  EXPECT_THAT(client_->List("key/", Read::kLinearizable, kTimeout, nullptr).error_message(),
              HasSubstr(key));
  EXPECT_THAT(Synodctl({"endpoint", "hashkv"}).error, HasSubstr(key));
  EXPECT_THAT(Synodctl({"put", key, "new", "--prev-kv"}).error, HasSubstr(key));

  pb::TxnResponse written;
  ASSERT_EQ(CodeAndMessage(PutIfIntact(Key(0), "watched", &written)), kOk);
  Stop(1);  // Removes the event from memory.
  DamageValue(1, "watched");
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(1));
  ASSERT_TRUE(cluster_->AwaitServing(kTimeout));
  const grpc::Status status = client_->Watch("watched", written.header().revision(), kTimeout,
                                             [](const auto&) { return true; });
  EXPECT_THAT(status.error_message(), HasSubstr("watched"));
}

TEST_F(DamagedFilesTest, BackupAndRecoverySkipLostValuesOnlyOnRequest) {
  Start(1);
  const testing::TempDir dir;
  for (const int index : {1, 2000}) DamageValue(1, Key(index));
  const auto names_keys = AllOf(HasSubstr(Key(1)), HasSubstr(Key(2000)));
  const auto expect_flag_required = [&](std::vector<std::string> arguments) {
    SCOPED_TRACE(arguments.back());
    ProcessResult result = Synodctl(arguments);
    EXPECT_NE(result.exit_code, 0);
    EXPECT_THAT(result.error, AllOf(names_keys, HasSubstr(kSkipFlag)));
    arguments.emplace_back(kSkipFlag);
    result = Synodctl(arguments);
    EXPECT_EQ(result.exit_code, 0) << result.error;
    EXPECT_THAT(result.error, names_keys);
  };
  expect_flag_required({"snapshot", "save", dir / "saved"});
  Stop(1);
  const std::string source = cluster_->data_dir(1);
  expect_flag_required({"recover", source, "--dry-run"});
  expect_flag_required({"recover", source, "--snapshot", dir / "recovered"});
  expect_flag_required({"recover", source, "--data-dir", dir / "data"});
  for (const char* file : {"saved", "recovered"}) {
    EXPECT_THAT(Synodctl({"snapshot", "status", dir / file}).output,
                HasSubstr(absl::StrCat(", ", kKeyCount - 2, ", ")));
  }

  size_t log_offset = cluster_->LogOf(1).size();
  cluster_->StartNode(1, {"--force-new-cluster"});
  ASSERT_EQ(cluster_->process(1).WaitForExit(kTimeout), 1);
  EXPECT_THAT(cluster_->LogOf(1).substr(log_offset), AllOf(names_keys, HasSubstr(kSkipFlag)));
  log_offset = cluster_->LogOf(1).size();
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(1, {"--force-new-cluster", kSkipFlag}));
  EXPECT_THAT(cluster_->LogOf(1).substr(log_offset), names_keys);
  client_.emplace(cluster_->endpoint(1));  // The balancer does not follow a new cluster.
  ExpectList(kKeyCount - 2);
}

TEST_F(DamagedFilesTest, RecoveryContinuesAfterLoggedComparisonOfLostValue) {
  Start(1);
  ExpectComparisonSucceeds(Key(1));
  ASSERT_EQ(CodeAndMessage(client_->Put("later", ValueOf("later"), kTimeout)), kOk);
  cluster_->KillNode(1);  // Leaves both writes only in the log.
  DamageValue(1, Key(1));
  EXPECT_THAT(Synodctl({"recover", cluster_->data_dir(1), "--dry-run"}).error,
              AllOf(HasSubstr(Key(1)), HasSubstr(kSkipFlag)));
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(1, {"--force-new-cluster", kSkipFlag}));
  client_.emplace(cluster_->endpoint(1));
  ExpectGet("compared/" + Key(1));
  ExpectGet("later");
  ExpectList(kKeyCount - 1);
}

TEST_F(DamagedFilesTest, FailedBackupIsNodeFault) {
  Start(1);
  DamageValue(1, Key(1));
  pb::Maintenance::Stub stub(
      grpc::CreateChannel(cluster_->node_address(1), grpc::InsecureChannelCredentials()));
  grpc::ClientContext context;
  context.set_deadline(absl::ToChronoTime(absl::Now() + kTimeout));
  EXPECT_EQ(stub.Snapshot(&context, {})->Finish().error_code(), grpc::StatusCode::DATA_LOSS);
  EXPECT_THAT(
      context.GetServerTrailingMetadata(),
      ::testing::Contains(::testing::Pair(grpc::string_ref("synod-outcome"),
                                          grpc::string_ref("unknown;reason=internal;fault=node"))));
}

TEST_F(DamagedFilesTest, SurvivesReadErrorsOnAllMembersAtStartup) {
  Start(3);
  const std::vector<std::string> flags = {"--election-timeout=200", "--heartbeat-interval=20"};
  for (const int node : cluster_->members()) Stop(node);
  for (const int node : cluster_->members()) {
    cluster_->SetDiskFault(node, "fail read .sst");
    cluster_->StartNode(node, flags);
  }
  for (const int node : cluster_->members())
    ASSERT_EQ(cluster_->process(node).WaitForExit(kTimeout), 1);
  for (const int node : cluster_->members()) {
    cluster_->SetDiskFault(node, "");
    cluster_->StartNode(node);
  }
  ASSERT_TRUE(cluster_->AwaitAllReady(kTimeout));
  ExpectList();
}

TEST_F(DamagedFilesTest, RepairsSmallFilesAtStartup) {
  Start(3);
  Stop(3);
  fs::remove_all(cluster_->data_dir(3) + "/state");  // The rebuild creates the control file.
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(3));
  for (const char* name :
       {"state-control", "log/identity", "log/identity-copy", "log/cluster-uuid"}) {
    SCOPED_TRACE(name);
    Stop(3);
    const Damage damage(cluster_->data_dir(3) + "/" + name, /*offset=*/10);
    ASSERT_NO_FATAL_FAILURE(StartAndAwait(3));
    EXPECT_TRUE(damage.IsRepaired());
  }
  ExpectEqualHashes();
}

TEST_F(DamagedFilesTest, RebuildsStateWithOutdatedInitialCluster) {
  Start(1);
  for (const int node : {2, 3}) ASSERT_EQ(cluster_->AddVoter(kTimeout), node);
  Stop(1);
  fs::remove_all(cluster_->data_dir(1) + "/state");
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(1));
  ExpectEqualHashes();
}

TEST_F(DamagedFilesTest, HidesUnreadableValueFiles) {
  Start(3);
  const int node = Follower();
  std::vector<std::jthread> unrelated_watches;
  for (int i = 0; i < cluster_->size(); ++i) {
    unrelated_watches.emplace_back([&, revision = CurrentRevision()] {
      bool has_event = false;
      client_->Watch("last", revision + 1, kTimeout, [&](const auto& response) {
        has_event = !response.events().empty();
        return !has_event && !response.canceled();
      });
      EXPECT_TRUE(has_event);
    });
  }
  cluster_->SetDiskFault(node, "fail read values-");
  for (int i = 0; i < 30; ++i) ExpectGet(Key(i));
  ExpectComparisonSucceeds(Key(1));
  for (int i = 0; i < cluster_->size(); ++i) cluster_->SaveBackup();
  EXPECT_EQ(CodeAndMessage(client_->Put("last", "value", kTimeout)), kOk);
  ASSERT_EQ(cluster_->process(node).WaitForExit(kTimeout), 1);
  EXPECT_THAT(cluster_->LogOf(node), HasSubstr("Input/output error"));
  cluster_->SetDiskFault(node, "");
  ASSERT_NO_FATAL_FAILURE(StartAndAwait(node));
  ExpectEqualHashes();
}

TEST_F(DamagedFilesTest, CorruptedPeerTrafficIsNeverStored) {
  Start(3);
  const std::string value(20'000, '1');  // Most flipped bits are in a value.
  for (const int node : {1, 2, 3}) cluster_->peer_relay(node).SetCorruptionProbability(0.05);
  int puts = 0;
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    ++puts;  // A put may fail, because the members keep closing their connections.
    Client(cluster_->endpoint(puts % 3 + 1))
        .Put(absl::StrCat("balance/", puts), value, absl::Milliseconds(200));
    return puts >= 30 &&
           absl::StrContains(cluster_->LogOf(1) + cluster_->LogOf(2) + cluster_->LogOf(3),
                             "checksum mismatch in a peer message");
  }));
  for (const int node : {1, 2, 3}) cluster_->peer_relay(node).SetCorruptionProbability(0);
  ExpectMembersAgree(*cluster_);
  pb::RangeResponse response;
  ASSERT_EQ(CodeAndMessage(client_->List("balance/", Read::kLinearizable, kTimeout, &response)),
            kOk);
  for (const auto& kv : response.kvs()) EXPECT_TRUE(kv.value() == value) << kv.key();
}

void ExpectValidBackup(Client& client) {
  std::string backup;
  ASSERT_EQ(CodeAndMessage(client.Snapshot(kTimeout, &backup)), kOk);
  Sha256 hash;
  hash.Add(backup.substr(0, backup.size() - Sha256::kDigestBytes));
  EXPECT_TRUE(backup.ends_with(hash.Finish()));
}

// Lists the keys several times in one response, which exceeds all buffers, through a slow link.
void ExpectSlowList(const Endpoint& endpoint, int link_port) {
  testing::DelayProxy link(link_port,
                           std::stoi(endpoint.address.substr(endpoint.address.find(':') + 1)));
  link.SetBytesPerSecond(4 << 20);
  pb::TxnRequest request;
  while (request.success_size() < 8) {
    pb::RangeRequest& range = *request.add_success()->mutable_request_range();
    range.set_key("key/");
    range.set_range_end("key0");
  }
  pb::TxnResponse response;
  Client client(Endpoint(testing::Loopback(link_port), endpoint.credentials));
  ASSERT_EQ(CodeAndMessage(client.Txn(request, kTimeout, &response)), kOk);
  ASSERT_EQ(response.responses_size(), request.success_size());
  for (const auto& list : response.responses()) {
    ASSERT_EQ(list.response_range().kvs_size(), kKeyCount);
    for (const auto& kv : list.response_range().kvs()) ASSERT_EQ(kv.value(), ValueOf(kv.key()));
  }
}

// Tier: release
TEST_F(DamagedFilesTest, HidesRandomCorruptionsUnderLoad) {
  int corruptions = 4;
  const char* const text = std::getenv("SYNOD_E2E_CORRUPTIONS");
  ASSERT_TRUE(text == nullptr || absl::SimpleAtoi(text, &corruptions));
  Start(3, kTlsAndExpiringTokens, /*scrub_interval=*/"50ms");
  for (const int node : {1, 2, 3}) cluster_->peer_relay(node).SetDelay(absl::Milliseconds(2));
  ActionCounts counts;

  const int64_t start_revision = CurrentRevision();
  int events = 0;  // Every revision has exactly one event.
  bool is_done = false;
  const auto check_events = [&](const pb::WatchResponse& response) {
    for (const auto& event : response.events()) {
      EXPECT_EQ(event.kv().mod_revision(), start_revision + ++events);
      EXPECT_EQ(event.kv().value(), ValueOf(event.kv().key()));
      is_done = event.kv().key() == "compared/last";
    }
    return !is_done && !response.canceled();
  };
  std::jthread watcher([&] {
    const grpc::Status status =
        Client(cluster_->endpoint())
            .Watch("compared/", start_revision + 1, (corruptions + 10) * kTimeout, check_events);
    EXPECT_TRUE(is_done) << CodeAndMessage(status);
  });
  std::vector<std::jthread> load;
  const auto repeat = [&](const char* name, int pause_ms, const std::function<void(int)>& call) {
    load.emplace_back([=, count = &counts[name]](const std::stop_token& stop) {
      for (; !stop.stop_requested() && !HasFailure();
           absl::SleepFor(absl::Milliseconds(pause_ms))) {
        call(++*count * 7 % kKeyCount);
      }
    });
  };
  const int slow_port = testing::FreePorts(1).front();
  repeat("load: gets", 10, [&](int i) { ExpectGet(Key(i)); });
  repeat("load: transactions", 100, [&](int i) {
    ExpectComparisonSucceeds(Key(i));
    ExpectGet("compared/" + Key(i));
  });
  repeat("load: lists", 700, [&](int) { ExpectList(); });
  repeat("load: backups", 3000, [&](int) { ExpectValidBackup(*client_); });
  repeat("load: slow lists", 100, [&](int) { ExpectSlowList(cluster_->endpoint(), slow_port); });

  Random random(RandomNumber());
  for (int i = 0; i < corruptions && !HasFailure(); ++i) {
    DamageRandomFile(*cluster_, static_cast<int>(random.Between(1, 3)),
                     /*stop_signal=*/std::nullopt, random, counts);
  }
  load.clear();
  EXPECT_EQ(CodeAndMessage(client_->Put("compared/last", ValueOf("compared/last"), kTimeout)), kOk);
  watcher.join();
  EXPECT_EQ(events, counts["load: transactions"] + 1);
  PrintCounts(counts);
  if (!HasFailure()) ExpectEqualHashes();
}

}  // namespace
}  // namespace synod::e2e
