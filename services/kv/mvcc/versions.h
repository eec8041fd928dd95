// Where the versions of keys are read from: the engine, or the engine beneath a batch that is still
// being built (write_set.h). And what every read is made of: a walk over the keys that were live at
// a revision.
//
// Status codes of all calls: DataLoss when stored bytes are missing or damaged; OutOfRange when the
// history asked for has been dropped since the view was taken; else the engine's own.
#ifndef SYNOD_SERVICES_KV_MVCC_VERSIONS_H_
#define SYNOD_SERVICES_KV_MVCC_VERSIONS_H_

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
#include "services/kv/key_range.h"
#include "services/kv/mvcc/buckets.h"
#include "services/kv/mvcc/format.h"
#include "services/kv/mvcc/version_cache.h"
#include "services/kv/read/request_budget.h"
#include "services/storage/engine/engine.h"

namespace synod::kv {

class Versions {
 public:
  // Returns false to end the walk.
  using BytesVisitor = absl::FunctionRef<bool(absl::string_view key, absl::string_view bytes)>;

  virtual ~Versions() = default;

  // The encoded Newest of `key`; false when there is none.
  virtual absl::StatusOr<bool> GetNewest(absl::string_view key, std::string* bytes) const = 0;

  // The same for every key of [lower, upper), in order; an empty `upper` means "to the end".
  virtual absl::Status WalkNewest(absl::string_view lower, absl::string_view upper,
                                  BytesVisitor visit) const = 0;

  // The encoded HistoryRecord of `key` at `position`, which a newer version refers to: it must be
  // there.
  virtual absl::Status GetHistory(Position position, absl::string_view key,
                                  std::string* bytes) const = 0;

  // The large value that a put of `key` wrote at `position`: it must be there.
  virtual absl::Status GetValue(Position position, absl::string_view key,
                                std::string* value) const = 0;

  // Every record from `from` up to `to`, in order.
  using HistoryVisitor = absl::FunctionRef<bool(Position position, absl::string_view key,
                                                const HistoryRecord& record)>;
  virtual absl::Status WalkHistory(Position from, Position to, HistoryVisitor visit) const = 0;

  // Records of kMeta: what stands beside the keys.
  virtual absl::StatusOr<bool> GetMeta(absl::string_view key, std::string* bytes) const = 0;
  virtual absl::Status WalkMeta(absl::string_view lower, absl::string_view upper,
                                BytesVisitor visit) const = 0;

  // Of the same state.
  virtual const Buckets& buckets() const = 0;
};

// Versions of an engine or of a snapshot of one.
class EngineVersions final : public Versions {
 public:
  // Newest versions that the engine need not be asked for, and the last batch that `reader` shows.
  struct CacheRef {
    const VersionCache* cache = nullptr;
    uint64_t batch = std::numeric_limits<uint64_t>::max();
  };

  // `dropped`: the highest revision whose history may have been dropped; it may rise meanwhile.
  EngineVersions(const storage::EngineReader& reader, const Buckets& buckets,
                 const std::atomic<Revision>& dropped, CacheRef cached)
      : reader_(reader), buckets_(buckets), dropped_(dropped), cached_(cached) {}

  absl::StatusOr<bool> GetNewest(absl::string_view key, std::string* bytes) const override;
  absl::Status WalkNewest(absl::string_view lower, absl::string_view upper,
                          BytesVisitor visit) const override;
  absl::Status GetHistory(Position position, absl::string_view key,
                          std::string* bytes) const override;
  absl::Status GetValue(Position position, absl::string_view key,
                        std::string* value) const override;
  absl::Status WalkHistory(Position from, Position to, HistoryVisitor visit) const override;
  absl::StatusOr<bool> GetMeta(absl::string_view key, std::string* bytes) const override;
  absl::Status WalkMeta(absl::string_view lower, absl::string_view upper,
                        BytesVisitor visit) const override;
  const Buckets& buckets() const override { return buckets_; }

 private:
  absl::Status Walk(storage::Column column, absl::string_view lower, absl::string_view upper,
                    BytesVisitor visit) const;

  const storage::EngineReader& reader_;
  const Buckets& buckets_;
  const std::atomic<Revision>& dropped_;
  const CacheRef cached_;
};

// The state that a read sees: what was written below this position.
using ReadBound = Position;
inline constexpr ReadBound kNewest{std::numeric_limits<Revision>::max(), 0};
constexpr ReadBound After(Revision revision) {
  return {revision + 1, 0};
}

// Puts the value of `version` into it when it lies apart; `bytes` holds it then.
absl::Status FetchValue(const Versions& versions, absl::string_view key, Version* version,
                        std::string* bytes);

// Returns the lease with this ID, or nullopt if there is none.
absl::StatusOr<std::optional<LeaseRecord>> ReadLease(const Versions& versions, int64_t id);

// Visits the keys of a kDeleteKeys record in ascending order until `visit` returns false.
absl::Status WalkDeletedKeys(const HistoryRecord& record,
                             absl::FunctionRef<bool(absl::string_view key)> visit);

// How a walk reads.
struct ReadOptions {
  ReadBound until = kNewest;        // its revision is not below the compaction floor
  bool fetch_values = false;        // those that lie apart
  RequestBudget* budget = nullptr;  // pays for steps into the history; the walk ends with it
};

// Calls `visit` in key order for every key of `range` that was live then, until it returns false. A
// read of the newest state touches no history.
using VersionVisitor = absl::FunctionRef<bool(absl::string_view key, const Version& version)>;
absl::Status WalkLive(const Versions& versions, KeyRange range, const ReadOptions& options,
                      VersionVisitor visit);

// How many keys were live then. Of the newest state in time that hardly grows with their number; of
// an older one in the time to look at what has happened since, or at all of them, if that is less.
absl::StatusOr<int64_t> CountLive(const Versions& versions, KeyRange range, ReadBound until,
                                  RequestBudget& budget);

absl::Status WalkLiveIn(const Versions& versions, const Span& span, const ReadOptions& options,
                        VersionVisitor visit);
// The parts of `span` before and behind the buckets that lie wholly in it.
std::array<Span, 2> EdgesOf(const Span& span, const Buckets::CoveredRange& covered);

absl::Status CorruptRecordError(absl::string_view what, absl::string_view key);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_VERSIONS_H_
