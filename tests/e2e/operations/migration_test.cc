// Tests synod-node and `synodctl migrate` on the data directory of a real etcd member.
#include <csignal>
#include <filesystem>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "common/base/escaping.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/etcd.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

namespace fs = std::filesystem;
using ::testing::AllOf;
using ::testing::ContainsRegex;
using ::testing::HasSubstr;
using ::testing::Not;

constexpr absl::Duration kMigrationTimeout = absl::Seconds(60);

// Returns the size and modification time of everything in `dir`.
std::map<std::string, std::string> ListTree(const std::string& dir) {
  std::map<std::string, std::string> entries;
  for (const fs::directory_entry& entry : fs::recursive_directory_iterator(dir)) {
    entries[entry.path()] = absl::StrCat(entry.is_regular_file() ? entry.file_size() : 0, " ",
                                         entry.last_write_time().time_since_epoch().count());
  }
  return entries;
}

class MigrationTest : public ::testing::Test {
 protected:
  void SetUp() override {
    if (DebianEtcd().etcd.empty()) GTEST_SKIP() << "etcd is not installed";
  }

  // Returns a command with the flags that etcd and synod-node share.
  testing::Command ServerCommand(const std::string& program, const std::string& dir,
                                 const std::vector<std::string>& flags = {}) const {
    const std::string peer_url = "http://" + testing::Loopback(ports_[1]);
    testing::Command command{
        .argv = {program, "--name=m1", "--data-dir=" + dir, "--listen-peer-urls=" + peer_url,
                 "--initial-advertise-peer-urls=" + peer_url, "--initial-cluster=m1=" + peer_url,
                 "--initial-cluster-token=a token", "--listen-client-urls=http://" + address_,
                 "--advertise-client-urls=http://" + address_}};
    command.argv.insert(command.argv.end(), flags.begin(), flags.end());
    return command;
  }

  void StartServer(const testing::Command& command, const Credentials& credentials = {}) {
    server_.emplace(command, directory_ / "log");
    ASSERT_TRUE(testing::Await(kMigrationTimeout, [&] {
      etcdserverpb::RangeResponse response;
      client_.emplace(Endpoint(address_, credentials));
      return client_->Get("a", Read::kLinearizable, absl::Seconds(5), &response).ok();
    })) << testing::ReadFile(directory_ / "log");
  }
  void StartEtcd(const std::vector<std::string>& flags = {}) {
    StartServer(ServerCommand(DebianEtcd().etcd, etcd_dir_, flags));
  }
  void StartMigratedNode(const Credentials& credentials = {}) {
    StartServer(ServerCommand(Program("synod-node"), new_dir_), credentials);
  }
  void StopServer() {
    server_->Signal(SIGTERM);
    ASSERT_TRUE(server_->WaitForExit(kMigrationTimeout).has_value());
  }

  void Put(const std::string& key, const std::string& value) {
    ASSERT_TRUE(client_->Put(key, value, kMigrationTimeout).ok());
  }
  std::string Get(const std::string& key) {
    etcdserverpb::RangeResponse response;
    EXPECT_TRUE(client_->Get(key, Read::kLinearizable, kMigrationTimeout, &response).ok());
    return response.kvs().empty() ? "" : response.kvs(0).value();
  }
  void Etcdctl(std::vector<std::string> arguments) const {
    arguments.insert(arguments.begin(), {DebianEtcd().etcdctl, "--endpoints=" + address_});
    const auto result = testing::RunToCompletion({.argv = arguments}, kMigrationTimeout);
    ASSERT_EQ(result.exit_code, 0) << result.error;
  }

  // Expects the node to fail without changing etcd's directory, and returns its error output.
  std::string NodeError(const std::vector<std::string>& flags = {}) const {
    const auto files = ListTree(etcd_dir_);
    const auto result = testing::RunToCompletion(
        ServerCommand(Program("synod-node"), etcd_dir_, flags), kMigrationTimeout);
    EXPECT_EQ(result.exit_code, 1) << result.error;
    EXPECT_EQ(ListTree(etcd_dir_), files);
    return result.error;
  }

  // Returns the last line of the node's error output.
  std::string PrintedCommand(const std::vector<std::string>& flags = {}) const {
    std::string error = NodeError(flags);
    if (!error.empty()) error.pop_back();
    return error.substr(error.rfind('\n') + 1);
  }

