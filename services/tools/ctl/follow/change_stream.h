// Receives the changes of all of etcd's keys, and resumes on another member after a failure.
//
// Thread safety: Take() may be called by one thread at a time. An internal thread reads the watch.
#ifndef SYNOD_SERVICES_TOOLS_CTL_FOLLOW_CHANGE_STREAM_H_
#define SYNOD_SERVICES_TOOLS_CTL_FOLLOW_CHANGE_STREAM_H_

#include <atomic>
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

// For a watcher that is behind, etcd reads all missing revisions ten times per second, although it
// sends only 1,000 of them, and blocks its writes meanwhile. Returns FailedPrecondition if that
// would stall etcd. `bytes_per_revision` is an estimate, or 0 if there is none.
absl::Status CheckLag(int64_t revisions, size_t bytes_per_revision = 0);

class ChangeStream {
 public:
  // Delivers the changes after `revision`. `session` must outlive the stream.
  ChangeStream(const Session* session, uint64_t cluster_id, int64_t revision);
  ~ChangeStream();

  // Returns the next whole revisions, or none after `timeout`. A deletion has only a key and a
  // `mod_revision`. Fails once no further change can arrive, or CheckLag() has failed.
  absl::StatusOr<std::deque<mvccpb::KeyValue>> Take(absl::Duration timeout);

  int64_t last_received_revision() const { return revision_; }

 private:
  void Run();
  absl::Status Watch(const std::shared_ptr<grpc::Channel>& channel);
  absl::Status Receive(etcdserverpb::WatchResponse& response);

  const Session& session_;
  const uint64_t cluster_id_;
  std::atomic<int64_t> revision_;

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
