// A test cluster of synod-node processes behind a synod-balancer. The processes listen on free
// loopback ports and store their data in a temporary directory.
//
// Not thread-safe, except for the address accessors. The destructor kills the balancer and shuts
// the nodes down gracefully. If the test has failed, the logs are saved in
// build/<preset>/e2e-logs/<test-name>.
#ifndef SYNOD_TESTS_E2E_SUPPORT_CLUSTER_H_
#define SYNOD_TESTS_E2E_SUPPORT_CLUSTER_H_

#include <memory>
#include <optional>
#include <string>
#include <utility>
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
  // Additional command-line flags.
  std::vector<std::string> node_flags = {};
  std::vector<std::string> balancer_flags = {};
  // Path of a backup to restore every node from. If empty, the nodes start with no data.
  std::string backup = {};
  // The node whose client traffic can be delayed, or 0 for none. That node advertises the address
  // of a DelayProxy as its client address.
  int delayed_node = 0;
  Security security = {};
  // If true, peer URLs use a host name instead of an IP address. Required for SetDnsFailing().
  bool use_peer_hostnames = false;
  // Required for SetSyncDelay() and SetDiskFault().
  bool allow_sync_delays = false;
  // If true, each node advertises the address of its peer_relay() as its peer address.
  bool relay_peers = false;
  int skewed_node = 0;  // The node whose clock is ten minutes ahead, or 0 for none.
  // Directory of the node and balancer programs. If empty, Program() locates them.
  std::string bin_dir = {};
};

class Cluster {
 public:
  // Starts all processes, and waits until a linearizable read through the balancer succeeds and all
  // members know the cluster UUID. Fails the test if either takes more than 30 seconds.
  explicit Cluster(ClusterOptions options);
  // Starts a cluster that can become the shard `name` of `root` (see sharded_cluster.h), and does
  // not wait for it. It uses the certificates, the root user and the balancer of `root`.
  Cluster(ClusterOptions options, const Cluster& root, std::string name);
  ~Cluster();

  // Returns the number of nodes, including removed ones. Nodes are numbered from 1.
  int size() const { return static_cast<int>(nodes_.size()); }
  std::string balancer_address() const;
  std::string admin_address() const;  // The balancer's HTTP admin port.
  std::string admin_grpc_address() const;
  std::string node_address(int node) const;
  // Returns the address of the balancer, followed by the client address of each node.
  std::vector<std::string> endpoints() const;
  // Returns the endpoint of `node` (numbered from 1), or the balancer's endpoint if `node` is 0.
  // The endpoint includes the root user's credentials.
  Endpoint endpoint(int node = 0) const;
  // Returns the node numbers of the current members.
  std::vector<int> members() const;
  // Returns a command that runs etcdctl or synodctl as root against endpoint(node).
  testing::Command CtlCommand(const std::string& program, int node,
                              std::vector<std::string> arguments) const;
  std::string client_url(int node) const;  // The URL that the node advertises.
  std::string peer_address(int node) const;
  std::string peer_url(int node) const;
  std::string metrics_address(int node) const;
  std::string balancer_config_path() const;
  std::string data_dir(int node) const;

  // Adds a member, starts it and waits until it is a voter. Returns its node number, or 0 on
  // timeout.
  int AddVoter(absl::Duration timeout);
  // These two methods let a test perform the steps of AddVoter() separately. AddMember() adds the
  // member without starting it, and returns the new node's number, or 0 on timeout.
  int AddMember(absl::Duration timeout);
  bool AwaitVoter(int node, absl::Duration timeout) const;
  // Removes a member. If the member is running, also waits for its process to exit with status 0.
  bool RemoveMember(int node, absl::Duration timeout);
  // Transfers leadership to `node`.
  bool MoveLeader(int node, absl::Duration timeout) const;
  // Writes a backup to a new file and returns the file's path.
  std::string SaveBackup();
  // Kills all members, restores them from `backup` and starts them as a new cluster at the same
  // addresses. The balancer keeps running.
  void RestoreFrom(const std::string& backup);
  // Copies the data directories of all members at one instant, like a snapshot of their volumes.
  // The members keep running.
  void CopyData();
  // Kills all members, exchanges their data directories with the copies, and starts them again. A
  // second call therefore reverts the first.
  void SwapDataWithCopy();
  std::string copy_dir(int node) const { return data_dir(node) + ".copy"; }
  // Replaces the certificates and keys of all nodes and of the balancer.
  void RotateCertificates() const { certificates_.IssueServerCertificates(); }
  // Starts or ends a simulated DNS outage, during which every DNS lookup by a node fails.
  void SetDnsFailing(bool is_failing) const;
  // Delays every later fdatasync() call of the node by `delay`.
  void SetSyncDelay(int node, absl::Duration delay) const;
  // Blocks the node's reads of the files whose path contains `word`, until it is called with an
  // empty word. Requires `allow_sync_delays`.
  void BlockReads(int node, const std::string& word) const;
  // Sets a fault such as "fail read values-" (see slow_disk.cc). An empty string removes it.
  void SetDiskFault(int node, const std::string& fault) const;
  // Returns whether the node's latest disk fault has affected a system call.
  bool WasDiskFaultHit(int node) const;
  // Returns the relay of the connections that other members open to the node.
  testing::DelayProxy& peer_relay(int node) { return *nodes_.at(node - 1).peer_relay; }
  // Returns the log output of the node, or of the balancer if `node` is 0.
  std::string LogOf(int node) const;
  testing::Process& process(int node) { return *nodes_.at(node - 1).process; }

