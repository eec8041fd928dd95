// A randomized test on real processes. A seed determines the cluster configuration and the order
// and targets of operator actions, which run while clients record a history. After each action,
// every endpoint must serve writes, reads and lease renewals. The history is checked at the end.
//
//   robustness_test                            runs one fixed seed (the short form)
//   SYNOD_E2E_SEED=7 robustness_test           runs the given seed
//   SYNOD_E2E_SECONDS=1800 robustness_test     runs seeds from a random start for this long
//
// The seed does not determine the timing, so a failure may take several runs to reproduce.
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <iostream>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/check.h"
#include "common/base/random.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/robustness/checks.h"
#include "tests/e2e/robustness/workload.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

using ::testing::IsEmpty;

// This seed enables TLS, authentication and request IDs, and wipes the only founding member of a
// cluster that has since grown.
constexpr uint64_t kShortFormSeed = 23;
constexpr size_t kMaxMembers = 5;
constexpr int64_t kProbeLease = 1;
constexpr int64_t kOperationsBetweenActions = 100;
constexpr absl::Duration kTimeout = absl::Seconds(60);
constexpr absl::Duration kProbeTimeout = absl::Seconds(1);

struct Configuration {
  Security security;
  bool request_ids = false;
  int members = 0;
  // Number of members that bootstrap the cluster. The others are added later.
  int founders = 0;
};

Configuration RandomConfiguration(Random& random) {
  Configuration configuration = {
      .security = {.tls = random.Chance(0.6), .auth = random.Chance(0.6)},
      .request_ids = random.Chance(0.5),
      .members = static_cast<int>(random.Between(1, kMaxMembers))};
  configuration.founders = random.Chance(0.5) ? 1 : configuration.members;
  return configuration;
}

class Scenario {
 public:
  Scenario(const Configuration& configuration, Random random)
      : configuration_(configuration),
        random_(random),
        cluster_({.nodes = configuration.founders,
                  .node_flags = {"--heartbeat-interval=50", "--election-timeout=500"},
                  .security = configuration.security,
                  .peers_by_name = true}) {}

  // Performs every action once, in random order.
  void Run() {
    std::vector<std::pair<const char*, void (Scenario::*)()>> actions = {
        {"kill one", &Scenario::KillOne}, {"kill all", &Scenario::KillAll},
        {"pause", &Scenario::Pause},      {"lose state", &Scenario::LoseState},
        {"wipe", &Scenario::Wipe},        {"add", &Scenario::Add},
        {"remove", &Scenario::Remove},    {"replace", &Scenario::Replace},
        {"restore", &Scenario::Restore},  {"rotate certificates", &Scenario::Rotate},
        {"fail DNS", &Scenario::FailDns}, {"kill balancer", &Scenario::KillBalancer}};
    for (size_t i = actions.size(); i > 1; --i)
      std::swap(actions[i - 1], actions[random_.Below(i)]);
    actions.insert(actions.begin(), configuration_.members - configuration_.founders,
                   {"add", &Scenario::Add});
    ASSERT_TRUE(Client(cluster_.endpoint()).LeaseGrant(kProbeLease, 3600, kTimeout).ok());
    StartWorkload();
    for (const auto& [name, action] : actions) {
      if (::testing::Test::HasFailure()) break;
      std::cout << "  " << absl::FormatTime("%T", absl::Now(), absl::UTCTimeZone()) << " " << name
                << " (" << cluster_.members().size() << " members)" << std::endl;
      SCOPED_TRACE(name);
      AwaitLoad();
      (this->*action)();
      if (!::testing::Test::HasFailure()) AwaitHealthy();
    }
    if (workload_ != nullptr) FinishWorkload();
  }

 private:
  void KillOne() {
    const int node = PickMember();
    cluster_.KillNode(node);
    if (SurvivesOneFailure()) AwaitLoad();
    Start(node);
  }

  void KillAll() {
    for (const int node : cluster_.members()) cluster_.KillNode(node);
    for (const int node : cluster_.members()) cluster_.StartNode(node);
    ExpectNoAnonymousAccess(PickMember());
  }

  void KillBalancer() {
    cluster_.KillBalancer();
    cluster_.StartBalancer();
  }

  void Pause() {
    testing::Process& process = cluster_.process(PickMember());
    process.Signal(SIGSTOP);
    absl::SleepFor(absl::Milliseconds(random_.Between(100, 2500)));
    process.Signal(SIGCONT);
  }

