// A fixture for in-process clusters that use the real Paxos core, log, engine, transport and clock.
// Nodes listen on free loopback ports.
#ifndef SYNOD_TESTS_UNIT_NODE_TEST_CLUSTER_H_
#define SYNOD_TESTS_UNIT_NODE_TEST_CLUSTER_H_

#include <gtest/gtest.h>

#include <algorithm>
#include <cstdlib>
#include <filesystem>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "common/base/await_result.h"
#include "common/base/monotonic_time.h"
#include "services/node/node.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::node {

inline constexpr absl::Duration kLongTimeout = absl::Seconds(20);

// Returns a port that stays reserved for the lifetime of this process.
inline int FreePort() {
  return testing::FreePorts(1)[0];
}

// Nodes are numbered from 0. If a node exits, the test fails unless it calls TakeExitStatus() for
// that node.
class ClusterTest : public ::testing::Test {
 protected:
  ClusterTest() : log_(QuietLogOptions(), &clock_) {
    std::string pattern = ::testing::TempDir() + "synod_cluster_XXXXXX";
    dir_ = mkdtemp(pattern.data());
  }

  ~ClusterTest() override {
    nodes_.clear();
    std::filesystem::remove_all(dir_);
    absl::MutexLock lock(&exit_mutex_);
    for (const auto& [i, status] : exit_statuses_)
      ADD_FAILURE() << "node " << i << " exited unexpectedly: " << status;
  }

  void DefineCluster(size_t size) {
    std::string cluster;
    for (size_t i = 0; i < size; ++i) {
      absl::StrAppend(&cluster, i == 0 ? "" : ",", "n", i, "=http://127.0.0.1:", FreePort());
    }
    const auto members = *ParseCluster(cluster);
    for (size_t i = 0; i < size; ++i) options_.push_back(OptionsOf(members, i));
    nodes_.resize(size);
  }

  // Defines a node that will join the existing cluster. Returns the node's index.
  size_t DefineJoiningNode() {
    std::vector<ClusterMember> members = options_.back().initial_cluster;
    members.push_back(
        (*ParseCluster(absl::StrCat("n", members.size(), "=http://127.0.0.1:", FreePort())))[0]);
    options_.push_back(OptionsOf(members, members.size() - 1));
    options_.back().join_existing = true;
    nodes_.emplace_back();
    return members.size() - 1;
  }

  NodeOptions OptionsOf(const std::vector<ClusterMember>& members, size_t i) const {
    NodeOptions options;
    options.name = members[i].name;
    options.data_dir = absl::StrCat(dir_, "/", options.name);
    options.listen.peer = {{.address = members[i].peer_urls[0].address}};
    options.initial_cluster = members;
    options.heartbeat_interval = absl::Milliseconds(40);
    options.election_timeout = absl::Milliseconds(400);
    return options;
  }

  // Precondition: node `i` is running.
  cluster::Backend& backend(size_t i) const { return nodes_[i]->backend(); }

  std::string PeerUrl(size_t i) const { return options_[i].listen.peer[0].ToString(); }

  cluster::MemberOutcome ChangeMembership(size_t i, cluster::MemberChange change,
                                          absl::Duration timeout = kLongTimeout) {
    return AwaitResult<cluster::MemberOutcome>([&](auto done) {
      backend(i).ChangeMembers(std::move(change), backend(i).Now() + timeout, done);
    });
  }

  // Retries the change while the leader considers the cluster unhealthy, for example just after an
  // election.
  cluster::MemberOutcome ChangeMembershipWhenHealthy(size_t i,
                                                     const cluster::MemberChange& change) {
    cluster::MemberOutcome outcome;
    testing::Await(kLongTimeout, [&] {
      outcome = ChangeMembership(i, change);
      return outcome.rejection != cluster::MemberRejection::kUnhealthy;
    });
    return outcome;
  }

