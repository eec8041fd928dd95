// A counter for frequent writes and infrequent reads. Each thread writes to its own cache line, and
// readers sum the shards. The value wraps around like any unsigned integer.
//
// Thread-safe. Sum() is not an atomic snapshot, but it never underflows as long as each thread
// subtracts only what it has added.
#ifndef SYNOD_COMMON_THREAD_SHARDED_COUNTER_H_
#define SYNOD_COMMON_THREAD_SHARDED_COUNTER_H_

#include <algorithm>
#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>

namespace synod {

class ShardedCounter {
 public:
  static constexpr size_t kShardCount = 32;  // With more threads than this, shards are shared.

  // Returns the index of the calling thread's shard.
  static size_t LocalShardIndex() {
    thread_local const size_t index =
        writer_count_.fetch_add(1, std::memory_order_relaxed) % kShardCount;
    return index;
  }

  static size_t UsedShardCount() {
    return std::min(writer_count_.load(std::memory_order_relaxed), kShardCount);
  }

  void Add(uint64_t amount) { LocalShard().fetch_add(amount, std::memory_order_relaxed); }
  void Subtract(uint64_t amount) { LocalShard().fetch_sub(amount, std::memory_order_relaxed); }

  uint64_t Sum() const {
    const size_t used_shards = UsedShardCount();
    uint64_t sum = 0;
    for (size_t i = 0; i < used_shards; ++i)
      sum += shards_[i].value.load(std::memory_order_relaxed);
    return sum;
  }

 private:
  struct alignas(64) Shard {
    std::atomic<uint64_t> value{0};
  };

  std::atomic<uint64_t>& LocalShard() { return shards_[LocalShardIndex()].value; }

  // Number of threads that have written to any counter.
  static inline std::atomic<size_t> writer_count_{0};
  std::array<Shard, kShardCount> shards_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_THREAD_SHARDED_COUNTER_H_
