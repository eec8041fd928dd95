// Tests certificate validation and the reporting of certificate expiry in real processes.
#include <unistd.h>

#include <memory>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

// Shell functions for managing test certificates. `issue CA NAME EXTENSION [FLAGS]` creates
// NAME.key and NAME.crt. The certificate is signed by CA and has the given X.509 extension. `at
// OFFSET` formats a relative time, such as '-1 day', for openssl.
constexpr char kPkiShellFunctions[] = R"sh(
  new_key() { openssl ecparam -name prime256v1 -genkey -noout -out $1.key; }
  ca() { openssl ca -batch -config ca.cnf -cert $1.crt -keyfile $1.key "${@:2}"; }
  issue() {
    new_key $2 && openssl req -new -key $2.key -subj /CN=$2 -out $2.csr && echo $3 > $2.ext &&
      ca $1 -notext -in $2.csr -extfile $2.ext -out $2.crt "${@:4}"
  }
  local_names=subjectAltName=DNS:localhost,IP:127.0.0.1
  at() { date -u -d "$1" +%Y%m%d%H%M%SZ; }
)sh";

constexpr char kCaConfig[] = R"(
[ca]
default_ca = test
[test]
database = index
new_certs_dir = .
rand_serial = yes
default_md = sha256
default_days = 365
default_crl_days = 1
unique_subject = no
policy = names
[names]
commonName = supplied
)";

class CertificatesTest : public ::testing::Test {
 protected:
  enum Port { kClient, kPeer, kBalancer, kAdmin, kAdminGrpc, kPortCount };

  CertificatesTest() {
    testing::WriteFile(directory_ / "ca.cnf", kCaConfig);
    MustRun(R"(touch index && new_key root &&
        openssl req -x509 -new -key root.key -days 365 -subj /CN=root -out root.crt &&
        issue root node $local_names && issue root alice subjectAltName=DNS:alice.example)");
  }

  testing::Command ShellCommand(const std::string& command_line) const {
    return {{"/bin/bash", "-c",
             absl::StrCat(kPkiShellFunctions, "cd ", directory_.path(), " && PATH=$(dirname ",
                          Program("synod-node"), "):$PATH && ", command_line)}};
  }
  testing::ProcessResult Run(const std::string& command_line) const {
    return testing::RunToCompletion(ShellCommand(command_line), kTimeout);
  }
  void MustRun(const std::string& command_line) const {
    const testing::ProcessResult result = Run(command_line);
    ASSERT_EQ(result.exit_code, 0) << command_line << "\n" << result.error;
  }

  std::string Address(Port port) const { return testing::Loopback(ports_[port]); }
  static std::string CertFlags(const std::string& flag_prefix, const std::string& cert_name) {
    return absl::StrCat(" --", flag_prefix, "cert-file=", cert_name, ".crt --", flag_prefix,
                        "key-file=", cert_name, ".key ");
  }

  std::string NodeCommand(const std::string& flags, const std::string& cert_name = "node",
                          const std::string& peer_cert_name = "node") const {
    return absl::StrCat("synod-node --listen-client-urls=https://", Address(kClient),
                        " --listen-peer-urls=https://", Address(kPeer), CertFlags("", cert_name),
                        CertFlags("peer-", peer_cert_name), "--peer-trusted-ca-file=root.crt ",
                        flags);
  }
  std::string BalancerCommand(const std::string& flags) const {
    return absl::StrCat("synod-balancer --listen=", Address(kBalancer),
                        " --admin-listen=", Address(kAdmin),
                        " --admin-grpc-listen=", Address(kAdminGrpc), " ", flags);
  }

  std::string CtlCommand(const std::string& cert_name, Port port) const {
    return absl::StrCat("synodctl --cacert=root.crt --cert=", cert_name, ".crt --key=", cert_name,
                        ".key --endpoints=https://", Address(port), " ");
  }

  // Starts a process and waits until it is serving.
  void Start(const std::string& log_name, const std::string& command_line) {
    processes_.push_back(std::make_unique<testing::Process>(ShellCommand("exec " + command_line),
                                                            directory_ / log_name));
    ASSERT_TRUE(AwaitLog(log_name, "serving")) << testing::ReadFile(directory_ / log_name);
  }
  bool AwaitLog(const std::string& log_name, const std::string& text) const {
    return testing::Await(kTimeout, [&] {
      return absl::StrContains(testing::ReadFile(directory_ / log_name), text);
    });
  }

