// Plain value types for etcd's data model. They are the inputs and outputs of the state machine.
//
// Field meanings and limits follow etcd v3. README.md lists the supported API. The API layer
// converts these types to and from protobuf messages. Every field has a default initializer, so
// designated initializers may omit fields. Revisions are int64, as in etcd's wire format, and an
// empty store has revision 1.
#ifndef SYNOD_SERVICES_STORE_KV_MODEL_TYPES_H_
#define SYNOD_SERVICES_STORE_KV_MODEL_TYPES_H_

#include <compare>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "services/store/kv/model/cluster_version.h"

namespace synod::kv {

using Revision = int64_t;

struct KeyValue {
  std::string key{};
  std::string value{};
  Revision create_revision = 0;
  Revision mod_revision = 0;
  int64_t version = 0;
  int64_t lease = 0;

  friend bool operator==(const KeyValue&, const KeyValue&) = default;
};

// A key-value pair that does not own its strings. Each function that provides a KeyValueView
// documents how long the strings remain valid.
struct KeyValueView {
  absl::string_view key{};
  absl::string_view value{};
  Revision create_revision = 0;
  Revision mod_revision = 0;
  int64_t version = 0;
  int64_t lease = 0;
};

// Receives the key-value pairs of a range one at a time, in order. `view` is valid only during the
// call.
using KeyValueSink = absl::FunctionRef<void(const KeyValueView& view)>;

enum class SortOrder : uint8_t { kNone, kAscend, kDescend };
enum class SortTarget : uint8_t { kKey, kVersion, kCreate, kMod, kValue };

struct RangeRequest {
  std::string key{};
  std::string range_end{};
  int64_t limit = 0;
  Revision revision = 0;
  SortOrder sort_order = SortOrder::kNone;
  SortTarget sort_target = SortTarget::kKey;
  bool serializable = false;
  bool keys_only = false;
  bool count_only = false;
  Revision min_mod_revision = 0;
  Revision max_mod_revision = 0;
  Revision min_create_revision = 0;
  Revision max_create_revision = 0;
  bool skip_count = false;  // do not count the keys beyond `limit`; not stored in the log
  // The number of changes of `revision` + 1 that the read also sees. Not stored in the log.
  int64_t sub_revision = 0;
};

// A read at a fixed point of the history that stands in for the key-value pairs of a response. The
// member that responds to the client executes it. Null if the response is complete.
using DeferredRead = std::shared_ptr<const RangeRequest>;

struct RangeResponse {
  std::vector<KeyValue> kvs{};
  bool more = false;
  int64_t count = 0;
  DeferredRead deferred{};  // replaces all other fields
};

struct PutRequest {
  std::string key{};
  std::string value{};
  int64_t lease = 0;
  bool prev_kv = false;
  bool ignore_value = false;
  bool ignore_lease = false;
  int64_t plain_size = 0;  // nonzero if `value` is compressed (value_compression.h)
};

struct PutResponse {
  std::optional<KeyValue> prev_kv{};
  DeferredRead deferred{};  // replaces `prev_kv`
};

struct DeleteRangeRequest {
  std::string key{};
  std::string range_end{};
  bool prev_kv = false;
};

struct DeleteRangeResponse {
  int64_t deleted = 0;
  std::vector<KeyValue> prev_kvs{};
  DeferredRead deferred{};  // replaces `prev_kvs`
};

enum class CompareResult : uint8_t { kEqual, kGreater, kLess, kNotEqual };
enum class CompareTarget : uint8_t { kVersion, kCreate, kMod, kValue, kLease };

struct Compare {
  CompareResult result = CompareResult::kEqual;
  CompareTarget target = CompareTarget::kVersion;
  std::string key{};
  std::string range_end{};
  int64_t number = 0;   // operand for kVersion, kCreate, kMod and kLease
  std::string value{};  // operand for kValue
};

// The outcomes that the value comparisons of a transaction had at `revision`, for each key and in
// all branches. Replicas use them instead of reading the values, which may be lost by then.
struct ValueChecks {
  enum class Outcome : uint8_t { kHolds, kFails, kUnknown };
  // Applies up to the start of the next run, even if that is in a later comparison.
  struct Run {
    uint32_t index = 0;  // position in ValueDependencies::compares (read/compares.h)
    std::string first_key{};
    Outcome outcome = Outcome::kHolds;

    friend auto operator<=>(const Run&, const Run&) = default;
  };

