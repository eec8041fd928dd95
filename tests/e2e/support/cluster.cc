// Starts and stops the processes of a Cluster. See also cluster_members.cc.
#include "tests/e2e/support/cluster.h"

#include <algorithm>
#include <csignal>
#include <cstdlib>
#include <filesystem>
#include <iostream>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "common/base/check.h"
#include "gtest/gtest.h"
#include "nlohmann/json.hpp"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {
namespace {

constexpr absl::Duration kStartTimeout = absl::Seconds(30);
constexpr absl::Duration kStopTimeout = absl::Seconds(30);

std::string NodeName(int node) {
  return absl::StrCat("n", node);
}

void Append(std::vector<std::string>& argv, const std::vector<std::string>& flags) {
  argv.insert(argv.end(), flags.begin(), flags.end());
}

// If the current test has failed, copies the log files in `source_dir` to SYNOD_LOG_DIR.
void SaveLogsOnFailure(const std::string& source_dir, const std::string& subdirectory) {
  namespace fs = std::filesystem;
  const auto* test = ::testing::UnitTest::GetInstance()->current_test_info();
  if (test == nullptr || !test->result()->Failed()) return;
  const fs::path target_dir = fs::path(SYNOD_LOG_DIR) /
                              absl::StrCat(test->test_suite_name(), ".", test->name()) /
                              subdirectory;
  std::error_code error;
  fs::create_directories(target_dir, error);
  for (const auto& entry : fs::directory_iterator(source_dir)) {
    if (entry.path().extension() != ".log") continue;
    fs::copy_file(entry.path(), target_dir / entry.path().filename(),
                  fs::copy_options::overwrite_existing, error);
  }
  std::cerr << "logs saved in " << target_dir.string() << "\n";
}

}  // namespace

std::string Program(const std::string& name) {
  const char* const directory = std::getenv("SYNOD_E2E_BIN_DIR");
  return absl::StrCat(directory != nullptr ? directory : SYNOD_BIN_DIR, "/", name);
}

Cluster::Cluster(ClusterOptions options)
    : options_(std::move(options)),
      certificates_(options_.security.tls ? TempPath("tls") : ""),
      root_credentials_(certificates_.ClientCredentials()) {
  const std::vector<int> ports = testing::FreePorts(3);
  balancer_port_ = ports[0];
  admin_port_ = ports[1];
  admin_grpc_port_ = ports[2];
  testing::WriteFile(balancer_config_path(), "{}\n");
  StartFirstNodes();
  StartBalancer();
  EXPECT_TRUE(AwaitServing(kStartTimeout)) << "the cluster did not start serving";
  EXPECT_TRUE(AwaitAllReady(kStartTimeout)) << "the balancer did not discover all nodes";
  for (const int node : members()) {
    const std::string path = data_dir(node) + "/log/cluster-uuid";
    EXPECT_TRUE(testing::Await(kStartTimeout, [&] { return std::filesystem::exists(path); }))
        << "node " << node << " did not learn the cluster UUID";
    // A new cluster raises its version at once. That flushes the state, which would disturb a test.
    const auto has_newest_version = [&] {
      const double version = Metric(node, "synod_cluster_version");
      return version > 0 && version == Metric(node, "synod_cluster_version_max_supported");
    };
    EXPECT_TRUE(testing::Await(kStartTimeout, has_newest_version)) << "node " << node;
  }
  if (options_.security.auth) EnableAuth();
}

Cluster::Cluster(ClusterOptions options, const Cluster& root, std::string name)
    : options_(std::move(options)),
      shard_name_(std::move(name)),
      certificates_(root.certificates_),
      root_credentials_(root.root_credentials_),
      balancer_port_(root.balancer_port_),
      admin_port_(root.admin_port_),
      admin_grpc_port_(root.admin_grpc_port_) {
  StartFirstNodes();
}

