// Tests the balancer as the clients' only endpoint: its errors without a quorum, its restart, the
// addresses and identities that it passes on, and its use of read replicas.
#include <atomic>
#include <csignal>
#include <cstdint>
#include <filesystem>
#include <future>
#include <list>
#include <map>
#include <string>
#include <vector>

#include "absl/algorithm/container.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/time/time.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/recovery/bare_connection.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

constexpr absl::Duration kStepTimeout = absl::Seconds(30);

std::string FreeAddress() {
  return testing::Loopback(testing::FreePorts(1)[0]);
}

bool HasReadyBackend(const std::string& admin_address) {
  return absl::StrContains(testing::HttpGet(admin_address, "/state").body, "\"ready\"");
}

TEST(MissingQuorumTest, CallsFailBeforeTheirDeadlineWithOneShortLine) {
  Cluster cluster({.nodes = 3});
  const int leader = cluster.Leader();
  ASSERT_NE(leader, 0);
  cluster.KillNode(leader);
  cluster.KillNode(leader % 3 + 1);
  ASSERT_TRUE(
      testing::Await(kStepTimeout, [&] { return !HasReadyBackend(cluster.admin_address()); }));
  Client client(cluster.endpoint());
  const absl::Duration timeout = absl::Seconds(3);
  auto put = std::async(std::launch::async, [&] { return client.Put("key", "value", timeout); });
  const grpc::Status get = client.Get("key", Read::kLinearizable, timeout, nullptr);
  const std::map<std::string, grpc::Status> statuses = {{"get", get}, {"put", put.get()}};
  for (const auto& [method, status] : statuses) {
    SCOPED_TRACE(method + ": " + StatusText(status));
    EXPECT_EQ(status.error_code(), grpc::StatusCode::UNAVAILABLE);
    EXPECT_THAT(status.error_message(), HasSubstr("no quorum"));
    EXPECT_THAT(status.error_message(), ::testing::Not(HasSubstr("\n")));
    EXPECT_LT(status.error_message().size(), 200u);
  }
}

// etcdctl repeats a read that fails with UNAVAILABLE up to 100 times, and logs a line each time.
TEST(MissingQuorumTest, EtcdctlGetPrintsOnlyFewLines) {
  const std::string etcdctl = testing::FindProgram("etcdctl");
  ASSERT_NE(etcdctl, "") << "etcdctl not found; install it with 'deploy/packages.sh test'";
  Cluster cluster({.nodes = 3});
  cluster.KillNode(1);
  cluster.KillNode(2);
  ASSERT_TRUE(
      testing::Await(kStepTimeout, [&] { return !HasReadyBackend(cluster.admin_address()); }));
  const testing::ProcessResult result =
      testing::RunToCompletion(cluster.CtlCommand(etcdctl, 0, {"get", "key"}), kStepTimeout);
  EXPECT_NE(result.exit_code, 0);
  EXPECT_THAT(result.error, HasSubstr("no quorum"));
  EXPECT_LT(absl::c_count(result.error, '\n'), 20) << result.error;
}

TEST(BalancerRestartTest, SigtermEndsWatchAndDoesNotWaitForDrainTimeout) {
  Cluster cluster({.nodes = 1, .balancer_flags = {"--drain-timeout=600s"}});
  Client client(cluster.endpoint());
  const grpc::Status status = client.Watch("key", 0, kStepTimeout, [&](const auto& response) {
    if (response.created()) cluster.balancer().Signal(SIGTERM);
    return true;
  });
  EXPECT_EQ(status.error_code(), grpc::StatusCode::UNAVAILABLE) << StatusText(status);
  EXPECT_THAT(status.error_message(), HasSubstr("shutting down; the stream has ended: reconnect"));
  EXPECT_EQ(cluster.balancer().WaitForExit(kStepTimeout), 0);
}

