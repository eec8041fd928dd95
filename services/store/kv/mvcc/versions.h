// The interface for reading versions of keys. One implementation reads from the storage engine.
// Another also sees a batch of pending writes (write_set.h). The record types are defined in
// format.h. This file also declares the basic read operation, which visits the keys that were live
// (present and not deleted) at a given revision.
//
// All methods return DataLoss if stored data is missing or corrupt. They return OutOfRange if a
// compaction has dropped the requested history. Other errors come from the engine.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_VERSIONS_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_VERSIONS_H_

#include <array>
#include <atomic>
#include <cstdint>
#include <limits>
#include <optional>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/model/key_range.h"
#include "services/store/kv/mvcc/buckets.h"
#include "services/store/kv/mvcc/damage.h"
#include "services/store/kv/mvcc/format.h"
#include "services/store/kv/mvcc/history_cache.h"
#include "services/store/kv/mvcc/key_ownership.h"
#include "services/store/kv/mvcc/version_cache.h"

namespace synod::kv {

class Versions {
 public:
  // Returns false to end the walk.
  using BytesVisitor = absl::FunctionRef<bool(absl::string_view key, absl::string_view bytes)>;

  virtual ~Versions() = default;

  // Reads the encoded NewestRecord of `key`. Returns false if there is none.
  virtual absl::StatusOr<bool> GetNewest(absl::string_view key, std::string* bytes) const = 0;

  // Visits the encoded NewestRecord of every key in [lower, upper), in order. An empty `upper`
  // means no bound.
  virtual absl::Status WalkNewest(absl::string_view lower, absl::string_view upper,
                                  BytesVisitor visit) const = 0;

  // Reads the encoded HistoryRecord of `key` at `position`. `position` comes from a newer version
  // of the key, so the record must exist.
  virtual absl::Status GetHistory(Position position, absl::string_view key,
                                  std::string* bytes) const = 0;

  // Reads from the value log. See storage::EngineReader::ReadValues().
  virtual absl::StatusOr<std::string> ReadValues(storage::ValueExtent extent) const = 0;

  // See storage::EngineReader::PrefetchValues().
  virtual bool PrefetchValues(storage::ValueExtent /*extent*/) const { return false; }

  // Returns a good copy of a damaged value. See DamageHandler::RepairValue().
  virtual absl::StatusOr<std::string> RepairValue(const DamagedValue& value,
                                                  bool /*must_wait*/) const {
    return LostValueError(value);
  }

  // Visits every history record in [from, to), in order.
  using HistoryVisitor = absl::FunctionRef<bool(Position position, absl::string_view key,
                                                const HistoryRecord& record)>;
  virtual absl::Status WalkHistory(Position from, Position to, HistoryVisitor visit) const = 0;

  // Accessors for the records in the kMeta column.
  virtual absl::StatusOr<bool> GetMeta(absl::string_view key, std::string* bytes) const = 0;
  virtual absl::Status WalkMeta(absl::string_view lower, absl::string_view upper,
                                BytesVisitor visit) const = 0;

  // Returns the buckets (buckets.h) that match the state visible to this object.
  virtual const Buckets& buckets() const = 0;

  // Returns the cache that historical reads may use, or null.
  virtual HistoryCache* history_cache() const { return nullptr; }

  // Returns null if the store has never been sharded.
  virtual const KeyOwnership* ownership() const { return nullptr; }
  // Returns the sorted CommandHeader::lease_grants of the command that is being applied, if any.
  virtual absl::Span<const LeaseGrantId> lease_grants() const { return {}; }
};

// Reads versions from an engine or an engine snapshot.
class EngineVersions final : public Versions {
 public:
  // An optional cache of the newest versions. `batch` is the number of the last write batch that is
  // visible through `reader`; cache entries from later batches are ignored.
  struct CacheRef {
    const VersionCache* cache = nullptr;
    uint64_t batch = std::numeric_limits<uint64_t>::max();
    HistoryCache* history_cache = nullptr;
  };

  // `dropped_revision` is the highest revision whose history may have been dropped. It may increase
  // concurrently.
  EngineVersions(const storage::EngineReader& reader, const Buckets& buckets,
                 const std::atomic<Revision>& dropped_revision, CacheRef cache_ref)
      : reader_(reader),
        buckets_(buckets),
        dropped_revision_(dropped_revision),
        cache_ref_(cache_ref) {}

  absl::StatusOr<bool> GetNewest(absl::string_view key, std::string* bytes) const override;
  absl::Status WalkNewest(absl::string_view lower, absl::string_view upper,
                          BytesVisitor visit) const override;
  absl::Status GetHistory(Position position, absl::string_view key,
                          std::string* bytes) const override;
  absl::StatusOr<std::string> ReadValues(storage::ValueExtent extent) const override;
  bool PrefetchValues(storage::ValueExtent extent) const override {
    return reader_.PrefetchValues(extent);
  }
  absl::Status WalkHistory(Position from, Position to, HistoryVisitor visit) const override;
  absl::StatusOr<bool> GetMeta(absl::string_view key, std::string* bytes) const override;
  absl::Status WalkMeta(absl::string_view lower, absl::string_view upper,
                        BytesVisitor visit) const override;
  const Buckets& buckets() const override { return buckets_; }
  HistoryCache* history_cache() const override { return cache_ref_.history_cache; }
  absl::StatusOr<std::string> RepairValue(const DamagedValue& value, bool must_wait) const override;

