#include "services/tools/ctl/client/watch_reader.h"

#include "common/etcd/metadata.h"
#include "etcd/watch.grpc.pb.h"

namespace synod::ctl {

absl::Status ReadWatch(const Session& session, const std::shared_ptr<grpc::Channel>& channel,
                       grpc::ClientContext& context, const etcdserverpb::WatchCreateRequest& watch,
                       absl::FunctionRef<bool(etcdserverpb::WatchResponse&)> receive) {
  session.AddToken(context);
  context.AddMetadata(etcd::kHasLeaderKey, "true");  // Leaves a member that is cut off.
  const auto stub = etcdserverpb::Watch::NewStub(channel);
  const auto stream = stub->Watch(&context);
  etcdserverpb::WatchRequest request;
  *request.mutable_create_request() = watch;
  stream->Write(request);

  for (etcdserverpb::WatchResponse response; stream->Read(&response);) {
    if (receive(response) && !response.canceled()) continue;
    context.TryCancel();
    stream->Finish();
    return absl::OkStatus();
  }
  const absl::Status status = ToAbslStatus(stream->Finish());
  return status.ok() ? absl::UnavailableError("the server has closed the watch") : status;
}

}  // namespace synod::ctl
