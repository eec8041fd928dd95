#include <csignal>
#include <filesystem>
#include <functional>
#include <iostream>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/random.h"
#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/robustness/applications.h"
#include "tests/e2e/robustness/checks.h"
#include "tests/e2e/robustness/scenarios.h"
#include "tests/e2e/robustness/workload.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/random_damage.h"
#include "tests/e2e/support/write_load.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

using ::testing::IsEmpty;

constexpr int64_t kProbeLeaseId = 1;
constexpr int64_t kOperationsBetweenActions = 100;
constexpr absl::Duration kProbeTimeout = absl::Seconds(1);

class MemberScenario {
 public:
  MemberScenario(const ScenarioConfiguration& configuration, Random random, ActionCounts& counts)
      : configuration_(configuration),
        random_(random),
        counts_(counts),
        cluster_({.nodes = configuration.bootstrap_member_count,
                  .node_flags = {"--heartbeat-interval=50", "--election-timeout=500",
                                 "--scrub-interval=100ms"},
                  .security = configuration.security,
                  .use_peer_hostnames = true,
                  .allow_sync_delays = true,
                  .relay_peers = true}) {}

  // Performs the actions in random order, except those that the size of the cluster rules out.
  void Run() {
    std::vector<Action> actions = {
        {"kill one", &MemberScenario::KillAndRestartOneMember},
        {"kill all", &MemberScenario::KillAndRestartAllMembers},
        {"pause", &MemberScenario::PauseMember},
        {"delete state", &MemberScenario::DeleteMemberState, 2},
        {"wipe", &MemberScenario::WipeMember, 3},
        {"add", &MemberScenario::AddMember, 1, kMaxMembers - 1},
        {"remove", &MemberScenario::RemoveMember, 2},
        {"replace", &MemberScenario::ReplaceMember, 3},
        {"restore", &MemberScenario::RestoreFromBackup},
        {"undo", &MemberScenario::UndoMistake},
        {"fail DNS", &MemberScenario::FailDns},
        {"kill balancer", &MemberScenario::KillBalancer},
        {"fail reads", DiskFault("fail read", {"values-", ".sst", "/"}), 3},
        {"fail writes", DiskFault("fail write", {"/log/", "values-", ".sst", "MANIFEST"})},
        {"fail syncs", DiskFault("fail sync", {"/log/", "values-", ".sst", "MANIFEST"})},
        {"stall reads", DiskFault("block read", {"values-", ".sst", "/"})},
        {"stall syncs", DiskFault("block sync", {"/log/", "/state", "/"})},
        {"slow links", &MemberScenario::SlowDownLinks, 2},
        {"drop flows", &MemberScenario::DropFlows, 2},
        {"corrupt packets", &MemberScenario::CorruptPackets, 2}};
    actions.insert(actions.end(), 4, {"damage file", &MemberScenario::DamageFile, 3});
    if (configuration_.security.tls)
      actions.push_back({"rotate certificates", &MemberScenario::RotateCertificates});
    for (size_t i = actions.size(); i > 1; --i)
      std::swap(actions[i - 1], actions[random_.Below(i)]);
    actions.insert(actions.begin(),
                   configuration_.member_count - configuration_.bootstrap_member_count,
                   {"add", &MemberScenario::AddMember});
    ASSERT_TRUE(Client(cluster_.endpoint()).LeaseGrant(kProbeLeaseId, 3600, kTimeout).ok());
    balancers_.push_back(cluster_.endpoint());
    if (configuration_.balancer_count > 1) balancers_.push_back(cluster_.StartOtherBalancer());
    StartWorkload();
    for (const auto& [name, action, min_members, max_members] : actions) {
      if (::testing::Test::HasFailure()) break;
      if (cluster_.members().size() < min_members || cluster_.members().size() > max_members)
        continue;
      ++counts_[absl::StrCat("action: ", name)];
      std::cout << "  " << absl::FormatTime("%T", absl::Now(), absl::UTCTimeZone()) << " " << name
                << " (" << cluster_.members().size() << " members)" << std::endl;
      SCOPED_TRACE(name);
      AwaitWorkloadProgress();
      ++fault_epoch_;
      action(*this);
      if (!::testing::Test::HasFailure()) AwaitAllEndpointsHealthy();
      if (!::testing::Test::HasFailure()) ExpectMembersAgree(cluster_);
      ++fault_epoch_;
    }
    if (applications_ != nullptr) applications_->AwaitChecks();
    if (workload_ != nullptr) FinishWorkload();
  }

