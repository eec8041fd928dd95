#include "tests/sim/clients/lease_holder.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "tests/sim/clients/deliver.h"

namespace synod::sim {
namespace {

constexpr absl::Duration kLeaseRequestTimeout = absl::Seconds(2);
constexpr absl::Duration kLeaseRetryDelay = absl::Milliseconds(50);

}  // namespace

void LeaseHolder::After(absl::Duration delay, std::function<void()> action) {
  world_.loop.After(delay, [this, step = ++step_, action = std::move(action)] {
    if (active_ && step == step_) action();
  });
}

void LeaseHolder::Write(Node& node, kv::Request request, OnReply on_reply) {
  // Start over with a new lease if the response is late or the node is down.
  After(kLeaseRequestTimeout, [this] { Grant(); });
  Send(node, std::move(request), [this, step = step_, on_reply](const WriteReply& reply) {
    if (active_ && step == step_) on_reply(reply);
  });
}

void LeaseHolder::Send(Node& node, kv::Request request, OnReply on_reply) {
  if (node.paused()) return;
  const size_t index = deps_.history.size();
  Operation& operation = deps_.history.emplace_back();
  operation.client = number_;
  operation.sent = world_.loop.now();
  operation.body = WriteOperation{std::move(request), {}, {}, {}};
  Deliver(node, deps_.history, index, [this, index, on_reply](Reply&& reply) {
    // Defer the reply, because Deliver() has not recorded the command ID yet.
    world_.loop.After(kLeaseRetryDelay / 10, [this, index, on_reply, reply = std::move(reply)] {
      const auto& written = std::get<WriteReply>(reply);
      Operation& entry = deps_.history[index];
      std::get<WriteOperation>(entry.body).reply = written;
      if (written.outcome == Outcome::kOk) entry.completed = world_.loop.now();
      on_reply(written);
    });
  });
}

void LeaseHolder::Grant() {
  lease_ = static_cast<int64_t>(random_.Next() >> 1);
  ttl_ = static_cast<int64_t>(random_.Between(1, 6));
  renewals_left_ = static_cast<int>(random_.Below(8));
  Write(RandomNode(), kv::LeaseGrantRequest{lease_, ttl_},
        [this](const WriteReply& reply) { OnGranted(reply); });
}

// Sends both writes back to back, so that both can enter the log ahead of the old lease's expiry.
void LeaseHolder::ReuseId() {
  Node& node = RandomNode();
  deps_.lease_checker.BeginRevocation(lease_);
  Send(node, kv::LeaseRevokeRequest{lease_}, [this, id = lease_](const WriteReply& reply) {
    if (reply.outcome != Outcome::kOk) return;
    const auto* revoked = std::get_if<kv::LeaseRevokeResponse>(&reply.result.response);
    deps_.lease_checker.FinishRevocation(id, revoked != nullptr ? revoked->grant : 0);
  });
  ttl_ = static_cast<int64_t>(random_.Between(1, 2));
  renewals_left_ = static_cast<int>(random_.Below(2));
  Write(node, kv::LeaseGrantRequest{lease_, ttl_},
        [this](const WriteReply& reply) { OnGranted(reply); });
}

void LeaseHolder::OnGranted(const WriteReply& reply) {
  if (reply.outcome != Outcome::kOk || reply.result.error != kv::Error::kNone) {
    return After(kLeaseRetryDelay, [this] { Grant(); });
  }
  grant_ = std::get<kv::LeaseGrantResponse>(reply.result.response).grant;
  Put();
}

void LeaseHolder::Put() {
  renewed_ = world_.loop.now();
  const bool use_lock = random_.Chance(0.5);
  const kv::PutRequest put{
      .key = use_lock ? lock_.KeyOf(lease_) : absl::StrCat("k", random_.Below(8)),
      .value = "leased",
      .lease = lease_};
  Write(RandomNode(), put, [this, use_lock](const WriteReply& reply) {
    const bool done = reply.outcome == Outcome::kOk && reply.result.error == kv::Error::kNone;
    lock_revision_ = use_lock && done ? reply.result.revision : 0;
    deps_.lease_checker.OnLockQueued(grant_, lock_revision_);
    RenewLater();
  });
}

void LeaseHolder::RequestLock() {
  RandomNode().RequestLock(lock_, {.key = lock_.KeyOf(lease_), .create_revision = lock_revision_},
                           [this, grant = grant_, ended = deps_.lease_checker.Ended(grant_)] {
                             deps_.lease_checker.OnLockGranted(grant, ended);
                           });
}

void LeaseHolder::RenewLater() {
  if (renewals_left_-- == 0) {
    if (random_.Chance(0.4)) return After(kLeaseRetryDelay, [this] { Grant(); });
    const absl::Duration ttl = absl::Seconds(ttl_);
    const absl::Duration expiry =
        renewed_ + DrawBetween(random_, ttl - kLeaseRetryDelay, ttl + 3 * kLeaseRetryDelay);
    return After(std::max(expiry - world_.loop.now(), kLeaseRetryDelay), [this] { ReuseId(); });
  }
  // Real clients renew after a third of the TTL. This client often renews much later.
  const absl::Duration at =
      renewed_ + DrawBetween(random_, 0.2 * absl::Seconds(ttl_), 1.1 * absl::Seconds(ttl_));
  After(std::max(at - world_.loop.now(), kLeaseRetryDelay), [this] { Renew(); });
}

void LeaseHolder::Renew() {
  if (lock_revision_ != 0) RequestLock();
  // Retry on a random node if there is no response.
  After(kLeaseRequestTimeout / 4, [this] { Renew(); });
  RandomNode().QueryLease({.id = lease_, .renew = true, .grant = grant_},
                          [this, step = step_](group::LeaseResult response) {
                            if (!active_ || step != step_) return;
                            switch (response.kind) {
                              case group::LeaseResult::Kind::kRetry:
                                return After(kLeaseRetryDelay, [this] { Renew(); });
                              case group::LeaseResult::Kind::kNoLease:
                                deps_.lease_checker.OnNotFound(grant_);
                                return After(kLeaseRetryDelay, [this] { Grant(); });
                              case group::LeaseResult::Kind::kSeconds:
                                renewed_ = world_.loop.now();
                                return RenewLater();
                            }
                          });
}

}  // namespace synod::sim
