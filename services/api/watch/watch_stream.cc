#include "services/api/watch/watch_stream.h"

#include <algorithm>
#include <atomic>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "common/base/check.h"
#include "common/base/utf8.h"
#include "common/etcd/watch_redirect.h"
#include "common/grpc/message_reader.h"
#include "common/grpc/outcome.h"
#include "common/grpc/server_call.h"
#include "common/grpc/slow_clients.h"
#include "common/log/logger.h"
#include "services/api/call/call_load.h"
#include "services/api/call/piecewise_response.h"
#include "services/api/wire/error_table.h"
#include "services/api/wire/placement_error.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

// Event delivery pauses when this many bytes are buffered for the client.
constexpr size_t kMaxBufferedEventBytes = 256 << 10;
// A control response is a response without events. The stream is closed if its buffered control
// responses exceed this size, scaled by BufferMemory::Scale().
constexpr size_t kMaxBufferedControlBytes = 4 << 20;

// Per-stream limits on the total size of requests waiting to be handled. A request may exceed them
// if no other request is waiting.
constexpr size_t kMaxPendingRequestBytes = 16 << 20;
constexpr size_t kMaxAnonymousPendingRequestBytes = 64 << 10;
constexpr size_t kPerRequestOverheadBytes = 128;  // Memory overhead of each queued request.

// As in etcd (embed/config.go), the maximum size of a response fragment is --max-request-bytes plus
// this overhead.
constexpr size_t kFragmentOverheadBytes = 512 << 10;
// Raising that flag does not enlarge fragments, which must be buffered and be equal on all nodes.
constexpr size_t kMaxFragmentBytes = 2 << 20;

uint64_t NextStreamId() {
  static std::atomic<uint64_t> last_id{0};
  return ++last_id;
}

// Some client libraries do not show the cancel reason to the application.
void LogIfWatcherSpansShards(WatchStream& stream, const watch::WatcherPlacement& placement) {
  Logger* const logger = stream.environment().options.logger;
  if (logger == nullptr || placement.kind != watch::WatcherPlacement::Kind::kSpansShards) return;
  const MoveConflictDetector::Caller caller = stream.DescribeCaller();
  LogEntry entry = logger->Warn("canceled a watcher that spans shards");
  entry.With("prefix", placement.prefix)
      .With("owner", placement.redirect.shard)
      .With("client", caller.host);
  if (const std::string address = ProxiedAddress(caller.forwarded_client); !address.empty())
    entry.With("forwarded_for", address);
}

void AppendEventResponse(const pb::WatchResponse& envelope, const watch::Watcher& watcher,
                         absl::Span<const watch::Event* const> events, ByteQueue& frames) {
  size_t size = envelope.ByteSizeLong();
  size_t copied_bytes = kGrpcPrefixBytes + size;
  for (const watch::Event* event : events) {
    const size_t event_bytes = watcher.BytesOf(*event).size();
    size += event_bytes;
    if (event_bytes < ByteQueue::kMinSliceBytes) copied_bytes += event_bytes;
  }
  std::string start;
  start.reserve(copied_bytes);
  AddGrpcPrefix(size, start);
  SYNOD_CHECK(envelope.AppendToString(&start));
  frames.Append(std::move(start));
  // Concatenated protobuf encodings are parsed as a single merged message.
  for (const watch::Event* event : events) frames.Append(watcher.SharedBytesOf(*event));
}

}  // namespace

WatchStream::WatchStream(const LoopEnvironment& environment, Method method,
                         const GrpcCallArgs& args, MemoryBudget* large_event_budget, Owner* owner)
    : AdmittedCall(environment, method, args),
      owner_(owner),
      id_(NextStreamId()),
      is_json_(args.session != nullptr),  // Only the JSON gateway provides its own session.
      large_event_memory_(large_event_budget, client()),
      pending_request_memory_(&environment.server.request_budget, client(),
                              kMinChargedRequestBytes),
      control_memory_(large_event_budget, client(), kMinChargedRequestBytes) {}

bool WatchStream::is_multiplexed() const {
  return Metadata(etcd::kWatchRedirectsKey) == etcd::kMultiplexedWatch;
}

// --- Called on the event loop ------------------------------------------------------------------

