#include "balancer/policies/router.h"

#include <map>
#include <set>
#include <string>

#include "common/etcd/methods.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/support/time_points.h"
#include "tests/unit/balancer/policies/backends.h"

namespace synod::balancer {
namespace {

using enum BackendState;
using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::Not;
using ::testing::UnorderedElementsAre;

constexpr absl::string_view kRange = "/etcdserverpb.KV/Range";
constexpr absl::string_view kPut = "/etcdserverpb.KV/Put";
constexpr absl::string_view kTxn = "/etcdserverpb.KV/Txn";
constexpr absl::string_view kStatus = "/etcdserverpb.Maintenance/Status";
constexpr absl::string_view kWatch = "/etcdserverpb.Watch/Watch";

class RouterTest : public ::testing::Test {
 protected:
  RouterTest() {
    view_.backends = ReadyBackends(3);
    view_.policy = "round_robin";
    view_.leader_index = 1;  // Backend "b".
  }

  Route Pick(const Attempt& attempt) {
    if (router_ == nullptr) router_ = std::make_unique<Router>(std::make_shared<View>(view_), 1);
    return router_->Pick(attempt, AtSecond(1));
  }
  // Routes 30 calls and returns the names of the picked backends. The set is empty if all calls are
  // rejected.
  std::set<std::string> PickedBackends(Attempt attempt) {
    router_ = nullptr;
    std::set<std::string> names;
    for (int i = 0; i < 30; ++i) {
      const Route route = Pick(attempt);
      EXPECT_EQ(route.backend == nullptr, !route.error.empty());
      if (route.backend != nullptr) names.insert(route.backend->name);
    }
    return names;
  }
  void SetStates(BackendState a, BackendState b, BackendState c) {
    view_.backends[0].state = a;
    view_.backends[1].state = b;
    view_.backends[2].state = c;
  }

