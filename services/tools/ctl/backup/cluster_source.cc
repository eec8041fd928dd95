#include "services/tools/ctl/backup/cluster_source.h"

#include "common/base/status_macros.h"
#include "common/etcd/metadata.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/tools/ctl/client/store_call.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"

namespace synod::ctl {

template <class Service, class Request, class Response>
absl::StatusOr<Response> ClusterSource::CallWithFailover(
    UnaryMethod<Service, Request, Response> method, const Request& request) {
  Response response;
  const absl::Status status = client_.RunOnce([&](const ChannelPointer& channel) {
    return client_.CallOnce<Service>(channel, method, request, response);
  });
  RETURN_IF_ERROR(ExplainStoreError(status));
  return response;
}

absl::StatusOr<store::v1::ChangesResponse> ClusterSource::Changes(
    const store::v1::ChangesRequest& request) {
  // Another member may still have the history from before a recent compaction.
  constexpr int kMaxMembersTried = 3;
  for (int attempt = 1;; ++attempt) {
    auto response = CallWithFailover<store::v1::Store>(&store::v1::Store::Stub::Changes, request);
    if (!absl::IsOutOfRange(response.status()) || attempt == kMaxMembersTried) return response;
  }
}

absl::StatusOr<store::v1::ListLeasesResponse> ClusterSource::ListLeases(
    const store::v1::ListLeasesRequest& request) {
  return CallWithFailover<store::v1::Store>(&store::v1::Store::Stub::ListLeases, request);
}

absl::Status ClusterSource::RecordBackup(kv::Revision revision) {
  cluster::v1::RecordBackupRequest request;
  request.set_revision(revision);
  request.set_is_continuous(true);
  return CallWithFailover<cluster::v1::Cluster>(&cluster::v1::Cluster::Stub::RecordBackup, request)
      .status();
}

absl::StatusOr<std::string> ClusterSource::Snapshot(ChunkSink sink) {
  // The first attempt keeps the load off the leader. Later attempts try each endpoint in turn.
  size_t index = snapshot_failures_++;
  ChannelPointer channel;
  if (index == 0 && session_.endpoints().size() > 1)
    channel = session_.ConnectToMemberWithRole(Session::Role::kFollower);
  if (channel == nullptr) {
    ASSIGN_OR_RETURN(channel, session_.ConnectStartingAt(&index));
  }
  // A new token cannot expire before the stream starts.
  if (session_.has_user()) RETURN_IF_ERROR(session_.Authenticate(channel));
  ASSIGN_OR_RETURN(std::string cluster_uuid, StreamSnapshot(channel, sink));
  if (!cluster_uuid.empty()) snapshot_failures_ = 0;
  return cluster_uuid;
}

absl::StatusOr<std::string> ClusterSource::StreamSnapshot(const ChannelPointer& channel,
                                                          ChunkSink sink) {
  grpc::ClientContext context;  // Keepalive pings take the place of a deadline.
  session_.AddToken(context);
  context.AddMetadata(etcd::kBackupRevisionKey, "0");  // Keeps the keys of ended leases.
  SetSnapshotContext(&context);
  const auto stub = etcdserverpb::Maintenance::NewStub(channel);
  const auto stream = stub->Snapshot(&context, {});
  absl::Status status;
  for (etcdserverpb::SnapshotResponse response; status.ok() && stream->Read(&response);) {
    status = sink(response.header().revision(), response.blob());
  }
  if (!status.ok()) context.TryCancel();
  status.Update(ToAbslStatus(stream->Finish()));
  SetSnapshotContext(nullptr);
  RETURN_IF_ERROR(status);
  const auto& trailers = context.GetServerTrailingMetadata();
  const auto uuid = trailers.find(etcd::kBackupClusterKey);
  return uuid == trailers.end() ? "" : std::string(uuid->second.data(), uuid->second.size());
}

void ClusterSource::SetSnapshotContext(grpc::ClientContext* context) {
  absl::MutexLock lock(&mutex_);
  snapshot_context_ = context;
  if (context != nullptr && is_canceled_) context->TryCancel();
}

void ClusterSource::CancelSnapshots() {
  absl::MutexLock lock(&mutex_);
  is_canceled_ = true;
  if (snapshot_context_ != nullptr) snapshot_context_->TryCancel();
}

}  // namespace synod::ctl
