#include "balancer/cluster/held_relay.h"

#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "balancer/cluster/stages/cluster_stage.h"
#include "balancer/cluster/stages/shard_key.h"
#include "balancer/cluster/stages/shard_stage.h"
#include "common/base/bytes.h"
#include "common/base/random.h"
#include "common/etcd/metadata.h"
#include "common/etcd/queue_entry.h"
#include "common/etcd/response_origin.h"
#include "common/grpc/message_reader.h"

namespace synod::balancer {

// Withdraws the key of a Lock or Campaign call that did not succeed. During a shutdown, the key
// keeps its place, so that the client can repeat the call on another balancer.
ForwardedCall::~ForwardedCall() {
  backend_call_->pool().sessions.Cancel(this);
  if (queued_key_ != nullptr && !is_draining() &&
      backend_call_->route().view->cluster_uuid == backend_call_->pool().view->cluster_uuid) {
    pool_.sessions.SendWithdrawal(*backend_call_, GrpcFrame(queued_key_->BuildWithdrawal()));
  }
}

void ForwardedCall::Begin() {
  backend_call_->request_body().StartRetaining();  // Keep the sent bytes for a retry.
  if (const absl::string_view text = request_headers().Get(etcd::kMinRevisionKey); !text.empty())
    client_min_revision_ = std::string(text);
  RequireRevision();
  if (is_long_lived()) {
    const uint64_t lease = RandomNumber() >> 1 | 1;  // A lease ID is a positive int64.
    backend_call_->request_headers().Add(etcd::kLockLeaseKey, absl::StrCat(lease),
                                         /*never_index=*/true);
  }
  StartInCluster();
}

void ForwardedCall::RequireRevision() {
  if (pool_.shard_map() != nullptr) {
    backend_call_->request_headers().SetOrAdd(
        etcd::kClockKey, etcd::FormatCallerClock(client_state_.ClockFor(pool_)),
        /*never_index=*/true);
    if (!worker_.options.align_writes)
      backend_call_->request_headers().SetOrAdd(etcd::kAlignWritesKey, "false");
  }
  using enum etcd::Method;
  if (method_->method != kRange && method_->method != kRangeStream && method_->method != kTxn)
    return;
  if (!pool_.hides_failures()) return;
  client_state_.RequireRevision(backend_call_->pool().view->cluster_uuid,
                                backend_call_->request_headers());
}

// Recomputes the minimum revision, which must not depend on the previous shard, because that shard
// may be down.
void ForwardedCall::OnShardChanged() {
  // A replay needs the revision of its origin.
  if (retries_by_replay()) return;
  HeaderList& headers = backend_call_->request_headers();
  headers.RemoveIf([](absl::string_view name) { return name == etcd::kMinRevisionKey; });
  if (!client_min_revision_.empty())
    headers.Add(etcd::kMinRevisionKey, client_min_revision_, /*never_index=*/true);
  RequireRevision();
}

// The node limits the size of the request, and the buffer memory is charged for it.
bool ForwardedCall::KeepsRequestForRedirect() const {
  return pool_.shard_map() != nullptr && IsRoutedByKey(method_->method) &&
         client_state_.connection().free_memory_bytes() > worker_.options.buffer_memory_bytes / 2;
}

void ForwardedCall::OnRequestData(absl::string_view bytes) {
  ForwardRequestData(bytes, [this] { return KeepsRequestForRedirect(); });
}

void ForwardedCall::OnRequestEnd(HeaderList&& trailers) {
  // A JSON client renews a lease with a stream of one request, which is as good as a unary call.
  if (method_->method == etcd::Method::kLeaseKeepAlive)
    backend_call_->retry_state().set_idempotent(true);
  ForwardRequestEnd(std::move(trailers));
}

bool ForwardedCall::CanRetry() const {
  if (response_started() && !retries_by_replay()) return false;
  return backend_call_->request_body().can_rewind() && is_client_connected();
}

void ForwardedCall::PrepareRetry() {
  backend_call_->request_body().Rewind();
  if (retries_by_replay()) return PrepareReplay();
  origin_.clear();
  response_body() = OutgoingBody();
  if (queued_key_ != nullptr)
    backend_call_->request_headers().SetOrAdd(etcd::kAlreadyQueuedKey, "1");
}

void ForwardedCall::OnSessionSlot(std::optional<SessionPool::Slot> slot) {
  ClusterOf(*backend_call_).OnSessionSlot(std::move(slot));
}

void ForwardedCall::OnFinished() {
  backend_call_->pool().sessions.Cancel(this);
  ClusterOf(*backend_call_).ReleaseSessionSlot();
}

// --- The response --------------------------------------------------------------------------------

bool ForwardedCall::HoldsResponse() const {
  const RetryRules& rules = backend_call_->retry_state().rules();
  return rules.idempotent && rules.max_wait != absl::ZeroDuration();
}

// A large read is streamed instead of being delayed.
size_t ForwardedCall::MaxHeldResponseBytes() const {
  return backend_call_->is_write() ? worker_.options.replay_buffer_bytes : kInitialWindowBytes - 1;
}

void ForwardedCall::OnResponseHeaders(HeaderList&& headers, bool end_stream) {
  if (retries_by_replay()) {
    // The client already has headers. Only check that the node replays the same response.
    if (end_stream || headers.Get(kOriginKey) != origin_) backend_call_->AbandonResponse();
    return;
  }
  if (!headers.Get(kOriginKey).empty()) TakeOrigin(headers, end_stream);
  if (end_stream || !HoldsResponse()) return Commit(headers, end_stream);
  if (is_long_lived()) TakeQueueEntry(headers);
  held_headers_ = std::move(headers);
}

// Allocates the size that the message's prefix announces. Growing the buffer in steps would copy a
// large response several times.
void ForwardedCall::ReserveHeldResponse(absl::string_view first_bytes) {
  constexpr size_t kReservationDivisor = 16;
  if (first_bytes.size() < kGrpcPrefixBytes) return;
  const size_t bytes = kGrpcPrefixBytes + ReadBigEndian<uint32_t>(first_bytes.substr(1));
  if (bytes > kInitialWindowBytes && bytes <= MaxHeldResponseBytes() &&
      bytes <= client_state_.connection().free_memory_bytes() / kReservationDivisor)
    response_body().Reserve(bytes);
}

void ForwardedCall::OnResponseData(absl::string_view bytes) {
  if (retries_by_replay()) {
    // Drop the bytes that the client already has, and record the new ones.
    if (!delivered_->Skip(bytes)) return backend_call_->AbandonResponse();
    if (!bytes.empty()) {
      delivered_->Add(bytes);
      ClusterOf(*backend_call_).OnResponseAdvanced();
    }
  }
  if (response_started()) queued_key_.reset();  // See Commit().

  // Hold the response, so that the call can still be retried, until it is too large to hold.
  if (!response_started() && response_body().unsent_size() == 0) ReserveHeldResponse(bytes);
  response_body().Append(bytes);
  const bool can_keep = UpdateBuffers();
  if (!response_started() &&
      (!can_keep || response_body().unsent_size() > MaxHeldResponseBytes())) {
    if (!origin_.empty()) StartTrackingDelivery();
    Commit(held_headers_, /*end_stream=*/false);
    UpdateBuffers();
  }
  OnResponseBodyChanged();
}

void ForwardedCall::OnResponseEnd(HeaderList&& trailers) {
  if (retries_by_replay() && delivered_->is_skipping()) return backend_call_->AbandonResponse();
  client_state_.RecordRevision(pool_, backend_call_->route().view->cluster_uuid, trailers);
  if (!response_started()) {
    Commit(held_headers_, /*end_stream=*/false);
    UpdateBuffers();
  }
  EndResponse(std::move(trailers));
}

void ForwardedCall::Commit(const HeaderList& headers, bool end_stream) {
  // A response message grants a Lock or Campaign call, so the client may now rely on the key.
  if (response_body().unsent_size() > 0) queued_key_.reset();
  if (!retries_by_replay()) backend_call_->request_body().StopRetaining();
  StartResponse(headers, end_stream);
}

// --- Replaying a large response ------------------------------------------------------------------

void ForwardedCall::TakeOrigin(HeaderList& headers, bool end_stream) {
  if (!end_stream && HoldsResponse()) origin_ = std::string(headers.Get(kOriginKey));
  headers.RemoveIf([](absl::string_view name) { return name == kOriginKey; });
}

void ForwardedCall::StartTrackingDelivery() {
  delivered_ = std::make_unique<DeliveredPrefix>();
  delivered_->Add(response_body().unsent_bytes());
  StayInShard(*backend_call_);
  ClusterOf(*backend_call_).OnResponseAdvanced();
}

void ForwardedCall::PrepareReplay() {
  HeaderList& headers = backend_call_->request_headers();
  headers.SetOrAdd(kOriginKey, origin_, /*never_index=*/true);
  if (const auto origin = etcd::ParseResponseOrigin(origin_))
    headers.SetOrAdd(etcd::kMinRevisionKey, absl::StrCat(origin->revision), /*never_index=*/true);
  delivered_->BeginReplay();
}

// --- Lock and Campaign calls ---------------------------------------------------------------------

void ForwardedCall::TakeQueueEntry(HeaderList& headers) {
  std::string bytes;
  mvccpb::KeyValue entry;
  if (absl::Base64Unescape(headers.Get(etcd::kQueueEntryKey), &bytes) &&
      entry.ParseFromString(bytes) && !entry.key().empty()) {
    if (queued_key_ == nullptr) queued_key_ = std::make_unique<QueuedKey>();
    queued_key_->OnWritten(std::move(entry));
  }
  headers.RemoveIf([](absl::string_view name) { return name == etcd::kQueueEntryKey; });
}

}  // namespace synod::balancer
