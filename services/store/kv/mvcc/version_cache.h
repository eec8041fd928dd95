// Caches the newest versions of recently written keys, so that these keys can be read or
// overwritten without an engine lookup. Each entry is an encoded NewestRecord (format.h). The
// capacity of the cache is measured in bytes.
//
// Invariant: all records of a batch are added to the cache before the batch is written to the
// engine. An entry is therefore never older than the record in any engine snapshot. A reader of a
// snapshot can use any entry that is not newer than the snapshot.
//
// Thread-safe. Keys are distributed over shards, each with its own mutex.
#ifndef SYNOD_SERVICES_STORE_KV_MVCC_VERSION_CACHE_H_
#define SYNOD_SERVICES_STORE_KV_MVCC_VERSION_CACHE_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/types/span.h"

namespace synod::kv {

class VersionCache {
 public:
  explicit VersionCache(size_t capacity_bytes);
  ~VersionCache();

  // Looks up the record of `key` as of the given batch (State::batch_number). Returns false if the
  // key is not cached or if its entry was written by a later batch.
  bool Find(absl::string_view key, uint64_t batch_number, std::string* bytes) const;

  // Loads the entries of `keys` into the processor's cache. The memory accesses for all keys
  // overlap, whereas each Find() would wait for two in a row.
  void Prefetch(absl::Span<const absl::string_view> keys) const;

  // Call Insert() when a batch writes `key`, and Erase() when `key` is erased from the engine. When
  // the cache is full, the oldest entries are evicted.
  void Insert(absl::string_view key, uint64_t batch_number, absl::string_view bytes);
  void Erase(absl::string_view key);

 private:
  class Shard;

  Shard& ShardOf(uint64_t hash) const;

  std::vector<std::unique_ptr<Shard>> shards_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_MVCC_VERSION_CACHE_H_