  // Returns whether the server on `port` accepts the client certificate `cert_name`. The check uses
  // TLS 1.2, because its handshake does not complete until the server has verified the client.
  bool AcceptsCertificate(Port port, const std::string& cert_name,
                          const std::string& flags = "") const {
    return Run(absl::StrCat("openssl s_client -tls1_2 -alpn h2 -cert ", cert_name, ".crt -key ",
                            cert_name, ".key -connect ", Address(port), " ", flags, " < /dev/null"))
               .exit_code == 0;
  }

  const std::vector<int> ports_ = testing::FreePorts(kPortCount);
  const testing::TempDir directory_;
  std::vector<std::unique_ptr<testing::Process>> processes_;
};

TEST_F(CertificatesTest, AllowedNameFlagsKeepClientCertsOffPeerPort) {
  const std::string shared_ca_flag = "--trusted-ca-file=root.crt ";
  const std::string flags =
      shared_ca_flag +
      "--peer-cert-allowed-cn=other,node --client-cert-allowed-hostname=a,alice.example ";
  EXPECT_EQ(Run(NodeCommand(flags + "--check-config")).error, "");
  EXPECT_THAT(Run(NodeCommand(flags + "--peer-cert-allowed-hostname=a --check-config")).error,
              HasSubstr("mutually exclusive"));
  EXPECT_NE(Run(NodeCommand("--auth-token=jwt,typo=1 --check-config")).exit_code, 0);
  EXPECT_THAT(Run(NodeCommand("--client-cert-allowed-hostname=a --check-config")).error,
              HasSubstr("requires --trusted-ca-file"));
  ASSERT_NO_FATAL_FAILURE(Start("node.log", NodeCommand(flags)));
  EXPECT_TRUE(AcceptsCertificate(kPeer, "node"));
  EXPECT_FALSE(AcceptsCertificate(kPeer, "alice"));
  EXPECT_TRUE(AwaitLog("node.log", "none of the allowed names"));
  EXPECT_TRUE(AcceptsCertificate(kClient, "alice"));
  EXPECT_FALSE(AcceptsCertificate(kClient, "node"));
}

TEST_F(CertificatesTest, SharedCaAdmitsOnlyHostsOfMembersToPeerPort) {
  MustRun(R"(issue root joiner subjectAltName=IP:127.0.0.2 &&
      issue root colocated $local_names && echo extendedKeyUsage=clientAuth >> colocated.ext &&
      ca root -notext -in colocated.csr -extfile colocated.ext -out colocated.crt)");
  ASSERT_NO_FATAL_FAILURE(Start("node.log", NodeCommand("--trusted-ca-file=root.crt")));
  EXPECT_TRUE(AcceptsCertificate(kPeer, "node"));
  for (const char* client : {"alice", "colocated", "joiner"}) {
    EXPECT_TRUE(AcceptsCertificate(kClient, client)) << client;
    EXPECT_FALSE(AcceptsCertificate(kPeer, client)) << client;
  }
  ASSERT_THAT(testing::ReadFile(directory_ / "node.log"), HasSubstr("--peer-cert-allowed-cn"));

  MustRun(absl::StrCat(CtlCommand("alice", kClient), "member add joiner --learner ",
                       "--peer-urls=https://127.0.0.2:", ports_[kAdmin]));
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return AcceptsCertificate(kPeer, "joiner"); }));
}

