// `lock` and `elect` of etcdctl and synodctl. The first follows the keys by itself, as etcd's
// client library does; the second asks the Lock and Election services. They must respect each
// other, also while the leader dies.
#include <csignal>
#include <fstream>
#include <iterator>
#include <regex>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/etcd.h"
#include "tests/support/await.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

constexpr absl::Duration kTimeout = absl::Seconds(20);

testing::Command CommandOf(const std::string& program, const std::string& endpoint,
                           const std::vector<std::string>& arguments) {
  testing::Command command{.argv = {program, "--endpoints=" + endpoint},
                           .environment = {{"ETCDCTL_API", "3"}}};
  command.argv.insert(command.argv.end(), arguments.begin(), arguments.end());
  return command;
}

// One that holds or waits, until it is interrupted.
class Candidate {
 public:
  Candidate(const std::string& program, const std::string& endpoint,
            const std::vector<std::string>& arguments)
      : process_(CommandOf(program, endpoint, arguments), path_) {}

  // What it prints when it holds what it asked for.
  std::string output() const {
    std::ifstream file(path_);
    return {std::istreambuf_iterator<char>(file), {}};
  }
  bool AwaitHolding() const {
    return testing::Await(kTimeout, [this] { return !output().empty(); });
  }
  // Its exit code.
  std::optional<int> Interrupt() {
    process_.Signal(SIGINT);
    return process_.WaitForExit(kTimeout);
  }

 private:
  const testing::TempDir directory_;
  const std::string path_ = directory_.path() + "/output";
  testing::Process process_;
};

// Leases have random ids.
std::string MaskLeaseIds(const std::string& text) {
  static const std::regex lease("/[0-9a-f]+");
  return std::regex_replace(text, lease, "/LEASE");
}

TEST(LockTest, SynodctlMatchesEtcdctl) {
  const std::string etcdctl = testing::FindProgram("etcdctl");
  const Cluster cluster({});
  const std::vector<std::vector<std::string>> commands = {
      {"lock", "l", "--", "sh", "-c", "echo $ETCD_LOCK_KEY"},
      {"lock", "l", "echo", "held"},
      {"lock"},
      {"elect"},
      {"elect", "e"},
      {"elect", "-l", "e", "value"},
  };
  for (const std::vector<std::string>& command : commands) {
    SCOPED_TRACE(absl::StrJoin(command, " "));
    const auto run = [&](const std::string& program) {
      return testing::RunToCompletion(CommandOf(program, cluster.balancer_address(), command),
                                      kTimeout);
    };
    const testing::ProcessResult theirs = run(etcdctl);
    const testing::ProcessResult ours = run(Program("synodctl"));
    EXPECT_EQ(ours.exit_code, theirs.exit_code);
    EXPECT_EQ(MaskLeaseIds(ours.output), MaskLeaseIds(theirs.output));
    EXPECT_EQ(ours.error, theirs.error);
  }
  // Debian's etcdctl returns 1; newer ones return the program's own.
  const testing::ProcessResult failed =
      testing::RunToCompletion(CommandOf(Program("synodctl"), cluster.balancer_address(),
                                         {"lock", "l", "--", "sh", "-c", "exit 3"}),
                               kTimeout);
  EXPECT_EQ(failed.exit_code, 3);
  EXPECT_EQ(failed.error, "Error: exit status 3\n");
}

TEST(LockTest, EtcdctlAndSynodctlExcludeEachOtherAcrossFailover) {
  const std::string etcdctl = testing::FindProgram("etcdctl");
  const std::string synodctl = Program("synodctl");
  Cluster cluster({});
  const std::string endpoint = cluster.balancer_address();
  Client client(endpoint);
  const auto await_candidates = [&](const std::string& name, int count) {
    return testing::Await(kTimeout, [&] {
      etcdserverpb::RangeResponse keys;
      return client.List(name + "/", Read::kLinearizable, kTimeout, &keys).ok() &&
             keys.kvs_size() == count;
    });
  };
  for (const auto& [first, second] : {std::pair(etcdctl, synodctl), std::pair(synodctl, etcdctl)}) {
    for (const std::vector<std::string>& command :
         {std::vector<std::string>{"lock", "l"}, std::vector<std::string>{"elect", "e", "value"}}) {
      SCOPED_TRACE(absl::StrCat(first, " ", absl::StrJoin(command, " ")));
      Candidate holder(first, endpoint, command);
      ASSERT_TRUE(holder.AwaitHolding());
      Candidate waiter(second, endpoint, command);
      ASSERT_TRUE(await_candidates(command[1], 2));
      const int leader = cluster.Leader();
      cluster.KillNode(leader);
      ASSERT_TRUE(cluster.AwaitServing(kTimeout));
      ASSERT_TRUE(await_candidates(command[1], 2));
      EXPECT_EQ(waiter.output(), "");
      EXPECT_EQ(holder.Interrupt(), 0) << holder.output();
      EXPECT_TRUE(waiter.AwaitHolding());
      EXPECT_EQ(MaskLeaseIds(waiter.output()), MaskLeaseIds(holder.output()));
      EXPECT_EQ(waiter.Interrupt(), 0) << waiter.output();
      ASSERT_TRUE(await_candidates(command[1], 0));
      cluster.StartNode(leader);
      ASSERT_TRUE(cluster.AwaitAllReady(kTimeout));
    }
  }
}

// Those who follow an election hear of each leader.
TEST(LockTest, ObserversSeeEachLeader) {
  const Cluster cluster({});
  const Candidate theirs(testing::FindProgram("etcdctl"), cluster.balancer_address(),
                         {"elect", "-l", "e"});
  const Candidate ours(Program("synodctl"), cluster.balancer_address(), {"elect", "-l", "e"});
  std::string expected;
  for (const char* value : {"one", "two"}) {
    Candidate leader(Program("synodctl"), cluster.balancer_address(), {"elect", "e", value});
    ASSERT_TRUE(leader.AwaitHolding());
    expected += leader.output();
    for (const Candidate* observer : {&theirs, &ours}) {
      EXPECT_TRUE(testing::Await(kTimeout, [&] { return observer->output() == expected; }))
          << observer->output();
    }
    EXPECT_EQ(leader.Interrupt(), 0);
  }
}

}  // namespace
}  // namespace synod::e2e