  Revision revision = 0;
  std::vector<Run> runs{};  // sorted; everything before the first run holds

  friend bool operator==(const ValueChecks&, const ValueChecks&) = default;
};

struct TxnRequest;
using Operation = std::variant<RangeRequest, PutRequest, DeleteRangeRequest, TxnRequest>;

struct TxnRequest {
  std::vector<Compare> compare{};
  std::vector<Operation> success{};
  std::vector<Operation> failure{};
};

struct TxnResponse;
using OperationResponse =
    std::variant<RangeResponse, PutResponse, DeleteRangeResponse, TxnResponse>;

struct TxnResponse {
  bool succeeded = false;
  std::vector<OperationResponse> responses{};
};

struct CompactRequest {
  Revision revision = 0;
  bool physical = false;
};

struct CompactResponse {};

enum class AlarmType : uint8_t { kNone, kNoSpace, kCorrupt };

// An alarm raised by a member or on its behalf. It stays active until it is deactivated.
struct Alarm {
  NodeId member;
  AlarmType type = AlarmType::kNone;

  friend auto operator<=>(const Alarm&, const Alarm&) = default;
};

enum class AlarmAction : uint8_t { kActivate, kDeactivate };

struct AlarmRequest {
  AlarmAction action = AlarmAction::kActivate;
  Alarm alarm{};
};

struct AlarmResponse {
  std::vector<Alarm> alarms{};
};

// The replicated state of a lease. Only the leader knows the exact remaining TTL
// (cluster/lease/lessor.h).
struct Lease {
  int64_t id = 0;             // nonzero
  int64_t ttl = 0;            // granted TTL, in seconds
  int64_t remaining_ttl = 0;  // in seconds, at the last checkpoint; zero means the full TTL
  int64_t grant_id = 0;       // distinguishes leases that reuse the same `id`; starts at 1

  friend bool operator==(const Lease&, const Lease&) = default;
};

inline constexpr int64_t kMaxLeaseTtl = 9'000'000'000;  // same as in etcd

// Before proposing this request, the member picks an ID if the client did not specify one, and
// raises the TTL if it is below the minimum.
struct LeaseGrantRequest {
  int64_t id = 0;
  int64_t ttl = 0;
  bool generated_id = false;  // the member picked `id`, so a retry will have a different ID
};

struct LeaseGrantResponse {
  int64_t id = 0;
  int64_t ttl = 0;
  int64_t grant_id = 0;  // see Lease::grant_id
};

// Revokes a lease and deletes its keys in one revision. The command that revokes an expired lease
// carries the leader's ballot (see CommandHeader). Such a command is rejected if another leader has
// since taken over the leases.
struct LeaseRevokeRequest {
  int64_t id = 0;
  // The Lease::grant_id of the lease to revoke. Zero matches any lease with this `id`. If the grant
  // ID is nonzero and no lease matches it, the request succeeds and has no effect.
  int64_t grant_id = 0;
  // Must be set to revoke a lease with more than `max_small_lease_keys` keys (cluster_version.h).
  // If this flag is set, the proposer treats the command as expensive to apply
  // (api/scheduling/write_scheduler.h).
  bool allow_large = false;
};

struct LeaseRevokeResponse {
  int64_t id = 0;
  int64_t keys = 0;   // number of keys deleted
  bool more = false;  // the lease still exists; retry with `grant_id` and `allow_large` set
  int64_t grant_id = 0;
};

// Records the remaining TTLs of leases so that they survive a leader change. Only the leader
// proposes checkpoints. Once a checkpoint is applied, the leader that proposed it owns the leases:
// earlier leaders can no longer expire them. Times refer to the lease clock (leases.h).
struct LeaseCheckpointRequest {
  struct Deadline {
    int64_t id = 0;
    int64_t grant_id = 0;
    int64_t time_ms = 0;  // zero clears the deadline and restores the full TTL
  };
  std::vector<Deadline> leases{};
  int64_t time_ms = 0;  // advances the lease clock to at least this value
};

struct LeaseCheckpointResponse {
  int64_t time_ms = 0;  // value of the lease clock after the command
};

// Value types that describe changes to users, roles, and key permissions.
//
// The semantics are those of etcd (server/auth/store.go). AuthStore (auth_store.h) applies the
// changes. Names are arbitrary byte strings.

enum class PermissionType : uint8_t { kRead, kWrite, kReadWrite };  // same values as in etcd

// A permission on one key or a key range. `key` and `range_end` are as in RangeRequest.
struct Permission {
  PermissionType type = PermissionType::kRead;
  std::string key{};
  std::string range_end{};

