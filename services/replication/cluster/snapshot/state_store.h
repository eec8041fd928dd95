// The interface for opening and discarding state directories. A state directory holds the database
// (the "engine") to which a member applies chosen commands. The production implementation uses
// RocksDB, and the simulator's implementation uses an in-memory engine.
//
// Thread safety: the methods may be called concurrently for different directories. They block on
// disk I/O.
#ifndef SYNOD_SERVICES_REPLICATION_CLUSTER_SNAPSHOT_STATE_STORE_H_
#define SYNOD_SERVICES_REPLICATION_CLUSTER_SNAPSHOT_STATE_STORE_H_

#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "services/replication/group/pipeline/applied_state.h"
#include "services/storage/env.h"
#include "services/storage/snapshot/state_directories.h"

namespace synod::cluster {

class StateStore {
 public:
  virtual ~StateStore() = default;

  // Opens or creates the engine in `dir`, together with its state machine. Returns DataLoss if the
  // state is corrupt or was marked with MarkCorrupt().
  virtual absl::StatusOr<std::shared_ptr<group::State>> Open(const std::string& dir) = 0;

  // Like Open(), but also verifies the tables of the database. Stops early and returns
  // absl::CancelledError if `is_cancelled` returns true.
  virtual absl::StatusOr<std::shared_ptr<group::State>> OpenVerified(
      const std::string& dir, std::function<bool()> is_cancelled) = 0;

  // Durably marks the state in `dir` as corrupt, so that the next startup rebuilds it. Use this
  // when corruption is found at run time. Open() does not read every block, so it might not find
  // the corruption by itself. If IsDeviceError(cause), the state is kept if its tables pass a
  // verification.
  virtual absl::Status MarkCorrupt(const std::string& dir, const absl::Status& cause) = 0;

  // Durably moves the corrupt state in `dir` aside for inspection, and returns its new location.
  virtual absl::StatusOr<std::string> Quarantine(const std::string& dir) = 0;

  // Deletes old quarantined state directories and returns a log message for each of them. Call this
  // only if the current state and log are intact. If they are damaged, a quarantined state may be
  // the only copy of the data.
  virtual std::vector<std::string> PruneQuarantine() = 0;
};

// Everything that is needed to replace a member's state. The pointers are not owned.
struct StateStorage {
  ClusterId cluster;  // Snapshots of other clusters are rejected.
  storage::Env* env;
  storage::StateDirectories* directories;
  StateStore* store;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_REPLICATION_CLUSTER_SNAPSHOT_STATE_STORE_H_
