// Resumes Watch streams. Events are never parsed. The resumer relies on these properties of a node:
//   - Requests are handled in order, and every request to create a watcher gets a response.
//   - The events are the last field of a response, and the header has the last event's revision.
//   - The fragments of a response are consecutive and have the same header.
// See etcd::kResumeWatchKey for how a node recreates watchers.
#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/failover/resumers.h"
#include "balancer/failover/watch_state.h"
#include "common/etcd/metadata.h"
#include "common/etcd/response_origin.h"
#include "common/etcd/watch_redirect.h"
#include "etcd/watch.pb.h"

namespace synod::balancer {
namespace {

class WatchResumer final : public Resumer {
 public:
  void OnRequest(absl::string_view message) override {
    etcdserverpb::WatchRequest request;
    if (!request.ParseFromArray(message.data(), static_cast<int>(message.size())))
      return StopTracking();
    if (request.has_progress_request()) awaits_progress_ = true;
    if (!request.has_create_request() && !request.has_cancel_request()) return;
    const bool is_create = request.has_create_request();
    pending_requests_.push_back({.message = std::string(message),
                                 .is_create = is_create,
                                 .watch_id = is_create ? request.create_request().watch_id()
                                                       : request.cancel_request().watch_id(),
                                 .start_revision = request.create_request().start_revision()});
    state_bytes_ += kBytesPerRequest + message.size();
    DiscardFinishedCancels();
  }

  MessageAction OnResponse(absl::string_view message, bool is_complete) override {
    if (is_redirected_) return MessageAction::kDrop;
    bool has_events = false;
    if (!ParseEnvelope(message, response_, has_events)) {
      StopTracking();
      return MessageAction::kForward;
    }
    if (response_.canceled() && RecordRedirect()) return MessageAction::kDrop;
    if (response_.created() && unconfirmed_restores_ > 0) {
      --unconfirmed_restores_;
      if (response_.canceled())
        error_ = absl::StrCat("watcher rejected: ", response_.cancel_reason());
      return MessageAction::kDrop;
    }
    if (!is_complete || response_.fragment()) RecordPartialResponse(has_events);
    if (response_.fragment() && has_events) return MessageAction::kHold;
    if (is_tracking()) RecordResponse();
    const bool is_checkpoint = response_.fragment();
    return is_checkpoint ? MessageAction::kDrop : MessageAction::kForward;
  }

  std::string Restart(HeaderList& headers) override {
    unconfirmed_restores_ = watchers_.size();
    headers.RemoveIf([](absl::string_view name) { return name == kOriginKey; });
    headers.SetOrAdd(etcd::kResumeWatchKey, absl::StrCat(watchers_.size(), "/", next_watch_id_));
    headers.SetOrAdd(etcd::kWatchRedirectsKey, etcd::kForwardedWatch);
    if (max_revision_ != 0)
      headers.SetOrAdd(etcd::kMinRevisionKey, absl::StrCat(max_revision_), /*never_index=*/true);
    std::string frames;
    for (const auto& [id, watcher] : watchers_) AppendRestore(id, watcher.next_revision, frames);
    for (const Request& request : pending_requests_) AppendFrame(request.message, frames);
    if (awaits_progress_) {
      etcdserverpb::WatchRequest request;
      request.mutable_progress_request();
      AppendFrame(request.SerializeAsString(), frames);
    }
    return frames;
  }

  // The other watchers stay unconfirmed, so that no notification advances them.
  std::string Replay(HeaderList& headers) override {
    Restart(headers);
    // The count must be exact, because restored watchers are exempt from the expiry of the token.
    headers.Set(etcd::kResumeWatchKey, absl::StrCat("1/", next_watch_id_));
    headers.Add(kOriginKey, etcd::FormatResponseOrigin(partial_->origin), /*never_index=*/true);
    headers.SetOrAdd(etcd::kMinRevisionKey, absl::StrCat(partial_->origin.revision),
                     /*never_index=*/true);
    std::string frame;
    AppendRestore(partial_->watch_id, partial_->start_revision, frame);
    return frame;
  }
  bool can_replay() const override { return partial_ && watchers_.contains(partial_->watch_id); }

  size_t state_bytes() const override { return state_bytes_; }

 private:
  struct Request {  // A request to create or cancel a watcher.
    std::string message;
    bool is_create = false;
    int64_t watch_id = 0;
    int64_t start_revision = 0;
  };
  struct Watcher {
    std::string create_message;
    int64_t next_revision = 0;  // The client has received all matching events below this revision.
  };

