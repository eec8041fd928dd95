#include "services/store/kv/balancer_records.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/status_macros.h"
#include "common/etcd/shard_map.h"

namespace synod::kv {
namespace {

constexpr char kBalancerVersionKey[] = "kv.balancer_version";

std::string BalancerRecordKey(absl::string_view name) {
  return absl::StrCat("kv.balancers.", name);
}

}  // namespace

absl::StatusOr<int64_t> ReadBalancerVersion(const Versions& versions) {
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, versions.GetMeta(kBalancerVersionKey, &bytes));
  if (!found) return 0;

  ByteReader reader(bytes);
  const auto version = static_cast<int64_t>(reader.ReadFixed<uint64_t>());
  if (!reader.ok()) return CorruptRecordError("balancer version", kBalancerVersionKey);
  return version;
}

absl::StatusOr<std::string> ReadBalancerRecord(const Versions& versions, absl::string_view name) {
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, versions.GetMeta(BalancerRecordKey(name), &bytes));
  return found ? bytes : "";
}

absl::StatusOr<std::vector<std::string>> ListBalancerRecords(const Versions& versions,
                                                             absl::string_view prefix) {
  std::vector<std::string> values;
  const std::string lower = BalancerRecordKey(prefix);
  RETURN_IF_ERROR(versions.WalkMeta(lower, etcd::PrefixEnd(lower),
                                    [&values](absl::string_view /*key*/, absl::string_view bytes) {
                                      values.emplace_back(bytes);
                                      return true;
                                    }));
  return values;
}

absl::StatusOr<BalancerRecordsResponse> ChangeBalancerRecords(
    WriteSet& writes, const BalancerRecordsRequest& request) {
  ASSIGN_OR_RETURN(const int64_t version, ReadBalancerVersion(writes));
  if (request.new_version != 0) {
    if (request.new_version != version + 1)
      return BalancerRecordsResponse{.is_applied = false, .version = version};
    std::string bytes;
    AppendFixed(bytes, static_cast<uint64_t>(request.new_version));
    writes.PutMeta(kBalancerVersionKey, std::move(bytes));
  }

  for (const BalancerRecord& record : request.records) {
    if (record.value.empty()) {
      writes.EraseMeta(BalancerRecordKey(record.name));
    } else {
      writes.PutMeta(BalancerRecordKey(record.name), record.value);
    }
  }
  return BalancerRecordsResponse{.is_applied = true,
                                 .version = request.new_version != 0 ? version + 1 : version};
}

}  // namespace synod::kv