  testing::ProcessResult Shell(const std::string& line) const {
    const std::string script =
        absl::StrCat("PATH=", Program(""), ":$PATH; cd ", directory_.path(), "; ", line);
    return testing::RunToCompletion({.argv = {"sh", "-c", script}}, kMigrationTimeout);
  }
  void ExpectSuccess(const std::string& line) const {
    const testing::ProcessResult result = Shell(line);
    EXPECT_EQ(result.exit_code, 0) << line << "\n" << result.output << result.error;
  }
  // Expects the command to fail without writing anything, and returns all of its output.
  std::string Rejection(const std::string& line) const {
    const testing::ProcessResult result = Shell(line);
    EXPECT_NE(result.exit_code, 0) << line;
    EXPECT_FALSE(fs::exists(new_dir_));
    return result.output + result.error;
  }

  const testing::TempDir directory_;
  const std::string etcd_dir_ = directory_ / "etcd's data";  // Must be quoted for the shell.
  const std::string new_dir_ = etcd_dir_ + "/synod";
  const std::vector<int> ports_ = testing::FreePorts(2);
  const std::string address_ = testing::Loopback(ports_[0]);
  std::optional<testing::Process> server_;
  std::optional<Client> client_;
};

// Tier: default
TEST_F(MigrationTest, NodeRejectsEtcdDirectoryAndPrintedCommandMigratesIt) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd());
  Etcdctl({"user", "add", "root:secret"});
  Etcdctl({"user", "grant-role", "root", "root"});
  Etcdctl({"auth", "enable"});
  Etcdctl({"--user=root:secret", "put", "a", "1"});
  StopServer();
  const auto etcd_files = ListTree(etcd_dir_ + "/member");
  ExpectSuccess(PrintedCommand() + " --dry-run");
  EXPECT_FALSE(fs::exists(new_dir_));
  EXPECT_THAT(Rejection("synodctl migrate etcd*data --dry-run --data-dir=."),
              HasSubstr("is not empty"));
  ExpectSuccess(PrintedCommand());
  EXPECT_EQ(ListTree(etcd_dir_ + "/member"), etcd_files);
  EXPECT_THAT(NodeError(),
              HasSubstr("already been migrated, so set --data-dir=" + QuoteForShell(new_dir_)));

  ASSERT_NO_FATAL_FAILURE(StartMigratedNode({.user = "root", .password = "secret"}));
  EXPECT_EQ(Get("a"), "1");
  EXPECT_FALSE(Client(address_).Put("a", "2", kMigrationTimeout).ok());
}

TEST_F(MigrationTest, RejectsWritesThatAreOnlyInWalAndMigratesSnapshotInstead) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd({"--backend-batch-interval=1h"}));
  Put("a", "only in the WAL");
  server_->Kill();
  const std::string command = PrintedCommand();
  EXPECT_THAT(Rejection(command), AllOf(HasSubstr("has 1 write"), HasSubstr("snapshot save")));

  ASSERT_NO_FATAL_FAILURE(StartEtcd());
  EXPECT_THAT(Rejection(command), HasSubstr("etcd is still running"));
  Etcdctl({"snapshot", "save", directory_ / "etcd.db"});
  StopServer();
  ExpectSuccess("synodctl migrate etcd.db" + command.substr(command.find(" '--data-dir")));
  ASSERT_NO_FATAL_FAILURE(StartMigratedNode());
  EXPECT_EQ(Get("a"), "only in the WAL");
}

TEST_F(MigrationTest, HandlesSeparateWalAndFilesOfEarlierSynodRelease) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd({"--wal-dir=" + directory_ / "wal"}));
  Put("a", "1");
  StopServer();
  // An earlier release created an empty store next to etcd's files.
  ASSERT_NO_FATAL_FAILURE(StartServer(ServerCommand(Program("synod-node"), directory_ / "empty")));
  StopServer();
  for (const char* name : {"/log", "/state"})
    fs::rename(directory_ / "empty" + name, etcd_dir_ + name);
  EXPECT_THAT(NodeError(), HasSubstr("also holds a Synod store"));

  EXPECT_THAT(Rejection(PrintedCommand()), HasSubstr("set --wal-dir"));
  fs::create_directory(directory_ / "torn");
  testing::WriteFile(directory_ / "torn/0.wal", std::string("\x40\0\0\0\0\0\0\0\x08", 9));
  EXPECT_THAT(Rejection(PrintedCommand() + " --wal-dir=torn"), HasSubstr("torn or corrupt"));
  ExpectSuccess(PrintedCommand({"--wal-dir=" + directory_ / "wal"}));
  ASSERT_NO_FATAL_FAILURE(StartMigratedNode());
  EXPECT_EQ(Get("a"), "1");
}

