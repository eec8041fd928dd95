// Tests `etcdctl watch`, both directly against a node and through the balancer. The output must
// match that of etcd, and no events may be lost when nodes fail.
#include <csignal>
#include <fstream>
#include <iterator>
#include <memory>
#include <regex>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/synchronization/blocking_counter.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/client.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/etcd.h"
#include "tests/support/await.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

// A watch process that runs until the object is destroyed.
class WatchProcess {
 public:
  WatchProcess(const std::string& program, const std::string& endpoint,
               const std::vector<std::string>& arguments) {
    testing::Command command{.argv = {program, "--endpoints=" + endpoint, "watch"},
                             .environment = {{"ETCDCTL_API", "3"}}};
    command.argv.insert(command.argv.end(), arguments.begin(), arguments.end());
    process_ = std::make_unique<testing::Process>(command, path_);
  }

  std::string output() const {
    std::ifstream file(path_);
    return {std::istreambuf_iterator<char>(file), {}};
  }
  // Waits until the output ends with `suffix` or the timeout expires, and returns the whole output.
  std::string AwaitOutputEndingWith(const std::string& suffix) const {
    testing::Await(kTimeout, [&] { return absl::EndsWith(output(), suffix); });
    return output();
  }

 private:
  testing::TempDir directory_;
  const std::string path_ = directory_.path() + "/output";
  std::unique_ptr<testing::Process> process_;
};

// Removes the values of the response header fields that differ between clusters.
std::string MaskIdsAndTerm(const std::string& text) {
  static const std::regex identity_pattern(R"re("(cluster_id|member_id|raft_term)":\d+)re");
  return std::regex_replace(text, identity_pattern, "$1");
}

void WriteTestData(const std::string& endpoint) {
  Client client(endpoint);
  const auto put = [&](const std::string& key, const std::string& value) {
    ASSERT_TRUE(client.Put(key, value, kTimeout).ok());
  };
  put("dir/a", "1");
  put("dir/b", "2");
  put("other", "3");
  put("dir/a", "4");
  etcdserverpb::TxnRequest txn;
  for (const char* key : {"dir/d", "dir/c"}) {
    auto& put_request = *txn.add_success()->mutable_request_put();
    put_request.set_key(key);
    put_request.set_value("5");
  }
  etcdserverpb::TxnResponse response;
  ASSERT_TRUE(client.Txn(txn, kTimeout, &response).ok());
  txn.clear_success();
  auto& delete_range = *txn.add_success()->mutable_request_delete_range();
  delete_range.set_key("dir/");
  delete_range.set_range_end("dir/c");
  ASSERT_TRUE(client.Txn(txn, kTimeout, &response).ok());
  put("dir/a", "6");
  put("dir/z", "the end");
}

TEST(WatchTest, OutputMatchesEtcd) {
  for (const char* program : {"etcd", "etcdctl"}) {
    ASSERT_NE(testing::FindProgram(program), "")
        << program << " not found; install it with 'deploy/packages.sh test'";
  }
  const std::string etcdctl = testing::FindProgram("etcdctl");
  const Etcd etcd;
  const Cluster cluster({});
  ASSERT_TRUE(etcd.AwaitServing());
  ASSERT_NO_FATAL_FAILURE(WriteTestData(etcd.address()));
  ASSERT_NO_FATAL_FAILURE(WriteTestData(cluster.balancer_address()));
  ASSERT_TRUE(cluster.AwaitEqualRevisions(kTimeout));
  const std::vector<std::vector<std::string>> watches = {
      {"dir/", "--prefix", "--rev=2"},
      {"dir/", "--prefix", "--rev=2", "--prev-kv"},
      {"dir/", "--prefix", "--rev=1", "--prev-kv", "-w", "json"},
      {"dir/a", "dir/zz", "--rev=6"},
      {"dir/z", "--rev=2"},
  };
  for (const std::vector<std::string>& arguments : watches) {
    SCOPED_TRACE(absl::StrJoin(arguments, " "));
    const bool is_json = arguments.back() == "json";
    const std::string suffix = is_json ? "\"Created\":false}\n" : "the end\n";
    const WatchProcess etcd_watch(etcdctl, etcd.address(), arguments);
    const std::string expected = MaskIdsAndTerm(etcd_watch.AwaitOutputEndingWith(suffix));
    for (const std::string& endpoint : {cluster.balancer_address(), cluster.node_address(2)}) {
      const WatchProcess synod_watch(etcdctl, endpoint, arguments);
      EXPECT_EQ(MaskIdsAndTerm(synod_watch.AwaitOutputEndingWith(suffix)), expected);
      const WatchProcess synodctl_watch(Program("synodctl"), endpoint, arguments);
      EXPECT_EQ(MaskIdsAndTerm(synodctl_watch.AwaitOutputEndingWith(suffix)), expected);
    }
  }
}

