// Measures the keys below a prefix, grouped into children as `du` groups files into directories.
//
// The sizes come from the records of the versions, so no value is read. All replicas compute the
// same sizes.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_READ_USAGE_H_
#define SYNOD_SERVICES_STORE_KV_READ_USAGE_H_

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {

inline constexpr size_t kMaxChildNameBytes = 1024;  // Excludes the parent's prefix.

// A child is either one key, or all keys that start with its name.
struct ChildName {
  enum class Kind : uint8_t { kKey, kDelimited, kTruncated };

  absl::string_view name;  // A prefix of the key.
  Kind kind = Kind::kKey;
};

// Returns the child that contains `key`. It extends through the first `delimiter` after the first
// `prefix_bytes`. Precondition: key.size() >= prefix_bytes.
ChildName ChildOf(absl::string_view key, size_t prefix_bytes, absl::string_view delimiter);

// The size of a version is that of its key plus that of its value.
struct ChildUsage {
  std::string name{};
  int64_t keys = 0;
  int64_t live_bytes = 0;
  // The versions that were replaced or deleted after the compaction revision.
  int64_t history_bytes = 0;
};

struct UsageQuery {
  std::vector<Span> spans{};  // Sorted, disjoint and not empty. All keys have the parent's prefix.
  size_t prefix_bytes = 0;
  std::string delimiter = "/";
  RevisionBounds bounds{};
  // The history is never scanned before this many of its records have been looked up.
  int64_t min_lookups = 512;
  // Bounds the memory. The default needs 36 MB. More children with history take several scans.
  size_t max_children_per_scan = 1'800'000;
};

// Visits the children that have any bytes, in key order, until `visit` returns false. A shard
// counts the keys that it owns, and the history that it keeps as a previous owner. Returns
// Cancelled if `is_cancelled` returns true, and otherwise the errors of `versions`.
absl::Status WalkUsage(const Versions& versions, const UsageQuery& query,
                       absl::FunctionRef<bool()> is_cancelled,
                       absl::FunctionRef<bool(const ChildUsage&)> visit);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_READ_USAGE_H_