  View view_;
  std::unique_ptr<Router> router_;
};

TEST(MethodTableTest, ClassifiesMethods) {
  struct Case {
    absl::string_view path;
    MethodClass method_class;
    bool idempotent;
  };
  using enum MethodClass;
  const Case cases[] = {
      {kRange, kRead, true},
      {kPut, kWrite, false},
      {kTxn, kWrite, false},  // Always a write: the router does not parse the body.
      {"/etcdserverpb.KV/DeleteRange", kWrite, false},
      {"/etcdserverpb.KV/Compact", kWrite, false},
      {"/etcdserverpb.Lease/LeaseGrant", kWrite, false},
      {"/etcdserverpb.Lease/LeaseKeepAlive", kStream, false},
      {"/etcdserverpb.Lease/LeaseTimeToLive", kRead, true},
      {kWatch, kStream, false},
      {"/v3electionpb.Election/Observe", kStream, false},
      {"/etcdserverpb.Cluster/MemberList", kRead, true},
      {"/etcdserverpb.Cluster/MemberAdd", kWrite, false},
      {kStatus, kMemberLocal, true},
      {"/etcdserverpb.Maintenance/MoveLeader", kMemberLocal, false},
      {"/etcdserverpb.Maintenance/Snapshot", kStream, true},
      {"/etcdserverpb.Maintenance/Alarm", kWrite, false},
      {"/etcdserverpb.Auth/Authenticate", kRead, true},
      {"/etcdserverpb.Auth/UserList", kRead, true},
      {"/grpc.health.v1.Health/Check", kRead, true},
      {"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", kStream, false},
      {"/some.other.Service/Method", kWrite, false},
      {"/v3/kv/range", kRead, true},
      {"/v3/kv/txn", kWrite, false},
      {"/v3/watch", kStream, false},
      {"/v3beta/maintenance/status", kMemberLocal, true},
      {"", kWrite, false},
  };
  for (const Case& c : cases) {
    EXPECT_EQ(ClassifyMethod(c.path), c.method_class) << c.path;
    EXPECT_EQ(etcd::IsIdempotent(etcd::FindMethod(c.path), false), c.idempotent) << c.path;
  }
}

TEST_F(RouterTest, SnapshotsUseLeaderOnlyAsLastResort) {
  const Attempt snapshot_attempt{"/etcdserverpb.Maintenance/Snapshot"};
  EXPECT_THAT(PickedBackends(snapshot_attempt), UnorderedElementsAre("a", "c"));
  view_.backends = ReadyBackends(1);
  view_.leader_index = 0;
  EXPECT_THAT(PickedBackends(snapshot_attempt), UnorderedElementsAre("a"));
}

TEST_F(RouterTest, RoutesWritesToLeaderAndReadsAnywhere) {
  EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("a", "b", "c"));
  EXPECT_THAT(PickedBackends({kWatch}), UnorderedElementsAre("a", "b", "c"));
  EXPECT_THAT(PickedBackends({kPut}), UnorderedElementsAre("b"));
  EXPECT_THAT(PickedBackends({kTxn}), UnorderedElementsAre("b"));
  EXPECT_THAT(PickedBackends({"/v3lockpb.Lock/Lock"}), UnorderedElementsAre("b"));
  EXPECT_THAT(PickedBackends({"/etcdserverpb.Lease/LeaseKeepAlive"}), UnorderedElementsAre("b"));
  EXPECT_THAT(PickedBackends({"/etcdserverpb.Lease/LeaseTimeToLive"}), UnorderedElementsAre("b"));
  view_.write_routing = WriteRouting::kPolicy;
  EXPECT_THAT(PickedBackends({kPut}), UnorderedElementsAre("a", "b", "c"));
}

TEST_F(RouterTest, RoutesWritesAnywhereWithoutReadyLeader) {
  view_.leader_index = std::nullopt;
  EXPECT_THAT(PickedBackends({kPut}), UnorderedElementsAre("a", "b", "c"));
  view_.leader_index = 1;
  SetStates(kReady, kConnecting, kReady);
  EXPECT_THAT(PickedBackends({kPut}), UnorderedElementsAre("a", "c"));
}

TEST_F(RouterTest, RoutesMemberSpecificCallsToLeaderOrFirstBackend) {
  EXPECT_THAT(PickedBackends({kStatus}), UnorderedElementsAre("b"));
  view_.write_routing = WriteRouting::kPolicy;
  EXPECT_THAT(PickedBackends({kStatus}), UnorderedElementsAre("b"));
  view_.leader_index = std::nullopt;
  EXPECT_THAT(PickedBackends({kStatus}), UnorderedElementsAre("a"));
}

TEST_F(RouterTest, GenericModeIgnoresMethodClassAndLeader) {
  view_.generic = true;
  view_.leader_index = std::nullopt;
  EXPECT_THAT(PickedBackends({kPut}), UnorderedElementsAre("a", "b", "c"));
  EXPECT_EQ(Pick({kPut}).method_class, MethodClass::kRead);
}

TEST_F(RouterTest, OnlyReadyMembersAreEligible) {
  for (const BackendState state : {kConnecting, kUnhealthy, kDraining, kEjected}) {
    SetStates(state, kReady, kReady);
    EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("b", "c"))
        << BackendStateName(state);
  }
  SetStates(kReady, kReady, kReady);
  view_.backends[0].role = BackendRole::kNonMember;
  EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("b", "c"));
}

TEST_F(RouterTest, ReadReplicaServesOnlyReadsAndStreamsThatDoNotWrite) {
  view_.backends[0].role = BackendRole::kNonVoting;
  view_.leader_index = std::nullopt;
  EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("a", "b", "c"));
  EXPECT_THAT(PickedBackends({kWatch}), UnorderedElementsAre("a", "b", "c"));
  EXPECT_THAT(PickedBackends({kPut}), UnorderedElementsAre("b", "c"));
  EXPECT_THAT(PickedBackends({"/v3lockpb.Lock/Lock"}), UnorderedElementsAre("b", "c"));
  EXPECT_THAT(PickedBackends({kStatus}), UnorderedElementsAre("b"));
  view_.backends[0].is_last_resort = true;
  for (const BackendState state : {kUnhealthy, kEjected}) {
    SetStates(state, kConnecting, kConnecting);
    EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre());
  }
}