TEST(WatchTest, SendsProgressNotifications) {
  const Cluster cluster({.node_flags = {"--watch-progress-notify-interval=200ms"}});
  const WatchProcess watch(Program("synodctl"), cluster.balancer_address(),
                           {"quiet", "--progress-notify"});
  ASSERT_TRUE(Client(cluster.balancer_address()).Put("other", "1", kTimeout).ok());
  EXPECT_EQ(watch.AwaitOutputEndingWith("progress notify: 2\n").find("progress notify: 0"),
            std::string::npos);
  EXPECT_TRUE(absl::EndsWith(watch.output(), "progress notify: 2\n")) << watch.output();
}

// Returns all puts to `key`, formatted like the output of `etcdctl watch`.
std::string ExpectedWatchOutput(const std::string& key, const std::string& endpoint) {
  Client client(endpoint);
  etcdserverpb::RangeResponse current_response;
  EXPECT_TRUE(client.Get(key, Read::kLinearizable, kTimeout, &current_response).ok());
  std::string puts;
  for (int64_t revision = 2; revision <= current_response.header().revision(); ++revision) {
    etcdserverpb::TxnRequest txn;
    auto& range = *txn.add_success()->mutable_request_range();
    range.set_key(key);
    range.set_revision(revision);
    etcdserverpb::TxnResponse response;
    EXPECT_TRUE(client.Txn(txn, kTimeout, &response).ok());
    const auto& range_response = response.responses(0).response_range();
    if (range_response.kvs_size() == 1 && range_response.kvs(0).mod_revision() == revision) {
      absl::StrAppend(&puts, "PUT\n", key, "\n", range_response.kvs(0).value(), "\n");
    }
  }
  return puts;
}

// Takes down each node in turn: node 2 is paused, and the others are killed. Each time, the watch
// must continue on another node without missing or repeating events.
// Tier: default
TEST(WatchTest, MissesNoEventsAcrossNodeFailures) {
  Cluster cluster({});
  const std::string endpoint = cluster.balancer_address();
  const WatchProcess watch(testing::FindProgram("etcdctl"), endpoint, {"k", "--rev=2"});
  Client client(endpoint);
  int next_value = 0;
  const auto write = [&] {
    for (int i = 0; i < 10; ++i) {
      const std::string value = absl::StrCat(next_value++);
      ASSERT_TRUE(
          testing::Await(kTimeout, [&] { return client.Put("k", value, absl::Seconds(5)).ok(); }));
    }
  };
  for (int node = 1; node <= cluster.size(); ++node) {
    ASSERT_NO_FATAL_FAILURE(write());
    const bool should_pause = node == 2;
    should_pause ? cluster.process(node).Signal(SIGSTOP) : cluster.KillNode(node);
    ASSERT_NO_FATAL_FAILURE(write());
    const std::string expected = ExpectedWatchOutput("k", endpoint);
    EXPECT_EQ(watch.AwaitOutputEndingWith(expected), expected) << "node " << node << " is down";
    should_pause ? cluster.process(node).Signal(SIGCONT) : cluster.StartNode(node);
    ASSERT_TRUE(cluster.AwaitAllReady(kTimeout));
  }
}

TEST(WatchCompactionTest, WatchersThatKeepUpReceiveLargeDeleteThatIsCompactedAtOnce) {
  constexpr int kKeys = 20'000;
  constexpr int kWatchers = 10;
  const Cluster cluster({.node_flags = {"--max-txn-ops=2000"}});
  Client client(cluster.endpoint());
  etcdserverpb::TxnResponse written;
  for (int key = 0; key < kKeys;) {
    etcdserverpb::TxnRequest txn;
    for (; txn.success_size() < 2000; ++key)
      txn.add_success()->mutable_request_put()->set_key(absl::StrCat("dir/", key));
    ASSERT_TRUE(client.Txn(txn, kTimeout, &written).ok());
  }

  absl::BlockingCounter created(kWatchers);
  std::vector<std::jthread> watchers;
  for (int i = 0; i < kWatchers; ++i) {
    watchers.emplace_back([&, endpoint = cluster.endpoint(i % 4)] {
      bool is_created = false;
      int event_count = 0;
      const auto on_response = [&](const etcdserverpb::WatchResponse& response) {
        if (!std::exchange(is_created, true)) created.DecrementCount();
        event_count += response.events_size();
        return !response.canceled() && event_count < kKeys + 1;
      };
      Client(endpoint).Watch("dir/", written.header().revision() + 1, kTimeout, on_response);
      if (!is_created) created.DecrementCount();
      EXPECT_EQ(event_count, kKeys + 1) << endpoint.address;
    });
  }
  created.Wait();

  etcdserverpb::DeleteRangeRequest request;
  request.set_key("dir/");
  request.set_range_end("dir0");
  etcdserverpb::DeleteRangeResponse deleted;
  ASSERT_TRUE(
      client.Call(&etcdserverpb::KV::Stub::DeleteRange, request, {kTimeout}, &deleted).ok());
  EXPECT_TRUE(client.Compact(deleted.header().revision(), kTimeout).ok());
  EXPECT_TRUE(client.Put("dir/last", "", kTimeout).ok());
  EXPECT_TRUE(client.Compact(deleted.header().revision() + 1, kTimeout).ok());
}

}  // namespace
}  // namespace synod::e2e