void Cluster::StartFirstNodes() {
  SYNOD_CHECK(options_.nodes > 0 && options_.delayed_node <= options_.nodes);
  for (int node = 1; node <= options_.nodes; ++node) {
    const std::vector<int> ports = testing::FreePorts(4);
    const bool is_delayed = node == options_.delayed_node;  // Behind a proxy that adds latency.
    nodes_.push_back({ports[0], ports[1], ports[2], is_delayed ? ports[3] : ports[0]});
    MaybeStartPeerRelay(nodes_.back());
    if (is_delayed) delay_proxy_ = std::make_unique<testing::DelayProxy>(ports[3], ports[0]);
  }
  for (int node = 1; node <= options_.nodes; ++node) {
    nodes_[node - 1].initial_cluster = InitialClusterFlagValue();
    if (!options_.backup.empty()) RestoreNode(node, options_.backup);
  }
  for (int node = 1; node <= options_.nodes; ++node) StartNode(node);
}

void Cluster::MaybeStartPeerRelay(Node& node) const {
  if (!options_.relay_peers) return;
  node.relay_port = testing::FreePorts(1)[0];
  node.peer_relay = std::make_unique<testing::DelayProxy>(node.relay_port, node.peer_port);
}

void Cluster::EnableAuth() {
  for (const std::vector<std::string>& arguments :
       {std::vector<std::string>{"user", "add", "root:secret"},
        {"user", "grant-role", "root", "root"},
        {"auth", "enable"}}) {
    const auto result =
        testing::RunToCompletion(CtlCommand(Program("synodctl"), 0, arguments), kStartTimeout);
    EXPECT_EQ(result.exit_code, 0) << result.error;
  }
  root_credentials_.user = "root";
  root_credentials_.password = "secret";
  // Until a follower has applied `auth enable`, it still accepts serializable reads that have no
  // token. A linearizable read on each member ensures that all members have applied the change.
  for (const int node : members()) {
    etcdserverpb::RangeResponse response;
    EXPECT_TRUE(
        Client(endpoint(node)).Get("a key", Read::kLinearizable, kStartTimeout, &response).ok());
  }
  if (!options_.security.expiring_tokens) return;
  // The balancer's login needs a quorum, so it must precede the test's faults.
  EXPECT_TRUE(testing::Await(kStartTimeout, [this] {
    const auto state = nlohmann::json::parse(testing::HttpGet(admin_address(), "/state").body,
                                             /*cb=*/nullptr, /*allow_exceptions=*/false);
    return state.is_object() && state.value("has_voucher", false);
  })) << "the balancer did not log in";
}

Cluster::~Cluster() {
  balancer_.reset();
  other_balancers_.clear();
  StopNodes();
  SaveLogsOnFailure(directory_.path(), shard_name_);
}

std::string Cluster::TempPath(const std::string& name) const {
  return absl::StrCat(directory_.path(), "/", name);
}

std::string Cluster::balancer_address() const {
  return testing::Loopback(balancer_port_);
}
std::string Cluster::admin_address() const {
  return testing::Loopback(admin_port_);
}
std::string Cluster::admin_grpc_address() const {
  return testing::Loopback(admin_grpc_port_);
}
std::string Cluster::balancer_config_path() const {
  return TempPath("balancer.json");
}

std::string Cluster::data_dir(int node) const {
  return TempPath(NodeName(node));
}

std::string Cluster::node_address(int node) const {
  return testing::Loopback(nodes_.at(node - 1).client_port);
}

std::vector<std::string> Cluster::endpoints() const {
  std::vector<std::string> addresses = {balancer_address()};
  for (int node = 1; node <= size(); ++node) addresses.push_back(node_address(node));
  return addresses;
}

Endpoint Cluster::endpoint(int node) const {
  Endpoint result(node == 0 ? balancer_address() : node_address(node), root_credentials_);
  if (node == 0) result.shard = shard_name_;
  return result;
}