  friend bool operator==(const Permission&, const Permission&) = default;
};

// Enables authentication for all subsequent requests. `token_key` is the key used to sign auth
// tokens (api/auth/tokens.h). A new random key is generated each time, so tokens do not survive
// disabling and re-enabling authentication.
struct EnableAuth {
  std::string token_key{};
};

struct DisableAuth {};

// Sets the key for signing tokens if authentication is enabled but no key is stored. This is the
// case after a restore from a backup. An existing key is never replaced, so if several members
// propose a key concurrently, the first proposal wins.
struct InitTokenKey {
  std::string token_key{};
};

// Only the hash of a password is replicated and stored.
struct AddUser {
  std::string name{};
  std::string password_hash{};
  bool no_password = false;  // the user authenticates with a client certificate
};

struct DeleteUser {
  std::string name{};
};

struct ChangePassword {
  std::string user{};
  std::string password_hash{};
};

struct GrantRole {
  std::string user{};
  std::string role{};
};

struct RevokeRole {
  std::string user{};
  std::string role{};
};

struct AddRole {
  std::string name{};
};

struct DeleteRole {
  std::string name{};
};

struct GrantPermission {
  std::string role{};
  Permission permission{};
};

// Revokes the role's permission on the range, regardless of its PermissionType.
struct RevokePermission {
  std::string role{};
  std::string key{};
  std::string range_end{};
};

using AuthChange =
    std::variant<EnableAuth, DisableAuth, AddUser, DeleteUser, ChangePassword, GrantRole,
                 RevokeRole, AddRole, DeleteRole, GrantPermission, RevokePermission, InitTokenKey>;

struct AuthRequest {
  AuthChange change{};
};

struct AuthResponse {
  // Hash of the password that the request set, if any. The API layer uses it to check that a retry
  // specifies the same password. The state machine cannot do that, because hashes are salted.
  std::string password_hash{};
};

// Postpones the expiry of a simple token that is in use (auth/logins.h). Times are Unix seconds.
struct ExtendLoginRequest {
  std::string user{};
  int64_t signed_expiry = 0;  // the expiry in the token, which identifies the login
  int64_t new_expiry = 0;
  int64_t now = 0;  // logins that have expired by this time are removed
};

struct ExtendLoginResponse {};

// Opens a session for exactly-once writes (dedup/table.h).
struct OpenSessionRequest {
  int64_t secret = 0;  // random; must be sent with every write in the session
};

struct OpenSessionResponse {
  int64_t id = 0;
};

// Raises the cluster version (cluster_version.h). The new version governs the slots after the one
// that holds this request. Has no effect if the cluster version is already at least `version`. A
// release cannot decode this request unless it supports `version`, so a member that is too old
// stops before it applies the slot.
struct RaiseClusterVersionRequest {
  ClusterVersion version = 0;
};

struct RaiseClusterVersionResponse {
  ClusterVersion version = 0;  // the cluster version after the command
};

// A backup that a client has stored and verified.
struct BackupRecord {
  int64_t unix_time_ms = 0;  // when the backup was reported; zero if there has been no backup
  Revision revision = 0;     // the revision that the backup contains

  friend bool operator==(const BackupRecord&, const BackupRecord&) = default;
};

// Replaces the record of the last backup.
struct RecordBackupRequest {
  BackupRecord backup{};
  bool is_continuous = false;  // also replaces the agent's record, which a revision of 0 clears
};

struct RecordBackupResponse {};

// A step of the sharding protocol (shard/).
struct ShardRequest {
  std::string command{};  // a serialized synod.sharding.v1.Command
};

struct ShardResponse {
  bool is_accepted = false;  // false if the command's precondition did not hold
};

// Two observations of the revision by a leader (mvcc/time_index.h). Times are Unix milliseconds.
struct TimeMark {
  // The store had reached `revision` by `time_ms`.
  Revision revision = 0;
  int64_t time_ms = 0;
  // The store was still at `start_revision` at `start_time_ms`.
  Revision start_revision = 0;
  int64_t start_time_ms = 0;

