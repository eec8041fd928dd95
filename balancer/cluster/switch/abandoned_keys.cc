#include "balancer/cluster/switch/abandoned_keys.h"

#include <utility>

#include "balancer/cluster/requests/queued_key.h"
#include "balancer/cluster/requests/request_stages.h"
#include "common/etcd/queue_entry.h"
#include "common/grpc/message_reader.h"
#include "etcd/kv.pb.h"

namespace synod::balancer {
namespace {

// Bounds the memory that the clients of an interrupted switch can occupy.
constexpr size_t kMaxAbandonedKeys = 1000;

}  // namespace

void AbandonedKeys::Add(std::string key, int64_t revision, MonotonicTime now) {
  if (entries_.size() < kMaxAbandonedKeys && key.size() <= etcd::kMaxQueueEntryKeyBytes)
    entries_.push_back({std::move(key), revision, now});
}

void AbandonedKeys::DropBefore(MonotonicTime time) {
  while (!entries_.empty() && entries_.front().time < time) entries_.pop_front();
}

void AbandonedKeys::Withdraw() {
  for (Entry& entry : std::exchange(entries_, {})) {
    etcdserverpb::RangeRequest request;
    request.set_key(std::move(entry.key));
    request.set_keys_only(true);
    Send(
        etcd::Method::kRange, GrpcFrame(request),
        [this, revision = entry.revision](const auto& response) { OnKeyRead(revision, response); });
  }
}

void AbandonedKeys::OnKeyRead(int64_t revision, const absl::StatusOr<std::string>& response) {
  etcdserverpb::RangeResponse range;
  if (!response.ok() || !range.ParseFromString(*response) || range.kvs().empty() ||
      range.kvs(0).mod_revision() > revision)
    return;

  // In etcd, the version does not show whether an earlier call holds the lock with this key.
  range.mutable_kvs(0)->clear_version();
  QueuedKey key;
  key.OnWritten(range.kvs(0));
  Send(etcd::Method::kTxn, GrpcFrame(key.BuildWithdrawal()), [](const auto&) {});
}

void AbandonedKeys::Send(etcd::Method method, std::string message, InternalCall::Callback on_done) {
  HeaderList headers = MakeOwnRequestHeaders(synod_, method);
  // A client has chosen the key, so the call must not have the identity of the balancer.
  headers.Add(kGatewayHeader, "*/*");
  calls_.push_back(std::make_unique<InternalCall>(&synod_, std::move(headers), std::move(message),
                                                  synod_.worker.options.max_wait,
                                                  std::move(on_done)));
  calls_.back()->Start();
}

}  // namespace synod::balancer
