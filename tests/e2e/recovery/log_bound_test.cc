// Tests the disk usage of the Paxos log under sustained writes. Also tests the recovery of a member
// that was down while the others truncated their logs. SYNOD_E2E_LOG_ROUNDS sets the amount of data
// to write, as a multiple of the log size limit (default 3).
#include <stdlib.h>
#include <sys/stat.h>

#include <atomic>
#include <filesystem>
#include <iostream>
#include <map>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/check.h"
#include "common/base/random.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/write_load.h"
#include "tests/support/await.h"
#include "tests/support/speed_target.h"

namespace synod::e2e {
namespace {

namespace fs = std::filesystem;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

constexpr uint64_t kMaxLogBytes = 128 * kMiB;  // The minimum that a node accepts.
// The log may exceed --max-log-bytes by this amount (see docs/operating/machines.md).
constexpr uint64_t kSlackBytes = 288 * kMiB;
constexpr size_t kValueBytes = 256 << 10;
constexpr int kLogWriters = 4;
constexpr size_t kWritesBetweenFaults = 200;
// Longest acceptable pause in writes when no election is needed.
constexpr absl::Duration kMaxPause = absl::Seconds(1);
// Longest acceptable pause in writes after a crash. A member that is catching up does not vote on
// new entries. So if one of the other two members crashes, there is no quorum. Writes resume once
// the crashed member has restarted and a leader is elected.
constexpr absl::Duration kMaxFailoverPause = absl::Seconds(5);

uint64_t LogFillRounds() {
  const char* text = getenv("SYNOD_E2E_LOG_ROUNDS");
  uint64_t rounds = 3;
  SYNOD_CHECK(text == nullptr || absl::SimpleAtoi(text, &rounds));
  return rounds;
}

ClusterOptions SmallLogOptions(Security security) {
  return {.node_flags = {absl::StrCat("--max-log-bytes=", kMaxLogBytes)}, .security = security};
}

// Returns the total size of the files in `dir`. Files are identified by inode, so that a file that
// is renamed during the scan is counted only once.
uint64_t DirectorySizeBytes(const std::string& dir) {
  std::map<ino_t, uint64_t> bytes;
  std::error_code error;
  for (const auto& entry : fs::directory_iterator(dir, error)) {
    struct stat info{};
    if (stat(entry.path().c_str(), &info) == 0) bytes[info.st_ino] = info.st_size;
  }
  uint64_t sum = 0;
  for (const auto& [_, size] : bytes) sum += size;
  return sum;
}

// Samples the log size of every node on a background thread.
class LogSizeMonitor {
 public:
  explicit LogSizeMonitor(const Cluster& cluster)
      : peaks_(cluster.size()), thread_([this, &cluster] {
          while (!stop_) {
            for (int node = 1; node <= cluster.size(); ++node) {
              uint64_t& peak = peaks_[node - 1];
              peak = std::max(peak, DirectorySizeBytes(cluster.data_dir(node) + "/log"));
            }
            ++samples_;
            absl::SleepFor(absl::Milliseconds(5));
          }
        }) {}

  // Stops sampling and returns the peak log size of each node, in bytes.
  const std::vector<uint64_t>& StopAndGetPeaks() {
    stop_ = true;
    if (thread_.joinable()) thread_.join();
    std::cout << "peak log sizes (MiB, " << samples_ << " samples):";
    for (const uint64_t bytes : peaks_) std::cout << " " << bytes / kMiB;
    std::cout << std::endl;
    return peaks_;
  }
  ~LogSizeMonitor() {
    stop_ = true;
    if (thread_.joinable()) thread_.join();
  }

 private:
  std::vector<uint64_t> peaks_;
  int samples_ = 0;
  std::atomic<bool> stop_{false};
  std::thread thread_;
};

// Overwrites a few keys with large values until a total of `bytes` bytes has been written.
void WriteBytes(const Endpoint& endpoint, uint64_t bytes) {
  std::vector<std::thread> threads;
  for (int writer = 0; writer < kLogWriters; ++writer) {
    threads.emplace_back([&endpoint, bytes, writer] {
      Client client(endpoint);
      Random random(writer);
      std::string value;
      while (value.size() < kValueBytes) value.push_back(static_cast<char>(random.Next()));
      for (uint64_t written = 0; written < bytes / kLogWriters; written += kValueBytes) {
        value[written / kValueBytes % kValueBytes] ^= 1;
        const grpc::Status status = client.Put(absl::StrCat("bulk/", writer), value, kTimeout);
        ASSERT_TRUE(status.ok()) << status.error_message();
      }
    });
  }
  for (std::thread& thread : threads) thread.join();
}

void PrintMaxPause(const char* phase, absl::Duration pause) {
  std::cout << "longest write pause " << phase << ": "
            << absl::FormatDuration(absl::Trunc(pause, absl::Milliseconds(1))) << std::endl;
}

TEST(LogBoundTest, LogSizeStaysBoundedUnderSustainedWrites) {
  Cluster cluster(SmallLogOptions(kPlain));
  WriteLoad load(cluster.endpoint(), kLogWriters);
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesBetweenFaults, kTimeout));
  const absl::Time begin = absl::Now();
  LogSizeMonitor monitor(cluster);
  WriteBytes(cluster.endpoint(), LogFillRounds() * kMaxLogBytes);
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesBetweenFaults, kTimeout));
  for (const uint64_t bytes : monitor.StopAndGetPeaks())
    EXPECT_LE(bytes, kMaxLogBytes + kSlackBytes);
  load.Stop();
  PrintMaxPause("under load", load.LongestPause(begin));
  EXPECT_THAT(load.Verify(cluster.endpoint()), IsEmpty());
  EXPECT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
}