TEST_F(CertificatesTest, RejectsPeerTlsThatCannotIdentifyMembers) {
  const auto check = [&](const std::string& flags) {
    const testing::ProcessResult result = Run(NodeCommand(flags + " --check-config"));
    return absl::StrCat(result.exit_code, " ", result.error);
  };
  using ::testing::StartsWith;
  EXPECT_THAT(check("--peer-trusted-ca-file="),
              StartsWith("1 synod-node: --listen-peer-urls has an https URL, which requires "
                         "--peer-trusted-ca-file"));
  EXPECT_EQ(check("--trusted-ca-file=root.crt"), "0 ");
  for (const std::string& flags :
       {std::string("--allow-auto-join"), CertFlags("peer-client-", "alice")}) {
    EXPECT_EQ(check(flags), "0 ");
    EXPECT_THAT(check(flags + " --trusted-ca-file=root.crt"),
                ::testing::ContainsRegex("^1 .*could act as a member.*--peer-cert-allowed-cn"));
    EXPECT_EQ(check(flags + " --trusted-ca-file=root.crt --peer-cert-allowed-cn=node,alice"), "0 ");
  }
}

TEST_F(CertificatesTest, RevocationOnNodeReachesClientsOfBalancerAndOpenStreams) {
  MustRun("ca root -gencrl -out crl");
  ASSERT_NO_FATAL_FAILURE(
      Start("node.log", NodeCommand("--trusted-ca-file=root.crt --client-crl-file=crl")));
  ASSERT_NO_FATAL_FAILURE(
      Start("balancer.log",
            BalancerCommand(absl::StrCat(CertFlags("", "node"), CertFlags("backend-", "node"),
                                         "--trusted-ca-file=root.crt --backends=", Address(kClient),
                                         " --backend-trusted-ca-file=root.crt"))));
  const std::string put = CtlCommand("alice", kBalancer) + "put a b";
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return Run(put).exit_code == 0; }));
  const auto curl = [&](Port port, const std::string& path) {
    return absl::StrCat(
        "curl -sN --noproxy '*' --cacert root.crt --cert alice.crt --key alice.key ", "https://",
        Address(port), path, " ");
  };
  std::vector<std::unique_ptr<testing::Process>> watches;
  for (const Port port : {kClient, kBalancer}) {
    const std::string log_name = absl::StrCat("watch", port);
    watches.push_back(std::make_unique<testing::Process>(
        ShellCommand(absl::StrCat("exec ", curl(port, "/v3/watch"),
                                  R"(-d '{"create_request":{"key":"YQ=="}}')")),
        directory_ / log_name));
    ASSERT_TRUE(AwaitLog(log_name, "created"));
  }

  MustRun("ca root -revoke alice.crt && ca root -gencrl -out new && mv new crl");
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return Run(put).exit_code != 0; }));
  EXPECT_THAT(Run(put).error, HasSubstr("certificate has been revoked"));
  EXPECT_THAT(Run(curl(kBalancer, "/v3/kv/range") +
                  R"(-H 'synod-forwarded-serials: 00' -d '{"key":"YQ=="}')")
                  .output,
              HasSubstr("certificate has been revoked"));
  // A direct connection is closed when it next carries data.
  for (const auto& watch : watches) {
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      MustRun(CtlCommand("node", kBalancer) + "put a c");
      return watch->WaitForExit(absl::ZeroDuration()).has_value();
    }));
  }
}

TEST_F(CertificatesTest, RejectsRevokedCertificateWithoutRestart) {
  MustRun("ca root -gencrl -out crl");
  ASSERT_NO_FATAL_FAILURE(
      Start("node.log",
            NodeCommand("--trusted-ca-file=root.crt --client-crl-file=crl --peer-crl-file=crl "
                        "--peer-cert-allowed-hostname=127.0.0.1,alice.example")));
  ASSERT_NO_FATAL_FAILURE(Start(
      "balancer.log", BalancerCommand(absl::StrCat(
                          CertFlags("", "node"), CertFlags("admin-", "node"), "--backends=",
                          Address(kClient), " --trusted-ca-file=root.crt --client-crl-file=crl",
                          " --admin-trusted-ca-file=root.crt --admin-crl-file=crl"))));
  const Port ports[] = {kClient, kPeer, kBalancer, kAdmin, kAdminGrpc};
  for (const Port port : ports)
    EXPECT_TRUE(AcceptsCertificate(port, "alice", "-sess_out session")) << port;
  EXPECT_NE(Run("test -s session").exit_code, 0) << "the server issued a resumable session";
  MustRun(R"(ca root -revoke alice.crt && ca root -gencrl | openssl crl -outform DER -out new &&
      mv new crl)");
  for (const Port port : ports) {
    EXPECT_TRUE(testing::Await(kTimeout, [&] { return !AcceptsCertificate(port, "alice"); }))
        << port;
    EXPECT_TRUE(AcceptsCertificate(port, "node")) << port;
  }
  EXPECT_TRUE(AwaitLog("node.log", "certificate revoked"));
}