std::vector<int> Cluster::members() const {
  std::vector<int> members;
  for (int node = 1; node <= size(); ++node) {
    if (!nodes_[node - 1].is_removed) members.push_back(node);
  }
  return members;
}

testing::Command Cluster::CtlCommand(const std::string& program, int node,
                                     std::vector<std::string> arguments) const {
  std::vector<std::string> argv = {
      program, "--endpoints=" + Url(node == 0 ? balancer_port_ : nodes_.at(node - 1).client_port)};
  Append(argv, CtlFlags(root_credentials_));
  Append(argv, arguments);
  return {.argv = std::move(argv), .environment = {{"ETCDCTL_API", "3"}}};
}

std::string Cluster::Url(int port) const {
  return absl::StrCat(options_.security.tls ? "https://" : "http://", testing::Loopback(port));
}

std::string Cluster::client_url(int node) const {
  return Url(nodes_.at(node - 1).advertised_port);
}

std::string Cluster::peer_url(int node) const {
  const Node& ports = nodes_.at(node - 1);
  const std::string url = Url(options_.relay_peers ? ports.relay_port : ports.peer_port);
  return options_.use_peer_hostnames ? absl::StrReplaceAll(url, {{"127.0.0.1", "localhost"}}) : url;
}

std::string Cluster::peer_address(int node) const {
  return testing::Loopback(nodes_.at(node - 1).peer_port);
}

std::string Cluster::metrics_address(int node) const {
  return testing::Loopback(nodes_.at(node - 1).metrics_port);
}

std::string Cluster::InitialClusterFlagValue() const {
  std::vector<std::string> entries;
  for (const int node : members())
    entries.push_back(absl::StrCat(NodeName(node), "=", peer_url(node)));
  return absl::StrJoin(entries, ",");
}

std::string Cluster::BackendsFlagValue() const {
  std::vector<std::string> backends;
  for (const int node : members()) {
    backends.push_back(testing::Loopback(nodes_[node - 1].advertised_port));
  }
  return absl::StrJoin(backends, ",");
}

std::vector<std::string> Cluster::IdentityFlags(int node_number) const {
  return {"--name=" + NodeName(node_number), "--data-dir=" + data_dir(node_number),
          "--initial-advertise-peer-urls=" + peer_url(node_number),
          "--initial-cluster=" + nodes_.at(node_number - 1).initial_cluster,
          "--initial-cluster-token=e2e"};
}

void Cluster::RestoreNode(int node_number, const std::string& backup) const {
  std::vector<std::string> argv = {Program("synodctl"), "snapshot", "restore", backup};
  Append(argv, IdentityFlags(node_number));
  const testing::ProcessResult result = testing::RunToCompletion({.argv = argv}, kStartTimeout);
  EXPECT_EQ(result.exit_code, 0) << result.error;
}

std::string Cluster::SaveBackup() {
  const std::string path = TempPath(absl::StrCat("backup-", ++backup_count_));
  const auto result = testing::RunToCompletion(
      CtlCommand(Program("synodctl"), 0, {"snapshot", "save", path}), 2 * kTimeout);
  EXPECT_EQ(result.exit_code, 0) << result.error;
  return path;
}

void Cluster::RestoreFrom(const std::string& backup) {
  for (const int node : members()) KillNode(node);
  for (const int node : members()) {
    std::error_code ignored;  // The directory itself cannot be removed if it is a mount point.
    std::filesystem::remove_all(data_dir(node), ignored);
    nodes_[node - 1].join_existing = false;
    nodes_[node - 1].initial_cluster = InitialClusterFlagValue();
    RestoreNode(node, backup);
  }
  for (const int node : members()) StartNode(node);
}

