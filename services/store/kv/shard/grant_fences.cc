#include "services/store/kv/shard/grant_fences.h"

#include <string>

#include "common/base/bytes.h"
#include "common/base/status_macros.h"

namespace synod::kv {
namespace {

// Changing this number requires a new cluster version.
constexpr uint64_t kGrantFenceCount = 4096;

std::string GrantFenceKey(int64_t grant_id) {
  std::string key = "kv.fence.";
  AppendBigEndian(key, static_cast<uint64_t>(grant_id) % kGrantFenceCount);
  return key;
}

}  // namespace

void FenceGrant(WriteSet& writes, int64_t grant_id, Slot slot) {
  std::string bytes;
  AppendFixed(bytes, slot.value());
  writes.PutMeta(GrantFenceKey(grant_id), std::move(bytes));
}

absl::StatusOr<bool> IsLeaseCheckStale(const Versions& versions, const shardpb::ShardState& state,
                                       Slot check_slot) {
  if (check_slot == Slot()) return false;
  if (Slot(state.map_slot()) > check_slot) return true;
  for (const LeaseGrantId& grant : versions.lease_grants()) {
    if (grant.grant_id == 0) continue;
    const std::string key = GrantFenceKey(grant.grant_id);
    std::string bytes;
    ASSIGN_OR_RETURN(const bool found, versions.GetMeta(key, &bytes));
    if (!found) continue;
    ByteReader reader(bytes);
    const Slot fence(reader.ReadFixed<uint64_t>());
    if (!reader.done()) return CorruptRecordError("grant fence", key);
    if (fence > check_slot) return true;
  }
  return false;
}

}  // namespace synod::kv
