#include "balancer/cluster/streams/watch_multiplexer.h"

#include <algorithm>
#include <list>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/base/check.h"
#include "common/etcd/errors.h"
#include "common/etcd/metadata.h"
#include "common/etcd/watch_redirect.h"
#include "common/grpc/decoded_size.h"

namespace synod::balancer {
namespace {

// These limits on a request are the defaults of a node.
constexpr size_t kMaxWatchRequestBytes = 2 << 20;
constexpr size_t kMaxWatchRequestOverhead = 1024 * kFieldOverheadBytes;

// Limits how far the multiplexer reads ahead to find requests that need not wait.
constexpr size_t kMaxQueuedWatchRequestBytes = 64 << 10;

constexpr absl::Duration kMinWatcherRetryDelay = absl::Milliseconds(5);
constexpr absl::Duration kMaxWatcherRetryDelay = absl::Milliseconds(250);
// A shard that does not accept a watcher for this long counts as unavailable.
constexpr absl::Duration kMaxWatcherWaitTime = absl::Seconds(10);

// Every response without events is smaller, so the multiplexer can still drop it.
constexpr size_t kMinReleasedResponseBytes = 16 << 10;

std::string NewWatcherFrame(const etcdserverpb::WatchCreateRequest& create,
                            const etcd::CallerClock& clock) {
  etcdserverpb::WatchRequest request;
  *request.mutable_create_request() = create;
  if (clock != etcd::CallerClock()) etcd::SetCallerClock(clock, request);
  return GrpcFrame(request);
}

std::string CancelFrame(int64_t id) {
  etcdserverpb::WatchRequest request;
  request.mutable_cancel_request()->set_watch_id(id);
  return GrpcFrame(request);
}

}  // namespace

// Lets a ResumableStream split and replay a shard's responses, while the multiplexer keeps the
// state and writes the requests.
class WatchMultiplexer::ShardResumer final : public Resumer {
 public:
  ShardResumer(WatchMultiplexer* owner, ShardStream* stream) : owner_(*owner), stream_(*stream) {}

  void OnRequest(absl::string_view) override {}
  MessageAction OnResponse(absl::string_view message, bool is_complete) override {
    const MessageAction action = owner_.OnResponse(stream_, message, is_complete);
    if (action != MessageAction::kDrop)
      owner_.max_revision_ = std::max(owner_.max_revision_, HeaderRevision(owner_.response_));
    return action;
  }
  std::string Restart(HeaderList&) override { return {}; }
  bool can_replay() const override { return true; }
  size_t state_bytes() const override { return 0; }

 private:
  void Clear() override { owner_.FailToResume(stream_, "a response is compressed"); }

  WatchMultiplexer& owner_;
  ShardStream& stream_;
};

struct WatchMultiplexer::ShardStream {
  // kObsolete: the backend stream has completed a replay, which was its only purpose.
  enum class State : uint8_t { kClosed, kOpen, kObsolete };

  ShardStream(WatchMultiplexer* owner, std::string name)
      : shard(std::move(name)), responses(std::make_unique<ShardResumer>(owner, this)) {}

  bool needs_change() const {
    return !failure && state != (watchers.empty() ? State::kClosed : State::kOpen);
  }
  size_t held_bytes() const { return state == State::kOpen ? responses.held_response_bytes() : 0; }

  const std::string shard;
  ResumableStream responses;
  State state = State::kClosed;
  std::set<int64_t> watchers;
  int64_t max_revision = 0;                     // The highest revision in any response.
  std::optional<PartialWatchResponse> partial;  // The latest response that may be partly forwarded.
  std::optional<CallFailure> failure;           // Set until Proceed() has handled it.