  friend bool operator==(const TimeMark&, const TimeMark&) = default;
};

// Adds a mark to the time index and erases others.
struct MarkTimeRequest {
  TimeMark mark{};
  std::vector<Revision> erased_revisions{};
};

struct MarkTimeResponse {};

// A standby is a cluster that was imported in order to follow a running etcd (standby/standby.h).
enum class StandbyPhase : uint8_t { kNone, kFollowing, kSwitching, kSwitched };

struct StandbyState {
  bool is_read_only() const {
    return phase == StandbyPhase::kFollowing || phase == StandbyPhase::kSwitching;
  }

  StandbyPhase phase = StandbyPhase::kNone;
  int64_t epoch = 0;            // counts the switches that have begun or been aborted
  int64_t staged_changes = 0;   // changes of the next revision that are stored but not yet applied
  int64_t etcd_cluster_id = 0;  // zero until the first request
  int64_t auth_revision = 0;    // etcd's, at the import
};

// An event of etcd. For a deletion, only `put.key` and `mod_revision` are set.
struct MirroredChange {
  PutRequest put{};
  Revision create_revision = 0;
  Revision mod_revision = 0;
  int64_t version = 0;
};

struct MirroredLease {
  int64_t id = 0;
  int64_t ttl = 0;  // zero if the lease has ended
};

enum class StandbyStep : uint8_t { kMirror, kBeginSwitch, kCommitSwitch, kAbortSwitch };

struct StandbyRequest {
  StandbyStep step = StandbyStep::kMirror;
  // The state on which the sender has based the request.
  int64_t epoch = 0;
  Revision revision = 0;
  int64_t staged_changes = 0;
  int64_t etcd_cluster_id = 0;

  // The remaining fields apply only to kMirror.
  std::vector<MirroredChange> changes{};
  bool is_partial = false;  // the last revision has more changes
  std::vector<MirroredLease> leases{};
};

struct StandbyResponse {
  bool is_applied = false;  // false if the request was based on another state
  // If set, the next revision does not fit the stored version of this key, and was not applied.
  std::string diverged_key{};
  StandbyState state{};  // after the request
};

// See balancer_records.h.
struct BalancerRecord {
  std::string name{};
  std::string value{};  // empty to erase the record
};

struct BalancerRecordsRequest {
  // If not zero, the request has an effect only if it raises the version by one.
  int64_t new_version = 0;
  std::vector<BalancerRecord> records{};
};

struct BalancerRecordsResponse {
  bool is_applied = false;
  int64_t version = 0;  // after the request
};

// See CommandHeader::lease_grants.
struct LeaseGrantId {
  int64_t lease = 0;
  int64_t grant_id = 0;  // zero if the lease does not exist

  friend auto operator<=>(const LeaseGrantId&, const LeaseGrantId&) = default;
};

// Version of the store's hash algorithm. Increment it whenever state_hash.cc changes. Hashes with
// different versions are not comparable.
inline constexpr uint32_t kHashVersion = 3;

// The lost values that a hash leaves out. Hashes are comparable only if they omit the same values.
struct OmittedValues {
  uint32_t count = 0;
  uint64_t digest = 0;  // hash of their keys and positions
  std::string first_key{};

  friend auto operator<=>(const OmittedValues&, const OmittedValues&) = default;
};

// The hash of all key-value versions that are visible between `compact_revision` and `revision`.
struct HashResponse {
  uint32_t hash = 0;
  Revision compact_revision = 0;
  Revision revision = 0;
  OmittedValues omitted{};
  int64_t map_version = 0;  // Hashes are comparable only at the same version of the shard map.
};

// The requests that are replicated through the log. Range requests and read-only transactions do
// not go through the log.
using Request = std::variant<PutRequest, DeleteRangeRequest, TxnRequest, CompactRequest,
                             AlarmRequest, LeaseGrantRequest, LeaseRevokeRequest,
                             LeaseCheckpointRequest, AuthRequest, OpenSessionRequest,
                             RaiseClusterVersionRequest, RecordBackupRequest, ExtendLoginRequest,
                             ShardRequest, MarkTimeRequest, StandbyRequest, BalancerRecordsRequest>;
using Response =
    std::variant<PutResponse, DeleteRangeResponse, TxnResponse, CompactResponse, AlarmResponse,
                 LeaseGrantResponse, LeaseRevokeResponse, LeaseCheckpointResponse, AuthResponse,
                 OpenSessionResponse, RaiseClusterVersionResponse, RecordBackupResponse,
                 ExtendLoginResponse, ShardResponse, MarkTimeResponse, StandbyResponse,
                 BalancerRecordsResponse>;

// Reasons why the state machine rejects a request. api/wire/error_table.h maps each to etcd's
// status code and message. The numeric values are persisted in deduplication sessions, so
// renumbering them changes the storage format.
enum class Error : uint8_t {
  kNone,
  kEmptyKey,
  kKeyNotFound,
  kValueProvided,
  kLeaseProvided,
  kTooManyOps,
  kDuplicateKey,
  kInvalidSortOption,
  kCompacted,
  kFutureRevision,
  kLeaseNotFound,
  kLeaseExists,
  kLeaseTtlTooLarge,
  kLeaderChanged,     // the proposing leader no longer owns the leases
  kUndecodable,       // not proposed, because replicas would be unable to decode it
  kNoSpace,           // a NOSPACE alarm is active (alarms.h)
  kCorrupt,           // a CORRUPT alarm is active
  kCancelled,         // reads only: the caller canceled the read (IsCancelled, read_view.h)
  kResponseTooLarge,  // the response of a read exceeds the limit in ReadLimits
  kTooManyKeys,       // a RequestBudget has no keys left; never the result of a command
  kResponseDropped,   // the write was applied, but its response was discarded

