// Keeps the revisions on one client connection from going back in time.
//
// Not thread-safe. Each object belongs to one worker.
#ifndef SYNOD_BALANCER_CLUSTER_CLIENT_REVISIONS_H_
#define SYNOD_BALANCER_CLUSTER_CLIENT_REVISIONS_H_

#include <cstdint>
#include <string>
#include <vector>

#include "balancer/cluster/newest_revision.h"
#include "balancer/failover/call_context.h"
#include "common/etcd/revision_clock.h"
#include "common/http/header_list.h"

namespace synod::balancer {

// In all methods, `root` is the pool of a call, and `cluster_uuid` is the root or the shard that
// serves it.
class ClientRevisions {
 public:
  // `newest` must outlive this object.
  explicit ClientRevisions(NewestRevisions* newest) : newest_(newest) {}

  // Records a revision that the client has received. `cluster_uuid` is empty if it is not known.
  void Record(const CallContext& root, const std::string& cluster_uuid, int64_t revision);
  // Likewise for the trailers of a response, whose revision may also be signed.
  void Record(const CallContext& root, const std::string& cluster_uuid, const HeaderList& trailers);

  // Makes a read fail rather than return an older revision of the same cluster.
  void Require(const std::string& cluster_uuid, HeaderList& headers) const;
  // Returns the revisions that a shard of `root` must catch up with.
  etcd::CallerClock ClockFor(const CallContext& root) const;

 private:
  struct ClusterRevision {
    std::string root_uuid;
    std::string cluster_uuid;
    int64_t revision;
  };

  NewestRevisions* newest_;
  std::vector<ClusterRevision> revisions_;  // One for each shard that has responded, oldest first.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_CLIENT_REVISIONS_H_
