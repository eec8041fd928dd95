// Executes one shard's part of a call to the Store service, on a linearizable view. A request comes
// from a StoreQuery, either in this process or, over ShardPeer, in a member of the root. Sharding
// has a second instance, which reads the keys of leases for the root.
//
// The reads have their own threads, so that they do not delay etcd's calls. Clients take turns. A
// long read of usage is restarted on a separate thread, where it delays only other long reads.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_API_STORE_STORE_READS_H_
#define SYNOD_SERVICES_API_STORE_STORE_READS_H_

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/limits/fair_pool.h"
#include "services/api/call/environment.h"
#include "services/replication/interface/sharding.h"

namespace synod::api {

using ShardResult = absl::StatusOr<shardpb::Response>;

// Serves one kind of request. The root has authorized the client. Returns ToStatus() of a
// kv::Error, or StaleMapError(). `view.shard_state()` is null if there has never been a shard.
using StoreReader = ShardResult (*)(const shardpb::Request& request, const kv::ReadView& view,
                                    kv::ReadLimits limits);

// Reports that a request does not match the shard's map. The root then starts the call again.
inline absl::Status StaleMapError() {
  return absl::AbortedError("synod: the shard map has changed");
}

class StoreReads {
 public:
  using Kind = shardpb::Request::KindCase;
  using Readers = std::map<Kind, StoreReader>;

  // Installs `readers` as handlers of ShardPeer. `environment` must outlive this object.
  StoreReads(const CallEnvironment* environment, Readers readers, size_t max_queued_reads = 1024);
  // Removes the handlers and waits for the reads in progress.
  ~StoreReads();

  // Runs the reader for `request`, which must exist. The callbacks run on any thread, and
  // `is_cancelled` never runs after `done`.
  void Serve(shardpb::Request request, MonotonicTime deadline, std::function<bool()> is_cancelled,
             cluster::ShardCallback<shardpb::Response> done);

  // Counts the requests of one kind that this member has in flight to `shard`.
  MemoryBudget& requests_in_flight(const std::string& shard, Kind kind);

 private:
  struct Task;

  void Schedule(std::shared_ptr<Task> task);
  void Run(std::shared_ptr<Task> task);
  ShardResult CancelUsage(uint64_t read_id);
  void Finish(Task& task, ShardResult result);

  const CallEnvironment& environment_;
  cluster::Backend& backend_;
  const Readers readers_;
  absl::Mutex mutex_;
  std::set<Task*> tasks_ ABSL_GUARDED_BY(mutex_);  // The unfinished ones.
  std::map<std::pair<std::string, Kind>, MemoryBudget> in_flight_ ABSL_GUARDED_BY(mutex_);
  std::map<Kind, FairPool> pools_;
  FairPool long_read_pool_;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STORE_STORE_READS_H_
