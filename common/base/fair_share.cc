#include "common/base/fair_share.h"

namespace synod {

bool FairShare::Resize(const ClientId& client, size_t from, size_t to) {
  if (to > from) {
    if (to - from > free_) return false;
    const size_t left = free_ - (to - from);
    const ClientId::Groups groups = client.groups();
    for (size_t level = 0; level < groups.size(); ++level) {
      if (left < reserves_[level] && left < Held(level, groups[level]) - from) return false;
    }
  }
  Record(client, from, to);
  return true;
}

size_t FairShare::HeldBy(const ClientId& client) const {
  return Held(ClientId::kLevels - 1, client.groups().back());
}

size_t FairShare::Held(size_t level, uint64_t group) const {
  const auto found = held_[level].find(group);
  return found == held_[level].end() ? 0 : found->second;
}

void FairShare::Record(const ClientId& client, size_t from, size_t to) {
  free_ = free_ + from - to;
  const ClientId::Groups groups = client.groups();
  for (size_t level = 0; level < groups.size(); ++level) {
    const auto entry = held_[level].try_emplace(groups[level], 0).first;
    entry->second = entry->second - from + to;
    if (entry->second == 0) held_[level].erase(entry);
  }
}

}  // namespace synod
