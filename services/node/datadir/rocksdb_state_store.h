// Stores a member's replicated state in RocksDB. A corrupt database is moved to
// <data-dir>/state.damaged-<n>. Only the two newest such directories are kept.
//
// Thread safety: see cluster::StateStore.
#ifndef SYNOD_SERVICES_NODE_DATADIR_ROCKSDB_STATE_STORE_H_
#define SYNOD_SERVICES_NODE_DATADIR_ROCKSDB_STATE_STORE_H_

#include <algorithm>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "absl/time/time.h"
#include "common/base/cluster_uuid.h"
#include "common/log/logger.h"
#include "services/replication/cluster/snapshot/state_store.h"
#include "services/storage/disk_budget.h"
#include "services/storage/env.h"

namespace synod::datadir {

inline constexpr uint64_t kMinStorageMemoryBytes = 16 << 20;
inline constexpr uint64_t kMaxDefaultStorageMemoryBytes = 160 << 20;

// The division of --storage-memory-bytes among the caches and write buffers of a member's state.
// None of these sizes affects the result of a command. Values are cached by the operating system,
// which reclaims that memory when the process reaches its limit.
//
// The defaults are the result of StateSizesFor() on a large machine.
struct StateSizes {
  uint64_t block_cache_bytes = 64 << 20;  // See storage::RocksdbEngineOptions.
  uint64_t write_buffer_bytes = 16 << 20;
  uint64_t version_cache_bytes = 16 << 20;  // See kv::StateMachine::Options.
  uint64_t value_file_bytes = 32 << 20;
  uint64_t disk_reserve_bytes = 512 << 20;  // See storage::DiskBudget.
  uint64_t quota_bytes = 0;                 // See kv::StateMachine::Options.
  uint64_t max_preload_bytes = 0;           // See storage::RocksdbEngineOptions.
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

// How long a member's state tolerates failing calls. By default, every error is returned at once.
struct StateRetries {
  absl::Duration open_period = absl::ZeroDuration();  // How long to retry after a device error.
  // If set, writes wait for space and descriptors until this returns true. Called from any thread.
  std::function<bool()> stop_requested = nullptr;
  Logger* logger = nullptr;
};

class RocksdbStateStore final : public cluster::StateStore {
 public:
  // `env` must outlive the store. The store uses `env` only for file management, such as moving and
  // deleting directories. RocksDB does its own I/O.
  RocksdbStateStore(storage::Env* env, std::string data_dir, StateSizes sizes = {},
                    StateRetries retries = {})
      : env_(env), data_dir_(std::move(data_dir)), sizes_(sizes), retries_(std::move(retries)) {}

  absl::StatusOr<std::shared_ptr<group::State>> Open(const std::string& dir) override;
  absl::StatusOr<std::shared_ptr<group::State>> OpenVerified(
      const std::string& dir, std::function<bool()> is_cancelled) override;
  absl::Status MarkCorrupt(const std::string& dir, const absl::Status& cause) override;
  absl::StatusOr<std::string> Quarantine(const std::string& dir) override;
  std::vector<std::string> PruneQuarantine() override;

  // Opens the newest usable quarantined state for reading. If `uuid` is set, the state must belong
  // to that cluster. May return null.
  std::shared_ptr<group::State> OpenQuarantined(std::optional<ClusterUuid> uuid) const;

  // Opens a temporary copy of a state for writing, even if it is damaged or marked as corrupt.
  static absl::StatusOr<std::shared_ptr<group::State>> OpenForSalvage(const std::string& dir);

  // Returns the number of remaining states that were quarantined in the last 24 hours.
  int CountRecentQuarantines() const;

  // Returns the newest quarantined directory if the reason was an I/O error, which may have ended.
  std::optional<std::string> FindUnreadableState() const;

 private:
  storage::Env* const env_;
  const std::string data_dir_;
  const StateSizes sizes_;
  const StateRetries retries_;
};

}  // namespace synod::datadir

#endif  // SYNOD_SERVICES_NODE_DATADIR_ROCKSDB_STATE_STORE_H_