// Runs a node and a balancer that obey file permissions even if the test runs as root.
class CertificateReloadTest : public CertificatesTest {
 protected:
  static constexpr Port kPorts[] = {kClient, kPeer, kBalancer};

  void SetUp() override {
    MustRun(R"sh(ca root -gencrl -out crl && cp node.crt old.crt &&
        issue root new $local_names -enddate $(at '+200 days'))sh");
    const std::string prefix =
        geteuid() == 0 ? "setpriv --bounding-set=-dac_override,-dac_read_search " : "";
    const std::string flags = "--trusted-ca-file=root.crt --client-crl-file=crl ";
    ASSERT_NO_FATAL_FAILURE(Start(
        "node.log",
        prefix + NodeCommand(flags + "--peer-crl-file=crl --peer-cert-allowed-cn=node,new,alice")));
    ASSERT_NO_FATAL_FAILURE(
        Start("balancer.log", prefix + BalancerCommand(flags + CertFlags("", "node") +
                                                       "--backends=" + Address(kClient))));
  }

  bool Presents(Port port, const std::string& cert_name) const {
    return Run(absl::StrCat("openssl s_client -cert new.crt -key new.key -connect ", Address(port),
                            " < /dev/null | openssl x509 | diff - ", cert_name, ".crt"))
               .exit_code == 0;
  }
  // Returns whether the metrics report the expiry of `cert_name`. Never connects to the peer port.
  bool Reports(Port port, const std::string& cert_name) const {
    return Run(absl::StrCat(
                   "end=$(openssl x509 -noout -enddate -in ", cert_name, ".crt | cut -d= -f2) && ",
                   "curl -sk --cert new.crt --key new.key https://",
                   Address(port == kPeer ? kClient : port), "/metrics | grep -F ",
                   "'expiry_timestamp_seconds{flag=\"", port == kPeer ? "peer-" : "",
                   "cert-file\"}' | awk '{printf \"%.0f\", $2}' | grep -x $(date -d \"$end\" +%s)"))
               .exit_code == 0;
  }
};

TEST_F(CertificateReloadTest, RetriesUnreadableFiles) {
  MustRun(R"(ca root -revoke alice.crt && ca root -gencrl -out next.crl && cp new.key next.key &&
      chmod 0 next.key next.crl && mv next.key node.key && mv next.crl crl && cp new.crt node.crt)");
  for (const char* log : {"node.log", "balancer.log"}) {
    ASSERT_TRUE(testing::Await(kTimeout, [&] {
      for (const Port port : kPorts)
        EXPECT_TRUE(Presents(port, "old") && Reports(port, "old")) << port;
      return absl::StrContains(testing::ReadFile(directory_ / log), "node.key: Permission denied");
    }));
  }

  MustRun("chmod 600 node.key crl");
  for (const Port port : kPorts) {
    // Each user of the files reloads them at its own time within a second.
    const auto is_renewed = [&] { return Reports(port, "new") && Presents(port, "new"); };
    ASSERT_TRUE(testing::Await(kTimeout, is_renewed)) << port;
    EXPECT_FALSE(AcceptsCertificate(port, "alice")) << port;
  }
}

TEST_F(CertificateReloadTest, IdlePortUsesTheCertificateThatIsReported) {
  MustRun("cp new.key node.key && cp new.crt node.crt");
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return Reports(kPeer, "new"); }));
  MustRun("chmod 0 node.key");
  EXPECT_TRUE(Presents(kPeer, "new"));
}