TEST_F(MigrationTest, ReportsAllDataThatExceedsLimitsBeforeWriting) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd({"--max-request-bytes=8000000"}));
  const std::string long_key = "long" + std::string(9000, 'k');
  Put(long_key, "1");
  Put(long_key + "2", "2");
  Put("shrunk", std::string(2'000'000, 'v'));
  Put("shrunk", "3");
  Put("large", std::string(2'000'000, 'v'));
  StopServer();
  const std::string command = PrintedCommand({"--quota-backend-bytes=1000000"});
  EXPECT_THAT(Rejection(command),
              AllOf(HasSubstr("the key has 9004 bytes"), HasSubstr("the key has 9005 bytes"),
                    HasSubstr("key \"large\": key and value have 2000005 bytes"),
                    HasSubstr("--quota-backend-bytes is 1000000"), Not(HasSubstr("shrunk"))));
  ExpectSuccess(command + " --ignore-limits");
  ASSERT_NO_FATAL_FAILURE(StartMigratedNode());
  EXPECT_EQ(Get(long_key), "1");
  EXPECT_EQ(Get("large").size(), 2'000'000u);
}

TEST_F(MigrationTest, AllImportsShareConfigurationAndLimits) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd());
  Put("a", std::string(2000, 'v'));
  Put(std::string(9000, 'k'), "1");
  Etcdctl({"snapshot", "save", directory_ / "etcd.db"});
  StopServer();
  fs::remove_all(etcd_dir_ + "/member");  // `restore` refuses a directory inside that of etcd.
  testing::WriteFile(
      directory_ / "node.yaml",
      absl::StrCat("name: m1\ndata-dir: \"", new_dir_, "\"\nmax-request-bytes: 1000\n",
                   "initial-cluster-token: a token\nlisten-peer-urls: http://",
                   testing::Loopback(ports_[1]), "\n"));
  for (const std::string verb : {"migrate", "restore", "snapshot restore"}) {
    SCOPED_TRACE(verb);
    const std::string command = "synodctl " + verb + " etcd.db --config-file=node.yaml";
    EXPECT_THAT(Rejection(command), AllOf(HasSubstr("the key has 9000 bytes"),
                                          HasSubstr("2001 bytes (--max-request-bytes is 1000)")));
    if (verb != "restore") {
      EXPECT_THAT(Rejection(command + " --max-request-bytes=4KiB"), Not(HasSubstr("2001 bytes")));
    }
    ExpectSuccess(command + " --ignore-limits");
    ASSERT_NO_FATAL_FAILURE(StartMigratedNode());
    EXPECT_EQ(Get("a").size(), 2000u);
    ExpectSuccess("synodctl snapshot save synod.db --endpoints=" + address_);
    StopServer();
    fs::remove_all(new_dir_);
  }
  // Data that a cluster has held is always restored.
  ExpectSuccess("synodctl restore synod.db --config-file=node.yaml");
}

TEST_F(MigrationTest, DoctorRecognizesEtcd) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd());
  EXPECT_THAT(Rejection("synodctl doctor --endpoints=" + address_),
              HasSubstr(address_ + " is etcd"));
}

