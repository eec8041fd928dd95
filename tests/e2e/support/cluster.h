// A real cluster for a test: synod-node processes, and synod-balancer in front, on free ports of
// loopback with their data in a temporary directory.
//
// Not thread-safe, but for the addresses. Everything ends with the object, the nodes in order. Logs
// of a failed test are kept under build/<preset>/e2e-logs/<name of the test>.
#ifndef SYNOD_TESTS_E2E_SUPPORT_CLUSTER_H_
#define SYNOD_TESTS_E2E_SUPPORT_CLUSTER_H_

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/time/time.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/security.h"
#include "tests/support/process/delay_proxy.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {

struct ClusterOptions {
  int nodes = 3;
  // On top of the addresses.
  std::vector<std::string> node_flags = {};
  std::vector<std::string> balancer_flags = {};
  // A backup that every node's directory is made of; empty: they begin with nothing.
  std::string backup = {};
  // The node (1, 2, ...) whose client address is a relay that can be slowed; 0 for none.
  int relayed_node = 0;
  Security security = {};
  // Peer URLs have a host name instead of an address, and SetDnsFailing() works.
  bool peers_by_name = false;
};

class Cluster {
 public:
  // Starts every process and returns when a linearizable read passes the front door, or when that
  // has not come true for 30 seconds: the test fails then.
  explicit Cluster(ClusterOptions options);
  ~Cluster();

  // Nodes are numbered from 1.
  int size() const { return static_cast<int>(nodes_.size()); }
  std::string balancer_address() const;
  std::string admin() const;
  std::string admin_grpc() const;
  std::string node_address(int node) const;
  // The front door and each node.
  std::vector<std::string> endpoints() const;
  // How root reaches a node, or the balancer for 0.
  Endpoint endpoint(int node = 0) const;
  // The nodes that have not been removed.
  std::vector<int> members() const;
  // Runs etcdctl or synodctl as root against endpoint(node).
  testing::Command Ctl(const std::string& program, int node,
                       std::vector<std::string> arguments) const;
  std::string peer_address(int node) const;
  std::string peer_url(int node) const;
  std::string metrics_address(int node) const;
  std::string balancer_config_path() const;
  std::string data_dir(int node) const;

  // Adds a member, starts it, and returns its number when it has its vote; 0 when it gets none
  // within `limit`.
  int Grow(absl::Duration timeout);
  // The two halves of Grow(). Add() returns the new node's number, or 0, and does not start it.
  int Add(absl::Duration timeout);
  bool AwaitVoter(int node, absl::Duration timeout) const;
  // Removes a member. If its process runs, it must then exit with success by itself.
  bool Remove(int node, absl::Duration timeout);
  // Transfers leadership to `node`.
  bool MoveLeader(int node, absl::Duration timeout) const;
  // Writes a backup to a new file and returns the path.
  std::string SaveBackup();
  // Kills all members and starts them, at the same addresses, as a new cluster from `backup`. The
  // balancer keeps running.
  void RestoreFrom(const std::string& backup);
  // Replaces the certificates and keys of all nodes and of the balancer.
  void RotateCertificates() const { certificates_.IssueForServers(); }
  // Makes every name lookup in the nodes fail, or succeed again.
  void SetDnsFailing(bool failing) const;
  // What the node's process wrote.
  std::string LogOf(int node) const;
  testing::Process& process(int node) { return *nodes_.at(node - 1).process; }

  // Makes the node start with the current members in --initial-cluster if that flag lists none of
  // the others any longer. A node needs one of them to find its cluster after losing its state.
  void UpdateStaleFlags(int node);
  void StartNode(int node);
  void KillNode(int node);
  // Tells all that run to stop (SIGTERM); the test fails unless each ends with success.
  void StopNodes();
  void StartBalancer();
  void KillBalancer();
  testing::Process& balancer() { return *balancer_; }
  testing::DelayProxy& relay() { return *relay_; }

  // The node that says of itself that it leads, 0 when none does.
  int Leader() const;
  // False after `limit` without success.
  bool AwaitServing(absl::Duration timeout) const;
  // ... and the balancer sends calls to every node. One that started after the balancer had looked
  // for it is found again a second later.
  bool AwaitAllReady(absl::Duration timeout) const;
  // Until every node shows the same revision, which is no less than what the front door shows.
  bool AwaitEqualRevisions(absl::Duration timeout) const;

 private:
  struct Node {
    int client_port = 0;
    int peer_port = 0;
    int metrics_port = 0;
    // What others are told: the relay's port for the relayed node.
    int advertised_port = 0;
    bool join_existing = false;  // a running cluster
    bool removed = false;
    std::string initial_cluster = {};
    std::unique_ptr<testing::Process> process = nullptr;
  };

  std::string PathOf(const std::string& name) const;
  std::string Url(int port) const;
  // The value of --initial-cluster that lists the current members.
  std::string InitialCluster() const;
  // Returns nothing if the member list cannot be read or does not have the node.
  std::optional<etcdserverpb::Member> FindMember(int node) const;
  void EnableAuth();
  // Who a node is and where its data lie.
  std::vector<std::string> IdentityFlags(int number) const;
  void Restore(int number, const std::string& backup) const;
  std::string Backends() const;

  const ClusterOptions options_;
  testing::TempDir directory_;
  const Certificates certificates_;
  Credentials root_;
  int backups_ = 0;
  std::vector<Node> nodes_;
  int balancer_port_ = 0;
  int admin_port_ = 0;
  int admin_grpc_port_ = 0;
  std::unique_ptr<testing::DelayProxy> relay_;
  std::unique_ptr<testing::Process> balancer_;
};

// Returns the full path of one of our programs. The environment variable SYNOD_E2E_BIN_DIR selects
// the programs of another build, for example to see a regression test fail without its fix.
std::string Program(const std::string& name);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_CLUSTER_H_
