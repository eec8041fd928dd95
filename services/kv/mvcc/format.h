// The bytes of the state machine in the engine. docs/storage.md, "MVCC layout", has the tables.
//
//   kCurrent  key                      -> the key's newest version or tombstone, and its skip path
//   kHistory  position, key            -> what happened, and the version that it replaced
//             position, key            -> for a large delete: from this key up to which one
//             position, key            -> for a large revocation: a page of the deleted keys
//   kValues   position, key            -> a large value, where a put wrote it
//   kMeta     "kv.format", "kv.state"  -> format number; applied slot, revision, compaction floor
//             "kv.alarms"              -> the alarms; absent when there never was one
//             "kv.rights"              -> users and roles (auth_store.h); likewise
//             "kv.bucket." key         -> the keys from this one on (buckets.h)
//             "kv.replaced." position, position, key
//                                      -> from when on no newer state needs a large value, which
//             "kv.lease." id           -> a lease
//             "kv.attached." id, grant, key
//                                      -> position of the key's newest version, which has the lease
//             "kv.lease_state"         -> the leader's ballot, number of grants, lease time
//             "kv.dedup." ...          -> the deduplication table (dedup/records.h)
//             "kv.configurations"      -> who the members are (StateMachine::configurations)
//
// Numbers in values are little-endian (common/base/bytes.h); positions in keys are big-endian, so
// that bytewise order is numeric order. Decoders never read outside their input and return false
// for bytes that no encoder wrote; what they return points into the input.
#ifndef SYNOD_SERVICES_KV_MVCC_FORMAT_H_
#define SYNOD_SERVICES_KV_MVCC_FORMAT_H_

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "services/kv/mvcc/position.h"
#include "services/kv/types.h"

namespace synod::kv {

inline constexpr uint32_t kStateFormat = 6;
inline constexpr char kFormatKey[] = "kv.format";
inline constexpr char kStateKey[] = "kv.state";
inline constexpr char kAlarmsKey[] = "kv.alarms";
inline constexpr char kAuthKey[] = "kv.rights";
inline constexpr char kLeaseStateKey[] = "kv.lease_state";
inline constexpr char kConfigurationsKey[] = "kv.configurations";

// One version of a key: what a put wrote, or the tombstone of a delete.
struct Version {
  Position position;
  Revision create_revision = 0;
  int64_t version = 0;  // zero: a tombstone, with no lease and no value
  int64_t lease = 0;
  int64_t grant = 0;          // Lease::grant of `lease`
  absl::string_view value{};  // empty when it lies apart
  Position value_position{};  // where a large value lies in kValues; Position(): nowhere

  bool live() const { return version != 0; }
  Revision mod_revision() const { return position.revision; }
};

KeyValueView ViewOf(absl::string_view key, const Version& version);
KeyValue ToKeyValue(const KeyValueView& view);
inline KeyValue ToKeyValue(absl::string_view key, const Version& version) {
  return ToKeyValue(ViewOf(key, version));
}

struct NewestRecord {
  Version version;
  absl::string_view path;  // SkipPath's bytes
};
std::string EncodeNewest(const NewestRecord& newest);
bool DecodeNewest(absl::string_view bytes, NewestRecord* newest);

// A version that another one replaced, and what had become of it by then.
struct ReplacedVersion {
  Version version;
  Position bulk_deleted_at;  // when a large delete took it; Position(): it was live, or a tombstone

  // From when on no read finds it; Position() while it was live until it was replaced.
  Position dead_since() const { return version.live() ? bulk_deleted_at : version.position; }
};

// What a command did to one key, or to all live ones of a range. The version written is not in it:
// it is in kCurrent while it is the newest, afterwards in the key's next record.
struct HistoryRecord {
  enum class Kind : uint8_t { kPut, kDelete, kDeleteRange, kDeleteKeys };