TEST(BalancerRestartTest, ReplacementListensBeforeOldBalancerStops) {
  Cluster cluster({.nodes = 1, .balancer_flags = {"--socket-reuse-port"}});
  const testing::TempDir directory;
  // The replacement has its own HTTP port, so that the test can tell when it is ready.
  const std::string admin_address = FreeAddress();
  testing::Command command{
      .argv = {Program("synod-balancer"), "--listen=" + cluster.balancer_address(),
               "--backends=" + cluster.node_address(1), "--admin-listen=" + admin_address,
               "--admin-grpc-listen=" + cluster.admin_grpc_address()}};
  const testing::ProcessResult without_flag = testing::RunToCompletion(command, kStepTimeout);
  EXPECT_FALSE(without_flag.timed_out);
  EXPECT_NE(without_flag.exit_code, 0);

  command.argv.push_back("--socket-reuse-port");
  const testing::Process replacement(command, directory / "log");
  ASSERT_TRUE(testing::Await(kStepTimeout, [&] { return HasReadyBackend(admin_address); }))
      << testing::ReadFile(directory / "log");
  cluster.balancer().Signal(SIGTERM);
  ASSERT_EQ(cluster.balancer().WaitForExit(kStepTimeout), 0);
  EXPECT_TRUE(testing::IsListening(cluster.balancer_address()));
  EXPECT_EQ(StatusText(Client(cluster.endpoint()).Put("key", "value", kStepTimeout)), "OK");
}

// Writes `key` until `stop` is set, and counts the writes in `writes`. Returns the first error.
grpc::Status WriteUntil(const Endpoint& endpoint, const std::string& key,
                        const std::atomic<bool>& stop, std::atomic<int64_t>& writes) {
  Client client(endpoint);
  for (; !stop; ++writes) {
    grpc::Status status = RepeatIfUnsent([&] { return client.Put(key, "value", kStepTimeout); });
    if (!status.ok()) return status;
  }
  return grpc::Status::OK;
}

// Watches "load/" from `revision` until the key "load/last" is written. Like etcd's clients,
// reopens a stream that ends with UNAVAILABLE. Returns the number of streams.
int WatchUntilLastKey(const Endpoint& endpoint, std::atomic<int64_t>& revision) {
  Client client(endpoint);
  bool is_done = false;
  const auto on_response = [&](const auto& response) {
    for (const mvccpb::Event& event : response.events()) {
      EXPECT_EQ(event.kv().mod_revision(), revision++);
      is_done = event.kv().key() == "load/last";
    }
    return !is_done;
  };
  for (int streams = 1;; ++streams) {
    const grpc::Status status = RepeatIfUnsent(
        [&] { return client.Watch("load/", revision, 4 * kStepTimeout, on_response); });
    if (is_done) return streams;
    EXPECT_EQ(status.error_code(), grpc::StatusCode::UNAVAILABLE) << StatusText(status);
    if (status.error_code() != grpc::StatusCode::UNAVAILABLE || streams == 10) return streams;
  }
}

TEST(BalancerRestartTest, ReplacementUnderWriteLoadCausesNoErrors) {
  Cluster cluster({.nodes = 1, .balancer_flags = {"--socket-reuse-port", "--drain-timeout=600s"}});
  constexpr int64_t kFirstRevision = 2;
  std::atomic<int64_t> next_watched_revision = kFirstRevision;
  std::atomic<int64_t> writes = 0;
  std::atomic<bool> stop = false;
  auto watcher = std::async(std::launch::async, [&] {
    return WatchUntilLastKey(cluster.endpoint(), next_watched_revision);
  });
  std::vector<std::future<grpc::Status>> writers;
  for (int i = 0; i < 8; ++i) {
    writers.push_back(std::async(std::launch::async, [&, i] {
      return WriteUntil(cluster.endpoint(), absl::StrCat("load/", i), stop, writes);
    }));
  }
  const auto await_progress = [&] {
    const int64_t goal = next_watched_revision + 200;
    return testing::Await(kStepTimeout, [&] { return next_watched_revision >= goal; });
  };
  EXPECT_TRUE(await_progress());

  const testing::TempDir directory;
  const std::string admin_address = FreeAddress();
  const testing::Process replacement(
      {.argv = {Program("synod-balancer"), "--listen=" + cluster.balancer_address(),
                "--backends=" + cluster.node_address(1), "--admin-listen=" + admin_address,
                "--admin-grpc-listen=" + FreeAddress(), "--socket-reuse-port"}},
      directory / "log");
  EXPECT_TRUE(testing::Await(kStepTimeout, [&] { return HasReadyBackend(admin_address); }));
  cluster.balancer().Signal(SIGTERM);
  EXPECT_EQ(cluster.balancer().WaitForExit(kStepTimeout), 0);
  EXPECT_TRUE(await_progress());

  stop = true;
  for (std::future<grpc::Status>& writer : writers) EXPECT_EQ(StatusText(writer.get()), "OK");
  EXPECT_EQ(StatusText(Client(cluster.endpoint()).Put("load/last", "", kStepTimeout)), "OK");
  EXPECT_EQ(watcher.get(), 2) << "the watch must be reopened exactly once";
  EXPECT_EQ(next_watched_revision - kFirstRevision, writes + 1) << "each write is applied once";
}

