#include "tests/sim/sharding/shard_watch.h"

#include <algorithm>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "common/base/check.h"
#include "common/etcd/metadata.h"
#include "common/etcd/watch_redirect.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

using etcdserverpb::WatchResponse;

constexpr int64_t kNoWatchId = -1;
constexpr size_t kMaxWatchers = 4;

// `bytes` must consist of whole frames.
template <class Message>
std::vector<Message> ParseFrames(const std::string& bytes) {
  std::vector<Message> messages;
  GrpcMessageReader reader(bytes.size());
  const absl::Status status = reader.Read(bytes, [&](absl::string_view message) {
    const bool is_valid = messages.emplace_back().ParseFromString(std::string(message));
    SYNOD_CHECK(is_valid);
  });
  SYNOD_CHECK(status.ok() && reader.buffered_bytes() == 0);
  return messages;
}

}  // namespace

// The node's end of one backend stream. Mirrors the production code in services/api/watch.
class ShardWatch::NodeStream final : public watch::Stream,
                                     public std::enable_shared_from_this<NodeStream> {
 public:
  NodeStream(ShardedWorld& world, Shard& shard, Node& node, StartRevisions* restarts)
      : world_(world), shard_(shard), node_(node), restarts_(*restarts), boot_id_(node.boot_id()) {}

  void Admit(const HeaderList& headers) {
    is_multiplexed_ = headers.Get(etcd::kWatchRedirectsKey) == etcd::kMultiplexedWatch;
    const std::pair<absl::string_view, absl::string_view> resume =
        absl::StrSplit(headers.Get(etcd::kResumeWatchKey), '/');
    int64_t next_id = 0;
    const bool is_valid = absl::SimpleAtoi(resume.first, &watchers_to_restore_) &&
                          absl::SimpleAtoi(resume.second, &next_id);
    SYNOD_CHECK(is_valid);
    set_next_watcher_id(next_id);
    kv::Revision min_revision = 0;
    if (!absl::SimpleAtoi(headers.Get(etcd::kMinRevisionKey), &min_revision)) min_revision = 0;
    if (!shard_.is_root() && MayHaveMissedJoin(node_, headers)) {
      state_ = State::kRejected;
      return;
    }
    node_.AwaitRevision(min_revision, [weak_stream = weak_from_this()](bool has_caught_up) {
      if (const auto stream = weak_stream.lock())
        stream->state_ = has_caught_up ? State::kOpen : State::kRejected;
    });
  }

  // Handles the requests in transit, and may start or stop applying backpressure.
  void Step(Random& random, bool may_block) {
    if (state_ != State::kOpen || node_.paused()) return;
    for (const auto& request :
         ParseFrames<etcdserverpb::WatchRequest>(std::exchange(requests_in_transit, {})))
      OnRequest(request);
    if (random.Chance(0.05)) node_.RequestWatchCheckpoint(this);
    if (random.Chance(0.05)) node_.UseWatchHub().OnProgressTimer(this);
    if (is_writable_) {
      is_writable_ = !may_block || !random.Chance(0.03);
    } else if (!may_block || random.Chance(0.1)) {
      is_writable_ = true;
      node_.ResumeWatch(this);
    }
  }

  void Close() {
    if (node_.boot_id() == boot_id_) node_.Unwatch(this);
  }
  bool is_broken() const {
    return state_ == State::kRejected || node_.boot_id() != boot_id_ || !node_.HasJoined();
  }

  std::string requests_in_transit;
  std::string responses_in_transit;

 private:
  enum class State { kAwaitingAdmission, kOpen, kRejected };

  void OnRequest(const etcdserverpb::WatchRequest& request) {
    shard_.world.Record(node_.id(), "watch-request", {},
                        world_.trace.is_printing() ? request.ShortDebugString() : "");
    watch::Hub& hub = node_.UseWatchHub();
    const auto view = node_.member().View();
    if (request.has_progress_request()) return hub.RequestProgress(this);
    WatchResponse response;
    if (request.has_cancel_request()) {
      const int64_t id = request.cancel_request().watch_id();
      const kv::Revision revision = hub.RevisionFor(*this, id, *view);
      response.set_canceled(true);
      if (hub.Cancel(this, id)) Send(id, revision, std::move(response));
      return;
    }
    const etcdserverpb::WatchCreateRequest& create = request.create_request();
    const bool is_resumed =
        is_multiplexed_ ? etcd::IsMarkedAsRestored(request) : watchers_to_restore_-- > 0;
    if (is_resumed) restarts_[create.watch_id()] = create.start_revision();
    const auto result = hub.Create(this,
                                   {.id = create.watch_id(),
                                    .key = create.key(),
                                    .range_end = create.range_end(),
                                    .start_revision = create.start_revision(),
                                    .prev_kv = true,
                                    .progress_notify = true,
                                    .fragment = create.fragment(),
                                    .is_resumed = is_resumed,
                                    .keeps_id = is_multiplexed_},
                                   view->revision(), view->shard_state());
    response.set_created(true);
    if (result.rejection == watch::Hub::Rejection::kWrongShard)
      return Redirect(result.id, /*revision=*/0, result.placement, std::move(response));
    if (result.rejection != watch::Hub::Rejection::kNone)
      world_.verdict.Fail("W7: a hub rejected a valid watcher");
    keys_[result.id] = MaskOf({create.key(), create.range_end()});
    Send(result.id, std::min(view->revision(), result.placement.limit.max_revision),
         std::move(response));
  }

  void Send(int64_t watch_id, kv::Revision revision, WatchResponse response) {
    response.mutable_header()->set_revision(revision);
    response.set_watch_id(watch_id);
    shard_.world.Record(node_.id(), "watch-response", {},
                        world_.trace.is_printing() ? response.ShortDebugString() : "");
    responses_in_transit += GrpcFrame(response);
  }

  void Redirect(int64_t watch_id, kv::Revision revision, const watch::WatcherPlacement& placement,
                WatchResponse response) {
    response.set_canceled(true);
    response.set_cancel_reason(watch::CancelReasonFor(placement, /*follows_redirects=*/true));
    Send(watch_id, revision, std::move(response));
  }

  // Checks rule H4 for one watcher, or for all if `watcher` is null.
  void Report(const watch::Watcher* watcher, kv::Revision revision) {
    if (watcher == nullptr) {
      for (const watch::Watcher* each : node_.UseWatchHub().WatchersOf(*this))
        Report(each, revision);
    } else if (revision >= watcher->request.start_revision) {
      world_.checker.OnReported(shard_.name, keys_.at(watcher->request.id), revision);
    }
  }

  // The value of an event is the text of its change. A fragment holds one event.
  bool Deliver(const watch::Watcher& watcher,
               absl::Span<const watch::Event* const> events) override {
    if (!is_writable_) return false;
    Report(&watcher, events.back()->revision);
    WatchResponse response;
    for (const watch::Event* event : events) {
      mvccpb::KeyValue& change = *response.add_events()->mutable_kv();
      change.set_mod_revision(event->revision);
      change.set_value(std::string(watcher.BytesOf(*event)));
      response.set_fragment(event != events.back());
      if (!response.fragment() || watcher.request.fragment)
        Send(watcher.request.id, events.back()->revision, std::exchange(response, {}));
    }
    return true;
  }
  void OnProgress(const watch::Watcher* watcher, kv::Revision revision) override {
    if (world_.IsInjected(Bug::kProgressAboveFinal) && watcher != nullptr &&
        revision == watcher->limit.max_revision)
      revision = node_.member().View()->revision();
    Report(watcher, revision);
    Send(watcher == nullptr ? kNoWatchId : watcher->request.id, revision, {});
  }
  void OnCheckpoint(kv::Revision revision) override {
    Report(nullptr, revision);
    WatchResponse response;
    response.set_fragment(true);
    Send(kNoWatchId, revision, std::move(response));
  }
  void OnCompacted(const watch::Watcher& watcher, kv::Revision compact_revision) override {
    WatchResponse response;
    response.set_canceled(true);
    response.set_compact_revision(compact_revision);
    Send(watcher.request.id, /*revision=*/0, std::move(response));
  }
  void OnMoved(const watch::Watcher& watcher, const watch::WatcherPlacement& placement) override {
    if (placement.kind == watch::WatcherPlacement::Kind::kElsewhere)
      world_.shard_coverage.Hit(ShardPoint::kWatcherRedirected);
    watch::WatcherPlacement sent = placement;
    if (world_.IsInjected(Bug::kRedirectToCurrentRevision))
      sent.redirect.revision = node_.member().View()->revision() + 1;
    const kv::Revision last = placement.limit.max_revision;
    Redirect(watcher.request.id, watcher.request.start_revision <= last ? last : 0, sent, {});
  }
  bool DeliverLargeRevision(const watch::Watcher&, kv::Revision) override {
    world_.verdict.Fail("W7: a small revision was reported as too large or unreadable");
    return false;
  }

  ShardedWorld& world_;
  Shard& shard_;
  Node& node_;
  StartRevisions& restarts_;
  const uint64_t boot_id_;
  State state_ = State::kAwaitingAdmission;
  bool is_multiplexed_ = false;
  bool is_writable_ = true;
  int watchers_to_restore_ = 0;
  std::map<int64_t, KeyMask> keys_;  // By watch ID.
};

