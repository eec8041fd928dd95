#include "common/net/address_memory.h"

#include <cstddef>

namespace synod {

AddressMemory::Result AddressMemory::Lookup(const std::string& host_port) {
  // A registry can supply new names forever. The names in use return with their next lookup.
  constexpr size_t kMaxNames = 16 << 10;

  NameLookup::Result result = resolver_(host_port);
  const absl::MutexLock lock(&mutex_);
  if (result.ok()) {
    if (addresses_.size() >= kMaxNames) addresses_.clear();
    addresses_[host_port] = *result;
  } else if (const auto found = addresses_.find(host_port); found != addresses_.end()) {
    return {.addresses = found->second, .is_remembered = true};
  }
  return {.addresses = std::move(result)};
}

void AddressMemory::Forget(const std::string& host_port) {
  const absl::MutexLock lock(&mutex_);
  addresses_.erase(host_port);
}

}  // namespace synod
