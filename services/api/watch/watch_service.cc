#include "services/api/watch/watch_service.h"

#include <algorithm>
#include <functional>
#include <limits>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/etcd/errors.h"
#include "services/api/call/call_load.h"
#include "services/api/call/piecewise_response.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/etcd_codec.h"
#include "services/store/kv/shard/placement.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

// After this many requests of one stream, other streams and event delivery get a turn.
constexpr size_t kMaxRequestsPerTask = 256;

// Each progress notification is delayed by a random amount of up to a tenth of the interval.
// Otherwise, streams that were opened together, such as after a reconnect, would all be notified at
// once.
constexpr int kJitterDivisor = 10;

// Checkpoints are sent at this interval while the store changes, and also after each compaction.
constexpr absl::Duration kCheckpointInterval = absl::Seconds(5);

watch::WatchRequest ToWatchRequest(const pb::WatchCreateRequest& in, bool is_resumed) {
  watch::WatchRequest out{.id = in.watch_id(),
                          .key = in.key(),
                          .range_end = in.range_end(),
                          .start_revision = in.start_revision(),
                          .prev_kv = in.prev_kv(),
                          .progress_notify = in.progress_notify(),
                          .fragment = in.fragment(),
                          .is_resumed = is_resumed};
  for (const int filter : in.filters()) {
    if (filter == pb::WatchCreateRequest::NOPUT) out.include_puts = false;
    if (filter == pb::WatchCreateRequest::NODELETE) out.include_deletes = false;
  }
  return out;
}

absl::Status AuthorizeWatch(const kv::ReadView& view, const kv::Principal& principal,
                            const std::string& key, const std::string& range_end) {
  if (!view.auth().enabled()) return absl::OkStatus();
  const kv::RequiredAccess access = kv::RequiredAccessFor(kv::WatchAction{key, range_end});
  return ToStatus(view.Authorize(principal, access, [] { return false; }));
}

// Returns the keys that must be in one shard for a stream with `shard_key` to serve `request`.
std::vector<kv::KeyRange> ColocatedKeys(const std::optional<std::string>& shard_key,
                                        const watch::WatchRequest& request) {
  std::vector<kv::KeyRange> ranges;
  if (shard_key) ranges.push_back({*shard_key, ""});
  ranges.push_back({request.key, request.range_end});
  return ranges;
}

constexpr char kUnknownStartRevisionError[] =
    "synod: the start revision is ahead of this shard, and may come from a shard that is "
    "unavailable; get the keys, and watch from the revision of that response";

// How far a shard is behind the revisions that a new watcher's client may have seen in other
// shards.
struct ShardLag {
  kv::Revision revision = 0;  // The revision to wait for, or 0.
  // The next writes to the keys would get revisions below the start revision.
  bool may_skip_events = false;
};

ShardLag FindShardLag(const kv::ReadView& view, const WatchStream::Request& request) {
  if (!kv::IsSharded(view.shard_state()) || !request.message.has_create_request() ||
      request.is_resumed)
    return {};
  const pb::WatchCreateRequest& create = request.message.create_request();
  const kv::Revision last_skipped = std::max<kv::Revision>(create.start_revision(), 1) - 1;
  const kv::Placement placement =
      kv::Locate(*view.shard_state(), {create.key(), create.range_end()});
  // The next owner of frozen keys continues after their final revision.
  if (placement.kind == kv::Placement::Kind::kFrozen && last_skipped > placement.max_revision)
    return {kPresentRevision, true};
  const kv::Revision revision = std::max(last_skipped, request.clock.seen_revision);
  if (!placement.is_local() || revision <= view.revision()) return {};
  return {revision, last_skipped > view.revision()};
}

// Formats `status` the way gRPC-Go formats its errors, so that the text matches etcd's.
std::string FormatAsGoRpcError(const absl::Status& status) {
  absl::string_view code = "InvalidArgument";
  if (absl::IsPermissionDenied(status)) code = "PermissionDenied";
  if (absl::IsUnauthenticated(status)) code = "Unauthenticated";
  return absl::StrCat("rpc error: code = ", code, " desc = ", status.message());
}

// Every thread that has watchers scans every change, so more threads raise the cost of a write.
constexpr int kMaxWatchThreads = 4;

}  // namespace

