// Connects the backup agent to a cluster. Renews the auth token when it expires, and moves on to
// the next endpoint after any other error.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_BACKUP_CLUSTER_SOURCE_H_
#define SYNOD_SERVICES_TOOLS_CTL_BACKUP_CLUSTER_SOURCE_H_

#include <cstddef>
#include <memory>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "services/tools/archive/agent/environment.h"
#include "services/tools/ctl/client/retrying_client.h"
#include "services/tools/ctl/client/session.h"
#include "services/tools/ctl/client/unary_call.h"

namespace synod::ctl {

class ClusterSource final : public archive::Source {
 public:
  // `session` must outlive the source.
  explicit ClusterSource(const Session* session) : session_(*session), client_(*session, {}) {}

  absl::StatusOr<store::v1::ChangesResponse> Changes(
      const store::v1::ChangesRequest& request) override;
  absl::StatusOr<store::v1::ListLeasesResponse> ListLeases(
      const store::v1::ListLeasesRequest& request) override;
  absl::Status RecordBackup(kv::Revision revision) override;
  absl::StatusOr<std::string> Snapshot(ChunkSink sink) override;
  void CancelSnapshots() override;

 private:
  using ChannelPointer = std::shared_ptr<grpc::Channel>;

  template <class Service, class Request, class Response>
  absl::StatusOr<Response> CallWithFailover(UnaryMethod<Service, Request, Response> method,
                                            const Request& request);
  absl::StatusOr<std::string> StreamSnapshot(const ChannelPointer& channel, ChunkSink sink);
  void SetSnapshotContext(grpc::ClientContext* context);

  const Session& session_;
  RetryingClient client_;
  size_t snapshot_failures_ = 0;  // Since the last success. Used only by Snapshot().
  absl::Mutex mutex_;
  grpc::ClientContext* snapshot_context_ ABSL_GUARDED_BY(mutex_) = nullptr;
  bool is_canceled_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_BACKUP_CLUSTER_SOURCE_H_
