// Tests the local cluster with TLS on every port (up.sh --tls). The balancer's admin ports are its
// client port + 2 (HTTP) and + 3 (gRPC). A node's peer port is its client port + 1, and its metrics
// port is its client port + 2.
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/local_cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/process.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;
using ::testing::IsEmpty;

class TlsTest : public ::testing::Test {
 protected:
  testing::ProcessResult RunSynodctl(const std::string& arguments) const {
    return Run(absl::StrCat("build/release/bin/synodctl --endpoints=", cluster_.endpoint(), " ",
                            arguments));
  }
  // Returns the serial number of the certificate that the server on `port` presents.
  std::string CertificateSerialOnPort(int port) const {
    return Run(absl::StrCat("openssl s_client -connect 127.0.0.1:", port,
                            " < /dev/null 2> /dev/null | openssl x509 -noout -serial"))
        .output;
  }

  testing::ProcessResult Run(const std::string& command_line) const {
    return cluster_.Run(command_line);
  }

  const LocalCluster cluster_{/*tls=*/true};
};

TEST_F(TlsTest, ServesTlsAndRotatesCertificatesWithoutErrors) {
  const std::string ca_flag = "--cacert=build/local/tls/ca.crt ";
  EXPECT_EQ(RunSynodctl(ca_flag + "put a b").output, "OK\n");
  // If the client does not trust the CA, the error message suggests --cacert.
  const auto no_ca_result = RunSynodctl("get a");
  EXPECT_EQ(no_ca_result.exit_code, 2);
  EXPECT_THAT(no_ca_result.error, HasSubstr("--cacert"));
  const auto plaintext_result =
      Run(absl::StrCat("curl -s http://127.0.0.1:", cluster_.port(), "/health"));
  EXPECT_EQ(plaintext_result.output, "This port requires TLS; use https://\n");
  // Test both HTTP/2, which curl negotiates by default, and HTTP/1.1.
  for (const char* version : {"", "--http1.1 "}) {
    const auto response = Run(absl::StrCat("curl -s --cacert build/local/tls/ca.crt ", version,
                                           "https://localhost:", cluster_.port(1), "/version"));
    EXPECT_THAT(response.output, HasSubstr("etcdserver"));
  }

  std::string old_serials[2];
  for (int node = 0; node < 2; ++node)
    old_serials[node] = CertificateSerialOnPort(cluster_.port(node));
  EXPECT_THAT(old_serials[0], HasSubstr("serial="));
  // Rotate the certificates under load. Each `synodctl put` opens a new connection, possibly after
  // the key file has been replaced but before the certificate file has. Meanwhile, synod-bench
  // keeps its existing connections open.
  const auto puts_result = Run(absl::StrCat(
      "{ build/release/bin/synod-bench --cacert=build/local/tls/ca.crt",
      " --endpoints=127.0.0.1:", cluster_.port(),
      " --operation=put --keys=100 --rate=500 --duration=3s > load 2>&1 & }; load=$!; ",
      "for i in {1..40}; do build/release/bin/synodctl ", ca_flag,
      "--endpoints=", cluster_.endpoint(), " put a $i > /dev/null || exit 1; ",
      "[ $i != 10 ] || deploy/local/certificates.sh build/local/tls node balancer & done; ",
      "wait $load || cat load >&2; wait"));
  EXPECT_EQ(puts_result.exit_code, 0) << puts_result.error;
  EXPECT_THAT(puts_result.error, IsEmpty());
  for (int node = 0; node < 2; ++node) {  // 0 is the balancer, and 1 is the first node.
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      return CertificateSerialOnPort(cluster_.port(node)) != old_serials[node];
    }));
  }
  EXPECT_EQ(RunSynodctl(ca_flag + "put a c").output, "OK\n");
}

TEST_F(TlsTest, KeepsOldCertificateIfNewKeyDoesNotMatch) {
  const std::vector<int> ports = {cluster_.port(), cluster_.port() + 2, cluster_.port() + 3};
  const std::string old_serial = CertificateSerialOnPort(ports[0]);
  Run("cp build/local/tls/node.key build/local/tls/balancer.key");
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return CertificateSerialOnPort(ports[0]) == old_serial &&
           Run("grep 'failed to reload certificates' build/local/balancer.log").exit_code == 0;
  }));
  for (const int port : ports) EXPECT_EQ(CertificateSerialOnPort(port), old_serial) << port;

  Run("deploy/local/certificates.sh build/local/tls balancer");
  const std::string new_serial =
      Run("openssl x509 -noout -serial -in build/local/tls/balancer.crt").output;
  ASSERT_NE(new_serial, old_serial);
  for (const int port : ports) {
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      return CertificateSerialOnPort(port) == new_serial;
    })) << port;
  }
}

TEST_F(TlsTest, PeerPortRequiresCertificateFromPeerCa) {
  const auto connect_to_peer_port = [&](const std::string& cert_flags) {
    return Run(absl::StrCat("curl -s --cacert build/local/tls/peer/ca.crt ", cert_flags,
                            " https://localhost:", cluster_.port(1) + 1))
        .exit_code;
  };
  ASSERT_EQ(Run("deploy/local/certificates.sh foreign node").exit_code, 0);
  EXPECT_EQ(connect_to_peer_port(
                "--cert build/local/tls/peer/node.crt --key build/local/tls/peer/node.key"),
            0);
  EXPECT_NE(connect_to_peer_port(
                "--cert build/local/tls/balancer.crt --key build/local/tls/balancer.key"),
            0);
  EXPECT_NE(connect_to_peer_port("--cert foreign/node.crt --key foreign/node.key"), 0);
  EXPECT_NE(connect_to_peer_port(""), 0);
}

