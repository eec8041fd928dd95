// Test harness that runs a single replica of a Paxos group. The replica is member 1 and is allowed
// to vote. By default, the voters are members 1, 2, and 3. Nothing happens in the background. The
// test itself must run the replica's workers, advance the clock, and send messages on behalf of the
// other members.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_UNIT_REPLICATION_GROUP_GROUP_HARNESS_H_
#define SYNOD_TESTS_UNIT_REPLICATION_GROUP_GROUP_HARNESS_H_

#include <functional>
#include <map>
#include <memory>
#include <utility>
#include <vector>

#include "common/base/check.h"
#include "tests/scenarios/cluster/node.h"
#include "tests/support/configuration_of.h"
#include "tests/support/null_telemetry.h"

namespace synod::group {

class GroupHarness final {
 public:
  static constexpr NodeId kSelf{1};

  // `state` may be null; otherwise it must outlive the harness. The two thresholds apply to the log
  // writer's backlog. At `reject_threshold_bytes`, the replica starts rejecting commands. At
  // `drop_threshold_bytes`, it starts dropping messages that carry Paxos values (see
  // Driver::Options).
  explicit GroupHarness(
      AppliedState* state = nullptr, size_t reject_threshold_bytes = 32 << 20,
      size_t drop_threshold_bytes = 128 << 20,
      const paxos::Configuration& members = testing::ConfigurationOf({kSelf, NodeId(2), NodeId(3)}))
      : node_({.id = kSelf,
               .initial_configuration = paxos::ConfigurationHistory(members),
               .may_vote = true,
               .window = 128,
               .reject_commands_backlog_bytes = reject_threshold_bytes,
               .drop_messages_backlog_bytes = drop_threshold_bytes,
               .state = state},
              {transcript_, network_, other_nodes_}) {
    SYNOD_CHECK(node_.Start().ok());
  }

  void Run() { node_.workers().Run(); }
  void Hold(WorkerKind worker_kind) { node_.workers().Hold(worker_kind); }  // Pauses the worker.
  void Release(WorkerKind worker_kind) { node_.workers().Release(worker_kind); }
  void AdvanceTime(absl::Duration duration) {
    node_.clock().Advance(duration);
    Run();
  }

  // Queues messages from `from`. The replica processes them as one batch the next time its workers
  // run.
  void Receive(NodeId from, std::vector<paxos::MessageBody> bodies) {
    std::vector<paxos::Message> messages;
    for (paxos::MessageBody& body : bodies) {
      messages.push_back({from, kSelf, std::move(body)});
    }
    node_.group().Receive(std::move(messages));
  }

  // Removes and returns the messages of type `Body` that the replica has sent, oldest first.
  template <class Body>
  std::vector<Body> TakeSent() {
    std::vector<Body> sent_bodies;
    while (auto message = network_.TakeFirst([](const paxos::Message& sent) {
      return std::holds_alternative<Body>(sent.body);
    })) {
      sent_bodies.push_back(std::get<Body>(std::move(message->body)));
    }
    return sent_bodies;
  }

  void SetResultObserver(std::function<void(absl::Span<const kv::Result>)> observer) {
    node_.SetResultsCallback(std::move(observer));
  }

  Group& operator*() { return node_.group(); }
  Group* operator->() { return &node_.group(); }
  uint64_t dropped_message_count() {
    node_.group().UpdateMetrics();
    return static_cast<uint64_t>(
        testing::NullTelemetry::ForThisThread().metrics.messages_dropped.Value());
  }

 private:
  scenarios::Transcript transcript_;
  scenarios::Network network_;
  const std::map<NodeId, std::unique_ptr<scenarios::Node>> other_nodes_;
  scenarios::Node node_;
};

}  // namespace synod::group

#endif  // SYNOD_TESTS_UNIT_REPLICATION_GROUP_GROUP_HARNESS_H_
