#include "services/tools/ctl/client/deletion_watcher.h"

#include <utility>

#include "absl/cleanup/cleanup.h"
#include "common/base/status_macros.h"
#include "etcd/kv.grpc.pb.h"
#include "services/tools/ctl/client/watch_reader.h"

namespace synod::ctl {

DeletionWatcher::DeletionWatcher(const Session* session, std::string key)
    : session_(*session), key_(std::move(key)), thread_([this] { Run(); }) {}

DeletionWatcher::~DeletionWatcher() {
  {
    absl::MutexLock lock(&mutex_);
    stopping_ = true;
    if (active_context_ != nullptr) active_context_->TryCancel();
  }
  thread_.join();
}

void DeletionWatcher::Reconnect() {
  absl::MutexLock lock(&mutex_);
  if (is_watching_) active_context_->TryCancel();
}

void DeletionWatcher::Run() {
  const auto attempt = [this](const std::shared_ptr<grpc::Channel>& channel) {
    return ReadAndWatch(channel);
  };
  size_t endpoint = 0;
  while (!is_deleted_) {
    const auto channel = session_.ConnectStartingAt(&endpoint);
    const absl::Status status =
        channel.ok() ? session_.CallWithTokenRefresh(*channel, attempt) : channel.status();
    absl::Duration delay = kRetryInterval;
    if (absl::IsCancelled(status)) {
      delay /= 10;  // Reconnect() is not a failure of the endpoint.
    } else {
      endpoint = (endpoint + 1) % session_.endpoints().size();
    }
    absl::MutexLock lock(&mutex_);
    if (mutex_.AwaitWithTimeout(absl::Condition(&stopping_), delay)) return;
  }
}

absl::Status DeletionWatcher::ReadAndWatch(const std::shared_ptr<grpc::Channel>& channel) {
  const auto read_context = session_.NewContext();
  grpc::ClientContext watch_context;
  const absl::Cleanup clear_context = [this] { SetActiveContext(nullptr); };

  // The read covers the time without a watch, whose events may have been compacted.
  etcdserverpb::RangeRequest read;
  read.set_key(key_);
  etcdserverpb::RangeResponse found;
  SetActiveContext(read_context.get());
  RETURN_IF_ERROR(
      ToAbslStatus(etcdserverpb::KV::NewStub(channel)->Range(read_context.get(), read, &found)));
  if (create_revision_ == 0 && !found.kvs().empty())
    create_revision_ = found.kvs(0).create_revision();
  if (found.kvs().empty() || found.kvs(0).create_revision() != create_revision_) {
    is_deleted_ = true;
    return absl::OkStatus();
  }

  SetActiveContext(&watch_context, /*is_watch=*/true);
  etcdserverpb::WatchCreateRequest watch;
  watch.set_key(key_);
  watch.set_start_revision(found.header().revision() + 1);
  return ReadWatch(session_, channel, watch_context, watch, [this](const auto& response) {
    for (const mvccpb::Event& event : response.events()) {
      if (event.type() == mvccpb::Event::DELETE) is_deleted_ = true;
    }
    return !is_deleted_;
  });
}

void DeletionWatcher::SetActiveContext(grpc::ClientContext* context, bool is_watch) {
  absl::MutexLock lock(&mutex_);
  active_context_ = context;
  is_watching_ = is_watch;
  if (context != nullptr && stopping_) context->TryCancel();
}

}  // namespace synod::ctl