WatchService::WatchService(CallEnvironment* environment, WatchMemory* memory)
    : environment_(*environment),
      memory_(*memory),
      hub_(EncodeEvent, {}, &memory->watchers),
      random_(environment->self.value()),
      thread_("watch", 1, std::numeric_limits<size_t>::max()),
      conflict_source_(&environment->move_conflict_detector, [this](const auto& scan) {
        thread_.Post([this, scan] { ReportWatchers(*scan); });
      }) {}

WatchService::~WatchService() {
  lifetime_.End();
}

void WatchService::Register(const CallRegistry& calls) {
  WatchStream::Owner* const owner = this;
  calls.AddStream<WatchStream>(Method::kWatch, &memory_.large_events, owner);
}

uint64_t WatchService::AwaitChange(ChangeWaitRegistry::Request request,
                                   ChangeWaitRegistry::Callback callback) {
  const uint64_t id = ++last_wait_id_;
  ++stream_and_wait_count_;
  auto on_done = [this, callback = std::move(callback)](const absl::Status& status,
                                                        std::string events) {
    --stream_and_wait_count_;
    callback(status, std::move(events));
  };
  thread_.Post([this, id, request = std::move(request), on_done = std::move(on_done)]() mutable {
    const std::shared_ptr<const kv::ReadView> view = environment_.backend->View();
    ResetPinnedHistoryIfUnused(*view);
    change_waits_.Begin(id, std::move(request), *view, std::move(on_done));
    if (shut_down_) change_waits_.End(id, ToStatus(group::Failure::kStopped));
    Wake();
  });
  return id;
}

void WatchService::CancelWait(uint64_t wait_id) {
  thread_.Post([this, wait_id] { change_waits_.End(wait_id, ToStatus(kv::Error::kCancelled)); });
}

void WatchService::Poll(bool connected) {
  connected_.store(connected);
  // After the last stream has ended, the pinned history must still be released.
  const bool is_idle = stream_and_wait_count_.load() == 0 && !has_watchers_.load();
  if (is_idle || poll_scheduled_.exchange(true)) return;
  thread_.Post([this] {
    poll_scheduled_.store(false);
    connected_.load() ? SendDueProgressNotifications() : EndAllAfterLosingContact();
    pinned_history_.Release(environment_.backend->Now(),
                            std::bind_front(&watch::Hub::MinNextRevision, &hub_));
  });
}

void WatchService::Shutdown() {
  thread_.Post([this] {
    shut_down_ = true;
    EndAll(ToStatus(group::Failure::kStopped));
  });
}

void WatchService::Wake() {
  if (!run_scheduled_.exchange(true)) thread_.Post([this] { RunOnce(); });
}

// --- Called on the event loops -----------------------------------------------------------------

void WatchService::OnOpen(WatchStream* stream) {
  ++stream_and_wait_count_;
  // `stream` remains valid until End() is called.
  thread_.Post([this, stream] {
    streams_[stream->id()] = {stream, FirstProgressTime()};
    if (shut_down_) End(*stream, ToStatus(group::Failure::kStopped));
  });
}

void WatchService::OnRequestsQueued(uint64_t stream_id) {
  Post(stream_id, [this](WatchStream& stream) { HandleRequests(stream, /*caught_up_count=*/0); });
}

void WatchService::OnWritable(uint64_t stream_id) {
  Post(stream_id, [this](WatchStream& watch_stream) { Resume(watch_stream); });
}

void WatchService::OnCloseRequested(uint64_t stream_id, const absl::Status& status) {
  Post(stream_id, [this, status](WatchStream& watch_stream) { End(watch_stream, status); });
}

void WatchService::Post(uint64_t stream_id, std::function<void(WatchStream&)> task) {
  thread_.Post([this, stream_id, task = std::move(task)] {
    const auto found = streams_.find(stream_id);
    if (found != streams_.end()) task(*found->second.stream);
  });
}

// --- Called on the watch thread ----------------------------------------------------------------

