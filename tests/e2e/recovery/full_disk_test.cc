// Tests a full disk of a node that the quorum needs. Writes must be rejected before the node runs
// out of space, but other requests must still succeed. Writes must resume once space is freed and
// the alarm is disarmed. The node's disk is a small tmpfs in a private mount namespace, which
// requires root.
#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <list>
#include <random>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/incompressible.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

namespace fs = std::filesystem;
namespace pb = etcdserverpb;

// The node rejects writes when less than this much disk space is free. The reserve must be large
// enough for a log segment, a storage engine flush and a compaction.
constexpr uint64_t kReserveBytes = 256 * kMiB;
constexpr uint64_t kDiskBytes = 768 * kMiB;
constexpr uint64_t kWritableBytes = 64 * kMiB;  // Space left free in addition to the reserve.
constexpr char kSpaceExceeded[] = "etcdserver: mvcc: database space exceeded";

// Enters a private mount namespace, so that later mounts are visible only to this thread and the
// processes that it starts. Returns false if the user lacks the required privileges.
bool EnterMountNamespace() {
  return unshare(CLONE_NEWNS) == 0 &&
         mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0;
}

// Mounts a tmpfs of `bytes` bytes at `path`, preserving the directory's contents.
// Stop the nodes before destroying this object, because a node exits if its files disappear.
class SmallDisk {
 public:
  SmallDisk(const std::string& path, uint64_t bytes) : path_(path) {
    const std::string saved_path = path + ".before";
    fs::rename(path, saved_path);
    fs::create_directory(path);
    const std::string size = absl::StrCat("size=", bytes);
    SYNOD_CHECK(mount("small", path.c_str(), "tmpfs", 0, size.c_str()) == 0) << strerror(errno);
    fs::copy(saved_path, path, fs::copy_options::recursive);
    fs::remove_all(saved_path);
  }
  ~SmallDisk() { umount2(path_.c_str(), MNT_DETACH); }

  uint64_t free_bytes() const { return fs::space(path_).available; }

  // Fills the disk until only `bytes` are free.
  void FillLeavingFree(uint64_t bytes) {
    const int file = open(FillerFilePath().c_str(), O_CREAT | O_WRONLY | O_CLOEXEC, 0600);
    const auto size = static_cast<off_t>(free_bytes() - bytes);
    SYNOD_CHECK(file >= 0 && posix_fallocate(file, 0, size) == 0) << path_;
    close(file);
  }
  void RemoveFillerFile() { fs::remove(FillerFilePath()); }

 private:
  std::string FillerFilePath() const { return path_ + "/filler"; }

  const std::string path_;
};

// Writes 256 KiB values and records the keys of the acknowledged writes.
class RecordingWriter {
 public:
  explicit RecordingWriter(const Endpoint& endpoint) : client_(endpoint) {}

  grpc::Status PutNext() {
    const std::string key = absl::StrCat("key", next_key_index_++);
    const grpc::Status status = client_.Put(key, ValueOf(key), kTimeout);
    if (status.ok()) acknowledged_keys_.push_back(key);
    return status;
  }

  // Expects every acknowledged write to be readable.
  void ExpectAllReadable() {
    pb::RangeResponse response;
    for (const std::string& key : acknowledged_keys_) {
      const grpc::Status status = client_.Get(key, Read::kLinearizable, kTimeout, &response);
      ASSERT_TRUE(status.ok()) << status.error_message();
      ASSERT_EQ(response.kvs_size(), 1) << key;
      ASSERT_TRUE(response.kvs(0).value() == ValueOf(key)) << key;
    }
  }

  size_t count() const { return acknowledged_keys_.size(); }
  size_t bytes() const { return count() * kValueBytes; }

 private:
  // The values are random, so that compression does not shrink the database.
  static std::string ValueOf(const std::string& key) {
    static const std::string kRandomBytes = [] {
      std::mt19937_64 random(1);
      std::string bytes;
      while (bytes.size() < kValueBytes) AppendFixed(bytes, static_cast<uint64_t>(random()));
      return bytes;
    }();
    return key + kRandomBytes.substr(key.size());
  }

