// Implements --wal-dir, which keeps the Paxos log on a device of its own. The data directory's log/
// is a symbolic link to that directory. Everything that reads a data directory therefore finds the
// log, and a node that is restarted without the flag cannot mistake the log for lost.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_NODE_DATADIR_WAL_DIR_H_
#define SYNOD_SERVICES_NODE_DATADIR_WAL_DIR_H_

#include <string>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "services/storage/disk_budget.h"
#include "services/storage/env.h"

namespace synod::datadir {

// Durably creates both directories and the link, unless they exist. Never moves or deletes a file.
// Returns FailedPrecondition if `data_dir` keeps its log elsewhere, if `wal_dir` contains etcd's
// log, or if `wal_dir` contains a log that `data_dir` does not link to. That log may belong to
// another member, or be left over from before the data directory was emptied.
absl::Status LinkWalDir(const std::string& data_dir, const std::string& wal_dir);

// If the data directory's log/ is a link, durably records the path of `data_dir` in log/owner.
// Returns FailedPrecondition if the recorded owner is another directory that still links to the
// log. A data directory can therefore be moved, but a copy cannot use the log of the original.
// Precondition: the caller has locked the log directory.
absl::Status ClaimLinkedLog(const std::string& data_dir);

// If the data directory's log/ is a link, durably moves the log's files to the subdirectory `name`
// of the log directory, and replaces the link with <data_dir>/<name>/log, which leads to them.
// Other files stay in place. Has the precondition and errors of ClaimLinkedLog().
absl::Status MoveLinkedLogAside(storage::Env* env, const std::string& data_dir,
                                const std::string& name);

// Returns the directory that MoveLinkedLogAside() created for `name`. Returns an empty string if
// there is none, if `data_dir` is a copy and the original still links to that directory, or if a
// failed call leaves that unknown.
std::string FindMovedLog(const std::string& data_dir, const std::string& name);

// Measures the volume of the data directory. With --wal-dir, the log may be on a second volume, and
// each result is the smaller of the two.
absl::StatusOr<storage::VolumeSpace> MeasureVolumes(const std::string& data_dir);

}  // namespace synod::datadir

#endif  // SYNOD_SERVICES_NODE_DATADIR_WAL_DIR_H_
