// Keeps recently written session records in decoded form. A busy session is needed in almost every
// log slot, and decoding its results each time would cost half as much as executing the writes.
//
// An entry is used only if its encoding equals the stored record. The cache therefore never needs
// to be invalidated, and it cannot affect the result of a command.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_KV_DEDUP_SESSION_CACHE_H_
#define SYNOD_SERVICES_STORE_KV_DEDUP_SESSION_CACHE_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "absl/strings/string_view.h"
#include "services/store/kv/dedup/session.h"

namespace synod::kv {

class SessionCache {
 public:
  // `encoded` must be the encoding of `record`. If the cache is full, the least recently used
  // session is dropped.
  void Put(int64_t id, std::string encoded, SessionRecord record) {
    entries_.insert_or_assign(id, Entry{std::move(encoded), std::move(record)});
    if (entries_.size() <= kMaxEntries) return;
    const auto last_use = [](const auto& entry) { return entry.second.record.last_use; };
    entries_.erase(std::ranges::min_element(entries_, {}, last_use));
  }

  // Removes the entry of a session. Returns its record if that is the decoded form of `encoded`.
  std::optional<SessionRecord> Take(int64_t id, absl::string_view encoded) {
    auto node = entries_.extract(id);
    if (node.empty() || node.mapped().encoded != encoded) return std::nullopt;
    return std::move(node.mapped().record);
  }

 private:
  static constexpr size_t kMaxEntries = 64;  // Each takes at most about 100 KiB.

  struct Entry {
    std::string encoded;
    SessionRecord record;
  };

  std::map<int64_t, Entry> entries_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_DEDUP_SESSION_CACHE_H_