  struct Attempt {
    std::string requests{};  // Not yet taken by the owner.
    bool needs_progress = false;
    std::list<int64_t> unconfirmed{};  // The watchers that await a confirmation, in request order.
    std::string blocked_responses{};
  };
  Attempt attempt;
};

WatchMultiplexer::WatchMultiplexer(const HeaderList& headers,
                                   std::shared_ptr<const shardpb::ShardMap> map)
    : requires_leader_(headers.Get(etcd::kHasLeaderKey) == "true"),
      map_(std::move(map)),
      request_reader_(kMaxWatchRequestBytes),
      retry_backoff_(kMinWatcherRetryDelay, kMaxWatcherRetryDelay) {
  retry_backoff_.Restart();
  if (!request_reader_.SetEncoding(headers.Get("grpc-encoding"))) {
    failure_ = {.code = absl::StatusCode::kUnimplemented,
                .reason = "the request's compression is not supported",
                .advice = "use gzip or deflate"};
  }
}

WatchMultiplexer::~WatchMultiplexer() = default;

// The stream is resumed on the multiplexer as it would be on another node.
void WatchMultiplexer::Adopt(ResumableStream& stream) {
  HeaderList headers;
  std::string frames = stream.Restart(headers);
  stream.OnRequestEnd(frames);  // Appends the beginning of the client's next request.
  stream.StopTracking();
  const std::pair<absl::string_view, absl::string_view> resume =
      absl::StrSplit(headers.Get(etcd::kResumeWatchKey), '/');
  size_t count = 0;
  const bool is_valid =
      absl::SimpleAtoi(resume.first, &count) && absl::SimpleAtoi(resume.second, &next_watch_id_);
  SYNOD_CHECK(is_valid);
  QueueRequests(frames);
  for (; count > 0 && !failure_; --count) {
    const etcdserverpb::WatchCreateRequest& request = requests_.front().create_request();
    AddWatcher(request, request.watch_id());
    PopRequest();
  }
  Proceed();
}

void WatchMultiplexer::SetBacklogged(bool is_backlogged) {
  if (std::exchange(is_backlogged_, is_backlogged)) Proceed();
}

void WatchMultiplexer::Proceed() {
  // Any output would corrupt the response that the client has only in part.
  if (mid_response_stream_ != nullptr) return;
  for (const auto& [shard, stream] : streams_) {
    if (!stream->attempt.blocked_responses.empty())
      Read(*stream, std::exchange(stream->attempt.blocked_responses, {}));
    if (!stream->failure) continue;
    const std::set<int64_t> ids = stream->watchers;
    for (const int64_t id : ids) Detach(watchers_.at(id));
    OnUnavailable(ids, *std::exchange(stream->failure, std::nullopt));
  }
  if (is_backlogged_ || failure_) return;
  for (const int64_t id : std::exchange(progress_due_, {}))
    Respond(id, watchers_.at(id).next_revision() - 1, {});
  while (!creation_ && !requests_.empty() && TryHandleRequest(requests_.front())) PopRequest();
  BypassBlockedShard();
}

// --- The client's requests -----------------------------------------------------------------------

void WatchMultiplexer::OnRequestBytes(absl::string_view bytes) {
  QueueRequests(bytes);
  Proceed();
}

void WatchMultiplexer::QueueRequests(absl::string_view bytes) {
  if (failure_) return;
  absl::Status status;
  status.Update(request_reader_.Read(bytes, [&](absl::string_view message) {
    etcdserverpb::WatchRequest request;
    const std::optional<size_t> overhead =
        DecodingOverhead(*request.GetDescriptor(), message, kMaxWatchRequestOverhead);
    if (!overhead || *overhead > kMaxWatchRequestOverhead ||
        !request.ParseFromArray(message.data(), static_cast<int>(message.size()))) {
      status = absl::InvalidArgumentError("a request is malformed or has too many fields");
      return;
    }
    // A client must not mark its watcher as restored, which would exempt it from token expiry.
    request.DiscardUnknownFields();
    request_bytes_ += MemoryUsageOf(request.create_request());
    requests_.push_back(std::move(request));
  }));
  if (!status.ok())
    failure_ = {status.code(), std::string(status.message()), "correct the request"};
}

void WatchMultiplexer::PopRequest() {
  request_bytes_ -= MemoryUsageOf(requests_.front().create_request());
  requests_.pop_front();
  if (examined_requests_ > 0) --examined_requests_;
}

bool WatchMultiplexer::TryHandleRequest(const etcdserverpb::WatchRequest& request) {
  if (request.has_create_request()) return TryCreate(request.create_request());
  if (request.has_cancel_request()) Cancel(request.cancel_request().watch_id());
  if (request.has_progress_request()) {
    ++progress_requests_;
    for (const auto& [shard, stream] : streams_) stream->attempt.needs_progress = true;
  }
  return true;
}

bool WatchMultiplexer::TryCreate(const etcdserverpb::WatchCreateRequest& request) {
  const int64_t id = IdFor(request);
  if (const auto found = watchers_.find(id); found != watchers_.end()) {
    if (found->second.is_canceling) return false;
    RejectCreation(MessageOf(etcd::Error::kDuplicateWatchId));
  } else if (id == kAllWatchers) {
    RejectCreation("synod-balancer: the watch ID -1 is reserved for progress notifications");
  } else {
    SYNOD_CHECK(!creation_);
    creation_ = Creation{.id = id, .has_automatic_id = request.watch_id() == 0};
    AddWatcher(request, id);
  }
  return true;
}

// etcd handles requests in order, so it would already have freed the ID of a canceling watcher.
int64_t WatchMultiplexer::IdFor(const etcdserverpb::WatchCreateRequest& request) const {
  if (request.watch_id() != 0) return request.watch_id();
  int64_t id = next_watch_id_;
  for (auto used = watchers_.find(id); used != watchers_.end(); ++used, ++id) {
    if (used->first != id || used->second.is_canceling) break;
  }
  return id;
}

void WatchMultiplexer::Cancel(int64_t id) {
  const auto found = watchers_.find(id);
  if (found == watchers_.end() || found->second.is_canceling) return;
  Watcher& watcher = found->second;
  watcher.is_canceling = true;
  if (watcher.stream == nullptr) return End(watcher, /*reason=*/"");
  watcher.stream->attempt.requests += CancelFrame(id);
}

void WatchMultiplexer::BypassBlockedShard() {
  if (requests_.empty()) return;
  // Without a pending creation, the first request waits for the ID of a watcher that is canceling.
  const int64_t id = creation_ ? creation_->id : IdFor(requests_.front().create_request());
  const ShardStream* const blocked = watchers_.at(id).stream;
  const size_t new_requests = requests_.size() - examined_requests_;
  // The shard that blocked the queue before has not received the examined requests.
  if (blocked_stream_ != blocked) {
    blocked_stream_ = blocked;
    examined_requests_ -= std::min(examined_requests_, once_examined_requests_);
    once_examined_requests_ = 0;
  }
  while (examined_requests_ < requests_.size()) {
    const auto request = requests_.begin() + static_cast<ptrdiff_t>(examined_requests_);
    if (TryBypass(*request, blocked)) {
      request_bytes_ -= MemoryUsageOf(request->create_request());
      requests_.erase(request);
    } else {
      if (requests_.size() - examined_requests_ <= new_requests) ++once_examined_requests_;
      ++examined_requests_;
    }
  }
}

bool WatchMultiplexer::TryBypass(const etcdserverpb::WatchRequest& request,
                                 const ShardStream* blocked) {
  if (request.has_progress_request()) {
    for (const auto& [shard, stream] : streams_) {
      if (stream.get() != blocked) stream->attempt.needs_progress = true;
    }
    // One request stays in the queue, because it also applies to the creations that precede it.
    return examined_requests_ > 0 && requests_[examined_requests_ - 1].has_progress_request();
  }
  if (!request.has_cancel_request()) return false;
  const int64_t id = request.cancel_request().watch_id();
  const auto found = watchers_.find(id);
  if (found == watchers_.end() || found->second.stream == blocked || found->second.is_canceling)
    return false;
  // An earlier creation must still find the ID in use, and be rejected or skip the ID.
  const bool may_be_assigned =
      id >= next_watch_id_ &&
      std::cmp_less(id - next_watch_id_, watchers_.size() + examined_requests_);
  for (size_t i = 0; i < examined_requests_; ++i) {
    if (!requests_[i].has_create_request()) continue;
    const int64_t requested_id = requests_[i].create_request().watch_id();
    if (requested_id == 0 ? may_be_assigned : requested_id == id) return false;
  }
  Cancel(id);
  return true;
}

bool WatchMultiplexer::has_queued_progress_request() const {
  return std::ranges::any_of(requests_,
                             [](const auto& request) { return request.has_progress_request(); });
}

bool WatchMultiplexer::accepts_requests() const {
  return request_bytes_ < kMaxQueuedWatchRequestBytes;
}

// --- Watchers ------------------------------------------------------------------------------------

void WatchMultiplexer::AddWatcher(etcdserverpb::WatchCreateRequest request, int64_t id) {
  SYNOD_CHECK(!watchers_.contains(id));
  request.set_watch_id(id);
  watcher_bytes_ += MemoryUsageOf(request);
  Watcher& watcher = watchers_[id];
  watcher.request = std::move(request);
  watcher.progress_requests = progress_requests_;
  waiting_.insert(id);
  Dispatch(watcher);
}

bool WatchMultiplexer::is_known(const std::string& shard) const {
  return shard == etcd::kRootShard || (map_ != nullptr && etcd::FindShard(*map_, shard) != nullptr);
}

void WatchMultiplexer::ChooseShard(Watcher& watcher) const {
  if (map_ != nullptr && map_->version() > watcher.map_version) {
    watcher.map_version = map_->version();
    watcher.shard = std::string(
        etcd::ShardFor(etcd::FindRange(*map_, watcher.request.key()), watcher.next_revision()));
  }
}

void WatchMultiplexer::Dispatch(Watcher& watcher) {
  SYNOD_CHECK(watcher.stream == nullptr);
  ChooseShard(watcher);
  if (!is_known(watcher.shard)) return;
  std::unique_ptr<ShardStream>& stream = streams_[watcher.shard];
  if (stream == nullptr) stream = std::make_unique<ShardStream>(this, watcher.shard);
  waiting_.erase(watcher.id());
  stream->watchers.insert(watcher.id());
  watcher.stream = stream.get();
  if (stream->state == ShardStream::State::kOpen) Send(watcher);
}

void WatchMultiplexer::Send(Watcher& watcher) {
  ShardStream::Attempt& attempt = watcher.stream->attempt;
  attempt.unconfirmed.push_back(watcher.id());
  attempt.requests += is_new(watcher) ? NewWatcherFrame(watcher.request, clock_)
                                      : CreateFrame(watcher.request, /*is_restored=*/true);
  if (watcher.is_canceling) attempt.requests += CancelFrame(watcher.id());
  // The watcher may have missed a progress request while it was between two nodes.
  if (watcher.progress_requests < progress_requests_) attempt.needs_progress = true;
}

void WatchMultiplexer::Detach(Watcher& watcher) {
  SYNOD_CHECK(watcher.stream != nullptr);
  watcher.stream->watchers.erase(watcher.id());
  watcher.stream = nullptr;
  watcher.is_active = false;
  waiting_.insert(watcher.id());
}

void WatchMultiplexer::Erase(Watcher& watcher) {
  const int64_t id = watcher.id();
  (watcher.stream != nullptr ? watcher.stream->watchers : waiting_).erase(id);
  progress_due_.erase(id);
  if (is_new(watcher)) creation_.reset();
  watcher_bytes_ -= MemoryUsageOf(watcher.request);
  watchers_.erase(id);
}

void WatchMultiplexer::End(Watcher& watcher, absl::string_view reason) {
  if (is_new(watcher)) {
    RejectCreation(reason);
  } else {
    etcdserverpb::WatchResponse response;
    response.set_canceled(true);
    response.set_cancel_reason(std::string(reason));
    Respond(watcher.id(), watcher.next_revision() - 1, std::move(response));
  }
  Erase(watcher);
}

void WatchMultiplexer::RejectCreation(absl::string_view reason) {
  etcdserverpb::WatchResponse response;
  response.set_created(true);
  response.set_canceled(true);
  response.set_cancel_reason(std::string(reason));
  Respond(kAllWatchers, response_.header().revision(), std::move(response));
}

void WatchMultiplexer::Respond(int64_t id, int64_t revision, etcdserverpb::WatchResponse response) {
  *response.mutable_header() = response_.header();
  response.mutable_header()->set_revision(revision);
  // A watcher's position may be in the future, which no shard has reached.
  max_revision_ = std::max(max_revision_, std::min(revision, HeaderRevision(response_)));
  response.set_watch_id(id);
  responses_ += GrpcFrame(response);
}

std::optional<absl::Duration> WatchMultiplexer::retry_delay() const {
  if (waiting_.empty() || mid_response_stream_ != nullptr) return std::nullopt;
  return retry_backoff_.delay();
}

bool WatchMultiplexer::OnRetryTimer(absl::string_view map_error) {
  if (!retry_delay()) return true;
  std::map<std::string, std::set<int64_t>> timed_out;
  for (auto next = waiting_.begin(); next != waiting_.end();) {
    Watcher& watcher = watchers_.at(*next++);
    if (!map_error.empty() && !is_known(watcher.shard)) {
      End(watcher, absl::StrCat("synod-balancer: the keys belong to shard ", watcher.shard,
                                ", but ", map_error));
      continue;
    }
    if (map_ == nullptr) watcher.shard = etcd::kRootShard;  // The last shard may have been removed.
    watcher.wait_time += retry_backoff_.delay();
    if (watcher.wait_time >= kMaxWatcherWaitTime) timed_out[watcher.shard].insert(watcher.id());
  }
  retry_backoff_.Increase();
  for (const auto& [shard, ids] : timed_out) {
    OnUnavailable(ids, {.reason = absl::StrCat("timed out waiting for shard ", shard,
                                               " and the balancer to agree on the shard map")});
  }
  for (auto next = waiting_.begin(); next != waiting_.end();) Dispatch(watchers_.at(*next++));
  Proceed();
  return timed_out.empty();
}

// The stream must not end if it has other watchers. A client restores its watchers one at a time,
// so they would all wait for the unavailable shard.
void WatchMultiplexer::OnUnavailable(const std::set<int64_t>& ids, const CallFailure& failure) {
  if (!ids.empty() && ids.size() == watchers_.size()) {
    failure_ = failure;
    return;
  }
  for (const int64_t id : ids) {
    Watcher& watcher = watchers_.at(id);
    watcher.wait_time = kMinWatcherRetryDelay;  // Restarts the timeout, but not the backoff.
    if (watcher.is_canceling) {
      End(watcher, /*reason=*/"");
    } else if (requires_leader_ && failure.is_missing_quorum) {
      End(watcher, MessageOf(etcd::Error::kNoLeader));
    } else if (is_new(watcher)) {
      End(watcher, absl::StrCat("synod-balancer: shard ", watcher.shard, " is unavailable"));
    }
  }
}

// --- Backend streams -----------------------------------------------------------------------------

bool WatchMultiplexer::has_stream_change(bool opens) const {
  return std::ranges::any_of(streams_, [opens](const auto& entry) {
    return entry.second->needs_change() && entry.second->watchers.empty() != opens;
  });
}

std::optional<WatchMultiplexer::StreamChange> WatchMultiplexer::TakeStreamChange(
    bool closes_idle_streams) {
  for (const auto& [shard, stream] : streams_) {
    const bool opens = !stream->watchers.empty();
    if (!stream->needs_change() || (!opens && !closes_idle_streams)) continue;
    stream->state = opens ? ShardStream::State::kOpen : ShardStream::State::kClosed;
    stream->attempt = {};
    return StreamChange{shard, opens};
  }
  return std::nullopt;
}

std::string WatchMultiplexer::Restart(const std::string& shard, HeaderList& headers) {
  ShardStream& stream = *streams_.at(shard);
  stream.state = ShardStream::State::kOpen;
  stream.attempt = {};
  stream.responses.Restart(headers);
  for (const int64_t id : stream.watchers) watchers_.at(id).is_active = false;

  // These headers describe the client's bytes, but the multiplexer writes its own requests and must
  // be able to read the responses.
  headers.RemoveIf([](absl::string_view name) {
    return name == "grpc-encoding" || name == "grpc-accept-encoding" || name == "content-length";
  });
  // Any confirmed watcher proves that the token was valid, and may later move to this shard.
  SetResumeHeaders(etcd::kMultiplexedWatch, watchers_.size() - (creation_ ? 1 : 0), /*next_id=*/0,
                   stream.max_revision, headers);

  if (!stream.responses.is_replaying()) {
    for (const int64_t id : stream.watchers) Send(watchers_.at(id));
    return TakeRequests(shard);
  }
  const PartialWatchResponse& partial = *stream.partial;
  stream.attempt.unconfirmed.push_back(partial.watch_id);
  return CreateFrame(partial.Replay(watchers_.at(partial.watch_id), headers), /*is_restored=*/true);
}

std::string WatchMultiplexer::TakeRequests(const std::string& shard) {
  ShardStream& stream = *streams_.at(shard);
  // The stream that follows the replay receives the requests when Restart() restores the watchers.
  if (stream.responses.is_replaying()) return {};
  if (stream.attempt.needs_progress) stream.attempt.requests += ProgressFrame();
  stream.attempt.needs_progress = false;
  return std::exchange(stream.attempt.requests, {});
}

void WatchMultiplexer::OnShardFailed(const std::string& shard, const CallFailure& failure) {
  ShardStream& stream = *streams_.at(shard);
  stream.state = ShardStream::State::kClosed;
  stream.attempt = {};
  stream.failure = failure;
  stream.failure->reason = absl::StrCat("shard ", shard, ": ", failure.reason);
  if (&stream == mid_response_stream_) failure_ = stream.failure;
  Proceed();
}

// --- The shards' responses -----------------------------------------------------------------------

void WatchMultiplexer::OnResponseBytes(const std::string& shard, absl::string_view bytes) {
  ShardStream& stream = *streams_.at(shard);
  if (stream.state != ShardStream::State::kOpen) return;
  if (mid_response_stream_ != nullptr && mid_response_stream_ != &stream)
    return absl::StrAppend(&stream.attempt.blocked_responses, bytes);
  Read(stream, bytes);
  Proceed();
}

void WatchMultiplexer::Read(ShardStream& stream, absl::string_view bytes) {
  if (failure_) return;
  const absl::Status status = stream.responses.OnResponseBytes(bytes, responses_);
  if (!status.ok()) FailToResume(stream, status.message());
  if (!stream.responses.can_resume()) return stream.responses.ReleaseResponse(responses_);
  mid_response_stream_ = nullptr;
  if (stream.responses.is_replaying()) stream.state = ShardStream::State::kObsolete;
}

void WatchMultiplexer::ReleaseResponse() {
  if (mid_response_stream_ != nullptr || failure_) return;
  size_t max_bytes = kMinReleasedResponseBytes;
  for (const auto& [shard, stream] : streams_) {
    if (stream->held_bytes() < max_bytes) continue;
    max_bytes = stream->held_bytes();
    mid_response_stream_ = stream.get();
  }
  if (mid_response_stream_ != nullptr) mid_response_stream_->responses.ReleaseResponse(responses_);
}

MessageAction WatchMultiplexer::OnResponse(ShardStream& stream, absl::string_view message,
                                           bool is_complete) {
  if (failure_) return MessageAction::kDrop;
  bool has_events = false;
  if (!ParseEnvelope(message, response_, has_events) || (!is_complete && !has_events))
    return FailToResume(stream, "a response is malformed");
  const int64_t revision = HeaderRevision(response_);
  stream.max_revision = std::max(stream.max_revision, revision);
  if (response_.created()) return OnCreated(stream);
  if (response_.watch_id() == kAllWatchers) return OnProgress(stream);

  const auto found = watchers_.find(response_.watch_id());
  if (found == watchers_.end() || found->second.stream != &stream || !found->second.is_active) {
    // A node may cancel a watcher twice if the watcher's large revision fails.
    return has_events ? FailToResume(stream, "a watcher is unknown") : MessageAction::kDrop;
  }
  Watcher& watcher = found->second;
  if (response_.canceled()) return OnCanceled(watcher);
  if (!is_complete || response_.fragment())
    stream.partial.emplace(response_, watcher.next_revision());
  if (response_.fragment()) return MessageAction::kHold;
  watcher.AdvanceTo(revision + 1);
  return MessageAction::kForward;
}

MessageAction WatchMultiplexer::OnCreated(ShardStream& stream) {
  // A rejection has no watch ID, so responses are matched with requests by their order.
  std::list<int64_t>& unconfirmed = stream.attempt.unconfirmed;
  if (unconfirmed.empty() || !watchers_.contains(unconfirmed.front()))
    return FailToResume(stream, "a watcher is unknown");
  const int64_t id = unconfirmed.front();
  unconfirmed.pop_front();
  Watcher& watcher = watchers_.at(id);
  if (response_.canceled()) return OnCanceled(watcher);
  watcher.is_active = true;
  watcher.map_version = 0;
  watcher.wait_time = absl::ZeroDuration();
  if (!is_new(watcher)) return MessageAction::kDrop;
  if (watcher.next_revision() == 0) watcher.AdvanceTo(HeaderRevision(response_) + 1);
  if (creation_->has_automatic_id) next_watch_id_ = id + 1;
  creation_.reset();
  return MessageAction::kForward;
}

MessageAction WatchMultiplexer::OnCanceled(Watcher& watcher) {
  const std::optional<etcd::ShardRedirect> redirect =
      etcd::ParseWatchRedirect(response_.cancel_reason());
  const bool is_rejected_restore = response_.created() && !is_new(watcher) && !redirect;
  if (is_rejected_restore || !watcher.stream->responses.can_resume()) {
    return FailToResume(*watcher.stream,
                        absl::StrCat("watcher rejected: ", response_.cancel_reason()));
  }
  if (!redirect) {
    Erase(watcher);
    return MessageAction::kForward;
  }
  watcher.AdvanceTo(redirect->revision);
  Detach(watcher);
  if (watcher.wait_time == absl::ZeroDuration()) retry_backoff_.Restart();
  if (watcher.is_canceling) {
    End(watcher, /*reason=*/"");
  } else if (!redirect->shard.empty() && redirect->map_version >= watcher.map_version) {
    // A node with an older map would send the watcher back, so its redirect only causes a wait.
    watcher.shard = redirect->shard;
    watcher.map_version = redirect->map_version;
    Dispatch(watcher);
  }
  return MessageAction::kDrop;
}

// The Go client applies a notification for the stream to every watcher, even backward. Unless the
// notification is true for all of them, each watcher that it covers gets one of its own instead.
MessageAction WatchMultiplexer::OnProgress(ShardStream& stream) {
  const bool is_checkpoint = response_.fragment();
  const bool covers_all = stream.watchers.size() == watchers_.size() &&
                          !stream.responses.is_replaying() && !has_queued_progress_request() &&
                          std::ranges::all_of(stream.attempt.unconfirmed, [this](int64_t id) {
                            return creation_ && creation_->id == id;
                          });
  for (const int64_t id : stream.watchers) {
    Watcher& watcher = watchers_.at(id);
    if (!watcher.is_active) continue;
    watcher.AdvanceTo(HeaderRevision(response_) + 1);
    if (is_checkpoint) continue;
    watcher.progress_requests = progress_requests_;
    if (!covers_all) progress_due_.insert(id);
  }
  return covers_all && !is_checkpoint ? MessageAction::kForward : MessageAction::kDrop;
}

MessageAction WatchMultiplexer::FailToResume(const ShardStream& stream, absl::string_view reason) {
  if (!failure_) {
    failure_ = {
        .reason = absl::StrCat("cannot resume the stream on shard ", stream.shard, ": ", reason),
        .advice = "reopen the stream"};
  }
  return MessageAction::kDrop;
}

absl::string_view WatchMultiplexer::mid_response_shard() const {
  return mid_response_stream_ != nullptr ? mid_response_stream_->shard : absl::string_view();
}

size_t WatchMultiplexer::blocked_bytes(const std::string& shard) const {
  return streams_.at(shard)->attempt.blocked_responses.size();
}

size_t WatchMultiplexer::held_response_bytes() const {
  size_t bytes = 0;
  for (const auto& [shard, stream] : streams_) bytes += stream->held_bytes();
  return bytes;
}

size_t WatchMultiplexer::buffered_bytes() const {
  size_t bytes = request_bytes_ + watcher_bytes_ + request_reader_.buffered_bytes();
  for (const auto& [shard, stream] : streams_) {
    bytes += stream->responses.held_response_bytes() + stream->attempt.requests.size() +
             stream->attempt.blocked_responses.size();
  }
  return bytes;
}

}  // namespace synod::balancer
