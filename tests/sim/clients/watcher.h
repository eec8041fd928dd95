// A client that watches all keys: it goes from node to node, is slow to read at times, and must
// hear what the chosen log says.
//
//   W7. Each change once, in the order of their revisions, all of one revision together, from where
//   it
//       began, but for what it was told to be compacted. A notice of progress comes behind
//       everything up to its revision.
#ifndef SYNOD_TESTS_SIM_CLIENTS_WATCHER_H_
#define SYNOD_TESTS_SIM_CLIENTS_WATCHER_H_

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "services/kv/types.h"
#include "services/paxos/value.h"
#include "services/watch/watcher.h"
#include "tests/sim/node/node.h"
#include "tests/sim/world/world.h"

namespace synod::sim {

class Watcher final {
 public:
  // Both outlive it.
  Watcher(World& world, const std::vector<std::unique_ptr<Node>>& nodes, Random random);
  ~Watcher();

  void Start();

  // What is wrong, or "".
  std::string Check(const std::vector<paxos::Value>& chosen_log,
                    const kv::DedupLimits& dedup) const;

 private:
  class Connection;

  void Step();
  void Connect();
  void Disconnect();

  void OnEvents(kv::Revision revision, std::vector<std::string> changes);
  void OnProgress(kv::Revision revision);
  void OnCompacted(kv::Revision compact_revision);

  World& world_;
  const std::vector<std::unique_ptr<Node>>& nodes_;
  Random random_;
  size_t node_ = 0;
  uint64_t node_boot_id_ = 0;  // the node's, when it was asked
  std::unique_ptr<Connection> connection_;

  kv::Revision first_ = 0;                                     // of interest; 0 until it is known
  kv::Revision next_ = 0;                                      // it has heard everything below
  std::map<kv::Revision, std::vector<std::string>> received_;  // sorted
  std::map<kv::Revision, kv::Revision> compacted_;  // from one up to another, which is left
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CLIENTS_WATCHER_H_