void WatchService::HandleRequests(WatchStream& stream, size_t caught_up_count, RevisionWait wait) {
  for (size_t handled_count = 0; handled_count < kMaxRequestsPerTask; ++handled_count) {
    const WatchStream::Request& request = stream.NextRequest();
    const ShardLag lag = FindShardLag(*environment_.backend->View(), request);
    if (lag.revision > wait.revision)
      return AwaitOtherShards(stream, lag.revision, caught_up_count);
    // The client or its balancer tries another member.
    if (lag.may_skip_events && wait.failure != group::Failure::kNone)
      return End(stream, ToStatus(wait.failure));
    if (lag.may_skip_events && !wait.alignment.is_complete) {
      stream.RejectWatcher(environment_.backend->View()->revision(), kUnknownStartRevisionError);
    } else if (!TryHandleRequest(stream, request, caught_up_count > 0)) {
      return AwaitLinearizableRead(stream);
    }
    if (!stream.PopRequest()) return;
    if (caught_up_count > 0) --caught_up_count;
    wait = {};
  }
  Post(stream.id(), [=, this](WatchStream& resumed) { HandleRequests(resumed, caught_up_count); });
}

void WatchService::AwaitLinearizableRead(WatchStream& stream) {
  const auto resume = [this, id = stream.id(),
                       count = stream.queued_request_count()](group::Failure failure) {
    Post(id, [=, this](WatchStream& resumed) {
      // A balancer continues the stream on a member that is not behind.
      if (failure != group::Failure::kNone && resumed.is_balanced())
        return End(resumed, ToStatus(failure));
      HandleRequests(resumed, count);
    });
  };
  environment_.backend->AwaitReadable(
      environment_.backend->Now() + environment_.options.request_timeout,
      [resume, alive = lifetime_.token()](group::Failure failure) {
        alive.RunIfAlive([&] { resume(failure); });
      });
}

void WatchService::AwaitOtherShards(WatchStream& stream, kv::Revision revision,
                                    size_t caught_up_count) {
  // This member may merely lag behind its own shard.
  if (caught_up_count == 0) return AwaitLinearizableRead(stream);
  const auto resume = [=, this, id = stream.id()](RevisionWait wait) {
    Post(id, [=, this](WatchStream& resumed) { HandleRequests(resumed, caught_up_count, wait); });
  };
  AwaitRevision(*environment_.backend, stream.NextRequest().clock, revision,
                environment_.backend->Now() + environment_.options.request_timeout,
                [resume, alive = lifetime_.token()](RevisionWait wait) {
                  alive.RunIfAlive([&] { resume(wait); });
                });
}

bool WatchService::TryHandleRequest(WatchStream& stream, const WatchStream::Request& request,
                                    bool caught_up) {
  const pb::WatchRequest& message = request.message;
  if (message.has_create_request()) {
    return TryCreateWatcher(stream, ToWatchRequest(message.create_request(), request.is_resumed),
                            caught_up);
  }
  if (message.has_cancel_request()) {
    pb::WatchResponse response;
    response.set_watch_id(message.cancel_request().watch_id());
    response.set_canceled(true);
    const kv::Revision revision =
        hub_.RevisionFor(stream, response.watch_id(), *environment_.backend->View());
    // As in etcd, no response is sent if the watcher does not exist.
    if (!hub_.Cancel(&stream, response.watch_id())) return true;
    stream.SendResponse(revision, std::move(response));
  } else if (message.has_progress_request()) {
    hub_.RequestProgress(&stream);
    Wake();
  }
  return true;
}

