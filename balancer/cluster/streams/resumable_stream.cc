#include "balancer/cluster/streams/resumable_stream.h"

#include "absl/functional/bind_front.h"
#include "common/base/status_macros.h"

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
  is_replaying_ = !responses_.is_at_boundary();
  if (is_replaying_) {
    confirmation_.emplace();
    responses_.BeginReplay();
    return resumer_->Replay(headers);
  }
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

absl::Status ResumableStream::SkipReplayed(absl::string_view& bytes) {
  std::string unexpected;
  // The splitter gets one byte at a time, so that it does not consume the start of the replay.
  for (; confirmation_ && !bytes.empty(); bytes.remove_prefix(1)) {
    confirmation_->Add(bytes.substr(0, 1), absl::bind_front(&ResumableStream::OnResponse, this),
                       unexpected);
    if (confirmation_->held_bytes() == 0) confirmation_.reset();
  }
  if (!resumer_->is_tracking())
    return absl::UnavailableError("cannot record the client's requests");
  if (unexpected.empty() && (responses_.is_at_boundary() || responses_.released().Skip(bytes)))
    return absl::OkStatus();
  return absl::UnavailableError("the events differ from the interrupted response");
}

absl::Status ResumableStream::OnResponseBytes(absl::string_view bytes, std::string& to_client) {
  if (is_replaying_) {
    RETURN_IF_ERROR(SkipReplayed(bytes));
  }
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