  static constexpr size_t kValueBytes = 256 << 10;

  Client client_;
  int next_key_index_ = 0;
  std::vector<std::string> acknowledged_keys_;
};

std::vector<std::string> MemberStatusErrors(const Endpoint& endpoint) {
  pb::StatusResponse status;
  const grpc::Status result = Client(endpoint).MemberStatus(kTimeout, &status);
  EXPECT_TRUE(result.ok()) << result.error_message();
  return {status.errors().begin(), status.errors().end()};
}

TEST(FullDiskTest, RejectsWritesButServesReadsAndLosesNoData) {
  if (!EnterMountNamespace()) GTEST_SKIP() << "mounting a tmpfs requires root";
  Cluster cluster({.nodes = 2,
                   .node_flags = {absl::StrCat("--disk-reserve-bytes=", kReserveBytes)},
                   .security = kExpiringTokens});
  const Endpoint small_disk_node = cluster.endpoint(1);
  cluster.KillNode(1);
  SmallDisk disk(cluster.data_dir(1), kDiskBytes);
  cluster.StartNode(1);
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  disk.FillLeavingFree(kReserveBytes + kWritableBytes);

  RecordingWriter writer(cluster.endpoint());
  grpc::Status put_status;
  while (put_status.ok() && writer.count() < 2000) put_status = writer.PutNext();
  ASSERT_EQ(CodeAndMessage(put_status), absl::StrCat("8 ", kSpaceExceeded)) << writer.count();
  EXPECT_GT(writer.count(), 10u);

  // The node stays up and can restart. Reads and deletes still succeed.
  pb::StatusResponse status;
  ASSERT_TRUE(Client(small_disk_node).MemberStatus(kTimeout, &status).ok()) << "the node is down";
  const uint64_t member_id = status.header().member_id();
  const std::vector<std::string> expected_errors = {
      absl::StrCat("memberID:", member_id, " alarm:NOSPACE ")};
  EXPECT_TRUE(testing::Await(
      kTimeout, [&] { return MemberStatusErrors(small_disk_node) == expected_errors; }));
  const testing::HttpGetResult health = testing::HttpGet(cluster.metrics_address(1), "/health");
  EXPECT_EQ(health.status, 503);
  EXPECT_EQ(health.body, R"({"health":"false","reason":"ALARM NOSPACE"})");
  EXPECT_EQ(testing::HttpGet(cluster.metrics_address(1), "/health?exclude=NOSPACE").status, 200);
  const auto get_from_balancer = [&](const char* path) {
    return testing::HttpGet(cluster.balancer_address(), path);
  };
  EXPECT_TRUE(
      testing::Await(kTimeout, [&] { return get_from_balancer("/health").body == health.body; }));
  EXPECT_EQ(get_from_balancer("/health?exclude=NOSPACE").status, 200);
  cluster.KillNode(1);
  cluster.StartNode(1);
  writer.ExpectAllReadable();
  pb::TxnRequest delete_request;
  delete_request.add_success()->mutable_request_delete_range()->set_key("nothing");
  pb::TxnResponse delete_response;
  EXPECT_EQ(
      CodeAndMessage(Client(cluster.endpoint()).Txn(delete_request, kTimeout, &delete_response)),
      "0 ");
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  EXPECT_TRUE(testing::Await(
      kTimeout, [&] { return MemberStatusErrors(small_disk_node) == expected_errors; }));
  EXPECT_EQ(CodeAndMessage(writer.PutNext()), absl::StrCat("8 ", kSpaceExceeded));

  // The operator frees space and disarms the alarm.
  disk.RemoveFillerFile();
  ASSERT_GT(disk.free_bytes(), kReserveBytes);
  pb::AlarmResponse disarm_response;
  ASSERT_EQ(CodeAndMessage(Client(cluster.endpoint())
                               .Alarm(pb::AlarmRequest::DEACTIVATE, member_id, pb::NOSPACE,
                                      kTimeout, &disarm_response)),
            "0 ");
  EXPECT_EQ(disarm_response.alarms_size(), 1);
  for (int i = 0; i < 10; ++i) ASSERT_EQ(CodeAndMessage(writer.PutNext()), "0 ");
  writer.ExpectAllReadable();
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  EXPECT_TRUE(
      testing::Await(kTimeout, [&] { return MemberStatusErrors(small_disk_node).empty(); }));
  cluster.StopNodes();
}