bool WatchService::TryCreateWatcher(WatchStream& stream, watch::WatchRequest request,
                                    bool caught_up) {
  const std::shared_ptr<const kv::ReadView> view = environment_.backend->View();
  const kv::Revision current_revision = view->revision();
  const auto reject = [&](absl::string_view reason) {
    stream.RejectWatcher(current_revision, reason);
    return true;
  };
  // The client of a balancer may have written through another member, and must not get the event.
  if (request.start_revision == 0 && stream.is_balanced() && !caught_up) return false;
  if (request.start_revision < 0) return reject(ToStatus(kv::Error::kCompacted).message());
  StreamState& state = streams_[stream.id()];
  const AuthVersion version = VersionOf(view->auth());
  std::optional<kv::Principal> principal;
  if (request.is_resumed && stream.authorizer().is_continuation()) {
    // Only the watchers that existed on the previous node outlive the token.
    if (auto caller = stream.authorizer().Identify(view->auth()); caller.ok())
      principal = *std::move(caller);
  } else if (state.token_rejected_at_version != version) {
    PrincipalResult caller =
        ResolvePrincipal(stream.authorizer().credentials(), environment_.logins, view->auth());
    if (!caller) {
      OnCloseRequested(stream.id(), ToStatus(caller.error()));
      return true;
    }
    principal = *std::move(caller);
    state.token_rejected_at_version = principal.has_value() ? std::nullopt : std::optional(version);
  }
  const absl::Status rejection =
      principal.has_value() ? AuthorizeWatch(*view, *principal, request.key, request.range_end)
                            : ToStatus(etcd::Error::kInvalidAuthToken);
  if (!rejection.ok()) return caught_up && reject(FormatAsGoRpcError(rejection));
  request.replayed_revision = std::min(stream.replayed_revision().value_or(0), current_revision);
  request.keeps_id = stream.is_multiplexed();
  if (MoveConflictDetector& detector = stream.environment().move_conflict_detector;
      detector.is_active())
    detector.RecordTogether(stream.DescribeCaller(), ColocatedKeys(state.shard_key, request));
  if (stream.is_json() && !state.shard_key)
    state.shard_key = request.key.substr(0, etcd::kMaxShardPrefixBytes);
  // Send a checkpoint after resuming, because the watcher may have missed the checkpoint of a move
  // while it was between two nodes.
  const bool needs_checkpoint = request.is_resumed && request.replayed_revision == 0 &&
                                stream.is_resumable() && kv::IsSharded(view->shard_state());
  ResetPinnedHistoryIfUnused(*view);
  const watch::Hub::CreateResult create_result = hub_.Create(
      &stream, std::move(request), current_revision, view->shard_state(), view->compact_revision());
  switch (create_result.rejection) {
    case watch::Hub::Rejection::kNone:
      break;
    case watch::Hub::Rejection::kEmptyRange:
      return reject(MessageOf(etcd::Error::kEmptyWatchRange));
    case watch::Hub::Rejection::kDuplicateId:
      return reject(MessageOf(etcd::Error::kDuplicateWatchId));
    case watch::Hub::Rejection::kWrongShard:
      if (caught_up) stream.RejectMisplacedWatcher(create_result.placement);
      return caught_up;
    case watch::Hub::Rejection::kMemoryLimit:
      stream.RecordLimit(Limit::kWatchMemory);
      return reject(absl::StrCat("synod: this client's share of the watcher memory (",
                                 environment_.options.memory.watchers() >> 20,
                                 " MiB) is exhausted; cancel watches or use another endpoint"));
  }
  if (needs_checkpoint) hub_.RequestCheckpoint(&stream);
  if (state.creator.user.empty()) state.creator = *principal;
  pb::WatchResponse response;
  response.set_created(true);
  response.set_watch_id(create_result.id);
  stream.SendResponse(std::min(current_revision, create_result.placement.limit.max_revision),
                      std::move(response));
  Wake();
  return true;
}

void WatchService::OnLargeRevision(uint64_t stream_id, std::unique_ptr<LargeRevision> revision) {
  StreamState& state = streams_.at(stream_id);
  state.large_revision = std::move(revision);
  state.pinned_view = pinned_history_.Find(state.large_revision->first_revision());
  // A replayed response may extend beyond the pinned view.
  if (!state.pinned_view || state.pinned_view->revision() < state.large_revision->revision())
    state.pinned_view = hub_view_;
  state.unpin_time = environment_.backend->Now() + environment_.options.max_view_pin_time();
  Resume(*state.stream);
}

void WatchService::Resume(WatchStream& stream) {
  StreamState& state = streams_.at(stream.id());
  if (state.large_revision == nullptr) {
    hub_.Resume(&stream);
    return Wake();
  }
  if (state.is_reading_piece || stream.PauseIfFull()) return;
  auto read = [this, alive = lifetime_.token(), id = stream.id(), revision = state.large_revision,
               view = state.pinned_view ? state.pinned_view : environment_.backend->View()] {
    auto deliver = [this, piece = revision->NextPiece(*view)](WatchStream& target) mutable {
      OnPieceRead(target, std::move(piece));
    };
    alive.RunIfAlive([&] { Post(id, std::move(deliver)); });
  };
  // If the queue is full, the next poll tries again.
  state.is_reading_piece =
      stream.environment().range_read_pool.Post(stream.client(), std::move(read));
}