  Kind kind = Kind::kPut;
  Position jump{};  // SkipPath::jump
  std::optional<ReplacedVersion>
      replaced{};             // none: no read above the floor finds an older version
  absl::string_view upper{};  // kDeleteRange, kDeleteKeys: excluded; empty: to the end
  absl::string_view keys{};   // kDeleteKeys only: ascending, encoded with AppendBytes
};
// Position and key are not in the value: they are the key. Keys of kValues have the same form.
std::string EncodeHistory(const HistoryRecord& record);
bool DecodeHistory(absl::string_view bytes, HistoryRecord* record);
std::string HistoryKey(Position position, absl::string_view key = {});
bool DecodeHistoryKey(absl::string_view bytes, Position* position, absl::string_view* key);

// A large value that the version at `replaced` did without: of use to reads below it only.
std::string ReplacedValueKey(Position replaced, absl::string_view value_key = {});
// The key in kValues, of a key that ReplacedValueKey made.
absl::string_view ValueKeyOf(absl::string_view replaced_value_key);

// Many keys deleted at one position.
struct Deletion {
  Position position;
  uint32_t keys = 0;  // whose newest version it took
  int64_t lease = 0;  // if nonzero, only keys attached to this lease were deleted
};
using Deletions = std::vector<Deletion>;  // ascending

struct BucketRecord {
  uint32_t keys = 0;
  uint32_t live = 0;
  Deletions deletions;
};
std::string EncodeBucket(uint32_t keys, uint32_t live, const Deletions* deletions);
bool DecodeBucket(absl::string_view bytes, BucketRecord* record);
std::string BucketKey(absl::string_view lower);
absl::string_view LowerBoundOfBucket(absl::string_view key);
// Above the keys of all buckets.
std::string BucketKeysEnd();

// The stored form of a lease. The ID is in the record's key; IDs sort as unsigned numbers.
struct LeaseRecord {
  int64_t id = 0;
  int64_t grant = 0;
  int64_t ttl = 0;          // seconds
  int64_t deadline_ms = 0;  // in lease time (leases.h); zero if there is no checkpoint
  std::string first_key{};  // lower bound of the live keys; raised by a partial revocation
};
std::string EncodeLease(const LeaseRecord& lease);
bool DecodeLease(absl::string_view key, absl::string_view bytes, LeaseRecord* lease);
std::string LeaseKey(int64_t id);
// Above the keys of all leases.
std::string LeaseKeysEnd();

// Key and value of a record in the index of a lease's keys.
std::string AttachedKey(int64_t lease, int64_t grant, absl::string_view key = {});
std::string EncodeAttached(Position position);
bool DecodeAttached(absl::string_view bytes, Position* position);
// The user's key, of a key that AttachedKey made.
absl::string_view KeyOfAttached(absl::string_view attached_key);

// The ballot of a leader: its round and its node.
struct LeaderBallot {
  uint64_t round = 0;  // zero: none
  NodeId node;

  friend auto operator<=>(const LeaderBallot&, const LeaderBallot&) = default;
};

// State that all leases share.
struct LeaseState {
  LeaderBallot ballot{};  // the leader that took over the leases last
  int64_t grants = 0;     // the highest grant number so far
  int64_t time_ms = 0;    // lease time (leases.h)
};
std::string EncodeLeaseState(const LeaseState& state);
bool DecodeLeaseState(absl::string_view bytes, LeaseState* state);

// What every batch rewrites.
struct State {
  Slot applied;
  uint64_t batch = 0;  // their number
  Revision revision = 1;
  Revision floor = -1;               // of compaction: etcd's compact revision, -1 before the first
  Revision last_empty_revision = 0;  // the newest one that changed no key (dedup/table.h)
};
std::string EncodeState(const State& state);
bool DecodeState(absl::string_view bytes, State* state);

std::string EncodeFormat();
bool DecodeFormat(absl::string_view bytes, uint32_t* format);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_FORMAT_H_
