// Finds the clients that a proposed move of a range would break. It serves ObserveRequest
// (protos/synod/sharding/v1/shard.proto). A use of the range is a conflict if it also covers keys
// that would stay in this shard, or if no balancer would route it to the destination.
//
// The detector is active only while a move between shards is being checked.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_API_CALL_MOVE_CONFLICT_DETECTOR_H_
#define SYNOD_SERVICES_API_CALL_MOVE_CONFLICT_DETECTOR_H_

#include <atomic>
#include <cstdint>
#include <functional>
#include <list>
#include <map>
#include <memory>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/types/span.h"
#include "common/etcd/methods.h"
#include "services/replication/interface/shard_client.h"
#include "services/store/kv/model/key_range.h"
#include "services/store/kv/model/types.h"

namespace synod::api {

class MoveConflictDetector {
  class Observation;

 public:
  static constexpr size_t kMaxObservations = 32;
  static constexpr size_t kMaxConflicts = 100;  // Per observation. Further ones are only counted.
  static constexpr absl::Duration kIdleTimeout = absl::Seconds(10);

  // Refers to the data of a call. See AdmittedCall::DescribeCaller().
  struct Caller {
    etcd::Method method;
    absl::string_view host;
    absl::string_view forwarded_client = {};  // The value of kClientKey.
    absl::string_view user = {};
    bool is_routed = false;  // The call comes from a balancer that follows the shard map.
  };

  // Collects the watchers and waiters that are open when an observation starts. The sources share
  // the scan, and the last one to release it sends the response. A source that stops and drops its
  // queued work therefore cannot leave the request without a response.
  class Scan {
   public:
    Scan(std::shared_ptr<Observation> observation, cluster::ShardCallback<shardpb::Response> done)
        : observation_(std::move(observation)), done_(std::move(done)) {}
    Scan(const Scan&) = delete;
    Scan& operator=(const Scan&) = delete;
    ~Scan();

    // Like RecordTogether(), but only for the observation that is starting.
    void Record(const Caller& caller, absl::Span<const kv::KeyRange> ranges);

   private:
    const std::shared_ptr<Observation> observation_;
    const cluster::ShardCallback<shardpb::Response> done_;
  };

  // While this object exists, `report` is called at the start of each observation. It runs on any
  // thread under the detector's lock, so it must not block or use the detector. It may pass the
  // scan to another thread.
  class Source {
   public:
    using Report = std::function<void(const std::shared_ptr<Scan>&)>;

    Source(MoveConflictDetector* detector, Report report);
    Source(const Source&) = delete;
    Source& operator=(const Source&) = delete;
    ~Source();

   private:
    MoveConflictDetector& detector_;
    std::list<Report>::iterator position_;
  };

  explicit MoveConflictDetector(std::function<MonotonicTime()> now) : now_(std::move(now)) {}

  // Returns false if Record() would do nothing.
  bool is_active() const { return is_active_.load(std::memory_order_relaxed); }

  // These methods record a new call or watcher. The caller must be authorized for the keys, because
  // otherwise any client could abort a move.
  void Record(const Caller& caller, kv::KeyRange keys) { RecordTogether(caller, {keys}); }
  void Record(const Caller& caller, const kv::RangeRequest& range);
  void Record(const Caller& caller, const kv::TxnRequest& txn);
  void Record(const Caller& caller, const kv::Request& request);  // Ignores requests without keys.
  // Records a use of `ranges` that requires them to be in one shard, unless the root can gather the
  // result from several shards.
  void RecordTogether(const Caller& caller, absl::Span<const kv::KeyRange> ranges,
                      bool can_be_gathered = false);

  // Starts or continues an observation in the shard that has `state`. Fails with ResourceExhausted
  // if kMaxObservations are running.
  void Observe(const shardpb::ObserveRequest& request, const shardpb::ShardState& state,
               cluster::ShardCallback<shardpb::Response> done);

 private:
  struct Entry {
    std::shared_ptr<Observation> observation;
    MonotonicTime expiry;
  };

  // Returns a scan that will run `done`, or null if too many observations are running. Only the
  // first scan of an observation is passed to the sources.
  std::shared_ptr<Scan> TryStartScan(const shardpb::ObserveRequest& request,
                                     const shardpb::ShardState& state,
                                     cluster::ShardCallback<shardpb::Response> done);
  void RemoveExpired() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const std::function<MonotonicTime()> now_;
  std::atomic<bool> is_active_{false};
  absl::Mutex mutex_;
  std::map<int64_t, Entry> observations_ ABSL_GUARDED_BY(mutex_);  // By ID.
  std::list<Source::Report> sources_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CALL_MOVE_CONFLICT_DETECTOR_H_
