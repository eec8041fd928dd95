#include "tests/clients/support/etcd_clusters.h"

#include <algorithm>
#include <csignal>
#include <list>
#include <string>

#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"

namespace synod::clients {
namespace {

constexpr absl::Duration kRunTimeout = absl::Minutes(3);

class RunningClient {  // A client process that repeats its checks in rounds until told to stop.
 public:
  RunningClient(const Argv& client, const std::string& address)
      : process_({.argv = client + Argv{"http://" + address, "", directory_ / "stop"}},
                 directory_ / "log") {}

  // Makes AwaitRound() ignore the rounds that have completed so far.
  void SkipCompletedRounds() { log_offset_ = Log().size(); }
  void AwaitRound() {
    const auto is_round_done = [this] {
      return Log().find("round done", log_offset_) != std::string::npos;
    };
    testing::Await(kRunTimeout, [&] { return is_round_done() || !process_.IsRunning(); });
    ASSERT_TRUE(is_round_done()) << LogTail();
  }

  void RequestStop() { testing::WriteFile(directory_ / "stop", ""); }
  void ExpectSuccess() { EXPECT_EQ(process_.WaitForExit(kRunTimeout), 0) << LogTail(); }

 private:
  std::string Log() const { return testing::ReadFile(directory_ / "log"); }
  std::string LogTail() const {
    const std::string log = Log();
    return log.substr(log.size() - std::min<size_t>(log.size(), 8000));
  }

  const testing::TempDir directory_;
  testing::Process process_;
  size_t log_offset_ = 0;
};

enum class Fault { kKillLeader, kPauseLeader, kPauseFollower };

// Kills or pauses a node. Waits until the balancer marks that node as not ready and the other nodes
// are serving requests. Finally, restarts or resumes the node.
void InjectFault(Fault fault, e2e::Cluster& cluster) {
  int node = 0;
  ASSERT_TRUE(testing::Await(kRunTimeout, [&] { return (node = cluster.Leader()) != 0; }));
  if (fault == Fault::kPauseFollower) node = node % cluster.size() + 1;
  const bool should_kill = fault == Fault::kKillLeader;
  should_kill ? cluster.KillNode(node) : cluster.process(node).Signal(SIGSTOP);
  EXPECT_TRUE(
      testing::Await(kRunTimeout, [&] { return !cluster.AwaitAllReady(absl::ZeroDuration()); }));
  EXPECT_TRUE(cluster.AwaitServing(kRunTimeout));
  should_kill ? cluster.StartNode(node) : cluster.process(node).Signal(SIGCONT);
  ASSERT_TRUE(cluster.AwaitAllReady(kRunTimeout));
}

}  // namespace

void EtcdClusters::ExpectClientPasses(const Argv& client) const {
  for (const e2e::LocalCluster* cluster : {&plaintext_cluster_, &tls_cluster_}) {
    for (int node = 0; node <= 3; ++node) {  // 0 selects the balancer.
      ExpectSuccess(client + Argv{cluster->endpoint(node), cluster->ca_file()});
    }
  }
}

void ExpectClientSurvivesFaults(const Argv& client) {
  e2e::Cluster cluster({});
  std::list<RunningClient> running_clients;
  for (const std::string& address : cluster.endpoints())
    running_clients.emplace_back(client, address);
  for (const Fault fault : {Fault::kKillLeader, Fault::kPauseLeader, Fault::kPauseFollower}) {
    for (RunningClient& running_client : running_clients)
      ASSERT_NO_FATAL_FAILURE(running_client.AwaitRound());
    ASSERT_NO_FATAL_FAILURE(InjectFault(fault, cluster));
    for (RunningClient& running_client : running_clients) running_client.SkipCompletedRounds();
  }
  for (RunningClient& running_client : running_clients) running_client.RequestStop();
  for (RunningClient& running_client : running_clients) running_client.ExpectSuccess();
}

}  // namespace synod::clients
