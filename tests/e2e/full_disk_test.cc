// Tests a node whose disk fills up. Writes must be rejected before the node runs out of space,
// while other requests still succeed. Writes must resume once space is freed and the alarm is
// disarmed. The small disk is a tmpfs in a private mount namespace, which requires root.
#include <fcntl.h>
#include <sched.h>
#include <sys/mount.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

namespace fs = std::filesystem;
namespace pb = etcdserverpb;

constexpr uint64_t kMiB = 1 << 20;
// The reserve must hold a log segment, an engine flush and a compaction.
constexpr uint64_t kReserveBytes = 256 * kMiB;
constexpr uint64_t kDiskBytes = 768 * kMiB;
constexpr uint64_t kWritableBytes = 64 * kMiB;
constexpr absl::Duration kTimeout = absl::Seconds(20);
constexpr char kSpaceExceeded[] = "etcdserver: mvcc: database space exceeded";

// Returns false if the user is not permitted to mount. Subsequent mounts are visible only to this
// thread and the processes that it starts.
bool EnterMountNamespace() {
  return unshare(CLONE_NEWNS) == 0 &&
         mount(nullptr, "/", nullptr, MS_REC | MS_PRIVATE, nullptr) == 0;
}

// Mounts a tmpfs of kDiskBytes at `path`, preserving the directory's contents.
class SmallDisk {
 public:
  explicit SmallDisk(const std::string& path) : path_(path) {
    const std::string before = path + ".before";
    fs::rename(path, before);
    fs::create_directory(path);
    const std::string size = absl::StrCat("size=", kDiskBytes);
    SYNOD_CHECK(mount("small", path.c_str(), "tmpfs", 0, size.c_str()) == 0) << strerror(errno);
    fs::copy(before, path, fs::copy_options::recursive);
    fs::remove_all(before);
  }
  ~SmallDisk() { umount2(path_.c_str(), MNT_DETACH); }

  uint64_t free_bytes() const { return fs::space(path_).available; }

  // Fills the disk until only `bytes` are free.
  void LeaveFree(uint64_t bytes) {
    const int file = open(ballast().c_str(), O_CREAT | O_WRONLY | O_CLOEXEC, 0600);
    const auto size = static_cast<off_t>(free_bytes() - bytes);
    SYNOD_CHECK(file >= 0 && posix_fallocate(file, 0, size) == 0) << path_;
    close(file);
  }
  void RemoveBallast() { fs::remove(ballast()); }

 private:
  std::string ballast() const { return path_ + "/ballast"; }

  const std::string path_;
};

// Writes 256 KiB values and records the keys of the acknowledged writes.
class RecordingWriter {
 public:
  explicit RecordingWriter(const std::string& address) : client_(address) {}

  grpc::Status PutNext() {
    const std::string key = absl::StrCat("key", next_++);
    const grpc::Status status = client_.Put(key, ValueOf(key), kTimeout);
    if (status.ok()) acknowledged_.push_back(key);
    return status;
  }

  // Expects every acknowledged write to be readable.
  void ExpectAllReadable() {
    pb::RangeResponse all;
    for (const std::string& key : acknowledged_) {
      const grpc::Status status = client_.Get(key, Read::kLinearizable, kTimeout, &all);
      ASSERT_TRUE(status.ok()) << status.error_message();
      ASSERT_EQ(all.kvs_size(), 1) << key;
      ASSERT_TRUE(all.kvs(0).value() == ValueOf(key)) << key;
    }
  }

  size_t count() const { return acknowledged_.size(); }
  size_t bytes() const { return count() * ValueOf("k").size(); }

 private:
  static std::string ValueOf(const std::string& key) {
    std::string value;
    while (value.size() < 256 << 10) value += key;
    return value;
  }

  Client client_;
  int next_ = 0;
  std::vector<std::string> acknowledged_;
};

std::string StatusText(const grpc::Status& status) {
  return absl::StrCat(status.error_code(), " ", status.error_message());
}

std::vector<std::string> Errors(const std::string& address) {
  pb::StatusResponse status;
  const grpc::Status result = Client(address).MemberStatus(kTimeout, &status);
  EXPECT_TRUE(result.ok()) << result.error_message();
  return {status.errors().begin(), status.errors().end()};
}

