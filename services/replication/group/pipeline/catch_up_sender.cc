#include "services/replication/group/pipeline/catch_up_sender.h"

#include <utility>

namespace synod::group {
namespace {

constexpr size_t kMaxQueuedReplies = 64;

size_t ReplyCost(const paxos::LearnReply&) {  // The mailbox's backlog counts replies, not bytes.
  return 1;
}

}  // namespace

CatchUpSender::CatchUpSender(NodeId self, const Deps& deps, std::unique_ptr<Worker> worker)
    : self_(self), deps_(deps), worker_(std::move(worker)), mailbox_(worker_.get()) {}

void CatchUpSender::Start() {
  worker_->Start([this] { return RunOnce(); });
}

void CatchUpSender::Post(std::vector<paxos::LearnReply> replies) {
  if (replies.empty() || mailbox_.backlog() >= kMaxQueuedReplies) return;
  mailbox_.PostAll(std::move(replies), ReplyCost);
}

absl::Duration CatchUpSender::RunOnce() {
  for (const paxos::LearnReply& reply : mailbox_.Take()) {
    paxos::CatchUpWindow& window = windows_[reply.to];
    window.OnRequest(reply.first_slot, reply.window_bytes);
    while (SendReply(reply, window)) {
    }
    mailbox_.MarkDone(1);
  }
  return absl::InfiniteDuration();
}

bool CatchUpSender::SendReply(const paxos::LearnReply& reply, paxos::CatchUpWindow& window) {
  const size_t max_bytes = window.NextResponseBytes();
  if (max_bytes == 0 || window.next_slot() > reply.last_slot) return false;
  absl::StatusOr<std::vector<paxos::AcceptedValue>> values = std::vector<paxos::AcceptedValue>();
  if (reply.first_slot) {
    values = deps_.log->ReadValues(window.next_slot(), reply.last_slot, max_bytes);
    // An error is handled once the member has received the preceding values.
    if (!values.ok() && window.next_slot() != reply.first_slot) return false;
  }
  if (!reply.first_slot || absl::IsOutOfRange(values.status())) {
    // The log no longer has the requested values, so offer a snapshot. If this node has applied
    // nothing yet, it has no snapshot to offer, and the peer will try another member.
    const Slot applied = deps_.applier->applied();
    if (applied) deps_.host->Send({{self_, reply.to, paxos::SnapshotOffer{applied}}});
  } else if (!values.ok()) {
    deps_.metrics->unreadable_values.Increment();
    deps_.logger
        ->Warn("failed to read log for catch-up request; the peer will retry with another member")
        .With("peer", reply.to)
        .With("slot", reply.first_slot)
        .With("error", values.status().message());
  } else {
    paxos::Learned learned;
    learned.chosen_through = reply.last_slot;
    learned.values.reserve(values->size());
    for (paxos::AcceptedValue& value : *values) {
      learned.values.push_back({value.slot, std::move(value.value)});
    }
    window.OnSent(learned);
    deps_.host->Send({{self_, reply.to, std::move(learned)}});
    return true;
  }
  return false;
}

}  // namespace synod::group
