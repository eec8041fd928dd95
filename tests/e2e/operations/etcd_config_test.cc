// Starts nodes with configurations that were written for etcd: ETCD_* variables, etcd's YAML file,
// kubeadm's flags, and several listeners.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <csignal>
#include <filesystem>
#include <iostream>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/cleanup/cleanup.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/substitute.h"
#include "common/limits/descriptor_budget.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/security.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/process.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;
using testing::Loopback;
using ::testing::Not;
using Arguments = std::vector<std::string>;

constexpr int kMembers = 3;

class EtcdConfigTest : public ::testing::Test {
 protected:
  ~EtcdConfigTest() override {
    for (int i = 0; i < kMembers && HasFailure(); ++i) std::cerr << Log(i);
  }

  static std::string Name(int i) { return absl::StrCat("infra", i); }
  std::string ClientAddress(int i) const { return Loopback(ports_[i]); }
  std::string ClientUrl(int i) const { return "https://" + ClientAddress(i); }
  std::string PeerUrl(int i) const { return "https://" + Loopback(ports_[kMembers + i]); }
  int SparePort(int i) const { return ports_[2 * kMembers + i]; }
  std::string InitialCluster() const {
    return absl::StrCat("infra0=", PeerUrl(0), ",infra1=", PeerUrl(1), ",infra2=", PeerUrl(2));
  }
  std::string Log(int i) const { return testing::ReadFile(dir_ / (Name(i) + ".log")); }

  void Start(int i, Arguments flags, std::map<std::string, std::string> environment = {}) {
    flags.insert(flags.begin(), Program("synod-node"));
    nodes_[i] = std::make_unique<testing::Process>(testing::Command{flags, std::move(environment)},
                                                   dir_ / (Name(i) + ".log"));
  }

  // Starts a member of a cluster without TLS.
  void StartPlain(int i, std::map<std::string, std::string> environment = {}) {
    Arguments flags = ClusterFlags(i);
    for (std::string& flag : flags) absl::StrReplaceAll({{"https:", "http:"}}, &flag);
    Start(i, flags, std::move(environment));
  }

  Arguments ClusterFlags(int i) const {
    return {"--name=" + Name(i), "--data-dir=" + dir_ / Name(i),
            "--listen-client-urls=" + ClientUrl(i), "--listen-peer-urls=" + PeerUrl(i),
            "--initial-cluster=" + InitialCluster()};
  }

  bool AwaitBody(int i, const std::string& path, const std::string& text) const {
    return testing::Await(kTimeout, [&] {
      return absl::StrContains(testing::HttpGet(ClientAddress(i), path).body, text);
    });
  }

  void Stop(int i) {
    nodes_[i]->Signal(SIGTERM);
    EXPECT_EQ(nodes_[i]->WaitForExit(kTimeout), 0);
  }

