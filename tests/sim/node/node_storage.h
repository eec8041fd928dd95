// What a simulated node keeps when its process dies: its disk, with the acceptor log, the state
// directories and snapshots, and the durable state of its engine. Opened and recovered as
// node::DataDir does it.
#ifndef SYNOD_TESTS_SIM_NODE_NODE_STORAGE_H_
#define SYNOD_TESTS_SIM_NODE_NODE_STORAGE_H_

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "common/base/random.h"
#include "services/group/apply/applied_state.h"
#include "services/paxos/configuration.h"
#include "services/paxos/record.h"
#include "services/storage/log/acceptor_log.h"
#include "services/storage/snapshot/state_directories.h"
#include "tests/sim/node/observed_log.h"
#include "tests/sim/node/observed_machine.h"
#include "tests/sim/world/disk.h"
#include "tests/support/memory_disk.h"

namespace synod::sim {

inline constexpr ClusterId kCluster{1};
inline constexpr GroupId kGroup{1};
inline constexpr char kLogDir[] = "log";

inline constexpr char kDataDir[] = "data";  // the state's directories, snapshots

// What one life of a node works with. Destroyed in reverse order of dependence.
struct OpenStorage {
  std::unique_ptr<group::AppliedState> state;
  std::unique_ptr<ObservedLog> log;
  std::unique_ptr<storage::StateDirectories> directories;
  paxos::RecoveredState recovered;
};

class NodeStorage {
 public:
  struct Options {
    NodeId node;
    std::vector<NodeId> voters;  // of the first configuration; empty for a node that joins later
    uint64_t segment_bytes = 64 << 10;
    kv::DedupLimits dedup{};
  };

  // `coverage` outlives it. `hooks` and `truncate_to`: of every state machine and log that is
  // opened.
  NodeStorage(Options options, Random random, Coverage& coverage, ObservedMachine::Hooks hooks,
              std::function<Slot(Slot)> truncate_to);

  // The nodes that a joining node asks first.
  void SetContacts(std::vector<NodeId> contacts) { contacts_ = std::move(contacts); }

  // Recovers from whatever the last life left, and finishes an installation that it began.
  absl::StatusOr<OpenStorage> Open();

  // The state that a complete download holds. DataLoss when it has been damaged since.
  absl::StatusOr<std::shared_ptr<group::State>> OpenIncoming(const OpenStorage& opened) const;
  absl::Status SwapDirectories(OpenStorage& opened) const;

  // Precondition of both: no process uses it.
  void Wipe();
  void LoseState();  // and every snapshot

  // Whether Open has found the state damaged, and begun a new one, since this was last asked.
  bool TakeStateLost() { return std::exchange(state_lost_, false); }

  Disk& disk() { return disk_; }
  // For injected bugs.
  storage::MemoryDisk& engine_disk() { return *engine_disk_; }

 private:
  absl::Status OpenLog(OpenStorage& opened);
  absl::Status OpenDirectories(OpenStorage& opened);
  absl::StatusOr<std::shared_ptr<group::State>> OpenStateIn(const std::string& dir) const;
  absl::StatusOr<std::shared_ptr<group::State>> OpenOrReplaceState(OpenStorage& opened);
  absl::Status LoadState(OpenStorage& opened);
  absl::Status FinishInstalling(OpenStorage& opened);
  // As of the slot that the machine has applied.
  absl::StatusOr<paxos::ConfigurationHistory> Configurations(const OpenStorage& opened) const;

  const Options options_;
  std::vector<NodeId> contacts_;
  Random incarnations_;
  Coverage& coverage_;
  const ObservedMachine::Hooks hooks_;
  const std::function<Slot(Slot)> truncate_to_;
  Disk disk_;
  std::shared_ptr<storage::MemoryDisk> engine_disk_;
  bool state_lost_ = false;
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_NODE_STORAGE_H_
