#include "tests/e2e/operations/auto_cluster.h"

#include <algorithm>
#include <csignal>
#include <filesystem>
#include <iostream>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/http_get.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {

AutoCluster::AutoCluster(bool tls)
    : scheme_(tls ? "https://" : "http://"),
      certificates_(tls ? tls_dir() : ""),
      ports_(testing::FreePorts((kMaxNodes + 1) * kPortKinds)),
      credentials_(certificates_.ClientCredentials()) {}

AutoCluster::~AutoCluster() {
  if (!HasFailure()) return;
  for (const auto& [node, unused] : processes_) {
    std::cerr << "--- " << Name(node) << "\n" << testing::ReadFile(LogPath(node));
  }
}

std::string AutoCluster::Name(int node) {
  return node == kBalancer ? "balancer" : absl::StrCat("n", node);
}

std::string AutoCluster::Address(int node, PortKind kind) const {
  return testing::Loopback(ports_.at(node * kPortKinds + kind));
}

std::string AutoCluster::InitialCluster(const std::vector<int>& nodes) const {
  return absl::StrJoin(nodes, ",", [this](std::string* out, int node) {
    absl::StrAppend(out, Name(node), "=", peer_url(node));
  });
}

void AutoCluster::AddPeerRelay(int node) {
  relays_.try_emplace(node, ports_.at(node * kPortKinds + kPeerPort),
                      ports_.at(node * kPortKinds + kRelayedPort));
}

void AutoCluster::Start(int node, const std::map<std::string, std::string>& flags) {
  std::map<std::string, std::string> all_flags = flags;
  const PortKind peer_port = relays_.contains(node) ? kRelayedPort : kPeerPort;
  all_flags.insert({{"--name", Name(node)},
                    {"--data-dir", data_dir(node)},
                    {"--listen-client-urls", scheme_ + Address(node, kClientPort)},
                    {"--listen-peer-urls", scheme_ + Address(node, peer_port)},
                    {"--listen-metrics-urls", "http://" + Address(node, kMetricsPort)},
                    {"--initial-advertise-peer-urls", peer_url(node)},
                    {"--initial-cluster", InitialCluster(initial_members_)},
                    {"--initial-cluster-state", "auto"},
                    {"--allow-auto-join", "true"},
                    {"--bcrypt-cost", "4"}});
  for (const std::string& flag : certificates_.NodeFlags()) {
    std::pair<std::string, std::string> parts = absl::StrSplit(flag, absl::MaxSplits('=', 1));
    all_flags.emplace(parts.first, parts.second.empty() ? "true" : parts.second);
  }
  testing::Command command{.argv = {Program("synod-node")}};
  for (const auto& [name, value] : all_flags) command.argv.push_back(name + "=" + value);
  processes_.erase(node);
  std::filesystem::remove(LogPath(node));
  processes_[node] = std::make_unique<testing::Process>(command, LogPath(node));
}

void AutoCluster::Bootstrap(const std::map<std::string, std::string>& flags) {
  for (const int node : initial_members_) Start(node, flags);
  ASSERT_TRUE(AwaitReady(initial_members_));
}

void AutoCluster::StartBalancer() {
  std::vector<std::string> backends;
  for (const int node : initial_members_) backends.push_back(Address(node, kClientPort));
  testing::Command command{.argv = certificates_.BalancerFlags()};
  command.argv.insert(
      command.argv.begin(),
      {Program("synod-balancer"), "--listen=" + Address(kBalancer, kClientPort),
       "--backends=" + absl::StrJoin(backends, ","), "--admin-listen=" + balancer_admin_address(),
       "--admin-grpc-listen=" + Address(kBalancer, kPeerPort)});
  processes_[kBalancer] = std::make_unique<testing::Process>(command, LogPath(kBalancer));
  Client client(endpoint(kBalancer));
  ASSERT_TRUE(testing::Await(kTimeout, [&] { return client.Put("up", "", kTimeout).ok(); }));
}

void AutoCluster::EnableAuth() {
  ASSERT_EQ(Ctl(1, {"user", "add", "root:secret"}).exit_code, 0);
  ASSERT_EQ(Ctl(1, {"user", "grant-role", "root", "root"}).exit_code, 0);
  ASSERT_EQ(Ctl(1, {"auth", "enable"}).exit_code, 0);
  credentials_.user = "root";
  credentials_.password = "secret";
}

void AutoCluster::Wipe(int node) {
  process(node).Kill();
  std::filesystem::remove_all(data_dir(node));
}

std::optional<int> AutoCluster::Stop(int node) {
  process(node).Signal(SIGTERM);
  return process(node).WaitForExit(kTimeout);
}

testing::ProcessResult AutoCluster::Ctl(int node, const std::vector<std::string>& arguments) const {
  std::vector<std::string> argv = CtlFlags(credentials_);
  argv.insert(argv.begin(), {Program("synodctl"), "--dial-timeout=30s", "--command-timeout=30s",
                             "--endpoints=" + scheme_ + Address(node, kClientPort)});
  argv.insert(argv.end(), arguments.begin(), arguments.end());
  return testing::RunToCompletion({.argv = argv}, kTimeout);
}

int AutoCluster::Probe(int node, const std::string& path) const {
  return testing::HttpGet(Address(node, kMetricsPort), path).status;
}

bool AutoCluster::AwaitReady(const std::vector<int>& nodes) const {
  return std::ranges::all_of(nodes, [this](int node) {
    return testing::Await(kTimeout, [&] { return Probe(node, "/readyz") == 200; });
  });
}

bool AutoCluster::AwaitLog(int node, const std::string& text) const {
  return testing::Await(kTimeout,
                        [&] { return absl::StrContains(testing::ReadFile(LogPath(node)), text); });
}

std::vector<std::string> AutoCluster::MemberNames(int node) const {
  etcdserverpb::MemberListRequest request;
  request.set_linearizable(true);
  etcdserverpb::MemberListResponse response;
  Client client(endpoint(node));
  EXPECT_TRUE(testing::Await(kTimeout, [&] {
    return client.Call(&etcdserverpb::Cluster::Stub::MemberList, request, {kTimeout}, &response)
        .ok();
  }));
  std::vector<std::string> names;
  for (const etcdserverpb::Member& member : response.members()) {
    names.push_back(member.name() + (member.islearner() ? "*" : ""));
  }
  std::ranges::sort(names);
  return names;
}

uint64_t AutoCluster::MemberId(int node) const {
  etcdserverpb::StatusResponse status;
  Client client(endpoint(node));
  EXPECT_TRUE(
      testing::Await(kTimeout, [&] { return client.MemberStatus(kTimeout, &status).ok(); }));
  return status.header().member_id();
}

}  // namespace synod::e2e
