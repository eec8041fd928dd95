// Builds a store in an empty engine, for example when restoring a backup. The importer adds the
// leases, the users and roles, and the newest version of each key. Keys retain their create and mod
// revisions. Older versions are discarded, so the store starts as if it had just been compacted.
// Their values remain in the value log until the store collects garbage after it is opened.
// The store starts at kImportedClusterVersion.
//
// Errors come from the engine unless noted otherwise. Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_KV_STORE_IMPORT_H_
#define SYNOD_SERVICES_STORE_KV_STORE_IMPORT_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "services/storage/engine/engine.h"
#include "services/store/kv/auth/auth_store.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/buckets.h"
#include "services/store/kv/mvcc/version_cache.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/kv/mvcc/write_set.h"
#include "services/store/kv/state_machine.h"

namespace synod::kv {

class StoreImporter {
 public:
  // `engine` must outlive this object.
  explicit StoreImporter(storage::Engine* engine) : engine_(*engine) {}

  // The versions of a key must be added in the order in which they were written, and the last one
  // wins. `sub` is the index of the change within its revision. Precondition: `kv` is not a
  // tombstone.
  absl::Status Put(const KeyValueView& kv, uint32_t sub);
  absl::Status Delete(absl::string_view key);
  absl::Status AddLease(const Lease& lease);
  absl::Status SetAuthStore(const AuthStore& auth);
  // Makes the store a standby (standby/standby.h). `auth_revision` is that of etcd.
  void MakeStandby(int64_t auth_revision);

  // The state of the store after the import. `revision` must not be below that of any key.
  // This revision also becomes the compaction revision, so requests for earlier revisions fail with
  // kCompacted.
  struct InitialState {
    Revision revision = 0;
    Slot applied;                // the last log slot that counts as applied
    std::string configurations;  // the encoded cluster membership (see state_machine.h)
  };
  // Must be called last. All data is durable when it returns.
  absl::Status Finish(const InitialState& initial_state);

 private:
  WriteSet& writes();
  // Erases the current version of `key`, if there is one.
  absl::Status EraseIfPresent(absl::string_view key);
  absl::Status MaybeWriteBatch(size_t bytes);  // Counts `bytes` and writes the batch if it is full.
  absl::Status Write(const State& state);

  storage::Engine& engine_;
  const StateMachine::Options options_;
  Buckets buckets_;
  const std::atomic<Revision> dropped_revision_{0};  // an import never drops history
  VersionCache cache_{options_.cache_bytes};
  const EngineVersions stored_versions_{engine_, buckets_, dropped_revision_, {&cache_}};
  std::optional<WriteSet> writes_;
  size_t pending_bytes_ = 0;  // approximate size of writes_
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_STORE_IMPORT_H_
