// The storage that survives a crash of a simulated node. It has two parts: the simulated disk and
// the durable data of the in-memory storage engine. The disk holds the acceptor log, the state
// directories, and the snapshots. NodeStorage replaces the production datadir::DataDir and uses the
// same recovery code.
#ifndef SYNOD_TESTS_SIM_NODE_NODE_STORAGE_H_
#define SYNOD_TESTS_SIM_NODE_NODE_STORAGE_H_

#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "common/base/random.h"
#include "services/paxos/configuration.h"
#include "services/paxos/record.h"
#include "services/replication/cluster/snapshot/state_store.h"
#include "services/replication/group/pipeline/applied_state.h"
#include "services/storage/log/acceptor_log.h"
#include "services/storage/snapshot/state_directories.h"
#include "tests/sim/node/faulty_engine.h"
#include "tests/sim/node/observed_log.h"
#include "tests/sim/node/observed_machine.h"
#include "tests/sim/world/disk.h"
#include "tests/support/memory_disk.h"

namespace synod::sim {

inline constexpr ClusterId kCluster{1};

// The storage objects that exist only while the simulated process is alive. The order of the fields
// matters, because they are destroyed in reverse order.
struct OpenedStorage {
  std::unique_ptr<group::AppliedState> state;
  std::unique_ptr<ObservedLog> log;
  std::unique_ptr<storage::StateDirectories> directories;
  paxos::RecoveredState recovered;
};

class NodeStorage final : private cluster::StateStore {
 public:
  struct Options {
    NodeId node;
    std::vector<NodeId> voters;  // Initial voters. Empty for a node that joins later.
    uint64_t segment_bytes = 64 << 10;
    kv::DedupLimits dedup{};
    bool has_production_sizes = false;  // See NodeOptions.
    bool expects_damage = false;        // Likewise.
    const Clock* clock = nullptr;
    Bug bug = Bug::kNone;
  };

  // `world` must outlive this object. `hooks` is passed to every ObservedMachine, and
  // `map_truncation_slot` to every ObservedLog (see observed_log.h).
  NodeStorage(Options options, Random random, World& world, ObservedMachine::Hooks hooks,
              std::function<Slot(Slot)> map_truncation_slot);

  // Sets the nodes that a joining node contacts first.
  void SetContacts(std::vector<NodeId> contacts) { contacts_ = std::move(contacts); }

  absl::StatusOr<std::shared_ptr<group::State>> OpenState(const std::string& dir,
                                                          bool is_read_only);

  // Recovers the storage and completes any interrupted snapshot installation.
  absl::StatusOr<OpenedStorage> Recover();

  cluster::StateStorage StateStorageOf(const OpenedStorage& opened) {
    return {kCluster, &disk_, opened.directories.get(), this};
  }

  // Returns the first configuration of the cluster, or nullopt if this node joins later.
  std::optional<paxos::Configuration> InitialConfiguration() const;

  // Wipe() erases the whole disk. WipeState() erases the key-value state but keeps the log. The
  // storage must not be in use.
  void Wipe();
  void WipeState();  // Also erases all snapshots.

  // Returns whether Recover() has replaced a corrupt state since the last call to this method.
  bool ConsumeStateLostFlag() { return std::exchange(state_lost_, false); }

  // Returns the state of the last snapshot that was verified, or null if it has been closed.
  std::shared_ptr<group::State> verified_state() const { return verified_state_.lock(); }

  Disk& disk() { return disk_; }
  const Disk& disk() const { return disk_; }
  // Returns the durable data of the in-memory engine. Used to implement injected bugs.
  storage::MemoryDisk& engine_disk() { return *engine_disk_; }

 private:
  absl::Status OpenLog(OpenedStorage& opened);
  absl::Status OpenDirectories(OpenedStorage& opened);
  absl::Status LoadState(OpenedStorage& opened);
  std::shared_ptr<group::State> OpenQuarantined();

  // cluster::StateStore implementation.
  absl::StatusOr<std::shared_ptr<group::State>> Open(const std::string& dir) override;
  absl::StatusOr<std::shared_ptr<group::State>> OpenVerified(const std::string& dir,
                                                             std::function<bool()>) override;
  absl::Status MarkCorrupt(const std::string& dir, const absl::Status&) override {
    FaultyEngine::MarkCorrupt(*engine_disk_, dir);
    return absl::OkStatus();
  }
  absl::StatusOr<std::string> Quarantine(const std::string& dir) override;
  std::vector<std::string> PruneQuarantine() override { return {}; }

  const Options options_;
  std::vector<NodeId> contacts_;
  Random incarnation_random_;  // Generates the IDs of new logs (see paxos/incarnations.h).
  World& world_;
  Coverage& coverage_;
  const ObservedMachine::Hooks hooks_;
  const std::function<Slot(Slot)> map_truncation_slot_;
  Disk disk_;
  std::shared_ptr<storage::MemoryDisk> engine_disk_;
  std::weak_ptr<group::State> verified_state_;
  std::vector<std::string> quarantine_dirs_;  // Newest first.
  bool state_lost_ = false;
  int num_corrupt_snapshots_ = 0;  // Number of snapshots that have failed verification.
};

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_NODE_NODE_STORAGE_H_
