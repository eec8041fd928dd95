#include "services/store/kv/lease_reads.h"

#include <utility>

#include "services/store/kv/lease/leases.h"

namespace synod::kv {

ReadResult<std::optional<Lease>> FindLease(const ReadView& view, int64_t id) {
  return view.ToReadResult(FindLease(view.versions(), id));
}

ReadResult<std::vector<Lease>> ListLeases(const ReadView& view, int64_t after_id, size_t limit) {
  return view.ToReadResult(ListLeases(view.versions(), after_id, limit));
}

ReadResult<std::vector<std::string>> KeysOfLease(const ReadView& view, int64_t id,
                                                 ReadLimits limits) {
  RequestBudget budget(limits.max_response_bytes);
  std::vector<std::string> keys;
  const Error error = view.ReadVersions(limits, [&](const Versions& versions) {
    return WalkLeaseKeys(versions, id, [&](absl::string_view key) {
      keys.emplace_back(key);
      return budget.ChargeResponse(key, /*value_bytes=*/0);
    });
  });
  if (error != Error::kNone) return std::unexpected(error);
  if (budget.error() != Error::kNone) return std::unexpected(budget.error());
  return keys;
}

}  // namespace synod::kv