TEST_F(RouterTest, SlowStartRampsUpReadsButNotStreams) {
  view_.slow_start = absl::Seconds(10);
  view_.backends[0].role = BackendRole::kNonVoting;
  view_.backends[0].slow_start_time = AtSecond(100);
  Router router(std::make_shared<View>(view_), /*seed=*/1);
  const auto replica_share = [&router](absl::string_view path, int second) {
    int count = 0;
    for (int i = 0; i < 3000; ++i) {
      count += router.Pick({path}, AtSecond(second)).backend->name == "a";
    }
    return count / 3000.;
  };
  EXPECT_NEAR(replica_share(kRange, 100), 0.1 / 2.1, 0.02);
  EXPECT_NEAR(replica_share(kRange, 105), 0.5 / 2.5, 0.03);
  EXPECT_NEAR(replica_share(kRange, 110), 1 / 3., 0.01);
  EXPECT_NEAR(replica_share(kWatch, 100), 1 / 3., 0.01);
}

TEST_F(RouterTest, HashKeyKeepsItsBackendDuringSlowStart) {
  view_.policy = "ring_hash";
  Router warm(std::make_shared<View>(view_), /*seed=*/1);
  view_.slow_start = absl::Seconds(10);
  view_.backends[0].slow_start_time = AtSecond(100);
  Router starting(std::make_shared<View>(view_), /*seed=*/1);
  for (int i = 0; i < 100; ++i) {
    const std::string key = std::to_string(i);
    const Attempt attempt{.path = kRange, .hash_key = key};
    EXPECT_EQ(starting.Pick(attempt, AtSecond(101)).backend->name,
              warm.Pick(attempt, AtSecond(101)).backend->name);
  }
}

TEST_F(RouterTest, PrefersOwnZoneAndSpillsOver) {
  view_.zone = view_.backends[0].zone = "east";
  view_.backends[1].zone = "west";
  EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("a"));
  EXPECT_THAT(PickedBackends({kWatch}), UnorderedElementsAre("a"));
  EXPECT_THAT(PickedBackends({kPut}), UnorderedElementsAre("b")) << "writes go to the leader";
  EXPECT_THAT(PickedBackends({kRange, {view_.backends[0].address}}),
              UnorderedElementsAre("b", "c"));
  SetStates(kDraining, kReady, kReady);
  EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("b", "c"));
}

TEST_F(RouterTest, BalancersInDifferentZonesAgreeOnHashKey) {
  view_.policy = "ring_hash";
  view_.backends[0].zone = "east";
  view_.backends[1].zone = "west";
  for (int i = 0; i < 30; ++i) {
    const std::string key = std::to_string(i);
    view_.zone = "east";
    const std::set<std::string> in_east = PickedBackends({.path = kRange, .hash_key = key});
    view_.zone = "west";
    EXPECT_EQ(PickedBackends({.path = kRange, .hash_key = key}), in_east) << key;
  }
  EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("b")) << "without a key";
}

TEST_F(RouterTest, WeightZeroGetsCallsOnlyIfNoOtherBackendIsAvailable) {
  view_.zone = view_.backends[1].zone = "east";
  view_.backends[1].weight = 0;
  for (const std::string& policy : PolicyNames()) {
    SCOPED_TRACE(policy);
    view_.policy = policy;
    SetStates(kReady, kReady, kReady);
    EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("a", "c"));
    EXPECT_THAT(PickedBackends({kPut}), UnorderedElementsAre("b")) << "writes go to the leader";
    SetStates(kEjected, kReady, kDraining);
    EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("b"));
  }
}

TEST_F(RouterTest, SlowStartDoesNotSendCallsToWeightZero) {
  view_.policy = "weighted";
  view_.slow_start = absl::Seconds(10);
  view_.backends[0].slow_start_time = AtSecond(1);
  view_.backends[1].weight = view_.backends[2].weight = 0;
  EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("a"));
}

class RouterShareTest : public RouterTest {
 protected:
  // Returns the fraction of the calls that goes to each backend, halfway through a slow start that
  // began at second 100.
  std::vector<double> MeasureShares(int count = 3000) {
    view_.generic = true;
    view_.slow_start = absl::Seconds(10);
    Router router(std::make_shared<View>(view_), /*seed=*/1);
    std::vector<double> shares(view_.backends.size());
    for (int i = 0; i < count; ++i) {
      const Route route = router.Pick({kRange}, AtSecond(105));
      shares[static_cast<size_t>(route.backend - route.view->backends.data())] += 1. / count;
    }
    return shares;
  }
};

TEST_F(RouterShareTest, SlowStartScalesShareThatWeightGives) {
  view_.policy = "weighted";
  view_.backends[0].weight = 8;
  view_.backends[1].weight = view_.backends[2].weight = 1;
  view_.backends[0].slow_start_time = AtSecond(100);
  EXPECT_NEAR(MeasureShares()[0], 4 / 6., 0.02);
}

