// The names of the subdirectories of a data directory:
//
//   log/                 the Paxos log, including the member identity
//   state/, state-2/     the database (see storage/snapshot/state_directories.h)
//   state.damaged-<n>/   a corrupt database, retained for inspection and recovery
//   snapshots/           snapshots created for other members
//
// cluster_files.h lists the small files, and data_dir_lock.h describes the lock files.
#ifndef SYNOD_SERVICES_NODE_DATADIR_FILE_NAMES_H_
#define SYNOD_SERVICES_NODE_DATADIR_FILE_NAMES_H_

#include <string>

#include "absl/strings/string_view.h"

namespace synod::datadir {

inline constexpr char kLogDir[] = "log";  // May be a symbolic link (see wal_dir.h).
inline constexpr char kSnapshotsDir[] = "snapshots";
// Followed by a number. Higher numbers are newer.
inline constexpr absl::string_view kQuarantinePrefix = "state.damaged-";

// Holds all files of an etcd member.
inline constexpr char kEtcdMemberDir[] = "member";
// Holds the member's previous data after --force-new-cluster, or etcd's files after their import.
inline constexpr char kPreRecoveryDir[] = "pre-recovery";
// The subdirectory of a linked log directory in which --force-new-cluster prepares the new log.
inline constexpr char kStagedLogDir[] = "staged-log";
// Holds the new files once that recovery is committed.
inline constexpr char kCommittedRecoveryDir[] = "committed-recovery";

// Present after a restore for --initial-cluster-state=auto, until the node first uses that data.
inline constexpr char kUnusedRestoreFile[] = "unused-restore";

inline std::string LogDirOf(const std::string& data_dir) {
  return data_dir + "/" + kLogDir;
}

}  // namespace synod::datadir

#endif  // SYNOD_SERVICES_NODE_DATADIR_FILE_NAMES_H_