void WatchStream::OnAdmitted() {
  {
    absl::MutexLock lock(&mutex_);
    for (MemoryShare* memory : {&large_event_memory_, &pending_request_memory_, &control_memory_}) {
      memory->Reassign(client());
    }
  }
  const std::pair<absl::string_view, absl::string_view> resume =
      absl::StrSplit(Metadata(etcd::kResumeWatchKey), '/');
  uint32_t next_id = 0;
  if (absl::SimpleAtoi(resume.first, &watchers_to_restore_) &&
      absl::SimpleAtoi(resume.second, &next_id)) {
    set_next_watcher_id(next_id);
  }
  opened_ = true;
  owner_->OnOpen(this);
  if (!IsUtf8(Metadata(etcd::kClientApiVersionKey))) {
    return owner_->OnCloseRequested(id_, ToStatus(etcd::Error::kInvalidClientApiVersion));
  }
  if (needs_leader() && !backend().has_leader()) {
    owner_->OnCloseRequested(id_, ToStatus(group::Failure::kNoLeader));
  }
}

void WatchStream::OnMessage(absl::string_view bytes) {
  Request request;
  const absl::StatusOr<size_t> decoded_bytes = Decode(bytes, request.message);
  RecordLoad(*this, {.request_bytes = bytes.size()}, &request.message);
  if (!decoded_bytes.ok()) return AbortWithStatus(decoded_bytes.status());
  request.bytes = kPerRequestOverheadBytes + *decoded_bytes;
  request.is_resumed =
      is_multiplexed() ? etcd::IsMarkedAsRestored(request.message) : watchers_to_restore_ > 0;
  request.clock = etcd::FindCallerClock(request.message).value_or(caller_clock());
  if (watchers_to_restore_ > 0) --watchers_to_restore_;
  if (!QueueRequest(std::move(request))) {
    RecordLimit(Limit::kWatchMemory);
    AbortWithStatus(absl::ResourceExhaustedError(
        "synod: too many pending requests on the watch stream; wait for the responses"));
  }
}

bool WatchStream::QueueRequest(Request request) {
  {
    absl::MutexLock lock(&mutex_);
    const size_t limit = is_anonymous() ? options().memory.Grow(kMaxAnonymousPendingRequestBytes)
                                        : options().memory.Scale(kMaxPendingRequestBytes);
    const size_t total_bytes = pending_request_bytes_ + request.bytes;
    if (!pending_requests_.empty() && total_bytes > limit) return false;
    if (!pending_request_memory_.Resize(total_bytes)) return false;
    pending_request_bytes_ = total_bytes;
    pending_requests_.push_back(std::move(request));
    if (pending_requests_.size() > 1) return true;
  }
  owner_->OnRequestsQueued(id_);
  return true;
}

void WatchStream::OnCancel() {
  if (!opened_) return End(ToStatus(etcd::Error::kWatchCanceled));
  owner_->OnCloseRequested(id_, ToStatus(etcd::Error::kWatchCanceled));
}

void WatchStream::OnAllSent() {
  {
    absl::MutexLock lock(&mutex_);
    sending_ = false;
    large_event_memory_.Resize(buffered_frames_.large_event_bytes +
                               (held_frames_ ? held_frames_->large_event_bytes : 0));
    control_bytes_ =
        buffered_frames_.control_bytes + (held_frames_ ? held_frames_->control_bytes : 0);
    control_memory_.Resize(control_bytes_);
    if (ended_) return;
    SendNext();
    if (!std::exchange(backpressured_, false)) return;
  }
  owner_->OnWritable(id_);
}

const MemoryBudget* WatchStream::UnreadMessagesBudget() const {
  absl::MutexLock lock(&mutex_);
  return large_event_memory_.charged_budget();
}

// --- Called on the watch thread ----------------------------------------------------------------

const WatchStream::Request& WatchStream::NextRequest() const {
  absl::MutexLock lock(&mutex_);
  return pending_requests_.front();
}

bool WatchStream::PopRequest() {
  absl::MutexLock lock(&mutex_);
  pending_request_bytes_ -= pending_requests_.front().bytes;
  pending_request_memory_.Resize(pending_request_bytes_);
  pending_requests_.pop_front();
  return !pending_requests_.empty();
}

size_t WatchStream::queued_request_count() const {
  absl::MutexLock lock(&mutex_);
  return pending_requests_.size();
}

void WatchStream::SendNext() {
  if (sending_ || buffered_frames_.bytes.empty()) return;
  sending_ = true;
  buffered_frames_.large_event_bytes = 0;
  buffered_frames_.control_bytes = 0;
  Send(std::move(buffered_frames_.bytes));
}