TEST(FullDiskTest, RejectsWritesServesReadsAndLosesNoData) {
  if (!EnterMountNamespace()) GTEST_SKIP() << "mounting a tmpfs requires root";
  Cluster cluster({.node_flags = {absl::StrCat("--disk-reserve-bytes=", kReserveBytes)}});
  const std::string small = cluster.node_address(1);
  cluster.KillNode(1);
  SmallDisk disk(cluster.data_dir(1));
  cluster.StartNode(1);
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  disk.LeaveFree(kReserveBytes + kWritableBytes);

  RecordingWriter writes(cluster.balancer_address());
  grpc::Status rejected;
  while (rejected.ok() && writes.count() < 2000) rejected = writes.PutNext();
  ASSERT_EQ(StatusText(rejected), absl::StrCat("8 ", kSpaceExceeded)) << writes.count();
  EXPECT_GT(writes.count(), 10u);

  // The node stays up and can restart. Reads and deletes still succeed.
  pb::StatusResponse status;
  ASSERT_TRUE(Client(small).MemberStatus(kTimeout, &status).ok()) << "the node is down";
  const uint64_t member = status.header().member_id();
  const std::vector<std::string> alarm = {absl::StrCat("memberID:", member, " alarm:NOSPACE ")};
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return Errors(small) == alarm; }));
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
  writes.ExpectAllReadable();
  pb::TxnRequest erase;
  erase.add_success()->mutable_request_delete_range()->set_key("nothing");
  pb::TxnResponse erased;
  EXPECT_EQ(StatusText(Client(cluster.balancer_address()).Txn(erase, kTimeout, &erased)), "0 ");
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return Errors(small) == alarm; }));
  EXPECT_EQ(StatusText(writes.PutNext()), absl::StrCat("8 ", kSpaceExceeded));

  // The operator frees space and disarms the alarm.
  disk.RemoveBallast();
  ASSERT_GT(disk.free_bytes(), kReserveBytes);
  pb::AlarmResponse disarmed;
  ASSERT_EQ(StatusText(
                Client(cluster.balancer_address())
                    .Alarm(pb::AlarmRequest::DEACTIVATE, member, pb::NOSPACE, kTimeout, &disarmed)),
            "0 ");
  EXPECT_EQ(disarmed.alarms_size(), 1);
  for (int i = 0; i < 10; ++i) ASSERT_EQ(StatusText(writes.PutNext()), "0 ");
  writes.ExpectAllReadable();
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return Errors(small).empty(); }));
}

// Follows etcd's procedure for recovering from an exceeded quota. The disk itself is not full.
TEST(QuotaTest, DeleteCompactAndDefragmentReclaimSpace) {
  constexpr int64_t kQuotaBytes = 32 * kMiB;
  Cluster cluster({.node_flags = {absl::StrCat("--quota-backend-bytes=", kQuotaBytes)}});
  Client client(cluster.balancer_address());
  RecordingWriter writes(cluster.balancer_address());
  grpc::Status rejected;
  while (rejected.ok() && writes.count() < 1000) rejected = writes.PutNext();
  ASSERT_EQ(StatusText(rejected), absl::StrCat("8 ", kSpaceExceeded));
  EXPECT_GE(writes.bytes(), 0.8 * kQuotaBytes) << "each value must count once toward the quota";

  pb::TxnRequest erase;
  auto* all = erase.add_success()->mutable_request_delete_range();
  all->set_key("key");
  all->set_range_end("kez");
  pb::TxnResponse erased;
  ASSERT_EQ(StatusText(client.Txn(erase, kTimeout, &erased)), "0 ");
  ASSERT_EQ(StatusText(client.Compact(erased.header().revision(), kTimeout)), "0 ");
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  for (int node = 1; node <= cluster.size(); ++node) {
    Client member(cluster.node_address(node));
    ASSERT_EQ(StatusText(member.Defragment(kTimeout)), "0 ");
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      pb::StatusResponse status;
      return member.MemberStatus(kTimeout, &status).ok() && status.dbsize() < kQuotaBytes / 2;
    }));
  }

  pb::AlarmResponse alarms;
  ASSERT_EQ(StatusText(client.Alarm(pb::AlarmRequest::GET, 0, pb::NONE, kTimeout, &alarms)), "0 ");
  EXPECT_GE(alarms.alarms_size(), 1);
  for (const pb::AlarmMember& alarm : alarms.alarms()) {
    pb::AlarmResponse disarmed;
    ASSERT_EQ(StatusText(client.Alarm(pb::AlarmRequest::DEACTIVATE, alarm.memberid(), alarm.alarm(),
                                      kTimeout, &disarmed)),
              "0 ");
  }
  for (int i = 0; i < 10; ++i) ASSERT_EQ(StatusText(writes.PutNext()), "0 ");
}

}  // namespace
}  // namespace synod::e2e