void ShardWatch::Start() {
  Open();
  Step();
}

void ShardWatch::Open() {
  restarts_.clear();
  for (const auto& [shard, stream] : backends_) Disconnect(shard);
  backends_.clear();
  unconfirmed_watchers_.clear();
  watchers_.clear();
  multiplexer_.reset();
  if (random_.Chance(0.5)) {
    multiplexer_.emplace(HeaderList(), balancer_.map());
  } else {
    plain_stream_.emplace(etcd::Method::kWatch);
    backends_[etcd::kRootShard] = nullptr;
  }
}

void ShardWatch::Step() {
  world_.loop.After(DrawDuration(random_, absl::Milliseconds(30)), [this] { Step(); });
  if (multiplexer_) {
    multiplexer_->set_map(balancer_.map());
    if (retry_time_ && world_.loop.now() >= *retry_time_) {
      retry_time_.reset();
      multiplexer_->OnRetryTimer();
      HandleOutputs();
    }
  }
  SendRandomRequest();
  for (const auto& shard : world_.shards) {
    if (backends_.contains(shard->name)) StepBackend(shard->name);
  }
}

void ShardWatch::StepBackend(const std::string& shard) {
  const std::shared_ptr<NodeStream> stream = backends_.at(shard);
  if (stream == nullptr || stream->is_broken() || (is_active_ && random_.Chance(0.02)))
    return Connect(shard);
  stream->Step(random_, /*may_block=*/is_active_);
  std::string& in_transit = stream->responses_in_transit;
  const std::string bytes = in_transit.substr(
      0, random_.Chance(0.7) ? in_transit.size() : random_.Between(0, in_transit.size()));
  in_transit.erase(0, bytes.size());
  if (!bytes.empty()) ForwardResponses(shard, bytes);
}