// up.sh writes a key through the balancer. A successful restart therefore also shows that the
// balancer presents its client certificate to the nodes.
// Tier: default
TEST_F(TlsTest, EveryPortSupportsClientCertAuth) {
  const auto restart_result = Run(absl::StrCat("export SYNOD_PORT=", cluster_.port(), R"(
      tls=$PWD/build/local/tls
      deploy/local/certificates.sh $tls client && deploy/local/certificates.sh foreign client
      export SYNODCTL_CERT=$tls/client.crt SYNODCTL_KEY=$tls/client.key
      export SYNOD_{NODE,BALANCER,BALANCER_ADMIN}_{CLIENT_CERT_AUTH=true,TRUSTED_CA_FILE=$tls/ca.crt}
      export SYNOD_BALANCER_BACKEND_{CERT_FILE=$tls/balancer.crt,KEY_FILE=$tls/balancer.key}
      deploy/local/down.sh && deploy/local/up.sh --tls)"));
  ASSERT_EQ(restart_result.exit_code, 0) << restart_result.error;
  const std::string bench = absl::StrCat(
      "build/release/bin/synod-bench --cacert=build/local/tls/ca.crt --keys=1 --warmup=0s ",
      "--duration=100ms --endpoints=https://127.0.0.1:", cluster_.port(1));
  const std::string certificate =
      " --cert=build/local/tls/client.crt --key=build/local/tls/client.key";
  EXPECT_EQ(Run(bench).exit_code, 1);
  EXPECT_EQ(Run(bench + certificate).exit_code, 0);

  // Use TLS 1.2, because a TLS 1.2 handshake completes only after the server has verified the
  // client's certificate.
  const auto can_connect = [&](int port, const std::string& cert_flags) {
    return Run(absl::StrCat("openssl s_client -tls1_2 -alpn h2 ", cert_flags,
                            " -connect 127.0.0.1:", port, " < /dev/null"))
               .exit_code == 0;
  };
  const int balancer_port = cluster_.port();
  const int node_port = cluster_.port(1);
  for (const int port :
       {balancer_port, balancer_port + 2, balancer_port + 3, node_port, node_port + 2}) {
    EXPECT_TRUE(
        can_connect(port, "-cert build/local/tls/client.crt -key build/local/tls/client.key"))
        << port;
    EXPECT_FALSE(can_connect(port, "-cert foreign/client.crt -key foreign/client.key")) << port;
    EXPECT_FALSE(can_connect(port, "")) << port;
  }
}

TEST_F(TlsTest, HonorsMinVersionAndCipherSuiteFlags) {
  const auto restart_result = Run(absl::StrCat(
      "export SYNOD_PORT=", cluster_.port(),
      " SYNOD_NODE_CIPHER_SUITES=TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305",
      " SYNOD_BALANCER_TLS_MIN_VERSION=TLS1.3; deploy/local/down.sh && deploy/local/up.sh --tls"));
  ASSERT_EQ(restart_result.exit_code, 0) << restart_result.error;
  const auto can_connect = [&](int port, const std::string& tls_flags) {
    return Run(absl::StrCat(
                   "cd build/local/tls/peer; openssl s_client -cert node.crt -key node.key ",
                   tls_flags, " -connect 127.0.0.1:", port, " < /dev/null"))
               .exit_code == 0;
  };
  EXPECT_TRUE(can_connect(cluster_.port(), "-tls1_3"));
  EXPECT_FALSE(can_connect(cluster_.port(), "-tls1_2"));
  for (const int port : {cluster_.port(1), cluster_.port(1) + 1}) {
    EXPECT_TRUE(can_connect(port, "-tls1_2 -cipher CHACHA20")) << port;
    EXPECT_FALSE(can_connect(port, "-tls1_2 -cipher AESGCM")) << port;
  }
}

TEST_F(TlsTest, CheckConfigFlagReportsBadFilesAndCipherSuites) {
  for (const char* program :
       {"synod-node --listen-client-urls=https://a:1", "synod-balancer --backends=a:1"}) {
    const auto check_config = [&](const std::string& flags) {
      return Run(absl::StrCat("cd build/local/tls; ../../release/bin/", program,
                              " --check-config --cert-file=node.crt ", flags))
          .error;
    };
    EXPECT_THAT(check_config("--key-file=node.key"), IsEmpty());
    EXPECT_THAT(check_config("--key-file=none"), HasSubstr("none: No such file"));
    EXPECT_THAT(check_config("--key-file=balancer.key"),
                HasSubstr("not a valid private key for node.crt"));
    EXPECT_THAT(check_config("--key-file=node.key --cipher-suites=ROT13"),
                HasSubstr("'ROT13' is not a known cipher suite"));
    EXPECT_THAT(check_config("--key-file=node.key --cipher-suites=TLS_RSA_WITH_NULL_SHA256"),
                HasSubstr("lacks encryption or authentication"));
    EXPECT_THAT(check_config("--key-file=node.key --cipher-suites=TLS_AES_128_GCM_SHA256"),
                HasSubstr("--tls-min-version"));
  }
}

// Both 127.0.0.1 and 0.0.0.0 reach this machine, but the certificate lists only 127.0.0.1.
TEST_F(TlsTest, RejectsServerHostnameMismatch) {
  const auto run_bench = [&](const std::string& host) {
    return Run(absl::StrCat("build/release/bin/synod-bench --cacert=build/local/tls/ca.crt ",
                            "--keys=1 --warmup=0s --duration=100ms --endpoints=", host, ":",
                            cluster_.port(1)));
  };
  EXPECT_EQ(run_bench("127.0.0.1").exit_code, 0);
  EXPECT_THAT(run_bench("0.0.0.0").error, HasSubstr("mismatch"));
}

}  // namespace
}  // namespace synod::e2e
