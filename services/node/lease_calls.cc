#include "services/node/lease_calls.h"

#include <algorithm>
#include <utility>

namespace synod::node {
namespace {

using group::Failure;

// Between two tries: it doubles, because after a change of leader many wait.
constexpr absl::Duration kFirstPause = absl::Milliseconds(10);
constexpr absl::Duration kLongestPause = absl::Milliseconds(160);

}  // namespace

struct LeaseCalls::Call {
  group::LeaseQuestion question;
  absl::Duration deadline;
  group::LeaseDone done;
  absl::Duration pause = kFirstPause;
};

void LeaseCalls::Ask(const group::LeaseQuestion& question, absl::Duration deadline,
                     group::LeaseDone done) {
  Try(std::make_shared<Call>(Call{question, deadline, std::move(done)}));
}

void LeaseCalls::Try(const CallPtr& call) {
  const api::NodeStatus status = shared_.board->Read(shared_.clock->Monotonic());
  if (status.leading) {
    return shared_.keeper->Ask({call->question}, call->deadline,
                               [this, call](const std::vector<group::LeaseAnswer>& answers) {
                                 OnAnswer(call, answers.front());
                               });
  }
  if (!status.leader || status.leader == status.self) return TryLater(call);
  shared_.link->Ask(status.leader, call->question,
                    [this, call](const group::LeaseAnswer& answer) { OnAnswer(call, answer); });
}

void LeaseCalls::OnAnswer(const CallPtr& call, const group::LeaseAnswer& answer) {
  if (answer.kind == group::LeaseAnswer::Kind::kAskAgain) return TryLater(call);
  call->done({Failure::kNone, answer});
}

void LeaseCalls::TryLater(const CallPtr& call) {
  const absl::Duration now = shared_.clock->Monotonic();
  if (now >= call->deadline) {
    const bool led = static_cast<bool>(shared_.board->Read(now).leader);
    return call->done({led ? Failure::kTimeout : Failure::kNoLeader, {}});
  }
  const absl::Duration pause = std::min(call->pause, call->deadline - now);
  call->pause = std::min(2 * call->pause, kLongestPause);
  if (!shared_.duties->After(pause, [this, call] { Try(call); })) {
    call->done({Failure::kStopped, {}});
  }
}

}  // namespace synod::node
