// Resumes Watch streams. A node's events are never parsed, because it has these properties:
//   - Requests are handled in order, and every request to create a watcher gets a response.
//   - The events are the last field of a response, and the header has the last event's revision.
//   - The fragments of a response are consecutive and have the same header.
// See etcd::kResumeWatchKey for how a node recreates watchers.
#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <optional>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "balancer/cluster/streams/resumers.h"
#include "balancer/cluster/streams/watch_state.h"
#include "common/etcd/watch_redirect.h"
#include "etcd/watch.pb.h"

namespace synod::balancer {
namespace {

// Returns the revision of the last event in a WatchResponse, or nullopt if it is malformed.
std::optional<int64_t> LastEventRevision(absl::string_view message) {
  etcdserverpb::WatchResponse response;
  if (!response.ParseFromArray(message.data(), static_cast<int>(message.size())) ||
      response.events().empty())
    return std::nullopt;
  return response.events().rbegin()->kv().mod_revision();
}

class WatchResumer final : public Resumer {
 public:
  void OnRequest(absl::string_view message) override {
    etcdserverpb::WatchRequest request;
    if (!request.ParseFromArray(message.data(), static_cast<int>(message.size())))
      return StopTracking();
    if (request.has_progress_request()) awaits_progress_ = uses_progress_ = true;
    if (!request.has_create_request() && !request.has_cancel_request()) return;
    // MemoryUsageOf() does not count unknown fields. Unlike a move, a copy also sheds their
    // capacity.
    request.DiscardUnknownFields();
    pending_requests_.push_back(request);
    state_bytes_ += MemoryUsageOf(request.create_request());
    DiscardFinishedCancels();
  }

  MessageAction OnResponse(absl::string_view message, bool is_complete) override {
    if (is_redirected_) return MessageAction::kDrop;
    bool has_events = false;
    if (!ParseEnvelope(message, response_, has_events)) {
      StopTracking();
      return MessageAction::kForward;
    }
    if (server_is_etcd()) return OnResponseFromEtcd(message, is_complete, has_events);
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
    detached_.clear();
    awaited_checkpoint_.reset();
    unconfirmed_restores_ = watchers_.size();
    SetResumeHeaders(etcd::kForwardedWatch, watchers_.size(), next_watch_id_, max_revision_,
                     headers);
    std::string frames;
    for (const auto& [id, watcher] : watchers_) frames += CreateFrame(watcher.request);
    for (const auto& request : pending_requests_) frames += GrpcFrame(request);
    if (awaits_progress_) frames += ProgressFrame();
    return frames;
  }

  // The other watchers stay unconfirmed, so that no notification advances them.
  std::string Replay(HeaderList& headers) override {
    unconfirmed_restores_ = watchers_.size();
    // The count must be exact, because restored watchers are exempt from the expiry of the token.
    SetResumeHeaders(etcd::kForwardedWatch, 1, next_watch_id_, partial_->origin.revision, headers);
    return CreateFrame(partial_->Replay(watchers_.at(partial_->watch_id), headers));
  }
  bool can_replay() const override { return partial_ && watchers_.contains(partial_->watch_id); }

  std::string RequestLastCheckpoint(int64_t revision) override {
    std::string frames;
    for (const auto& [id, watcher] : watchers_) {
      if (watcher.next_revision() <= revision) continue;
      detached_.insert(id);
      etcdserverpb::WatchRequest request;
      request.mutable_cancel_request()->set_watch_id(id);
      frames += GrpcFrame(request);
    }
    if (detached_.size() == watchers_.size()) detached_.clear();
    if (detached_.empty()) return {};
    awaited_checkpoint_ = revision;
    return frames + ProgressFrame();
  }
  bool awaits_last_checkpoint() const override { return awaited_checkpoint_.has_value(); }

  int64_t max_revision() const override { return max_revision_; }
  size_t state_bytes() const override { return state_bytes_; }
  absl::string_view error() const override { return error_; }
  bool is_redirected() const override { return is_redirected_; }

 private:
  // etcd's header has the revision of the store, which is ahead of a watcher that is catching up.
  // Its responses cannot be replayed.
  MessageAction OnResponseFromEtcd(absl::string_view message, bool is_complete, bool has_events) {
    if (response_.fragment()) return MessageAction::kHold;
    if (has_events) {
      const auto revision = is_complete ? LastEventRevision(message) : std::nullopt;
      revision ? response_.mutable_header()->set_revision(*revision) : StopTracking();
    }
    const bool is_checkpoint =
        response_.watch_id() == kAllWatchers && !response_.created() && !response_.canceled();
    if (response_.canceled() && !response_.created() && detached_.contains(response_.watch_id()))
      return MessageAction::kDrop;
    if (is_checkpoint && !detached_.empty()) {
      RecordLastCheckpoint(HeaderRevision(response_));
      return MessageAction::kDrop;  // The client would take it to cover the detached watchers.
    }
    if (is_tracking()) RecordResponse();
    return is_checkpoint && !uses_progress_ && is_tracking() ? MessageAction::kDrop
                                                             : MessageAction::kForward;
  }

