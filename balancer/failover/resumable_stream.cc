#include "balancer/failover/resumable_stream.h"

#include "absl/functional/bind_front.h"

namespace synod::balancer {
namespace {

std::unique_ptr<Resumer> MakeResumer(etcd::Method method) {
  if (method == etcd::Method::kWatch) return MakeWatchResumer();
  return method == etcd::Method::kObserve ? MakeObserveResumer() : MakeKeepAliveResumer();
}

}  // namespace

bool ResumableStream::Supports(etcd::Method method) {
  return method == etcd::Method::kWatch || method == etcd::Method::kObserve ||
         method == etcd::Method::kLeaseKeepAlive;
}

ResumableStream::ResumableStream(etcd::Method method) : resumer_(MakeResumer(method)) {}

std::string ResumableStream::Restart(HeaderList& headers) {
  responses_ = MessageSplitter();
  return resumer_->Restart(headers);
}

void ResumableStream::OnRequestBytes(absl::string_view bytes, std::string& to_node) {
  const auto visit = absl::bind_front(&ResumableStream::OnRequest, this);
  requests_.Add(bytes, visit, to_node);
  if (requests_.held_bytes() > kMaxRequestBytes || !resumer_->is_tracking())
    requests_.Release(visit, to_node);
}

void ResumableStream::OnRequestEnd(std::string& to_node) {
  if (requests_.held_bytes() > 0) StopTracking();  // The node will reject the truncated message.
  requests_.Finish(to_node);
}

absl::Status ResumableStream::OnResponseBytes(absl::string_view bytes, std::string& to_client) {
  responses_.Add(bytes, absl::bind_front(&ResumableStream::OnResponse, this), to_client);
  return resumer_->error().empty() ? absl::OkStatus() : absl::UnavailableError(resumer_->error());
}

void ResumableStream::ReleaseResponse(std::string& to_client) {
  responses_.Release(absl::bind_front(&ResumableStream::OnResponse, this), to_client);
}

MessageAction ResumableStream::OnRequest(absl::string_view message, bool is_complete) {
  if (!is_complete || message.size() > kMaxRequestBytes) StopTracking();
  if (resumer_->is_tracking()) resumer_->OnRequest(message);
  return MessageAction::kForward;
}

MessageAction ResumableStream::OnResponse(absl::string_view message, bool is_complete) {
  if (!is_complete && message.empty()) {  // The message is compressed.
    StopTracking();
    return MessageAction::kForward;
  }
  return resumer_->OnResponse(message, is_complete);
}

}  // namespace synod::balancer