TEST_F(MigrationTest, DropsPermissionsForEmptyRanges) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd());
  Etcdctl({"role", "add", "r"});
  Etcdctl({"role", "grant-permission", "r", "read", "bb", "cc"});
  Etcdctl({"role", "grant-permission", "r", "read", "xx", "yy"});
  Etcdctl({"snapshot", "save", directory_ / "etcd.db"});
  StopServer();
  // Current releases of etcd reject such a range, so edit the file.
  testing::WriteFile(directory_ / "etcd.db",
                     absl::StrReplaceAll(testing::ReadFile(directory_ / "etcd.db"),
                                         {{"xx\x1a\x02yy", "yy\x1a\x02xx"}}));
  const std::string command = PrintedCommand();
  ExpectSuccess("synodctl snapshot restore etcd.db --skip-hash-check" +
                command.substr(command.find(" '--data-dir")));
  ASSERT_NO_FATAL_FAILURE(StartMigratedNode());
  EXPECT_THAT(Shell("synodctl role get r --endpoints=" + address_).output,
              AllOf(HasSubstr("[bb, cc)"), Not(HasSubstr("xx"))));
}

TEST_F(MigrationTest, ImportsOversizedAuthStoreOnRequest) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd());
  for (char letter = 'a'; letter < 'a' + 17; ++letter) {
    etcdserverpb::AuthRoleAddRequest request;
    request.set_name(std::string(1, letter));
    ASSERT_TRUE(
        client_->Call(&etcdserverpb::Auth::Stub::RoleAdd, request, {kMigrationTimeout}).ok());
    etcdserverpb::AuthRoleGrantPermissionRequest grant;
    grant.set_name(request.name());
    grant.mutable_perm()->set_key(std::string(1'000'000, letter));
    ASSERT_TRUE(
        client_->Call(&etcdserverpb::Auth::Stub::RoleGrantPermission, grant, {kMigrationTimeout})
            .ok());
  }
  Put("a", "1");
  StopServer();
  const std::string command = PrintedCommand();
  EXPECT_THAT(Rejection(command), HasSubstr("users and roles: 17000"));
  ExpectSuccess(command + " --ignore-limits");
  ASSERT_NO_FATAL_FAILURE(StartMigratedNode());
  EXPECT_EQ(Get("a"), "1");
}

TEST_F(MigrationTest, ReportsOversizedLeaseAndLackOfDiskSpace) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd({"--max-request-bytes=8000000"}));
  etcdserverpb::LeaseGrantRequest grant;
  grant.set_id(0xabc);
  grant.set_ttl(3600);
  ASSERT_TRUE(
      client_->Call(&etcdserverpb::Lease::Stub::LeaseGrant, grant, {kMigrationTimeout}).ok());
  for (char letter = 'a'; letter < 'a' + 9; ++letter) {
    etcdserverpb::PutRequest put;
    put.set_key(std::string(7'500'000, letter));
    put.set_lease(grant.id());
    ASSERT_TRUE(client_->Call(&etcdserverpb::KV::Stub::Put, put, {kMigrationTimeout}).ok());
  }
  StopServer();
  // The proc file system has no free space.
  EXPECT_THAT(Rejection("synodctl migrate etcd*data --dry-run --data-dir=/proc/synod"),
              AllOf(HasSubstr("lease 0000000000000abc: 9 keys"),
                    HasSubstr("67500000 bytes of names (limit 67108864)"),
                    ContainsRegex("disk: .* need about [0-9]+ bytes \\(0 are free\\)")));
}

TEST_F(MigrationTest, RejectsOutdatedMemberListAndPrintsMembersOfEtcd) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd());
  Etcdctl({"member", "add", "m2", "--learner", "--peer-urls=http://127.0.0.1:1"});
  Etcdctl({"snapshot", "save", directory_ / "etcd.db"});
  StopServer();
  const std::string from_directory = PrintedCommand();
  const std::string from_snapshot =
      "synodctl migrate etcd.db" + from_directory.substr(from_directory.find(" '--data-dir"));
  for (const std::string& command : {from_directory, from_directory + " --allow-fewer-members",
                                     from_snapshot, from_snapshot + " --dry-run"}) {
    EXPECT_THAT(Rejection(command), HasSubstr("the etcd cluster has 2 members")) << command;
  }
  // Without --initial-cluster, the new cluster has one member.
  const std::string error = Rejection("synodctl migrate etcd.db");
  EXPECT_THAT(error, AllOf(HasSubstr("m1=http://" + testing::Loopback(ports_[1])),
                           HasSubstr("=http://127.0.0.1:1")));
  ExpectSuccess("synodctl migrate etcd.db --name=m1 " + error.substr(error.rfind(' ') + 1));
  ExpectSuccess("synodctl migrate etcd.db --dry-run");
  ExpectSuccess(from_snapshot + " --allow-fewer-members");
}