// --- Snapshot catch-up ---------------------------------------------------------------------------

constexpr char kFetchingSnapshotMessage[] = "fetching a snapshot";
constexpr char kSnapshotInstalledMessage[] = "snapshot installed";

// Waits until `node` has received `bytes` of a snapshot. The node downloads it into its next state
// directory, state-2. Returns false on timeout or if the snapshot has already been installed.
bool AwaitPartialSnapshot(const Cluster& cluster, int node, uint64_t bytes) {
  return testing::Await(
             kTimeout,
             [&] { return DirectorySizeBytes(cluster.data_dir(node) + "/state-2") >= bytes; }) &&
         !absl::StrContains(cluster.LogOf(node), kSnapshotInstalledMessage);
}

// Returns the sender of the latest snapshot that `node` started to fetch, or 0 if there is none.
// The sender is read from the node's log messages.
int SnapshotSenderOf(const Cluster& cluster, int node) {
  const std::string log = cluster.LogOf(node);
  const size_t begin = log.rfind(kFetchingSnapshotMessage);
  if (begin == std::string::npos) return 0;
  const std::string line = log.substr(begin, log.find('\n', begin) - begin);
  for (int sender = 1; sender <= cluster.size(); ++sender) {
    if (absl::StrContains(line, absl::StrCat("from=n", sender, " "))) return sender;
  }
  return 0;
}

// Returns the serialized key-value pairs in the local store of `node`, including their revisions.
std::string StoreContentsOf(const Cluster& cluster, int node) {
  Client client(cluster.endpoint(node));
  std::string contents;
  for (const char* prefix : {"bulk/", "counter/", "written/"}) {
    etcdserverpb::RangeResponse response;
    const grpc::Status status = client.List(prefix, Read::kSerializable, kTimeout, &response);
    EXPECT_TRUE(status.ok()) << status.error_message();
    EXPECT_GT(response.kvs_size(), 0) << prefix;
    response.clear_header();
    contents += response.SerializeAsString();
  }
  return contents;
}

class SnapshotTest : public ::testing::TestWithParam<Security> {};

INSTANTIATE_TEST_SUITE_P(With, SnapshotTest, ::testing::Values(kPlain, kTlsAndExpiringTokens),
                         ::testing::PrintToStringParamName());

// Tier: release
TEST_P(SnapshotTest, LaggingMemberCatchesUpWithoutBlockingWrites) {
  Cluster cluster(SmallLogOptions(GetParam()));
  WriteLoad load(cluster.endpoint(), kLogWriters);
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesBetweenFaults, kTimeout));
  const int lagging_node = cluster.Leader() % cluster.size() + 1;
  cluster.KillNode(lagging_node);
  const absl::Time begin = absl::Now();
  LogSizeMonitor monitor(cluster);
  WriteBytes(cluster.endpoint(), LogFillRounds() * kMaxLogBytes);
  for (const uint64_t bytes : monitor.StopAndGetPeaks())
    EXPECT_LE(bytes, kMaxLogBytes + kSlackBytes);

  // Repeatedly restart the member and kill it during the snapshot transfer.
  constexpr int kCrashes = 3;
  for (int crash = 1; crash <= kCrashes; ++crash) {
    cluster.StartNode(lagging_node);
    ASSERT_TRUE(AwaitPartialSnapshot(cluster, lagging_node,
                                     crash * LogFillRounds() * kMaxLogBytes / (kCrashes + 3)));
    cluster.KillNode(lagging_node);
  }
  cluster.StartNode(lagging_node);
  ASSERT_TRUE(AwaitPartialSnapshot(
      cluster, lagging_node, (kCrashes + 1) * LogFillRounds() * kMaxLogBytes / (kCrashes + 3)));
  // Kill the node that is sending the snapshot, to force the lagging member to switch to another
  // sender.
  const int sender = SnapshotSenderOf(cluster, lagging_node);
  ASSERT_NE(sender, 0) << cluster.LogOf(lagging_node);
  const absl::Time kill_time = absl::Now();
  cluster.KillNode(sender);
  cluster.StartNode(sender);
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesBetweenFaults, kTimeout));
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(cluster.LogOf(lagging_node), kSnapshotInstalledMessage);
  }));
  ASSERT_TRUE(load.AwaitMoreWrites(kWritesBetweenFaults, kTimeout));
  load.Stop();

  const absl::Duration pause_before_kill = load.LongestPause(begin, kill_time);
  testing::ReportSpeed("longest pause while a member was down or fetching a snapshot",
                       pause_before_kill, kMaxPause);
  const absl::Duration pause_after_kill = load.LongestPause(kill_time);
  testing::ReportSpeed("longest pause after the snapshot sender was killed and restarted",
                       pause_after_kill, kMaxFailoverPause);
  EXPECT_THAT(load.Verify(cluster.endpoint()), IsEmpty());
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  const std::string contents = StoreContentsOf(cluster, 1);
  for (int node = 2; node <= cluster.size(); ++node) {
    EXPECT_TRUE(StoreContentsOf(cluster, node) == contents) << "node " << node;
  }
}

}  // namespace
}  // namespace synod::e2e