// Deletes all keys of RecordingWriter, compacts the history and defragments every member.
void ReclaimAllSpace(const Cluster& cluster) {
  Client client(cluster.endpoint());
  pb::TxnRequest delete_request;
  auto* delete_range = delete_request.add_success()->mutable_request_delete_range();
  delete_range->set_key("key");
  delete_range->set_range_end("kez");
  pb::TxnResponse delete_response;
  ASSERT_EQ(CodeAndMessage(client.Txn(delete_request, kTimeout, &delete_response)), "0 ");
  ASSERT_EQ(CodeAndMessage(client.Compact(delete_response.header().revision(), kTimeout)), "0 ");
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  for (int node = 1; node <= cluster.size(); ++node) {
    Client member(cluster.endpoint(node));
    // The records of deleted keys are removed in the background, so repeat the defragmentation.
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      pb::StatusResponse status;
      EXPECT_EQ(CodeAndMessage(member.Defragment(kTimeout)), "0 ");
      return member.MemberStatus(kTimeout, &status).ok() && status.dbsize() < 16 << 20;
    }));
  }
}

void DisarmAlarms(Client& client) {
  pb::AlarmResponse alarms;
  ASSERT_EQ(CodeAndMessage(client.Alarm(pb::AlarmRequest::GET, 0, pb::NONE, kTimeout, &alarms)),
            "0 ");
  EXPECT_GE(alarms.alarms_size(), 1);
  for (const pb::AlarmMember& alarm : alarms.alarms()) {
    pb::AlarmResponse disarm_response;
    ASSERT_EQ(CodeAndMessage(client.Alarm(pb::AlarmRequest::DEACTIVATE, alarm.memberid(),
                                          alarm.alarm(), kTimeout, &disarm_response)),
              "0 ");
  }
}

// Follows etcd's procedure for recovering from an exceeded quota. The disk itself is not full.
TEST(QuotaTest, DeleteCompactAndDefragmentReclaimSpace) {
  constexpr int64_t kQuotaBytes = 32 * kMiB;
  Cluster cluster({.node_flags = {absl::StrCat("--quota-backend-bytes=", kQuotaBytes)},
                   .security = kExpiringTokens});
  Client client(cluster.endpoint());
  RecordingWriter writer(cluster.endpoint());
  grpc::Status put_status;
  while (put_status.ok() && writer.count() < 1000) put_status = writer.PutNext();
  ASSERT_EQ(CodeAndMessage(put_status), absl::StrCat("8 ", kSpaceExceeded));
  EXPECT_GE(writer.bytes(), 0.8 * kQuotaBytes) << "each value must count once toward the quota";

  ASSERT_NO_FATAL_FAILURE(ReclaimAllSpace(cluster));
  ASSERT_NO_FATAL_FAILURE(DisarmAlarms(client));
  for (int i = 0; i < 10; ++i) ASSERT_EQ(CodeAndMessage(writer.PutNext()), "0 ");
}