  // Runs synodctl until it succeeds, and returns its output.
  static std::string Ctl(Arguments arguments, const Credentials& credentials) {
    for (const std::string& flag : CtlFlags(credentials)) arguments.insert(arguments.begin(), flag);
    arguments.insert(arguments.begin(), Program("synodctl"));
    testing::ProcessResult result;
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      result = testing::RunToCompletion({arguments}, kTimeout);
      return result.exit_code == 0;
    })) << result.error;
    return result.output;
  }

  std::string TlsCtl(int i, Arguments arguments) const {
    arguments.insert(arguments.begin(), "--endpoints=" + ClientUrl(i));
    return Ctl(arguments, certificates_.ClientCredentials());
  }

  // Returns the response body, or an empty string if the request or the TLS handshake fails.
  static std::string Curl(Arguments arguments) {
    arguments.insert(arguments.begin(), {"curl", "--silent", "--noproxy", "*"});
    return testing::RunToCompletion({arguments}, kTimeout).output;
  }

  // Returns the curl arguments for requesting `url` with the client certificate.
  Arguments WithCertificate(const std::string& url) const {
    const Credentials files = certificates_.ClientCredentials();
    return {"--cacert", files.ca_file, "--cert", files.cert_file, "--key", files.key_file, url};
  }

  void ExpectOneClusterWithMutualTls() {
    EXPECT_EQ(TlsCtl(0, {"put", "k", "v"}), "OK\n");
    for (int i = 0; i < kMembers; ++i) {
      EXPECT_EQ(TlsCtl(i, {"get", "k"}), "k\nv\n");
      EXPECT_THAT(TlsCtl(0, {"member", "list"}), HasSubstr(Name(i) + ", " + PeerUrl(i)));
      EXPECT_THAT(Log(i),
                  Not(::testing::ContainsRegex("no effect| unknown|without a certificate")));
    }
    EXPECT_THAT(Curl(WithCertificate(ClientUrl(0) + "/version")), HasSubstr("etcdserver"));
    EXPECT_THAT(Curl({ClientAddress(0) + "/version"}), HasSubstr("This port requires TLS"));
    for (const std::string& url : {ClientUrl(0), PeerUrl(0)}) {
      EXPECT_EQ(Curl({"--insecure", "--include", url + "/version"}), "") << url;
    }
  }

  // Returns the command line of kubeadm's static pod, except for the flags that depend on
  // kubeadm's version. If the advertise address is 127.0.0.1, kubeadm lists the client URL twice.
  Arguments KubeadmFlags(int i) const {
    return {"--advertise-client-urls=" + ClientUrl(i),
            "--cert-file=" + dir_ / "client/node.crt",
            "--client-cert-auth=true",
            "--data-dir=" + dir_ / Name(i),
            "--initial-advertise-peer-urls=" + PeerUrl(i),
            "--initial-cluster=" + InitialCluster(),
            "--key-file=" + dir_ / "client/node.key",
            "--listen-client-urls=" + ClientUrl(i) + "," + ClientUrl(i),
            "--listen-metrics-urls=http://" + Loopback(SparePort(i)),
            "--listen-peer-urls=" + PeerUrl(i),
            "--name=" + Name(i),
            "--peer-cert-file=" + dir_ / "peer/node.crt",
            "--peer-client-cert-auth=true",
            "--peer-key-file=" + dir_ / "peer/node.key",
            "--peer-trusted-ca-file=" + dir_ / "peer/ca.crt",
            "--snapshot-count=10000",
            "--trusted-ca-file=" + dir_ / "client/ca.crt"};
  }

  const testing::TempDir dir_;
  const Certificates certificates_{dir_.path()};
  const std::vector<int> ports_ = testing::FreePorts(3 * kMembers);
  std::unique_ptr<testing::Process> nodes_[kMembers];
};

TEST_F(EtcdConfigTest, GrowsAsInstallersExpect) {
  EXPECT_THAT(testing::RunToCompletion({{Program("synod-node"), "--version"}}, kTimeout).output,
              HasSubstr("\netcd Version: 3.7.0\n"));
  std::string members;
  for (int i = 0; i < kMembers; ++i) {
    const std::string peer_url = "http://" + Loopback(ports_[kMembers + i]);
    absl::StrAppend(&members, i == 0 ? "" : ",", Name(i), "=", peer_url);
    // With five election timeouts instead of etcd's five seconds, Ctl() would give up.
    const std::string endpoints = "--endpoints=" + ClientAddress(0);
    const std::string added =
        i == 0 ? ""
               : Ctl({endpoints, "member", "add", Name(i), "--learner", "--peer-urls=" + peer_url},
                     {});
    Start(i, {"--name=" + Name(i), "--data-dir=" + dir_ / Name(i), "--election-timeout=50000",
              "--heartbeat-interval=500", "--listen-client-urls=http://" + ClientAddress(i),
              "--listen-peer-urls=" + peer_url, "--initial-cluster=" + members,
              i == 0 ? "--initial-cluster-state=new" : "--initial-cluster-state=existing"});
    ASSERT_TRUE(
        testing::Await(kTimeout, [&] { return absl::StrContains(Log(i), "ready to serve"); }));
    if (i == 0) continue;
    const auto promotion = testing::RunToCompletion(
        {{Program("synodctl"), endpoints, "member", "promote", Name(i)}}, kTimeout);
    ASSERT_EQ(promotion.exit_code, 0) << added << promotion.error;
  }
}

