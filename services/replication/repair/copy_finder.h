// Finds good copies of damaged values, and tracks the *lost* values, for which it has found none.
//
// Thread-safe. The methods that contact peers block.
#ifndef SYNOD_SERVICES_REPLICATION_REPAIR_COPY_FINDER_H_
#define SYNOD_SERVICES_REPLICATION_REPAIR_COPY_FINDER_H_

#include <atomic>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "absl/synchronization/mutex.h"
#include "common/base/backoff.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "services/replication/group/pipeline/applied_state.h"
#include "services/replication/interface/node_status.h"
#include "services/replication/interface/value_copy.h"

namespace synod::repair {

using cluster::Member;
using cluster::NodeStatus;
using cluster::ValueCopy;

class CopyFinder {
 public:
  // See Repairer::Deps.
  struct Deps {
    const group::AppliedState* state;
    std::function<NodeStatus()> status;
    cluster::ValueFetcher fetch_value;
    Logger* logger;
    const Clock* clock;
    std::function<bool(absl::Duration)> wait;
  };

  CopyFinder(absl::Duration fetch_timeout, Deps deps)
      : fetch_timeout_(fetch_timeout), deps_(std::move(deps)) {}

  // Waits for the fetches in progress, and makes later ones fail.
  void Stop();

  // Reads a version without repairing it, from the state or else from the quarantined state. If
  // both fail, returns the first error. NotFound therefore means that the state has no such
  // version.
  absl::StatusOr<std::string> ReadLocalCopy(const kv::VersionId& id) const;
  // Returns a good copy, or records the value as lost. Peers are asked again only after a backoff.
  std::optional<std::string> Find(const kv::DamagedValue& value);
  // Waits for a good copy on behalf of the applier, which cannot skip its command. Returns DataLoss
  // once only a new state can help.
  absl::StatusOr<std::string> Await(const kv::DamagedValue& value);
  // Records that a value is no longer lost.
  void OnFound(const kv::VersionId& id);

  // Reads, and thereby repairs, the lost values whose backoff has ended.
  void RetryLostValues();
  size_t lost_count() const;

  // Polled on behalf of a peer that is about to discard its state. Returns true until all lost
  // values have been retried, because that peer may have been unreachable before.
  bool MayNeedPeer();

  // Asks `peer` to verify its state, and returns its current condition.
  absl::StatusOr<ValueCopy> Probe(NodeId peer) { return Fetch(peer, {}, fetch_timeout_); }

 private:
  struct LostValue {
    Backoff backoff;
    MonotonicTime retry_time;
  };

  absl::StatusOr<ValueCopy> Fetch(NodeId peer, const kv::VersionId& id, absl::Duration timeout);
  // Returns the first response that has the value, or else that of the most advanced intact peer.
  ValueCopy FetchFromAnyPeer(const kv::DamagedValue& value);

  const absl::Duration fetch_timeout_;
  const Deps deps_;

  absl::Mutex fetch_mutex_;  // Shared by the fetches in progress.
  std::atomic<bool> is_stopped_{false};

  mutable absl::Mutex mutex_;  // Never held during I/O.
  std::map<kv::VersionId, LostValue> lost_values_ ABSL_GUARDED_BY(mutex_);
  std::map<NodeId, MonotonicTime> skip_peer_until_ ABSL_GUARDED_BY(mutex_);
  // The current series of calls to MayNeedPeer() during which values were lost.
  MonotonicTime first_request_time_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime last_request_time_ ABSL_GUARDED_BY(mutex_) = MonotonicTime::InfinitePast();
};

}  // namespace synod::repair

#endif  // SYNOD_SERVICES_REPLICATION_REPAIR_COPY_FINDER_H_
