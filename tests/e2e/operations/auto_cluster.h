// A test fixture for nodes that run with --initial-cluster-state=auto. Unlike Cluster, it starts
// nothing by itself and never changes the membership on behalf of a node.
//
// Not thread-safe. Nodes are numbered from 1. If the test has failed, the logs are printed.
#ifndef SYNOD_TESTS_E2E_OPERATIONS_AUTO_CLUSTER_H_
#define SYNOD_TESTS_E2E_OPERATIONS_AUTO_CLUSTER_H_

#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/security.h"
#include "tests/support/process/delay_proxy.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {

class AutoCluster : public ::testing::Test {
 protected:
  static constexpr absl::Duration kTimeout = absl::Seconds(60);
  static constexpr int kMaxNodes = 7;
  static constexpr int kBalancer = 0;  // Stands for the balancer in place of a node number.

  explicit AutoCluster(bool tls = false);
  ~AutoCluster() override;

  // Starts a node, with `flags` overriding the defaults. Its log starts out empty.
  void Start(int node, const std::map<std::string, std::string>& flags = {});
  // Starts the nodes in `initial_members_` and waits until they are ready.
  void Bootstrap(const std::map<std::string, std::string>& flags = {});
  void StartBalancer();
  void EnableAuth();
  // Kills the node and deletes its data directory.
  void Wipe(int node);
  // Sends SIGTERM and returns the exit code.
  std::optional<int> Stop(int node);
  testing::Process& process(int node) { return *processes_.at(node); }

  // Puts a relay in front of the node's peer port. Must precede Start().
  void AddPeerRelay(int node);
  testing::DelayProxy& peer_relay(int node) { return relays_.at(node); }

  // Runs synodctl as root against the node or the balancer.
  testing::ProcessResult Ctl(int node, const std::vector<std::string>& arguments) const;
  // Returns the HTTP status of `path` on the node's metrics port, or 0 if there is no response.
  int Probe(int node, const std::string& path) const;
  bool AwaitReady(const std::vector<int>& nodes) const;
  bool AwaitLog(int node, const std::string& text) const;
  // Returns the sorted names of the members, as listed by `node`. A learner has the suffix "*".
  std::vector<std::string> MemberNames(int node) const;
  // Returns the ID of the node, as reported by the node itself.
  uint64_t MemberId(int node) const;

  Endpoint endpoint(int node) const { return {Address(node, kClientPort), credentials_}; }
  std::string balancer_admin_address() const { return Address(kBalancer, kMetricsPort); }
  std::string peer_url(int node) const { return scheme_ + Address(node, kPeerPort); }
  std::string data_dir(int node) const { return directory_ / Name(node); }
  std::string LogPath(int node) const { return data_dir(node) + ".log"; }
  std::string tls_dir() const { return directory_ / "tls"; }
  std::string InitialCluster(const std::vector<int>& nodes) const;

  std::vector<int> initial_members_ = {1, 2, 3};  // The default --initial-cluster.

 private:
  enum PortKind { kClientPort, kPeerPort, kMetricsPort, kRelayedPort, kPortKinds };

  static std::string Name(int node);
  std::string Address(int node, PortKind kind) const;

  const testing::TempDir directory_;
  const std::string scheme_;
  const Certificates certificates_;
  const std::vector<int> ports_;
  Credentials credentials_;
  std::map<int, testing::DelayProxy> relays_;
  std::map<int, std::unique_ptr<testing::Process>> processes_;
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_OPERATIONS_AUTO_CLUSTER_H_
