// A server-streaming call for which only the latest value matters. While one value is being sent,
// at most one more can be pending. Publishing a newer value replaces the pending one. The server
// therefore buffers at most two values for a slow client, and the client always receives the latest
// value eventually.
//
// Thread safety: Publish() and End() may be called from any thread.
#ifndef SYNOD_SERVICES_API_STATUS_LATEST_STREAM_H_
#define SYNOD_SERVICES_API_STATUS_LATEST_STREAM_H_

#include <optional>
#include <string>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "common/etcd/metadata.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/server_call.h"
#include "services/api/auth/credentials.h"

namespace synod::api {

template <class Request, class Value>
class LatestValueStream final : public GrpcCall {
 public:
  // Receives the stream's lifecycle events. Must outlive the stream.
  class Owner {
   public:
    virtual ~Owner() = default;
    virtual void OnOpen(LatestValueStream* stream, const Request& request) = 0;
    // Called when the stream is destroyed, even if OnOpen() was never called. Publish() and End()
    // must not be called afterward.
    virtual void OnDestroyed(LatestValueStream* stream) = 0;
  };

  LatestValueStream(const GrpcCallArgs& args, Owner* owner, std::string certificate_name = "")
      : GrpcCall(args),
        connection_(args.connection),
        owner_(owner),
        certificate_name_(std::move(certificate_name)) {
    SetMaxMessageBytes(kMaxRequestBytes);
  }
  ~LatestValueStream() override { owner_->OnDestroyed(this); }

  using GrpcCall::Metadata;
  using GrpcCall::request_headers;
  const ServerConnection* client_connection() const { return connection_; }
  Credentials credentials() const {
    return {Metadata(etcd::kTokenKey), Metadata(etcd::kAuthorizationKey), certificate_name_};
  }

  void Publish(Value value) {
    absl::MutexLock lock(&mutex_);
    if (ended_) return;
    pending_value_ = std::move(value);
    SendNext();
  }

  // Returns false if every published value has been sent, so that Publish() replaces none.
  bool HasPendingValue() {
    absl::MutexLock lock(&mutex_);
    return pending_value_.has_value();
  }

  // Ends the stream after sending the last published value.
  void End(const absl::Status& status) {
    absl::MutexLock lock(&mutex_);
    if (std::exchange(ended_, true)) return;
    sending_ = false;
    SendNext();
    Finish(status);
  }

 private:
  // This limit is low because the request stays in memory until the stream ends.
  static constexpr size_t kMaxRequestBytes = 4 << 10;

  void OnMessage(absl::string_view bytes) override { request_ = std::string(bytes); }
  void OnHalfClose() override {
    Request request;
    if (!request_.has_value() || !request.ParseFromString(*request_))
      return End(absl::InvalidArgumentError("synod: the request cannot be parsed"));
    owner_->OnOpen(this, request);
  }
  void OnAllSent() override {
    absl::MutexLock lock(&mutex_);
    sending_ = false;
    if (!ended_) SendNext();
  }
  void OnCancel() override { End(absl::CancelledError()); }

  void SendNext() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) {
    if (sending_ || !pending_value_.has_value()) return;
    sending_ = true;
    Send(GrpcFrame(*pending_value_));
    pending_value_.reset();
  }

  const ServerConnection* const connection_;
  Owner* const owner_;
  const std::string certificate_name_;
  std::optional<std::string> request_;  // Kept in serialized form to limit memory use.
  absl::Mutex mutex_;
  std::optional<Value> pending_value_ ABSL_GUARDED_BY(mutex_);
  bool sending_ ABSL_GUARDED_BY(mutex_) = false;
  bool ended_ ABSL_GUARDED_BY(mutex_) = false;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_STATUS_LATEST_STREAM_H_
