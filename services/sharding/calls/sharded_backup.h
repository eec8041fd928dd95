// Copies the keys of all shards into one backup, for a Snapshot call on the root.
//
// The shards pin their views until the copy is complete, so compactions and moves do not affect it.
// If a pinned view is lost with its member, another member takes over. Only if the revision has
// also been compacted does the copy start again, at a newer revision.
//
// Thread safety: runs on the call's event loop, but writes to disk on the thread for full scans.
#ifndef SYNOD_SERVICES_SHARDING_CALLS_SHARDED_BACKUP_H_
#define SYNOD_SERVICES_SHARDING_CALLS_SHARDED_BACKUP_H_

#include <functional>
#include <memory>
#include <optional>

#include "services/api/call/sharded_calls.h"
#include "services/sharding/calls/shard_scan.h"
#include "services/store/etcd_snapshot/backup_stream.h"

namespace synod::sharding {

class ShardedBackup final : public api::ShardedCalls::Task {
 public:
  using Options = api::ShardedCalls::BackupOptions;

  // The pointers must outlive this object.
  ShardedBackup(const api::AdmittedCall* call, GatherBudgets* budgets, Options options);

  void Start() override;

 private:
  void Open();
  void RenewPinsLater();
  void CopyNextPage();
  void ContinueOnLoop(const absl::Status& status);
  absl::Status AddPage(const shardpb::ScanResponse& page);
  void OnError(const absl::Status& status);
  void Finish(const absl::Status& status);
  // Runs `work` on the thread for full scans, as soon as its queue has room.
  void PostToWorker(std::function<void()> work);

  const api::AdmittedCall& call_;
  const Options options_;
  ShardScan scan_;
  int attempts_ = 0;  // The number of times that copying has started.
  std::optional<EventLoop::TimerId> renewal_timer_;
  std::shared_ptr<const kv::ReadView> root_view_;
  std::optional<etcd_snapshot::BackupBuilder> builder_;
};

}  // namespace synod::sharding

#endif  // SYNOD_SERVICES_SHARDING_CALLS_SHARDED_BACKUP_H_
