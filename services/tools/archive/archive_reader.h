// Reads and verifies the objects in a catalog, and marks those that are damaged. The methods return
// the errors of ReadObject().
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_ARCHIVE_READER_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_ARCHIVE_READER_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "absl/types/span.h"
#include "services/store/etcd_snapshot/bolt_file.h"
#include "services/tools/archive/catalog.h"
#include "services/tools/archive/keys.h"

namespace synod::archive {

// Like Catalog::LoadAll(), but for the value of --cluster-uuid, which may be empty. Returns
// NotFound instead of an empty list.
absl::StatusOr<std::vector<Catalog>> FindCatalogs(ObjectStore& store,
                                                  const std::string& cluster_uuid);

class ArchiveReader {
 public:
  struct Damage {
    Object object;
    std::string problem;
  };

  // The arguments must outlive the reader.
  ArchiveReader(ObjectStore* store, Catalog* catalog, absl::Span<const Identity> identities)
      : store_(*store), catalog_(*catalog), identities_(identities) {}

  // From now on, calls `callback` after each object, expecting that all of `objects` will be read.
  // The sizes are measured before compression. `callback` may be empty.
  using ProgressCallback = std::function<void(uint64_t bytes, uint64_t remaining_bytes)>;
  void ReportProgress(absl::Span<const absl::Span<const Object>> objects,
                      ProgressCallback callback);

  // Visits the records of `segments` in order.
  using RecordVisitor = absl::FunctionRef<absl::Status(const Record&)>;
  absl::Status ReadSegments(absl::Span<const Object> segments, RecordVisitor visit);

  // Returns the snapshot in a usable base. It fetches parts on demand, and must not outlive the
  // reader.
  absl::StatusOr<etcd_snapshot::BoltFile> OpenBase(absl::Span<const Object> base);

  // Verifies the checksums of `objects`. With identities, also decrypts and decompresses them.
  // Damage is marked, but is not an error.
  absl::Status Verify(absl::Span<const Object> objects);

  // Verifies all runs and finished bases, and reloads the catalog if it finds damage, because
  // objects may have expired meanwhile.
  absl::Status VerifyAll();

  // Returns the damage that this reader has found.
  const std::vector<Damage>& damage() const { return damage_; }
  // Returns and forgets the last object that could not be read because of a missing key or a failed
  // request.
  std::optional<Object> TakeUnread();
  // Returns how many reads found an unencrypted object even though there are identities.
  int64_t unencrypted_reads() const { return unencrypted_reads_; }

 private:
  class PartCache;

  absl::StatusOr<std::string> Read(const Object& object);  // Thread-safe.
  // Marks `object` if `status` is DataLoss. Returns `status`.
  absl::Status NoteResult(const Object& object, absl::Status status);

  ObjectStore& store_;
  Catalog& catalog_;
  const absl::Span<const Identity> identities_;
  std::vector<Damage> damage_;
  absl::Mutex mutex_;
  std::optional<Object> unread_ ABSL_GUARDED_BY(mutex_);
  ProgressCallback on_progress_;
  uint64_t remaining_bytes_ = 0;
  std::atomic<int64_t> unencrypted_reads_ = 0;
};

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_ARCHIVE_READER_H_