TEST_F(RouterShareTest, SlowStartScalesShareWithinZone) {
  view_.backends = ReadyBackends(6);
  view_.zone = view_.backends[0].zone = "east";
  view_.backends[0].slow_start_time = AtSecond(100);
  EXPECT_NEAR(MeasureShares()[0], 0.5, 0.02) << "other zones take the rest";
  view_.backends[1].zone = "east";
  const std::vector<double> shares = MeasureShares();
  EXPECT_NEAR(shares[0], 1 / 3., 0.02);
  EXPECT_NEAR(shares[1], 2 / 3., 0.02);
}

TEST_F(RouterShareTest, LargePoolHonorsWeightsZonesAndSlowStart) {
  enum Group { kPlain, kHeavy, kStarting, kZeroWeight, kRemote, kDown, kGroupCount };
  view_.backends = ReadyBackends(50 * kGroupCount);
  view_.zone = "east";
  for (size_t i = 0; i < view_.backends.size(); ++i) {
    Backend& backend = view_.backends[i];
    const size_t group = i % kGroupCount;
    backend.weight = group == kHeavy ? 3 : group == kZeroWeight ? 0 : 1;
    backend.zone = group == kRemote ? "west" : "east";
    if (group == kStarting) backend.slow_start_time = AtSecond(100);
    if (group == kDown) backend.state = kConnecting;
  }
  for (const std::string& policy : PolicyNames()) {
    SCOPED_TRACE(policy);
    view_.policy = policy;
    const std::vector<double> shares = MeasureShares(/*count=*/10'000);
    std::vector<double> groups(kGroupCount);
    for (size_t i = 0; i < shares.size(); ++i) {
      groups[i % kGroupCount] += shares[i];
      EXPECT_EQ(shares[i] > 0, i % kGroupCount <= kStarting) << i;
    }
    const double heavy_weight = NeedsOfPolicy(policy).weights ? 3 : 1;
    EXPECT_NEAR(groups[kHeavy], heavy_weight / (heavy_weight + 1.5), 0.02);
    EXPECT_NEAR(groups[kStarting], 0.5 / (heavy_weight + 1.5), 0.02);
  }
}

TEST_F(RouterShareTest, LargePoolAvoidsBusyBackends) {
  view_.backends = ReadyBackends(2 * Router::kMaxScannedBackends);
  for (size_t i = 0; i < view_.backends.size(); i += 8)
    view_.backends[i].stats->ForClass(MethodClass::kRead).in_flight.Add(10);
  for (const char* policy : {"performance", "least_request"}) {
    view_.policy = policy;
    const std::vector<double> shares = MeasureShares();
    double busy_share = 0;
    for (size_t i = 0; i < shares.size(); i += 8) busy_share += shares[i];
    EXPECT_LT(busy_share, 0.03) << policy;
  }
}

TEST_F(RouterShareTest, CallTakesFreeSlotInAnotherZone) {
  for (const size_t count : {size_t{4}, 2 * Router::kMaxScannedBackends}) {
    view_.backends = ReadyBackends(count);
    view_.zone = view_.backends[0].zone = "east";
    BackendGate& gate = view_.backends[0].stats->gate;
    BackendGate::UpdateAll({&gate}, /*fixed_limit=*/1, MonotonicTime());
    EXPECT_NEAR(MeasureShares(/*count=*/10)[0], 1, 1e-9) << count;

    BackendGate::Ticket ticket;
    gate.Enter(ticket, {kRange, absl::Seconds(1)}, MonotonicTime());
    EXPECT_EQ(MeasureShares(/*count=*/10)[0], 0) << count;
  }
}

TEST_F(RouterTest, HashKeyInLargePoolFollowsChangesOfView) {
  view_.generic = true;
  view_.policy = "ring_hash";
  view_.backends = ReadyBackends(200);
  Attempt attempt{.path = kRange, .hash_key = "tenant"};
  const std::string owner = Pick(attempt).backend->address;
  EXPECT_EQ(Pick(attempt).backend->address, owner);
  const std::string successor = Pick({kRange, {owner}, attempt.hash_key}).backend->address;
  EXPECT_NE(successor, owner);

  std::ranges::find(view_.backends, owner, &Backend::address)->state = kDraining;
  router_->SetView(std::make_shared<View>(view_));
  EXPECT_EQ(Pick(attempt).backend->address, successor);
}

TEST_F(RouterTest, ErrorListsOnlySomeBackendsOfLargePool) {
  view_.generic = true;
  view_.backends = ReadyBackends(200);
  for (Backend& backend : view_.backends) backend.state = kUnhealthy;
  EXPECT_THAT(Pick({kRange}).error, HasSubstr("; 184 more; check that the backends are running"));
}

TEST_F(RouterTest, PassesHashKeyToPolicy) {
  view_.policy = "ring_hash";
  EXPECT_EQ(PickedBackends({.path = kRange, .hash_key = "tenant"}).size(), 1);
}

TEST_F(RouterTest, GenericModeErrorDoesNotMentionNodes) {
  view_.generic = true;
  for (const BackendState state : {kConnecting, kDraining}) {
    router_ = nullptr;
    SetStates(state, kConnecting, kConnecting);
    EXPECT_THAT(Pick({"/a.B/C"}).error, AllOf(HasSubstr("backend"), Not(HasSubstr("node"))));
  }
}

TEST_F(RouterTest, SkipsBackendsThatWereAlreadyTried) {
  const std::string& a = view_.backends[0].address;
  const std::string& b = view_.backends[1].address;
  const std::string& c = view_.backends[2].address;
  EXPECT_THAT(PickedBackends({kRange, {a}}), UnorderedElementsAre("b", "c"));
  EXPECT_THAT(PickedBackends({kPut, {b}}), UnorderedElementsAre("a", "c"));
  EXPECT_THAT(PickedBackends({kRange, {a, b, c}}), UnorderedElementsAre());
  EXPECT_THAT(Pick({kRange, {a, b, c}}).error, HasSubstr("already tried"));
}

TEST_F(RouterTest, UsesEjectedBackendsWhenTooFewAreReady) {
  SetStates(kReady, kReady, kEjected);
  EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("a", "b"));
  SetStates(kReady, kConnecting, kEjected);  // One ready backend is less than a quorum.
  EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("a", "c"));
  SetStates(kEjected, kEjected, kEjected);
  EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("a", "b", "c"));
  EXPECT_THAT(PickedBackends({kPut}), UnorderedElementsAre("b"));
}