TEST_F(EtcdConfigTest, FormsTlsClusterFromVariables) {
  for (int i = 0; i < kMembers; ++i) {
    Start(i, {},
          {{"ETCD_NAME", Name(i)},
           {"ETCD_DATA_DIR", dir_ / Name(i)},
           {"ETCD_LISTEN_CLIENT_URLS", ClientUrl(i)},
           {"ETCD_LISTEN_PEER_URLS", PeerUrl(i)},
           {"ETCD_INITIAL_ADVERTISE_PEER_URLS", PeerUrl(i)},
           {"ETCD_INITIAL_CLUSTER", InitialCluster()},
           {"ETCD_CERT_FILE", dir_ / "client/node.crt"},
           {"ETCD_KEY_FILE", dir_ / "client/node.key"},
           {"ETCD_TRUSTED_CA_FILE", dir_ / "client/ca.crt"},
           {"ETCD_CLIENT_CERT_AUTH", "true"},
           {"ETCD_PEER_CERT_FILE", dir_ / "peer/node.crt"},
           {"ETCD_PEER_KEY_FILE", dir_ / "peer/node.key"},
           {"ETCD_PEER_TRUSTED_CA_FILE", dir_ / "peer/ca.crt"},
           {"ETCD_PEER_CLIENT_CERT_AUTH", "True"},
           {"ETCD_PROXY", "off"},
           {"ETCD_SERVICE_HOST", "10.96.0.5"},
           {"SYNOD_NODE_PORT", "tcp://10.96.0.6:2379"}});
  }
  ExpectOneClusterWithMutualTls();
}

// Tier: default
TEST_F(EtcdConfigTest, FormsTlsClusterFromYaml) {
  constexpr char kFile[] = R"(# A member of a three-member cluster.
name: '$0'
data-dir: $1/$0
wal-dir:
listen-client-urls: $2
listen-peer-urls: $3
initial-advertise-peer-urls: $3
initial-cluster: "$4"
client-transport-security:
  cert-file: $1/client/node.crt
  key-file: $1/client/node.key
  client-cert-auth: true
  trusted-ca-file: $1/client/ca.crt
  auto-tls: false
peer-transport-security:
  cert-file: $1/peer/node.crt
  key-file: $1/peer/node.key
  client-cert-file: $1/client/client.crt
  client-key-file: $1/client/client.key
  client-cert-auth: true
  trusted-ca-file: $1/both-cas.crt
  allowed-cn: [node, client]
log-outputs: [stdout]
tls-max-version: TLS1.2
)";
  testing::WriteFile(dir_ / "both-cas.crt", testing::ReadFile(dir_ / "peer/ca.crt") +
                                                testing::ReadFile(dir_ / "client/ca.crt"));
  for (int i = 0; i < kMembers; ++i) {
    const std::string path = dir_ / (Name(i) + ".yml");
    testing::WriteFile(path, absl::Substitute(kFile, Name(i), dir_.path(), ClientUrl(i), PeerUrl(i),
                                              InitialCluster()));
    Start(i, {"--config-file", path});
  }
  ExpectOneClusterWithMutualTls();
  Arguments tls13 = WithCertificate(ClientUrl(0) + "/version");
  tls13.push_back("--tlsv1.3");
  EXPECT_EQ(Curl(tls13), "");
}

TEST_F(EtcdConfigTest, RunsInitialCorruptionCheckWithFlagsOfKubeadm) {
  const auto start = [this](int i) {
    const bool is_before_1_34 = i == 1;
    Arguments flags = KubeadmFlags(i);
    flags.push_back(is_before_1_34 ? "--experimental-initial-corrupt-check=true"
                                   : "--feature-gates=InitialCorruptCheck=true");
    flags.push_back(is_before_1_34 ? "--experimental-watch-progress-notify-interval=5s"
                                   : "--watch-progress-notify-interval=5s");
    Start(i, flags);
  };
  for (int i = 0; i < kMembers; ++i) start(i);
  ExpectOneClusterWithMutualTls();
  for (const int i : {0, 1}) {
    Stop(i);
    start(i);
    EXPECT_EQ(TlsCtl(i, {"get", "k"}), "k\nv\n");
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      return absl::StrContains(Log(i), "initial corruption check") &&
             testing::HttpGet(Loopback(SparePort(i)), "/readyz").status == 200;
    }));
  }
}

