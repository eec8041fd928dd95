// The file that holds the plan of an undo. A plan contains the values to restore, so it depends
// neither on the store's history nor on a backup.
//
// A magic string and a format version are followed by one record per Change, in key order, and by a
// record with the PlanInfo. A record consists of a checksum and a length-prefixed payload. Each
// checksum is seeded with the previous one, so a missing or reordered record is detected too.
//
// The classes are not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_UNDO_PLAN_FILE_H_
#define SYNOD_SERVICES_TOOLS_UNDO_PLAN_FILE_H_

#include <cstddef>
#include <cstdint>
#include <fstream>
#include <functional>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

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
  std::string value = {};
  int64_t lease = 0;
  bool lease_ended = false;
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
  // Appends to the file. The writer's methods return its errors.
  using Sink = std::function<absl::Status(absl::string_view bytes)>;

  explicit PlanWriter(Sink sink);

  absl::Status Add(const Change& change);
  // Writes the rest of the file. Must be the last call.
  absl::Status Finish(const PlanInfo& info);

 private:
  void AddRecord(const std::string& payload);

  const Sink sink_;
  std::string buffer_;
  uint64_t checksum_ = 0;
};

class PlanFile {
 public:
  // Opens a plan and verifies all of it. Returns InvalidArgument if the file is damaged or is not a
  // plan, and FailedPrecondition for another format version. Error messages include the path.
  static absl::StatusOr<PlanFile> Open(const std::string& path);

  const std::string& path() const { return path_; }
  const PlanInfo& info() const { return info_; }

  // Visits the changes in key order, and stops at the first error. Holds one change in memory.
  absl::Status Walk(absl::FunctionRef<absl::Status(Change)> visit);

 private:
  explicit PlanFile(const std::string& path) : path_(path), file_(path, std::ios::binary) {}

  absl::StatusOr<std::string> Read(size_t bytes);
  template <class T>
  absl::StatusOr<T> ReadFixed();
  absl::Status DamageError() const;

  std::string path_;
  std::ifstream file_;
  std::streamoff unread_bytes_ = 0;
  PlanInfo info_;
};

}  // namespace synod::undo

#endif  // SYNOD_SERVICES_TOOLS_UNDO_PLAN_FILE_H_
