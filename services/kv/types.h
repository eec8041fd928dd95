// etcd's data model as plain values: what the state machine takes and gives.
//
// Field meanings and limits are etcd v3's (README.md lists what is served). No protobuf here:
// api translates. Every field has an initialiser, so that designated ones may be left out.
// Revisions are int64 as on etcd's wire; the empty store has revision 1.
#ifndef SYNOD_SERVICES_KV_TYPES_H_
#define SYNOD_SERVICES_KV_TYPES_H_

#include <compare>
#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "common/base/ids.h"
#include "services/kv/auth/auth_change.h"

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

// A pair where it lies: good for as long as the one who gives it says.
struct KeyValueView {
  absl::string_view key{};
  absl::string_view value{};
  Revision create_revision = 0;
  Revision mod_revision = 0;
  int64_t version = 0;
  int64_t lease = 0;
};

// Gets the pairs of a range one by one, in its order. They are gone when it returns.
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
  bool skip_count =
      false;  // of a read only: nobody wants to know how many there are beyond `limit`
};

struct RangeResponse {
  std::vector<KeyValue> kvs{};
  bool more = false;
  int64_t count = 0;
};

struct PutRequest {
  std::string key{};
  std::string value{};
  int64_t lease = 0;
  bool prev_kv = false;
  bool ignore_value = false;
  bool ignore_lease = false;
};

struct PutResponse {
  std::optional<KeyValue> prev_kv{};
};

struct DeleteRangeRequest {
  std::string key{};
  std::string range_end{};
  bool prev_kv = false;
};

struct DeleteRangeResponse {
  int64_t deleted = 0;
  std::vector<KeyValue> prev_kvs{};
};

enum class CompareResult : uint8_t { kEqual, kGreater, kLess, kNotEqual };
enum class CompareTarget : uint8_t { kVersion, kCreate, kMod, kValue, kLease };

struct Compare {
  CompareResult result = CompareResult::kEqual;
  CompareTarget target = CompareTarget::kVersion;
  std::string key{};
  std::string range_end{};
  int64_t number = 0;   // version, create, mod or lease
  std::string value{};  // kValue only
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

// What a member complains of, or somebody in its name. In force until it is deactivated.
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

// A lease as the log knows it. How long it really has left only the leader knows
// (group/leader/lease_keeper.h).
struct Lease {
  int64_t id = 0;         // not zero
  int64_t ttl = 0;        // seconds, as granted
  int64_t remaining = 0;  // of them at the last checkpoint; zero: all
  int64_t grant = 0;      // grant number: distinguishes leases that reuse an ID; starts at 1