 private:
  struct Action {
    const char* name;
    std::function<void(MemberScenario&)> run;
    size_t min_members = 1;
    size_t max_members = kMaxMembers;
  };

  void KillAndRestartOneMember() {
    const int node = PickMember();
    cluster_.KillNode(node);
    if (CanTolerateOneFailure()) AwaitWorkloadProgress();
    StartAndCheckAuth(node);
  }

  void KillAndRestartAllMembers() {
    for (const int node : cluster_.members()) cluster_.KillNode(node);
    for (const int node : cluster_.members()) cluster_.StartNode(node);
    ExpectNoAnonymousAccess(PickMember());
  }

  void KillBalancer() {
    cluster_.KillBalancer();
    cluster_.StartBalancer();
  }

  void UndoMistake() { applications_->UndoMistake(random_); }

  void PauseMember() {
    testing::Process& process = cluster_.process(PickMember());
    process.Signal(SIGSTOP);
    absl::SleepFor(RandomFaultDuration());
    process.Signal(SIGCONT);
  }

  // Deletes a member's key-value state but keeps its Paxos log. The member must rebuild the state
  // from that log or from a peer's snapshot.
  void DeleteMemberState() {
    const int node = PickMember();
    cluster_.KillNode(node);
    std::filesystem::remove_all(cluster_.data_dir(node) + "/state");
    std::filesystem::remove_all(cluster_.data_dir(node) + "/state-2");
    StartAndCheckAuth(node);
  }

  // Restarts the oldest member with its original flags and an empty data directory. If that member
  // originally bootstrapped the cluster on its own, it now bootstraps a second cluster. Either way,
  // the member must detect the data loss and exit (except after a restore; see below). The balancer
  // must not route to it in the meantime. Clients that connect to the member directly have no such
  // protection, so the test first removes it from the workload's endpoints.
  void WipeMember() {
    const int node = cluster_.members().front();
    UseEndpointsExcept(node);
    cluster_.KillNode(node);
    std::filesystem::remove_all(cluster_.data_dir(node));
    cluster_.StartNode(node);
    if (node <= highest_restored_node_) {
      // A restore assigns a new cluster ID and new member IDs, whereas the wiped node derives both
      // from its flags. The node therefore does not recognize the cluster and keeps running. Its
      // peer connections are rejected, and the balancer must not route to it.
      for (int i = 0; i < 5; ++i) AwaitWorkloadProgress();
      cluster_.KillNode(node);
    } else {
      const std::optional<int> exit_code = cluster_.process(node).WaitForExit(kTimeout);
      ASSERT_TRUE(exit_code.has_value()) << "the wiped member n" << node << " did not exit";
      EXPECT_EQ(*exit_code, 1);
    }
    ASSERT_TRUE(cluster_.RemoveMember(node, kTimeout));
    AddMember();
  }

  void AddMember() {
    const int node = cluster_.AddMember(kTimeout);
    ASSERT_NE(node, 0);
    StartAndCheckAuth(node);
    UseEndpointsExcept(0);
    ASSERT_TRUE(cluster_.AwaitVoter(node, kTimeout));
  }

  void RemoveMember() {
    ASSERT_TRUE(cluster_.RemoveMember(PickMember(), kTimeout));
    UseEndpointsExcept(0);
  }

  void ReplaceMember() {
    const int node = PickMember();
    cluster_.KillNode(node);
    ASSERT_TRUE(cluster_.RemoveMember(node, kTimeout));
    AddMember();
  }

  // Takes a backup under load and restores it into a new cluster at the same addresses. The
  // balancer keeps running.
  void RestoreFromBackup() {
    const int64_t acknowledged_revision = workload_->last_written_revision();
    const std::string prefix = workload_->operation_key_prefix();
    const std::string backup = cluster_.SaveBackup();
    AwaitWorkloadProgress();
    const History history = FinishWorkload();
    cluster_.RestoreFrom(backup);
    highest_restored_node_ = cluster_.size();
    ExpectNoAnonymousAccess(PickMember());
    ASSERT_NO_FATAL_FAILURE(AwaitAllEndpointsHealthy());

    ExpectRestored(cluster_.endpoint(), prefix, history, acknowledged_revision);
    StartWorkload();
  }

  // Replaces the certificates. Then restarts one member, so that its peer connections are
  // reestablished with the new certificates.
  void RotateCertificates() {
    cluster_.RotateCertificates();
    KillAndRestartOneMember();
  }

  // Checks that the cluster stays healthy through leader changes while DNS lookups fail.
  // Established peer connections do not need DNS.
  void FailDns() {
    ASSERT_NO_FATAL_FAILURE(UseEveryLink());  // An earlier fault may have broken an idle link.
    cluster_.SetDnsFailing(true);
    UseEveryLink();
    cluster_.SetDnsFailing(false);
  }