  const KeyOwnership* ownership() const override { return ownership_; }
  void set_ownership(const KeyOwnership* ownership) { ownership_ = ownership; }

  void set_damage_handler(DamageHandler* handler) { damage_handler_ = handler; }
  DamageHandler* damage_handler() const { return damage_handler_; }  // May be null.

 private:
  absl::Status Walk(storage::Column column, absl::string_view lower, absl::string_view upper,
                    BytesVisitor visit) const;

  const storage::EngineReader& reader_;
  const Buckets& buckets_;
  const std::atomic<Revision>& dropped_revision_;
  const CacheRef cache_ref_;
  DamageHandler* damage_handler_ = nullptr;
  const KeyOwnership* ownership_ = nullptr;
};

// The range of revisions that can be read.
struct RevisionBounds {
  Revision revision = 1;           // newest revision
  Revision compact_revision = -1;  // oldest readable revision
};

// The point in the history at which a read takes place. The read sees all changes before this
// position (format.h), and no others.
using ReadBound = Position;
inline constexpr ReadBound kNewest{std::numeric_limits<Revision>::max(), 0};
constexpr ReadBound ReadBoundAfter(Revision revision) {
  return {revision + 1, 0};
}

// kStored leaves a compressed value as it is. Scrubbing, garbage collection, repairs and backups
// use that form.
enum class ValueForm : uint8_t { kPlain, kStored };

// Reads the values that are stored out of line. While the requested values follow each other in the
// value log, as those of a watch do, the reader fetches many of them at once. Not thread-safe.
class ValueReader {
 public:
  explicit ValueReader(const Versions& versions, ValueUse use = ValueUse::kDecision,
                       ValueForm form = ValueForm::kPlain)
      : versions_(versions), use_(use), form_(form) {}

  // Sets `version->value` if necessary. The value is valid until the next call. Repairs a
  // damaged value in the value log, or returns LostValueError().
  absl::Status Fetch(absl::string_view key, Version* version) {
    absl::Status status = FetchLocal(version);
    if (!status.ok()) status = Repair(key, version, status);
    return status;
  }
  // Like Fetch(), but returns DataLoss instead of repairing the value.
  absl::Status FetchLocal(Version* version);

 private:
  absl::Status Repair(absl::string_view key, Version* version, const absl::Status& cause);
  absl::Status FillBuffer(storage::ValueExtent address);
  // Sets `version->value` from its stored bytes. Returns false if they cannot be decompressed.
  bool SetValue(absl::string_view stored, Version* version);

  const Versions& versions_;
  const ValueUse use_;
  const ValueForm form_;
  std::string plain_;  // the last value, if it was compressed
  std::string buffer_;
  storage::ValueExtent buffered_;  // the part of the value log that is in `buffer_`
  size_t used_bytes_ = 0;          // total size of the records returned from `buffer_`
};

// Returns the lease with this ID, or nullopt if there is none. A shard other than the root stores
// no leases, so its result has only the IDs from Versions::lease_grants().
absl::StatusOr<std::optional<LeaseRecord>> ReadLease(const Versions& versions, int64_t id);

// Visits the keys of a kDeleteKeys record in ascending order until `visit` returns false.
absl::Status WalkDeletedKeys(const HistoryRecord& record,
                             absl::FunctionRef<bool(absl::string_view key)> visit);

// Finds the newest version of `key` before `read_bound` by walking the history backward from
// `start`. Returns false if there is no such version. Precondition: `start` >= `read_bound`. The
// walk visits only records that are newer than the compaction revision. `*found` points into
// `*bytes`.
absl::StatusOr<bool> FindOlderVersion(const Versions& versions, absl::string_view key,
                                      Position start, ReadBound read_bound, VersionLifetime* found,
                                      std::string* bytes);

// Options for WalkLiveKeys() and WalkLiveKeysInSpan().
struct ReadOptions {
  ReadBound read_bound = kNewest;  // must not be below the compaction revision
  bool keys_suffice = false;       // the visitor ignores the version, so it may get a newer one
};

// Calls `visit` in key order for every key in `range` that was live at `options.read_bound`. Stops
// if `visit` returns false. A read of the newest state does not access the history.
using VersionVisitor = absl::FunctionRef<bool(absl::string_view key, const Version& version)>;
absl::Status WalkLiveKeys(const Versions& versions, KeyRange range, const ReadOptions& options,
                          VersionVisitor visit);

// Returns the number of keys in `range` that were live at `read_bound`. For the newest state, the
// running time is nearly independent of the count. For an older state, the running time is
// proportional to the number of later changes or the number of keys, whichever is smaller.
// For the later pages of a list, only the keys since the previous page count (history_cache.h).
absl::StatusOr<int64_t> CountLiveKeys(const Versions& versions, KeyRange range,
                                      ReadBound read_bound);

absl::Status WalkLiveKeysInSpan(const Versions& versions, const Span& span,
                                const ReadOptions& options, VersionVisitor visit);
// Visits the keys of `span` that are live now. Skips `empty_keys`, which must have no live key, so
// that the operations of a transaction do not step over the same deleted keys again.
absl::Status WalkLiveKeysExcept(const Versions& versions, const Span& span,
                                const KeySet& empty_keys, VersionVisitor visit);
// Returns the parts of `span` to the left and right of `covered`, which must be the key range of
// the buckets that lie entirely within `span`.
std::array<Span, 2> EdgesOf(const Span& span, const Buckets::CoveredRange& covered);

absl::Status CorruptRecordError(absl::string_view what, absl::string_view key);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_VERSIONS_H_