void ShardWatch::Disconnect(const std::string& shard) {
  if (const auto stream = std::move(backends_[shard])) stream->Close();
}

void ShardWatch::Connect(const std::string& shard) {
  Disconnect(shard);
  Shard& target = world_.ShardNamed(shard);
  const auto map = balancer_.map();
  if (!target.is_root() && (map == nullptr || etcd::FindShard(*map, shard) == nullptr)) {
    backends_.erase(shard);
    multiplexer_->OnShardFailed(shard, {.reason = "the shard has been removed"});
    return HandleOutputs();
  }
  Node* const node = target.DrawResponsiveNode(random_);
  if (node == nullptr) return;
  HeaderList headers;
  if (map != nullptr) headers.Add(etcd::kMapVersionKey, Concat(map->version()));
  NodeStream& stream =
      *(backends_[shard] = std::make_shared<NodeStream>(world_, target, *node, &restarts_));
  stream.requests_in_transit =
      multiplexer_ ? multiplexer_->Restart(shard, headers) : plain_stream_->Restart(headers);
  stream.Admit(headers);
}

void ShardWatch::ForwardResponses(const std::string& shard, const std::string& bytes) {
  if (multiplexer_) {
    multiplexer_->OnResponseBytes(shard, bytes);
    return HandleOutputs();
  }
  std::string to_client;
  const absl::Status status = plain_stream_->OnResponseBytes(bytes, to_client);
  OnResponseBytes(to_client);
  if (status.ok()) return;
  if (!plain_stream_->needs_multiplexer())
    return world_.verdict.Fail(Concat("W7: a watch stream ended: ", status.ToString()));
  Disconnect(shard);
  backends_.clear();
  multiplexer_.emplace(HeaderList(), balancer_.map()).Adopt(*plain_stream_);
  plain_stream_.reset();
  HandleOutputs();
}