TEST(AdvertisedUrlsTest, MemberListThroughBalancerReturnsBalancerUrls) {
  const Cluster cluster(
      {.nodes = 1, .balancer_flags = {"--advertise-client-urls=http://a:2379,http://b:2379"}});
  const auto client_urls = [&](int node) {
    etcdserverpb::MemberListResponse response;
    EXPECT_EQ(StatusText(Client(cluster.endpoint(node)).MemberList(kStepTimeout, &response)), "OK");
    std::vector<std::string> urls;
    for (const etcdserverpb::Member& member : response.members())
      urls.insert(urls.end(), member.clienturls().begin(), member.clienturls().end());
    return urls;
  };
  ASSERT_TRUE(testing::Await(kStepTimeout, [&] { return !client_urls(1).empty(); }));
  EXPECT_THAT(client_urls(0), ::testing::ElementsAre("http://a:2379", "http://b:2379"));
  EXPECT_THAT(client_urls(1), ::testing::ElementsAre("http://" + cluster.node_address(1)));
}

// Creates the user named in the client certificate, and allows that user to write the key "own".
void AddCertificateUser(const Cluster& cluster) {
  for (const std::vector<std::string>& arguments :
       {std::vector<std::string>{"user", "add", "client:unused"},
        {"role", "add", "writer"},
        {"role", "grant-permission", "writer", "readwrite", "own"},
        {"user", "grant-role", "client", "writer"}}) {
    const testing::ProcessResult result = testing::RunToCompletion(
        cluster.CtlCommand(Program("synodctl"), 0, arguments), kStepTimeout);
    EXPECT_EQ(result.exit_code, 0) << result.error;
  }
}

// Writes `key` with the client certificate as the only credential.
std::string PutWithCertificate(Endpoint endpoint, const std::string& key,
                               const std::map<std::string, std::string>& metadata = {}) {
  endpoint.credentials.user.clear();
  const BareConnection connection(endpoint);
  const auto context = connection.NewContext();
  for (const auto& [name, value] : metadata) context->AddMetadata(name, value);
  etcdserverpb::PutRequest request;
  request.set_key(key);
  etcdserverpb::PutResponse response;
  etcdserverpb::KV::Stub kv(connection.channel());
  return StatusText(kv.Put(context.get(), request, &response));
}

TEST(ForwardedNameTest, TrustedBalancerForwardsCertificateNameThatCannotBeForged) {
  const Cluster cluster(
      {.nodes = 1, .node_flags = {"--trusted-balancer-cn=balancer"}, .security = kTlsAndAuth});
  AddCertificateUser(cluster);
  EXPECT_EQ(PutWithCertificate(cluster.endpoint(), "own"), "OK");
  EXPECT_THAT(PutWithCertificate(cluster.endpoint(), "other"), HasSubstr("permission denied"));
  for (const int node : {0, 1}) {
    std::map<std::string, std::string> forged = {{"synod-forwarded-name", "root"}};
    EXPECT_THAT(PutWithCertificate(cluster.endpoint(node), "other", forged),
                HasSubstr("permission denied"));
    forged["synod-forwarded"] = "1";
    EXPECT_THAT(PutWithCertificate(cluster.endpoint(node), "other", forged),
                HasSubstr("user name is empty"));
  }
}

TEST(ForwardedNameTest, NodeIgnoresNameFromBalancerThatIsNotTrusted) {
  const Cluster cluster({.nodes = 1, .security = kTlsAndAuth});
  AddCertificateUser(cluster);
  EXPECT_EQ(PutWithCertificate(cluster.endpoint(1), "own"), "OK");
  EXPECT_THAT(PutWithCertificate(cluster.endpoint(), "own"), HasSubstr("user name is empty"));
}

