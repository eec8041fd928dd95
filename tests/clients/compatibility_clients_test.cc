// Sends the same random gRPC requests and etcdctl commands to etcd and to Synod, and expects
// identical responses. Some requests reach Synod through the balancer, and the others go directly
// to a node. CompatibilityTableTest writes its results to build/clients/compatibility.md.
//
// SYNOD_SEED overrides the default random seed.
#include <cstdlib>
#include <deque>
#include <future>
#include <regex>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "gtest/gtest.h"
#include "tests/clients/support/clients.h"
#include "tests/clients/support/random_commands.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/etcd.h"

namespace synod::clients {
namespace {

constexpr int kCallCount = 10'000;
constexpr int kCommandCount = 1'000;

uint64_t Seed() {
  const char* value = std::getenv("SYNOD_SEED");
  return value == nullptr ? 1 : std::strtoull(value, nullptr, 10);
}

// Runs a fresh etcd server and a fresh Synod cluster side by side.
class DifferentialTester {
 public:
  explicit DifferentialTester(const e2e::EtcdRelease& release)
      : release_(release), etcd_({.program = release.etcd, .flags = fast_bcrypt_flags_}) {
    EXPECT_TRUE(etcd_.AwaitServing());
    for (const std::string& address : addresses()) clients_.emplace_back(address);
  }

  // Returns the address of etcd, followed by the addresses of Synod.
  Argv addresses() const { return Argv{etcd_.address()} + synod_.endpoints(); }

  // Runs each random command twice: `program` sends it to Synod, and the etcdctl from `release_`
  // sends it to etcd. Returns the counts of successful and failed commands as Markdown table cells.
  std::string CompareCommands(const std::string& program, int count) {
    Random random(Seed());
    int failure_count = 0;
    int difference_count = 0;
    for (int i = 0; i < count && difference_count < 5; ++i) {
      if (i % 50 == 0) GrantLeases();
      const e2e::Step step = RandomCommand(random, AwaitAllApplied(), !release_.is_older_than_v3_6);
      auto etcd_output = std::async(std::launch::async, e2e::RunStepAsText, release_.etcdctl,
                                    etcd_.address(), step);
      const std::string output = e2e::RunStepAsText(program, synod_.endpoints()[i % 4], step);
      std::string expected = etcd_output.get();
      // etcdctl prints this prefix for errors that it does not recognize.
      static const std::regex rpc_error_prefix("rpc error: code = \\w+ desc = ");
      if (program != release_.etcdctl)
        expected = std::regex_replace(expected, rpc_error_prefix, "");
      if (output != expected) ++difference_count;
      EXPECT_EQ(output, expected) << program << " " << absl::StrJoin(step.arguments, " ") << "\n"
                                  << step.input;
      if (!absl::StartsWith(output, "exit 0")) ++failure_count;
    }
    return absl::StrCat(count - failure_count, " | ", failure_count);
  }

