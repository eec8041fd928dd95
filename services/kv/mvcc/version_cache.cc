#include "services/kv/mvcc/version_cache.h"

#include <xxhash.h>

#include <algorithm>
#include <utility>

#include "absl/base/optimization.h"
#include "absl/base/thread_annotations.h"
#include "absl/container/flat_hash_map.h"
#include "absl/synchronization/mutex.h"

namespace synod::kv {
namespace {

// Shards are kept small, because an eviction frees half of a shard at once and blocks the shard's
// readers while it does so.
constexpr size_t kShardBytes = 512 << 10;
constexpr size_t kEntryOverheadBytes = 128;  // hash table slot and allocator overhead

size_t EntrySizeBytes(absl::string_view key, absl::string_view bytes) {
  return key.size() + bytes.size() + kEntryOverheadBytes;
}

}  // namespace

// A shard has two generations of entries, and writes go to the young one. When the young generation
// is full, the entire old generation is evicted and the young generation takes its place. Unlike an
// LRU list, this needs no bookkeeping on a hit. A young entry shadows an old entry with the same
// key.
class alignas(ABSL_CACHELINE_SIZE) VersionCache::Shard {
 public:
  bool Find(absl::string_view key, uint64_t batch_number, std::string* bytes) const {
    absl::MutexLock lock(&mutex_);
    for (const Generation* generation : {&young_, &old_}) {
      const auto found = generation->entries.find(key);
      if (found == generation->entries.end()) continue;
      if (found->second.batch_number > batch_number) return false;
      *bytes = found->second.bytes;
      return true;
    }
    return false;
  }

  // Precondition: EntrySizeBytes(key, bytes) <= `generation_bytes`.
  void Insert(absl::string_view key, uint64_t batch_number, std::string bytes,
              size_t generation_bytes) {
    const size_t cost = EntrySizeBytes(key, bytes);
    absl::MutexLock lock(&mutex_);
    if (young_.bytes + cost > generation_bytes) old_ = std::exchange(young_, {});
    const auto [entry, inserted] = young_.entries.try_emplace(key);
    young_.bytes += cost - (inserted ? 0 : EntrySizeBytes(key, entry->second.bytes));
    entry->second = {batch_number, std::move(bytes)};
  }

  void Erase(absl::string_view key) {
    absl::MutexLock lock(&mutex_);
    for (Generation* generation : {&young_, &old_}) {
      const auto found = generation->entries.find(key);
      if (found == generation->entries.end()) continue;
      generation->bytes -= EntrySizeBytes(key, found->second.bytes);
      generation->entries.erase(found);
    }
  }

  size_t size_bytes() const {
    absl::MutexLock lock(&mutex_);
    return young_.bytes + old_.bytes;
  }

 private:
  struct Entry {
    uint64_t batch_number = 0;  // The write batch that stored this version.
    std::string bytes;
  };
  struct Generation {
    absl::flat_hash_map<std::string, Entry> entries;
    size_t bytes = 0;
  };

  mutable absl::Mutex mutex_;
  Generation young_ ABSL_GUARDED_BY(mutex_);
  Generation old_ ABSL_GUARDED_BY(mutex_);
};

VersionCache::VersionCache(size_t capacity_bytes)
    : shard_count_(std::max<size_t>(1, capacity_bytes / kShardBytes)),
      generation_bytes_(capacity_bytes / shard_count_ / 2),
      shards_(std::make_unique<Shard[]>(shard_count_)) {}

VersionCache::~VersionCache() = default;

// Uses XXH3 because Abseil's hash varies between processes, and simulator runs must be reproducible
// from their seed.
VersionCache::Shard& VersionCache::ShardOf(absl::string_view key) const {
  return shards_[XXH3_64bits(key.data(), key.size()) % shard_count_];
}

bool VersionCache::Find(absl::string_view key, uint64_t batch_number, std::string* bytes) const {
  return ShardOf(key).Find(key, batch_number, bytes);
}

void VersionCache::Insert(absl::string_view key, uint64_t batch_number, std::string bytes) {
  if (EntrySizeBytes(key, bytes) > generation_bytes_) return Erase(key);
  ShardOf(key).Insert(key, batch_number, std::move(bytes), generation_bytes_);
}

void VersionCache::Erase(absl::string_view key) {
  ShardOf(key).Erase(key);
}

size_t VersionCache::size_bytes() const {
  size_t bytes = 0;
  for (size_t i = 0; i < shard_count_; ++i) bytes += shards_[i].size_bytes();
  return bytes;
}

}  // namespace synod::kv
