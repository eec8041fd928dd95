// Opens and recovers the data directory of a node. In this file, "state" means the database of the
// key-value state machine. file_names.h shows the layout.
//
// The directory is locked against other processes for the lifetime of the DataDir object.
//
// Thread safety: the const methods are thread-safe, except where noted.
#ifndef SYNOD_SERVICES_NODE_DATADIR_DATA_DIR_H_
#define SYNOD_SERVICES_NODE_DATADIR_DATA_DIR_H_

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/base/cluster_uuid.h"
#include "common/base/ids.h"
#include "services/node/datadir/data_dir_lock.h"
#include "services/node/datadir/device_retry.h"
#include "services/node/datadir/rocksdb_state_store.h"
#include "services/paxos/configuration.h"
#include "services/paxos/record.h"
#include "services/replication/group/pipeline/applied_state.h"
#include "services/storage/env.h"
#include "services/storage/log/acceptor_log.h"
#include "services/storage/snapshot/state_directories.h"

namespace synod::datadir {

// Returns DataLoss, with recovery instructions, if the directory has a state but no log, and the
// error of a failed call if that is unknown.
absl::Status CheckLogNotLost(storage::Env* env, const std::string& data_dir);

// Returns FailedPrecondition if either directory holds a log in a format that this release cannot
// open. Modifies nothing, and leaves all other problems to DataDir::Open(). `wal_dir` may be empty.
absl::Status CheckLogFormat(const std::string& data_dir, const std::string& wal_dir);

class DataDir {
 public:
  struct Options {
    std::string path;
    ClusterId cluster;
    NodeId self;

    // Initial configuration of the cluster, if known. Used only if the log has never been
    // truncated.
    std::optional<paxos::Configuration> initial_configuration;

    uint64_t new_incarnation = 0;  // Random ID to assign to the log if a new one is created.

    std::function<bool()> stop_requested = [] { return false; };

    // File system for the log and the state directories. The storage engine does not use it.
    storage::Env* env = storage::Env::Posix();
    storage::AcceptorLogOptions log = {};  // Segment options. Open() sets the other fields.
    StateSizes state_sizes{};
    // How long to retry a file after a device error, before it counts as unreadable.
    absl::Duration retry_period = kDeviceRetryPeriod;
    Logger* logger = nullptr;  // Receives the events of the open state.
  };

  // Opens and locks the directory. Errors:
  //   - FailedPrecondition: the directory is in use, belongs to another cluster or member, or has a
  //     newer format. It is left unmodified.
  //   - The error of a failed call, such as PermissionDenied (see common/base/io_error.h).
  //   - DataLoss: this node's Paxos promises cannot be recovered, or there is a state but no log.
  //   - Cancelled: shutdown was requested.
  //
  // A missing or corrupt state is not an error. A corrupt state is quarantined (moved to
  // state.damaged-<n>) and then rebuilt from the log or from another member. Open() also completes
  // an interrupted snapshot installation.
  static absl::StatusOr<std::unique_ptr<DataDir>> Open(Options options);

  ~DataDir();
  DataDir(const DataDir&) = delete;
  DataDir& operator=(const DataDir&) = delete;

  const std::string& path() const { return options_.path; }
  storage::AcceptorLog* log() const { return log_.get(); }
  group::AppliedState* state() const { return state_.get(); }
  cluster::StateStorage state_storage() {
    return {options_.cluster, options_.env, directories_.get(), &state_store_};
  }

  // Returns the cluster UUID that is recorded in the directory, or the nil UUID if there is none
  // yet.
  ClusterUuid cluster_uuid() const { return cluster_uuid_; }

  // Durably records the UUID unless it is nil or already recorded. Returns FailedPrecondition if a
  // different UUID is recorded. Must not run concurrently with another RecordClusterUuid() or with
  // cluster_uuid().
  absl::Status RecordClusterUuid(ClusterUuid uuid);

  // Rewrites the log's identity and the files of RepairClusterFiles() if they are damaged, and
  // returns the number of repairs. Otherwise, damage could reach both copies of a file before the
  // next startup. Must not run concurrently with other writes of these files.
  absl::StatusOr<int> RepairSmallFiles(const std::vector<std::string>& peer_urls) const;

  // Returns the replica state recovered from the log and the engine. May be called only once. The
  // configuration history is empty if the membership must be obtained from another member.
  paxos::RecoveredState TakeRecoveredState() { return std::move(recovered_state_); }

  // Returns one line for each problem that was found and handled during recovery.
  const std::vector<std::string>& warnings() const { return warnings_; }

  // How often the state has been rebuilt in the last 24 hours. High counts are underreported.
  int recent_rebuilds() const { return recent_rebuilds_; }

  // Returns true if the state is empty because an I/O error has caused its quarantine. Open() tries
  // such a state again. Thread-safe.
  bool MayRegainStateByRestart() const;
  // The number of corrupt identity and control files that Open() has found and replaced.
  uint64_t repaired_files() const { return repaired_files_; }

 private:
  DataDir(Options options, DataDirLock lock)
      : options_(std::move(options)),
        lock_(std::move(lock)),
        state_store_(options_.env, options_.path, options_.state_sizes,
                     {options_.retry_period, options_.stop_requested, options_.logger}) {}
  absl::Status Load();
  absl::Status LoadLog();
  absl::Status OpenLog(const storage::AcceptorLogOptions& log_options);
  absl::Status LoadState();
  absl::Status OpenState();
  bool LacksState() const;
  absl::Status LoadClusterUuid(const paxos::ConfigurationHistory& configurations);

  const Options options_;
  DataDirLock lock_;
  RocksdbStateStore state_store_;
  int recent_rebuilds_ = 0;
  uint64_t repaired_files_ = 0;
  std::unique_ptr<storage::AcceptorLog> log_;
  std::unique_ptr<storage::StateDirectories> directories_;
  std::unique_ptr<group::AppliedState> state_;
  paxos::RecoveredState recovered_state_;
  ClusterUuid cluster_uuid_;
  std::vector<std::string> warnings_;
};

}  // namespace synod::datadir

#endif  // SYNOD_SERVICES_NODE_DATADIR_DATA_DIR_H_
