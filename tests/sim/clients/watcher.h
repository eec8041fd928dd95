// A simulated client that watches all keys. It switches between nodes, sometimes stops reading, and
// compares the received events with the log of chosen values. It checks this invariant from
// docs/internals/testing.md:
//
//   W7. Every change since the start of the watch is delivered exactly once and in revision order,
//       except for revisions reported as compacted. The changes of one revision are delivered
//       together. A progress notification arrives only after all events up to its revision.
#ifndef SYNOD_TESTS_SIM_CLIENTS_WATCHER_H_
#define SYNOD_TESTS_SIM_CLIENTS_WATCHER_H_

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "services/paxos/value.h"
#include "services/store/kv/model/types.h"
#include "services/store/watch/watcher.h"
#include "tests/sim/clients/proxied_watch.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class Watcher final : private ProxiedWatch::Owner {
 public:
  // `world` and `nodes` must outlive the watcher.
  Watcher(World& world, const std::vector<std::unique_ptr<Node>>& nodes, Random random);
  ~Watcher() override;

  // Makes the watcher keep a single stream, which a balancer moves between the nodes. By default,
  // the watcher reconnects by itself. Must be called before Start().
  void UseResumableStream();

  void Start();

  // Returns a description of the first violation, or an empty string if there is none.
  std::string Check(const std::vector<paxos::Value>& chosen_log,
                    const kv::DedupLimits& dedup_limits) const;

 private:
  class Connection;

  void Step();
  void Connect();
  void Disconnect();

  kv::Revision next_revision() const override { return next_revision_; }
  void OnCreated(kv::Revision current_revision) override;
  void OnEvents(kv::Revision revision, std::vector<std::string> changes) override;
  void OnProgress(kv::Revision revision) override;
  void OnCompacted(kv::Revision compact_revision) override;

  World& world_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  Random random_;
  size_t node_index_ = 0;
  uint64_t node_boot_id_ = 0;  // The node's boot ID when the watch was created.
  std::unique_ptr<Connection> connection_;
  std::unique_ptr<ProxiedWatch> proxied_watch_;  // If set, `connection_` is not used.

  kv::Revision first_revision_ = 0;  // First watched revision, or zero until it is known.
  kv::Revision next_revision_ = 0;   // All earlier revisions have been received.
  std::map<kv::Revision, std::vector<std::string>>
      received_changes_;  // The changes of each revision, sorted.
  std::map<kv::Revision, kv::Revision>
      compacted_ranges_;  // Revisions in [key, value) were skipped because of compaction.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CLIENTS_WATCHER_H_
