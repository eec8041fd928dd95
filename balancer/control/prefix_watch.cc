#include "balancer/control/prefix_watch.h"

#include <utility>

#include "common/etcd/shard_map.h"

namespace synod::balancer {

PrefixWatch::PrefixWatch(const std::shared_ptr<grpc::Channel>& channel,
                         std::shared_ptr<grpc::ClientContext> context,
                         std::function<void()> on_news)
    : stub_(etcdserverpb::Watch::NewStub(channel)),
      context_(std::move(context)),
      on_news_(std::move(on_news)) {
  stub_->async()->Watch(context_.get(), this);
  AddHold();  // Add() writes from outside of the callbacks, even after the stream has failed.
  StartRead(&response_);
  StartCall();
}

PrefixWatch::~PrefixWatch() {
  context_->TryCancel();
  RemoveHold();
  ended_.WaitForNotification();
}

void PrefixWatch::Add(uint64_t tag, const std::string& prefix, int64_t revision) {
  absl::ReleasableMutexLock lock(&mutex_);
  unconfirmed_tags_.push_back(tag);
  etcdserverpb::WatchRequest& request = requests_.emplace_back();
  request.mutable_create_request()->set_key(prefix);
  request.mutable_create_request()->set_range_end(etcd::PrefixEnd(prefix));
  request.mutable_create_request()->set_start_revision(revision + 1);
  if (requests_.size() > 1) return;
  lock.Release();  // gRPC may run a callback at once.
  StartWrite(&request);
}

PrefixWatch::News PrefixWatch::TakeNews() {
  const absl::MutexLock lock(&mutex_);
  return std::exchange(news_, {});
}

void PrefixWatch::OnWriteDone(bool ok) {
  if (!ok) return;  // The pending read fails too.
  absl::ReleasableMutexLock lock(&mutex_);
  requests_.pop_front();
  if (requests_.empty()) return;
  const etcdserverpb::WatchRequest& next = requests_.front();
  lock.Release();
  StartWrite(&next);
}

void PrefixWatch::OnReadDone(bool ok) {
  {
    const absl::MutexLock lock(&mutex_);
    if (ok) Record(response_);
    news_.has_ended = !ok;
  }
  if (!ok || response_.canceled() || !response_.events().empty()) on_news_();
  if (ok) StartRead(&response_);
}

void PrefixWatch::Record(const etcdserverpb::WatchResponse& response) {
  if (response.created() && !unconfirmed_tags_.empty()) {
    const uint64_t tag = unconfirmed_tags_.front();
    unconfirmed_tags_.pop_front();
    if (response.canceled()) {
      news_.canceled.insert(tag);
      return;
    }
    tags_[response.watch_id()] = tag;
  }
  const auto found = tags_.find(response.watch_id());
  if (found == tags_.end()) return;
  if (!response.events().empty()) news_.changed.insert(found->second);
  if (response.canceled()) news_.canceled.insert(tags_.extract(found).mapped());
}

}  // namespace synod::balancer