void WatchService::OnPieceRead(WatchStream& stream, kv::ReadResult<std::string> piece) {
  StreamState& state = streams_.at(stream.id());
  const LargeRevision& revision = *state.large_revision;
  state.is_reading_piece = false;
  const kv::Error error = piece.error_or(kv::Error::kNone);
  if (error == kv::Error::kUnreadable) return End(stream, UnreadableError(revision.lost_key()));
  if (error == kv::Error::kReadFailed) return End(stream, ToStatus(error));
  if (piece) {
    RecordLoad(stream, {.calls = revision.is_done() ? 1 : 0, .response_bytes = piece->size()},
               revision.watched_keys());
    stream.SendPiece(*std::move(piece), revision.is_mid_message());
  } else if (revision.has_sent() || stream.has_held_responses()) {
    // A cancellation cannot be sent in order. The client receives it when it resumes the watch.
    stream.RecordLimit(Limit::kSlowReader);
    return End(stream, absl::UnavailableError("synod: cannot complete the events of a revision"));
  } else {
    CancelLargeRevision(stream, revision, error);
  }
  if (!piece || revision.is_done()) {
    stream.EndLargeRevision();
    state.large_revision.reset();
    state.pinned_view.reset();
  }
  Resume(stream);
}

void WatchService::CancelLargeRevision(WatchStream& stream, const LargeRevision& revision,
                                       kv::Error error) {
  hub_.Cancel(&stream, revision.watch_id());
  pb::WatchResponse response;
  response.set_watch_id(revision.watch_id());
  response.set_canceled(true);
  if (error == kv::Error::kCompacted) {
    response.set_compact_revision(
        std::max(revision.first_revision() + 1, environment_.backend->View()->compact_revision()));
  } else {
    stream.RecordLimit(Limit::kResponseSize);
    response.set_cancel_reason(absl::StrCat("synod: events of revision ", revision.revision(),
                                            " exceed 2 GiB; watch with the fragment option"));
  }
  stream.SendResponse(0, std::move(response));
}

// A stream stays open when its token expires but is closed when the user's password changes.
void WatchService::RecheckPermissions(const kv::ReadView& view) {
  const kv::AuthStore& auth_store = view.auth();
  const AuthVersion version = VersionOf(auth_store);
  if (version == checked_auth_version_) return;
  checked_auth_version_ = version;
  if (!auth_store.enabled()) return;
  for (auto next = streams_.begin(); next != streams_.end();) {
    const StreamState& state = (next++)->second;
    if (!state.creator.user.empty() && !HasCurrentCredentials(state.creator, auth_store)) {
      End(*state.stream, ToStatus(etcd::Error::kInvalidAuthToken));
      continue;
    }
    for (const watch::Watcher* watcher : hub_.WatchersOf(*state.stream)) {
      const watch::WatchRequest& request = watcher->request;
      const absl::Status rejection =
          AuthorizeWatch(view, state.creator, request.key, request.range_end);
      if (rejection.ok()) continue;
      pb::WatchResponse response;
      response.set_watch_id(request.id);
      response.set_canceled(true);
      response.set_cancel_reason(FormatAsGoRpcError(rejection));
      const kv::Revision revision = hub_.RevisionFor(*state.stream, request.id, view);
      hub_.Cancel(state.stream, response.watch_id());
      state.stream->SendResponse(revision, std::move(response));
    }
  }
}

void WatchService::ReportWatchers(MoveConflictDetector::Scan& scan) const {
  for (const auto& [id, state] : streams_) {
    const MoveConflictDetector::Caller caller = state.stream->DescribeCaller();
    for (const watch::Watcher* watcher : hub_.WatchersOf(*state.stream))
      scan.Record(caller, ColocatedKeys(state.shard_key, watcher->request));
  }
}

void WatchService::EndAllAfterLosingContact() {
  const absl::Status no_leader_error = ToStatus(group::Failure::kNoLeader);
  // Send the "no leader" error only on streams that require a leader, because etcd clients report
  // that error to the application. All other streams get the error below, which makes clients
  // reconnect automatically.
  const absl::Status isolation_error = absl::UnavailableError(
      "synod: member lost contact with the cluster; resume the watch on another endpoint");
  while (!streams_.empty()) {
    WatchStream& stream = *streams_.begin()->second.stream;
    End(stream, stream.needs_leader() ? no_leader_error : isolation_error);
  }
  change_waits_.EndAll(no_leader_error);
}

