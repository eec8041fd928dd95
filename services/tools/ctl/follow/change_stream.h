// Receives the changes of all of etcd's keys, and resumes on another member after a failure.
//
// Thread safety: Take() may be called by one thread at a time. An internal thread reads the watch.
#ifndef SYNOD_SERVICES_TOOLS_CTL_FOLLOW_CHANGE_STREAM_H_
#define SYNOD_SERVICES_TOOLS_CTL_FOLLOW_CHANGE_STREAM_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/steady_wait.h"
#include "etcd/mvcc.pb.h"
#include "etcd/watch.pb.h"
#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

class ChangeStream {
 public:
  // Delivers the changes after `revision`. `session` must outlive the stream.
  ChangeStream(const Session* session, uint64_t cluster_id, int64_t revision);
  ~ChangeStream();

  // Returns the next whole revisions, or none after `timeout`. A deletion has only a key and a
  // `mod_revision`. Fails once no further change can arrive.
  absl::StatusOr<std::deque<mvccpb::KeyValue>> Take(absl::Duration timeout);

 private:
  void Run();
  absl::Status Watch(const std::shared_ptr<grpc::Channel>& channel);
  absl::Status Receive(etcdserverpb::WatchResponse& response);

  const Session& session_;
  const uint64_t cluster_id_;
  int64_t revision_;  // The last one received. Used only by `thread_`.

  absl::Mutex mutex_;
  SteadyCondVar changed_;
  std::deque<mvccpb::KeyValue> changes_ ABSL_GUARDED_BY(mutex_);
  size_t bytes_ ABSL_GUARDED_BY(mutex_) = 0;
  absl::Status error_ ABSL_GUARDED_BY(mutex_);
  grpc::ClientContext* context_ ABSL_GUARDED_BY(mutex_) = nullptr;
  bool is_stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_FOLLOW_CHANGE_STREAM_H_
