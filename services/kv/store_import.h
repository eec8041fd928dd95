// Fills an empty engine with a store that comes from elsewhere: the newest version of each key with
// its revisions, and the leases. What they replaced is left behind, so the store begins as if it
// had just been compacted.
//
// Status codes are the engine's, unless said otherwise. Thread-safety: none.
#ifndef SYNOD_SERVICES_KV_STORE_IMPORT_H_
#define SYNOD_SERVICES_KV_STORE_IMPORT_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/base/ids.h"
#include "services/kv/auth/auth_store.h"
#include "services/kv/mvcc/buckets.h"
#include "services/kv/mvcc/version_cache.h"
#include "services/kv/mvcc/versions.h"
#include "services/kv/mvcc/write_set.h"
#include "services/kv/state_machine.h"
#include "services/kv/types.h"
#include "services/storage/engine/engine.h"

namespace synod::kv {

class StoreImport {
 public:
  // The engine outlives it.
  explicit StoreImport(storage::Engine* engine) : engine_(*engine) {}

  // Versions of a key come in the order in which they were written, and the last one counts. `sub`
  // is the number of the change within its revision. Precondition: a live version of a key.
  absl::Status Put(const KeyValue& kv, uint32_t sub);
  absl::Status Delete(absl::string_view key);
  absl::Status AddLease(const Lease& lease);
  // InvalidArgument when they take more than Rights::kMostBytes.
  absl::Status SetAuthStore(const AuthStore& auth);

  // What the store is then. Its revision is above those of all keys, so that whoever wants to know
  // what led to it is told that this was compacted.
  struct InitialState {
    Revision revision = 0;
    Slot applied;
    std::string configurations;  // StateMachine::configurations
  };
  // Last of all; everything is durable when it returns.
  absl::Status Finish(const InitialState& initial);

 private:
  WriteSet& writes();
  // The newest version so far is none any more.
  absl::Status EraseIfPresent(absl::string_view key);
  absl::Status MaybeFlush(size_t bytes);
  absl::Status Write(const State& state);

  storage::Engine& engine_;
  const StateMachine::Options options_;
  Buckets buckets_;
  const std::atomic<Revision> dropped_{0};
  VersionCache cache_{options_.cache_bytes};
  const EngineVersions stored_{engine_, buckets_, dropped_, {&cache_}};
  std::optional<WriteSet> writes_;
  size_t pending_bytes_ = 0;  // of writes_
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_STORE_IMPORT_H_
