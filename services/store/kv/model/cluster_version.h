// The cluster version, and the table of the formats and limits that depend on it.
//
// The cluster version is part of the replicated state. It determines which commands may be
// proposed, how the state is stored, and every limit that affects the result of a command. Replicas
// that run different releases therefore apply a log identically, and replaying an old log gives the
// old results. See "Cluster version" in docs/storage.md.
//
// Invariants:
//   1. Every log starts at kInitialClusterVersion, whichever release created it.
//   2. Only RaiseClusterVersionRequest changes the version, and the version never decreases.
//   3. The rules of a released version never change. A new rule requires a new version.
#ifndef SYNOD_SERVICES_STORE_KV_MODEL_CLUSTER_VERSION_H_
#define SYNOD_SERVICES_STORE_KV_MODEL_CLUSTER_VERSION_H_

#include <cstddef>
#include <cstdint>
#include <iterator>

namespace synod::kv {

using ClusterVersion = uint32_t;

// The cluster versions that a release supports. Both bounds are inclusive, and zero if unknown.
struct ClusterVersionRange {
  ClusterVersion min = 0;
  ClusterVersion max = 0;

  bool is_known() const { return max != 0; }

  friend bool operator==(const ClusterVersionRange&, const ClusterVersionRange&) = default;
};

// In the following structs, the default values are the rules of version 1.

// Limits of the deduplication table (dedup/table.h).
struct DedupLimits {
  // Maximum number of entries across all principals (users). The table may grow beyond this limit
  // as long as no principal has more than `guaranteed_entries` entries.
  int64_t max_entries = 1 << 19;
  int64_t guaranteed_entries = 1 << 13;  // per principal; at least 2
  int64_t eviction_batch_size = 256;     // request IDs evicted at a time
  int64_t max_sessions_per_principal = 1024;
  size_t max_inline_response_bytes = 96;  // larger responses are stored separately
  // Larger responses are not stored at all. The limit leaves room for a previous value of the
  // default maximum request size (1.5 MiB).
  size_t max_response_bytes = 2 << 20;
  int64_t max_total_large_response_bytes = 64 << 20;  // total size of separately stored responses
  // An eviction of large responses frees an extra 1/extra_eviction_divisor of their total size
  // limit. This makes evictions rare, because each of them has to scan all shares.
  int64_t extra_eviction_divisor = 256;
};

// The amounts that operations deduct from ClusterVersionRules::max_keys_per_command. Examining one
// key costs 1.
struct OperationCosts {
  int64_t range = 128;                 // scanning the two buckets at the ends of a range
  int64_t historical_read = 8;         // reading an older version of a key
  int64_t key_delete = 4;              // each key that a range delete removes, up to the next field
  int64_t max_charged_deletes = 1024;  // further keys are deleted in bulk (mvcc/buckets.h)
  size_t value_bytes_per_key = 128;    // this many bytes take about as long to read as one key
  size_t key_bytes_per_key = 512;      // likewise for the name of a compared key
  int64_t min_value_read = 0;          // reading a value of more than `value_bytes_per_key` bytes
};

struct ClusterVersionRules {
  // Number of the stored format of the state (mvcc/format.h). Every version has its own number, so
  // a release never opens the state of a version that it does not support.
  uint32_t state_format = 6;

  // Size of a command's response, including a fixed overhead per key-value pair. The overhead
  // dominates the memory use when keys and values are small.
  size_t max_result_bytes = 16 << 20;
  size_t key_value_overhead_bytes = 128;
  // A command that examines this many keys blocks other writes for about a second. The limit does
  // not apply to a transaction with a compare allowance.
  int64_t max_keys_per_command = 1 << 20;
  int64_t max_compared_keys = 1 << 21;
  OperationCosts costs{};
  // If nonzero, a command reads at most this much for its response. It defers the remaining reads
  // (DeferredRead in types.h), so `max_result_bytes` does not apply.
  size_t max_inline_result_bytes = 0;
  int64_t max_inline_result_keys = 0;
  bool honors_allowance = false;    // See CommandHeader::allowance.
  bool checksums_commands = false;  // See paxos::Command::checksum.

  // Keys that a revocation may delete unless LeaseRevokeRequest::allow_large is set.
  int64_t max_small_lease_keys = 64;
  size_t max_revoked_key_bytes = 64 << 20;  // total size of the keys that one revocation deletes

  // Encoded size of the users and roles. Every change rewrites the whole record.
  size_t max_auth_bytes = 4 << 20;
  size_t max_extended_logins = 4096;  // per user (auth/logins.h)
  // A client can raise an alarm for any member ID. Alarms beyond the limit are ignored. All alarms
  // of one type block the same requests, so one per type is enough.
  size_t max_alarms = 1024;

  DedupLimits dedup{};
};

inline constexpr ClusterVersionRules kVersion1Rules{};

// Version 2 adds RecordBackupRequest and the record that it writes.
inline constexpr ClusterVersionRules kVersion2Rules = [] {
  ClusterVersionRules rules = kVersion1Rules;
  rules.state_format = 7;
  return rules;
}();

// Version 3 stores values in the value log, where reading a range of them takes random reads. The
// cost of such a read still lets a command fill the largest response.
inline constexpr ClusterVersionRules kVersion3Rules = [] {
  ClusterVersionRules rules = kVersion2Rules;
  rules.state_format = 8;
  rules.costs.min_value_read = 16;
  return rules;
}();

// Version 4 moves large reads out of commands, and adds ExtendLoginRequest and its record.
inline constexpr ClusterVersionRules kVersion4Rules = [] {
  ClusterVersionRules rules = kVersion3Rules;
  rules.state_format = 9;
  rules.max_auth_bytes = 16 << 20;
  rules.max_inline_result_bytes = 64 << 10;
  rules.max_inline_result_keys = 320;
  rules.honors_allowance = true;
  rules.checksums_commands = true;
  return rules;
}();

// Version 5 adds ShardRequest and its record.
inline constexpr ClusterVersion kShardingClusterVersion = 5;
inline constexpr ClusterVersionRules kVersion5Rules = [] {
  ClusterVersionRules rules = kVersion4Rules;
  rules.state_format = 10;
  return rules;
}();

// Version 6 adds MarkTimeRequest and its records.
inline constexpr ClusterVersion kTimeIndexClusterVersion = 6;
inline constexpr ClusterVersionRules kVersion6Rules = [] {
  ClusterVersionRules rules = kVersion5Rules;
  rules.state_format = 11;
  return rules;
}();

inline constexpr ClusterVersionRules kRulesByVersion[] = {
    kVersion1Rules, kVersion2Rules, kVersion3Rules, kVersion4Rules, kVersion5Rules, kVersion6Rules};

inline constexpr ClusterVersion kInitialClusterVersion = 1;
inline constexpr ClusterVersion kNewestClusterVersion = std::size(kRulesByVersion);
inline constexpr ClusterVersionRange kSupportedClusterVersions{kInitialClusterVersion,
                                                               kNewestClusterVersion};

// Precondition: `version` is within kSupportedClusterVersions.
constexpr const ClusterVersionRules& RulesOf(ClusterVersion version) {
  return kRulesByVersion[version - kInitialClusterVersion];
}

// For estimates, messages and local reads. Must not be used to apply a command.
inline constexpr const ClusterVersionRules& kNewestRules = RulesOf(kNewestClusterVersion);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MODEL_CLUSTER_VERSION_H_
