// The encoding of the state machine's records in the engine. See "MVCC layout" in
// docs/internals/storage.md. The table lists the column, key, and value of each kind of record. A
// position consists of a revision and a sub-revision. A skip path is a list of pointers that speeds
// up historical reads (skip_path.h).
//
//   kCurrent  key                      -> the key's newest version or tombstone, and its skip path
//   kHistory  position, key            -> the kind of change, and the new and the replaced version
//             position, key            -> for a bulk delete: the upper bound of the range
//             position, key            -> for a bulk lease revocation: a page of the deleted keys
//   kMeta     "kv.format", "kv.state"  -> format number, which implies the cluster version;
//                                         applied slot, revision, compaction revision
//             "kv.alarms"              -> the alarms; absent until one is raised
//             "kv.rights"              -> auth users and roles (auth_store.h); absent until set
//             "kv.bucket." key         -> the bucket that starts at this key (buckets.h)
//             "kv.lease." id           -> a lease
//             "kv.attached." id, grant ID, key
//                                      -> position of the key's newest version, which is
//                                         attached to this lease
//             "kv.lease_state"         -> the leader's ballot, last grant ID, lease clock
//             "kv.dedup." ...          -> the deduplication table (dedup/records.h)
//             "kv.configurations"      -> cluster membership (StateMachine::configurations)
//             "kv.last_backup"         -> time and revision of the last backup
//             "kv.last_archive"        -> the same for the backup agent
//             "kv.logins." user        -> extended logins (auth/logins.h)
//             "kv.shard"               -> sharding state (shard/shard_record.h)
//             "kv.fence." number       -> a slot (shard/grant_fences.h)
//             "kv.standby"             -> the state of following etcd (standby/standby_record.h)
//             "kv.staged." number      -> a part of etcd's next revision (standby/standby.h)
//             "kv.balancer_version", "kv.balancers." name
//                                      -> what the balancers share (balancer_records.h)
//             "kv.time." revision      -> a time mark (time_index.h)
//
// Values are stored in the engine's value log, and versions hold their addresses.
//
// Numbers in values are little-endian (common/base/bytes.h). Positions in keys are big-endian, so
// that bytewise order matches numeric order. Decoders never read out of bounds and return false for
// malformed input. Decoded string views point into the input.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_FORMAT_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_FORMAT_H_

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "services/storage/engine/value_record.h"
#include "services/store/kv/model/key_range.h"
#include "services/store/kv/model/log_digest.h"
#include "services/store/kv/model/types.h"

namespace synod::kv {

// Identifies one change, like etcd's (main, sub) revision pair. `sub` is the zero-based index of
// the change within its revision. The default value means "no position" and sorts before every
// valid position.
struct Position {
  Revision revision = 0;
  uint32_t sub = 0;

  friend auto operator<=>(const Position&, const Position&) = default;
};

inline constexpr char kFormatKey[] = "kv.format";
inline constexpr char kStateKey[] = "kv.state";
inline constexpr char kAlarmsKey[] = "kv.alarms";
inline constexpr char kAuthKey[] = "kv.rights";
inline constexpr char kLeaseStateKey[] = "kv.lease_state";
inline constexpr char kConfigurationsKey[] = "kv.configurations";
inline constexpr char kLastBackupKey[] = "kv.last_backup";
inline constexpr char kLastArchiveKey[] = "kv.last_archive";
inline constexpr char kShardStateKey[] = "kv.shard";

// One version of a key: either the value written by a put or the tombstone left by a delete.
struct Version {
  Position position;
  Revision create_revision = 0;
  int64_t version = 0;  // zero for a tombstone, which has no lease and no value
  int64_t lease = 0;
  int64_t grant_id = 0;  // distinguishes grants that reuse the same lease ID
  // Empty unless the value is small or a ValueReader (versions.h) has fetched it.
  absl::string_view value{};
  storage::ValueExtent value_address{};  // location in the value log; empty for an empty value
  uint32_t plain_size = 0;  // nonzero if the value log holds the value in compressed form

  bool is_live() const { return version != 0; }
  Revision mod_revision() const { return position.revision; }
  // Returns the size of the plain value, even if it has not been fetched.
  size_t value_size() const {
    if (value_address.empty()) return value.size();
    return plain_size != 0 ? plain_size : value_address.size - storage::kValueHeaderBytes;
  }
};

KeyValueView ViewOf(absl::string_view key, const Version& version);
KeyValue ToKeyValue(const KeyValueView& view);
inline KeyValue ToKeyValue(absl::string_view key, const Version& version) {
  return ToKeyValue(ViewOf(key, version));
}

struct NewestRecord {  // a record in the kCurrent column
  Version version;
  absl::string_view skip_path;  // encoded SkipPath
};
std::string EncodeNewest(const NewestRecord& newest);
bool DecodeNewest(absl::string_view bytes, NewestRecord* newest);

// A version, together with the position of the bulk delete (buckets.h) that removed it, if any.
struct VersionLifetime {
  Version version;
  Position bulk_deleted_at;  // position of the bulk delete that removed it, or Position()

