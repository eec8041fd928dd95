#include "services/node/migration/data_limits.h"

#include <xxhash.h>

#include <algorithm>
#include <map>
#include <utility>

#include "absl/container/flat_hash_map.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/storage/disk_budget.h"
#include "services/store/etcd_snapshot/backup_file.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/command/validate.h"
#include "services/store/kv/model/cluster_version.h"

namespace synod::migration {
namespace {

constexpr uint64_t kStoredKeyOverheadBytes = 100;  // See docs/internals/storage.md.
constexpr size_t kMaxPrintedKeyBytes = 80;

struct LiveKey {
  uint32_t key_bytes = 0;
  uint32_t value_bytes = 0;
  int64_t lease = 0;
};

// The latest version of each key, by the key's 128-bit hash.
struct LiveKeys {
  using Hash = std::pair<uint64_t, uint64_t>;
  absl::flat_hash_map<Hash, LiveKey> all;
  absl::flat_hash_map<Hash, std::string> violations;
  uint64_t replaced_value_bytes = 0;
};

// Returns an empty string if the key is within the limits.
std::string DescribeKeyViolation(absl::string_view key, size_t value_bytes,
                                 const DataLimits& limits) {
  std::string problem;
  if (key.size() > kv::kMaxKeyBytes) {
    problem = absl::StrCat("the key has ", key.size(), " bytes (limit ", kv::kMaxKeyBytes, "); ");
  }
  if (const size_t bytes = key.size() + value_bytes;
      std::cmp_greater(bytes, limits.max_request_bytes)) {
    absl::StrAppend(&problem, "key and value have ", bytes, " bytes (--max-request-bytes is ",
                    limits.max_request_bytes, "); ");
  }
  if (problem.empty()) return "";
  return absl::StrCat("key \"", absl::CHexEscape(key.substr(0, kMaxPrintedKeyBytes)),
                      key.size() > kMaxPrintedKeyBytes ? "...\": " : "\": ", problem,
                      "it cannot be written again");
}

absl::StatusOr<LiveKeys> FindLiveKeys(const etcd_snapshot::BoltFile& database,
                                      const DataLimits& limits) {
  LiveKeys keys;
  RETURN_IF_ERROR(etcd_snapshot::WalkVersions(database, [&](const kv::KeyValueView& change) {
    const XXH128_hash_t digest = XXH3_128bits(change.key.data(), change.key.size());
    const LiveKeys::Hash hash(digest.high64, digest.low64);
    if (const auto replaced = keys.all.extract(hash))
      keys.replaced_value_bytes += replaced.mapped().value_bytes;
    keys.violations.erase(hash);
    if (change.version == 0) return absl::OkStatus();
    keys.all[hash] = {static_cast<uint32_t>(change.key.size()),
                      static_cast<uint32_t>(change.value.size()), change.lease};
    std::string violation = DescribeKeyViolation(change.key, change.value.size(), limits);
    if (!violation.empty()) keys.violations[hash] = std::move(violation);
    return absl::OkStatus();
  }));
  return keys;
}

void CheckLeases(const LiveKeys& keys, LimitReport& report) {
  struct Totals {
    int64_t keys = 0;
    size_t key_bytes = 0;
  };
  std::map<int64_t, Totals> leases;
  for (const auto& [hash, key] : keys.all) {
    if (key.lease == 0) continue;
    Totals& totals = leases[key.lease];
    ++totals.keys;
    totals.key_bytes += key.key_bytes;
  }
  for (const auto& [id, totals] : leases) {
    if (totals.keys <= kv::kNewestRules.max_revoked_keys &&
        totals.key_bytes <= kv::kNewestRules.max_revoked_key_bytes)
      continue;
    report.violations.push_back(absl::StrCat(
        "lease ", absl::Hex(id, absl::kZeroPad16), ": ", totals.keys, " keys (limit ",
        kv::kNewestRules.max_revoked_keys, ") with ", totals.key_bytes, " bytes of names (limit ",
        kv::kNewestRules.max_revoked_key_bytes, "); its keys will not be deleted atomically"));
  }
}

void CheckAuthStore(const etcd_snapshot::BoltFile& database, LimitReport& report) {
  const absl::StatusOr<kv::AuthStore> auth = etcd_snapshot::ReadAuthStore(database);
  if (!auth.ok()) {
    report.violations.push_back(
        absl::StrCat("users and roles: ", auth.status().message(), "; they cannot be imported"));
    report.can_import = false;
  } else if (const size_t bytes = auth->Encode().size(); bytes > kv::kNewestRules.max_auth_bytes) {
    report.violations.push_back(absl::StrCat("users and roles: ", bytes, " bytes (limit ",
                                             kv::kNewestRules.max_auth_bytes,
                                             "); raise --max-auth-bytes to add more"));
  }
}

void CheckTotalSize(const DataLimits& limits, const storage::VolumeSpace& volume, uint64_t bytes,
                    LimitReport& report) {
  if (limits.quota_backend_bytes > 0 && std::cmp_greater(bytes, limits.quota_backend_bytes)) {
    report.violations.push_back(
        absl::StrCat("database: up to ", bytes, " bytes (--quota-backend-bytes is ",
                     limits.quota_backend_bytes, "); the member may raise the NOSPACE alarm"));
  }
  const storage::DiskBudget budget = storage::DiskBudgetFor(volume.total_bytes);
  const uint64_t needed_bytes = bytes + budget.reserve_bytes + 2 * budget.segment_bytes;
  if (needed_bytes > volume.free_bytes) {
    report.violations.push_back(absl::StrCat(
        "disk: the database, the log and the reserve need about ", needed_bytes, " bytes (",
        volume.free_bytes, " are free); the member may raise the NOSPACE alarm"));
  }
}

}  // namespace

absl::StatusOr<LimitReport> CheckDataLimits(const etcd_snapshot::BoltFile& database,
                                            const DataLimits& limits) {
  ASSIGN_OR_RETURN(const storage::VolumeSpace volume, storage::MeasureVolume(limits.data_dir));
  ASSIGN_OR_RETURN(const LiveKeys keys, FindLiveKeys(database, limits));
  LimitReport report;
  report.key_count = keys.all.size();
  for (const auto& [hash, key] : keys.all) {
    report.estimated_bytes += kStoredKeyOverheadBytes + key.key_bytes + key.value_bytes;
  }
  for (const auto& [hash, violation] : keys.violations) report.violations.push_back(violation);
  std::sort(report.violations.begin(), report.violations.end());
  CheckLeases(keys, report);
  CheckAuthStore(database, report);
  // The import also writes the values that were replaced later, and the member collects them.
  CheckTotalSize(limits, volume, report.estimated_bytes + keys.replaced_value_bytes, report);
  return report;
}

}  // namespace synod::migration