  // The member keeps its log and rebuilds its state from the log or from a snapshot.
  void LoseState() {
    if (cluster_.members().size() == 1) return;  // After a restore, the state is the only copy.
    const int node = PickMember();
    cluster_.KillNode(node);
    std::filesystem::remove_all(cluster_.data_dir(node) + "/state");
    std::filesystem::remove_all(cluster_.data_dir(node) + "/state-2");
    cluster_.UpdateStaleFlags(node);
    Start(node);
  }

  // Restarts the oldest member with its original flags and an empty data directory. If it
  // bootstrapped the cluster alone, those flags bootstrap a second cluster. The node must exit, and
  // the balancer must not use it in the meantime. Clients that connect to it directly cannot be
  // protected.
  void Wipe() {
    if (!SurvivesOneFailure()) return;
    const int node = cluster_.members().front();
    UseEndpointsExcept(node);
    cluster_.KillNode(node);
    std::filesystem::remove_all(cluster_.data_dir(node));
    cluster_.StartNode(node);
    if (node <= last_restored_node_) {
      // The IDs of a restored cluster differ from those that the flags imply, so the node cannot
      // recognize the cluster. The members reject each other, and the balancer must not use the
      // node.
      for (int i = 0; i < 5; ++i) AwaitLoad();
      cluster_.KillNode(node);
    } else {
      const std::optional<int> exit_code = cluster_.process(node).WaitForExit(kTimeout);
      ASSERT_TRUE(exit_code.has_value()) << "the wiped member n" << node << " keeps running";
      EXPECT_EQ(*exit_code, 1);
    }
    ASSERT_TRUE(cluster_.Remove(node, kTimeout));
    Add();
  }

  void Add() {
    if (cluster_.members().size() == kMaxMembers) return;
    const int node = cluster_.Add(kTimeout);
    ASSERT_NE(node, 0);
    Start(node);
    UseEndpointsExcept(0);
    ASSERT_TRUE(cluster_.AwaitVoter(node, kTimeout));
  }

  void Remove() {
    if (cluster_.members().size() == 1) return;
    ASSERT_TRUE(cluster_.Remove(PickMember(), kTimeout));
    UseEndpointsExcept(0);
  }

  void Replace() {
    if (!SurvivesOneFailure()) return;
    const int node = PickMember();
    cluster_.KillNode(node);
    ASSERT_TRUE(cluster_.Remove(node, kTimeout));
    Add();
  }

  // Takes a backup under load and restores it at the same addresses, behind the running balancer.
  void Restore() {
    const int64_t acknowledged = workload_->written_revision();
    const std::string prefix = workload_->operation_prefix();
    const std::string backup = cluster_.SaveBackup();
    AwaitLoad();
    const History history = FinishWorkload();
    cluster_.RestoreFrom(backup);
    last_restored_node_ = cluster_.size();
    ExpectNoAnonymousAccess(PickMember());
    ASSERT_NO_FATAL_FAILURE(AwaitHealthy());

    etcdserverpb::RangeResponse found;
    ASSERT_TRUE(
        Client(cluster_.endpoint()).List(prefix, Read::kLinearizable, kTimeout, &found).ok());
    std::map<std::string, std::string> restored;
    int64_t revision = 0;
    for (const mvccpb::KeyValue& pair : found.kvs()) {
      restored[pair.key()] = pair.value();
      revision = std::max(revision, pair.mod_revision());
    }
    std::map<std::string, std::string> expected;
    for (const WatchEvent& event : history.log) {
      if (event.revision > revision || !absl::StartsWith(event.key, prefix)) continue;
      expected[event.key] = event.after.value;
    }
    EXPECT_GE(revision, acknowledged) << "the backup lacks an acknowledged write";
    EXPECT_EQ(restored, expected);
    StartWorkload();
  }

  // The restart makes every link of one member use the new certificates.
  void Rotate() {
    if (!configuration_.security.tls) return;
    cluster_.RotateCertificates();
    KillOne();
  }

  // Established links need no name lookup, even when the leader changes.
  void FailDns() {
    ASSERT_TRUE(cluster_.MoveLeader(PickMember(), kTimeout));
    cluster_.SetDnsFailing(true);
    for (const int node : cluster_.members()) {
      ASSERT_TRUE(cluster_.MoveLeader(node, kTimeout));
      ASSERT_NO_FATAL_FAILURE(AwaitHealthy());
    }
    cluster_.SetDnsFailing(false);
  }

  bool SurvivesOneFailure() const { return cluster_.members().size() >= 3; }

  // Returns a random member, with a bias toward the leader.
  int PickMember() {
    const std::vector<int> members = cluster_.members();
    const int any = members[random_.Below(members.size())];
    const int leader = random_.Chance(0.4) ? cluster_.Leader() : 0;
    return leader != 0 ? leader : any;
  }

