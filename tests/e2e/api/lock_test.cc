// Tests the `lock` and `elect` commands. etcdctl implements them on the client side with etcd's
// concurrency package, whereas synodctl calls the Lock and Election services. When one tool holds a
// lock or has won an election, the other tool must wait, even if the cluster's leader fails.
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

testing::Command MakeCommand(const std::string& program, const std::string& endpoint,
                             const std::vector<std::string>& arguments) {
  testing::Command command{.argv = {program, "--endpoints=" + endpoint},
                           .environment = {{"ETCDCTL_API", "3"}}};
  command.argv.insert(command.argv.end(), arguments.begin(), arguments.end());
  return command;
}

// A `lock` or `elect` process that runs until it is interrupted.
class Candidate {
 public:
  Candidate(const std::string& program, const std::string& endpoint,
            const std::vector<std::string>& arguments)
      : process_(MakeCommand(program, endpoint, arguments), path_) {}

  // Returns the output so far. The process prints nothing until it has acquired the lock or won the
  // election.
  std::string output() const {
    std::ifstream file(path_);
    return {std::istreambuf_iterator<char>(file), {}};
  }
  bool AwaitAcquired() const {
    return testing::Await(kTimeout, [this] { return !output().empty(); });
  }
  // Sends SIGINT and returns the exit code.
  std::optional<int> Interrupt() {
    process_.Signal(SIGINT);
    return AwaitExit();
  }
  std::optional<int> AwaitExit() { return process_.WaitForExit(kTimeout); }

 private:
  const testing::TempDir directory_;
  const std::string path_ = directory_.path() + "/output";
  testing::Process process_;
};

// Replaces the random lease IDs in `text` with a placeholder.
std::string MaskLeaseIds(const std::string& text) {
  static const std::regex lease_id_pattern("/[0-9a-f]+");
  return std::regex_replace(text, lease_id_pattern, "/LEASE");
}

// Tier: default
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
      return testing::RunToCompletion(MakeCommand(program, cluster.balancer_address(), command),
                                      kTimeout);
    };
    const testing::ProcessResult etcdctl_result = run(etcdctl);
    const testing::ProcessResult synodctl_result = run(Program("synodctl"));
    EXPECT_EQ(synodctl_result.exit_code, etcdctl_result.exit_code);
    EXPECT_EQ(MaskLeaseIds(synodctl_result.output), MaskLeaseIds(etcdctl_result.output));
    EXPECT_EQ(synodctl_result.error, etcdctl_result.error);
  }
  // `lock` runs a command while it holds the lock. If that command fails, synodctl exits with the
  // command's exit code, as recent versions of etcdctl do. Debian's older etcdctl always exits with
  // 1, so the test does not compare the two tools here.
  const testing::ProcessResult failed_result =
      testing::RunToCompletion(MakeCommand(Program("synodctl"), cluster.balancer_address(),
                                           {"lock", "l", "--", "sh", "-c", "exit 3"}),
                               kTimeout);
  EXPECT_EQ(failed_result.exit_code, 3);
  EXPECT_EQ(failed_result.error, "Error: exit status 3\n");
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
  for (const auto& [holder_program, waiter_program] :
       {std::pair(etcdctl, synodctl), std::pair(synodctl, etcdctl)}) {
    for (const std::vector<std::string>& command :
         {std::vector<std::string>{"lock", "l"}, std::vector<std::string>{"elect", "e", "value"}}) {
      SCOPED_TRACE(absl::StrCat(holder_program, " ", absl::StrJoin(command, " ")));
      Candidate holder(holder_program, endpoint, command);
      ASSERT_TRUE(holder.AwaitAcquired());
      Candidate waiter(waiter_program, endpoint, command);
      ASSERT_TRUE(await_candidates(command[1], 2));
      const int leader = cluster.Leader();
      cluster.KillNode(leader);
      ASSERT_TRUE(cluster.AwaitServing(kTimeout));
      ASSERT_TRUE(await_candidates(command[1], 2));
      EXPECT_EQ(waiter.output(), "");
      EXPECT_EQ(holder.Interrupt(), 0) << holder.output();
      EXPECT_TRUE(waiter.AwaitAcquired());
      EXPECT_EQ(MaskLeaseIds(waiter.output()), MaskLeaseIds(holder.output()));
      EXPECT_EQ(waiter.Interrupt(), 0) << waiter.output();
      ASSERT_TRUE(await_candidates(command[1], 0));
      cluster.StartNode(leader);
      ASSERT_TRUE(cluster.AwaitAllReady(kTimeout));
    }
  }
}

TEST(LockTest, ProgramDoesNotOutliveLock) {
  Cluster cluster({.nodes = 1});
  const auto lock_and_run = [&](const std::string& traps) {
    return std::make_unique<Candidate>(
        Program("synodctl"), cluster.node_address(1),
        std::vector<std::string>{"lock", "--ttl=3", "l", "--", "sh", "-c",
                                 traps + "; exec 2>&-; echo held; while :; do sleep 0.1; done"});
  };
  const auto interrupted = lock_and_run("trap 'exit 7' INT");
  ASSERT_TRUE(interrupted->AwaitAcquired());
  EXPECT_EQ(interrupted->Interrupt(), 7);

  const auto cut_off = lock_and_run("trap 'echo terminated' TERM");
  ASSERT_TRUE(cut_off->AwaitAcquired());
  cluster.process(1).Signal(SIGSTOP);
  EXPECT_EQ(cut_off->AwaitExit(), 1);
  EXPECT_EQ(cut_off->output(), "held\nterminated\nError: signal: Killed\nError: session expired\n");
  cluster.process(1).Signal(SIGCONT);
}

TEST(LockTest, ObserversSeeEachLeader) {
  const Cluster cluster({});
  const Candidate etcdctl_observer(testing::FindProgram("etcdctl"), cluster.balancer_address(),
                                   {"elect", "-l", "e"});
  const Candidate synodctl_observer(Program("synodctl"), cluster.balancer_address(),
                                    {"elect", "-l", "e"});
  std::string expected;
  for (const char* value : {"one", "two"}) {
    Candidate leader(Program("synodctl"), cluster.balancer_address(), {"elect", "e", value});
    ASSERT_TRUE(leader.AwaitAcquired());
    expected += leader.output();
    for (const Candidate* observer : {&etcdctl_observer, &synodctl_observer}) {
      EXPECT_TRUE(testing::Await(kTimeout, [&] { return observer->output() == expected; }))
          << observer->output();
    }
    EXPECT_EQ(leader.Interrupt(), 0);
  }
}

}  // namespace
}  // namespace synod::e2e