class ReadReplicaTest : public ::testing::Test {
 protected:
  void AddReplica(const std::vector<std::string>& flags = {}) {
    const std::string name = absl::StrCat("replica", replicas_.size());
    const std::string peer_url = "http://" + FreeAddress();
    const std::string client_url = "http://" + FreeAddress();
    etcdserverpb::MemberAddRequest request;
    request.add_peerurls(peer_url);
    request.set_islearner(true);
    grpc::Status status;
    ASSERT_TRUE(testing::Await(kStepTimeout, [&] {
      status = client_.Call(&etcdserverpb::Cluster::Stub::MemberAdd, request, {kStepTimeout});
      return status.ok();
    })) << StatusText(status);
    absl::StrAppend(&initial_cluster_, ",", name, "=", peer_url);
    metrics_addresses_.push_back(FreeAddress());
    testing::Command command{
        .argv = {Program("synod-node"), "--name=" + name, "--data-dir=" + directory_ / name,
                 "--listen-client-urls=" + client_url, "--advertise-client-urls=" + client_url,
                 "--listen-peer-urls=" + peer_url, "--initial-advertise-peer-urls=" + peer_url,
                 "--listen-metrics-urls=http://" + metrics_addresses_.back(),
                 "--initial-cluster=" + initial_cluster_, "--initial-cluster-token=e2e",
                 "--initial-cluster-state=existing", "--max-learners=2"}};
    command.argv.insert(command.argv.end(), flags.begin(), flags.end());
    replicas_.emplace_back(command, directory_ / "log");
  }

  static bool HasServedReads(const std::string& metrics_address) {
    const std::string metrics = testing::HttpGet(metrics_address, "/metrics").body;
    for (const absl::string_view line : absl::StrSplit(metrics, '\n')) {
      if (absl::StartsWith(line, "grpc_server_handled_total{") &&
          absl::StrContains(line, "Range\"") && absl::StrContains(line, "code=\"OK\"") &&
          !absl::EndsWith(line, " 0")) {
        return true;
      }
    }
    return false;
  }

  void WriteAndReadBack(const std::string& value) {
    ASSERT_EQ(StatusText(client_.Put("key", value, kStepTimeout)), "OK");
    etcdserverpb::RangeResponse response;
    ASSERT_EQ(StatusText(client_.Get("key", Read::kLinearizable, kStepTimeout, &response)), "OK");
    ASSERT_EQ(response.kvs_size(), 1);
    EXPECT_EQ(response.kvs(0).value(), value);
  }

  Cluster cluster_{ClusterOptions{.nodes = 1,
                                  .node_flags = {"--max-learners=2"},
                                  .balancer_flags = {"--policy=round_robin", "--slow-start=0s"}}};
  Client client_{cluster_.endpoint()};
  std::string initial_cluster_ = "n1=" + cluster_.peer_url(1);
  testing::TempDir directory_;
  std::vector<std::string> metrics_addresses_;
  std::list<testing::Process> replicas_;
};

TEST_F(ReadReplicaTest, ReplicasServeReadsAndDoNotBlockWritesWhenPaused) {
  int writes = 0;
  for (int i = 0; i < 2; ++i) {
    ASSERT_NO_FATAL_FAILURE(AddReplica());
    ASSERT_TRUE(testing::Await(kStepTimeout, [&] {
      WriteAndReadBack(absl::StrCat(++writes));
      return HasFailure() || HasServedReads(metrics_addresses_.back());
    })) << testing::ReadFile(directory_ / "log");
  }
  for (testing::Process& replica : replicas_) replica.Signal(SIGSTOP);
  for (int i = 0; i < 20; ++i) ASSERT_NO_FATAL_FAILURE(WriteAndReadBack(absl::StrCat(++writes)));
}

// The balancer keeps backups off the leader if it can, so it tries the replica first.
TEST_F(ReadReplicaTest, BackupUsesAnotherMemberIfOneIsShortOfDiskSpace) {
  // A backup needs 1.25 times the reserve, so this value prevents backups but raises no alarm.
  const uintmax_t reserve_bytes = std::filesystem::space(directory_.path()).available / 10 * 9;
  ASSERT_NO_FATAL_FAILURE(AddReplica({absl::StrCat("--disk-reserve-bytes=", reserve_bytes)}));
  ASSERT_TRUE(testing::Await(kStepTimeout, [&] {
    WriteAndReadBack("value");
    return HasFailure() || HasServedReads(metrics_addresses_.back());
  })) << testing::ReadFile(directory_ / "log");
  EXPECT_TRUE(std::filesystem::exists(cluster_.SaveBackup()));
  EXPECT_THAT(testing::HttpGet(cluster_.admin_address(), "/metrics").body,
              ::testing::ContainsRegex("backend_failures_total.[^\n]*replica0[^\n]* 1\n"));
}

}  // namespace
}  // namespace synod::e2e