  void Start(int node) {
    cluster_.StartNode(node);
    ExpectNoAnonymousAccess(node);
  }

  // Sends requests to a starting node as soon as it listens, when it may not yet know that
  // authentication is enabled.
  void ExpectNoAnonymousAccess(int node) {
    if (!configuration_.security.auth) return;
    ASSERT_TRUE(testing::Await(kTimeout,
                               [&] { return testing::IsListening(cluster_.node_address(node)); }));
    Client anonymous(WithoutUser(cluster_.endpoint(node)));
    EXPECT_THAT(FindAnonymousAccess(anonymous), IsEmpty()) << "at the starting member n" << node;
  }

  std::vector<Endpoint> EndpointsExcept(int excluded) const {
    std::vector<Endpoint> endpoints = {cluster_.endpoint()};
    for (const int node : cluster_.members()) {
      if (node != excluded) endpoints.push_back(cluster_.endpoint(node));
    }
    return endpoints;
  }

  void UseEndpointsExcept(int excluded) { workload_->SetEndpoints(EndpointsExcept(excluded)); }

  void AwaitHealthy() {
    for (const Endpoint& endpoint : EndpointsExcept(0)) {
      Client client(endpoint);
      grpc::Status status;
      int64_t ttl = 0;
      const bool healthy = testing::Await(kTimeout, [&] {
        const std::string key = absl::StrCat(kKeyPrefix, "probe");
        etcdserverpb::RangeResponse found;
        status = client.Put(key, "probe", kProbeTimeout);
        if (status.ok()) status = client.Get(key, Read::kLinearizable, kProbeTimeout, &found);
        if (status.ok()) status = client.LeaseKeepAlive(kProbeLease, kProbeTimeout, &ttl);
        return status.ok();
      });
      ASSERT_TRUE(healthy) << endpoint.address << ": " << status.error_message();
      EXPECT_GT(ttl, 0) << endpoint.address << " has lost a lease";
    }
  }

  void AwaitLoad() {
    const int64_t goal = workload_->successes() + kOperationsBetweenActions;
    EXPECT_TRUE(testing::Await(kTimeout, [&] { return workload_->successes() >= goal; }));
  }

  void StartWorkload() {
    etcdserverpb::RangeResponse found;
    ASSERT_TRUE(
        Client(cluster_.endpoint()).Get("a key", Read::kLinearizable, kTimeout, &found).ok());
    workload_ =
        std::make_unique<Workload>(WorkloadOptions{.endpoints = EndpointsExcept(0),
                                                   .start_revision = found.header().revision(),
                                                   .request_ids = configuration_.request_ids,
                                                   .seed = random_.Next()});
  }

  History FinishWorkload() {
    const History history = std::exchange(workload_, nullptr)->Finish();
    std::cout << "  checking " << history.operations.size() << " operations, " << history.log.size()
              << " events and " << history.leases.size() << " leases" << std::endl;
    EXPECT_THAT(FindViolations(history), IsEmpty());
    return history;
  }

  const Configuration configuration_;
  Random random_;
  Cluster cluster_;
  std::unique_ptr<Workload> workload_;
  int last_restored_node_ = 0;  // Nodes with higher numbers were added after the restore.
};

void RunSeed(uint64_t seed) {
  Random random(seed);
  const Configuration configuration = RandomConfiguration(random);
  std::cout << "seed " << seed << ": " << ::testing::PrintToString(configuration.security) << ", "
            << (configuration.request_ids ? "request IDs, " : "") << configuration.members
            << " members, " << configuration.founders << " founding" << std::endl;
  SCOPED_TRACE(absl::StrCat("to repeat: SYNOD_E2E_SEED=", seed, " robustness_test"));
  Scenario(configuration, random.Fork()).Run();
}

std::optional<uint64_t> NumberFromEnvironment(const char* name) {
  const char* const text = std::getenv(name);
  if (text == nullptr) return std::nullopt;
  uint64_t number = 0;
  SYNOD_CHECK(absl::SimpleAtoi(text, &number));
  return number;
}

TEST(RobustnessTest, GuaranteesHoldUnderOperatorActions) {
  const std::optional<uint64_t> seed = NumberFromEnvironment("SYNOD_E2E_SEED");
  const std::optional<uint64_t> seconds = NumberFromEnvironment("SYNOD_E2E_SECONDS");
  if (!seconds.has_value()) return RunSeed(seed.value_or(kShortFormSeed));
  const absl::Time end = absl::Now() + absl::Seconds(*seconds);
  uint64_t next = seed.value_or(RandomNumber() % 1'000'000'000'000);
  while (absl::Now() < end && !HasFailure()) RunSeed(next++);
}

}  // namespace
}  // namespace synod::e2e
