// Which certificates real processes accept, and how they report those that expire.
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/cluster.h"
#include "tests/support/await.h"
#include "tests/support/tcp_ports.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

constexpr absl::Duration kLimit = absl::Seconds(30);

// Shell functions. `issue CA NAME EXTENSION [FLAGS]` makes NAME.crt and NAME.key.
constexpr char kPki[] = R"sh(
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
  enum Port { kClient, kPeer, kFront, kAdmin, kAdminGrpc, kPortCount };

  CertificatesTest() {
    testing::WriteFile(directory_ / "ca.cnf", kCaConfig);
    Must(R"(touch index && new_key root &&
        openssl req -x509 -new -key root.key -days 365 -subj /CN=root -out root.crt &&
        issue root node $local_names && issue root alice subjectAltName=DNS:alice.example)");
  }

  testing::Command Shell(const std::string& line) const {
    return {{"/bin/bash", "-c",
             absl::StrCat(kPki, "cd ", directory_.path(), " && PATH=$(dirname ",
                          Program("synod-node"), "):$PATH && ", line)}};
  }
  testing::Finished Run(const std::string& line) const {
    return testing::RunToEnd(Shell(line), kLimit);
  }
  void Must(const std::string& line) const {
    const testing::Finished finished = Run(line);
    ASSERT_EQ(finished.exit_code, 0) << line << "\n" << finished.error;
  }

  std::string Address(Port port) const { return testing::Loopback(ports_[port]); }
  static std::string Identity(const std::string& prefix, const std::string& name) {
    return absl::StrCat(" --", prefix, "cert-file=", name, ".crt --", prefix, "key-file=", name,
                        ".key ");
  }

  std::string NodeLine(const std::string& flags, const std::string& name = "node",
                       const std::string& peer_name = "node") const {
    return absl::StrCat("synod-node --listen-client-urls=https://", Address(kClient),
                        " --listen-peer-urls=https://", Address(kPeer), Identity("", name),
                        Identity("peer-", peer_name), "--peer-trusted-ca-file=root.crt ", flags);
  }
  std::string BalancerLine(const std::string& flags) const {
    return absl::StrCat("synod-balancer --listen=", Address(kFront),
                        " --admin-listen=", Address(kAdmin),
                        " --admin-grpc-listen=", Address(kAdminGrpc), " ", flags);
  }

  // Starts a process and waits until it serves.
  void Start(const std::string& log, const std::string& line) {
    processes_.push_back(
        std::make_unique<testing::Process>(Shell("exec " + line), directory_ / log));
    ASSERT_TRUE(Logs(log, "serving")) << testing::ReadFile(directory_ / log);
  }
  bool Logs(const std::string& log, const std::string& text) const {
    return testing::Await(
        kLimit, [&] { return absl::StrContains(testing::ReadFile(directory_ / log), text); });
  }

  // Uses TLS 1.2, whose handshake does not end before the server has verified the client.
  bool Accepts(Port port, const std::string& name, const std::string& flags = "") const {
    return Run(absl::StrCat("openssl s_client -tls1_2 -alpn h2 -cert ", name, ".crt -key ", name,
                            ".key -connect ", Address(port), " ", flags, " < /dev/null"))
               .exit_code == 0;
  }

  const std::vector<int> ports_ = testing::FreePorts(kPortCount);
  const testing::TempDir directory_;
  std::vector<std::unique_ptr<testing::Process>> processes_;
};

TEST_F(CertificatesTest, AllowedNamesKeepClientsOffThePeerPort) {
  const std::string one_ca = "--trusted-ca-file=root.crt ";
  EXPECT_THAT(Run(NodeLine(one_ca + "--check-config")).error,
              HasSubstr("warning: client certificates are also accepted on the peer port"));
  const std::string flags =
      one_ca + "--peer-cert-allowed-cn=other,node --client-cert-allowed-hostname=a,alice.example ";
  EXPECT_EQ(Run(NodeLine(flags + "--check-config")).error, "");
  EXPECT_THAT(Run(NodeLine(flags + "--peer-cert-allowed-hostname=a --check-config")).error,
              HasSubstr("mutually exclusive"));
  EXPECT_THAT(Run(NodeLine("--client-cert-allowed-hostname=a --check-config")).error,
              HasSubstr("needs --trusted-ca-file"));
  ASSERT_NO_FATAL_FAILURE(Start("node.log", NodeLine(flags)));
  EXPECT_TRUE(Accepts(kPeer, "node"));
  EXPECT_FALSE(Accepts(kPeer, "alice"));
  EXPECT_TRUE(Logs("node.log", "none of the allowed names"));
  EXPECT_TRUE(Accepts(kClient, "alice"));
  EXPECT_FALSE(Accepts(kClient, "node"));
}