void WatchService::SendDueProgressNotifications() {
  const MonotonicTime now = environment_.backend->Now();
  for (auto& [id, state] : streams_) {
    if (state.stream->CheckAndClearOutOfMemory() || state.large_revision) Resume(*state.stream);
    if (now >= state.unpin_time) state.pinned_view.reset();
    if (now < state.next_progress_time) continue;
    // Counting from now would round each interval up to the next poll.
    state.next_progress_time =
        std::max(state.next_progress_time + environment_.options.watch_progress_interval, now);
    hub_.OnProgressTimer(state.stream);
    Wake();
  }
  SendDueCheckpoints();
}

void WatchService::ResetPinnedHistoryIfUnused(const kv::ReadView& view) {
  if (hub_.size() == 0) pinned_history_.Reset(view.compact_revision());
}

void WatchService::SendDueCheckpoints() {
  const MonotonicTime now = environment_.backend->Now();
  const std::shared_ptr<const kv::ReadView> view = environment_.backend->View();
  const bool is_due = view->revision() != last_checkpoint_.revision &&
                      now - last_checkpoint_.time >= kCheckpointInterval;
  // Send checkpoints for a new shard map too, because a move is often followed by a compaction just
  // above its final revision.
  const int64_t map_version = view->shard_state() ? view->shard_state()->map().version() : 0;
  if (!is_due && view->compact_revision() == last_checkpoint_.compact_revision &&
      map_version == last_checkpoint_.map_version)
    return;
  last_checkpoint_ = {now, view->revision(), view->compact_revision(), map_version};
  for (const auto& [id, state] : streams_) {
    if (state.stream->is_resumable()) hub_.RequestCheckpoint(state.stream);
  }
  Wake();
}

void WatchService::End(WatchStream& stream, const absl::Status& status) {
  hub_.Close(&stream);
  streams_.erase(stream.id());
  --stream_and_wait_count_;
  stream.End(status);
}

void WatchService::EndAll(const absl::Status& status) {
  while (!streams_.empty()) End(*streams_.begin()->second.stream, status);
  change_waits_.EndAll(status);
}

MonotonicTime WatchService::FirstProgressTime() {
  const absl::Duration interval = environment_.options.watch_progress_interval;
  return environment_.backend->Now() + interval * (1 + random_.NextDouble() / kJitterDivisor);
}

void WatchService::RunOnce() {
  // Update the flags before fetching the view. Otherwise, an entry that is applied between these
  // two steps would not wake this thread.
  run_scheduled_.store(false);
  has_watchers_.store(hub_.size() > 0);
  if (hub_.size() == 0) return pinned_history_.Reset(/*compact_revision=*/0);
  hub_view_ = environment_.backend->View();
  pinned_history_.Update(hub_view_,
                         environment_.backend->Now() + environment_.options.max_view_pin_time());
  RecheckPermissions(*hub_view_);
  const watch::Hub::RunResult run_result = hub_.RunOnce(*hub_view_, &pinned_history_);
  hub_view_.reset();
  change_waits_.CompleteTriggeredWaits();
  switch (run_result) {
    case watch::Hub::RunResult::kIdle:
      return;
    case watch::Hub::RunResult::kMore:
      return Wake();
    case watch::Hub::RunResult::kUnreadable:
      return EndAll(ToStatus(hub_.read_error()));
  }
}

WatchServicePool::WatchServicePool(CallEnvironment* environment)
    : backend_(*environment->backend), memory_(environment->options.memory) {
  const int thread_count = std::clamp(environment->options.serving_threads, 1, kMaxWatchThreads);
  for (int i = 0; i < thread_count; ++i) {
    services_.push_back(std::make_unique<WatchService>(environment, &memory_));
  }
  backend_.SetApplyCallback([this] {
    for (const auto& service : services_) service->OnApplied();
  });
}

WatchServicePool::~WatchServicePool() {
  backend_.SetApplyCallback(nullptr);
}

void WatchServicePool::Poll(bool connected) {
  for (const auto& service : services_) service->Poll(connected);
}

void WatchServicePool::Shutdown() {
  for (const auto& service : services_) service->Shutdown();
}

}  // namespace synod::api
