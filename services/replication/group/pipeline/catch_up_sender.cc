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
    Serve(reply);
    mailbox_.MarkDone(1);
  }
  return absl::InfiniteDuration();
}

void CatchUpSender::Serve(const paxos::LearnReply& reply) {
  paxos::CatchUpWindow& window = windows_[reply.to];
  window.OnRequest(reply.first_slot, reply.window_bytes);
  const bool requests_snapshot = !reply.first_slot;  // See paxos::LearnRequest.
  while (window.NextResponseBytes() > 0 && window.next_slot() <= reply.last_slot) {
    if (requests_snapshot) return OfferSnapshot(reply.to);
    absl::StatusOr<std::vector<paxos::AcceptedValue>> values =
        deps_.log->ReadValues(window.next_slot(), reply.last_slot, window.NextResponseBytes());
    if (!values.ok()) {
      // Ignore the error while earlier values are in flight. The member requests this slot again
      // once it has received them.
      if (window.next_slot() == reply.first_slot) OnReadError(reply, values.status());
      return;
    }
    paxos::Learned learned;
    learned.chosen_through = reply.last_slot;
    learned.values.reserve(values->size());
    for (paxos::AcceptedValue& value : *values) {
      learned.values.push_back({value.slot, std::move(value.value)});
    }
    window.OnSent(learned);
    deps_.host->Send({{self_, reply.to, std::move(learned)}});
  }
}

void CatchUpSender::OnReadError(const paxos::LearnReply& reply, const absl::Status& error) {
  if (absl::IsOutOfRange(error)) return OfferSnapshot(reply.to);  // The log has been truncated.
  deps_.metrics->unreadable_values.Increment();
  deps_.logger
      ->Warn("failed to read log for catch-up request; the peer will retry with another member")
      .With("peer", reply.to)
      .With("slot", reply.first_slot)
      .With("error", error.message());
}

void CatchUpSender::OfferSnapshot(NodeId peer) {
  const Slot applied = deps_.applier->applied();
  if (applied) deps_.host->Send({{self_, peer, paxos::SnapshotOffer{applied}}});
}

}  // namespace synod::group
