// Tests how the connections between nodes handle changes to addresses, certificates and URL
// schemes.
#include <csignal>
#include <filesystem>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "nlohmann/json.hpp"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/process.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

constexpr int kMemberCount = 3;

// Runs three members. A test can change the peer port and the TLS setting of a member before
// restarting it. Client connections always use plaintext.
class PeerLinksTest : public ::testing::Test {
 protected:
  struct Member {
    int client_port = 0;
    int peer_port = 0;
    bool tls = false;
    std::unique_ptr<testing::Process> process = nullptr;
  };

  void StartCluster(bool tls) {
    ASSERT_NO_FATAL_FAILURE(IssueCertificates("tls"));
    std::vector<std::string> urls;
    for (int i = 0; i < kMemberCount; ++i) {
      const std::vector<int> ports = testing::FreePorts(2);
      members_.push_back({ports[0], ports[1], tls});
      urls.push_back(absl::StrCat("n", i, "=", PeerUrl(i)));
    }
    initial_cluster_ = absl::StrJoin(urls, ",");
    for (int i = 0; i < kMemberCount; ++i) Start(i);
    for (int i = 0; i < kMemberCount; ++i) ASSERT_TRUE(AwaitSuccess(i, {"put", "key", "value"}));
  }

  void TearDown() override {
    for (int i = 0; i < kMemberCount && HasFailure(); ++i)
      std::cerr << "n" << i << ":\n" << LogOf(i);
  }

  // Creates a CA and a certificate in the directory `name`.
  void IssueCertificates(const std::string& name) {
    const auto result = testing::RunToCompletion(
        {.argv = {SYNOD_SOURCE_DIR "/deploy/local/certificates.sh", dir_ / name, "peer"}},
        kTimeout);
    ASSERT_EQ(result.exit_code, 0) << result.error;
  }

  std::string PeerUrl(int i) const {
    return absl::StrCat(members_[i].tls ? "https://" : "http://",
                        testing::Loopback(members_[i].peer_port));
  }
  std::string LogPath(int i) const { return dir_ / absl::StrCat("n", i, ".log"); }
  std::string LogOf(int i) const { return testing::ReadFile(LogPath(i)); }

  void Start(int i) {
    testing::Command command{
        .argv = {Program("synod-node"), absl::StrCat("--name=n", i),
                 "--data-dir=" + dir_ / absl::StrCat("n", i),
                 "--listen-client-urls=http://" + testing::Loopback(members_[i].client_port),
                 "--listen-peer-urls=" + PeerUrl(i), "--initial-cluster=" + initial_cluster_}};
    if (members_[i].tls) {
      command.argv.insert(
          command.argv.end(),
          {"--peer-cert-file=" + dir_ / "tls/peer.crt", "--peer-key-file=" + dir_ / "tls/peer.key",
           "--peer-trusted-ca-file=" + dir_ / "tls/ca.crt", "--peer-client-cert-auth"});
    }
    members_[i].process = std::make_unique<testing::Process>(command, LogPath(i));
  }

  void Stop(int i) {
    members_[i].process->Signal(SIGTERM);
    EXPECT_EQ(members_[i].process->WaitForExit(kTimeout), 0);
  }

  testing::ProcessResult Etcdctl(int i, std::vector<std::string> arguments) const {
    arguments.insert(arguments.begin(),
                     {testing::FindProgram("etcdctl"),
                      "--endpoints=" + testing::Loopback(members_[i].client_port)});
    return testing::RunToCompletion({.argv = arguments, .environment = {{"ETCDCTL_API", "3"}}},
                                    absl::Seconds(10));
  }
  bool AwaitSuccess(int i, const std::vector<std::string>& arguments) const {
    return testing::Await(kTimeout, [&] { return Etcdctl(i, arguments).exit_code == 0; });
  }

  nlohmann::json StatusOf(int i) const {
    return nlohmann::json::parse(
        Etcdctl(i, {"endpoint", "status", "-w", "json"}).output)[0]["Status"];
  }
  std::string MemberIdOf(int i) const {
    return absl::StrCat(absl::Hex(StatusOf(i)["header"]["member_id"].get<uint64_t>()));
  }
  int Leader() const {
    int leader = 0;
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      leader = (leader + 1) % kMemberCount;
      const nlohmann::json status = StatusOf(leader);
      return status.value("leader", uint64_t{0}) == status["header"]["member_id"].get<uint64_t>();
    }));
    return leader;
  }

  // Grants a lease and renews it through every member.
  void ExpectLeaseKeepAlivesSucceed() const {
    const auto grant_response =
        nlohmann::json::parse(Etcdctl(0, {"lease", "grant", "60", "-w", "json"}).output);
    const std::string lease = absl::StrCat(absl::Hex(grant_response["ID"].get<int64_t>()));
    for (int i = 0; i < kMemberCount; ++i) {
      EXPECT_THAT(Etcdctl(i, {"lease", "keep-alive", "--once", lease}).output, HasSubstr("TTL(60)"))
          << "through n" << i;
    }
  }

  testing::TempDir dir_;
  std::string initial_cluster_;
  std::vector<Member> members_;
};

