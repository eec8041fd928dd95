// Tests corruption that checksums cannot detect. The cluster must identify the corrupt member and
// reject writes, and the procedure in docs/operating/recovery.md must repair the member.
#include <csignal>
#include <filesystem>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/corrupt_value.h"
#include "tests/support/process/http_get.h"

namespace synod::e2e {
namespace {

using ::testing::ElementsAre;
using ::testing::IsEmpty;

// Returns whether `endpoint` rejects a read because a CORRUPT alarm names the member.
bool RejectsAsDiverged(const Endpoint& endpoint, Read read) {
  etcdserverpb::RangeResponse response;
  return absl::StartsWith(
      CodeAndMessage(Client(endpoint).Get("k", read, absl::Seconds(1), &response)),
      "14 synod: this member has a CORRUPT alarm");
}

class CorruptionTest : public ::testing::Test {
 protected:
  static constexpr int kCorruptNode = 3;

  void Stop(int node) {
    cluster.process(node).Signal(SIGTERM);
    ASSERT_EQ(cluster.process(node).WaitForExit(kTimeout), 0);
  }

  uint64_t MemberIdOf(int node) {
    etcdserverpb::StatusResponse status;
    EXPECT_TRUE(Client(cluster.endpoint(node)).MemberStatus(kTimeout, &status).ok());
    return status.header().member_id();
  }

  std::string ReadValueFromNode(int node) {
    etcdserverpb::RangeResponse response;
    const grpc::Status status =
        Client(cluster.endpoint(node)).Get("k", Read::kSerializable, kTimeout, &response);
    return status.ok() && response.kvs_size() == 1 ? response.kvs(0).value() : "";
  }

  // Returns the IDs of the members that have an active alarm.
  std::vector<uint64_t> MembersWithAlarms() {
    etcdserverpb::AlarmResponse response;
    EXPECT_TRUE(
        client.Alarm(etcdserverpb::AlarmRequest::GET, 0, etcdserverpb::CORRUPT, kTimeout, &response)
            .ok());
    std::vector<uint64_t> members;
    for (const auto& alarm : response.alarms()) members.push_back(alarm.memberid());
    return members;
  }

  // Returns the number of corruption checks that covered all members and passed.
  size_t PassedCheckCount() {
    size_t count = 0;
    for (int node = 1; node <= cluster.size(); ++node) {
      const std::string log = cluster.LogOf(node);
      for (size_t offset = 0;
           (offset = log.find("corruption check passed members=3", offset)) != log.npos; ++offset) {
        ++count;
      }
    }
    return count;
  }

  Cluster cluster{{.node_flags = {"--corrupt-check-time=200ms"}, .security = kExpiringTokens}};
  Client client{cluster.endpoint()};
};

// The parameter is the number of lost writes. With many, the old leader is ahead of the new one.
class RolledBackVoterTest : public ::testing::TestWithParam<int> {};

TEST_P(RolledBackVoterTest, MemberWithForgottenWritesRaisesAlarm) {
  Cluster cluster({});
  ASSERT_TRUE(cluster.MoveLeader(1, kTimeout));
  cluster.CopyData();
  cluster.KillNode(3);
  Client old_leader(cluster.endpoint(1));
  for (int i = 0; i < GetParam(); ++i) ASSERT_TRUE(old_leader.Put("k", "lost", kTimeout).ok());
  cluster.StopNodes();
  std::filesystem::remove_all(cluster.data_dir(2));
  std::filesystem::rename(cluster.copy_dir(2), cluster.data_dir(2));
  for (const int node : {2, 3}) cluster.StartNode(node);
  Client client(cluster.endpoint(3));
  for (int i = 0; i < 10; ++i)
    ASSERT_TRUE(testing::Await(kTimeout, [&] { return client.Put("k", "new", kTimeout).ok(); }));

  cluster.StartNode(1);
  std::string output;
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    output =
        testing::RunToCompletion(cluster.CtlCommand(Program("synodctl"), 3, {"doctor"}), kTimeout)
            .output;
    // The leader names the other side. Node 1 may win the election that its return causes.
    return absl::StrContains(output, "raised for n1") ||
           absl::StrContains(output, "raised for n2, n3") ||
           absl::StrContains(output, "raised for n3, n2");
  })) << output;
  const int named_node = absl::StrContains(output, "raised for n1") ? 1 : 3;
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return RejectsAsDiverged(cluster.endpoint(named_node), Read::kSerializable);
  }));
  EXPECT_EQ(CodeAndMessage(client.Put("k", "", kTimeout)), "15 etcdserver: corrupt cluster");
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return testing::HttpGet(cluster.admin_address(), "/state").body.find("has a CORRUPT alarm") !=
           std::string::npos;
  }));
}

INSTANTIATE_TEST_SUITE_P(All, RolledBackVoterTest, ::testing::Values(1, 100));

