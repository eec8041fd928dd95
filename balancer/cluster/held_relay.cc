#include "balancer/cluster/held_relay.h"

#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "balancer/cluster/stages/shard_key.h"
#include "common/base/bytes.h"
#include "common/base/random.h"
#include "common/etcd/metadata.h"
#include "common/etcd/queue_entry.h"
#include "common/etcd/response_origin.h"
#include "common/grpc/grpc_headers.h"
#include "common/grpc/message_reader.h"

namespace synod::balancer {

void HeldRelay::Begin() {
  call_.backend().request_body().StartRetaining();  // Keep the sent bytes for a retry.
  if (is_candidate()) {
    const uint64_t lease = RandomNumber() >> 1 | 1;  // A lease ID is a positive int64.
    call_.backend().request_headers().Add(etcd::kLockLeaseKey, absl::StrCat(lease),
                                          /*never_index=*/true);
  }
  call_.backend().Start();
}

// The node limits the size of the request, and the buffer memory is charged for it.
bool HeldRelay::KeepsRequestForRedirect() const {
  return call_.pool().shard_map() != nullptr && IsRoutedByKey(call_.method()->method) &&
         call_.client().connection().free_memory_bytes() >
             call_.worker().options.buffer_memory_bytes / 2;
}

void HeldRelay::OnRequestData(absl::string_view bytes) {
  call_.ForwardRequestData(bytes, [this] { return KeepsRequestForRedirect(); });
}

void HeldRelay::OnRequestEnd(HeaderList&& trailers) {
  // A JSON client renews a lease with a stream of one request, which is as good as a unary call.
  if (call_.method()->method == etcd::Method::kLeaseKeepAlive)
    call_.backend().retry_state().set_idempotent(true);
  call_.ForwardRequestEnd(std::move(trailers));
}

bool HeldRelay::CanRetry() const {
  if (call_.response_started() && !retries_by_replay()) return false;
  return call_.backend().request_body().can_rewind() && call_.is_client_connected();
}

void HeldRelay::PrepareRetry() {
  call_.backend().request_body().Rewind();
  if (retries_by_replay()) return PrepareReplay();
  origin_.clear();
  call_.response_body() = OutgoingBody();
  if (queued_key_ != nullptr)
    call_.backend().request_headers().SetOrAdd(etcd::kAlreadyQueuedKey, "1");
}

// --- The response --------------------------------------------------------------------------------

bool HeldRelay::HoldsResponse() const {
  const RetryRules& rules = call_.backend().retry_state().rules();
  return rules.idempotent && rules.max_wait != absl::ZeroDuration();
}

// A large read is streamed instead of being delayed.
size_t HeldRelay::MaxHeldResponseBytes() const {
  return call_.backend().is_write() ? call_.worker().options.replay_buffer_bytes
                                    : kInitialWindowBytes - 1;
}

void HeldRelay::OnResponseHeaders(HeaderList&& headers, bool end_stream) {
  if (retries_by_replay()) {
    // The client already has headers. Only check that the node replays the same response.
    if (end_stream || headers.Get(kOriginKey) != origin_) call_.backend().AbandonResponse();
    return;
  }
  if (!headers.Get(kOriginKey).empty()) TakeOrigin(headers, end_stream);
  if (end_stream || !HoldsResponse()) return Commit(headers, end_stream);
  if (is_candidate()) TakeQueueEntry(headers);
  held_headers_ = std::move(headers);
}

// Allocates the size that the message's prefix announces. Growing the buffer in steps would copy a
// large response several times.
void HeldRelay::ReserveHeldResponse(absl::string_view first_bytes) {
  constexpr size_t kReservationDivisor = 16;
  if (first_bytes.size() < kGrpcPrefixBytes) return;
  const size_t bytes = kGrpcPrefixBytes + ReadBigEndian<uint32_t>(first_bytes.substr(1));
  if (bytes > kInitialWindowBytes && bytes <= MaxHeldResponseBytes() &&
      bytes <= call_.client().connection().free_memory_bytes() / kReservationDivisor)
    call_.response_body().Reserve(bytes);
}

void HeldRelay::OnResponseData(absl::string_view bytes) {
  if (retries_by_replay()) {
    // Drop the bytes that the client already has, and record the new ones.
    if (!delivered_->Skip(bytes)) return call_.backend().AbandonResponse();
    if (!bytes.empty()) {
      delivered_->Add(bytes);
      stages_.cluster.OnResponseAdvanced();
    }
  }
  if (call_.response_started()) queued_key_.reset();  // See Commit().

  // Hold the response, so that the call can still be retried, until it is too large to hold.
  if (!call_.response_started() && call_.response_body().unsent_size() == 0)
    ReserveHeldResponse(bytes);
  call_.ForwardResponseData(bytes);
  const bool can_keep = call_.UpdateBuffers();
  if (!call_.response_started() &&
      (!can_keep || call_.response_body().unsent_size() > MaxHeldResponseBytes())) {
    if (!origin_.empty()) StartTrackingDelivery();
    Commit(held_headers_, /*end_stream=*/false);
    call_.UpdateBuffers();
  }
  call_.OnResponseBodyChanged();
}

void HeldRelay::OnResponseEnd(HeaderList&& trailers) {
  if (retries_by_replay() && delivered_->is_skipping()) return call_.backend().AbandonResponse();
  revisions_.Record(call_.pool(), call_.backend().route().view->cluster_uuid, trailers);
  if (!call_.response_started()) {
    Commit(held_headers_, /*end_stream=*/false);
    call_.UpdateBuffers();
  }
  call_.EndResponse(std::move(trailers));
}

void HeldRelay::Commit(const HeaderList& headers, bool end_stream) {
  // A response message grants a Lock or Campaign call, so the client may now rely on the key.
  if (call_.response_body().unsent_size() > 0) queued_key_.reset();
  if (!retries_by_replay()) call_.backend().request_body().StopRetaining();
  call_.StartResponse(headers, end_stream);
}

// --- Replaying a large response ------------------------------------------------------------------

void HeldRelay::TakeOrigin(HeaderList& headers, bool end_stream) {
  if (!end_stream && HoldsResponse()) origin_ = std::string(headers.Get(kOriginKey));
  headers.RemoveIf([](absl::string_view name) { return name == kOriginKey; });
}

void HeldRelay::StartTrackingDelivery() {
  delivered_ = std::make_unique<DeliveredPrefix>();
  delivered_->Add(call_.response_body().unsent_bytes());
  stages_.shard.Stay();
  stages_.cluster.OnResponseAdvanced();
}

void HeldRelay::PrepareReplay() {
  HeaderList& headers = call_.backend().request_headers();
  headers.SetOrAdd(kOriginKey, origin_, /*never_index=*/true);
  if (const auto origin = etcd::ParseResponseOrigin(origin_))
    headers.SetOrAdd(etcd::kMinRevisionKey, absl::StrCat(origin->revision), /*never_index=*/true);
  delivered_->BeginReplay();
}

// --- Lock and Campaign calls ---------------------------------------------------------------------

void HeldRelay::TakeQueueEntry(HeaderList& headers) {
  std::string bytes;
  mvccpb::KeyValue entry;
  if (absl::Base64Unescape(headers.Get(etcd::kQueueEntryKey), &bytes) &&
      entry.ParseFromString(bytes) && !entry.key().empty()) {
    if (queued_key_ == nullptr) queued_key_ = std::make_unique<QueuedKey>();
    queued_key_->OnWritten(std::move(entry));
  }
  headers.RemoveIf([](absl::string_view name) { return name == etcd::kQueueEntryKey; });
}

// Withdraws the key of a Lock or Campaign call that did not succeed. During a shutdown, the key
// keeps its place, so that the client can repeat the call on another balancer.
void HeldRelay::OnFinished() {
  const BackendCall& backend = call_.backend();
  if (queued_key_ == nullptr || call_.is_draining() ||
      backend.route().view->cluster_uuid != backend.pool().view->cluster_uuid)
    return;
  worker_.BrokerOf(call_.pool())
      .SendWithdrawal(backend, stages_, GrpcFrame(queued_key_->BuildWithdrawal()));
}

}  // namespace synod::balancer
