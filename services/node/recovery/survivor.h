// The store of a stopped member, including the writes that the member accepted but never applied.
// This is the first half of both `synodctl recover` and `synod-node --force-new-cluster`.
//
// The data directory is never modified. Writes to its log are discarded. Its database is
// opened in a work directory, as a copy that shares the immutable table files with the original.
// The copy is recovered by the code that a starting node uses, and the ordinary state machine then
// applies the values that SelectValues() picks. If the log cannot rebuild a lost database, the
// newest quarantined one is used.
//
// Not thread-safe. All methods block on disk I/O.
#ifndef SYNOD_SERVICES_NODE_RECOVERY_SURVIVOR_H_
#define SYNOD_SERVICES_NODE_RECOVERY_SURVIVOR_H_

#include <cstddef>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "services/node/recovery/replacement.h"
#include "services/node/recovery/selection.h"
#include "services/replication/interface/member_change.h"
#include "services/store/etcd_snapshot/backup_stream.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/repair_reads.h"

namespace synod::group {
struct State;
}

namespace synod::recovery {

// What a recovery found in a data directory and what it kept.
struct Report {
  // The state of the store after a slot.
  struct Position {
    Slot slot;
    kv::Revision revision = 0;
  };

  ClusterId cluster;
  std::string cluster_token;                  // Empty if none is recorded.
  cluster::Member self;                       // Only the ID is set if the membership is unknown.
  std::vector<cluster::Member> other_voters;  // In the newest membership that the member knows.

  std::string shard;  // Empty unless the cluster is sharded.
  // The revision of the recovered store, which covers all shards.
  kv::Revision revision = 0;

  Position chosen;  // The end of the values that are known to be chosen.
  Position last;    // The end of all values that were kept.
  // The contents of the slots between these two positions.
  size_t accepted_commands = 0;
  size_t skipped_membership_changes = 0;

  Gap gap = Gap::kNone;
  size_t dropped_slots = 0;

  kv::SkippedKeys skipped;  // The keys that are omitted because of damage.

  bool auth_enabled = false;
  bool is_standby = false;            // See kv/standby/standby.h.
  std::vector<std::string> problems;  // Corruption and other problems that were worked around.
};

// Returns one line for each fact about the data that was kept.
std::vector<std::string> FormatSummary(const Report& report);
// Returns one line for each problem and skipped key, followed by the risks of every recovery.
std::vector<std::string> FormatWarnings(const Report& report);

class Survivor {
 public:
  struct Options {
    std::string data_dir;         // The caller must keep it locked (datadir/data_dir_lock.h).
    std::string work_parent_dir;  // An existing directory in which to create temporary files.
    std::function<bool()> stop_requested = [] { return false; };
    bool skip_damaged_values = false;
  };

  // Reads the data directory, including every record that WriteSnapshot() needs. If it belongs to a
  // shard, the keys are left to MergeShards(), which must precede WriteSnapshot(). Errors:
  //   - FailedPrecondition: it is not a data directory, holds no data, or has a newer format.
  //   - DataLoss: the log is unusable, the database is lost and the log cannot rebuild it, a
  //     record is damaged and may not be skipped, or no key is left.
  //   - The error of a failed system call. Only what a device cannot read may be skipped.
  //   - Cancelled: shutdown was requested.
  static absl::StatusOr<std::unique_ptr<Survivor>> Open(Options options);

  // Combines members of all shards into one unsharded store. Its report describes the root's
  // member, and lists the problems of all. Returns the errors of Open() and of ChooseShardCopies()
  // (shard_copies.h). Precondition: `members` is not empty.
  static absl::StatusOr<std::unique_ptr<Survivor>> MergeShards(
      std::vector<std::unique_ptr<Survivor>> members, const std::vector<std::string>& lost_shards);

  ~Survivor();

  const Report& report() const { return report_; }

  // Passes the store to `write` in etcd's snapshot format, one chunk at a time. Needs temporary
  // disk space for one copy of the data. Returns the first error from `write` or from the store.
  absl::Status WriteSnapshot(absl::FunctionRef<absl::Status(absl::string_view)> write) const;

 private:
  // A range of keys, and the member whose copy of it is kept.
  struct Part {
    const Survivor* member;
    kv::Span keys;
  };

  class DamageRecorder;

  Survivor(Options options, std::unique_ptr<WorkDirectory> work_dir);
  absl::Status Load();
  // Remembers the error of a read, unless it has found wrong bytes.
  void RecordReadError(const absl::Status& error);
  // Replaces a claim of damage with the failed read that has led to it, if there is one.
  absl::Status Explain(const absl::Status& status) const;
  // Reports `error` as a problem if the recovery may continue without the file, or returns it.
  absl::Status SkipSmallFile(const absl::Status& error);
  // Returns nil if the UUID is not recorded or is damaged.
  absl::StatusOr<ClusterUuid> ReadUuid();
  // Reads everything that the snapshot will contain, and reports what it will omit.
  absl::Status Verify();
  absl::Status AddContents(etcd_snapshot::BackupBuilder& builder) const;
  // Copies the current, the incoming and the quarantined databases to the work directory.
  absl::Status CopyStates();
  // Sets `state_` to the copy from which the replay of `log` starts.
  absl::Status OpenState(storage::AcceptorLog& log);
  // Returns a description of the slots that damage kept from being applied, or an empty string.
  absl::StatusOr<std::string> Replay(const Selection& selection, Slot truncated_through);

  const Options options_;
  const std::unique_ptr<WorkDirectory> work_dir_;
  const std::unique_ptr<DamageRecorder> damage_recorder_;  // Installed in `state_`.
  absl::Status read_error_;
  std::shared_ptr<group::State> state_;  // Stored in `work_dir_`.
  Report report_;
  std::vector<std::unique_ptr<Survivor>> other_shards_;  // Keeps the members in `parts_` alive.
  std::optional<std::vector<Part>> parts_;  // The keys to keep. Unset for a shard by itself.
};

}  // namespace synod::recovery

#endif  // SYNOD_SERVICES_NODE_RECOVERY_SURVIVOR_H_
