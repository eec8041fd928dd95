// The Load method of the Store service. The member that serves a call collects the reports of its
// peers and of one member of each other shard, which in turn collects those of its own peers. A
// member or shard that does not respond in time is listed as missing, and occupies no thread.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_API_STORE_LOAD_SERVICE_H_
#define SYNOD_SERVICES_API_STORE_LOAD_SERVICE_H_

#include <memory>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/thread/work_pool.h"
#include "services/api/call/registry.h"
#include "services/api/store/store_query.h"

namespace synod::api {

class LoadService {
 public:
  // Starts serving the root's requests. `environment` must outlive this object.
  explicit LoadService(const CallEnvironment* environment);
  // Waits for the collections in progress.
  ~LoadService();

  void Register(const CallRegistry& calls);

  // Collects the load of this shard's members and, in the root, of all shards. `done` runs once, on
  // any thread. Fails only if too many collections are in progress.
  void Collect(const storepb::LoadRequest& request, MonotonicTime deadline,
               cluster::ShardCallback<storepb::LoadResponse> done);

 private:
  struct Collection;
  static constexpr size_t kMaxCollections = 16;

  // Counts a new collection. Returns false if kMaxCollections are in progress.
  bool TryStartCollection();
  // After the last part, merges the parts on `merge_pool_`, responds, and ends the collection.
  void OnPartDone(const std::shared_ptr<Collection>& collection);
  storepb::LoadResponse Merge(const Collection& collection) const;

  const CallEnvironment& environment_;
  cluster::Backend& backend_;
  absl::Mutex mutex_;
  size_t collection_count_ ABSL_GUARDED_BY(mutex_) = 0;
  // Never full, because only the running task can outlast its collection.
  WorkPool merge_pool_{"load-merge", /*max_threads=*/1, kMaxCollections + 1};
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STORE_LOAD_SERVICE_H_
