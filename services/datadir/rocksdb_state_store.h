// Stores a member's replicated state in RocksDB. A corrupt database is moved to
// <data-dir>/state.damaged-<n>. Only the two newest such directories are kept.
//
// Thread safety: see cluster::StateStore.
#ifndef SYNOD_SERVICES_DATADIR_ROCKSDB_STATE_STORE_H_
#define SYNOD_SERVICES_DATADIR_ROCKSDB_STATE_STORE_H_

#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "services/cluster/snapshot/state_store.h"
#include "services/datadir/state_sizes.h"
#include "services/storage/env.h"

namespace synod::datadir {

class RocksdbStateStore final : public cluster::StateStore {
 public:
  // `env` must outlive the store. The store uses `env` only for file management, such as moving and
  // deleting directories. RocksDB does its own I/O.
  RocksdbStateStore(storage::Env* env, std::string data_dir, StateSizes sizes = {})
      : env_(env), data_dir_(std::move(data_dir)), sizes_(sizes) {}

  absl::StatusOr<std::shared_ptr<group::State>> Open(const std::string& dir) override;
  absl::StatusOr<std::shared_ptr<group::State>> OpenVerified(
      const std::string& dir, std::function<bool()> is_cancelled) override;
  absl::Status MarkCorrupt(const std::string& dir, absl::string_view reason) override;
  absl::StatusOr<std::string> Quarantine(const std::string& dir) override;
  std::vector<std::string> PruneQuarantine() override;

 private:
  storage::Env* const env_;
  const std::string data_dir_;
  const StateSizes sizes_;
};

}  // namespace synod::datadir

#endif  // SYNOD_SERVICES_DATADIR_ROCKSDB_STATE_STORE_H_
