#include "tests/sim/clients/lease_holder.h"

#include <algorithm>
#include <utility>

#include "absl/strings/str_cat.h"
#include "tests/sim/clients/deliver.h"

namespace synod::sim {
namespace {

constexpr absl::Duration kPatience = absl::Seconds(2);
constexpr absl::Duration kPause = absl::Milliseconds(50);

}  // namespace

void LeaseHolder::After(absl::Duration delay, std::function<void()> action) {
  world_.loop.After(delay, [this, step = ++step_, action = std::move(action)] {
    if (active_ && step == step_) action();
  });
}

void LeaseHolder::Write(Node& node, kv::Request request, OnReply then) {
  // The answer is late, or the node is gone: another lease.
  After(kPatience, [this] { Grant(); });
  Send(node, std::move(request), [this, step = step_, then](const WriteReply& reply) {
    if (active_ && step == step_) then(reply);
  });
}

void LeaseHolder::Send(Node& node, kv::Request request, OnReply then) {
  if (node.paused()) return;
  const size_t index = around_.history.size();
  Operation& operation = around_.history.emplace_back();
  operation.client = number_;
  operation.sent = world_.loop.now();
  operation.body = WriteOperation{std::move(request), {}, {}, {}};
  Deliver(node, around_.history, index, [this, index, then](Reply&& reply) {
    // Not at once: the operation does not know its command yet.
    world_.loop.After(kPause / 10, [this, index, then, reply = std::move(reply)] {
      const auto& written = std::get<WriteReply>(reply);
      Operation& answered = around_.history[index];
      std::get<WriteOperation>(answered.body).reply = written;
      if (written.outcome == Outcome::kOk) answered.answered = world_.loop.now();
      then(written);
    });
  });
}

void LeaseHolder::Grant() {
  lease_ = static_cast<int64_t>(random_.Next() >> 1);
  ttl_ = static_cast<int64_t>(random_.Between(1, 6));
  renewals_left_ = static_cast<int>(random_.Below(8));
  Write(AnyNode(), kv::LeaseGrantRequest{lease_, ttl_},
        [this](const WriteReply& reply) { OnGranted(reply); });
}

// Sends both writes back to back, so that both can enter the log ahead of the old lease's expiry.
void LeaseHolder::ReuseId() {
  Node& node = AnyNode();
  around_.book.BeginRevocation(lease_);
  Send(node, kv::LeaseRevokeRequest{lease_}, [this, id = lease_](const WriteReply& reply) {
    if (reply.outcome != Outcome::kOk) return;
    const auto* revoked = std::get_if<kv::LeaseRevokeResponse>(&reply.result.response);
    around_.book.FinishRevocation(id, revoked != nullptr ? revoked->grant : 0);
  });
  ttl_ = static_cast<int64_t>(random_.Between(1, 2));
  renewals_left_ = static_cast<int>(random_.Below(2));
  Write(node, kv::LeaseGrantRequest{lease_, ttl_},
        [this](const WriteReply& reply) { OnGranted(reply); });
}

void LeaseHolder::OnGranted(const WriteReply& reply) {
  if (reply.outcome != Outcome::kOk || reply.result.error != kv::Error::kNone) {
    return After(kPause, [this] { Grant(); });
  }
  grant_ = std::get<kv::LeaseGrantResponse>(reply.result.response).grant;
  Put();
}

void LeaseHolder::Put() {
  renewed_ = world_.loop.now();
  const bool locks = random_.Chance(0.5);
  const kv::PutRequest put{.key = locks ? lock_.KeyOf(lease_) : absl::StrCat("k", random_.Below(8)),
                           .value = "leased",
                           .lease = lease_};
  Write(AnyNode(), put, [this, locks](const WriteReply& reply) {
    const bool done = reply.outcome == Outcome::kOk && reply.result.error == kv::Error::kNone;
    entered_ = locks && done ? reply.result.revision : 0;
    around_.book.Enter(grant_, entered_);
    RenewLater();
  });
}

void LeaseHolder::AskForLock() {
  AnyNode().AskForLock(lock_, {.key = lock_.KeyOf(lease_), .create_revision = entered_},
                       [this, grant = grant_, ended = around_.book.Ended(grant_)] {
                         around_.book.GrantLock(grant, ended);
                       });
}

void LeaseHolder::RenewLater() {
  if (renewals_left_-- == 0) {
    if (random_.Chance(0.4)) return After(kPause, [this] { Grant(); });
    const absl::Duration ttl = absl::Seconds(ttl_);
    const absl::Duration expiry = renewed_ + DrawBetween(random_, ttl - kPause, ttl + 3 * kPause);
    return After(std::max(expiry - world_.loop.now(), kPause), [this] { ReuseId(); });
  }
  // Clients do so after a third of the time. This one likes to be late.
  const absl::Duration at =
      renewed_ + DrawBetween(random_, 0.2 * absl::Seconds(ttl_), 1.1 * absl::Seconds(ttl_));
  After(std::max(at - world_.loop.now(), kPause), [this] { Renew(); });
}

void LeaseHolder::Renew() {
  if (entered_ != 0) AskForLock();
  // Nobody answers: again, elsewhere.
  After(kPatience / 4, [this] { Renew(); });
  AnyNode().AskAboutLease({.id = lease_, .renew = true, .grant = grant_},
                          [this, step = step_](group::LeaseAnswer answer) {
                            if (!active_ || step != step_) return;
                            switch (answer.kind) {
                              case group::LeaseAnswer::Kind::kAskAgain:
                                return After(kPause, [this] { Renew(); });
                              case group::LeaseAnswer::Kind::kNoLease:
                                around_.book.Deny(grant_);
                                return After(kPause, [this] { Grant(); });
                              case group::LeaseAnswer::Kind::kSeconds:
                                renewed_ = world_.loop.now();
                                return RenewLater();
                            }
                          });
}

}  // namespace synod::sim
