// Divides --storage-memory-bytes among the caches and write buffers of a member's state. None of
// these sizes affects the result of a command. Values are cached by the operating system, which
// reclaims that memory when the process reaches its limit.
#ifndef SYNOD_SERVICES_DATADIR_STATE_SIZES_H_
#define SYNOD_SERVICES_DATADIR_STATE_SIZES_H_

#include <algorithm>
#include <cstdint>

#include "services/storage/disk_budget.h"

namespace synod::datadir {

inline constexpr uint64_t kMinStorageMemoryBytes = 16 << 20;
inline constexpr uint64_t kMaxDefaultStorageMemoryBytes = 160 << 20;

// The defaults are the result of StateSizesFor() on a large machine.
struct StateSizes {
  uint64_t block_cache_bytes = 64 << 20;  // See storage::RocksdbEngineOptions.
  uint64_t write_buffer_bytes = 16 << 20;
  uint64_t version_cache_bytes = 16 << 20;  // See kv::StateMachine::Options.
  uint64_t value_file_bytes = 32 << 20;
  uint64_t disk_reserve_bytes = 512 << 20;  // See storage::DiskBudget.
};

// The rest of `memory_limit_bytes` is left for requests, responses and the page cache.
constexpr uint64_t DefaultStorageMemoryBytes(uint64_t memory_limit_bytes) {
  return std::clamp(memory_limit_bytes / 4, kMinStorageMemoryBytes, kMaxDefaultStorageMemoryBytes);
}

// The engine's five write buffers get half of the memory, up to the size that the disk allows.
constexpr StateSizes StateSizesFor(uint64_t memory_bytes, const storage::DiskBudget& disk) {
  const uint64_t write_buffer_bytes = std::min(memory_bytes / 10, disk.write_buffer_bytes);
  const uint64_t cache_bytes = memory_bytes - 5 * write_buffer_bytes;
  return {.block_cache_bytes = cache_bytes - cache_bytes / 5,
          .write_buffer_bytes = write_buffer_bytes,
          .version_cache_bytes = cache_bytes / 5,
          .value_file_bytes = disk.segment_bytes / 2,
          .disk_reserve_bytes = disk.reserve_bytes};
}

}  // namespace synod::datadir

#endif  // SYNOD_SERVICES_DATADIR_STATE_SIZES_H_