TEST_F(EtcdConfigTest, ServesOnEveryListener) {
  const std::string plain = absl::StrCat("0.0.0.0:", SparePort(0));
  const Arguments flags = {
      "-data-dir",
      dir_ / "data",
      "-wal-dir",
      dir_ / "wal",
      "--logger=zap",
      "--metrics=basic",
      "--log-outputs=" + dir_ / "node.log",
      "--enable-grpc-gateway=false",
      "--discovery=",
      "--cert-file=" + dir_ / "client/node.crt",
      "--key-file=" + dir_ / "client/node.key",
      "--peer-cert-file=" + dir_ / "peer/node.crt",
      "--peer-key-file=" + dir_ / "peer/node.key",
      "--peer-trusted-ca-file=" + dir_ / "peer/ca.crt",
      absl::StrCat("--listen-client-urls=", ClientUrl(0), ",http://", plain, ",unix://",
                   dir_ / "plain.sock", ",unixs://", dir_ / "localhost:0"),
      absl::StrCat("--listen-peer-urls=", PeerUrl(0), ",http://", Loopback(SparePort(1))),
      absl::StrCat("--listen-metrics-urls=http://", Loopback(SparePort(2)), ",unix://",
                   dir_ / "metrics.sock")};
  Start(0, flags);
  EXPECT_EQ(TlsCtl(0, {"put", "k", "v"}), "OK\n");
  nodes_[0]->Kill();  // Leaves the socket files behind.
  Start(0, flags);

  const auto get = [](const std::string& endpoint, const Credentials& credentials) {
    return Ctl({"--endpoints=" + endpoint, "get", "k"}, credentials);
  };
  EXPECT_EQ(get(Loopback(SparePort(0)), {}), "k\nv\n");
  EXPECT_EQ(get("unix://" + dir_ / "plain.sock", {}), "k\nv\n");
  EXPECT_EQ(get("unixs://" + dir_ / "localhost:0", certificates_.ClientCredentials()), "k\nv\n");
  EXPECT_NE(testing::HttpGet(Loopback(SparePort(1)), "/").status, 0);
  EXPECT_NE(Curl({"--insecure", "--include", "--cert", dir_ / "peer/node.crt", "--key",
                  dir_ / "peer/node.key", PeerUrl(0)}),
            "");
  const std::string metrics = Curl({"--unix-socket", dir_ / "metrics.sock", "http://x/metrics"});
  EXPECT_THAT(metrics, HasSubstr("grpc_server_handled_total"));
  EXPECT_THAT(metrics, Not(HasSubstr("grpc_server_handling_seconds")));
  EXPECT_THAT(Curl({"--data", R"({"key":"aw=="})", Loopback(SparePort(0)) + "/v3/kv/range"}),
              Not(HasSubstr("kvs")));

  Stop(0);
  EXPECT_FALSE(std::filesystem::exists(dir_ / "plain.sock"));
  EXPECT_TRUE(std::filesystem::exists(dir_ / "wal/identity"));
  EXPECT_THAT(testing::ReadFile(dir_ / "node.log"), HasSubstr("serving"));
  EXPECT_EQ(Log(0), "");
}

TEST_F(EtcdConfigTest, ProbesReportEachCheck) {
  const auto get = [&](const std::string& path) {
    const testing::HttpGetResult result = testing::HttpGet(ClientAddress(0), path);
    return absl::StrCat(result.status, " ", result.body);
  };
  StartPlain(0);
  ASSERT_TRUE(AwaitBody(0, "/livez", "ok"));
  EXPECT_EQ(get("/livez?verbose"), "200 [+]serializable_read ok\nok\n");
  EXPECT_EQ(get("/livez?verbose&exclude=serializable_read"), "200 ok\n");
  EXPECT_EQ(get("/livez/serializable_read"), "200 ok\n");
  EXPECT_EQ(get("/readyz"),
            "503 [-]linearizable_read failed: NO LEADER\n[+]serializable_read ok\n"
            "[+]non_learner ok\n[+]data_corruption ok\n");
  EXPECT_EQ(get("/readyz?exclude=linearizable_read&exclude=unknown"), "200 ok\n");
  EXPECT_EQ(get("/readyz/linearizable_read"), "503 [-]linearizable_read failed: NO LEADER\n");
  EXPECT_EQ(get("/readyz/non_learner?verbose"), "200 [+]non_learner ok\nok\n");
}

