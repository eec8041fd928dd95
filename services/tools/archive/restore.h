// Reconstructs the store at a past revision from an archive. Memory use is independent of the
// amount of data, apart from about 20 bytes per lease. Temporary files are unlinked on creation.
//
// Every object is read and verified before the first result is produced. A damaged or unreadable
// object is bypassed if the archive has the same data elsewhere. The error codes are:
//   NotFound            The location has no archive of the cluster.
//   OutOfRange          The archive does not cover the target.
//   DataLoss            The target cannot be restored, and objects are damaged or missing.
//   FailedPrecondition  The key is missing or wrong, or the cluster is ambiguous.
// Any other code is a failed request to the ObjectStore.
//
// The functions are thread-safe and block.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_RESTORE_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_RESTORE_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "services/store/etcd_snapshot/backup_stream.h"
#include "services/store/etcd_snapshot/bolt_file.h"
#include "services/store/kv/model/key_range.h"
#include "services/store/kv/model/types.h"
#include "services/tools/archive/archive_reader.h"
#include "services/tools/archive/keys.h"
#include "services/tools/archive/object_store.h"

namespace synod::archive {

struct RestoreOptions {
  // The target. At most one may be set. The default is the newest archived state.
  kv::Revision revision = 0;
  std::optional<absl::Time> time = {};

  std::string cluster_uuid = {};  // May be empty if the location holds only one cluster.
  std::vector<Identity> identities = {};
  std::string temp_dir = {};  // Must exist.
  // Makes Export() give the snapshot the newest revision instead of that of the target.
  bool raise_revision = false;
  // If set, a cluster that begins at or above both this revision and those of the previous cluster
  // counts as its continuation, so that `cluster_uuid` is not needed.
  std::optional<kv::Revision> min_successor_revision = {};
  ArchiveReader::ProgressCallback on_progress = {};
};

// Describes the state that was restored.
struct RestorePoint {
  std::string cluster_uuid;
  kv::Revision revision = 0;
  // The time of the state, which is not after the target. Unset if the target is a revision.
  std::optional<absl::Time> time;
  // Warnings about unencrypted objects, and about damage that did not affect the result.
  std::vector<std::string> problems = {};
  // If not 0, the restored keys have writes after `revision` and through this revision that may
  // have happened between `time` and the target.
  kv::Revision uncertain_revision = 0;
  bool is_unordered = false;  // The target is a revision that a SharedRevision (layout.h) blurs.
};

// Explains RestorePoint::is_unordered.
std::string DescribeUnorderedRevision(kv::Revision revision);

// The strings are valid only during the call. An error ends the read.
using KeyVisitor = absl::FunctionRef<absl::Status(const kv::KeyValueView&)>;

// Visits the live keys of `span` at the target, in key order.
absl::StatusOr<RestorePoint> ReadKeys(ObjectStore& store, const RestoreOptions& options,
                                      const kv::Span& span, KeyVisitor visit);

// Like ReadKeys(), but for a snapshot file. A `revision` of 0 selects the snapshot's revision. Only
// etcd's snapshots contain earlier ones. Returns the revision that was read.
absl::StatusOr<kv::Revision> ReadSnapshotKeys(const etcd_snapshot::BoltFile& snapshot,
                                              kv::Revision revision, const std::string& temp_dir,
                                              const kv::Span& span, KeyVisitor visit);

struct ExportedSnapshot {
  RestorePoint point;
  kv::Revision newest_revision = 0;  // The highest revision of any cluster in the location.
  std::unique_ptr<etcd_snapshot::BackupStream> stream;
};

// Returns an etcd snapshot of the target. The same objects always yield the same bytes.
absl::StatusOr<ExportedSnapshot> Export(ObjectStore& store, const RestoreOptions& options);

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_RESTORE_H_