  void StartNode(int node, const std::vector<std::string>& extra_flags = {});
  // Stops counting the node as a member, after a recovery has created a cluster without it.
  void ForgetMember(int node) { nodes_.at(node - 1).is_removed = true; }
  void KillNode(int node);
  // Sends SIGTERM to all running nodes. Fails the test unless each exits with status 0.
  void StopNodes();
  void StartBalancer();
  void KillBalancer();
  // Starts one more balancer, which runs until the cluster is destroyed, and returns its endpoint.
  // `extra_backends` are host:port addresses.
  Endpoint StartOtherBalancer(const std::vector<std::string>& extra_backends = {});
  // Starts a second balancer on the same ports and then stops the first with SIGTERM. Requires
  // --socket-reuse-port.
  void ReplaceBalancer();
  // Overrides ClusterOptions::bin_dir for the processes that are started from now on.
  void set_bin_dir(std::string bin_dir) { options_.bin_dir = std::move(bin_dir); }
  testing::Process& balancer() { return *balancer_; }
  testing::DelayProxy& delay_proxy() { return *delay_proxy_; }

  // Returns the node that reports itself as the leader, or 0 if there is none.
  int Leader() const;
  // Waits until a linearizable read through the balancer succeeds. Returns false on timeout.
  bool AwaitServing(absl::Duration timeout) const;
  // Waits until the balancer reports every member as ready. This can take a second longer than
  // AwaitServing(), because the balancer waits one second before it redials a node that was not yet
  // listening.
  bool AwaitAllReady(absl::Duration timeout) const;
  // Waits until all members are at the same revision. That revision must not be older than the
  // revision of a linearizable read through the balancer.
  bool AwaitEqualRevisions(absl::Duration timeout) const;

  // Returns the value of a metric without labels, or 0 if the node does not export it.
  double Metric(int node, const std::string& name) const;

 private:
  struct Node {
    int client_port = 0;
    int peer_port = 0;
    int metrics_port = 0;
    // Advertised client port. For the delayed node, this is the port of the DelayProxy.
    int advertised_port = 0;
    bool join_existing = false;  // Whether to pass --initial-cluster-state=existing.
    bool is_removed = false;
    std::string initial_cluster = {};
    std::unique_ptr<testing::Process> process = nullptr;
    int relay_port = 0;
    std::unique_ptr<testing::DelayProxy> peer_relay = nullptr;
  };

  void StartFirstNodes();
  void MaybeStartPeerRelay(Node& node) const;
  std::string TempPath(const std::string& name) const;
  std::string Url(int port) const;
  // Returns an --initial-cluster value that lists the current members.
  std::string InitialClusterFlagValue() const;
  // Returns nullopt if the member list cannot be read or does not contain the node.
  std::optional<etcdserverpb::Member> FindMember(int node) const;
  void EnableAuth();
  // Returns the flags that set the node's identity and data directory.
  std::vector<std::string> IdentityFlags(int node_number) const;
  void RestoreNode(int node_number, const std::string& backup) const;
  std::string BackendsFlagValue() const;
  // Returns the command of a balancer, without its addresses and backends.
  testing::Command BalancerCommand() const;

  std::string ServerProgram(const std::string& name) const;

  ClusterOptions options_;
  const std::string shard_name_;  // Empty if the cluster has its own balancer.
  testing::TempDir directory_;
  const Certificates certificates_;
  Credentials root_credentials_;
  int backup_count_ = 0;
  std::vector<Node> nodes_;
  int balancer_port_ = 0;
  int admin_port_ = 0;
  int admin_grpc_port_ = 0;
  std::unique_ptr<testing::DelayProxy> delay_proxy_;
  std::unique_ptr<testing::Process> balancer_;
  std::vector<std::unique_ptr<testing::Process>> other_balancers_;
};

// Returns the full path of a Synod binary. The environment variable SYNOD_E2E_BIN_DIR selects the
// binaries of another build. Use it, for example, to confirm that a regression test fails without
// the fix.
std::string Program(const std::string& name);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_CLUSTER_H_
