#include "common/limits/fair_share.h"

namespace synod {

bool FairShare::Resize(const ClientId& client, size_t old_amount, size_t new_amount) {
  if (new_amount > old_amount) {
    if (new_amount - old_amount > free_) return false;
    const size_t remaining = free_ - (new_amount - old_amount);  // See fair_share.h for the rule.
    const ClientId::Groups groups = client.groups();
    for (size_t level = 0; level < groups.size(); ++level) {
      if (remaining < reserves_[level] &&
          remaining < HeldByGroup(level, groups[level]) - old_amount)
        return false;
    }
  }
  UpdateUsage(client, old_amount, new_amount);
  return true;
}

size_t FairShare::HeldBy(const ClientId& client) const {
  return HeldByGroup(ClientId::kLevels - 1, client.groups().back());
}

size_t FairShare::HeldByGroup(size_t level, uint64_t group) const {
  const auto found = usage_[level].find(group);
  return found == usage_[level].end() ? 0 : found->second;
}

void FairShare::UpdateUsage(const ClientId& client, size_t old_amount, size_t new_amount) {
  free_ = free_ + old_amount - new_amount;
  const ClientId::Groups groups = client.groups();
  for (size_t level = 0; level < groups.size(); ++level) {
    const auto entry = usage_[level].try_emplace(groups[level], 0).first;
    entry->second = entry->second - old_amount + new_amount;
    if (entry->second == 0) usage_[level].erase(entry);
  }
}

}  // namespace synod