  void UseEveryLink() {
    for (const int node : cluster_.members()) {
      ASSERT_TRUE(cluster_.MoveLeader(node, kTimeout));
      ASSERT_NO_FATAL_FAILURE(AwaitAllEndpointsHealthy());
    }
  }

  void DamageFile() {
    const int node = PickMember();
    ExerciseDisk(node);
    DamageRandomFile(cluster_, node, SIGKILL, random_, counts_);
  }

  // Returns an action that applies `fault` to the files that match one of `words`.
  static std::function<void(MemberScenario&)> DiskFault(const char* fault,
                                                        const std::vector<const char*>& words) {
    return [=](MemberScenario& scenario) {
      scenario.InjectDiskFault(
          absl::StrCat(fault, " ", words[scenario.random_.Below(words.size())]));
    };
  }

  void InjectDiskFault(const std::string& fault) {
    const int node = PickMember();
    std::cout << "    n" << node << ": " << fault << std::endl;
    cluster_.SetDiskFault(node, fault);
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      ExerciseDisk(node);
      return cluster_.WasDiskFaultHit(node);
    }));
    ++counts_["disk fault: " + fault];
    cluster_.process(node).WaitForExit(RandomFaultDuration());
    if (CanTolerateOneFailure()) AwaitWriteThroughBalancer();
    cluster_.SetDiskFault(node, "");
    ExerciseDisk(node);  // The node may notice a failed background write only at the next flush.
    AwaitRepair(cluster_, node, /*await_scrub=*/fault.starts_with("fail"), counts_);
  }

  // Makes the node write and read tables and value files. The calls may fail.
  void ExerciseDisk(int node) {
    Client client(cluster_.endpoint(node));
    const std::string prefix = absl::StrCat(kKeyPrefix, "large/");
    const std::string key = absl::StrCat(prefix, random_.Next());
    if (client.Put(key, key + std::string(5000, 'v'), kProbeTimeout).ok())
      client.Defragment(kSanitizerSlowdown * kProbeTimeout);
    etcdserverpb::RangeResponse response;
    if (!cluster_.process(node).IsRunning() ||
        !client.List(prefix, Read::kSerializable, kProbeTimeout, &response).ok())
      return;
    for (const auto& stored : response.kvs())
      EXPECT_EQ(stored.value(), stored.key() + std::string(5000, 'v'));
  }

  void SlowDownLinks() {
    for (const int node : cluster_.members()) {
      cluster_.peer_relay(node).SetDelay(absl::Milliseconds(random_.Between(5, 400)));
      cluster_.peer_relay(node).SetBytesPerSecond(int64_t{4096} << random_.Below(8));
    }
    absl::SleepFor(RandomFaultDuration());
    for (const int node : cluster_.members()) {
      cluster_.peer_relay(node).SetDelay(absl::ZeroDuration());
      cluster_.peer_relay(node).SetBytesPerSecond(0);
    }
  }

  // The connections never recover, so the members must replace them.
  void DropFlows() {
    const int spared_node = CanTolerateOneFailure() && random_.Chance(0.7) ? PickMember() : 0;
    for (const int node : cluster_.members()) {
      if (node != spared_node) cluster_.peer_relay(node).Freeze();
    }
    UseEveryLink();
  }

  void CorruptPackets() {
    const auto flipped_bits = [&] {
      int sum = 0;
      for (const int node : cluster_.members()) sum += cluster_.peer_relay(node).flipped_bits();
      return sum;
    };
    const int before = flipped_bits();
    for (const int node : cluster_.members())
      cluster_.peer_relay(node).SetCorruptionProbability(0.05);
    EXPECT_TRUE(testing::Await(kTimeout, [&] { return flipped_bits() > before; }));
    absl::SleepFor(RandomFaultDuration());
    for (const int node : cluster_.members()) cluster_.peer_relay(node).SetCorruptionProbability(0);
    counts_["corrupted packets"] += flipped_bits() - before;
  }

  absl::Duration RandomFaultDuration() { return absl::Milliseconds(random_.Between(100, 2500)); }

  void AwaitWriteThroughBalancer() {
    Client client(cluster_.endpoint());
    EXPECT_TRUE(testing::Await(kTimeout, [&] {
      return client.Put(absl::StrCat(kKeyPrefix, "probe"), "probe", kProbeTimeout).ok();
    }));
  }

  bool CanTolerateOneFailure() const { return cluster_.members().size() >= 3; }

  // Returns a random member, with a bias toward the leader.
  int PickMember() {
    const std::vector<int> members = cluster_.members();
    const int random_member = members[random_.Below(members.size())];
    const int leader = random_.Chance(0.4) ? cluster_.Leader() : 0;
    return leader != 0 ? leader : random_member;
  }

  void StartAndCheckAuth(int node) {
    cluster_.StartNode(node);
    ExpectNoAnonymousAccess(node);
  }

  // Sends anonymous requests to a node as soon as it starts listening, and expects them to be
  // rejected. At that point, the node may not yet know that authentication is enabled.
  void ExpectNoAnonymousAccess(int node) {
    if (!configuration_.security.auth) return;
    ASSERT_TRUE(testing::Await(kTimeout,
                               [&] { return testing::IsListening(cluster_.node_address(node)); }));
    Client anonymous_client(WithoutUser(cluster_.endpoint(node)));
    EXPECT_THAT(FindAnonymousAccessViolation(anonymous_client), IsEmpty())
        << "during the startup of member n" << node;
  }

  std::vector<Endpoint> EndpointsExcept(int excluded_node_or_zero) const {
    std::vector<Endpoint> endpoints = {cluster_.endpoint()};
    for (const int node : cluster_.members()) {
      if (node != excluded_node_or_zero) endpoints.push_back(cluster_.endpoint(node));
    }
    return endpoints;
  }

  void UseEndpointsExcept(int excluded_node_or_zero) {
    workload_->SetEndpoints(EndpointsExcept(excluded_node_or_zero));
  }

  void AwaitAllEndpointsHealthy() {
    for (const Endpoint& endpoint : EndpointsExcept(0)) {
      Client client(endpoint);
      grpc::Status status;
      int64_t ttl = 0;
      const bool is_healthy = testing::Await(kTimeout, [&] {
        const std::string key = absl::StrCat(kKeyPrefix, "probe");
        etcdserverpb::RangeResponse response;
        status = client.Put(key, "probe", kProbeTimeout);
        if (status.ok()) status = client.Get(key, Read::kLinearizable, kProbeTimeout, &response);
        if (status.ok()) status = client.LeaseKeepAlive(kProbeLeaseId, kProbeTimeout, &ttl);
        return status.ok();
      });
      ASSERT_TRUE(is_healthy) << endpoint.address << ": " << status.error_message();
      EXPECT_GT(ttl, 0) << endpoint.address << " has lost a lease";
    }
  }

  void AwaitWorkloadProgress() {
    const int64_t target = workload_->success_count() + kOperationsBetweenActions;
    EXPECT_TRUE(testing::Await(kTimeout, [&] { return workload_->success_count() >= target; }));
  }

  void StartWorkload() {
    etcdserverpb::RangeResponse response;
    ASSERT_TRUE(
        Client(cluster_.endpoint()).Get("a key", Read::kLinearizable, kTimeout, &response).ok());
    workload_ = std::make_unique<Workload>(
        WorkloadOptions{.endpoints = EndpointsExcept(0),
                        .start_revision = response.header().revision(),
                        .use_request_ids = configuration_.use_request_ids,
                        .seed = random_.Next()});
    // A restored lock must not block the new clients.
    const std::string prefix = absl::StrCat(kKeyPrefix, response.header().revision(), "/app/");
    applications_ =
        std::make_unique<Applications>(cluster_,
                                       ApplicationOptions{.balancers = balancers_,
                                                          .prefixes = {prefix},
                                                          .use_json = configuration_.use_json,
                                                          .seed = random_.Next()},
                                       fault_epoch_, counts_);
  }

  History FinishWorkload() {
    applications_.reset();
    const History history = std::exchange(workload_, nullptr)->Finish();
    std::cout << "  checking " << history.operations.size() << " operations, "
              << history.event_log.size() << " events and " << history.leases.size() << " leases"
              << std::endl;
    EXPECT_THAT(FindViolations(history), IsEmpty());
    return history;
  }

  const ScenarioConfiguration configuration_;
  Random random_;
  ActionCounts& counts_;
  Cluster cluster_;
  std::vector<Endpoint> balancers_;
  FaultEpoch fault_epoch_ = 0;
  std::unique_ptr<Workload> workload_;
  std::unique_ptr<Applications> applications_;
  int highest_restored_node_ = 0;  // Nodes with higher numbers were added after the restore.
};

}  // namespace

void RunMemberScenario(const ScenarioConfiguration& configuration, Random random,
                       ActionCounts& counts) {
  MemberScenario(configuration, random, counts).Run();
}

}  // namespace synod::e2e
