#include "services/group/pipeline/catch_up_sender.h"

#include <utility>

namespace synod::group {
namespace {

constexpr size_t kMaxQueuedReplies = 64;
constexpr size_t kMaxValueBytesPerReply = 1 << 20;  // Limit per reply.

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
    SendReply(reply);
    mailbox_.MarkDone(1);
  }
  return absl::InfiniteDuration();
}

void CatchUpSender::SendReply(const paxos::LearnReply& reply) {
  absl::StatusOr<std::vector<paxos::AcceptedValue>> values = std::vector<paxos::AcceptedValue>();
  if (reply.first_slot) {
    values = deps_.log->ReadValues(reply.first_slot, reply.last_slot, kMaxValueBytesPerReply);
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
    deps_.host->Send({{self_, reply.to, std::move(learned)}});
  }
}

}  // namespace synod::group
