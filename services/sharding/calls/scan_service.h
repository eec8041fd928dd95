// Serves the root's ScanRequests, and holds the views that they pin.
//
// Any member that has reached a request's revision can serve it without contacting its leader. Only
// a rejection has to be confirmed by a linearizable read. The requests run on their own threads,
// which start with the first request, so that they do not delay the shard's other reads.
//
// Thread safety: thread-safe.
#ifndef SYNOD_SERVICES_SHARDING_CALLS_SCAN_SERVICE_H_
#define SYNOD_SERVICES_SHARDING_CALLS_SCAN_SERVICE_H_

#include <cstdint>
#include <map>
#include <memory>
#include <optional>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "common/limits/fair_pool.h"
#include "services/api/call/environment.h"
#include "services/replication/interface/sharding.h"
#include "services/sharding/calls/scan_pages.h"

namespace synod::sharding {

class ScanService {
 public:
  // Installs the handler. `environment` must outlive this object.
  explicit ScanService(const api::CallEnvironment* environment);
  // Removes the handler and waits for the requests in progress.
  ~ScanService();

  // Drops the views whose time has expired. Must be called periodically.
  void ExpirePins();

 private:
  struct Task {
    shardpb::ScanRequest request;
    shardpb::ClientHashes client;
    MonotonicTime deadline;
    cluster::ShardCallback<shardpb::Response> done;
    bool has_caught_up = false;
  };
  struct Pin {
    ScanViews views;
    MonotonicTime expiry;
  };

  void Start(std::shared_ptr<Task> task);
  // Schedules `task` after a linearizable read. Happens at most once per task.
  void CatchUp(std::shared_ptr<Task> task);
  void Schedule(std::shared_ptr<Task> task);
  void Run(std::shared_ptr<Task> task);
  void Finish(const Task& task, absl::StatusOr<shardpb::Response> response);

  const api::CallEnvironment& environment_;
  cluster::Backend& backend_;
  absl::Mutex mutex_;
  int task_count_ ABSL_GUARDED_BY(mutex_) = 0;
  std::map<uint64_t, Pin> pins_ ABSL_GUARDED_BY(mutex_);  // By scan ID.
  FairPool pool_;
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_CALLS_SCAN_SERVICE_H_