  void RecordLastCheckpoint(int64_t revision) {
    for (auto& [id, watcher] : watchers_) {
      if (!detached_.contains(id)) watcher.AdvanceTo(revision + 1);
    }
    if (awaited_checkpoint_ <= revision) awaited_checkpoint_.reset();
  }

  // Returns false if the response is not a redirect.
  bool RecordRedirect() {
    const auto redirect = etcd::ParseWatchRedirect(response_.cancel_reason());
    if (!redirect) return false;
    if (const auto found = watchers_.find(response_.watch_id()); found != watchers_.end())
      found->second.AdvanceTo(redirect->revision);
    error_ = "the keys of a watcher are in another shard";
    is_redirected_ = true;
    return true;
  }

  void RecordPartialResponse(bool has_events) {
    const auto found = watchers_.find(response_.watch_id());
    if (!has_events || found == watchers_.end()) return partial_.reset();
    partial_.emplace(response_, found->second.next_revision());
  }

  void RecordResponse() {
    const int64_t revision = HeaderRevision(response_);
    max_revision_ = std::max(max_revision_, revision);
    if (response_.created()) return RecordCreated(revision);
    if (response_.watch_id() == kAllWatchers) {
      if (!response_.fragment()) awaits_progress_ = false;
      // The notification does not cover the watchers that the node has not recreated yet.
      if (unconfirmed_restores_ > 0) return;
      for (auto& [id, watcher] : watchers_) watcher.AdvanceTo(revision + 1);
      return;
    }
    const auto found = watchers_.find(response_.watch_id());
    if (found == watchers_.end()) return;
    if (!response_.canceled()) return found->second.AdvanceTo(revision + 1);
    state_bytes_ -= MemoryUsageOf(found->second.request);
    watchers_.erase(found);
    DiscardFinishedCancels();
  }

  void RecordCreated(int64_t revision) {
    if (pending_requests_.empty() || !pending_requests_.front().has_create_request())
      return StopTracking();
    auto request = std::move(*pending_requests_.front().mutable_create_request());
    pending_requests_.pop_front();
    const int64_t id = response_.watch_id();
    if (response_.canceled()) {
      state_bytes_ -= MemoryUsageOf(request);
    } else {
      // The responses for a watcher with a negative ID could be mistaken for notifications.
      if (id < 0 || id == INT64_MAX || watchers_.contains(id)) return StopTracking();
      if (request.watch_id() == 0) next_watch_id_ = id + 1;
      request.set_watch_id(id);
      if (request.start_revision() == 0) request.set_start_revision(revision + 1);
      watchers_[id].request = std::move(request);
    }
    DiscardFinishedCancels();
  }

  // A node does not respond to a request to cancel a watcher that does not exist.
  void DiscardFinishedCancels() {
    while (!pending_requests_.empty() && pending_requests_.front().has_cancel_request() &&
           !watchers_.contains(pending_requests_.front().cancel_request().watch_id())) {
      state_bytes_ -= MemoryUsageOf(pending_requests_.front().create_request());
      pending_requests_.pop_front();
    }
  }

  void Clear() override {
    watchers_.clear();
    pending_requests_.clear();
    state_bytes_ = 0;
  }

  std::map<int64_t, WatcherRecord> watchers_;  // The watchers that the client knows, by ID.
  // The creations and cancellations that await a response, in the order in which they were sent.
  std::deque<etcdserverpb::WatchRequest> pending_requests_;
  std::set<int64_t> detached_;  // The watchers that RequestLastCheckpoint() has canceled.
  std::optional<int64_t> awaited_checkpoint_;
  size_t state_bytes_ = 0;
  bool awaits_progress_ = false;  // The client has requested a progress notification.
  bool uses_progress_ = false;    // The client has ever done so.
  int64_t next_watch_id_ = 0;     // The node never assigns a lower ID again.
  int64_t max_revision_ = 0;      // The highest revision in any response.
  // The number of recreated watchers that the node has not confirmed yet.
  size_t unconfirmed_restores_ = 0;
  // The latest response that may be partly forwarded.
  std::optional<PartialWatchResponse> partial_;
  etcdserverpb::WatchResponse response_;  // The current response, without its events.
  std::string error_;
  bool is_redirected_ = false;
};

}  // namespace

std::unique_ptr<Resumer> MakeWatchResumer() {
  return std::make_unique<WatchResumer>();
}

}  // namespace synod::balancer