  void AppendRestore(int64_t id, int64_t start_revision, std::string& frames) const {
    // When two protobuf encodings are concatenated, the fields of the second take precedence.
    etcdserverpb::WatchRequest position;
    position.mutable_create_request()->set_watch_id(id);
    position.mutable_create_request()->set_start_revision(start_revision);
    AppendFrame(watchers_.at(id).create_message + position.SerializeAsString(), frames);
  }

  // Returns false if the response is not a redirect.
  bool RecordRedirect() {
    const auto redirect = etcd::ParseWatchRedirect(response_.cancel_reason());
    if (!redirect) return false;
    if (const auto found = watchers_.find(response_.watch_id()); found != watchers_.end())
      found->second.next_revision = std::max(found->second.next_revision, redirect->revision);
    error_ = "the keys of a watcher are in another shard";
    is_redirected_ = true;
    return true;
  }

  void RecordPartialResponse(bool has_events) {
    const auto found = watchers_.find(response_.watch_id());
    if (!has_events || found == watchers_.end()) return partial_.reset();
    partial_.emplace(response_, found->second.next_revision);
  }

  void RecordResponse() {
    const int64_t revision = HeaderRevision(response_);
    max_revision_ = std::max(max_revision_, revision);
    const auto advance = [revision](Watcher& watcher) {
      watcher.next_revision = std::max(watcher.next_revision, revision + 1);
    };
    if (response_.created()) return RecordCreated(revision);
    if (response_.watch_id() == kAllWatchers) {
      if (!response_.fragment()) awaits_progress_ = false;
      // The notification does not cover the watchers that the node has not recreated yet.
      if (unconfirmed_restores_ > 0) return;
      for (auto& [id, watcher] : watchers_) advance(watcher);
      return;
    }
    const auto found = watchers_.find(response_.watch_id());
    if (found == watchers_.end()) return;
    if (!response_.canceled()) return advance(found->second);
    state_bytes_ -= kBytesPerRequest + found->second.create_message.size();
    watchers_.erase(found);
    DiscardFinishedCancels();
  }

  void RecordCreated(int64_t revision) {
    if (pending_requests_.empty() || !pending_requests_.front().is_create) return StopTracking();
    Request request = std::move(pending_requests_.front());
    pending_requests_.pop_front();
    const int64_t id = response_.watch_id();
    if (response_.canceled()) {
      state_bytes_ -= kBytesPerRequest + request.message.size();
    } else {
      // The responses for a watcher with a negative ID could be mistaken for notifications.
      if (id < 0 || id == INT64_MAX || watchers_.contains(id)) return StopTracking();
      if (request.watch_id == 0) next_watch_id_ = id + 1;
      watchers_[id] = {std::move(request.message),
                       request.start_revision == 0 ? revision + 1 : request.start_revision};
    }
    DiscardFinishedCancels();
  }

  // A node does not respond to a request to cancel a watcher that does not exist.
  void DiscardFinishedCancels() {
    while (!pending_requests_.empty() && !pending_requests_.front().is_create &&
           !watchers_.contains(pending_requests_.front().watch_id)) {
      state_bytes_ -= kBytesPerRequest + pending_requests_.front().message.size();
      pending_requests_.pop_front();
    }
  }

  void Clear() override {
    watchers_.clear();
    pending_requests_.clear();
    state_bytes_ = 0;
  }

  std::map<int64_t, Watcher> watchers_;   // The watchers that the client knows, by ID.
  std::deque<Request> pending_requests_;  // In the order in which the client sent them.
  size_t state_bytes_ = 0;
  bool awaits_progress_ = false;  // The client has requested a progress notification.
  int64_t next_watch_id_ = 0;     // The node never assigns a lower ID again.
  int64_t max_revision_ = 0;      // The highest revision in any response.
  // The number of recreated watchers that the node has not confirmed yet.
  size_t unconfirmed_restores_ = 0;
  // The latest response that may be partly forwarded.
  std::optional<PartialWatchResponse> partial_;
  etcdserverpb::WatchResponse response_;  // The current response, without its events.
};

}  // namespace

std::unique_ptr<Resumer> MakeWatchResumer() {
  return std::make_unique<WatchResumer>();
}

}  // namespace synod::balancer
