// Partitions the key space into buckets of a few hundred adjacent keys. Each bucket tracks its
// number of live keys and the bulk deletes that affected it, so a range can be counted or deleted
// one bucket at a time.
//
// A bucket covers the kCurrent records from its lower bound to the lower bound of the next bucket.
// Deleting a whole bucket leaves these records unchanged and stores only the position of the
// deletion. A version that is older than a deletion in its bucket is dead from that position on. A
// deletion is kept while it applies to the newest version of some key. When such a key is written
// again, its history record stores when the older version was deleted. The revocation of a large
// lease is a deletion that applies only to versions with that lease.
//
// Bucket boundaries never affect a result, so they may differ between replicas.
//
// Memory use is about one key for every 256 keys in the store.
//
// Thread safety: single writer. The result of Freeze() may be used from any thread.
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
Position FindDeletionPosition(const Deletions* deletions, const Version& version);

class Buckets {
 public:
  // Creates a single empty bucket.
  Buckets();

  // Loads the buckets saved by Write(). See versions.h for status codes.
  static absl::StatusOr<Buckets> Load(const storage::EngineReader& reader);

  // Returns the deletions of the bucket that contains `key`, or null if it has none.
  const Deletions* DeletionsAt(absl::string_view key) const;

  // A range of adjacent keys that have the same deletions.
  struct Segment {
    absl::string_view lower;
    absl::string_view upper;  // exclusive; empty means no bound
    const Deletions* deletions = nullptr;
  };
  // Visits the segments that cover [lower, upper), in order, until `visit` returns false. If
  // `only_live` is set, skips buckets that have no live key.
  void Visit(absl::string_view lower, absl::string_view upper, bool only_live,
             absl::FunctionRef<bool(const Segment&)> visit) const;

  // The buckets that are fully contained in a range, and their number of live keys. If there is no
  // such bucket, `lower` equals `upper`.
  struct CoveredRange {
    absl::string_view lower;
    absl::string_view upper;  // exclusive; empty means no bound
    int64_t live_keys = 0;
  };
  // Precondition: lower < upper, or `upper` is empty.
  CoveredRange FindCoveredRange(absl::string_view lower, absl::string_view upper) const;

  // Finds the first bucket that has a dead key, starting at the bucket that contains `from`.
  // Returns false if there is none.
  bool FindBucketWithDeadKeys(absl::string_view from, Segment* found) const;

  // Mutators.

  // Records that the newest version of `key` changes from `old_version` to `new_version`. Null
  // means that there is no version.
  void Update(absl::string_view key, const Version* old_version, const Version* new_version);

  // Creates a bucket boundary at `key`. Scans the bucket that contains `key`.
  absl::Status SplitAt(const Versions& versions, absl::string_view key);

  // Deletes every live key in `covered`.
  void Delete(const CoveredRange& covered, Position position);

  // Deletes the keys of `lease` with one update per bucket. Precondition: `keys` are ascending and
  // include every live key of the lease in each bucket that holds one of them.
  void DeleteLeaseKeys(int64_t lease, absl::Span<const std::string> keys, Position position);

  // Undo() reverts all changes made since the last Begin().
  void Begin() { undo_.clear(); }
  void Undo();

  bool changed() const { return changed_; }

  // Splits buckets that have more than `max_keys` keys and merges small buckets. Then adds the
  // changes since the last call to `batch`.
  absl::Status Write(const Versions& versions, uint32_t max_keys, storage::EngineBatch& batch);

  // Returns an immutable copy.
  std::shared_ptr<const Buckets> Freeze();

 private:
  struct Bucket {
    std::shared_ptr<const std::string> lower;
    uint32_t total_keys = 0;  // number of records in kCurrent
    uint32_t live_keys = 0;
    std::shared_ptr<const Deletions> deletions{};  // null if there are none
    bool changed = false;                          // modified since the last Write()
  };
  struct Totals {
    int64_t total_keys = 0;
    int64_t live_keys = 0;
    int64_t deletions = 0;

    void Add(const Bucket& bucket, int sign);
  };
  // A group of buckets that is copied on the first write after Freeze().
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

  // Where to split a bucket: either after every `keys_per_part` keys or at `split_key`.
  struct SplitPoints {
    uint32_t keys_per_part = std::numeric_limits<uint32_t>::max();
    absl::string_view split_key{};
  };
  struct UndoRecord {
    Bucket bucket;
    bool is_new = false;  // the bucket did not exist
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
  std::vector<UndoRecord> undo_;  // oldest change first
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_BUCKETS_H_
