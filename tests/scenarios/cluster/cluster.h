// The nodes of a scenario and the network between them. Nothing happens automatically: the caller
// advances the clocks and delivers the messages.
//
// Not thread-safe.
#ifndef SYNOD_TESTS_SCENARIOS_CLUSTER_CLUSTER_H_
#define SYNOD_TESTS_SCENARIOS_CLUSTER_CLUSTER_H_

#include <cstddef>
#include <map>
#include <memory>
#include <vector>

#include "common/base/ids.h"
#include "tests/scenarios/cluster/network.h"
#include "tests/scenarios/cluster/node.h"
#include "tests/scenarios/cluster/transcript.h"

namespace synod::scenarios {

class Cluster {
 public:
  struct Options {
    int num_voters = 0;    // the voters are named n1, n2, ...
    bool may_vote = true;  // if true, the voters may vote without first greeting each other
    size_t window = 0;     // the pipelining window α, in slots (see docs/internals/protocol.md)
  };

  // Starts the voters. Precondition: the cluster has no nodes.
  void Bootstrap(const Options& options);
  // Adds a node without starting it. Precondition: the node ID is unused.
  Node& Add(Node::Options options);
  // Starts a new node with an empty log. The only peer that the node knows is `contact`.
  // Precondition: the node ID is unused.
  void Join(NodeId node, NodeId contact);

  bool HasNode(NodeId node) const { return nodes_.contains(node); }
  Node& at(NodeId node) { return *nodes_.at(node); }
  const Node& at(NodeId node) const { return *nodes_.at(node); }
  std::vector<NodeId> nodes() const;  // in ascending order

  // Advances the clock of `node` until the node starts an election. The other nodes' clocks do not
  // advance. Returns false if no election starts.
  bool Campaign(NodeId node);

  // Delivers the matching in-flight messages, but not the responses to them.
  void Deliver(const MessageFilter& filter);
  // Drops the matching in-flight messages.
  void Drop(const MessageFilter& filter);
  // Delivers messages until the only ones left in flight are addressed to paused nodes. Returns
  // false if the nodes never stop sending messages.
  bool Stabilize();

  // Cuts the links between `node` and all other nodes in both directions.
  void Isolate(NodeId node);

  Network& network() { return network_; }
  Transcript& transcript() { return transcript_; }

 private:
  void Deliver(paxos::Message message);
  bool IsDeliverable(const paxos::Message& message) const;
  bool IsReceiverPaused(const paxos::Message& message) const;
  size_t CountMatching(const MessageFilter& filter) const;

  Transcript transcript_;
  Network network_;
  size_t window_ = 0;
  std::map<NodeId, std::unique_ptr<Node>> nodes_;
};

}  // namespace synod::scenarios

#endif  // SYNOD_TESTS_SCENARIOS_CLUSTER_CLUSTER_H_
