// Caches the newest versions of recently written keys, so that overwriting or reading them needs no
// engine lookup. Entries are encoded NewestRecords. The cache is bounded by size in bytes.
//
// Invariant: the writer updates the cache with every record of a batch before writing the batch to
// the engine. An entry is therefore never older than the record in any engine snapshot, and an
// entry that is not newer than a snapshot equals the record in that snapshot.
//
// Thread-safe. Keys are distributed over shards, each with its own mutex.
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

  // Looks up the record of `key` in the state after `batch` (State::batch_number). Returns false on
  // a cache miss.
  bool Find(absl::string_view key, uint64_t batch, std::string* bytes) const;

  // Records a write or an erasure by `batch`. When the cache is full, the least recently written
  // entries are evicted.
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
