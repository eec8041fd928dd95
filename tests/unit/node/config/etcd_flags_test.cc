// Tests configurations that were written for etcd.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "services/node/auto_tls.h"
#include "services/node/config/options.h"
#include "tests/support/process/temp_dir.h"

namespace synod::node {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

class EtcdFlagsTest : public ::testing::Test {
 protected:
  static absl::StatusOr<NodeOptions> Parse(const std::vector<std::string>& arguments,
                                           const Flags::Values& environment = {}) {
    std::vector<const char*> argv = {"synod-node"};
    for (const std::string& argument : arguments) argv.push_back(argument.c_str());
    const auto parsed = ParseNodeOptions(static_cast<int>(argv.size()), argv.data(), environment);
    if (!parsed.ok()) return parsed.status();
    return parsed->options;
  }

  static std::string Error(const std::vector<std::string>& arguments,
                           const Flags::Values& environment = {}) {
    return std::string(Parse(arguments, environment).status().message());
  }

  // Writes a configuration file and returns the flag that selects it.
  std::string File(const std::string& text) const {
    testing::WriteFile(dir_ / "etcd.yml", text);
    return "--config-file=" + dir_ / "etcd.yml";
  }

  const testing::TempDir dir_;
};

TEST_F(EtcdFlagsTest, EtcdVariablesRankBelowOwnVariables) {
  const auto options = Parse({"--name=flag"}, {{"ETCD_NAME", "etcd"},
                                               {"ETCD_DATA_DIR", "etcd"},
                                               {"SYNOD_NODE_DATA_DIR", "synod"},
                                               {"ETCD_MAX_TXN_OPS", "2"},
                                               {"ETCD_BCRYPT_COST", ""}});
  ASSERT_TRUE(options.ok()) << options.status();
  EXPECT_EQ(options->name, "flag");
  EXPECT_EQ(options->data_dir, "synod");
  EXPECT_EQ(options->max_txn_ops, 2);
}

TEST_F(EtcdFlagsTest, SettingsThatEtcdIgnoresNextToFileNeverApplySilently) {
  const std::string file = File("max-txn-ops: 1\ndata-dir: file");
  EXPECT_THAT(Error({file}, {{"ETCD_FORCE_NEW_CLUSTER", "true"}}),
              HasSubstr("ETCD_FORCE_NEW_CLUSTER is ambiguous"));
  EXPECT_THAT(Error({file}, {{"ETCD_DATA_DIR", "etcd"}}), HasSubstr("ETCD_DATA_DIR is ambiguous"));

  const auto options = Parse({"--data-dir=flag"}, {{"ETCD_CONFIG_FILE", dir_ / "etcd.yml"},
                                                   {"ETCD_DATA_DIR", "etcd"},
                                                   {"ETCD_MAX_TXN_OPS", "1"}});
  ASSERT_TRUE(options.ok()) << options.status();
  EXPECT_EQ(options->data_dir, "flag");
  EXPECT_THAT(options->warnings, ElementsAre(HasSubstr("--data-dir overrides --config-file")));
}

TEST_F(EtcdFlagsTest, WarningsOmitValuesAndKubernetesVariables) {
  const auto options = Parse({}, {{"ETCD_ROOT_PASSWORD", "secret"},
                                  {"ETCD_DISCOVERY_PASSWORD", "secret"},
                                  {"ETCDCTL_API", "3"},
                                  {"ETCD_SERVICE_HOST", "10.96.0.5"},
                                  {"ETCD_PORT", "tcp://10.96.0.5:2379"},
                                  {"ETCD_CLIENT_PORT_2379_TCP_ADDR", "10.96.0.5"}});
  ASSERT_TRUE(options.ok()) << options.status();
  EXPECT_THAT(options->warnings,
              ElementsAre("ignoring unknown environment variable ETCD_ROOT_PASSWORD",
                          "ETCD_DISCOVERY_PASSWORD has no effect: it applies only to discovery, "
                          "which Synod does not use"));
}

TEST_F(EtcdFlagsTest, RejectsMisspelledSecurityVariable) {
  EXPECT_THAT(Error({}, {{"ETCD_CLIENT_CERT_AUHT", "true"}}),
              HasSubstr("ETCD_CLIENT_CERT_AUHT (did you mean ETCD_CLIENT_CERT_AUTH?)"));
  EXPECT_THAT(Error({}, {{"ETCD_TRUSTED_CAFILE", "ca.crt"}}),
              HasSubstr("did you mean ETCD_TRUSTED_CA_FILE?"));
  // Scripts and images use such variables for their own purposes.
  EXPECT_EQ(Error({}, {{"ETCD_CERT", "a"}, {"ETCD_KEY", "b"}, {"ETCD_CONF_FILE", "c"}}), "");
}

TEST_F(EtcdFlagsTest, RejectsUnsafeSettingFromEverySourceUnlessOverridden) {
  EXPECT_THAT(Error({"-unsafe-no-fsync"}), HasSubstr("--unsafe-no-fsync is not supported: "));
  EXPECT_THAT(Error({}, {{"ETCD_UNSAFE_NO_FSYNC", "True"}}),
              HasSubstr("ETCD_UNSAFE_NO_FSYNC is not supported"));
  EXPECT_THAT(Error({File("unsafe-no-fsync: yes\n")}),
              HasSubstr("key \"unsafe-no-fsync\" is not supported"));
  EXPECT_THAT(Error({"--unsafe-no-fsync=maybe"}), HasSubstr("is not true or false"));
  EXPECT_THAT(Error({File("client-transport-security:\n  cert-flie: a\n")}),
              HasSubstr("unknown key \"client-transport-security.cert-flie\""));
  EXPECT_EQ(Error({"--unsafe-no-fsync=false"}, {{"ETCD_UNSAFE_NO_FSYNC", "true"}}), "");
}

TEST_F(EtcdFlagsTest, AcceptsEarlierNamesAndFeatureGates) {
  EXPECT_FALSE(Parse({})->initial_corrupt_check);
  EXPECT_TRUE(Parse({"--experimental-initial-corrupt-check"})->initial_corrupt_check);
  const auto options = Parse({"--feature-gates=InitialCorruptCheck=true, LeaseCheckpoint=true",
                              "--feature-gates=CompactHashCheck=true", "--corrupt-check-time=0",
                              "--experimental-watch-progress-notify-interval=5s"});
  ASSERT_TRUE(options.ok()) << options.status();
  EXPECT_TRUE(options->initial_corrupt_check);
  EXPECT_EQ(options->corrupt_check_time, kDefaultCorruptCheckTime);
  EXPECT_EQ(options->watch_progress_notify_interval, absl::Seconds(5));
  EXPECT_THAT(options->warnings, IsEmpty());

  EXPECT_THAT(Error({"--feature-gates=name=true"}), HasSubstr("unknown feature gate \"name\""));
  EXPECT_THAT(Error({"--feature-gates=InitialCorruptCheck"}), HasSubstr("is not true or false"));
  EXPECT_THAT(
      Error({"--feature-gates=InitialCorruptCheck=false", "--experimental-initial-corrupt-check"}),
      HasSubstr("conflicts with --feature-gates: InitialCorruptCheck"));
  EXPECT_THAT(Error({File("corrupt-check-time: 1h\nexperimental-corrupt-check-time: 2h\n")}),
              HasSubstr("conflicts with"));
}

TEST_F(EtcdFlagsTest, NumbersInYamlHaveTheUnitsOfEtcd) {
  const auto options = Parse(
      {File("experimental-watch-progress-notify-interval: 5000000000\n"
            "corrupt-check-time: 0\ngrpc-keepalive-interval: 30s\nelection-timeout: 2500\n")});
  ASSERT_TRUE(options.ok()) << options.status();
  EXPECT_EQ(options->watch_progress_notify_interval, absl::Seconds(5));
  EXPECT_EQ(options->corrupt_check_time, absl::ZeroDuration());
  EXPECT_EQ(options->keepalive_interval, absl::Seconds(30));
  EXPECT_EQ(options->election_timeout, absl::Milliseconds(2500));
  EXPECT_THAT(Error({File(R"({"corrupt-check-time": 5000})")}), HasSubstr("has no unit"));
}

// The file has the unusual settings of etcd's sample configuration.
TEST_F(EtcdFlagsTest, AcceptsEmptyKeysAndHarmlessValuesInYaml) {
  const auto options = Parse({File(R"(
data-dir:
discovery:
discovery-fallback: 'proxy'
strict-reconfig-check: false
enable-pprof: true
proxy: 'off'
peer-transport-security:
  cert-file:
  auto-tls: false
socket-options: {reuse-address: true}
logger: zap
log-outputs: [stderr, stdout]
force-new-cluster: false
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-max-version: 'TLS1.3'
)")});
  ASSERT_TRUE(options.ok()) << options.status();
  EXPECT_FALSE(options->strict_reconfig_check);
  EXPECT_EQ(options->log_outputs, "stderr,stdout");
  EXPECT_EQ(options->peer_client_tls.policy.cipher_suites, "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384");
  EXPECT_THAT(options->warnings,
              ElementsAre(HasSubstr("discovery-fallback"), HasSubstr("enable-pprof")));
}

TEST_F(EtcdFlagsTest, HttpListenerServesApiOnlyWithGateway) {
  const std::string flag = "--listen-client-http-urls=http://a:1";
  EXPECT_THAT(UrlStrings(Parse({flag})->listen.client),
              ElementsAre("http://localhost:2379", "http://a:1"));
  const auto options = Parse({flag, "--enable-grpc-gateway=false"});
  EXPECT_THAT(UrlStrings(options->listen.client), ElementsAre("http://localhost:2379"));
  EXPECT_THAT(UrlStrings(options->listen.metrics), ElementsAre("http://a:1"));
}

TEST_F(EtcdFlagsTest, AdvertisesOnlyTcpPeerListeners) {
  EXPECT_EQ(Parse({"--listen-peer-urls=http://a:1,unix:///p, http://b:1"})->initial_cluster,
            *ParseCluster("default=http://a:1,default=http://b:1"));
  EXPECT_EQ(Parse({"--listen-peer-urls=unix://localhost:0"})->initial_cluster,
            *ParseCluster("default=http://localhost:2380"));
}

TEST_F(EtcdFlagsTest, AcceptsMicrosecondsAsGoWritesThem) {
  EXPECT_EQ(Parse({"--grpc-keepalive-timeout=500\u00b5s"}).value().keepalive_timeout,
            absl::Microseconds(500));
  EXPECT_EQ(Parse({"--auto-compaction-retention=1s5\u03bcs"}).value().retention_period,
            absl::Microseconds(1'000'005));
}

TEST_F(EtcdFlagsTest, WarnsIfV2ApiIsEnabled) {
  EXPECT_THAT(Parse({}, {{"ETCD_ENABLE_V2", "true"}}).value().warnings,
              ElementsAre("ETCD_ENABLE_V2 has no effect: Synod serves only the v3 API"));
}

TEST_F(EtcdFlagsTest, AutoTlsNeverDisablesConfiguredVerification) {
  EXPECT_TRUE(Parse({"--auto-tls"}).value().verify_peers);
  EXPECT_FALSE(Parse({File("peer-transport-security:\n  auto-tls: yes\n")}).value().verify_peers);
  EXPECT_THAT(Error({"--peer-auto-tls", "--peer-trusted-ca-file=ca"}),
              HasSubstr("cannot verify peers"));
  EXPECT_THAT(Error({"--peer-auto-tls", "--peer-cert-file=missing", "--peer-key-file=missing"}),
              HasSubstr("missing: No such file"));
}

TEST_F(EtcdFlagsTest, KeepsSelfSignedCertificateUntilItExpiresSoonOrIsDamaged) {
  const testing::TempDir data_dir;
  const NodeOptions options = Parse({"--peer-auto-tls", "--data-dir=" + data_dir.path()}).value();
  const auto certificate_on_day = [&](int day) {
    EXPECT_EQ(RefreshSelfSignedCertificates(options, absl::FromUnixSeconds(day * 86'400)),
              absl::OkStatus());
    return testing::ReadFile(options.peer_tls.certificate);
  };
  const std::string first = certificate_on_day(1);
  EXPECT_EQ(certificate_on_day(300), first);
  const std::string second = certificate_on_day(350);
  EXPECT_NE(second, first);
  testing::WriteFile(options.peer_tls.key, "");
  EXPECT_NE(certificate_on_day(350), second);
}

}  // namespace
}  // namespace synod::node
