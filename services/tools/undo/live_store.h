// The calls that an undo makes to a cluster.
//
// Thread safety: implementations are safe for concurrent use.
#ifndef SYNOD_SERVICES_TOOLS_UNDO_LIVE_STORE_H_
#define SYNOD_SERVICES_TOOLS_UNDO_LIVE_STORE_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "etcd/kv.pb.h"

namespace synod::undo {

// Concurrent calls hide the network delay, and let the cluster batch its disk writes.
inline constexpr int kConcurrentCalls = 64;

// The methods block, and return etcd's errors.
class LiveStore {
 public:
  virtual ~LiveStore() = default;

  // Retries after transient errors, so `request` may be executed more than once. Requests
  // the size limit of etcd::kGuardedPutKey, so that the largest value can be restored.
  virtual absl::StatusOr<etcdserverpb::TxnResponse> Txn(
      const etcdserverpb::TxnRequest& request) = 0;

  // Returns whether the lease has expired or has been revoked. Retries after transient errors.
  virtual absl::StatusOr<bool> HasLeaseEnded(int64_t lease) = 0;

  // Finds the last put or deletion of `key` through `max_revision`, where 0 selects the current
  // revision. Retries after transient errors.
  struct LastChange {
    int64_t revision = 0;          // 0 if the available history has no such change.
    int64_t compact_revision = 0;  // Changes through this revision may be missing.
  };
  virtual absl::StatusOr<LastChange> FindLastChange(const std::string& key,
                                                    int64_t max_revision) = 0;
};

}  // namespace synod::undo

#endif  // SYNOD_SERVICES_TOOLS_UNDO_LIVE_STORE_H_