  // Returns the position at which the version became invisible to reads, or Position() if it is not
  // a tombstone and no bulk delete removed it.
  Position dead_since() const { return version.is_live() ? bulk_deleted_at : version.position; }
};

// Describes how a command changed one key, or all live keys in a range. Watches read the new
// version. Historical reads use the replaced version instead, so that compaction can drop all older
// records.
struct HistoryRecord {
  enum class Kind : uint8_t { kPut, kDelete, kDeleteRange, kDeleteKeys };

  Kind kind = Kind::kPut;
  Position skip_pointer{};                    // see SkipPath::skip_pointer()
  std::optional<VersionLifetime> replaced{};  // unset if there is no readable older version
  // The new version, without its position. Set if and only if `kind` is kPut.
  std::optional<Version> written{};
  absl::string_view upper{};  // kDeleteRange and kDeleteKeys; exclusive, empty if unbounded
  absl::string_view keys{};   // kDeleteKeys only: sorted keys, encoded with AppendBytes()
};
// A history record is stored under a key that consists of the position and the user key, so the
// record does not repeat them.
std::string EncodeHistory(const HistoryRecord& record);
bool DecodeHistory(absl::string_view bytes, HistoryRecord* record);
std::string HistoryKey(Position position, absl::string_view key = {});
bool DecodeHistoryKey(absl::string_view bytes, Position* position, absl::string_view* key);

// A bulk delete, as recorded in one of the buckets that it affected.
struct Deletion {
  Position position;
  uint32_t key_count = 0;  // number of keys whose newest version was removed by this deletion
  int64_t lease = 0;       // if nonzero, only keys attached to this lease were deleted
  int64_t grant_id = 0;    // if nonzero, only those of this grant
};
using Deletions = std::vector<Deletion>;  // sorted by position

struct BucketRecord {
  uint32_t total_keys = 0;
  uint32_t live_keys = 0;
  Deletions deletions;
};
std::string EncodeBucket(uint32_t total_keys, uint32_t live_keys, const Deletions* deletions);
bool DecodeBucket(absl::string_view bytes, BucketRecord* record);
std::string BucketKey(absl::string_view lower);
absl::string_view LowerBoundOfBucket(absl::string_view key);
// Returns a key greater than all bucket keys.
std::string BucketKeysEnd();

// The stored form of a lease. The ID is in the record's key; IDs sort as unsigned numbers.
struct LeaseRecord {
  int64_t id = 0;
  int64_t grant_id = 0;
  int64_t ttl = 0;          // seconds
  int64_t deadline_ms = 0;  // on the lease clock (leases.h); zero if there is no checkpoint
  // Lower bound of the keys that are still attached. A revocation deletes keys in batches and
  // raises this bound after each batch.
  std::string first_key{};
  // The version of the shard map for which `first_key` holds. A revocation skips the keys that are
  // frozen or being imported, and a later map can make them writable.
  int64_t map_version = 0;
  std::string owner{};  // the user who granted the lease; empty without authentication
};
std::string EncodeLease(const LeaseRecord& lease);
bool DecodeLease(absl::string_view key, absl::string_view bytes, LeaseRecord* lease);
std::string LeaseKey(int64_t id);
// Returns a key greater than all lease keys.
std::string LeaseKeysEnd();

// Encoding of the lease index, which lists the keys attached to each lease.
std::string LeaseIndexKey(int64_t lease, int64_t grant_id, absl::string_view key = {});
std::string EncodeLeaseIndexValue(Position position);
bool DecodeLeaseIndexValue(absl::string_view bytes, Position* position);
// Returns the first key after the index records of `grant`. The IDs sort as unsigned numbers.
std::string LeaseIndexEnd(LeaseGrantId grant);
// These functions extract the parts of a result of LeaseIndexKey().
LeaseGrantId GrantOfLeaseIndexKey(absl::string_view index_key);
absl::string_view UserKeyOfLeaseIndexKey(absl::string_view index_key);

// The Paxos ballot of a leader, which consists of a round number and the leader's node ID.
struct LeaderBallot {
  uint64_t round = 0;  // zero if there is no ballot
  NodeId node;

  friend auto operator<=>(const LeaderBallot&, const LeaderBallot&) = default;
};

// Lease state that is not specific to any one lease.
struct LeaseState {
  LeaderBallot ballot{};      // the leader that most recently took over the leases
  int64_t last_grant_id = 0;  // the highest grant ID assigned so far
  int64_t time_ms = 0;        // current value of the lease clock (leases.h)
};
std::string EncodeLeaseState(const LeaseState& state);
bool DecodeLeaseState(absl::string_view bytes, LeaseState* state);

// The state record, which is rewritten in every batch.
struct State {
  Slot applied;
  uint64_t batch_number = 0;  // number of batches written
  Revision revision = 1;
  Revision compact_revision = -1;    // -1 before the first compaction
  Revision last_empty_revision = 0;  // newest revision that changed no key
  LogDigest log_digest{};
  // Not encoded in the state record, because the format record determines it.
  ClusterVersion cluster_version = kInitialClusterVersion;
};
std::string EncodeState(const State& state);
bool DecodeState(absl::string_view bytes, State* state);

std::string EncodeBackupRecord(const BackupRecord& backup);
bool DecodeBackupRecord(absl::string_view bytes, BackupRecord* backup);

std::string EncodeFormat(ClusterVersion version);
bool DecodeFormat(absl::string_view bytes, uint32_t* format);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_FORMAT_H_