TEST(QuotaTest, SmallQuotaHoldsDataRatherThanBuffers) {
  constexpr int64_t kQuotaBytes = 2 * kMiB;
  constexpr int64_t kValueBytes = 16 << 10;
  Cluster cluster({.node_flags = {absl::StrCat("--quota-backend-bytes=", kQuotaBytes)}});
  Client client(cluster.endpoint());
  for (int64_t bytes = 0; bytes < kQuotaBytes / 2; bytes += kValueBytes) {
    const std::string value = testing::IncompressibleText(kValueBytes);
    ASSERT_EQ(CodeAndMessage(client.Put(absl::StrCat("key", bytes), value, kTimeout)), "0 ");
  }
  pb::StatusResponse status;
  ASSERT_TRUE(client.MemberStatus(kTimeout, &status).ok());
  EXPECT_LT(status.dbsize(), 0.7 * kQuotaBytes);
}

// Uses default flags. The members are restored onto their volumes from a backup of one key.
TEST(SmallVolumeTest, DefaultsWorkOn512MiB) {
  if (!EnterMountNamespace()) GTEST_SKIP() << "mounting a tmpfs requires root";
  Cluster cluster({});
  Client client(cluster.endpoint());
  ASSERT_EQ(CodeAndMessage(client.Put("first", "1", kTimeout)), "0 ");
  const std::string backup = cluster.SaveBackup();
  cluster.StopNodes();
  std::list<SmallDisk> disks;
  for (const int node : cluster.members()) {
    fs::remove_all(cluster.data_dir(node));
    fs::create_directory(cluster.data_dir(node));
    disks.emplace_back(cluster.data_dir(node), 512 * kMiB);
  }
  cluster.RestoreFrom(backup);
  ASSERT_TRUE(cluster.AwaitServing(kTimeout) && cluster.AwaitEqualRevisions(kTimeout));

  // The log cannot hold these writes, so the stopped member needs a snapshot.
  cluster.KillNode(3);
  ASSERT_TRUE(cluster.AwaitServing(kTimeout));
  RecordingWriter writer(cluster.endpoint());
  while (writer.bytes() < 100 * kMiB) ASSERT_EQ(CodeAndMessage(writer.PutNext()), "0 ");
  cluster.StartNode(3);
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  EXPECT_TRUE(testing::Await(
      kTimeout, [&] { return absl::StrContains(cluster.LogOf(3), "snapshot installed"); }));
  EXPECT_GT(fs::file_size(cluster.SaveBackup()), writer.bytes());

  // Shorten the way to the default reserve of 128 MiB. The filler files stay in place.
  for (SmallDisk& disk : disks) disk.FillLeavingFree(160 * kMiB);
  grpc::Status put_status;
  while (put_status.ok() && writer.bytes() < 512 * kMiB) put_status = writer.PutNext();
  ASSERT_EQ(CodeAndMessage(put_status), absl::StrCat("8 ", kSpaceExceeded));
  EXPECT_GT(writer.bytes(), 110 * kMiB);

  ASSERT_NO_FATAL_FAILURE(ReclaimAllSpace(cluster));
  ASSERT_NO_FATAL_FAILURE(DisarmAlarms(client));
  for (int i = 0; i < 10; ++i) ASSERT_EQ(CodeAndMessage(writer.PutNext()), "0 ");
  for (const int node : cluster.members()) EXPECT_TRUE(cluster.process(node).IsRunning());
  cluster.StopNodes();
}

TEST(SmallVolumeTest, BacksUpOneKeyOn1GiB) {
  if (!EnterMountNamespace()) GTEST_SKIP() << "mounting a tmpfs requires root";
  Cluster cluster({.nodes = 1});
  cluster.StopNodes();
  const SmallDisk disk(cluster.data_dir(1), 1024 * kMiB);
  cluster.StartNode(1);
  ASSERT_TRUE(cluster.AwaitServing(kTimeout));
  ASSERT_EQ(CodeAndMessage(Client(cluster.endpoint()).Put("a", "1", kTimeout)), "0 ");
  EXPECT_TRUE(fs::exists(cluster.SaveBackup()));
  cluster.StopNodes();
}

}  // namespace
}  // namespace synod::e2e
