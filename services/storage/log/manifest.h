// The manifest holds all durable acceptor state except the accepted and learned values. Its main
// contents are the promised ballot and the list of log segments. The manifest is stored in two
// copies, which are written and synced one after the other. At most one copy is being modified at
// any time, so a crash cannot corrupt both. The manifest also survives bit rot in one copy. If both
// copies are corrupt, Open() returns DataLoss and the replica must never vote again.
//
// Each update costs two syncs, but updates are rare (elections, segment rotation and segment
// recycling). See docs/internals/storage.md for the format.
//
// Thread safety: only VerifyCopy() is thread-safe.
#ifndef SYNOD_SERVICES_STORAGE_LOG_MANIFEST_H_
#define SYNOD_SERVICES_STORAGE_LOG_MANIFEST_H_

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "common/base/ids.h"
#include "services/paxos/ballot.h"
#include "services/storage/env.h"
#include "services/storage/log/identity.h"
#include "services/storage/log/sequence_ranges.h"
#include "services/storage/log/tolerant_read.h"

namespace synod::storage {

struct AcceptorManifest {
  paxos::Ballot promised;
  Slot truncated_through;  // The log has been truncated up to and including this slot.
  bool may_vote = false;   // See paxos/incarnations.h.
  std::map<NodeId, uint64_t> incarnations;  // Each other voter's incarnation (unique log ID).

  // Set to the promised ballot when recovery detects lost batches whose contents are unknown. Until
  // `repaired` is set, any vote with this ballot or a lower one may be missing.
  paxos::Ballot lost_through;
  bool repaired = false;

  friend bool operator==(const AcceptorManifest&, const AcceptorManifest&) = default;
};

struct SegmentManifest {
  uint64_t id = 0;
  uint64_t first_sequence = 0;  // Sequence number of the segment's first batch.

  friend bool operator==(const SegmentManifest&, const SegmentManifest&) = default;
};

struct ManifestState {
  uint64_t incarnation = 0;               // The log's unique ID. Never changes.
  std::vector<SegmentManifest> segments;  // Oldest first. Batches are appended to the last one.
  // Sequence numbers of the lost batches that are already covered by `acceptor.lost_through`.
  SequenceRanges lost_batches;
  AcceptorManifest acceptor;

  friend bool operator==(const ManifestState&, const ManifestState&) = default;
};

class Manifest {
 public:
  // Creates both copies with an empty state and the given incarnation. Replaces any files left by
  // an interrupted creation.
  static absl::Status Create(Env* env, const std::string& dir, const LogIdentity& identity,
                             uint64_t incarnation);

  // Reads both copies, selects the newer intact one and rewrites both. Returns DataLoss if both
  // copies are corrupt or missing, and FailedPrecondition if either has a different format or an
  // unsupported Paxos group number. An unreadable copy is skipped only if the other one is intact.
  static absl::StatusOr<std::unique_ptr<Manifest>> Open(
      Env* env, const std::string& dir, const LogIdentity& identity,
      OnReadError on_read_error = OnReadError::kSkip);

  const ManifestState& state() const { return state_; }

  // Writes `state` to both copies and syncs them. After an error, the disk holds either the old or
  // the new state, and the caller must stop.
  absl::Status Store(ManifestState state);

  // Reads copy 0 or 1. Returns DataLoss if the copy is missing, corrupt or unreadable, which a
  // concurrent Store() can also cause. Returns another error if the file cannot be checked.
  absl::Status VerifyCopy(Env* env, const std::string& dir, size_t copy) const;

  // Writes the current state to one copy, and recreates its file if necessary.
  absl::Status RewriteCopy(Env* env, const std::string& dir, size_t copy);

  // Describes the damaged copy that Open() has rewritten. OK if both copies were intact.
  const absl::Status& damage_at_open() const { return damage_at_open_; }

 private:
  explicit Manifest(const LogIdentity& identity) : identity_(identity) {}
  absl::Status WriteCopy(size_t copy);

  const LogIdentity identity_;
  std::array<std::unique_ptr<File>, 2> files_;
  uint64_t generation_ = 0;  // Generation of the most recently written copy.
  ManifestState state_;
  absl::Status damage_at_open_;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_MANIFEST_H_