void ShardWatch::ForwardRequest(const etcdserverpb::WatchRequest& request) {
  if (multiplexer_) {
    multiplexer_->OnRequestBytes(GrpcFrame(request));
    return HandleOutputs();
  }
  std::string to_node;
  plain_stream_->OnRequestBytes(GrpcFrame(request), to_node);
  if (const auto& stream = backends_.at(etcd::kRootShard)) stream->requests_in_transit += to_node;
}

void ShardWatch::HandleOutputs() {
  while (const auto change = multiplexer_->TakeStreamChange()) {
    Disconnect(change->shard);
    if (!change->opens) backends_.erase(change->shard);
  }
  for (const auto& [shard, stream] : backends_) {
    if (stream != nullptr) stream->requests_in_transit += multiplexer_->TakeRequests(shard);
  }
  OnResponseBytes(multiplexer_->TakeResponses());
  if (const auto delay = multiplexer_->retry_delay(); delay && !retry_time_)
    retry_time_ = world_.loop.now() + *delay;
  const std::optional<balancer::CallFailure>& failure = multiplexer_->failure();
  if (!failure) return;
  // Only an unavailable shard may end the stream. That failure has no advice of its own.
  if (!world_.has_faults || !failure->advice.empty())
    world_.verdict.Fail(Concat("W7: a watch stream ended: ", failure->reason));
  Open();
}

void ShardWatch::SendRandomRequest() {
  etcdserverpb::WatchRequest request;
  if (random_.Chance(0.15)) {
    request.mutable_progress_request();
  } else if (!is_active_) {
    return;
  } else if (watchers_.size() + unconfirmed_watchers_.size() < kMaxWatchers &&
             random_.Chance(0.2)) {
    const kv::Span span = DrawSpan(random_);
    Watcher& watcher =
        unconfirmed_watchers_.emplace_back(Watcher{MaskOf({span.lower, span.upper})});
    if (random_.Chance(0.6))
      watcher.next_revision = world_.history.DrawPastRevision(watcher.keys, random_);
    etcdserverpb::WatchCreateRequest& create = *request.mutable_create_request();
    create.set_key(span.lower);
    create.set_range_end(span.upper);
    create.set_start_revision(watcher.next_revision);
    create.set_fragment(random_.Chance(0.5));
  } else if (!watchers_.empty() && random_.Chance(0.04)) {
    auto& [id, watcher] =
        *std::next(watchers_.begin(), static_cast<ptrdiff_t>(random_.Below(watchers_.size())));
    watcher.is_canceling = true;
    request.mutable_cancel_request()->set_watch_id(id);
  } else {
    return;
  }
  ForwardRequest(request);
}

