// The names of an archive's objects and the records in its segments.
// docs/internals/archive-format.md explains the format and its terms. Times are Unix milliseconds.
//
// The functions are thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_LAYOUT_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_LAYOUT_H_

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <variant>

#include "absl/strings/string_view.h"
#include "common/base/bytes.h"
#include "common/base/cluster_uuid.h"
#include "services/store/kv/model/types.h"

namespace synod::archive {

// Identifies a series of objects, which is a base or a run.
struct SeriesId {
  int64_t start_ms = 0;
  int64_t nonce = 0;  // Random and not negative.

  friend auto operator<=>(const SeriesId&, const SeriesId&) = default;
};
inline constexpr uint64_t kNonceLimit = 1'000'000'000'000;

// Everything that the name of an object states.
struct Object {
  enum class Kind : uint8_t { kSegment, kPart, kManifest, kHead };

  ClusterUuid cluster = {};
  Kind kind = Kind::kSegment;
  SeriesId series = {};
  // The remaining fields are 0 for a head.
  int64_t index = 0;  // The position in the series.
  // The last whole revision before and after the object. In a base, both are its revision.
  kv::Revision from_revision = 0;
  kv::Revision to_revision = 0;
  // The times of the first and last mark, or 0 without marks. In a base, both are its time.
  int64_t first_ms = 0;
  int64_t last_ms = 0;
  int64_t bytes = 0;  // The size before compression.

  // Reverses Name(). Returns nothing for any other name, so that foreign files are ignored.
  static std::optional<Object> Parse(absl::string_view name);
  std::string Name() const;
  // Like Name(), but with a wildcard for the fields after `index`.
  std::string Pattern() const;
  // Returns the common prefix of the names with this cluster and kind.
  std::string Directory() const;
  Object Head() const { return {cluster, Kind::kHead, series}; }
};

// No write through `revision` happened after `time_ms`.
struct Mark {
  kv::Revision revision = 0;
  int64_t time_ms = 0;

  friend auto operator<=>(const Mark&, const Mark&) = default;
};

// No change between this record and the next of its type happened before `time_ms`.
struct EarliestTime {
  int64_t time_ms = 0;    // 0 if unknown.
  bool is_final = false;  // The same holds for all later changes.
};

// Several shards have used `revision` for different writes.
struct SharedRevision {
  kv::Revision revision = 0;

  // Returns whether a write of one shard after `target` may have happened before the write of
  // another shard at or just after `target`. A shard passes each revision by a write of its own or
  // by following another shard, so all later writes follow a write whose revision is not shared.
  bool Blurs(kv::Revision target) const { return revision == target || revision == target + 1; }
};

// The contents of a head.
struct HeadContents {
  Object newest;
  Mark history_mark = {};  // See ChangesResponse. Zero in a base.

  static std::optional<HeadContents> Parse(absl::string_view text);
  std::string Encode() const;
};

// Returns the name of the object that closes the archive of a cluster that was rolled back.
std::string RollbackMarkerName(ClusterUuid cluster);
// Returns the name of the object that closes an archive that two copies of a cluster have written.
std::string DivergenceMarkerName(ClusterUuid cluster);

struct LeaseRecord {
  int64_t id = 0;
  int64_t ttl_seconds = 0;  // 0 if the lease has ended.
};

struct AuthRecord {
  absl::string_view encoded;  // See kv::AuthStore::Encode().
};

// A put that has kept the value of the key's previous version. `pair.value` is empty.
struct KeptValue {
  kv::KeyValueView pair;
};

struct ShardMapRecord {
  absl::string_view encoded;  // A synod.sharding.v1.ShardMap.
};

// A key with version 0 is a deletion. The order of the alternatives is part of the format.
using Record = std::variant<kv::KeyValueView, LeaseRecord, AuthRecord, Mark, EarliestTime,
                            SharedRevision, KeptValue, ShardMapRecord>;

// Returns null unless `record` changes a key.
const kv::KeyValueView* PairOf(const Record& record);

void AppendRecord(const Record& record, std::string& out);
// Returns nothing if the input is malformed. The strings point into the input.
std::optional<Record> ReadRecord(ByteReader& input);

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_LAYOUT_H_
