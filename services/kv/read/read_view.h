// The store as one engine snapshot shows it.
#ifndef SYNOD_SERVICES_KV_READ_READ_VIEW_H_
#define SYNOD_SERVICES_KV_READ_READ_VIEW_H_

#include <atomic>
#include <memory>

#include "services/kv/auth/auth_store.h"
#include "services/kv/mvcc/buckets.h"
#include "services/kv/mvcc/version_cache.h"
#include "services/kv/state_machine.h"
#include "services/kv/types.h"
#include "services/storage/engine/engine.h"

namespace synod::kv {

// What is in memory of the state after some batch.
struct MemoryState {
  uint64_t batch = 0;  // State::batch
  std::shared_ptr<const Buckets> buckets;
  std::shared_ptr<const AuthStore> auth;
  std::shared_ptr<const VersionCache> cache;  // of later batches, too
};

// Takes a snapshot; what it shows, the state record included, is one whole batch: `newest`, or
// already `next`, which is being written. A snapshot that cannot be read gives a view whose every
// answer is kCorrupt. `dropped`: see EngineVersions.
std::shared_ptr<const ReadView> OpenView(storage::Engine& engine, const MemoryState& newest,
                                         const MemoryState& next,
                                         std::shared_ptr<const std::atomic<Revision>> dropped);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_READ_READ_VIEW_H_