TEST_F(MigrationTest, NodeRejectsRecommendedDirectoryBeforeMigration) {
  fs::create_directories(directory_ / "etcd/member");
  EXPECT_THAT(Rejection("synod-node --data-dir=etcd/synod"),
              HasSubstr("synodctl migrate etcd --data-dir=etcd/synod "));
  EXPECT_THAT(Rejection("cd etcd; synod-node --data-dir=synod"),
              HasSubstr("synodctl migrate . --data-dir=synod "));
  EXPECT_TRUE(fs::create_directory(directory_ / "etcd/synod"));
  EXPECT_THAT(Rejection("synod-node --data-dir=./etcd/synod/"), HasSubstr("move etcd/member"));
  EXPECT_TRUE(fs::is_empty(directory_ / "etcd/synod"));
}

TEST_F(MigrationTest, NodeFindsDefaultDataDirectoryOfEtcd) {
  fs::create_directories(directory_ / "m1.etcd/member");
  EXPECT_THAT(Rejection("synod-node --name=m1"),
              HasSubstr("synodctl migrate m1.etcd --data-dir=m1.synod "));
}

TEST_F(MigrationTest, RestoreWithoutBumpContinuesAtNextRevision) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd());
  Put("a", "1");
  Etcdctl({"snapshot", "save", directory_ / "etcd.db"});
  StopServer();
  const std::string peer_url = "http://" + testing::Loopback(ports_[1]);
  ExpectSuccess(
      absl::StrCat("synodctl snapshot restore etcd.db --bump-revision=0 --name=m1 --data-dir=\"",
                   new_dir_, "\" --initial-cluster-token='a token' --initial-cluster=m1=", peer_url,
                   " --initial-advertise-peer-urls=", peer_url));
  ASSERT_NO_FATAL_FAILURE(StartMigratedNode());
  Put("a", "2");
  const std::string get = "synodctl get a --endpoints=" + address_;
  EXPECT_EQ(Shell(get + " --rev=2").output, "a\n1\n");
  EXPECT_EQ(Shell(get + " --rev=3").output, "a\n2\n");
}

TEST_F(MigrationTest, MergesPermissionsForSameRange) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd());
  Put("p1", "1");
  Etcdctl({"role", "add", "r"});
  Etcdctl({"role", "grant-permission", "r", "read", "p"});
  Etcdctl({"role", "grant-permission", "r", "read", "p", "q"});
  Etcdctl({"role", "grant-permission", "r", "write", "p", "q"});
  Etcdctl({"user", "add", "ann:secret"});
  Etcdctl({"user", "grant-role", "ann", "r"});
  Etcdctl({"user", "add", "root:secret"});
  Etcdctl({"auth", "enable"});
  Etcdctl({"--user=ann:secret", "get", "p1"});
  Etcdctl({"--user=ann:secret", "put", "p1", "2"});
  StopServer();
  ExpectSuccess(PrintedCommand());
  ASSERT_NO_FATAL_FAILURE(StartMigratedNode({.user = "root", .password = "secret"}));
  Etcdctl({"--user=ann:secret", "get", "p1"});
  Etcdctl({"--user=ann:secret", "put", "p1", "3"});
}

TEST_F(MigrationTest, RejectsDataWithCorruptAlarm) {
  ASSERT_NO_FATAL_FAILURE(StartEtcd());
  etcdserverpb::AlarmResponse response;
  ASSERT_TRUE(client_
                  ->Alarm(etcdserverpb::AlarmRequest::ACTIVATE, 0xabc, etcdserverpb::CORRUPT,
                          kMigrationTimeout, &response)
                  .ok());
  Etcdctl({"snapshot", "save", directory_ / "etcd.db"});
  StopServer();
  const std::string migrate = "synodctl migrate etcd.db --data-dir=a";
  for (const std::string& command :
       {migrate, std::string("synodctl snapshot restore etcd.db --data-dir=b"), PrintedCommand()}) {
    EXPECT_THAT(Rejection(command), ContainsRegex("CORRUPT alarm for member 0*abc"));
  }
  ExpectSuccess(migrate + " --ignore-corrupt-alarm");
}

}  // namespace
}  // namespace synod::e2e
