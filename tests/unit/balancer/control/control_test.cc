// Tests for cluster discovery, settings, ejection and name resolution in the control plane.
#include "balancer/control/control.h"

#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "balancer/control/control_resources.h"
#include "balancer/view/pool_activity.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/support/await.h"
#include "tests/unit/balancer/control/control_fixture.h"
#include "tests/unit/balancer/control/fake_node.h"

namespace synod::balancer {
namespace {

using enum BackendState;
using ::synod::testing::Await;
using ::testing::HasSubstr;

TEST_F(ControlTest, DiscoversClusterFromOneSeed) {
  const auto nodes = StartFakeCluster(3);
  Start({nodes[1]->address()});
  for (const char* name : {"n1", "n2", "n3"}) EXPECT_TRUE(AwaitState(name, kReady)) << name;
  EXPECT_EQ(control_->view()->cluster_id, 0xc1);
  EXPECT_TRUE(control_->AwaitReady(absl::ZeroDuration()));
}

TEST_F(ControlTest, TracksLeaderAndIgnoresStaleBallots) {
  const auto nodes = StartFakeCluster(3);
  StartWithNodes(nodes);
  for (const char* name : {"n1", "n2", "n3"}) ASSERT_TRUE(AwaitState(name, kReady)) << name;
  EXPECT_EQ(LeaderName(), "");
  nodes[0]->SetView(FakeView(nodes, 0, 2, 5));  // Node 0 reports leader ID 2 at ballot round 5.
  EXPECT_TRUE(AwaitLeader("n2"));
  nodes[2]->SetView(FakeView(nodes, 2, 3, 6));
  EXPECT_TRUE(AwaitLeader("n3"));
  // A node's view of the cluster must not change the leader if its ballot is older. The distinctive
  // applied slot lets the test detect when the balancer has processed this view.
  auto stale_view = FakeView(nodes, 1, 1, 4);
  stale_view.set_applied_slot(777);
  nodes[1]->SetView(stale_view);
  ASSERT_TRUE(Await(kTimeout, [&] { return GetBackend("n2").applied_slot == 777; }));
  EXPECT_EQ(LeaderName(), "n3");
  EXPECT_EQ(control_->view()->leader_ballot_round, 6);
}

TEST_F(ControlTest, ReactsToNewLeaderAndLostStreamWithoutTick) {
  const auto nodes = StartFakeCluster(1);
  ControlOptions options;
  options.seeds.addresses = {nodes[0]->address()};
  options.tick_interval = absl::Hours(1);
  control_ = Control::Start(std::move(options), &log_, &clock_);
  ASSERT_TRUE(AwaitState("n1", kReady));
  nodes[0]->SetView(FakeView(nodes, 0, 1, 5));
  EXPECT_TRUE(AwaitLeader("n1"));
  nodes[0]->EndViewStreams(grpc::Status::CANCELLED);
  EXPECT_TRUE(AwaitState("n1", kConnecting));
}

TEST_F(ControlTest, KeepsBackendsUntilNewDnsNameResolves) {
  const auto nodes = StartFakeCluster(1);
  StartWithNodes(nodes);
  ASSERT_TRUE(AwaitState("n1", kReady));
  ControlOptions options;
  options.seeds = *ParseSeeds("dns:///a:1");
  options.resolve = [](const HostPort&) { return absl::UnavailableError("no such name"); };
  ASSERT_TRUE(control_->CheckOptions(options).ok());
  control_->Reconfigure(options);
  EXPECT_EQ(GetBackend("n1").state, kReady);
  EXPECT_TRUE(Await(kTimeout, [&] {
    return control_->Diagnose().DebugString().find("no such name") != std::string::npos;
  }));

  options.generic = true;
  EXPECT_TRUE(absl::IsInvalidArgument(control_->CheckOptions(options)));
}

TEST_F(ControlTest, DiscoversNewMemberAndItsPromotion) {
  auto nodes = StartFakeCluster(3);
  StartWithNodes(nodes);
  ASSERT_TRUE(AwaitState("n1", kReady));
  nodes.push_back(std::make_unique<FakeNode>());
  for (const bool non_voting : {true, false}) {
    for (size_t i = 0; i < nodes.size(); ++i) {
      auto view = FakeView(nodes, i, 0, 0);
      view.set_configuration_version(non_voting ? 2 : 3);
      view.mutable_members(3)->set_non_voting(non_voting);
      nodes[i]->SetView(view);
    }
    const auto role = non_voting ? BackendRole::kNonVoting : BackendRole::kVoter;
    EXPECT_TRUE(AwaitState("n4", kReady));
    EXPECT_TRUE(Await(kTimeout, [&] { return GetBackend("n4").role == role; })) << non_voting;
  }
}

TEST_F(ControlTest, ExcludesNodeOfAnotherCluster) {
  const auto nodes = StartFakeCluster(3);
  FakeNode foreign_node;
  auto view = FakeView(nodes, 0, 1, 99);
  view.set_cluster_uuid(ClusterUuid(0xbad, 1).ToString());
  foreign_node.SetView(view);
  Start({nodes[0]->address(), nodes[1]->address(), nodes[2]->address(), foreign_node.address()});
  for (const char* name : {"n2", "n3"}) EXPECT_TRUE(AwaitState(name, kReady)) << name;
  EXPECT_TRUE(Await(kTimeout, [&] {
    return GetBackend(foreign_node.address()).reason.find("belongs to cluster") !=
           std::string::npos;
  }));
  EXPECT_EQ(GetBackend(foreign_node.address()).role, BackendRole::kNonMember);
  EXPECT_EQ(LeaderName(), "");
}

TEST_F(ControlTest, AdoptsClusterOnlyIfSomeBackendReportsItsUuid) {
  const std::string uuid = ClusterUuid(0xbad, 1).ToString();
  const auto nodes = StartFakeCluster(3);
  StartWithNodes(nodes);
  for (const char* name : {"n1", "n2", "n3"}) ASSERT_TRUE(AwaitState(name, kReady)) << name;
  EXPECT_TRUE(absl::IsNotFound(control_->AdoptCluster(uuid)));
  EXPECT_TRUE(absl::IsNotFound(control_->AdoptCluster("")));

  auto view = FakeView(nodes, 0, 0, 0);
  view.set_cluster_uuid(uuid);
  nodes[0]->SetView(view);
  ASSERT_TRUE(AwaitState("n1", kUnhealthy));
  view.mutable_members()->DeleteSubrange(1, 2);
  view.set_applied_slot(777);
  nodes[0]->SetView(view);
  ASSERT_TRUE(Await(kTimeout, [&] { return GetBackend("n1").applied_slot == 777; }));
  ASSERT_TRUE(control_->AdoptCluster(uuid).ok());
  EXPECT_EQ(control_->view()->cluster_uuid, uuid);
  EXPECT_EQ(GetBackend("n1").state, kReady);
  EXPECT_EQ(GetBackend("n2").state, kUnhealthy);
}

TEST_F(ControlTest, SettersPublishNewViewBeforeReturning) {
  const auto nodes = StartFakeCluster(3);
  StartWithNodes(nodes);
  ASSERT_TRUE(AwaitState("n1", kReady));
  struct PublishedView {
    absl::Mutex mutex;
    std::shared_ptr<const View> view;
  };
  // The callback shares ownership of this state because it may still run after the test body has
  // returned.
  const auto published = std::make_shared<PublishedView>();
  control_->SetPublishCallback([published](std::shared_ptr<const View> view) {
    const absl::MutexLock lock(&published->mutex);
    published->view = std::move(view);
  });
  const auto latest_view = [&published] {
    const absl::MutexLock lock(&published->mutex);
    return published->view;
  };
  ASSERT_NE(latest_view(), nullptr);
  EXPECT_TRUE(control_->SetPolicy("random").ok());
  EXPECT_EQ(latest_view()->policy, "random");
  EXPECT_TRUE(control_->SetWeights({{"n1", 7}}).ok());
  EXPECT_EQ(latest_view()->backends.size(), 3);
  EXPECT_EQ(GetBackend("n1").weight, 7);
  EXPECT_TRUE(control_->SetDrained("n1", true).ok());
  EXPECT_EQ(GetBackend("n1").state, kDraining);
  EXPECT_TRUE(control_->SetDrained(nodes[0]->address(), false).ok());
  EXPECT_EQ(GetBackend("n1").state, kReady);
}

TEST_F(ControlTest, InvalidSettingsHaveNoEffect) {
  const auto nodes = StartFakeCluster(3);
  StartWithNodes(nodes);
  ASSERT_TRUE(AwaitState("n1", kReady));
  const auto version = control_->view()->version;
  EXPECT_EQ(control_->SetPolicy("fastest").code(), absl::StatusCode::kInvalidArgument);
  const auto status = control_->SetWeights({{"n9", 1}});
  EXPECT_EQ(status.code(), absl::StatusCode::kInvalidArgument);
  EXPECT_THAT(std::string(status.message()), HasSubstr("n3"));
  EXPECT_EQ(control_->SetWeights({{"n1", 1001}}).code(), absl::StatusCode::kInvalidArgument);
  EXPECT_EQ(control_->SetDrained("n9", true).code(), absl::StatusCode::kNotFound);
  EXPECT_EQ(control_->settings().policy, "performance");
  EXPECT_TRUE(control_->settings().weights.empty());
  // The rejected calls must not increment the view's version. It may still rise slightly, because
  // the balancer may still have been connecting to n2 and n3.
  EXPECT_LE(control_->view()->version, version + 4);
  EXPECT_EQ(control_->view()->policy, "performance");
}

TEST_F(ControlTest, RejectsWeightForUnknownBackendOnceMembersAreKnown) {
  const auto nodes = StartFakeCluster(3);
  ControlOptions options;
  options.settings.weights = {{"n1", 5}, {"n9", 1}};
  StartWithNodes(nodes, options);
  const auto status = control_->AwaitValidWeightNames(absl::Seconds(1));
  EXPECT_EQ(status.code(), absl::StatusCode::kInvalidArgument);
  EXPECT_THAT(std::string(status.message()), HasSubstr("\"n9\""));
  options.settings.weights = {{"n1", 5}, {nodes[1]->address(), 1}};
  StartWithNodes(nodes, options);
  EXPECT_TRUE(control_->AwaitValidWeightNames(kTimeout).ok());
}

TEST_F(ControlTest, ToleratesLeftoverWeightOfRemovedMember) {
  const auto nodes = StartFakeCluster(3);
  Start({nodes[0]->address()});
  for (const char* name : {"n1", "n2", "n3"}) ASSERT_TRUE(AwaitState(name, kReady)) << name;
  ASSERT_TRUE(control_->SetWeights({{"n3", 5}}).ok());
  for (size_t i = 0; i < 2; ++i) {
    auto view = FakeView(nodes, i, 0, 0);
    view.set_configuration_version(2);
    view.mutable_members()->RemoveLast();
    nodes[i]->SetView(view);
  }
  ASSERT_TRUE(Await(kTimeout, [&] { return control_->view()->backends.size() == 2; }));
  EXPECT_TRUE(control_->SetPolicy("random").ok());
  EXPECT_TRUE(control_->SetWeights({{"n1", 2}, {"n3", 6}}).ok());
  EXPECT_EQ(control_->SetWeights({{"n4", 6}}).code(), absl::StatusCode::kInvalidArgument);
  EXPECT_TRUE(control_->SetWeights({{"n1", 2}}).ok());
  EXPECT_EQ(control_->SetWeights({{"n3", 6}}).code(), absl::StatusCode::kInvalidArgument);
}

TEST_F(ControlTest, EjectsFailingBackendsButKeepsQuorum) {
  const auto nodes = StartFakeCluster(3);
  StartWithNodes(nodes);
  for (const char* name : {"n1", "n2", "n3"}) ASSERT_TRUE(AwaitState(name, kReady)) << name;
  GetBackend("n1").stats->consecutive_failures = 10;
  GetBackend("n2").stats->consecutive_failures = 9;
  EXPECT_TRUE(AwaitState("n1", kEjected));
  EXPECT_EQ(GetBackend("n2").state, kReady);
  EXPECT_EQ(GetBackend("n3").state, kReady);
}

TEST_F(ControlTest, IdlePoolSleepsUntilCallWakesIt) {
  ControlOptions options;
  options.generic = true;
  options.monitor.health_check.enabled = false;
  options.resources = std::make_shared<ControlResources>();
  Start({"127.0.0.1:1", "127.0.0.1:2"}, options);
  ASSERT_TRUE(AwaitState("127.0.0.1:1", kReady));

  // Each step makes a new view. A task on the same loop counts twenty ticks without one.
  std::atomic<int> quiet_ticks = 0;
  std::shared_ptr<const View> view;
  ControlLoop::Task observer(&options.resources->generic_loop);
  observer.Start([&] {
    const bool is_same = std::exchange(view, control_->view()) == control_->view();
    quiet_ticks = is_same ? quiet_ticks + 1 : 0;
    return absl::Milliseconds(5);
  });
  ASSERT_TRUE(Await(kTimeout, [&] { return quiet_ticks >= 20; }));
  observer.Stop();

  // The step that ejects the backend does not show it yet, so this also needs the ticks.
  view->backends[0].stats->calls_total.Add(5);
  view->backends[0].stats->consecutive_failures = 5;
  view->activity->OnCall();
  ASSERT_TRUE(AwaitState("127.0.0.1:1", kEjected));
  clock_.Advance(EjectionOptions().base_time);
  EXPECT_TRUE(AwaitState("127.0.0.1:1", kReady));
}

TEST_F(ControlTest, ReportsDiscoveredBackendsBeyondLimitAndAddsThemOnceThereIsRoom) {
  ControlOptions options;
  options.generic = true;
  options.monitor.health_check.enabled = false;
  options.resources = std::make_shared<ControlResources>(/*max_backends=*/3);
  options.seeds.addresses = {"127.0.0.1:1", "127.0.0.1:2"};
  std::unique_ptr<Control> other = Control::Start(options, &log_, &clock_);
  options.seeds.dns_target = HostPort{"nodes.example", 2379};
  options.resolve = [](const HostPort&) {
    return std::vector<std::string>{"127.0.0.1:3", "127.0.0.1:4", "127.0.0.1:5"};
  };
  Start({}, options);
  ASSERT_TRUE(AwaitState("127.0.0.1:3", kReady));
  EXPECT_EQ(control_->view()->backends.size(), 1);
  EXPECT_THAT(control_->Diagnose().SerializeAsString(),
              HasSubstr("2 backends are not used, because a balancer has at most 3"));

  other.reset();
  EXPECT_TRUE(AwaitState("127.0.0.1:5", kReady));
}

TEST_F(ControlTest, ResolvesDnsNamePeriodicallyAndIgnoresEmptyResult) {
  const auto nodes = StartFakeCluster(2);
  absl::Mutex mutex;
  std::vector<std::string> resolved_addresses = {nodes[0]->address()};
  int lookup_count = 0;
  ControlOptions options;
  options.generic = true;
  options.seeds.dns_target = HostPort{"nodes.example", 2379};
  options.resolve_interval = absl::Milliseconds(5);
  options.resolve = [&](const HostPort&) -> absl::StatusOr<std::vector<std::string>> {
    const absl::MutexLock lock(&mutex);
    ++lookup_count;
    return resolved_addresses;
  };
  const auto set_resolved_addresses = [&](std::vector<std::string> addresses) {
    const absl::MutexLock lock(&mutex);
    resolved_addresses = std::move(addresses);
    lookup_count = 0;
  };
  const auto await_lookups = [&] {
    return Await(kTimeout, [&] {
      const absl::MutexLock lock(&mutex);
      return lookup_count >= 3;
    });
  };
  Start({}, std::move(options));
  EXPECT_TRUE(AwaitState(nodes[0]->address(), kReady));
  set_resolved_addresses({nodes[1]->address(), nodes[0]->address()});
  EXPECT_TRUE(AwaitState(nodes[1]->address(), kReady));
  set_resolved_addresses({});
  EXPECT_TRUE(await_lookups());
  EXPECT_EQ(control_->view()->backends.size(), 2);
  control_.reset();  // Stop before the resolver's captures go out of scope.
}

TEST_F(ControlTest, KeepsHealthyBackendsWhileTheirNameIsUnknown) {
  auto nodes = StartFakeCluster(2);
  const std::vector<std::string> addresses = {nodes[0]->address(), nodes[1]->address()};
  std::atomic<int> lookup_count = 0;
  ControlOptions options;
  options.generic = true;
  options.seeds.dns_target = HostPort{"nodes.example", 2379};
  options.resolve_interval = absl::Milliseconds(5);
  options.resolve = [&](const HostPort&) -> absl::StatusOr<std::vector<std::string>> {
    if (lookup_count++ == 0) return addresses;
    return absl::NotFoundError("Name or service not known");
  };
  Start({}, std::move(options));
  EXPECT_TRUE(Await(kTimeout, [&] { return lookup_count >= 4; }));
  EXPECT_TRUE(AwaitState(addresses[0], kReady));
  EXPECT_TRUE(AwaitState(addresses[1], kReady));

  nodes.pop_back();  // Another server could now take over this address.
  EXPECT_TRUE(Await(kTimeout, [&] { return control_->view()->backends.size() == 1; }));
  EXPECT_TRUE(AwaitState(addresses[0], kReady));
  control_.reset();  // Stop before the resolver's captures go out of scope.
}

TEST_F(ControlTest, WaitsFullResolveIntervalAfterSlowDnsLookup) {
  constexpr absl::Duration kInterval = absl::Milliseconds(100);
  absl::Mutex mutex;
  std::vector<absl::Duration> gaps_between_lookups;
  MonotonicTime last_lookup_end = MonotonicTime::InfinitePast();
  ControlOptions options;
  options.generic = true;
  options.seeds.dns_target = HostPort{"nodes.example", 2379};
  options.resolve_interval = kInterval;
  options.resolve = [&](const HostPort&) -> absl::StatusOr<std::vector<std::string>> {
    const absl::MutexLock lock(&mutex);
    gaps_between_lookups.push_back(clock_.Monotonic() - last_lookup_end);
    clock_.Advance(kInterval);  // Simulate a slow lookup.
    last_lookup_end = clock_.Monotonic();
    return absl::UnavailableError("no response");
  };
  Start({}, std::move(options));
  EXPECT_TRUE(Await(kTimeout, [&] {
    const absl::MutexLock lock(&mutex);
    return gaps_between_lookups.size() >= 3;
  }));
  control_.reset();  // Stop before the resolver's captures go out of scope.
  for (const absl::Duration gap : gaps_between_lookups) EXPECT_GE(gap, kInterval);
}

}  // namespace
}  // namespace synod::balancer
