#include "services/ctl/client/cluster_view.h"

#include "synod/cluster/v1/cluster.grpc.pb.h"

namespace synod::ctl {

absl::StatusOr<cluster::v1::View> FetchView(
    const Session& session, const absl::StatusOr<std::shared_ptr<grpc::Channel>>& channel) {
  if (!channel.ok()) return channel.status();
  const auto context = session.NewContext();
  const auto stub = cluster::v1::Cluster::NewStub(*channel);
  const auto reader = stub->WatchView(context.get(), {});
  cluster::v1::View view;
  if (reader->Read(&view)) {
    context->TryCancel();
    return view;
  }
  return ToAbslStatus(reader->Finish());
}

}  // namespace synod::ctl