  // Adds and starts a new member, then waits until it is a voter.
  void AddVoter() {
    const size_t via_node = FirstRunningNode();
    const size_t joining_node = DefineJoiningNode();
    const cluster::MemberOutcome outcome =
        ChangeMembershipWhenHealthy(via_node, cluster::AddMember{{PeerUrl(joining_node)}, false});
    ASSERT_EQ(outcome.failure, group::Failure::kNone);
    ASSERT_EQ(outcome.rejection, cluster::MemberRejection::kNone);
    ASSERT_NO_FATAL_FAILURE(Start(joining_node));
    ASSERT_TRUE(AwaitStatus(via_node, [&](const cluster::NodeStatus& status) {
      return IsVoter(status, outcome.added_id);
    }));
    AwaitServing(joining_node);
  }

  static bool IsVoter(const cluster::NodeStatus& status, NodeId id) {
    return std::any_of(
        status.members.begin(), status.members.end(),
        [&](const cluster::Member& member) { return member.id == id && !member.non_voting; });
  }

  // Waits until the status of node `i` satisfies `condition`, rechecking after every status
  // change.
  template <class Condition>
  bool AwaitStatus(size_t i, Condition condition) {
    struct ChangeCounter {
      absl::Mutex mutex;
      uint64_t count = 0;
    };
    const auto changes = std::make_shared<ChangeCounter>();
    backend(i).SetStatusChangeCallback([changes] {
      absl::MutexLock lock(&changes->mutex);
      ++changes->count;
    });
    const MonotonicTime deadline = clock_.Monotonic() + kLongTimeout;
    uint64_t seen_count = 0;
    while (!condition(backend(i).Status())) {
      const auto changed = [&] { return changes->count != seen_count; };
      absl::MutexLock lock(&changes->mutex);
      if (!changes->mutex.AwaitWithTimeout(absl::Condition(&changed),
                                           deadline - clock_.Monotonic())) {
        return false;
      }
      seen_count = changes->count;
    }
    return true;
  }

  ClusterUuid AwaitClusterUuid(size_t i) {
    EXPECT_TRUE(AwaitStatus(i, [](const cluster::NodeStatus& status) {
      return static_cast<bool>(status.cluster_uuid);
    }));
    return backend(i).Status().cluster_uuid;
  }

  void RecordExit(size_t i, const absl::Status& status) {
    absl::MutexLock lock(&exit_mutex_);
    exit_statuses_[i] = status;
  }
  bool AwaitExit(size_t i) {
    const auto has_exited = [&]() ABSL_SHARED_LOCKS_REQUIRED(exit_mutex_) {
      return exit_statuses_.contains(i);
    };
    absl::MutexLock lock(&exit_mutex_);
    return exit_mutex_.AwaitWithTimeout(absl::Condition(&has_exited), kLongTimeout);
  }
  // Returns the exit status of node `i` and marks the exit as expected.
  absl::Status TakeExitStatus(size_t i) {
    absl::MutexLock lock(&exit_mutex_);
    const absl::Status status = exit_statuses_[i];
    exit_statuses_.erase(i);
    return status;
  }

  void Start(size_t i) {
    auto node = Node::Start(
        options_[i], &log_, &clock_,
        {[this, i](absl::string_view, const absl::Status& status) { RecordExit(i, status); },
         [this, i] { RecordExit(i, absl::OkStatus()); }});
    ASSERT_TRUE(node.ok()) << node.status();
    nodes_[i] = *std::move(node);
  }

  // Starts all nodes and waits until each one serves linearizable reads and knows the cluster UUID.
  void StartAll() {
    for (size_t i = 0; i < nodes_.size(); ++i) ASSERT_NO_FATAL_FAILURE(Start(i));
    for (size_t i = 0; i < nodes_.size(); ++i) AwaitServing(i);
    for (size_t i = 0; i < nodes_.size(); ++i) {
      EXPECT_TRUE(testing::Await(
          kLongTimeout, [&] { return static_cast<bool>(backend(i).Status().cluster_uuid); }));
    }
  }

