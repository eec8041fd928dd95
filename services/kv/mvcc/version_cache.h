// The newest versions of recently written keys, so that overwriting or reading them costs no engine
// lookup. Holds encoded Newest records; bounded in bytes, whatever the number of keys.
//
// Invariant: the writer tells the cache of every record of a batch before the engine has that
// batch. So no entry is older than the record in any snapshot of the engine, and an entry that is
// not newer than a snapshot equals the record there.
//
// Thread-safety: any thread. Keys are spread over shards with a mutex each.
#ifndef SYNOD_SERVICES_KV_MVCC_VERSION_CACHE_H_
#define SYNOD_SERVICES_KV_MVCC_VERSION_CACHE_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>

#include "absl/strings/string_view.h"

namespace synod::kv {

class VersionCache {
 public:
  explicit VersionCache(size_t capacity_bytes);
  ~VersionCache();

  // The record of `key` in the state after `batch` (State::batch). False when it is not known here.
  bool Find(absl::string_view key, uint64_t batch, std::string* bytes) const;

  // What `batch` writes or erases. Entries that have not been written for long leave when there is
  // no room.
  void Insert(absl::string_view key, uint64_t batch, std::string bytes);
  void Erase(absl::string_view key);

  size_t size_bytes() const;

 private:
  class Shard;

  Shard& ShardOf(absl::string_view key) const;

  const size_t shard_count_;
  const size_t generation_bytes_;  // a shard has two generations
  const std::unique_ptr<Shard[]> shards_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_MVCC_VERSION_CACHE_H_