TEST_F(CertificatesTest, TrustsIntermediateCaWithoutRootCertificate) {
  MustRun("issue root middle basicConstraints=critical,CA:TRUE && issue middle leaf $local_names");
  ASSERT_NO_FATAL_FAILURE(Start("node.log", NodeCommand("--trusted-ca-file=middle.crt", "leaf")));
  EXPECT_FALSE(AcceptsCertificate(kClient, "alice"));
  ASSERT_NO_FATAL_FAILURE(Start(
      "balancer.log",
      BalancerCommand(absl::StrCat("--backends=", Address(kClient), CertFlags("backend-", "leaf"),
                                   "--backend-trusted-ca-file=middle.crt"))));
  MustRun("synodctl --cacert=middle.crt --cert=leaf.crt --key=leaf.key put a b --endpoints=" +
          Address(kClient));
  MustRun("synodctl put a c --endpoints=" + Address(kBalancer));
}

TEST_F(CertificatesTest, BalancerLogsLatestBackendConnectError) {
  ASSERT_NO_FATAL_FAILURE(
      Start("balancer.log",
            BalancerCommand("--backend-trusted-ca-file=alice.crt --backends=" + Address(kClient))));
  ASSERT_TRUE(AwaitLog("balancer.log", "Connection refused"));
  ASSERT_NO_FATAL_FAILURE(Start("node.log", NodeCommand("")));
  EXPECT_TRUE(AwaitLog("balancer.log", "certificate verify failed"));
}

TEST_F(CertificatesTest, VerifiesDnsBackendsByHostname) {
  MustRun("issue root named subjectAltName=DNS:localhost");
  ASSERT_NO_FATAL_FAILURE(Start("node.log", NodeCommand("", "named")));
  ASSERT_NO_FATAL_FAILURE(
      Start("balancer.log",
            BalancerCommand(absl::StrCat("--backend-trusted-ca-file=root.crt ",
                                         "--backends=dns:///localhost:", ports_[kClient]))));
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return Run("synodctl put a b --endpoints=" + Address(kBalancer)).exit_code == 0;
  }));
}

TEST_F(CertificatesTest, ReportsExpiredAndExpiringCertificates) {
  MustRun(R"sh(issue root old $local_names -startdate $(at '-1 year') -enddate $(at '-1 day') &&
      issue root soon $local_names -startdate $(at '-1 year') -enddate $(at '+1 day'))sh");
  const std::string node_command = NodeCommand("", "soon", "old");
  const std::string balancer_command =
      BalancerCommand(CertFlags("", "old") + "--backends=" + Address(kClient));
  const testing::ProcessResult check_result = Run(node_command + " --check-config");
  EXPECT_EQ(check_result.exit_code, 1);
  EXPECT_THAT(check_result.error, HasSubstr("warning: the certificate in --cert-file expires at"));
  EXPECT_THAT(check_result.error, HasSubstr("the certificate in --peer-cert-file expired at"));
  EXPECT_THAT(Run(balancer_command + " --check-config").error, HasSubstr("--cert-file expired at"));

  ASSERT_NO_FATAL_FAILURE(Start("node.log", node_command));
  ASSERT_NO_FATAL_FAILURE(Start("balancer.log", balancer_command));
  EXPECT_TRUE(AwaitLog("node.log", "certificate expires soon flag=cert-file"));
  EXPECT_TRUE(AwaitLog("balancer.log", "certificate expired flag=cert-file"));
  for (const Port port : {kClient, kBalancer}) {
    EXPECT_THAT(Run("curl -sk https://" + Address(port) + "/metrics").output,
                HasSubstr("synod_certificate_expiry_timestamp_seconds{flag=\"cert-file\"} "));
  }
  const std::string doctor_command =
      absl::StrCat("synodctl --cacert=root.crt doctor --endpoints=", Address(kClient));
  const testing::ProcessResult report = Run(doctor_command + "," + Address(kBalancer));
  EXPECT_EQ(report.exit_code, 5);
  EXPECT_THAT(report.output, ::testing::ContainsRegex("--cert-file of [^ ]+ expires in"));
  EXPECT_THAT(report.output, ::testing::ContainsRegex("--peer-cert-file of [^ ]+ expired"));
  EXPECT_THAT(report.output, HasSubstr("certificate has expired"));

  MustRun("issue root old $local_names");
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return Run(doctor_command).exit_code == 0; }));
}

}  // namespace
}  // namespace synod::e2e