  // Retries until a linearizable read succeeds. On a busy machine, the first read may time out
  // before the last node has started.
  void AwaitServing(size_t i) {
    const MonotonicTime deadline = clock_.Monotonic() + kLongTimeout;
    group::Failure failure = group::Failure::kNoLeader;
    while (failure != group::Failure::kNone && clock_.Monotonic() < deadline) {
      failure = AwaitReadable(i);
    }
    EXPECT_EQ(failure, group::Failure::kNone);
  }

  group::ProposeOutcome Propose(size_t i, const kv::Request& request,
                                absl::Duration timeout = kLongTimeout) {
    return AwaitResult<group::ProposeOutcome>(
        [&](auto done) { backend(i).Propose({request}, backend(i).Now() + timeout, done); });
  }
  group::ProposeOutcome Put(size_t i, const std::string& key, const std::string& value,
                            absl::Duration timeout = kLongTimeout) {
    return Propose(i, kv::PutRequest{.key = key, .value = value}, timeout);
  }

  // Retries the put until it succeeds. On a busy machine, any attempt may fail because of an
  // election.
  kv::Revision MustPut(size_t i, const std::string& key, const std::string& value) {
    const MonotonicTime deadline = clock_.Monotonic() + kLongTimeout;
    group::ProposeOutcome outcome;
    do {
      outcome = Put(i, key, value);
    } while (outcome.failure != group::Failure::kNone && clock_.Monotonic() < deadline);
    EXPECT_EQ(outcome.failure, group::Failure::kNone);
    return outcome.result.revision;
  }

  group::Failure AwaitReadable(size_t i, absl::Duration timeout = kLongTimeout) {
    return AwaitResult<group::Failure>(
        [&](auto done) { backend(i).AwaitReadable(backend(i).Now() + timeout, done); });
  }

  // Returns the local value of `key` on node `i`, or "<absent>".
  std::string LocalGet(size_t i, const std::string& key) {
    kv::RangeRequest range;
    range.key = key;
    const auto result = backend(i).View()->Range(range);
    EXPECT_EQ(result.error_or(kv::Error::kNone), kv::Error::kNone);
    return result.value().kvs.empty() ? "<absent>" : result.value().kvs[0].value;
  }

  std::string Get(size_t i, const std::string& key) {
    AwaitServing(i);
    return LocalGet(i, key);
  }

  // Waits until a node reports that it is the leader, and returns that node's index. On timeout,
  // fails the test and returns the first running node.
  size_t AwaitLeader() {
    const MonotonicTime deadline = clock_.Monotonic() + kLongTimeout;
    do {
      MustPut(FirstRunningNode(), "leader-probe", "x");
      for (size_t i = 0; i < nodes_.size(); ++i) {
        if (nodes_[i] != nullptr && backend(i).Status().is_leader) return i;
      }
    } while (clock_.Monotonic() < deadline);
    ADD_FAILURE() << "no node became the leader within " << kLongTimeout;
    return FirstRunningNode();
  }

  size_t FirstRunningNode() {
    for (size_t i = 0; i < nodes_.size(); ++i) {
      if (nodes_[i] != nullptr) return i;
    }
    return 0;
  }

  static LogOptions QuietLogOptions() {
    LogOptions options;
    options.level = LogLevel::kError;
    return options;
  }

  SystemClock clock_;
  Logger log_;
  std::string dir_;
  std::vector<NodeOptions> options_;
  absl::Mutex exit_mutex_;
  std::map<size_t, absl::Status> exit_statuses_ ABSL_GUARDED_BY(exit_mutex_);
  std::vector<std::unique_ptr<Node>> nodes_;
};

}  // namespace synod::node

#endif  // SYNOD_TESTS_UNIT_NODE_TEST_CLUSTER_H_
