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

void LeaseHolder::ScheduleStep(absl::Duration delay, std::function<void()> action) {
  world_.loop.After(delay, [this, step = ++step_, action = std::move(action)] {
    if (active_ && step == step_) action();
  });
}

void LeaseHolder::SendWithTimeout(Node& node, kv::Request request, WriteReplyCallback on_reply) {
  // Start over with a new lease if the response is late or the node is down. Each ScheduleStep()
  // increments `step_`, which cancels the previously scheduled action and any pending `on_reply`.
  ScheduleStep(kLeaseRequestTimeout, [this] { RequestNewLease(); });
  Send(node, std::move(request), [this, step = step_, on_reply](const WriteReply& reply) {
    if (active_ && step == step_) on_reply(reply);
  });
}

void LeaseHolder::Send(Node& node, kv::Request request, WriteReplyCallback on_reply) {
  if (node.paused()) return;
  const size_t index = deps_.history.size();
  Operation& operation = deps_.history.emplace_back();
  operation.client = client_id_;
  operation.send_time = world_.loop.now();
  operation.body = WriteOperation{std::move(request), {}, {}, {}};
  Deliver(node, deps_.history, index, [this, index, on_reply](Reply&& reply) {
    // Defer the reply, because Deliver() has not recorded the command ID yet.
    world_.loop.After(kLeaseRetryDelay / 10, [this, index, on_reply, reply = std::move(reply)] {
      const auto& write_reply = std::get<WriteReply>(reply);
      Operation& entry = deps_.history[index];
      std::get<WriteOperation>(entry.body).reply = write_reply;
      if (write_reply.outcome == Outcome::kOk) entry.completion_time = world_.loop.now();
      on_reply(write_reply);
    });
  });
}

void LeaseHolder::RequestNewLease() {
  lease_id_ = static_cast<int64_t>(random_.Next() >> 1);
  ttl_seconds_ = static_cast<int64_t>(random_.Between(1, 6));
  renewals_left_ = static_cast<int>(random_.Below(8));
  SendWithTimeout(RandomNode(), kv::LeaseGrantRequest{lease_id_, ttl_seconds_},
                  [this](const WriteReply& reply) { OnGranted(reply); });
}

// Revokes the lease and requests a new lease with the same ID. The two requests are sent back to
// back. If the old lease is just expiring, both may enter the log before the leader's own command
// to revoke it.
void LeaseHolder::RevokeAndReuseLeaseId() {
  Node& node = RandomNode();
  deps_.lease_checker.BeginRevocation(lease_id_);
  Send(node, kv::LeaseRevokeRequest{lease_id_}, [this, id = lease_id_](const WriteReply& reply) {
    if (reply.outcome != Outcome::kOk) return;
    const auto* revoke_response = std::get_if<kv::LeaseRevokeResponse>(&reply.result.response);
    deps_.lease_checker.FinishRevocation(
        id, revoke_response != nullptr ? revoke_response->grant_id : 0);
  });
  ttl_seconds_ = static_cast<int64_t>(random_.Between(1, 2));
  renewals_left_ = static_cast<int>(random_.Below(2));
  SendWithTimeout(node, kv::LeaseGrantRequest{lease_id_, ttl_seconds_},
                  [this](const WriteReply& reply) { OnGranted(reply); });
}

void LeaseHolder::OnGranted(const WriteReply& reply) {
  if (reply.outcome != Outcome::kOk || reply.result.error != kv::Error::kNone) {
    return ScheduleStep(kLeaseRetryDelay, [this] { RequestNewLease(); });
  }
  grant_id_ = std::get<kv::LeaseGrantResponse>(reply.result.response).grant_id;
  AttachKey();
}

void LeaseHolder::AttachKey() {
  last_renewal_time_ = world_.loop.now();
  const bool use_lock = random_.Chance(0.5);
  const kv::PutRequest put{
      .key = use_lock ? lock_.KeyForLease(lease_id_) : absl::StrCat("k", random_.Below(8)),
      .value = "leased",
      .lease = lease_id_};
  SendWithTimeout(RandomNode(), put, [this, use_lock](const WriteReply& reply) {
    const bool succeeded = reply.outcome == Outcome::kOk && reply.result.error == kv::Error::kNone;
    lock_revision_ = use_lock && succeeded ? reply.result.revision : 0;
    deps_.lease_checker.OnLockQueued(grant_id_, lock_revision_);
    ScheduleRenewal();
  });
}

void LeaseHolder::RequestLock() {
  RandomNode().RequestLock(
      lock_, {.key = lock_.KeyForLease(lease_id_), .create_revision = lock_revision_},
      [this, grant_id = grant_id_, had_ended = deps_.lease_checker.HasEnded(grant_id_)] {
        deps_.lease_checker.OnLockGranted(grant_id, had_ended);
      });
}

void LeaseHolder::ScheduleRenewal() {
  if (renewals_left_-- == 0) {
    if (random_.Chance(0.4)) return ScheduleStep(kLeaseRetryDelay, [this] { RequestNewLease(); });
    const absl::Duration ttl = absl::Seconds(ttl_seconds_);
    const MonotonicTime revoke_time =
        last_renewal_time_ +
        DrawBetween(random_, ttl - kLeaseRetryDelay, ttl + 3 * kLeaseRetryDelay);
    return ScheduleStep(std::max(revoke_time - world_.loop.now(), kLeaseRetryDelay),
                        [this] { RevokeAndReuseLeaseId(); });
  }
  // Real clients renew after a third of the TTL. This client often renews much later, sometimes
  // after the TTL has elapsed.
  const MonotonicTime renewal_time =
      last_renewal_time_ +
      DrawBetween(random_, 0.2 * absl::Seconds(ttl_seconds_), 1.1 * absl::Seconds(ttl_seconds_));
  ScheduleStep(std::max(renewal_time - world_.loop.now(), kLeaseRetryDelay), [this] { Renew(); });
}

void LeaseHolder::Renew() {
  if (lock_revision_ != 0) RequestLock();
  // Retry on a random node if there is no response.
  ScheduleStep(kLeaseRequestTimeout / 4, [this] { Renew(); });
  RandomNode().QueryLease(
      {.id = lease_id_, .renew = true, .grant_id = grant_id_}, kLeaseRequestTimeout / 4,
      [this, step = step_](cluster::LeaseResult response) {
        if (!active_ || step != step_) return;
        switch (response.kind) {
          case cluster::LeaseResult::Kind::kRetry:
            return ScheduleStep(kLeaseRetryDelay, [this] { Renew(); });
          case cluster::LeaseResult::Kind::kNotFound:
            deps_.lease_checker.OnNotFound(grant_id_);
            return ScheduleStep(kLeaseRetryDelay, [this] { RequestNewLease(); });
          case cluster::LeaseResult::Kind::kOk:
            last_renewal_time_ = world_.loop.now();
            return ScheduleRenewal();
        }
      });
}

}  // namespace synod::sim