TEST_F(RouterTest, RetryFallsBackToEjectedBackend) {
  SetStates(kReady, kReady, kEjected);
  EXPECT_THAT(PickedBackends({kRange, {view_.backends[0].address, view_.backends[1].address}}),
              UnorderedElementsAre("c"));
}

TEST_F(RouterTest, RejectsWritesButServesReadsWithoutQuorum) {
  SetStates(kConnecting, kUnhealthy, kConnecting);
  view_.backends[1].is_last_resort = true;
  EXPECT_THAT(PickedBackends({kRange}), UnorderedElementsAre("b"));
  EXPECT_THAT(PickedBackends({kStatus}), UnorderedElementsAre("b"));
  EXPECT_THAT(PickedBackends({kPut}), UnorderedElementsAre());
  EXPECT_THAT(Pick({kPut}).error, HasSubstr("start the nodes that are down, or wait"));
}

// A backend that responds to health checks too slowly may still serve calls promptly. See
// balancer/view/view.h for `generic` and `is_last_resort`.
TEST_F(RouterTest, FallsBackToBackendWithTimedOutHealthChecks) {
  view_.generic = true;
  SetStates(kConnecting, kConnecting, kDraining);
  view_.backends[0].is_last_resort = true;
  EXPECT_THAT(PickedBackends({kPut}), UnorderedElementsAre("a"));
}

// All nodes are running, but one node is too busy to respond, for example because it is deleting
// millions of keys.
TEST_F(RouterTest, ErrorDoesNotDescribeBusyNodeAsMissing) {
  SetStates(kUnhealthy, kConnecting, kUnhealthy);
  view_.backends[0].is_last_resort = view_.backends[2].is_last_resort = true;
  view_.backends[1].reason = "not responding; reconnecting";
  EXPECT_THAT(Pick({kPut}).error, AllOf(HasSubstr("busy"), Not(HasSubstr("missing"))));
}