void Cluster::CopyData() {
  for (const int node : members()) process(node).Signal(SIGSTOP);
  for (const int node : members()) {
    std::filesystem::remove_all(copy_dir(node));
    // A thread may finish one more system call, such as the removal of a file, before it stops.
    EXPECT_TRUE(testing::Await(kStartTimeout, [&] {
      return testing::RunToCompletion(
                 {{"cp", "-aT", "--sparse=always", data_dir(node), copy_dir(node)}}, kStartTimeout)
                 .exit_code == 0;
    }));
  }
  for (const int node : members()) process(node).Signal(SIGCONT);
}

void Cluster::SwapDataWithCopy() {
  for (const int node : members()) KillNode(node);
  for (const int node : members()) {
    const std::string temporary = data_dir(node) + ".swap";
    std::filesystem::rename(data_dir(node), temporary);
    std::filesystem::rename(copy_dir(node), data_dir(node));
    std::filesystem::rename(temporary, copy_dir(node));
  }
  for (const int node : members()) StartNode(node);
}

void Cluster::SetDnsFailing(bool is_failing) const {
  if (is_failing) {
    testing::WriteFile(TempPath("dns-fails"), "");
  } else {
    std::filesystem::remove(TempPath("dns-fails"));
  }
}

void Cluster::SetSyncDelay(int node, absl::Duration delay) const {
  testing::WriteFile(data_dir(node) + ".sync-delay",
                     absl::StrCat(absl::ToInt64Milliseconds(delay)));
}

void Cluster::BlockReads(int node, const std::string& word) const {
  SetDiskFault(node, word.empty() ? "" : "block read " + word);
}

void Cluster::SetDiskFault(int node, const std::string& fault) const {
  std::filesystem::remove(data_dir(node) + ".sync-delay.fault");
  if (fault.empty()) return;
  std::filesystem::remove(data_dir(node) + ".sync-delay.hit");
  testing::WriteFile(data_dir(node) + ".sync-delay.fault", fault);
}

bool Cluster::WasDiskFaultHit(int node) const {
  return std::filesystem::exists(data_dir(node) + ".sync-delay.hit");
}

std::string Cluster::ServerProgram(const std::string& name) const {
  return options_.bin_dir.empty() ? Program(name) : absl::StrCat(options_.bin_dir, "/", name);
}

void Cluster::StartNode(int node_number, const std::vector<std::string>& extra_flags) {
  Node& node = nodes_.at(node_number - 1);
  testing::Command command{
      .argv = {
          ServerProgram("synod-node"),
          "--listen-client-urls=" + Url(node.client_port),
          "--advertise-client-urls=" + client_url(node_number),
          "--listen-peer-urls=" + Url(node.peer_port),
          "--listen-metrics-urls=http://" + metrics_address(node_number),
          node.join_existing ? "--initial-cluster-state=existing" : "--initial-cluster-state=new",
      }};
  Append(command.argv, IdentityFlags(node_number));
  Append(command.argv, certificates_.NodeFlags());
  if (options_.security.auth) command.argv.push_back("--bcrypt-cost=4");
  if (options_.security.expiring_tokens) {
    // Only a JWT expires while it is in use.
    const std::string secret = TempPath("jwt-secret");
    if (!std::filesystem::exists(secret)) testing::WriteFile(secret, "secret of the test cluster");
    command.argv.push_back(absl::StrCat("--auth-token=jwt,sign-method=HS256,priv-key=", secret,
                                        ",ttl=", absl::FormatDuration(kShortTokenTtl)));
  }
  Append(command.argv, options_.node_flags);
  Append(command.argv, extra_flags);
  if (const char* inherited = std::getenv("LD_PRELOAD"))
    command.environment["LD_PRELOAD"] = inherited;
  if (options_.use_peer_hostnames) {  // Lets SetDnsFailing() break DNS; see faulty_resolver.cc.
    command.environment["LD_PRELOAD"] += " " SYNOD_FAULTY_RESOLVER;
    command.environment["FAULTY_RESOLVER_FILE"] = TempPath("dns-fails");
  }
  if (options_.allow_sync_delays) {  // See slow_disk.cc.
    command.environment["LD_PRELOAD"] += " " SYNOD_SLOW_DISK;
    command.environment["SLOW_DISK_FILE"] = data_dir(node_number) + ".sync-delay";
  }
  if (node_number == options_.skewed_node)
    command.environment["LD_PRELOAD"] += " " SYNOD_SKEWED_CLOCK;
  node.process =
      std::make_unique<testing::Process>(command, TempPath(NodeName(node_number) + ".log"));
}

