// Makes a call wait for the revisions that its client has seen (client_revisions.h). Must follow
// the ShardStage.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CLUSTER_REVISION_STAGE_H_
#define SYNOD_BALANCER_CLUSTER_REVISION_STAGE_H_

#include <string>

#include "balancer/cluster/client_revisions.h"
#include "balancer/failover/stage.h"
#include "balancer/proxy/call.h"

namespace synod::balancer {

class RevisionStage final : public Stage {
 public:
  // The arguments must outlive the stage. The call's method must be known.
  RevisionStage(const Call* call, const ClientRevisions* revisions)
      : call_(*call), revisions_(*revisions) {}

  Step Before(CallStateMachine& backend) override;

 private:
  void AddHeaders(const CallContext& shard, HeaderList& headers) const;

  const Call& call_;
  const ClientRevisions& revisions_;
  const CallContext* shard_ = nullptr;  // The one for which the headers have been computed.
  std::string client_min_revision_;     // As the client sent it.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_REVISION_STAGE_H_
