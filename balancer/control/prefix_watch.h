// One watch stream to a store that reports which of many key prefixes have changed.
//
// Thread safety: one thread owns the object. `on_news` runs on gRPC's threads.
#ifndef SYNOD_BALANCER_CONTROL_PREFIX_WATCH_H_
#define SYNOD_BALANCER_CONTROL_PREFIX_WATCH_H_

#include <grpcpp/channel.h>
#include <grpcpp/client_context.h>
#include <grpcpp/support/client_callback.h>

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <set>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "absl/synchronization/notification.h"
#include "etcd/watch.grpc.pb.h"

namespace synod::balancer {

class PrefixWatch final
    : private grpc::ClientBidiReactor<etcdserverpb::WatchRequest, etcdserverpb::WatchResponse> {
 public:
  // The sets hold the tags that were passed to Add().
  struct News {
    std::set<uint64_t> changed;
    std::set<uint64_t> canceled;  // These prefixes are no longer watched.
    bool has_ended = false;
  };

  // Calls `on_news` whenever TakeNews() has something to return.
  PrefixWatch(const std::shared_ptr<grpc::Channel>& channel,
              std::shared_ptr<grpc::ClientContext> context, std::function<void()> on_news);
  // Cancels the stream and waits for its last callback.
  ~PrefixWatch() override;

  // Watches for the changes under `prefix` after `revision`.
  void Add(uint64_t tag, const std::string& prefix, int64_t revision);

  News TakeNews();

 private:
  void OnWriteDone(bool ok) override;
  void OnReadDone(bool ok) override;
  void OnDone(const grpc::Status&) override { ended_.Notify(); }
  void Record(const etcdserverpb::WatchResponse& response) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const std::unique_ptr<etcdserverpb::Watch::Stub> stub_;
  const std::shared_ptr<grpc::ClientContext> context_;
  const std::function<void()> on_news_;
  etcdserverpb::WatchResponse response_;
  absl::Notification ended_;

  absl::Mutex mutex_;
  // The first request is being written.
  std::deque<etcdserverpb::WatchRequest> requests_ ABSL_GUARDED_BY(mutex_);
  // A store confirms watchers in the order of the requests, and a rejection has no watch ID.
  std::deque<uint64_t> unconfirmed_tags_ ABSL_GUARDED_BY(mutex_);
  std::map<int64_t, uint64_t> tags_ ABSL_GUARDED_BY(mutex_);  // Keyed by watch ID.
  News news_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_PREFIX_WATCH_H_
