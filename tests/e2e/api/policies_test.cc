// Tests how each balancing policy distributes reads. The read counts come from the nodes' metrics.
#include <grpcpp/grpcpp.h>
#include <signal.h>

#include <cmath>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "etcd/kv.grpc.pb.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "synod/balancer/v1/admin.grpc.pb.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/read_load.h"
#include "tests/support/await.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

using ::synod::balancer::v1::Admin;
using ::synod::balancer::v1::State;
using ::testing::DoubleNear;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

constexpr int kReaders = 8;
constexpr int64_t kReads = 30'000;

class AdminClient {
 public:
  explicit AdminClient(const Cluster& cluster)
      : stub_(Admin::NewStub(grpc::CreateChannel(cluster.admin_grpc_address(),
                                                 grpc::InsecureChannelCredentials()))) {}

  std::string Policy() {
    grpc::ClientContext context;
    State state;
    return stub_->GetState(&context, {}, &state).ok() ? state.policy() : "";
  }

  grpc::Status SetPolicy(const std::string& policy) {
    grpc::ClientContext context;
    synod::balancer::v1::SetPolicyRequest request;
    request.set_policy(policy);
    State state;
    return stub_->SetPolicy(&context, request, &state);
  }

  grpc::Status SetWeight(const std::string& node, uint32_t weight) {
    grpc::ClientContext context;
    synod::balancer::v1::SetWeightsRequest request;
    (*request.mutable_weights())[node] = weight;
    State state;
    return stub_->SetWeights(&context, request, &state);
  }

 private:
  std::unique_ptr<Admin::Stub> stub_;
};

std::vector<double> MeasureReadDistribution(const std::vector<std::string>& balancer_flags) {
  Cluster cluster({.balancer_flags = balancer_flags});
  const std::vector<int64_t> before = ReadCountsByNode(cluster);
  ReadLoad load(cluster.balancer_address(), kReaders, kReads);
  load.Join();
  EXPECT_EQ(load.failure_count(), 0);
  const std::vector<int64_t> after = ReadCountsByNode(cluster);
  // There are no other readers, so the counters must add up to exactly the generated load.
  int64_t total = 0;
  for (size_t i = 0; i < after.size(); ++i) total += after[i] - before[i];
  EXPECT_EQ(total, kReads);
  return ReadFractions(before, after);
}

// Sends one read at a time, so that the results do not depend on the speed of the machine.
// Tier: default
TEST(PoliciesTest, EachPolicyDistributesSequentialReads) {
  Cluster cluster({.balancer_flags = {"--slow-start=0"}});
  AdminClient admin(cluster);
  const auto kv = etcdserverpb::KV::NewStub(OpenChannel(cluster.endpoint()));
  const auto fractions = [&](const std::string& policy, int hash_keys = 1) {
    EXPECT_EQ(CodeAndMessage(admin.SetPolicy(policy)), "0 ");
    const std::vector<int64_t> before = ReadCountsByNode(cluster);
    etcdserverpb::RangeRequest request;
    request.set_key("k");
    request.set_serializable(true);
    for (int i = 0; i < 600; ++i) {
      grpc::ClientContext context;
      context.AddMetadata("x-hash-key", absl::StrCat(i % hash_keys));
      etcdserverpb::RangeResponse response;
      EXPECT_EQ(CodeAndMessage(kv->Range(&context, request, &response)), "0 ") << policy;
    }
    return ReadFractions(before, ReadCountsByNode(cluster));
  };
  const auto near = [](double fraction) { return DoubleNear(fraction, 0.01); };
  const auto roughly_equal = ::testing::Each(DoubleNear(1.0 / 3, 0.12));  // Six sigma.

  fractions("performance");  // Its shares follow the latency, so only the reads are checked.
  EXPECT_THAT(fractions("round_robin"), ::testing::Each(near(1.0 / 3)));
  EXPECT_THAT(fractions("random"), roughly_equal);
  EXPECT_THAT(fractions("least_request"), roughly_equal);
  EXPECT_THAT(fractions("ring_hash", /*hash_keys=*/600), roughly_equal);
  EXPECT_THAT(fractions("ring_hash"), ::testing::Contains(near(1)));
  ASSERT_TRUE(admin.SetWeight("n1", 4).ok());
  EXPECT_THAT(fractions("weighted"), ElementsAre(near(4.0 / 6), near(1.0 / 6), near(1.0 / 6)));
}

TEST(PoliciesTest, RoundRobinIsUniformWithinOnePercent) {
  const double third = 1.0 / 3;
  const double tolerance = 0.01 * third;
  EXPECT_THAT(MeasureReadDistribution({"--policy=round_robin"}),
              ElementsAre(DoubleNear(third, tolerance), DoubleNear(third, tolerance),
                          DoubleNear(third, tolerance)));
}