std::string Cluster::LogOf(int node) const {
  return testing::ReadFile(TempPath(node == 0 ? "balancer.log" : NodeName(node) + ".log"));
}

void Cluster::KillNode(int node) {
  nodes_.at(node - 1).process->Kill();
}

void Cluster::StopNodes() {
  std::vector<int> running_nodes;
  for (int node = 1; node <= size(); ++node) {
    if (nodes_[node - 1].process != nullptr && process(node).IsRunning())
      running_nodes.push_back(node);
  }
  for (const int node : running_nodes) process(node).Signal(SIGTERM);
  for (const int node : running_nodes) {
    EXPECT_EQ(process(node).WaitForExit(kStopTimeout), 0)
        << NodeName(node) << " did not exit cleanly on SIGTERM";
  }
}

testing::Command Cluster::BalancerCommand() const {
  testing::Command command{.argv = {ServerProgram("synod-balancer")}};
  Append(command.argv, certificates_.BalancerFlags());
  if (options_.security.auth && (!options_.security.tls || options_.security.expiring_tokens)) {
    // Needed to discover new members, and to move calls whose tokens have expired.
    command.argv.push_back("--backend-user=root:secret");
  }
  return command;
}

void Cluster::StartBalancer() {
  testing::Command command = BalancerCommand();
  Append(command.argv,
         {"--listen=" + balancer_address(), "--backends=" + BackendsFlagValue(),
          "--admin-listen=" + admin_address(), "--admin-grpc-listen=" + admin_grpc_address(),
          "--config-file=" + balancer_config_path()});
  Append(command.argv, options_.balancer_flags);
  balancer_ = std::make_unique<testing::Process>(command, TempPath("balancer.log"));
}

Endpoint Cluster::StartOtherBalancer(const std::vector<std::string>& extra_backends) {
  const std::vector<int> ports = testing::FreePorts(3);
  std::string backends = BackendsFlagValue();
  for (const std::string& address : extra_backends) absl::StrAppend(&backends, ",", address);
  testing::Command command = BalancerCommand();
  Append(command.argv, {"--listen=" + testing::Loopback(ports[0]), "--backends=" + backends,
                        "--admin-listen=" + testing::Loopback(ports[1]),
                        "--admin-grpc-listen=" + testing::Loopback(ports[2])});
  other_balancers_.push_back(std::make_unique<testing::Process>(
      command, TempPath(absl::StrCat("balancer-", other_balancers_.size() + 2, ".log"))));
  const Endpoint endpoint(testing::Loopback(ports[0]), root_credentials_);
  EXPECT_TRUE(
      testing::Await(kStartTimeout, [&] { return testing::IsListening(endpoint.address); }));
  return endpoint;
}

void Cluster::ReplaceBalancer() {
  const std::string log_path = TempPath("balancer.log");
  const size_t log_offset = testing::ReadFile(log_path).size();
  const std::unique_ptr<testing::Process> old_balancer = std::move(balancer_);
  StartBalancer();
  EXPECT_TRUE(testing::Await(kStartTimeout, [&] {
    return testing::ReadFile(log_path).find("serving", log_offset) != std::string::npos;
  }));
  old_balancer->Signal(SIGTERM);
  EXPECT_EQ(old_balancer->WaitForExit(kStopTimeout), 0);
}

void Cluster::KillBalancer() {
  balancer_->Kill();
}

}  // namespace synod::e2e
