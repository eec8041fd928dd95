// The cluster version, and the table of the formats and limits that depend on it.
//
// The cluster version is part of the replicated state. It determines which commands may be
// proposed, how the state is stored, and every limit that affects the result of a command. Replicas
// that run different releases therefore apply a log identically, and replaying an old log gives the
// old results. See "Cluster version" in docs/internals/storage.md.
//
// Invariants:
//   1. Every empty store starts at kInitialClusterVersion, whichever release created it.
//   2. Only RaiseClusterVersionRequest changes the version, and the version never decreases.
//   3. The rules of a released version never change. A new rule requires a new version.
#ifndef SYNOD_SERVICES_STORE_KV_MODEL_CLUSTER_VERSION_H_
#define SYNOD_SERVICES_STORE_KV_MODEL_CLUSTER_VERSION_H_

#include <cstddef>
#include <cstdint>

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

// The amounts that operations deduct from a RequestBudget. Examining one key costs 1.
struct OperationCosts {
  int64_t range = 128;               // scanning the two buckets at the ends of a range
  size_t value_bytes_per_key = 128;  // this many bytes take about as long to read as one key
  size_t key_bytes_per_key = 512;    // likewise for the name of a compared key
  int64_t min_value_read = 16;       // a value above `value_bytes_per_key` takes a random read
  int64_t compares_per_key = 32;     // this many comparisons of a key take as long as reading it
};

struct ClusterVersionRules {
  // Number of the stored format of the state (mvcc/format.h). Every version has its own number, so
  // a release never opens the state of a version that it does not support.
  uint32_t state_format = 13;

  // A command reads at most this much for its response, and defers the remaining reads
  // (DeferredRead in types.h). Each key-value pair counts with a fixed overhead, which dominates
  // the memory use when keys and values are small.
  size_t max_inline_result_bytes = 64 << 10;
  int64_t max_inline_result_keys = 320;
  size_t key_value_overhead_bytes = 128;
  OperationCosts costs{};

  // Comparing this many keys takes about 250 ms. Any writer can request that again and again, on
  // every member, and the renewals of short leases have to wait for it.
  int64_t max_compared_keys = 1 << 19;
  // A command that reaches one of the next two limits blocks other writes for about a second.
  int64_t max_revoked_keys = 1 << 20;
  size_t max_revoked_key_bytes = 64 << 20;  // total size of the keys that one revocation deletes
  // Keys that a revocation may delete unless LeaseRevokeRequest::allow_large is set.
  int64_t max_small_lease_keys = 64;

  // Encoded size of the users and roles. Every change rewrites the whole record.
  size_t max_auth_bytes = 16 << 20;
  size_t max_extended_logins = 4096;  // per user (auth/logins.h)
  // A client can raise an alarm for any member ID. Alarms beyond the limit are ignored. All alarms
  // of one type block the same requests, so one per type is enough.
  size_t max_alarms = 1024;

  DedupLimits dedup{};

  bool compresses_values = false;  // Members may propose compressed values (value_compression.h).
  bool protects_adopted_keys = false;   // Members apply api::ProtectAdoptedKey().
  bool keeps_balancer_records = false;  // Members may propose BalancerRecordsRequest.
};

inline constexpr ClusterVersionRules kVersion2Rules{
    .state_format = 14, .compresses_values = true, .protects_adopted_keys = true};
inline constexpr ClusterVersionRules kVersion3Rules{.state_format = 15,
                                                    .compresses_values = true,
                                                    .protects_adopted_keys = true,
                                                    .keeps_balancer_records = true};

inline constexpr ClusterVersion kInitialClusterVersion = 1;
// The version of a store that is restored from a backup. Without compression, it could exceed the
// disk or the quota of the original. Members that restore at different versions reject each other.
inline constexpr ClusterVersion kImportedClusterVersion = 2;

// The versions that this release supports. They are defined in version_table.cc.
extern const ClusterVersion kNewestClusterVersion;
extern const ClusterVersionRange kSupportedClusterVersions;

// Precondition: `version` is within kSupportedClusterVersions.
const ClusterVersionRules& RulesOf(ClusterVersion version);

// For estimates, messages and local reads. Must not be used to apply a command.
extern const ClusterVersionRules& kNewestRules;

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MODEL_CLUSTER_VERSION_H_