void WatchStream::SendResponse(kv::Revision revision, pb::WatchResponse response) {
  has_responded_ = true;
  FillHeader(revision, response.mutable_header());
  const std::string frame = GrpcFrame(response);
  {
    absl::MutexLock lock(&mutex_);
    if (ended_) return;
    Frames& frames = held_frames_ ? *held_frames_ : buffered_frames_;
    if (frames.control_bytes <= options().memory.Scale(kMaxBufferedControlBytes) &&
        control_memory_.Resize(control_bytes_ + frame.size())) {
      control_bytes_ += frame.size();
      frames.control_bytes += frame.size();
      frames.bytes.Append(frame);
      return SendNext();
    }
    ended_ = true;  // No further responses may be sent once one has been dropped.
  }
  RecordLimit(Limit::kWatchMemory);
  owner_->OnCloseRequested(
      id_, absl::ResourceExhaustedError("synod: too many unread responses on the watch stream; "
                                        "read them before sending more requests"));
}

pb::WatchResponse WatchStream::MakeEnvelope(const watch::Watcher& watcher,
                                            kv::Revision revision) const {
  pb::WatchResponse envelope;
  FillHeader(revision, envelope.mutable_header());
  envelope.set_watch_id(watcher.request.id);
  return envelope;
}

size_t WatchStream::max_fragment_bytes() const {
  return std::min<size_t>(options().max_request_bytes + kFragmentOverheadBytes, kMaxFragmentBytes);
}

// LargeRevision must produce the same bytes, because it replays the response on another node.
bool WatchStream::Deliver(const watch::Watcher& watcher,
                          absl::Span<const watch::Event* const> events) {
  {
    absl::MutexLock lock(&mutex_);
    if (ended_) return true;
    backpressured_ = buffered_frames_.bytes.size() >= kMaxBufferedEventBytes;
    if (backpressured_) return false;
  }
  pb::WatchResponse envelope = MakeEnvelope(watcher, events.back()->revision);
  ByteQueue frames;
  while (!events.empty()) {
    size_t count = events.size();
    if (watcher.request.fragment) {
      size_t size = watcher.BytesOf(*events[0]).size();
      for (count = 1; count < events.size(); ++count) {
        size += watcher.BytesOf(*events[count]).size();
        if (size >= max_fragment_bytes()) break;
      }
    }
    envelope.set_fragment(count < events.size());
    AppendEventResponse(envelope, watcher, events.first(count), frames);
    events.remove_prefix(count);
  }
  const size_t large_event_bytes = frames.size() >= kMinChargedResponseBytes ? frames.size() : 0;
  absl::MutexLock lock(&mutex_);
  if (!ReserveEventMemory(large_event_bytes)) return false;
  buffered_frames_.large_event_bytes += large_event_bytes;
  RecordLoad(*this, {.response_bytes = frames.size()},
             {watcher.request.key, watcher.request.range_end});
  buffered_frames_.bytes.Append(std::move(frames));
  SendNext();
  return true;
}

bool WatchStream::ReserveEventMemory(size_t bytes) {
  backpressured_ = !large_event_memory_.Resize(large_event_memory_.charged_bytes() + bytes);
  // The memory may be held by the paused streams of the same client.
  if (backpressured_ && !sending_) large_event_memory_.budget()->ReportShortage();
  return !backpressured_;
}

bool WatchStream::DeliverLargeRevision(const watch::Watcher& watcher, kv::Revision revision) {
  // One piece is buffered while another is sent. An event has up to two values. The next
  // fragment's first event is read ahead.
  const size_t event_bytes = (watcher.request.prev_kv ? 2 : 1) * options().max_request_bytes;
  const size_t bytes =
      std::min(options().memory.one_read(), 2 * (kResponsePieceBytes + event_bytes) +
                                                (watcher.request.fragment ? event_bytes : 0));
  {
    absl::MutexLock lock(&mutex_);
    if (ended_ || !ReserveEventMemory(bytes)) return false;
    held_frames_ = Frames{.large_event_bytes = bytes};
  }
  pb::WatchResponse envelope =
      MakeEnvelope(watcher, std::max(revision, watcher.request.replayed_revision));
  owner_->OnLargeRevision(id_, std::make_unique<LargeRevision>(
                                   watcher, revision, std::move(envelope), max_fragment_bytes()));
  return true;
}

void WatchStream::SendPiece(std::string bytes, bool is_mid_message) {
  absl::MutexLock lock(&mutex_);
  set_mid_message(is_mid_message);
  buffered_frames_.bytes.Append(std::move(bytes));
  SendNext();
}

