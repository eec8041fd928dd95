// Runs the same sequence of etcdctl commands against etcd and against Synod's balancer, and expects
// the same output and exit codes. Each etcdctl version is paired with the etcd server of the same
// release. Some tests also compare the output of synodctl with that of etcdctl.
#include <cstdint>
#include <nlohmann/json.hpp>
#include <optional>
#include <regex>
#include <set>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "gtest/gtest.h"
#include "tests/clients/support/clients.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/etcd.h"
#include "tests/e2e/support/etcdctl.h"
#include "tests/support/process/process.h"

namespace synod::e2e {
namespace {

using nlohmann::json;

const char kInstallHint[] = " not found; install it with 'deploy/packages.sh test'";

// The order matters. Each step depends on the keys and revisions created by earlier steps.
std::vector<Step> KvSteps() {
  return {
      {{"get", "missing"}, ""},
      {{"put", "a", "1"}, ""},
      {{"get", "a"}, ""},
      {{"get", "a", "-w", "json"}, ""},
      {{"get", "a", "-w", "fields"}, ""},
      {{"put", "a", "2", "--prev-kv"}, ""},
      {{"put", "a", "--ignore-value"}, ""},
      {{"put", "absent", "--ignore-value"}, ""},
      {{"put", "absent", "x", "--ignore-lease"}, ""},
      {{"put", "a", "x", "--lease=1234"}, ""},
      {{"put", "", "value of an empty key"}, ""},
      {{"put", "empty", ""}, ""},
      {{"put", "b", "from standard input"}, ""},
      {{"put", "piped"}, "a value from standard input"},
      {{"put", "dir/1", "z"}, ""},
      {{"put", "dir/2", "y"}, ""},
      {{"put", "dir/3", "x"}, ""},
      {{"put", "dir/2", "w"}, ""},
      {{"get", "dir/", "--prefix"}, ""},
      {{"get", "dir/", "--prefix", "--keys-only"}, ""},
      {{"get", "dir/", "--prefix", "--print-value-only"}, ""},
      {{"get", "dir/", "--prefix", "--limit=2", "-w", "json"}, ""},
      {{"get", "dir/", "--prefix", "--order=DESCEND"}, ""},
      {{"get", "dir/", "--prefix", "--sort-by=VALUE"}, ""},
      {{"get", "dir/", "--prefix", "--sort-by=VERSION", "--order=DESCEND"}, ""},
      {{"get", "dir/", "--prefix", "--sort-by=CREATE"}, ""},
      {{"get", "dir/", "--prefix", "--sort-by=MODIFY", "--limit=1", "-w", "json"}, ""},
      {{"get", "dir/1", "dir/3"}, ""},
      {{"get", "dir/2", "--from-key"}, ""},
      {{"get", "", "--from-key", "--keys-only"}, ""},
      {{"get", "a", "--rev=2"}, ""},
      {{"get", "dir/2", "--rev=1"}, ""},
      {{"compaction", "4"}, ""},
      {{"compaction", "4"}, ""},
      {{"compaction", "100000"}, ""},
      {{"compaction", "5", "--physical"}, ""},
      {{"get", "a", "--rev=3"}, ""},
      {{"get", "a", "--rev=100000"}, ""},
      {{"get", "a", "--consistency=s"}, ""},
      {{"get", "dir/", "--prefix", "--write-out=json", "--consistency=s"}, ""},
      {{"txn"}, "value(\"a\") = \"2\"\n\nput a 3\nget a\n\nget b\n\n"},
      {{"txn"}, "value(\"a\") = \"nothing\"\n\nput a 4\n\nget a\nput b 5\ndel dir/1\n\n"},
      {{"txn"}, "mod(\"a\") > \"0\"\nver(\"missing\") = \"0\"\n\nput c 1\n\n\n"},
      {{"txn"}, "create(\"c\") = \"0\"\n\n\nget c\n\n"},
      {{"txn"}, "c(\"c\") < \"3\"\n\nget c\n\ndel c\n\n"},
      {{"txn"}, "\nput same 1\nput same 2\n\n\n"},
      {{"txn"}, "\nput p 1\ndel p\n\n\n"},
      {{"txn"}, "\nput dir/9 1\ndel dir/ dir0\n\n\n"},
      {{"txn", "-w", "json"}, "ver(\"a\") != \"1\"\n\nput t 1\nget a\ndel t2\n\n\n"},
      {{"del", "missing"}, ""},
      {{"del", "a", "--prev-kv"}, ""},
      {{"get", "a"}, ""},
      {{"put", "a", "again"}, ""},
      {{"get", "a", "-w", "json"}, ""},
      {{"del", "dir/", "--prefix", "--prev-kv"}, ""},
      {{"del", "dir/", "--prefix"}, ""},
      {{"del", "b", "d"}, ""},
      {{"get", "", "--prefix", "-w", "json"}, ""},
      {{"del", "", "--from-key"}, ""},
      {{"get", "", "--prefix", "-w", "json"}, ""},
  };
}

// These steps require the leases 0x1234 and 0x5678.
std::vector<Step> StepsWithLeases() {
  return {
      {{"put", "a", "1", "--lease=1234"}, ""},
      {{"put", "b", "1", "--lease=1234"}, ""},
      {{"put", "b", "2", "--ignore-lease"}, ""},
      {{"put", "c", "1", "--lease=5678"}, ""},
      {{"put", "c", "2"}, ""},
      {{"get", "a", "--from-key", "-w", "json"}, ""},
      {{"lease", "list"}, ""},
      {{"lease", "timetolive", "5678", "--keys"}, ""},
      {{"lease", "keep-alive", "1234", "--once"}, ""},
      {{"lease", "revoke", "1234"}, ""},
      {{"get", "a", "--from-key", "-w", "json"}, ""},
      {{"get", "a", "--rev=5", "-w", "json"}, ""},
      {{"put", "a", "1", "--lease=1234"}, ""},
      {{"lease", "revoke", "1234"}, ""},
      {{"lease", "timetolive", "1234"}, ""},
      {{"lease", "timetolive", "1234", "--keys"}, ""},
      {{"lease", "revoke", "no number"}, ""},
      {{"lease", "grant", "9000000001"}, ""},
      {{"lease", "list"}, ""},
      {{"lease", "list", "-w", "json"}, ""},
      {{"lease", "keep-alive", "1234", "--once"}, ""},
  };
}

// These steps check which requests are blocked by an active alarm. Then they disarm the alarm.
std::vector<Step> StepsWithActiveAlarm() {
  return {
      {{"alarm", "list"}, ""},
      {{"put", "a", "2"}, ""},
      {{"txn"}, "\nput a 3\n\n\n"},
      {{"txn"}, "value(\"a\") = \"nothing\"\n\nput a 4\n\nget a\n\n"},
      {{"txn"}, "\nget a\n\n\n"},
      {{"txn"}, "\ndel b\n\n\n"},
      {{"get", "a", "-w", "json"}, ""},
      {{"get", "a", "--consistency=s"}, ""},
      {{"del", "c"}, ""},
      {{"compaction", "3"}, ""},
      {{"compaction", "100000"}, ""},
      {{"alarm", "disarm"}, ""},
      {{"alarm", "disarm"}, ""},
      {{"alarm", "list"}, ""},
      {{"put", "a", "5"}, ""},
      {{"get", "", "--prefix", "-w", "json"}, ""},
  };
}

std::string RunEtcdctl(const std::string& endpoint, const Step& step) {
  return RunStepAsText(testing::FindProgram("etcdctl"), endpoint, step);
}

std::string RunSynodctl(const std::string& endpoint, const std::vector<std::string>& arguments) {
  return RunStepAsText(Program("synodctl"), endpoint, {arguments, ""});
}

// Returns the hash in the first line ("127.0.0.1:1, 1234") of the output of `endpoint hashkv`.
std::string FirstHash(const std::string& hashes) {
  static const std::regex line(R"re(, (\d+)\n)re");
  std::smatch match;
  return std::regex_search(hashes, match, line) ? match.str(1) : "no hash";
}

// Returns the errors in the endpoint's status. Spaces are removed because the spacing differs
// between etcd releases.
std::string EndpointStatusErrors(const std::string& endpoint) {
  static const std::regex errors(R"re("errors":\[[^\]]*\])re");
  const std::string status = RunEtcdctl(endpoint, {{"endpoint", "status", "-w", "json"}, ""});
  std::smatch match;
  return std::regex_search(status, match, errors) ? absl::StrReplaceAll(match.str(), {{" ", ""}})
                                                  : "";
}

class EtcdctlComparisonTest : public ::testing::TestWithParam<EtcdRelease> {
 protected:
  void SetUp() override {
    if (GetParam().etcd.empty()) GTEST_SKIP() << GetParam().name << " etcd is missing";
    etcd_.emplace(EtcdOptions{.program = GetParam().etcd});
    cluster_.emplace(ClusterOptions());
    ASSERT_TRUE(etcd_->AwaitServing());
  }