TEST_F(EtcdConfigTest, FormsClusterWithGeneratedCertificates) {
  for (int i = 0; i < kMembers; ++i) {
    Start(i, ClusterFlags(i), {{"ETCD_AUTO_TLS", "true"}, {"ETCD_PEER_AUTO_TLS", "true"}});
  }
  const std::string certificate = dir_ / "infra0/fixtures/client/cert.pem";
  EXPECT_EQ(Ctl({"--endpoints=" + ClientUrl(0), "--cacert=" + certificate, "put", "k", "v"}, {}),
            "OK\n");
  EXPECT_THAT(Log(0), HasSubstr("--auto-tls encrypts connections but verifies no identity"));
}

TEST_F(EtcdConfigTest, NotifiesSystemdOnceServingOrWithoutQuorum) {
  const int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  const absl::Cleanup close_socket = [fd] { close(fd); };
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  const std::string path = dir_ / "notify";
  path.copy(address.sun_path, sizeof address.sun_path - 1);
  ASSERT_EQ(bind(fd, reinterpret_cast<sockaddr*>(&address), sizeof address), 0);
  const auto next_message = [fd] {
    char text[256] = {};
    EXPECT_TRUE(testing::Await(kTimeout, [&] { return read(fd, text, sizeof text - 1) > 0; }));
    return std::string(text);
  };
  for (const char* cluster : {"new cluster", "stopped cluster"}) {
    SCOPED_TRACE(cluster);
    for (auto& node : nodes_) node.reset();
    StartPlain(0, {{"NOTIFY_SOCKET", path}});
    EXPECT_THAT(next_message(), HasSubstr("READY=1\nSTATUS=waiting for a quorum"));
    for (const int i : {1, 2}) StartPlain(i);
    EXPECT_THAT(next_message(), HasSubstr("READY=1\nSTATUS=serving"));
    Stop(0);
    EXPECT_THAT(next_message(), HasSubstr("STOPPING=1"));
  }
  StartPlain(0, {{"NOTIFY_SOCKET", path}});
  EXPECT_THAT(next_message(), HasSubstr("READY=1\nSTATUS=serving"));
  EXPECT_EQ(testing::HttpGet(ClientAddress(0), "/readyz").status, 200);
}

TEST_F(EtcdConfigTest, RemovingMemberDisarmsOnlyItsNoSpaceAlarm) {
  using Request = etcdserverpb::AlarmRequest;
  for (int i = 0; i < kMembers; ++i) StartPlain(i, {{"ETCD_STRICT_RECONFIG_CHECK", "false"}});
  for (int i = 0; i < kMembers; ++i) ASSERT_TRUE(AwaitBody(i, "/health", "true"));
  etcdserverpb::StatusResponse status;
  ASSERT_TRUE(Client(ClientAddress(2)).MemberStatus(kTimeout, &status).ok());
  Ctl({"--endpoints=" + ClientAddress(0), "user", "add", "root:secret"}, {});
  Ctl({"--endpoints=" + ClientAddress(0), "auth", "enable"}, {});
  Client client({ClientAddress(0), {.user = "root", .password = "secret"}});
  constexpr uint64_t kUnknownId = 1;
  etcdserverpb::AlarmResponse response;
  for (const uint64_t id : {kUnknownId, status.header().member_id()}) {
    ASSERT_TRUE(
        client.Alarm(Request::ACTIVATE, id, etcdserverpb::NOSPACE, kTimeout, &response).ok());
  }
  ASSERT_TRUE(client.MemberRemove(status.header().member_id(), kTimeout).ok());
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return client.Alarm(Request::GET, 0, etcdserverpb::NONE, kTimeout, &response).ok() &&
           response.alarms_size() == 1;
  }));
  EXPECT_EQ(response.alarms(0).memberid(), kUnknownId);
}

