// Partitions the key space into buckets of a few hundred adjacent keys. Each bucket stores a count
// of its live keys and a list of the bulk deletes that affected it. A range can therefore be
// counted or deleted one bucket at a time.
//
// A bucket covers the keys from its lower bound up to the lower bound of the next bucket. A bulk
// delete does not modify the records of these keys in the kCurrent column (format.h). Instead, it
// adds a Deletion to the bucket. The Deletion holds the position (revision and sub-revision) of the
// delete. All older versions in the bucket count as deleted from that position on. A Deletion is
// kept as long as it applies to the newest version of at least one key. When a bulk-deleted key is
// written again, the position of the delete is copied into the key's history record. Revoking a
// lease with many keys also adds a Deletion. That Deletion applies only to the keys of the lease.
//
// Bucket boundaries never affect a result, so they may differ between replicas.
//
// The only keys kept in memory are the buckets' lower bounds (one key in 64 to 256).
//
// Thread safety: single writer. The result of Freeze() may be used from any thread.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_BUCKETS_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_BUCKETS_H_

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
#include "services/storage/engine/engine.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::kv {

class Versions;

// Returns the position at which one of `deletions` deleted `version`, or Position() if none did.
// Uses only the version's position, lease and grant ID. `deletions` may be null.
Position FindDeletionPosition(const Deletions* deletions, const Version& version);

class Buckets {
 public:
  // Creates a single empty bucket.
  Buckets();

  // Loads the buckets saved by Write(). See versions.h for status codes.
  static absl::StatusOr<Buckets> Load(const storage::EngineReader& reader);

  // Returns the deletions of the bucket that contains `key`, or null if it has none.
  const Deletions* DeletionsAt(absl::string_view key) const;

  // Returns the bounds of the bucket that contains `key`.
  Span SpanAt(absl::string_view key) const;

  // A range of adjacent keys to which the same deletions apply.
  struct Segment {
    absl::string_view lower;
    absl::string_view upper;  // exclusive; empty means no bound
    const Deletions* deletions = nullptr;
  };
  // Visits the segments that cover [lower, upper), in order, until `visit` returns false. Skips
  // empty buckets, and if `skip_dead_buckets` is set, all buckets that have no live key.
  void Visit(absl::string_view lower, absl::string_view upper, bool skip_dead_buckets,
             absl::FunctionRef<bool(const Segment&)> visit) const;

  // Advances `span.lower` past the buckets that have no live key. Returns false if no bucket in the
  // span has a live key.
  bool SkipDeadBuckets(Span& span) const;

  // The buckets that are fully contained in a range, and the number of live keys in them. If there
  // is no such bucket, `lower` equals `upper`.
  struct CoveredRange {
    absl::string_view lower;
    absl::string_view upper;  // exclusive; empty means no bound
    int64_t live_keys = 0;
    int64_t dead_keys = 0;
    int64_t unskippable_dead_keys = 0;  // the dead keys in buckets that also have a live key
  };
  // Precondition: lower < upper, or `upper` is empty.
  CoveredRange FindCoveredRange(absl::string_view lower, absl::string_view upper) const;

  // Finds the first bucket that still holds the record of a deleted key, starting at the bucket
  // that contains `from`. Returns false if there is no such bucket.
  bool FindBucketWithDeadKeys(absl::string_view from, Segment* found) const;

  // Mutators.

  // Records that the newest version of `key` changes from `old_version` to `new_version`. Null
  // means that there is no version.
  void Update(absl::string_view key, const Version* old_version, const Version* new_version);

  // Lets Write() merge the buckets that have become empty so far into their neighbors.
  void ReleaseEmptyBuckets();

  // Creates a bucket boundary at `key`. Scans the bucket that contains `key`.
  absl::Status SplitAt(const Versions& versions, absl::string_view key);

  // Deletes every live key in `covered`.
  void Delete(const CoveredRange& covered, Position position);

  // Deletes the keys of `grant` with one update per bucket. Precondition: `keys` is sorted. For
  // each bucket, `keys` includes either all or none of its live keys. A grant ID of zero matches
  // every grant of the lease.
  void DeleteLeaseKeys(LeaseGrantId grant, absl::Span<const std::string> keys, Position position);

  bool has_changes() const { return has_changes_; }

  // Splits buckets that have more than `max_keys` keys or many dead keys, and merges small buckets.
  // Then adds every bucket that has changed since the previous Write() to `batch`. An unreadable
  // bucket is not split.
  absl::Status Write(const Versions& versions, uint32_t max_keys, storage::EngineBatch& batch);

  // Returns an immutable copy.
  std::shared_ptr<const Buckets> Freeze();

 private:
  struct Bucket {
    std::shared_ptr<const std::string> lower;
    uint32_t total_keys = 0;  // number of records in kCurrent
    uint32_t live_keys = 0;
    std::shared_ptr<const Deletions> deletions{};  // null if there are none
    bool is_dirty = false;                         // modified since the last Write()
    bool is_newly_empty = false;                   // emptied since the last ReleaseEmptyBuckets()

    uint32_t dead_keys() const { return total_keys - live_keys; }
  };
  struct Totals {
    int64_t total_keys = 0;
    int64_t live_keys = 0;
    int64_t deletions = 0;
    int64_t unskippable_dead_keys = 0;  // maintained only for chunks

    void Add(const Bucket& bucket, int sign);
  };
  // A group of adjacent buckets. It is copied when it is first modified after Freeze().
  struct Chunk {
    std::vector<Bucket> buckets;  // never empty
    Totals totals;
    bool is_dirty = false;
    bool is_frozen = false;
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
  bool has_changes_ = false;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_BUCKETS_H_