  friend bool operator==(const Lease&, const Lease&) = default;
};

inline constexpr int64_t kMaxLeaseTtl = 9'000'000'000;  // etcd's

// The one who asks has chosen the id and raised the TTL to the least that there is.
struct LeaseGrantRequest {
  int64_t id = 0;
  int64_t ttl = 0;
  bool generated_id = false;  // the client left the ID to the member, so a retry has another one
};

struct LeaseGrantResponse {
  int64_t id = 0;
  int64_t ttl = 0;
  int64_t grant = 0;  // Lease::grant
};

// Ends a lease and deletes its keys, all at one revision. Of a leader (CommandHeader), because its
// time is over, it is void once another leader has taken over the leases.
struct LeaseRevokeRequest {
  int64_t id = 0;
  // Zero revokes the current lease with this ID. Any other value revokes only that grant, and
  // succeeds without effect if the grant has already ended.
  int64_t grant = 0;
  // Required to revoke a lease with more than kMaxSmallLeaseKeys keys. The proposer schedules such
  // a command as an expensive one.
  bool large = false;
};

struct LeaseRevokeResponse {
  int64_t id = 0;
  int64_t keys = 0;   // deleted
  bool more = false;  // the lease still exists: propose a large revocation of `grant`
  int64_t grant = 0;
};

// Proposed only by a leader, which thereby takes over the leases. Tells the next leader how much
// TTL remains. Times are lease time (leases.h).
struct LeaseCheckpointRequest {
  struct Deadline {
    int64_t id = 0;
    int64_t grant = 0;
    int64_t time_ms = 0;  // zero clears the deadline: the lease has its full TTL
  };
  std::vector<Deadline> leases{};
  int64_t time_ms = 0;  // advances the lease time to at least this value
};

struct LeaseCheckpointResponse {
  int64_t time_ms = 0;  // the lease time after the command
};

struct AuthRequest {
  AuthChange change{};
};

struct AuthResponse {
  // The hash in the request that executed, if it set a password. Hashes are salted, so only the API
  // layer can tell from it whether a repeated request has the same password.
  std::string password_hash{};
};

// Opens a session for exactly-once writes (dedup/table.h).
struct OpenSessionRequest {
  int64_t secret = 0;  // random; every write in the session must present it
};

struct OpenSessionResponse {
  int64_t id = 0;
};

// What goes into a store's hash. Members that hash otherwise cannot be compared: it rises with
// every change of state_hash.cc.
inline constexpr uint32_t kHashVersion = 2;

// One number for what can be read of the store from the compaction floor to a revision.
struct HashResponse {
  uint32_t hash = 0;
  Revision compact_revision = 0;
  Revision revision = 0;
};

// What can travel through the log. (Read-only transactions and ranges never do.)
using Request = std::variant<PutRequest, DeleteRangeRequest, TxnRequest, CompactRequest,
                             AlarmRequest, LeaseGrantRequest, LeaseRevokeRequest,
                             LeaseCheckpointRequest, AuthRequest, OpenSessionRequest>;
using Response = std::variant<PutResponse, DeleteRangeResponse, TxnResponse, CompactResponse,
                              AlarmResponse, LeaseGrantResponse, LeaseRevokeResponse,
                              LeaseCheckpointResponse, AuthResponse, OpenSessionResponse>;

// Why the state machine refuses a request; api/error_table gives etcd's code and text for each.
// Sessions store these numbers, so renumbering them changes the state format.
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
  kLeaderChanged,  // a leader's only: another one has taken over what it decided about
  kUndecodable,    // the command was not proposed because replicas could not decode it
  kNoSpace,        // an alarm is raised: alarms.h
  kCorrupt,    // an alarm is raised; or the engine could not read its own data, and the node stops
  kCancelled,  // a read only: its caller gave up (GiveUp, state_machine.h)
  kResponseTooLarge,  // it would take more than kMaxResultBytes, or than the read was allowed
  kTooManyKeys,       // a write only: it would look at more than kMaxKeys
  kResponseDropped,   // a write only: it is done, and what it returns was not kept

  // Deduplication; see dedup/lookup.h.
  kResponseNotStored,
  kRequestIdInUse,
  kRequestIdTooOld,
  kSessionNotFound,
  kSessionWindowFull,

  // Of rights (auth_store.h, access.h).
  kRootUserNotFound,
  kRootRoleNotGranted,  // to the user root
  kUserExists,
  kUserEmpty,  // or: nobody says who asks
  kUserNotFound,
  kRoleExists,
  kRoleEmpty,
  kRoleNotFound,
  kRoleNotGranted,
  kPermissionNotGranted,
  kInvalidAuthManagement,
  kPermissionDenied,
  kAuthOldRevision,    // the user has a new password, or name, since it signed in
  kAuthStoreTooLarge,  // they would take more than Rights::kMostBytes
};

// What the answer to one command may take, pairs counted with what they take beside their bytes
// (request_budget.h); and how many keys it may look at: other writes wait a second for as many.
// Part of the state machine: replicas must refuse alike.
inline constexpr size_t kMaxResultBytes = 16 << 20;
inline constexpr int64_t kMaxKeys = 1 << 20;

// Limit on the keys that a revocation without LeaseRevokeRequest::large deletes. Replicas must
// agree on it.
inline constexpr int64_t kMaxSmallLeaseKeys = 64;

// Limits of the deduplication table (dedup/table.h). They affect results, so all replicas must use
// the same values.
struct DedupLimits {
  // Limit for all principals together. Exceeded only while no account is above its guarantee.
  int64_t entries = 1 << 19;
  int64_t guaranteed_entries = 1 << 13;  // per principal; at least 2
  int64_t eviction_batch = 256;          // request IDs evicted at a time
  int64_t sessions_per_principal = 1024;
  size_t small_response_bytes = 96;          // up to this size, a response is part of its entry
  size_t max_response_bytes = 64 << 10;      // a larger response is not stored
  int64_t large_responses_bytes = 64 << 20;  // total for responses between those two sizes
};

// The outcome of one applied command; the same on every replica, but for kAnswerDropped and
// `apply_time`.
struct Result {
  Error error = Error::kNone;
  Response response;      // meaningful when error is kNone
  Revision revision = 0;  // of the store after the command: the response header's revision
  bool repeated = false;  // the answer of an earlier try: this command has changed nothing
  // Execution time on this replica (StateMachine::Options::clock). Not measured for puts.
  absl::Duration apply_time{};
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_TYPES_H_