 private:
  // Grants the leases through the API because etcdctl cannot choose lease IDs. If a lease still
  // exists, the grant fails on both etcd and Synod.
  void GrantLeases() {
    for (int64_t id = 1; id <= kMaxCommandLeaseId; ++id) {
      EXPECT_EQ(clients_[0].LeaseGrant(id, 100'000, e2e::kTimeout).ok(),
                clients_[1].LeaseGrant(id, 100'000, e2e::kTimeout).ok());
    }
  }

  // Makes every member apply all writes, so that serializable reads are deterministic. Returns the
  // current revision.
  int64_t AwaitAllApplied() {
    etcdserverpb::RangeResponse response;
    for (e2e::Client& client : clients_) {
      EXPECT_TRUE(client.Get("a", e2e::Read::kLinearizable, e2e::kTimeout, &response).ok());
    }
    return response.header().revision();
  }

  const Argv fast_bcrypt_flags_ = {"--bcrypt-cost=4"};
  const e2e::EtcdRelease release_;
  const e2e::Etcd etcd_;
  const e2e::Cluster synod_{{.node_flags = fast_bcrypt_flags_}};
  std::deque<e2e::Client> clients_;
};

std::string CommandTable() {
  const e2e::EtcdRelease debian = e2e::DebianEtcd();
  const e2e::EtcdRelease newest = e2e::NewestEtcd();
  std::string table =
      "| client | compared with | matching responses | matching errors |\n|---|---|--:|--:|\n";
  const auto add_row = [&](const char* label, const e2e::EtcdRelease& release,
                           const std::string& program) {
    absl::StrAppend(&table, "| ", label, " | ",
                    DifferentialTester(release).CompareCommands(program, kCommandCount), " |\n");
  };
  add_row("etcdctl 3.4 | etcdctl and etcd 3.4", debian, debian.etcdctl);
  add_row("etcdctl 3.7 | etcdctl and etcd 3.7", newest, newest.etcdctl);
  add_row("synodctl | etcdctl and etcd 3.7", newest, e2e::Program("synodctl"));
  return table;
}

std::string MethodTable() {
  const std::string go_dir = InstallDir("go");
  const testing::TempDir tally_dir;  // A tally holds the per-method call counts of one run.
  Argv table_command = {go_dir + "/compatibility", "table"};
  const auto save_tally = [&](const std::string& name, const Argv& arguments) {
    table_command.push_back(tally_dir / name);
    testing::WriteFile(table_command.back(),
                       ExpectSuccess(Argv{table_command.front()} + arguments));
  };
  save_tally("compared", Argv{"compare", absl::StrCat(Seed()), absl::StrCat(kCallCount)} +
                             DifferentialTester(e2e::NewestEtcd()).addresses());
  const e2e::Cluster cluster({});
  const Argv record_arguments = {"record", cluster.balancer_address()};  // Counts a client's calls.
  save_tally("etcdctl 3.4",
             record_arguments + Argv{Script("etcdctl.sh"), e2e::DebianEtcd().etcdctl});
  save_tally("etcdctl 3.7",
             record_arguments + Argv{Script("etcdctl.sh"), e2e::NewestEtcd().etcdctl});
  save_tally("Go", record_arguments + Argv{go_dir + "/etcd_client"});
  save_tally("Java", record_arguments + JavaProgram("EtcdClient"));
  save_tally("Node", record_arguments + NodeProgram("etcd_client.js"));
  save_tally("Python", record_arguments + PythonProgram("etcd_client.py"));
  save_tally("Rust", record_arguments + Argv{InstallDir("rust") + "/etcd_client"});
  save_tally("Kubernetes", record_arguments + Argv{InstallDir("kubernetes") + "/kubernetes"});
  return ExpectSuccess(table_command);
}

// A sample of the comparisons in the next test, which runs only before a release.
TEST(CompatibilityTest, RandomRequestsAndCommandsMatchEtcd) {
  if (InstallDir("go").empty()) GTEST_SKIP() << "Go is missing, or too old for go/go.mod";
  DifferentialTester(e2e::NewestEtcd())
      .CompareCommands(e2e::Program("synodctl"), kCommandCount / 5);
  ExpectSuccess(Argv{InstallDir("go") + "/compatibility", "compare", absl::StrCat(Seed()),
                     absl::StrCat(kCallCount / 5)} +
                DifferentialTester(e2e::NewestEtcd()).addresses());
}

// Tier: release
TEST(CompatibilityTableTest, AllClientsMatchEtcd) {
  for (const char* toolchain : {"go", "java", "kubernetes", "node", "python", "rust"}) {
    if (InstallDir(toolchain).empty()) GTEST_SKIP() << toolchain << " is missing";
  }
  std::string document = absl::StrCat("## Comparison with etcd\n\n", CommandTable());
  absl::StrAppend(&document, MethodTable());
  if (!HasFailure()) testing::WriteFile(InstallDir("go") + "/../compatibility.md", document);
}

}  // namespace
}  // namespace synod::clients
