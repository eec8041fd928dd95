// Gives the classes of this directory access to the member's own cluster. They all run on one task
// queue, as do their callbacks, so they need no locks.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_SHARDING_PROTOCOL_LOCAL_SHARD_H_
#define SYNOD_SERVICES_SHARDING_PROTOCOL_LOCAL_SHARD_H_

#include <functional>
#include <memory>
#include <vector>

#include "common/base/check.h"
#include "common/log/logger.h"
#include "common/thread/task_queue.h"
#include "services/replication/group/runtime/worker.h"
#include "services/replication/interface/backend.h"
#include "services/replication/interface/sharding.h"
#include "services/sharding/protocol/shard_options.h"
#include "services/store/kv/shard/placement.h"

namespace synod::sharding {

using cluster::ShardCallback;
using StatusCallback = cluster::Sharding::StatusCallback;

// The pause before a failed or premature step is repeated.
inline constexpr absl::Duration kShardRetryDelay = absl::Milliseconds(50);
// The timeout of a call that may transfer megabytes.
inline constexpr absl::Duration kBulkCallTimeout = absl::Minutes(2);
// How long a shard may be silent before it is reported as unreachable.
inline constexpr absl::Duration kShardProbeTimeout = absl::Seconds(2);

// A view of the store. Its state and map are empty if the cluster has never been sharded.
struct ShardView {
  const shardpb::ShardState& state() const {
    return store->shard_state() != nullptr ? *store->shard_state()
                                           : shardpb::ShardState::default_instance();
  }
  const shardpb::ShardMap& map() const { return state().map(); }
  bool has_stopped() const { return kv::HasStopped(store->shard_state()); }
  bool is_root() const { return kv::IsRoot(store->shard_state()); }

  std::shared_ptr<const kv::ReadView> store;
};

class LocalShard {
 public:
  // All dependencies must outlive this object.
  struct Deps {
    cluster::Backend* backend;
    group::WorkerFactory* workers;
    Logger* logger;
    const Clock* clock;
    std::function<void(const absl::Status&)> exit;  // Makes the process exit with this error.
  };
  LocalShard(const ShardOptions& shard_options, NodeId member, const Deps& deps);

  MonotonicTime Now() const { return clock_.Monotonic(); }
  ShardView View() const { return {backend.View()}; }

  // Performs a linearizable read. Fails with Unavailable.
  void Read(MonotonicTime deadline, ShardCallback<ShardView> done);
  // Replicates `command`, and returns whether the state machine accepted it. After an error,
  // the command may still be applied.
  void Commit(const shardpb::Command& command, MonotonicTime deadline, ShardCallback<bool> done);
  // Runs `read`, which may block on the disk, on the newest view.
  template <class T>
  void ReadFromDisk(std::function<kv::ReadResult<T>(const kv::ReadView&)> read,
                    ShardCallback<T> done) {
    disk_tasks.Post([this, read = std::move(read), done = tasks.Bind(std::move(done))] {
      kv::ReadResult<T> result = read(*backend.View());
      if (!result) return done(ToStatus(result.error()));
      done(*std::move(result));
    });
  }

  // Commits StopServing. `done` runs even if that fails, because the next check finds the
  // contradiction again.
  void CommitStop(shardpb::Stop::Reason reason, std::string evidence, int64_t map_version,
                  std::function<void()> done);

  // Converts an error of the store. Returns Aborted if every member would fail in the same way.
  // Otherwise returns Unavailable, which makes the calling shard try another member.
  static absl::Status ToStatus(kv::Error error);

  const ShardOptions options;
  const NodeId self;
  const uint64_t process_id;  // See shardpb::Identity.
  cluster::Backend& backend;
  Logger& logger;
  const std::function<void(const absl::Status&)> exit;
  TaskQueue tasks;
  // Runs ReadFromDisk(), so that reading a page delays no sync and no lease check.
  TaskQueue disk_tasks;

 private:
  const Clock& clock_;
};

// Returns a callback that passes an error to `done`, and a value to `next`.
template <class Done, class Next>
auto OrFail(Done done, Next next) {
  return [done = std::move(done), next = std::move(next)](auto result) mutable {
    if (!result.ok()) return done(result.status());
    next(*std::move(result));
  };
}

// Starts `count` operations, and passes their results to `done` in the order of their indexes.
template <class T>
void RunAll(size_t count, absl::FunctionRef<void(size_t index, ShardCallback<T>)> start,
            std::function<void(std::vector<absl::StatusOr<T>>)> done) {
  if (count == 0) return done({});
  struct Results {
    std::vector<absl::StatusOr<T>> values;
    size_t missing_count;
    decltype(done) callback;
  };
  const auto results = std::make_shared<Results>(
      Results{std::vector<absl::StatusOr<T>>(count), count, std::move(done)});
  for (size_t i = 0; i < count; ++i) {
    start(i, [results, i](absl::StatusOr<T> result) {
      SYNOD_CHECK(results->missing_count > 0) << "an operation has completed twice";
      results->values[i] = std::move(result);
      if (--results->missing_count == 0) results->callback(std::move(results->values));
    });
  }
}

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_PROTOCOL_LOCAL_SHARD_H_