void WatchStream::EndLargeRevision() {
  absl::MutexLock lock(&mutex_);
  Frames held = *std::exchange(held_frames_, std::nullopt);
  buffered_frames_.control_bytes += held.control_bytes;
  if (!buffered_frames_.bytes.empty()) buffered_frames_.large_event_bytes += held.large_event_bytes;
  buffered_frames_.bytes.Append(std::move(held.bytes));
  SendNext();
  if (!sending_) large_event_memory_.Resize(0);
}

bool WatchStream::has_held_responses() const {
  absl::MutexLock lock(&mutex_);
  return held_frames_ && !held_frames_->bytes.empty();
}

bool WatchStream::PauseIfFull() {
  absl::MutexLock lock(&mutex_);
  backpressured_ = buffered_frames_.bytes.size() >= kMaxBufferedEventBytes;
  return backpressured_;
}

bool WatchStream::CheckAndClearOutOfMemory() {
  absl::MutexLock lock(&mutex_);
  if (sending_) return false;
  return std::exchange(backpressured_, false);
}

void WatchStream::OnProgress(const watch::Watcher* watcher, kv::Revision revision) {
  pb::WatchResponse response;
  response.set_watch_id(watcher == nullptr ? -1 : watcher->request.id);
  SendResponse(revision, std::move(response));
}

void WatchStream::OnCheckpoint(kv::Revision revision) {
  if (!is_resumable()) return;
  pb::WatchResponse response;
  response.set_watch_id(-1);
  response.set_fragment(true);
  SendResponse(revision, std::move(response));
}

// As in etcd, the response has no cancel reason and no header revision.
void WatchStream::OnCompacted(const watch::Watcher& watcher, kv::Revision compact_revision) {
  pb::WatchResponse response;
  response.set_watch_id(watcher.request.id);
  response.set_canceled(true);
  response.set_compact_revision(compact_revision);
  SendResponse(0, std::move(response));
}

// A balancer does not parse a JSON stream, but can redirect all of it until the first response.
void WatchStream::RejectMisplacedWatcher(const watch::WatcherPlacement& placement) {
  LogIfWatcherSpansShards(*this, placement);
  const etcd::ShardRedirect& redirect = placement.redirect;
  if (is_json_ && !has_responded_ && placement.kind == watch::WatcherPlacement::Kind::kElsewhere) {
    using enum kv::Placement::Kind;
    return Close(PlacementError({.kind = redirect.shard.empty() ? kFrozen : kElsewhere,
                                 .map_version = redirect.map_version,
                                 .shard = redirect.shard,
                                 .prefix = placement.prefix}));
  }
  RejectWatcher(/*revision=*/0, watch::CancelReasonFor(placement, follows_redirects()));
}

void WatchStream::RejectWatcher(kv::Revision revision, absl::string_view reason) {
  pb::WatchResponse response;
  response.set_watch_id(-1);
  response.set_created(true);
  response.set_canceled(true);
  response.set_cancel_reason(std::string(reason));
  SendResponse(revision, std::move(response));
}

void WatchStream::OnMoved(const watch::Watcher& watcher, const watch::WatcherPlacement& placement) {
  LogIfWatcherSpansShards(*this, placement);
  // A watcher that starts at a future revision has received nothing that a header could report.
  const kv::Revision last_revision = placement.limit.max_revision;
  const kv::Revision revision = watcher.request.start_revision <= last_revision ? last_revision : 0;
  std::string reason = watch::CancelReasonFor(placement, follows_redirects());
  if (is_json_ && placement.kind == watch::WatcherPlacement::Kind::kElsewhere) {
    // The client must reopen the stream above this revision, or it would return to this shard.
    if (revision > 0) OnProgress(&watcher, revision);
    return Close(rpc::WithOutcome(absl::UnavailableError(reason), rpc::Reason::kRejected,
                                  rpc::Execution::kNotExecuted));
  }
  pb::WatchResponse response;
  response.set_watch_id(watcher.request.id);
  response.set_canceled(true);
  response.set_cancel_reason(std::move(reason));
  SendResponse(revision, std::move(response));
}

void WatchStream::Close(const absl::Status& status) {
  {
    absl::MutexLock lock(&mutex_);
    if (std::exchange(ended_, true)) return;
  }
  owner_->OnCloseRequested(id_, status);
}

void WatchStream::End(const absl::Status& status) {
  ByteQueue remaining_frames;
  std::list<Request> dropped_requests;  // Freed here rather than on the event loop.
  {
    absl::MutexLock lock(&mutex_);
    ended_ = true;
    dropped_requests.swap(pending_requests_);
    remaining_frames = std::move(buffered_frames_.bytes);
  }
  if (!remaining_frames.empty()) Send(std::move(remaining_frames));
  Finish(status);
}

}  // namespace synod::api