TEST(PoliciesTest, RandomIsUniformWithinFourSigma) {
  const double third = 1.0 / 3;
  const double four_sigma = 4 * std::sqrt(third * (1 - third) / kReads);
  EXPECT_THAT(MeasureReadDistribution({"--policy=random"}),
              ElementsAre(DoubleNear(third, four_sigma), DoubleNear(third, four_sigma),
                          DoubleNear(third, four_sigma)));
}

TEST(PoliciesTest, WeightedPolicyMatchesWeightsWithinTwoPercent) {
  EXPECT_THAT(MeasureReadDistribution({"--policy=weighted", "--weights=n1=5,n2=3,n3=1"}),
              ElementsAre(DoubleNear(5.0 / 9, 0.02 * 5 / 9), DoubleNear(3.0 / 9, 0.02 * 3 / 9),
                          DoubleNear(1.0 / 9, 0.02 * 1 / 9)));
}

TEST(PoliciesTest, PerformancePolicyAvoidsSlowNodeUntilItRecovers) {
  constexpr int64_t kReadsPerSample = 300;
  constexpr absl::Duration kRecoveryTimeout = absl::Seconds(30);
  Cluster cluster({.balancer_flags = {"--policy=performance"}});
  const int slow_node = cluster.Leader() % 3 + 1;
  ReadLoad load(cluster.balancer_address(), kReaders);
  const auto slow_node_share = [&] {
    return MeasureReadFractions(cluster, kReadsPerSample)[slow_node - 1];
  };
  ASSERT_TRUE(testing::Await(kRecoveryTimeout, [&] { return slow_node_share() > 0.15; }));

  // A relay cannot add the delay, because the node would be slower than the others even without it.
  std::optional<std::jthread> pauser(std::in_place, [&](const std::stop_token& stop) {
    while (!stop.stop_requested()) {
      cluster.process(slow_node).Signal(SIGSTOP);
      absl::SleepFor(absl::Milliseconds(40));
      cluster.process(slow_node).Signal(SIGCONT);
      absl::SleepFor(absl::Milliseconds(10));
    }
  });
  const absl::Time slowdown_time = absl::Now();
  EXPECT_TRUE(testing::Await(kRecoveryTimeout, [&] { return slow_node_share() < 0.01; }));
  RecordProperty("ms_until_slow_node_avoided",
                 absl::ToInt64Milliseconds(absl::Now() - slowdown_time));

  pauser.reset();
  const absl::Time recovery_time = absl::Now();
  EXPECT_TRUE(testing::Await(kRecoveryTimeout, [&] { return slow_node_share() > 0.15; }));
  RecordProperty("ms_until_slow_node_used_again",
                 absl::ToInt64Milliseconds(absl::Now() - recovery_time));
  load.Stop();
  EXPECT_EQ(load.failure_count(), 0);
}

// Tier: default
TEST(PoliciesTest, SwitchingPoliciesUnderLoadLosesNoRequest) {
  Cluster cluster({});
  AdminClient admin(cluster);
  ReadLoad load(cluster.balancer_address(), kReaders);
  for (const char* policy :
       {"random", "performance", "weighted", "least_request", "ring_hash", "round_robin"}) {
    const grpc::Status status = admin.SetPolicy(policy);
    ASSERT_TRUE(status.ok()) << policy << ": " << status.error_message();
    EXPECT_EQ(admin.Policy(), policy);
    MeasureReadFractions(cluster, 500);
  }
  testing::WriteFile(cluster.balancer_config_path(), "{\"policy\": \"random\"}  // edited\n");
  cluster.balancer().Signal(SIGHUP);
  EXPECT_TRUE(testing::Await(absl::Seconds(5), [&] { return admin.Policy() == "random"; }));
  MeasureReadFractions(cluster, 500);
  load.Stop();
  EXPECT_EQ(load.failure_count(), 0);
}

TEST(PoliciesTest, AdminRejectsUnknownPolicyAndBackend) {
  Cluster cluster({});
  AdminClient admin(cluster);
  const grpc::Status policy_status = admin.SetPolicy("fastest");
  EXPECT_EQ(policy_status.error_code(), grpc::StatusCode::INVALID_ARGUMENT);
  EXPECT_THAT(policy_status.error_message(), HasSubstr("round_robin"));
  const grpc::Status weight_status = admin.SetWeight("bogus", 3);
  EXPECT_EQ(weight_status.error_code(), grpc::StatusCode::INVALID_ARGUMENT);
  EXPECT_THAT(weight_status.error_message(), HasSubstr("bogus"));
  EXPECT_EQ(admin.Policy(), "performance");
}

}  // namespace
}  // namespace synod::e2e