// The test installs an untrusted certificate, so that members cannot open new peer connections. An
// expired certificate or a DNS outage would have the same effect.
TEST_F(PeerLinksTest, KeepAlivesAndMemberChangesReuseExistingConnections) {
  ASSERT_NO_FATAL_FAILURE(StartCluster(/*tls=*/true));
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    for (int i = 0; i < kMemberCount; ++i) {
      const std::string log = LogOf(i);
      if (log.find("peer connected") == log.rfind("peer connected")) return false;  // Both peers.
    }
    return true;
  }));
  ASSERT_NO_FATAL_FAILURE(IssueCertificates("untrusted"));
  for (const std::string file : {"peer.crt", "peer.key"}) {
    std::filesystem::rename(dir_ / ("untrusted/" + file), dir_ / ("tls/" + file));
  }
  for (int i = 0; i < kMemberCount; ++i) {
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      // A new connection triggers the certificate reload.
      testing::IsListening(testing::Loopback(members_[i].peer_port));
      return absl::StrContains(LogOf(i), "reloaded certificates");
    }));
  }

  const int old_leader = Leader();
  const int new_leader = (old_leader + 1) % kMemberCount;
  ASSERT_EQ(Etcdctl(old_leader, {"move-leader", MemberIdOf(new_leader)}).exit_code, 0);
  ExpectLeaseKeepAlivesSucceed();
  EXPECT_EQ(
      Etcdctl(old_leader, {"member", "update", MemberIdOf(old_leader), "--peer-urls=https://a:1"})
          .error,
      "");

  // When the reason for a connection failure changes, the node must log the new reason (here, the
  // TLS error).
  Stop(old_leader);
  Start(old_leader);
  EXPECT_TRUE(
      testing::Await(kTimeout, [&] { return absl::StrContains(LogOf(old_leader), "TLS: "); }));
}

// The other members keep dialing the old address, as they would with a stale DNS cache.
TEST_F(PeerLinksTest, MemberWithNewAddressRejoinsViaOutboundConnections) {
  ASSERT_NO_FATAL_FAILURE(StartCluster(/*tls=*/false));
  Stop(2);
  members_[2].peer_port = testing::FreePorts(1)[0];
  Start(2);
  ASSERT_TRUE(AwaitSuccess(2, {"put", "key", "moved"}));
  ExpectLeaseKeepAlivesSucceed();
  Stop(0);
  EXPECT_TRUE(AwaitSuccess(1, {"put", "key", "needs the moved member for a quorum"}));
}

// Follows the procedure in docs/operating/tls.md.
TEST_F(PeerLinksTest, SupportsRollingMigrationToHttps) {
  ASSERT_NO_FATAL_FAILURE(StartCluster(/*tls=*/false));
  for (int member_index = 0; member_index < kMemberCount; ++member_index) {
    SCOPED_TRACE(absl::StrCat("migrating n", member_index));
    members_[member_index].tls = true;
    const std::string urls = "--peer-urls=" + PeerUrl(member_index);
    ASSERT_EQ(Etcdctl(member_index, {"member", "update", MemberIdOf(member_index), urls}).error,
              "");
    Stop(member_index);
    EXPECT_TRUE(
        AwaitSuccess((member_index + 1) % kMemberCount, {"put", "key", "while one is down"}));
    Start(member_index);
    for (int i = 0; i < kMemberCount; ++i) ASSERT_TRUE(AwaitSuccess(i, {"put", "key", "value"}));
    ExpectLeaseKeepAlivesSucceed();
  }
  for (int i = 0; i < kMemberCount; ++i) Stop(i);
  for (int i = 0; i < kMemberCount; ++i) Start(i);
  for (int i = 0; i < kMemberCount; ++i) ASSERT_TRUE(AwaitSuccess(i, {"put", "key", "restarted"}));
  EXPECT_THAT(Etcdctl(0, {"member", "list"}).output, HasSubstr(PeerUrl(2)));
}

TEST(NodeProgramTest, DoesNotLinkGrpcLibrary) {
  const auto libraries =
      testing::RunToCompletion({.argv = {"ldd", Program("synod-node")}}, kTimeout);
  EXPECT_THAT(libraries.output, HasSubstr("libc."));
  EXPECT_THAT(libraries.output, Not(HasSubstr("libgrpc")));
}

}  // namespace
}  // namespace synod::e2e