void ShardWatch::OnResponseBytes(const std::string& bytes) {
  for (const WatchResponse& response : ParseFrames<WatchResponse>(bytes)) OnResponse(response);
}

void ShardWatch::OnResponse(const WatchResponse& response) {
  const kv::Revision revision = response.header().revision();
  world_.Record(NodeId(), "watch-client", {{"revision", static_cast<uint64_t>(revision)}},
                world_.trace.is_printing() ? response.ShortDebugString() : "");
  if (response.created()) return OnCreated(response);
  if (response.watch_id() == kNoWatchId && !response.fragment()) {
    for (auto& [id, watcher] : watchers_) Advance(watcher, revision, {});
    return;
  }
  const auto found = watchers_.find(response.watch_id());
  if (found == watchers_.end())
    return world_.verdict.Fail(
        Concat("W7: a client received a response for the unknown watcher ", response.watch_id()));
  if (response.canceled()) return CheckCancellation(watchers_.extract(found).mapped(), response);
  for (const mvccpb::Event& event : response.events())
    fragments_.push_back({event.kv().mod_revision(), event.kv().value()});
  if (fragments_.empty() && backends_.size() > 1)
    world_.shard_coverage.Hit(ShardPoint::kWatchProgress);
  if (!response.fragment()) Advance(found->second, revision, std::exchange(fragments_, {}));
}

void ShardWatch::OnCreated(const WatchResponse& response) {
  if (unconfirmed_watchers_.empty() || watchers_.contains(response.watch_id()))
    return world_.verdict.Fail("W7: a client received an unexpected confirmation");
  Watcher watcher = unconfirmed_watchers_.front();
  unconfirmed_watchers_.pop_front();
  if (response.canceled()) {
    if (!world_.has_faults) CheckCancellation(watcher, response);  // Its shard is available.
    return;
  }
  if (watcher.next_revision == 0) {
    watcher.next_revision = response.header().revision() + 1;
    world_.history.OnReported(watcher.keys, response.header().revision());
  }
  watchers_[response.watch_id()] = watcher;
}

void ShardWatch::CheckCancellation(const Watcher& watcher, const WatchResponse& response) {
  // The keys that the compaction revision itself has deleted may be gone.
  const bool is_compacted = watcher.next_revision < std::min(response.compact_revision(),
                                                             world_.history.compact_revision() + 1);
  const bool spans_shards =
      MaySpanShards(watcher.keys) && !etcd::ParseWatchRedirect(response.cancel_reason());
  const kv::Revision start = std::max(watcher.next_revision, restarts_[response.watch_id()]);
  const bool is_unordered =
      std::ranges::any_of(world_.checker.map().unordered(), [&](const auto& span) {
        return span.first() < start && span.last() < response.compact_revision();
      });
  if (watcher.is_canceling || is_compacted || spans_shards || is_unordered) return;
  world_.verdict.Fail(Concat("W7: a watcher of ", DescribeKeys(watcher.keys), " at revision ",
                             watcher.next_revision,
                             " was canceled: ", response.ShortDebugString()));
}

void ShardWatch::Advance(Watcher& watcher, kv::Revision revision,
                         const std::vector<KeyHistory::Event>& events) {
  if (revision + 1 < watcher.next_revision)
    world_.verdict.Fail(Concat("W7: a watcher of ", DescribeKeys(watcher.keys),
                               " went back from revision ", watcher.next_revision - 1, " to ",
                               revision));
  world_.history.CheckEvents(watcher.keys, watcher.next_revision, revision, events);
  watcher.next_revision = revision + 1;
}

bool ShardWatch::HasCaughtUp() const {
  return unconfirmed_watchers_.empty() && std::ranges::all_of(watchers_, [this](const auto& entry) {
           const Watcher& watcher = entry.second;
           return !watcher.is_canceling &&
                  watcher.next_revision > world_.history.AcknowledgedRevision(watcher.keys);
         });
}

}  // namespace synod::sim
