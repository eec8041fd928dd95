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

void LeaseHolder::Write(kv::Request request, std::function<void(const WriteReply&)> then) {
  // The answer is late, or the node is gone: another lease.
  After(kPatience, [this] { Grant(); });
  Node& node = AnyNode();
  if (node.paused()) return;
  const size_t index = around_.history.size();
  Operation& operation = around_.history.emplace_back();
  operation.client = number_;
  operation.sent = world_.loop.now();
  operation.body = WriteOperation{std::move(request), {}, {}, {}};
  Deliver(node, around_.history, index, [this, index, step = step_, then](Reply&& reply) {
    // Not at once: the operation does not know its command yet.
    world_.loop.After(kPause / 10, [this, index, step, then, reply = std::move(reply)] {
      const auto& written = std::get<WriteReply>(reply);
      Operation& answered = around_.history[index];
      std::get<WriteOperation>(answered.body).reply = written;
      if (written.outcome == Outcome::kOk) answered.answered = world_.loop.now();
      if (active_ && step == step_) then(written);
    });
  });
}

void LeaseHolder::Grant() {
  lease_ = static_cast<int64_t>(random_.Next() >> 1);
  ttl_ = static_cast<int64_t>(random_.Between(1, 6));
  renewals_left_ = static_cast<int>(random_.Below(8));
  Write(kv::LeaseGrantRequest{lease_, ttl_}, [this](const WriteReply& reply) {
    if (reply.outcome == Outcome::kOk) return Put();
    After(kPause, [this] { Grant(); });
  });
}

void LeaseHolder::Put() {
  renewed_ = world_.loop.now();
  const bool locks = random_.Chance(0.5);
  const kv::PutRequest put{.key = locks ? lock_.KeyOf(lease_) : absl::StrCat("k", random_.Below(8)),
                           .value = "leased",
                           .lease = lease_};
  Write(put, [this, locks](const WriteReply& reply) {
    const bool done = reply.outcome == Outcome::kOk && reply.result.error == kv::Error::kNone;
    entered_ = locks && done ? reply.result.revision : 0;
    around_.book.Enter(lease_, entered_);
    RenewLater();
  });
}

void LeaseHolder::AskForLock() {
  AnyNode().AskForLock(lock_, {.key = lock_.KeyOf(lease_), .create_revision = entered_},
                       [this, lease = lease_, ended = around_.book.Ended(lease_)] {
                         around_.book.GrantLock(lease, ended);
                       });
}

void LeaseHolder::RenewLater() {
  if (renewals_left_-- == 0) return After(kPause, [this] { Grant(); });
  // Clients do so after a third of the time. This one likes to be late.
  const absl::Duration at =
      renewed_ + DrawBetween(random_, 0.2 * absl::Seconds(ttl_), 1.1 * absl::Seconds(ttl_));
  After(std::max(at - world_.loop.now(), kPause), [this] { Renew(); });
}

void LeaseHolder::Renew() {
  if (entered_ != 0) AskForLock();
  // Nobody answers: again, elsewhere.
  After(kPatience / 4, [this] { Renew(); });
  AnyNode().AskAboutLease({lease_, /*renew=*/true},
                          [this, step = step_](group::LeaseAnswer answer) {
                            if (!active_ || step != step_) return;
                            switch (answer.kind) {
                              case group::LeaseAnswer::Kind::kAskAgain:
                                return After(kPause, [this] { Renew(); });
                              case group::LeaseAnswer::Kind::kNoLease:
                                around_.book.Deny(lease_);
                                return After(kPause, [this] { Grant(); });
                              case group::LeaseAnswer::Kind::kSeconds:
                                renewed_ = world_.loop.now();
                                return RenewLater();
                            }
                          });
}

}  // namespace synod::sim
