// Copies etcd's changes, leases and compactions to a standby (kv/standby/standby.h). All of its
// state is in the two clusters, so a follower can be killed at any time, and several can run.
//
// A method returns Aborted if another command has begun, committed or aborted a switch since the
// last call of Attach() or ChangePhase(). It returns FailedPrecondition if the user has to act.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_FOLLOW_FOLLOWER_H_
#define SYNOD_SERVICES_TOOLS_CTL_FOLLOW_FOLLOWER_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "services/tools/ctl/client/retrying_client.h"
#include "services/tools/ctl/follow/change_stream.h"
#include "services/tools/ctl/follow/followed_etcd.h"
#include "synod/cluster/v1/standby.pb.h"

namespace synod::ctl {

class Follower {
 public:
  // The clients must outlive this object.
  Follower(RetryingClient* synod, RetryingClient* etcd) : synod_(*synod), etcd_(etcd) {}

  // Reads status(). Does not call etcd.
  absl::Status Attach();
  // Returns etcd's revision, provided that etcd is the cluster which the standby follows, and that
  // the standby is close enough to catch up (see CheckLag()).
  absl::StatusOr<int64_t> ReadEtcdRevision();

  // Applies the changes that arrive within `duration`, and stops early at `last_revision`. This
  // method and the following ones require a successful call of ReadEtcdRevision().
  absl::Status CopyChanges(absl::Duration duration,
                           std::optional<int64_t> last_revision = std::nullopt);
  // Applies all writes that etcd has acknowledged.
  absl::Status CatchUp();
  // Returns etcd's leases. See FollowedEtcd::ReadLeases() for `known`.
  absl::StatusOr<LeaseTtls> CopyLeases(const LeaseTtls& known = {});
  absl::Status CopyCompaction();

  absl::Status ChangePhase(cluster::v1::SwitchRequest::Step step);

  // Compares the keys of both clusters at revision(), and returns their number.
  absl::StatusOr<int64_t> CompareKeys();
  absl::StatusOr<LeaseTtls> ReadStandbyLeases();

  const cluster::v1::StandbyStatus& status() const { return status_; }
  int64_t revision() const { return status_.position().revision(); }
  FollowedEtcd& etcd() { return etcd_; }

 private:
  absl::Status SendPendingChanges();
  absl::Status DropAppliedChanges();
  absl::Status Send(cluster::v1::MirrorRequest& request);

  RetryingClient& synod_;
  FollowedEtcd etcd_;
  cluster::v1::StandbyStatus status_;
  std::optional<ChangeStream> stream_;
  std::deque<mvccpb::KeyValue> pending_;  // Ends with the last change of a revision.
  int64_t first_pending_index_ = 0;       // Within its revision.
  size_t max_batch_bytes_ = 1 << 20;      // Shrinks to what the standby accepts.
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_FOLLOW_FOLLOWER_H_
