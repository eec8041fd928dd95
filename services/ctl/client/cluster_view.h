// Fetches a node's view of its cluster (synod/cluster/v1/cluster.proto).
#ifndef SYNOD_SERVICES_CTL_CLIENT_CLUSTER_VIEW_H_
#define SYNOD_SERVICES_CTL_CLIENT_CLUSTER_VIEW_H_

#include <grpcpp/grpcpp.h>

#include <memory>

#include "absl/status/statusor.h"
#include "services/ctl/client/session.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::ctl {

// Returns the node's current view of the cluster. The view is the first message of a WatchView
// stream. Balancers use the same RPC. The view has a `restriction` and omits the members if the
// node is still starting or requires authentication. If `channel` holds an error, returns that
// error.
absl::StatusOr<cluster::v1::View> FetchView(
    const Session& session, const absl::StatusOr<std::shared_ptr<grpc::Channel>>& channel);

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_CTL_CLIENT_CLUSTER_VIEW_H_
