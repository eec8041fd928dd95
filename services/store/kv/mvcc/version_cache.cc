#include "services/store/kv/mvcc/version_cache.h"

#include <xxhash.h>

#include <algorithm>
#include <array>
#include <cstring>

#include "absl/base/optimization.h"
#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"

namespace synod::kv {
namespace {

constexpr size_t kShardBytes = 512 << 10;
constexpr size_t kBytesPerIndexSet = 512;  // gives the index an eighth of the capacity
constexpr size_t kEntryAlignment = 32;     // leaves room for a record to grow in place

// Uses XXH3 because Abseil's hash varies between processes, and simulator runs must be reproducible
// from their seed.
uint64_t HashOf(absl::string_view key) {
  return XXH3_64bits(key.data(), key.size());
}

}  // namespace

// A shard stores its entries in a ring buffer, in which new entries overwrite the oldest ones. A
// set-associative index maps hashes to entries, and evicts the oldest entry of a full set. No
// entry needs an allocation, and a lookup touches one cache line of the index.
//
// Source: Lim et al., "MICA" (NSDI 2014), section 4.3.
class alignas(ABSL_CACHELINE_SIZE) VersionCache::Shard {
 public:
  explicit Shard(size_t capacity_bytes)
      : index_sets_(std::max<size_t>(1, capacity_bytes / kBytesPerIndexSet)),
        ring_bytes_(std::max(kEntryAlignment, capacity_bytes - capacity_bytes / 8)),
        ring_(std::make_unique_for_overwrite<char[]>(ring_bytes_)),
        head_(2 * ring_bytes_) {}

  bool Find(uint64_t hash, absl::string_view key, uint64_t batch_number, std::string* bytes) {
    absl::MutexLock lock(&mutex_);
    if (index_.empty()) return false;
    const Slot slot = SlotFor(hash);
    if (slot.tag != TagOf(hash) || AgeOf(slot) > ring_bytes_) return false;
    const Header header = HeaderOf(slot);
    const char* const stored_key = EntryOf(slot) + sizeof header;
    if (header.batch_number > batch_number ||
        absl::string_view(stored_key, header.key_size) != key) {
      return false;
    }
    bytes->assign(stored_key + header.key_size, header.record_size);
    return true;
  }

  void PrefetchIndexSet(uint64_t hash) {
    absl::MutexLock lock(&mutex_);
    if (!index_.empty()) __builtin_prefetch(&IndexSetFor(hash));
  }

  void PrefetchEntry(uint64_t hash) {
    absl::MutexLock lock(&mutex_);
    if (index_.empty()) return;
    const char* const entry = EntryOf(SlotFor(hash));
    __builtin_prefetch(entry);
    __builtin_prefetch(entry + kEntryAlignment);
  }

  void Insert(uint64_t hash, absl::string_view key, uint64_t batch_number,
              absl::string_view bytes) {
    const Header header{batch_number, static_cast<uint32_t>(key.size()),
                        static_cast<uint32_t>(bytes.size())};
    const size_t size = header.entry_size();
    if (size > ring_bytes_ / 2) return Erase(hash);
    absl::MutexLock lock(&mutex_);
    if (index_.empty()) index_.resize(index_sets_);
    Slot& slot = SlotFor(hash);
    // Overwriting in place keeps a hot key from evicting all others. An entry that would soon be
    // evicted is moved instead.
    const bool can_overwrite = slot.tag == TagOf(hash) &&
                               AgeOf(slot) < ring_bytes_ - ring_bytes_ / 8 &&
                               size <= HeaderOf(slot).entry_size();
    if (!can_overwrite) {
      const size_t bytes_until_wrap = ring_bytes_ - head_ % ring_bytes_;
      if (size > bytes_until_wrap) head_ += bytes_until_wrap;
      slot = {.tag = TagOf(hash), .offset = head_ & kMaxOffset};
      head_ += size;
    }
    char* const entry = EntryOf(slot);
    std::memcpy(entry, &header, sizeof header);
    std::copy(bytes.begin(), bytes.end(), std::copy(key.begin(), key.end(), entry + sizeof header));
  }