TEST_F(CertificatesTest, ARevokedCertificateIsRejectedOnEveryPortWithoutARestart) {
  Must("ca root -gencrl -out crl");
  ASSERT_NO_FATAL_FAILURE(Start(
      "node.log", NodeLine("--trusted-ca-file=root.crt --client-crl-file=crl --peer-crl-file=crl "
                           "--peer-cert-allowed-hostname=127.0.0.1,alice.example")));
  ASSERT_NO_FATAL_FAILURE(Start(
      "balancer.log", BalancerLine(absl::StrCat(
                          Identity("", "node"), Identity("admin-", "node"), "--backends=",
                          Address(kClient), " --trusted-ca-file=root.crt --client-crl-file=crl",
                          " --admin-trusted-ca-file=root.crt --admin-crl-file=crl"))));
  const Port ports[] = {kClient, kPeer, kFront, kAdmin, kAdminGrpc};
  for (const Port port : ports) EXPECT_TRUE(Accepts(port, "alice", "-sess_out session")) << port;
  EXPECT_NE(Run("test -s session").exit_code, 0) << "a session could be resumed";
  Must(R"(ca root -revoke alice.crt && ca root -gencrl | openssl crl -outform DER -out new &&
      mv new crl)");
  for (const Port port : ports) {
    EXPECT_TRUE(testing::Await(kLimit, [&] { return !Accepts(port, "alice"); })) << port;
    EXPECT_TRUE(Accepts(port, "node")) << port;
  }
  EXPECT_TRUE(Logs("node.log", "certificate revoked"));
}

TEST_F(CertificatesTest, AnIntermediateCaIsTrustedWithoutItsRoot) {
  Must("issue root middle basicConstraints=critical,CA:TRUE && issue middle leaf $local_names");
  ASSERT_NO_FATAL_FAILURE(Start("node.log", NodeLine("--trusted-ca-file=middle.crt", "leaf")));
  EXPECT_FALSE(Accepts(kClient, "alice"));
  ASSERT_NO_FATAL_FAILURE(
      Start("balancer.log",
            BalancerLine(absl::StrCat("--backends=", Address(kClient), Identity("backend-", "leaf"),
                                      "--backend-trusted-ca-file=middle.crt"))));
  Must("synodctl --cacert=middle.crt --cert=leaf.crt --key=leaf.key put a b --endpoints=" +
       Address(kClient));
  Must("synodctl put a c --endpoints=" + Address(kFront));
}

TEST_F(CertificatesTest, TheBalancerLogsTheCurrentReasonForAnUnreachableBackend) {
  ASSERT_NO_FATAL_FAILURE(
      Start("balancer.log",
            BalancerLine("--backend-trusted-ca-file=alice.crt --backends=" + Address(kClient))));
  ASSERT_TRUE(Logs("balancer.log", "Connection refused"));
  ASSERT_NO_FATAL_FAILURE(Start("node.log", NodeLine("")));
  EXPECT_TRUE(Logs("balancer.log", "certificate verify failed"));
}

TEST_F(CertificatesTest, BackendsFromDnsAreVerifiedByName) {
  Must("issue root named subjectAltName=DNS:localhost");
  ASSERT_NO_FATAL_FAILURE(Start("node.log", NodeLine("", "named")));
  ASSERT_NO_FATAL_FAILURE(Start(
      "balancer.log", BalancerLine(absl::StrCat("--backend-trusted-ca-file=root.crt ",
                                                "--backends=dns:///localhost:", ports_[kClient]))));
  EXPECT_TRUE(testing::Await(kLimit, [&] {
    return Run("synodctl put a b --endpoints=" + Address(kFront)).exit_code == 0;
  }));
}

TEST_F(CertificatesTest, ExpiredAndExpiringCertificatesAreReported) {
  Must(R"sh(issue root old $local_names -startdate $(at '-1 year') -enddate $(at '-1 day') &&
      issue root soon $local_names -startdate $(at '-1 year') -enddate $(at '+1 day'))sh");
  const std::string node = NodeLine("", "soon", "old");
  const std::string balancer = BalancerLine(Identity("", "old") + "--backends=" + Address(kClient));
  const testing::Finished check = Run(node + " --check-config");
  EXPECT_EQ(check.exit_code, 1);
  EXPECT_THAT(check.error, HasSubstr("warning: the certificate in --cert-file expires at"));
  EXPECT_THAT(check.error, HasSubstr("the certificate in --peer-cert-file expired at"));
  EXPECT_THAT(Run(balancer + " --check-config").error, HasSubstr("--cert-file expired at"));

  ASSERT_NO_FATAL_FAILURE(Start("node.log", node));
  ASSERT_NO_FATAL_FAILURE(Start("balancer.log", balancer));
  EXPECT_TRUE(Logs("node.log", "certificate expires soon flag=cert-file"));
  EXPECT_TRUE(Logs("balancer.log", "certificate expired flag=cert-file"));
  for (const Port port : {kClient, kFront}) {
    EXPECT_THAT(Run("curl -sk https://" + Address(port) + "/metrics").output,
                HasSubstr("synod_certificate_expiry_timestamp_seconds{flag=\"cert-file\"} "));
  }
  const std::string doctor =
      absl::StrCat("synodctl --cacert=root.crt doctor --endpoints=", Address(kClient));
  const testing::Finished report = Run(doctor + "," + Address(kFront));
  EXPECT_EQ(report.exit_code, 5);
  EXPECT_THAT(report.output, HasSubstr("--cert-file expires at"));
  EXPECT_THAT(report.output, HasSubstr("--peer-cert-file expired at"));
  EXPECT_THAT(report.output, HasSubstr("certificate has expired"));

  Must("issue root old $local_names");
  EXPECT_TRUE(testing::Await(kLimit, [&] { return Run(doctor).exit_code == 0; }));
}

}  // namespace
}  // namespace synod::e2e
