// Tests the files that `synodctl tls` writes, with the openssl program as the judge.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <string>
#include <utility>
#include <vector>

#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/tools/ctl/run_synodctl.h"

namespace synod::ctl {
namespace {

class TlsCommandsTest : public ::testing::Test {
 protected:
  TlsCommandsTest() { EXPECT_EQ(Tls({"ca"}).code, kOk); }

  Outcome Tls(std::vector<std::string> arguments) const {
    arguments.insert(arguments.begin(), "tls");
    arguments.push_back("--dir=" + dir_.path());
    return RunWithEndpoints("127.0.0.1:1", arguments);
  }

  bool Shell(const std::string& line) const {
    return testing::RunToCompletion({{"sh", "-c", "cd " + dir_.path() + " && " + line}},
                                    absl::Seconds(60))
               .exit_code == 0;
  }
  bool Verifies(const std::string& arguments) const {
    return Shell("openssl verify -x509_strict -no-CApath -no-CAstore " + arguments);
  }
  std::string Read(const std::string& name) const { return testing::ReadFile(dir_ / name); }

  const testing::TempDir dir_;
};

TEST_F(TlsCommandsTest, MemberGetsSeparateCertificatesForClientsAndPeers) {
  ASSERT_EQ(Tls({"member", "a", "b.example.", "--host=10.0.0.1, [::1]"}).code, kOk);
  EXPECT_TRUE(Verifies("-CAfile a/ca.crt -purpose sslserver -verify_hostname a a/server.crt"));
  EXPECT_TRUE(Verifies("-CAfile a/peer-ca.crt -purpose sslclient -verify_ip ::1 a/peer.crt"));
  EXPECT_TRUE(Verifies("-CAfile ca.crt -verify_hostname b.example b.example./server.crt"));
  EXPECT_FALSE(Verifies("-CAfile ca.crt -verify_hostname b.example a/server.crt"));
  EXPECT_FALSE(Verifies("-CAfile peer-ca.crt a/server.crt"));
  EXPECT_TRUE(Shell("test -z \"$(find . -name '*.key' ! -perm 600)\" && test ! -e a/ca.key"));
}

TEST_F(TlsCommandsTest, KeepsKeyThatHasNoCertificate) {
  ASSERT_TRUE(Shell("echo secret > backup.key"));
  EXPECT_NE(Tls({"client", "backup"}).code, kOk);
  EXPECT_EQ(Read("backup.key"), "secret\n");
}

TEST_F(TlsCommandsTest, ClientCannotActAsServer) {
  ASSERT_EQ(Tls({"client", "node1"}).code, kOk);
  EXPECT_TRUE(Verifies("-CAfile ca.crt -purpose sslclient node1.crt"));
  EXPECT_FALSE(Verifies("-CAfile ca.crt -purpose sslserver node1.crt"));
}

TEST_F(TlsCommandsTest, RenewalKeepsKeysAndLeavesCas) {
  ASSERT_EQ(Tls({"member", "a", "--days=1"}).code, kOk);
  const std::string lasts_a_week = "openssl x509 -checkend 604800 -in a/peer.crt";
  ASSERT_FALSE(Shell(lasts_a_week));
  const std::string ca = Read("ca.crt");
  ASSERT_EQ(Tls({"renew"}).code, kOk);
  EXPECT_TRUE(Shell(lasts_a_week));
  EXPECT_TRUE(Verifies("-CAfile peer-ca.crt -verify_hostname a a/peer.crt"));
  EXPECT_TRUE(
      Shell("test \"$(openssl x509 -pubkey -noout -in a/peer.crt)\" = \"$(openssl pkey -pubout -in "
            "a/peer.key)\""));
  EXPECT_EQ(Read("ca.crt"), ca);

  ASSERT_EQ(Tls({"renew", dir_ / "ca.crt", "--days=7000"}).code, kOk);
  EXPECT_TRUE(Shell("openssl x509 -checkend 500000000 -in ca.crt"));
  EXPECT_TRUE(Verifies("-CAfile ca.crt a/server.crt"));
}

TEST_F(TlsCommandsTest, RenewalShortensLifetimeOnlyOnRequest) {
  ASSERT_EQ(Tls({"client", "app", "--days=1800"}).code, kOk);
  const std::string lasts_four_years = "openssl x509 -checkend 130000000 -in ";
  ASSERT_EQ(Tls({"renew", dir_ / "ca.crt", dir_ / "app.crt"}).code, kOk);
  EXPECT_TRUE(Shell(lasts_four_years + "ca.crt"));
  EXPECT_TRUE(Shell(lasts_four_years + "app.crt"));
  ASSERT_EQ(Tls({"renew", "--days=30"}).code, kOk);
  EXPECT_FALSE(Shell(lasts_four_years + "app.crt"));
}

TEST_F(TlsCommandsTest, NewKeyKeepsHostsUnlessOthersAreGiven) {
  ASSERT_EQ(Tls({"member", "a", "--host=10.0.0.1,::1,*.b.example"}).code, kOk);
  ASSERT_EQ(Tls({"member", "a"}).code, kOk);
  EXPECT_TRUE(Verifies("-CAfile ca.crt -verify_ip 10.0.0.1 a/server.crt"));
  EXPECT_TRUE(Verifies("-CAfile ca.crt -verify_hostname c.b.example a/server.crt"));
  EXPECT_TRUE(Verifies("-CAfile peer-ca.crt -verify_ip ::1 a/peer.crt"));
  ASSERT_EQ(Tls({"member", "a", "--host=10.0.0.2"}).code, kOk);
  EXPECT_FALSE(Verifies("-CAfile ca.crt -verify_ip 10.0.0.1 a/server.crt"));
}

TEST_F(TlsCommandsTest, MachineGetsCertificatesOfCaFileButNotItsKey) {
  ASSERT_TRUE(Shell("cat ca.crt peer-ca.crt > expected && cat ca.key peer-ca.crt >> ca.crt"));
  ASSERT_EQ(Tls({"balancer", "a"}).code, kOk);
  EXPECT_EQ(Read("a/ca.crt"), Read("expected"));
}

TEST_F(TlsCommandsTest, IssuesTheFilesThatTheConnectionFlagsName) {
  EXPECT_EQ(
      Tls({"client", "root", "--cert=" + dir_ / "root.crt", "--key=" + dir_ / "root.key"}).code,
      kOk);
}

TEST_F(TlsCommandsTest, UsesCaFromOpenSslAndNeverOutlastsIt) {
  ASSERT_TRUE(
      Shell("openssl req -x509 -newkey ed25519 -noenc -days 2 -subj /CN=old -keyout old.key -out "
            "old.crt"));
  ASSERT_EQ(Tls({"client", "app", "--ca=" + dir_ / "old.crt"}).code, kOk);
  EXPECT_TRUE(Shell("openssl verify -CAfile old.crt app.crt"));
  EXPECT_FALSE(Shell("openssl x509 -checkend 604800 -in app.crt"));
}

TEST_F(TlsCommandsTest, RejectsBadInputWithoutWritingAnything) {
  ASSERT_TRUE(
      Shell("cat ca.crt peer-ca.crt > both.crt && cp ca.crt odd.crt && cp peer-ca.key odd.key && "
            "cp ca.crt empty.crt && echo > empty.key"));
  const std::string ca = Read("ca.crt") + Read("ca.key");
  const std::vector<std::pair<std::vector<std::string>, std::string>> cases = {
      {{"ca", "a", "ca"}, "a CA is never replaced"},
      {{"client", "a", "ca"}, "is a CA, which is never replaced"},
      {{"client", "a", "../b"}, "without a slash"},
      {{"client", "a", std::string(65, 'b')}, "1 to 64 characters"},
      {{"member", "a", "b:2379"}, "omit any scheme and port"},
      {{"member", "a", "b,URI:c"}, "is not a host name"},
      {{"client", "a", "--ca=" + dir_ / "none.crt"}, "none.crt does not exist"},
      {{"client", "a", "--ca=" + dir_ / "odd.crt"}, "does not match its certificate"},
      {{"client", "a", "--ca=" + dir_ / "empty.crt"}, "not an unencrypted PEM"},
      {{"renew", dir_ / "both.crt"}, "more than one certificate"},
      {{"renew"}, "no certificate to renew"}};
  for (const auto& [arguments, message] : cases) {
    const Outcome outcome = Tls(arguments);
    EXPECT_NE(outcome.code, kOk);
    EXPECT_THAT(outcome.output, ::testing::HasSubstr(message));
  }
  EXPECT_TRUE(Shell("test -z \"$(find . -name 'a*')\""));
  EXPECT_EQ(Read("ca.crt") + Read("ca.key"), ca);
}

}  // namespace
}  // namespace synod::ctl
