// The keys of Lock and Campaign calls whose clients have left during a switch from etcd. A fenced
// etcd cannot delete them, so the balancer withdraws them from Synod after the commit.
//
// The withdrawal has no credentials, because Synod does not accept etcd's tokens. With
// authentication, and after an abort, a key therefore stays until its lease ends.
//
// Not thread-safe. Each instance belongs to one worker.
#ifndef SYNOD_BALANCER_CLUSTER_SWITCH_ABANDONED_KEYS_H_
#define SYNOD_BALANCER_CLUSTER_SWITCH_ABANDONED_KEYS_H_

#include <cstdint>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "balancer/cluster/requests/internal_call.h"
#include "common/base/monotonic_time.h"

namespace synod::balancer {

class AbandonedKeys {
 public:
  // `synod` must outlive this object.
  explicit AbandonedKeys(PoolContext* synod) : synod_(*synod) {}

  // etcd must have reached `revision` before `now`. A key that is written after it belongs to
  // another call, and stays.
  void Add(std::string key, int64_t revision, MonotonicTime now);

  // Drops the keys that were added before `time`. Must be called when etcd has accepted writes
  // since then, because a call can take over a key in etcd without writing it.
  void DropBefore(MonotonicTime time);

  // Starts to withdraw all keys. Precondition: the switch is committed.
  void Withdraw();

 private:
  struct Entry {
    std::string key;
    int64_t revision;
    MonotonicTime time;
  };

  void OnKeyRead(int64_t revision, const absl::StatusOr<std::string>& response);
  void Send(etcd::Method method, std::string message, InternalCall::Callback on_done);

  PoolContext& synod_;
  std::deque<Entry> entries_;  // Ordered by time.
  std::vector<std::unique_ptr<InternalCall>> calls_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_SWITCH_ABANDONED_KEYS_H_
