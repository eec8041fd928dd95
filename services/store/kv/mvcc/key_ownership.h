// What the layers below shard/ need to know about the shard map. A store that has never been
// sharded has no KeyOwnership, and owns all keys with their whole history.
//
// Thread safety: immutable once published.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_KEY_OWNERSHIP_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_KEY_OWNERSHIP_H_

#include <cstdint>
#include <vector>

#include "absl/strings/string_view.h"
#include "services/store/kv/model/key_range.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::kv {

// What a shard may do with a key. Each level includes the previous ones.
enum class KeyAccess : uint8_t {
  kNone,     // Any stored record is being imported or purged.
  kHistory,  // The shard is the previous owner.
  kOwned,    // The shard is the owner. At exactly this level, the key is frozen.
  kWritable,
};

struct KeyOwnership {
  struct Part {
    Span span;
    KeyAccess access = KeyAccess::kNone;
    // The lowest valid read bound. Earlier versions were imported and have no history records. Any
    // earlier history records describe purged versions. Equals kNewest if `access` is kNone.
    Position history_start{};
  };

  const Part& PartAt(absl::string_view key) const;

  std::vector<Part> parts{};  // Sorted, and covers all keys.
  bool is_root = false;
  // See ShardState in protos/synod/sharding/v1/state.proto.
  int64_t map_version = 0;
  Revision acquired_revision = 0;
};

// In the following functions, `ownership` may be null.

inline int64_t MapVersionOf(const KeyOwnership* ownership) {
  return ownership == nullptr ? 0 : ownership->map_version;
}

inline Position HistoryStartOf(const KeyOwnership* ownership, absl::string_view key) {
  return ownership == nullptr ? Position() : ownership->PartAt(key).history_start;
}

// Returns, in order, the parts of `span` whose history starts at or before `read_bound`.
std::vector<Span> SpansWithHistory(const KeyOwnership* ownership, const Span& span,
                                   Position read_bound);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_KEY_OWNERSHIP_H_