TEST_F(CorruptionTest, DetectsAndRepairsCorruptMember) {
  ASSERT_TRUE(client.Put("k", "right", kTimeout).ok());
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return PassedCheckCount() > 0; }));
  const uint64_t corrupt_id = MemberIdOf(kCorruptNode);
  ASSERT_NO_FATAL_FAILURE(Stop(kCorruptNode));
  ASSERT_NO_FATAL_FAILURE(
      testing::CorruptStoredValue(cluster.data_dir(kCorruptNode) + "/state", "k"));
  cluster.StartNode(kCorruptNode);

  ASSERT_TRUE(testing::Await(kTimeout, [&] { return !MembersWithAlarms().empty(); }));
  EXPECT_THAT(MembersWithAlarms(), ElementsAre(corrupt_id));
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return RejectsAsDiverged(cluster.endpoint(kCorruptNode), Read::kSerializable);
  }));
  EXPECT_TRUE(RejectsAsDiverged(cluster.endpoint(kCorruptNode), Read::kLinearizable));
  std::string backup;
  EXPECT_THAT(Client(cluster.endpoint(kCorruptNode)).Snapshot(kTimeout, &backup).error_message(),
              ::testing::HasSubstr("has a CORRUPT alarm"));
  ASSERT_TRUE(testing::Await(kTimeout, [&] {
    return testing::HttpGet(cluster.admin_address(), "/state").body.find("has a CORRUPT alarm") !=
           std::string::npos;
  }));
  for (int i = 0; i < 10; ++i) EXPECT_EQ(ReadValueFromNode(0), "right");
  const grpc::Status put_status = client.Put("k", "new", kTimeout);
  EXPECT_EQ(put_status.error_code(), grpc::StatusCode::DATA_LOSS);
  EXPECT_EQ(put_status.error_message(), "etcdserver: corrupt cluster");

  ASSERT_NO_FATAL_FAILURE(Stop(kCorruptNode));
  for (const char* state : {"/state", "/state-2"}) {  // The database may be in either directory.
    std::filesystem::remove_all(cluster.data_dir(kCorruptNode) + state);
  }
  cluster.StartNode(kCorruptNode);
  etcdserverpb::AlarmResponse disarm_response;
  ASSERT_TRUE(client
                  .Alarm(etcdserverpb::AlarmRequest::DEACTIVATE, corrupt_id, etcdserverpb::CORRUPT,
                         kTimeout, &disarm_response)
                  .ok());
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return ReadValueFromNode(kCorruptNode) == "right"; }));
  EXPECT_TRUE(client.Put("k", "new", kTimeout).ok());
  const size_t passed_checks_before = PassedCheckCount();
  EXPECT_TRUE(testing::Await(kTimeout, [&] { return PassedCheckCount() > passed_checks_before; }));
  EXPECT_THAT(MembersWithAlarms(), IsEmpty());
}

TEST_F(CorruptionTest, CheckDoesNotPassWithoutEveryMember) {
  ASSERT_TRUE(cluster.MoveLeader(1, kTimeout));
  cluster.KillNode(3);
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return absl::StrContains(cluster.LogOf(1), "corruption check is incomplete");
  }));
  EXPECT_FALSE(absl::StrContains(cluster.LogOf(1), "corruption check passed members=2"));
}

TEST_F(CorruptionTest, HealthChecksFailWhileAlarmIsActive) {
  for (const bool is_active : {true, false}) {
    using Request = etcdserverpb::AlarmRequest;
    etcdserverpb::AlarmResponse response;
    ASSERT_TRUE(client
                    .Alarm(is_active ? Request::ACTIVATE : Request::DEACTIVATE,
                           MemberIdOf(kCorruptNode), etcdserverpb::CORRUPT, kTimeout, &response)
                    .ok());
    const auto reflects_alarm = [&](const std::string& address, const std::string& path) {
      return testing::Await(kTimeout, [&] {
        const testing::HttpGetResult result = testing::HttpGet(address, path);
        return is_active ? result.status == 503 && absl::StrContains(result.body, "CORRUPT")
                         : result.status == 200;
      });
    };
    for (int node = 1; node <= cluster.size(); ++node) {
      ASSERT_TRUE(reflects_alarm(cluster.metrics_address(node), "/readyz"));
      EXPECT_TRUE(reflects_alarm(cluster.metrics_address(node), "/health"));
      EXPECT_EQ(testing::HttpGet(cluster.metrics_address(node), "/livez").status, 200);
      EXPECT_TRUE(testing::Await(kTimeout, [&] {
        return testing::HttpGet(cluster.metrics_address(node), "/readyz?exclude=data_corruption")
                   .status == 200;
      }));
    }
    EXPECT_TRUE(reflects_alarm(cluster.admin_address(), "/health"));
    EXPECT_EQ(testing::HttpGet(cluster.admin_address(), "/readyz").status, 200);
    const testing::Command check =
        cluster.CtlCommand(Program("synodctl"), 1, {"endpoint", "health"});
    EXPECT_EQ(testing::RunToCompletion(check, kTimeout).exit_code, is_active ? 5 : 0);
  }
}

}  // namespace
}  // namespace synod::e2e