  void Erase(uint64_t hash) {
    absl::MutexLock lock(&mutex_);
    if (index_.empty()) return;
    if (Slot& slot = SlotFor(hash); slot.tag == TagOf(hash)) slot = {};
  }

 private:
  static constexpr uint64_t kMaxOffset = (uint64_t{1} << 56) - 1;

  // An entry consists of a header, the key and the record.
  struct Header {
    uint64_t batch_number;
    uint32_t key_size;
    uint32_t record_size;

    size_t entry_size() const {
      return (sizeof(Header) + key_size + record_size + kEntryAlignment - 1) & -kEntryAlignment;
    }
  };
  // The slots of a set have distinct tags, so a key has at most one entry in the index.
  struct Slot {
    uint64_t tag : 8;      // part of the hash; zero if the slot is empty
    uint64_t offset : 56;  // the value of `head_` when the entry was added
  };
  struct alignas(64) IndexSet {
    std::array<Slot, 8> slots;
  };

  static uint8_t TagOf(uint64_t hash) { return std::max<uint8_t>(1, static_cast<uint8_t>(hash)); }

  IndexSet& IndexSetFor(uint64_t hash) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return index_[(hash & 0xffffffff) * index_.size() >> 32];
  }

  // Returns the slot with the tag of `hash`, or else the slot that should be replaced.
  Slot& SlotFor(uint64_t hash) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    auto& slots = IndexSetFor(hash).slots;
    Slot* oldest = &slots.front();
    for (Slot& slot : slots) {
      if (slot.tag == TagOf(hash)) return slot;
      if (slot.offset < oldest->offset) oldest = &slot;
    }
    return *oldest;
  }

  // An entry has been overwritten once its age exceeds the size of the ring.
  uint64_t AgeOf(Slot slot) const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    return head_ - slot.offset;
  }
  char* EntryOf(Slot slot) const { return &ring_[slot.offset % ring_bytes_]; }
  Header HeaderOf(Slot slot) const {
    Header header;
    std::memcpy(&header, EntryOf(slot), sizeof header);
    return header;
  }

  const size_t index_sets_;
  absl::Mutex mutex_;
  std::vector<IndexSet> index_ ABSL_GUARDED_BY(mutex_);  // empty until the first Insert()
  const size_t ring_bytes_;
  const std::unique_ptr<char[]> ring_;
  uint64_t head_ ABSL_GUARDED_BY(mutex_);  // grows without wrapping around
};

VersionCache::VersionCache(size_t capacity_bytes)
    : shards_(std::max<size_t>(1, capacity_bytes / kShardBytes)) {
  for (auto& shard : shards_) shard = std::make_unique<Shard>(capacity_bytes / shards_.size());
}

VersionCache::~VersionCache() = default;

VersionCache::Shard& VersionCache::ShardOf(uint64_t hash) const {
  return *shards_[(hash >> 32) * shards_.size() >> 32];
}

bool VersionCache::Find(absl::string_view key, uint64_t batch_number, std::string* bytes) const {
  const uint64_t hash = HashOf(key);
  return ShardOf(hash).Find(hash, key, batch_number, bytes);
}

void VersionCache::Prefetch(absl::Span<const absl::string_view> keys) const {
  for (const auto step : {&Shard::PrefetchIndexSet, &Shard::PrefetchEntry}) {
    for (const absl::string_view key : keys) {
      const uint64_t hash = HashOf(key);
      (ShardOf(hash).*step)(hash);
    }
  }
}

void VersionCache::Insert(absl::string_view key, uint64_t batch_number, absl::string_view bytes) {
  const uint64_t hash = HashOf(key);
  ShardOf(hash).Insert(hash, key, batch_number, bytes);
}

void VersionCache::Erase(absl::string_view key) {
  const uint64_t hash = HashOf(key);
  ShardOf(hash).Erase(hash);
}

}  // namespace synod::kv
