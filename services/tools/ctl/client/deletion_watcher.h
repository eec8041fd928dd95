// Detects the deletion of the key that represents a lock or a leadership. Only a delete event or a
// successful linearizable read counts as evidence. After any failure, it reads and watches again.
//
// Thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_CLIENT_DELETION_WATCHER_H_
#define SYNOD_SERVICES_TOOLS_CTL_CLIENT_DELETION_WATCHER_H_

#include <grpcpp/grpcpp.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/synchronization/mutex.h"
#include "services/tools/ctl/client/session.h"

namespace synod::ctl {

class DeletionWatcher {
 public:
  // Starts a thread. `session` must outlive this object.
  DeletionWatcher(const Session* session, std::string key);
  ~DeletionWatcher();

  bool is_deleted() const { return is_deleted_; }

  // Replaces the watch with one on a new connection. A watch on a frozen member never fails.
  void Reconnect();

 private:
  void Run();
  absl::Status ReadAndWatch(const std::shared_ptr<grpc::Channel>& channel);
  // Sets the RPC that the destructor cancels. `context` may be null.
  void SetActiveContext(grpc::ClientContext* context, bool is_watch = false);

  const Session& session_;
  const std::string key_;
  int64_t create_revision_ = 0;  // From the first read. Only `thread_` uses it.
  std::atomic<bool> is_deleted_ = false;

  absl::Mutex mutex_;
  grpc::ClientContext* active_context_ ABSL_GUARDED_BY(mutex_) = nullptr;
  bool is_watching_ ABSL_GUARDED_BY(mutex_) = false;
  bool stopping_ ABSL_GUARDED_BY(mutex_) = false;
  std::thread thread_;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_CLIENT_DELETION_WATCHER_H_