  // Deduplication; see dedup/lookup.h.
  kResponseNotStored,  // the write was applied earlier, but its response is not available
  kRequestIdInUse,     // the ID or sequence number was already used for a different request
  kRequestIdTooOld,
  kSessionNotFound,

  // Authentication and authorization; see auth_store.h and access.h.
  kRootUserNotFound,
  kRootRoleNotGranted,  // the root user does not have the root role
  kUserExists,
  kUserEmpty,  // the user name is empty, or the request is unauthenticated
  kUserNotFound,
  kRoleExists,
  kRoleEmpty,
  kRoleNotFound,
  kRoleNotGranted,
  kPermissionNotGranted,
  kInvalidAuthManagement,
  kPermissionDenied,
  kAuthOldRevision,    // the user was recreated or the password changed after authentication
  kAuthStoreTooLarge,  // users and roles would exceed `max_auth_bytes`

  kAllowanceExceeded,   // see CommandHeader::allowance; never stored
  kUnreadable,          // reads only: this replica's data is damaged
  kResponseUnreadable,  // the write was applied, but a value in its response is lost; never stored
  kWrongShard,          // this shard does not serve the request now (shard/placement.h)
  kStaleLeaseCheck,     // see CommandHeader::lease_check_slot; never stored
  kReadFailed,          // reads only: an I/O error that says nothing about the data, such as ENOMEM
  kStandby,             // the cluster follows etcd (standby/standby.h)
};

inline bool IsStorageError(Error error) {
  return error == Error::kUnreadable || error == Error::kReadFailed;
}

// Returns true if a command with this result has had no effect, not even on deduplication, so that
// its proposer can propose it again.
inline bool MustProposeAgain(Error error) {
  return error == Error::kAllowanceExceeded || error == Error::kStaleLeaseCheck;
}

class ReadView;
struct Placement;

// The outcome of one applied command. It is the same on every replica, except that `apply_time`
// and the applier's fields vary and a replica may report kResponseDropped or kResponseUnreadable
// instead of the response.
struct Result {
  Error error = Error::kNone;
  Response response;          // meaningful when error is kNone
  Revision revision = 0;      // store revision after the command, for the response header
  bool is_duplicate = false;  // a retry: this is the stored result of an earlier attempt
  // Execution time on this replica (StateMachine::Options::clock).
  absl::Duration apply_time{};
  // Counts the applied commands that other members proposed. Set by group::Applier.
  int64_t remote_commands = 0;
  // Returns the request to its proposer if MustProposeAgain(error).
  std::shared_ptr<Request> unexecuted_request{};
  // Set if `error` is kWrongShard. For a duplicate it reflects the current map, so it can be
  // kLocal.
  std::shared_ptr<const Placement> placement{};
  std::string lost_key{};           // set if `error` is kResponseUnreadable
  bool has_deferred_reads = false;  // not set for a duplicate
  // A view for those reads that precedes any compaction in a later slot. Set by group::Applier.
  std::shared_ptr<const ReadView> view{};
  // For metrics. Unlike `response`, these counts are never dropped.
  uint32_t put_count = 0;
  uint32_t delete_count = 0;  // in keys
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MODEL_TYPES_H_