  static std::string RunEtcdctl(const std::string& endpoint, const Step& step) {
    return RunStepAsText(GetParam().etcdctl, endpoint, step);
  }

  void ExpectSameOutputAsEtcd(const std::vector<Step>& steps) {
    for (const Step& step : steps) {
      const std::string expected = RunEtcdctl(etcd_->address(), step);
      EXPECT_EQ(RunEtcdctl(cluster_->balancer_address(), step), expected)
          << "etcdctl " << absl::StrJoin(step.arguments, " ") << "\n"
          << step.input;
    }
  }

  std::optional<Etcd> etcd_;
  std::optional<Cluster> cluster_;
};

TEST_P(EtcdctlComparisonTest, KvCommandsMatchEtcd) {
  ExpectSameOutputAsEtcd(KvSteps());
}

TEST_P(EtcdctlComparisonTest, SynodctlOutputMatchesEtcdctl) {
  for (const Step& step : KvSteps()) {
    // Only etcdctl supports this output format.
    if (!step.arguments.empty() && step.arguments.back() == "fields") continue;
    // synodctl matches the output of etcdctl 3.7. Older etcdctl versions label transaction
    // responses differently.
    if (GetParam().is_older_than_v3_6 && step.arguments.size() > 1 && step.arguments[0] == "txn")
      continue;
    const testing::ProcessResult expected = RunStep(GetParam().etcdctl, etcd_->address(), step);
    const testing::ProcessResult actual =
        RunStep(Program("synodctl"), cluster_->balancer_address(), step);
    SCOPED_TRACE(absl::StrCat("synodctl ", absl::StrJoin(step.arguments, " "), "\n", step.input));
    EXPECT_EQ(actual.exit_code, expected.exit_code);
    EXPECT_EQ(actual.output, expected.output);
    EXPECT_EQ(actual.error, expected.error);
  }
}

TEST_P(EtcdctlComparisonTest, LeaseCommandsMatchEtcd) {
  constexpr int64_t kTtlSeconds = 100'000;
  const auto grant_leases = [&](const std::string& endpoint) {
    for (const int64_t id : {0x1234, 0x5678}) {
      const grpc::Status status = Client(endpoint).LeaseGrant(id, kTtlSeconds, absl::Seconds(10));
      ASSERT_TRUE(status.ok()) << status.error_message();
    }
  };
  grant_leases(etcd_->address());
  grant_leases(cluster_->balancer_address());
  // The remaining TTL decreases while the test runs.
  const auto mask_remaining_ttl = [](const std::string& output) {
    return std::regex_replace(output, std::regex(R"re(remaining\((99\d+|100000)s\))re"),
                              "remaining");
  };
  for (const Step& step : StepsWithLeases()) {
    const std::string expected = mask_remaining_ttl(RunEtcdctl(etcd_->address(), step));
    SCOPED_TRACE(absl::StrJoin(step.arguments, " "));
    EXPECT_EQ(mask_remaining_ttl(RunEtcdctl(cluster_->balancer_address(), step)), expected);
    if (step.arguments.front() != "lease" || step.arguments.back() == "no number") continue;
    if (step.arguments[1] == "revoke") continue;  // etcdctl has already revoked the lease.
    EXPECT_EQ(mask_remaining_ttl(RunSynodctl(cluster_->balancer_address(), step.arguments)),
              expected);
  }
}

TEST_P(EtcdctlComparisonTest, EndpointHealthOutputMatchesEtcdctl) {
  // Mask the durations and the table layout. Durations vary and affect the column widths, and
  // etcdctl 3.7 uses different table borders than older versions.
  const auto mask_durations = [](const std::string& output) {
    const std::string masked_output =
        std::regex_replace(output, std::regex("[0-9.]+(m|µ)?s"), "TIME");
    return std::regex_replace(masked_output, std::regex("[-+| ─│┌┬┐├┼┤└┴┘]+"), " ");
  };
  for (const char* format : {"table", "json"}) {
    const Step step{{"endpoint", "health", "-w", format}, ""};
    const std::string endpoint = cluster_->balancer_address();
    const testing::ProcessResult expected = RunStep(GetParam().etcdctl, endpoint, step);
    const testing::ProcessResult actual = RunStep(Program("synodctl"), endpoint, step);
    EXPECT_EQ(actual.exit_code, expected.exit_code);
    EXPECT_EQ(mask_durations(actual.output), mask_durations(expected.output));
  }
}

TEST_P(EtcdctlComparisonTest, AlarmsMatchEtcd) {
  ExpectSameOutputAsEtcd(
      {{{"put", "a", "1"}, ""}, {{"put", "b", "1"}, ""}, {{"put", "c", "1"}, ""}});
  constexpr uint64_t kMemberId = 4711;
  for (const auto alarm : {etcdserverpb::NOSPACE, etcdserverpb::CORRUPT}) {
    for (const std::string& endpoint : {etcd_->address(), cluster_->balancer_address()}) {
      etcdserverpb::AlarmResponse response;
      const grpc::Status status = Client(endpoint).Alarm(
          etcdserverpb::AlarmRequest::ACTIVATE, kMemberId, alarm, absl::Seconds(10), &response);
      ASSERT_TRUE(status.ok()) << status.error_message();
    }
    EXPECT_EQ(EndpointStatusErrors(cluster_->balancer_address()),
              EndpointStatusErrors(etcd_->address()));
    EXPECT_NE(EndpointStatusErrors(etcd_->address()), "");
    ExpectSameOutputAsEtcd(StepsWithActiveAlarm());
  }
}

// The output contains IDs, addresses, sizes and durations, so all numbers are masked.
TEST_P(EtcdctlComparisonTest, AdminCommandsMatchEtcd) {
  cluster_.emplace(ClusterOptions{.nodes = 1});
  const testing::TempDir directory;
  const auto run_script = [&](const std::string& endpoint) {
    const std::string output = RunStepAsText(clients::Script("administration.sh"), endpoint,
                                             {{GetParam().etcdctl, directory.path()}, ""});
    static const std::regex number(R"re( *\b(n1|[0-9a-f.]+)( ?[kMG]?B|(m|µ)?s)?\b)re");
    return std::regex_replace(output, number, "#");
  };
  const std::string expected = run_script(etcd_->address());
  EXPECT_EQ(run_script(cluster_->node_address(1)), expected);
  EXPECT_NE(expected.find("removed from cluster"), std::string::npos) << expected;
}

INSTANTIATE_TEST_SUITE_P(With, EtcdctlComparisonTest, ::testing::Values(DebianEtcd(), NewestEtcd()),
                         ::testing::PrintToStringParamName());

TEST(SynodctlTest, SupportsClusterFlagAndWatchExec) {
  Cluster cluster({});
  const std::string health =
      RunSynodctl(cluster.balancer_address(), {"endpoint", "health", "--cluster"});
  for (int node = 1; node <= cluster.size(); ++node) {
    EXPECT_NE(health.find(cluster.node_address(node) + " is healthy"), std::string::npos) << health;
  }
  ASSERT_TRUE(
      Client(cluster.balancer_address()).Put("k", "it's \"é\"\001abc\a", absl::Seconds(10)).ok());
  const Step watch_step{{"watch", "k", "--rev=1", "--", "sh", "-c",
                         "[ -d / ] && env | grep ETCD_WATCH | sort; [ -f / ]"},
                        ""};
  EXPECT_EQ(RunStep(Program("synodctl"), cluster.balancer_address(), watch_step).output,
            RunStep(DebianEtcd().etcdctl, cluster.balancer_address(), watch_step).output);
}

TEST(SynodctlTest, ListsAndDisarmsAlarms) {
  Cluster cluster({});
  const std::string endpoint = cluster.balancer_address();
  EXPECT_EQ(RunSynodctl(endpoint, {"alarm", "list"}), "exit 0\n");
  etcdserverpb::AlarmResponse response;
  ASSERT_TRUE(Client(endpoint)
                  .Alarm(etcdserverpb::AlarmRequest::ACTIVATE, 0x12, etcdserverpb::NOSPACE,
                         absl::Seconds(10), &response)
                  .ok());
  EXPECT_EQ(RunSynodctl(endpoint, {"alarm", "list"}), "exit 0\nmemberID:18 alarm:NOSPACE \n");
  EXPECT_EQ(RunSynodctl(endpoint, {"put", "a", "1"}),
            "exit 1\nError: etcdserver: mvcc: database space exceeded\n");
  const std::string diagnosis = RunSynodctl(endpoint, {"doctor"});
  EXPECT_NE(diagnosis.find("NOSPACE alarm active"), std::string::npos) << diagnosis;
  EXPECT_EQ(
      RunSynodctl(cluster.node_address(2), {"defrag"}),
      absl::StrCat("exit 0\nFinished defragmenting etcd member[", cluster.node_address(2), "]\n"));
  EXPECT_EQ(RunSynodctl(endpoint, {"alarm", "disarm"}), "exit 0\nmemberID:18 alarm:NOSPACE \n");
  EXPECT_EQ(RunSynodctl(endpoint, {"put", "a", "1"}), "exit 0\nOK\n");
}

TEST(EtcdctlTest, MemberListAndEndpointStatusAreConsistent) {
  ASSERT_NE(testing::FindProgram("etcdctl"), "") << "etcdctl" << kInstallHint;
  Cluster cluster({});
  const std::string members = RunEtcdctl(cluster.node_address(1), {{"member", "list"}, ""});
  std::vector<std::string> addresses;
  for (int node = 1; node <= cluster.size(); ++node) {
    addresses.push_back(cluster.node_address(node));
    EXPECT_NE(members.find(absl::StrCat("started, n", node, ", http://")), std::string::npos)
        << members;
    EXPECT_NE(members.find(cluster.node_address(node)), std::string::npos) << members;
  }
  const std::string all_endpoints = absl::StrJoin(addresses, ",");
  const std::string status = testing::RunToCompletion({.argv = {testing::FindProgram("etcdctl"),
                                                                "--endpoints=" + all_endpoints,
                                                                "endpoint", "status", "-w", "json"},
                                                       .environment = {{"ETCDCTL_API", "3"}}},
                                                      absl::Seconds(20))
                                 .output;
  ASSERT_TRUE(Client(cluster.balancer_address()).Put("k", "v", absl::Seconds(10)).ok());
  ASSERT_TRUE(cluster.AwaitEqualRevisions(absl::Seconds(20)));
  const std::string hashes = RunEtcdctl(all_endpoints, {{"endpoint", "hashkv"}, ""});
  const std::string health = RunEtcdctl(all_endpoints, {{"endpoint", "health"}, ""});
  // Every member has a distinct ID, and all members report the same member as the leader.
  const json endpoints = json::parse(status, nullptr, false);
  ASSERT_TRUE(endpoints.is_array()) << status;
  std::set<std::string> reported_endpoints;
  std::set<uint64_t> member_ids;
  std::set<uint64_t> leaders;
  for (const json& endpoint : endpoints) {
    reported_endpoints.insert(endpoint["Endpoint"].get<std::string>());
    member_ids.insert(endpoint["Status"]["header"]["member_id"].get<uint64_t>());
    leaders.insert(endpoint["Status"]["leader"].get<uint64_t>());
  }
  EXPECT_EQ(reported_endpoints, std::set<std::string>(addresses.begin(), addresses.end()))
      << status;
  EXPECT_EQ(member_ids.size(), addresses.size()) << status;
  EXPECT_EQ(leaders.size(), 1) << status;
  EXPECT_EQ(member_ids.count(*leaders.begin()), 1) << status;
  for (const std::string& address : addresses) {
    EXPECT_NE(hashes.find(address + ", " + FirstHash(hashes) + "\n"), std::string::npos) << hashes;
    EXPECT_NE(health.find(address + " is healthy"), std::string::npos) << health;
  }
}

}  // namespace
}  // namespace synod::e2e
