// The control plane's connection to one node of a Synod or etcd cluster. It chooses the node from
// the pool's view, and logs in when a call needs that.
//
// Not thread-safe, except for CallCanceler.
#ifndef SYNOD_BALANCER_CONTROL_STORE_CONNECTION_H_
#define SYNOD_BALANCER_CONTROL_STORE_CONNECTION_H_

#include <grpcpp/channel.h>
#include <grpcpp/client_context.h>

#include <atomic>
#include <cstddef>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/functional/function_ref.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "balancer/control/backend_monitor.h"
#include "balancer/view/view.h"
#include "common/base/clock.h"

namespace synod::balancer {

// Lets another thread end the calls of a thread that makes one at a time, so that stopping does not
// wait for a timeout.
class CallCanceler {
 public:
  void Cancel();  // Also cancels all later calls.
  bool is_canceled() const { return is_canceled_; }
  void Track(const std::shared_ptr<grpc::ClientContext>& context);

 private:
  absl::Mutex mutex_;
  std::weak_ptr<grpc::ClientContext> current_ ABSL_GUARDED_BY(mutex_);
  std::atomic<bool> is_canceled_ = false;
};

struct StoreCallOptions {
  absl::Duration timeout = absl::Seconds(3);
  bool needs_quorum = true;  // If false, a node that has lost its quorum will do.
};

class StoreConnection {
 public:
  using Metadata = std::map<std::string, std::string>;

  // Every call carries `metadata`. `canceler` may be null. It and `clock` must outlive this object.
  StoreConnection(BackendAccess access, Metadata metadata, CallCanceler* canceler,
                  const Clock* clock)
      : access_(std::move(access)),
        metadata_(std::move(metadata)),
        canceler_(canceler),
        clock_(clock) {}

  // Must precede the first call. Returns false if the connection had to be dropped, because its
  // node is no longer among the most suitable ones.
  bool SetView(std::shared_ptr<const View> view);
  // Makes the next call go to another node.
  void Disconnect() { channel_ = nullptr; }

  // Makes a unary call, such as Call<KV>(&KV::Stub::Range, request). If the node denies it, logs in
  // and repeats it. Returns Unavailable for a timeout, and if there is no suitable node.
  template <class Service, class Request, class Response>
  absl::StatusOr<Response> Call(grpc::Status (Service::Stub::*method)(grpc::ClientContext*,
                                                                      const Request&, Response*),
                                const Request& request, const StoreCallOptions& options = {}) {
    Response response;
    const absl::Status status = CallAsUser(options, [&](grpc::ClientContext* context) {
      return std::invoke(method, *Service::NewStub(channel_), context, request, &response);
    });
    if (!status.ok()) return status;
    return response;
  }

  // For a stream on channel(), which is null while there is no connection.
  std::shared_ptr<grpc::ClientContext> NewContext() const;
  const std::shared_ptr<grpc::Channel>& channel() const { return channel_; }
  const View& view() const { return *view_; }
  const BackendAccess& access() const { return access_; }
  const std::string& token() const { return token_; }
  void set_token(std::string token) { token_ = std::move(token); }

 private:
  using Send = absl::FunctionRef<grpc::Status(grpc::ClientContext*)>;

  absl::Status CallAsUser(const StoreCallOptions& options, Send send);
  absl::Status Connect(const StoreCallOptions& options);
  absl::Status LogIn();
  absl::Status CallOnce(const StoreCallOptions& options, Send send) const;

  const BackendAccess access_;
  const Metadata metadata_;
  CallCanceler* const canceler_;
  const Clock* const clock_;
  std::shared_ptr<const View> view_;
  size_t node_index_ = 0;
  std::string address_;
  std::string cluster_uuid_;
  std::shared_ptr<grpc::Channel> channel_;
  std::string token_;
  absl::Status login_status_;
  MonotonicTime login_time_ = MonotonicTime::InfinitePast();
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_STORE_CONNECTION_H_