TEST_F(RouterTest, ErrorSuggestsDoctorCommandWhenAllNodesAreReachable) {
  SetStates(kUnhealthy, kUnhealthy, kUnhealthy);
  for (Backend& backend : view_.backends) backend.is_last_resort = true;
  EXPECT_THAT(Pick({kPut}).error, AllOf(HasSubstr("doctor"), Not(HasSubstr("missing"))));
}

TEST_F(RouterTest, ErrorListsBackendStatesAndAdvice) {
  SetStates(kConnecting, kUnhealthy, kUnhealthy);
  view_.backends[0].reason = "connection refused";
  view_.backends[1].reason = "reports NOT_SERVING";
  view_.backends[2].reason = "belongs to another cluster";
  EXPECT_THAT(Pick({kRange}).error,
              AllOf(HasSubstr(std::string(kRange)),
                    HasSubstr("a (10.0.0.1:2379) connecting: connection refused"),
                    HasSubstr("b (10.0.0.2:2379) unhealthy: reports NOT_SERVING"),
                    HasSubstr("c (10.0.0.3:2379) unhealthy: belongs to another cluster"),
                    HasSubstr("check that the nodes are running")));
  router_ = nullptr;
  SetStates(kDraining, kConnecting, kConnecting);
  EXPECT_THAT(Pick({kRange}).error, HasSubstr("synodctl lb undrain"));
  router_ = nullptr;
  view_.backends.clear();
  view_.leader_index = std::nullopt;
  EXPECT_THAT(Pick({kRange}).error, AllOf(HasSubstr("no known backends"), HasSubstr("--backends")));
}

TEST_F(RouterTest, KeepsPolicyStateAcrossViewsAndAppliesNewPolicy) {
  const Route first_route = Pick({kRange});
  auto next_view = std::make_shared<View>(view_);
  next_view->version = 2;
  router_->SetView(next_view);
  const Route second_route = Pick({kRange});
  EXPECT_NE(second_route.backend->name, first_route.backend->name);
  EXPECT_EQ(second_route.view->version, 2);
  EXPECT_EQ(first_route.view->version, 0);  // The in-flight call keeps the old view alive.

  auto weighted_view = std::make_shared<View>(view_);
  weighted_view->policy = "weighted";
  weighted_view->backends[0].weight = 1;
  weighted_view->backends[1].weight = 0;
  weighted_view->backends[2].weight = 0;
  router_->SetView(weighted_view);
  for (int i = 0; i < 5; ++i) EXPECT_EQ(Pick({kRange}).backend->name, "a");
}

TEST(MinActiveBackendsTest, IsQuorumInClusterModeAndHalfInGenericMode) {
  View view;
  const size_t expected_in_cluster_mode[] = {1, 2, 2, 3, 3};
  const size_t expected_in_generic_mode[] = {1, 1, 2, 2, 3};
  for (size_t backend_count = 1; backend_count <= 5; ++backend_count) {
    view.backends = ReadyBackends(backend_count);
    view.generic = false;
    EXPECT_EQ(MinActiveBackends(view), expected_in_cluster_mode[backend_count - 1])
        << backend_count;
    view.generic = true;
    EXPECT_EQ(MinActiveBackends(view), expected_in_generic_mode[backend_count - 1])
        << backend_count;
  }
  view.generic = false;
  view.backends[3].role = BackendRole::kNonVoting;
  view.backends[4].role = BackendRole::kNonMember;
  EXPECT_EQ(MinActiveBackends(view), 2);
}

TEST_F(RouterTest, OwnerHasNoSubstitute) {
  view_.generic = true;
  view_.ownership = {
      .is_elected = true, .owners = {view_.backends[1].address}, .expiry = AtSecond(2)};
  const Attempt attempt{.path = "/S/M"};
  EXPECT_THAT(PickedBackends(attempt), UnorderedElementsAre("b"));

  SetStates(kReady, kConnecting, kReady);
  EXPECT_THAT(PickedBackends(attempt), UnorderedElementsAre());

  // The worker must not wait for the control plane to notice the expiry.
  SetStates(kReady, kReady, kReady);
  view_.ownership->expiry = AtSecond(1);
  EXPECT_THAT(PickedBackends(attempt), UnorderedElementsAre());
  EXPECT_THAT(Pick(attempt).error, HasSubstr("has not read the store"));
}

}  // namespace
}  // namespace synod::balancer
