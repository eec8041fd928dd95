// A client's Watch stream for all keys, which a balancer moves between the nodes. The bytes of both
// directions pass through the production balancer::ResumableStream. Responses arrive in arbitrary
// pieces, and those in transit are lost when the stream moves or the node dies. The client never
// reconnects. It creates a new watcher only after a compaction has canceled the previous one.
//
// Not thread-safe. Owned by a single run.
#ifndef SYNOD_TESTS_SIM_CLIENTS_PROXIED_WATCH_H_
#define SYNOD_TESTS_SIM_CLIENTS_PROXIED_WATCH_H_

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "balancer/cluster/streams/message_splitter.h"
#include "balancer/cluster/streams/resumable_stream.h"
#include "common/base/random.h"
#include "services/store/kv/model/types.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class ProxiedWatch {
 public:
  // Receives the responses that reach the client.
  class Owner {
   public:
    virtual ~Owner() = default;

    // Returns the revision at which a new watcher must start, or zero for the next revision.
    virtual kv::Revision next_revision() const = 0;
    virtual void OnCreated(kv::Revision current_revision) = 0;
    virtual void OnEvents(kv::Revision revision, std::vector<std::string> changes) = 0;
    virtual void OnProgress(kv::Revision revision) = 0;
    virtual void OnCompacted(kv::Revision compact_revision) = 0;
  };

  // All references must outlive the stream.
  ProxiedWatch(World& world, const std::vector<std::unique_ptr<Node>>& nodes, Owner& owner,
               Random random);

  // Receives pending responses and performs one random action.
  void Step();

 private:
  class NodeStream;

  // The balancer.
  void MoveToRandomNode();
  void ForwardResponses();
  void ForwardRequest(const std::string& frame);

  // The client.
  void CreateWatcher();
  void RequestProgress();
  void OnResponse(absl::string_view message);

  World& world_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  Owner& owner_;
  Random random_;
  balancer::ResumableStream resumable_stream_{etcd::Method::kWatch};
  std::shared_ptr<NodeStream> node_stream_;  // Null if no node is connected.

  balancer::MessageSplitter responses_;
  bool is_creating_ = false;  // The client is waiting for the response to its create request.
  int64_t watch_id_ = -1;     // ID of the client's latest watcher.
  std::map<kv::Revision, std::vector<std::string>> fragments_;  // Events of an unfinished response.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CLIENTS_PROXIED_WATCH_H_
