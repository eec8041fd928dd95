// The keys of the store in buckets of some hundred neighbours: how many live keys each has, and
// which of them large deletes took. So a range is counted, and deleted, in steps of buckets.
//
// A bucket stands for the records of kCurrent from its lower key up to the next bucket's. Deleting
// a whole bucket leaves these records as they are and notes the position here: a version older than
// a deletion of its bucket is not live from that position on. A deletion is kept as long as it took
// the newest version of some key; when such a key is written again, its history says what became of
// the older version. The revocation of a large lease is a deletion that applies only to the
// versions with that lease.
//
// Where buckets begin and end shows in no answer; replicas need not agree on it.
//
// Memory: about one key in 256. Thread-safety: one writer; any thread may use what Freeze gave.
#ifndef SYNOD_SERVICES_KV_MVCC_BUCKETS_H_
#define SYNOD_SERVICES_KV_MVCC_BUCKETS_H_

#include <cstddef>
#include <cstdint>
#include <limits>
#include <memory>
#include <string>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "absl/types/span.h"
#include "services/kv/mvcc/format.h"
#include "services/storage/engine/engine.h"

namespace synod::kv {

class Versions;

// Returns the position at which one of `deletions` deleted `version`, or Position() if none did.
// Uses only the version's position and lease. `deletions` may be null.
Position DeletedAfter(const Deletions* deletions, const Version& version);

class Buckets {
 public:
  // One bucket, without a key.
  Buckets();

  // As Write left them. Status codes: versions.h.
  static absl::StatusOr<Buckets> Load(const storage::EngineReader& reader);

  // Null when none of them took the newest version of a key near `key`.
  const Deletions* DeletionsAt(absl::string_view key) const;

  // Neighbouring keys with the same deletions.
  struct Segment {
    absl::string_view lower;
    absl::string_view upper;  // excluded; empty: to the end
    const Deletions* deletions = nullptr;
  };
  // Visits stretches that cover [lower, upper), in order, until `visit` returns false. `only_live`
  // leaves out buckets without a live key.
  void Visit(absl::string_view lower, absl::string_view upper, bool only_live,
             absl::FunctionRef<bool(const Segment&)> visit) const;

  // The buckets that lie wholly within a range, and their live keys. Without one `lower` and
  // `upper` are equal.
  struct CoveredRange {
    absl::string_view lower;
    absl::string_view upper;  // excluded; empty: to the end
    int64_t live = 0;
  };
  // Precondition: lower < upper, or `upper` is empty.
  CoveredRange FindCovered(absl::string_view lower, absl::string_view upper) const;

  // The first bucket, at or behind the one of `from`, that has a key which is not live; false when
  // there is none.
  bool FindWithDeadKeys(absl::string_view from, Segment* found) const;

  // --- writing ----------------------------------------------------------------------------------

  // The newest version of `key` changes from `before` to `after`; null: there is none.
  void Update(absl::string_view key, const Version* before, const Version* after);

  // Makes a bucket begin at `key`. Looks at the keys of the bucket that holds it.
  absl::Status SplitAt(const Versions& versions, absl::string_view key);

  // Takes every live key of `inside`.
  void Delete(const CoveredRange& covered, Position position);

  // Deletes the keys of `lease` with one update per bucket. Precondition: `keys` are ascending and
  // include every live key of the lease in each bucket that holds one of them.
  void DeleteLeaseKeys(int64_t lease, absl::Span<const std::string> keys, Position position);

  // Undo takes back what has changed since Begin.
  void Begin() { undo_.clear(); }
  void Undo();

  bool changed() const { return changed_; }

  // Adds to `batch` what has changed since the last call, after splitting buckets of more than
  // `most` keys and joining small ones.
  absl::Status Write(const Versions& versions, uint32_t max_keys, storage::EngineBatch& batch);

  // A copy that never changes.
  std::shared_ptr<const Buckets> Freeze();

 private:
  struct Bucket {
    std::shared_ptr<const std::string> lower;
    uint32_t keys = 0;  // that have a record in kCurrent
    uint32_t live = 0;
    std::shared_ptr<const Deletions> deletions{};  // null: none
    bool changed = false;                          // since the last Write
  };
  struct Totals {
    int64_t keys = 0;
    int64_t live = 0;
    int64_t deletions = 0;

    void Add(const Bucket& bucket, int sign);
  };
  // Copied as a whole when one of its buckets changes for the first time after a Freeze.
  struct Chunk {
    std::vector<Bucket> buckets;  // never empty
    Totals totals;
    bool changed = false;
    bool frozen = false;
  };
  using Chunks = std::vector<std::shared_ptr<Chunk>>;
  struct Location {
    size_t chunk = 0;
    size_t bucket = 0;
  };

  // Where a bucket is split: behind every so many keys, or at one.
  struct SplitPoints {
    uint32_t every = std::numeric_limits<uint32_t>::max();
    absl::string_view at{};
  };
  struct UndoRecord {
    Bucket bucket;
    bool absent = false;  // there was no such bucket
  };

  static std::shared_ptr<Chunk> MakeChunk(std::vector<Bucket> buckets);

  Location Locate(absl::string_view key) const;
  bool AtEnd(Location location) const { return location.chunk == chunks_.size(); }
  Location Next(Location location) const;
  const Bucket& At(Location location) const {
    return chunks_[location.chunk]->buckets[location.bucket];
  }
  absl::string_view UpperBoundOf(Location location) const;

  Chunk& MutableChunk(size_t chunk);
  void Set(Location location, Bucket bucket);
  void AddDeletion(Location location, const Deletion& deletion);
  absl::Status RebalanceBuckets(const Versions& versions, uint32_t max_keys, size_t chunk,
                                storage::EngineBatch& batch);
  static absl::Status Split(const Versions& versions, SplitPoints points, const Bucket& bucket,
                            absl::string_view upper, std::vector<Bucket>& parts);
  void RebalanceChunk(size_t chunk);

  Chunks chunks_;  // never empty
  Totals totals_;
  bool changed_ = false;
  std::vector<UndoRecord> undo_;  // in the order of their changes
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_BUCKETS_H_