TEST_F(EtcdConfigTest, ExportsStoreMetricsUnderEtcdNames) {
  for (int i = 0; i < kMembers; ++i) StartPlain(i);
  for (int i = 0; i < kMembers; ++i) ASSERT_TRUE(AwaitBody(i, "/health", "true"));
  const auto expect = [&](const std::string& sample) {
    EXPECT_TRUE(AwaitBody(1, "/metrics", "\netcd_" + sample + "\n")) << sample;
  };
  const std::string endpoint = "--endpoints=" + ClientAddress(0);
  for (const char* key : {"a", "a", "b", "c"}) Ctl({endpoint, "put", "--prev-kv", key, "v"}, {});
  Ctl({endpoint, "del", "a", "c"}, {});
  Ctl({endpoint, "compaction", "3"}, {});
  Ctl({endpoint, "lease", "grant", "1"}, {});
  testing::Process watcher({{Program("synodctl"), "--endpoints=" + ClientAddress(1), "watch", "a"}},
                           dir_ / "watch.log");
  for (const char* sample :
       {"mvcc_put_total 4", "mvcc_delete_total 2", "debugging_mvcc_keys_total 1",
        "debugging_mvcc_current_revision 6", "debugging_mvcc_compact_revision 3",
        "debugging_lease_granted_total 1", "debugging_lease_revoked_total 1",
        "debugging_mvcc_watcher_total 1", "debugging_mvcc_watch_stream_total 1",
        "cluster_version{cluster_version=\"3.7\"} 1"}) {
    expect(sample);
  }
  watcher.Kill();
  expect("debugging_mvcc_watcher_total 0");
  expect("debugging_mvcc_watch_stream_total 0");
}

TEST_F(EtcdConfigTest, DoctorNamesLimitThatActed) {
  for (int i = 0; i < kMembers; ++i) StartPlain(i);
  ASSERT_TRUE(AwaitBody(1, "/health", "true"));
  Curl({"--header", "x: " + std::string(100'000, 'x'), ClientAddress(1) + "/version"});
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(Ctl({"--endpoints=" + ClientAddress(0), "doctor"}, {}),
                             "limit header_size reached on infra1");
  }));
}

TEST_F(EtcdConfigTest, ServesMoreThanTenThousandConnectionsFromOneHost) {
  constexpr int kWatches = 11'000;
  if (DescriptorBudget::ForProcess().reserved < DescriptorBudget::Divide(20'000, 1).reserved) {
    GTEST_SKIP() << "the file descriptor limit is below 20,000";
  }
  for (int i = 0; i < kMembers; ++i) StartPlain(i);
  ASSERT_TRUE(AwaitBody(0, "/health", "true"));
  const std::string body = R"({"create_request":{"key":"aw=="}})";
  const std::string request =
      absl::StrCat("POST /v3/watch HTTP/1.1\r\nhost: localhost\r\ncontent-length: ", body.size(),
                   "\r\n\r\n", body);
  const sockaddr_in address = testing::LoopbackAddress(ports_[0]);
  std::vector<int> sockets;
  const absl::Cleanup close_sockets = [&] {
    for (const int fd : sockets) close(fd);
  };
  for (int i = 0; i < kWatches; ++i) {
    const int fd = sockets.emplace_back(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    ASSERT_EQ(connect(fd, reinterpret_cast<const sockaddr*>(&address), sizeof address), 0);
    ASSERT_GT(send(fd, request.data(), request.size(), MSG_NOSIGNAL), 0);
    char status_line[sizeof "HTTP/1.1 200"] = {};
    ASSERT_GT(recv(fd, status_line, sizeof status_line - 1, MSG_WAITALL), 0);
    ASSERT_STREQ(status_line, "HTTP/1.1 200") << "watch " << i;
  }
  EXPECT_TRUE(AwaitBody(0, "/metrics", absl::StrCat("mvcc_watcher_total ", kWatches)));
}

}  // namespace
}  // namespace synod::e2e
