// The requests that a standby's follower sends to etcd. Only Fence() and LiftFences() change etcd.
//
// See common/etcd/switching.h for the fence. Its ID includes the epoch, so that a late request
// cannot lift a later fence. A NOSPACE alarm precedes it, because etcd 3.5 forgets the CORRUPT
// alarm at its first NOSPACE alarm.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_FOLLOW_FOLLOWED_ETCD_H_
#define SYNOD_SERVICES_TOOLS_CTL_FOLLOW_FOLLOWED_ETCD_H_

#include <cstdint>
#include <map>
#include <vector>

#include "absl/status/statusor.h"
#include "etcd/header.pb.h"
#include "etcd/maintenance.pb.h"
#include "services/tools/ctl/client/retrying_client.h"
#include "synod/cluster/v1/standby.pb.h"

namespace synod::ctl {

using LeaseTtls = std::map<int64_t, int64_t>;  // The granted TTLs, by lease ID.

// The error for a standby that needs history which etcd has compacted.
absl::Status CompactedPastError(int64_t standby_revision);

// Returns the ID of the fence for the standby's current epoch.
uint64_t FenceIdOf(const cluster::v1::StandbyStatus& standby);

class FollowedEtcd {
 public:
  // `client` must outlive this object.
  explicit FollowedEtcd(RetryingClient* client) : client_(*client) {}

  // Once the ID is not 0, the methods return FailedPrecondition if another cluster responds.
  uint64_t cluster_id() const { return cluster_id_; }
  void set_cluster_id(uint64_t id) { cluster_id_ = id; }

  // Returns etcd's cluster ID and a revision that includes all acknowledged writes.
  absl::StatusOr<etcdserverpb::ResponseHeader> ReadHeader();

  // Returns the revision of etcd's last compaction if that is above `known`, and otherwise `known`.
  absl::StatusOr<int64_t> ReadCompactRevision(int64_t known);

  // Takes the TTLs of the leases in `known` from there, instead of asking for each.
  absl::StatusOr<LeaseTtls> ReadLeases(const LeaseTtls& known = {});

  // Returns FailedPrecondition if etcd's users or roles have changed since the import.
  absl::Status CheckUsers(const cluster::v1::StandbyStatus& standby);

  absl::Status Fence(const cluster::v1::StandbyStatus& standby);
  // Returns FailedPrecondition if etcd has a CORRUPT alarm that is not a fence of `standby`.
  absl::Status CheckForOtherAlarms(const cluster::v1::StandbyStatus& standby);
  // Likewise for a NOSPACE alarm.
  absl::Status CheckNotFull(const cluster::v1::StandbyStatus& standby);
  // Returns etcd's last revision. Returns FailedPrecondition unless the same member rejects a write
  // and has the fence of the standby's epoch.
  absl::StatusOr<int64_t> ReadFencedRevision(const cluster::v1::StandbyStatus& standby);
  // Lifts the fences of the standby's earlier epochs.
  absl::Status LiftFences(const cluster::v1::StandbyStatus& standby);

  RetryingClient& client() { return client_; }

 private:
  // Precedes the call with a linearizable read on the same connection, which proves that the server
  // belongs to the followed cluster, and has caught up.
  template <class Service, class Request, class Response>
  absl::StatusOr<Response> CallAfterRead(UnaryMethod<Service, Request, Response> method,
                                         const Request& request);
  absl::Status CheckCluster(const etcdserverpb::ResponseHeader& header) const;
  // Returns the member IDs of the alarms in the response.
  absl::StatusOr<std::vector<uint64_t>> CallAlarm(etcdserverpb::AlarmRequest::AlarmAction action,
                                                  etcdserverpb::AlarmType type,
                                                  uint64_t member = 0);

  uint64_t cluster_id_ = 0;
  RetryingClient& client_;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_FOLLOW_FOLLOWED_ETCD_H_
