// The file that holds the plan of an undo. A plan contains the values to restore, so it depends
// neither on the store's history nor on a backup.
//
// The file is an unencrypted envelope (archive/envelope.h), which compresses it and detects damage.
// The envelope contains one length-prefixed record per Change, in key order. A record with the
// PlanInfo comes last, because its revision is known only after the comparison.
//
// The classes are not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_UNDO_PLAN_FILE_H_
#define SYNOD_SERVICES_TOOLS_UNDO_PLAN_FILE_H_

#include <cstddef>
#include <cstdint>
#include <string>
#include <utility>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "services/tools/archive/envelope.h"

namespace synod::undo {

// The write that returns one key to its state at the target.
struct Change {
  enum class Kind : uint8_t {
    kRestore,  // The key was deleted after the target.
    kRevert,   // Its value or its lease was changed.
    kDelete,   // It was created.
  };

  Kind kind = Kind::kRestore;
  std::string key;
  int64_t expected_revision = 0;  // The key's mod_revision when it was compared. 0 for kRestore.
  std::string value = {};         // The value and the lease at the target. Unused for kDelete.
  int64_t lease = 0;
  bool lease_ended = false;        // `lease` has expired or has been revoked.
  bool current_has_lease = false;  // The version at `expected_revision` is attached to a lease.

  // Returns whether the change affects a key that a running client owns through a lease. Such a key
  // may be a lock, whose owner would not notice that the key was removed or brought back.
  bool AffectsLiveLease() const { return current_has_lease || (lease != 0 && !lease_ended); }

  size_t bytes() const { return key.size() + value.size(); }
};

struct PlanInfo {
  std::string cluster_uuid;  // The cluster that the plan applies to.
  std::string prefix;
  int64_t target_revision = 0;
  int64_t revision = 0;   // A revision after the comparison, and before any write of the plan.
  bool is_exact = false;  // `prefix` is a single key.

  bool operator==(const PlanInfo&) const = default;
};

class PlanWriter {
 public:
  // `sink` appends to the file. The writer's methods return its errors.
  explicit PlanWriter(archive::EnvelopeWriter::Sink sink);

  // Precondition: the key follows all keys that were added before.
  absl::Status Add(const Change& change);
  // Writes the rest of the file. Must be the last call.
  absl::Status Finish(const PlanInfo& info);

 private:
  absl::Status AddRecord(const std::string& payload);

  archive::EnvelopeWriter envelope_;
};

class PlanFile {
 public:
  // Opens a plan and verifies all of it. Returns InvalidArgument if the file is damaged or is not a
  // plan in the format of this release. Error messages include the path.
  static absl::StatusOr<PlanFile> Open(const std::string& path);

  const PlanInfo& info() const { return info_; }
  const std::string& path() const { return path_; }
  uint64_t digest() const { return digest_; }  // A hash of the contents.

  // Visits the changes in key order, and stops at the first error. Holds one change in memory.
  absl::Status Walk(absl::FunctionRef<absl::Status(Change)> visit);

 private:
  PlanFile(std::string path, archive::EnvelopeContents contents)
      : path_(std::move(path)), contents_(std::move(contents)) {}

  std::string path_;
  archive::EnvelopeContents contents_;
  PlanInfo info_;
  uint64_t digest_ = 0;
};

}  // namespace synod::undo

#endif  // SYNOD_SERVICES_TOOLS_UNDO_PLAN_FILE_H_
