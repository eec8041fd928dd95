#include "services/group/teacher.h"

#include <utility>

namespace synod::group {
namespace {

constexpr size_t kMaxWaiting = 64;
constexpr size_t kMaxLearnedBytes = 1 << 20;  // in one answer

size_t ReplyCost(const paxos::LearnReply&) {
  return 1;
}

}  // namespace

Teacher::Teacher(GroupId group, NodeId self, const Surroundings& around,
                 std::unique_ptr<Worker> worker)
    : group_(group),
      self_(self),
      around_(around),
      worker_(std::move(worker)),
      box_(worker_.get()) {}

void Teacher::Start() {
  worker_->Start([this] { return Turn(); });
}

void Teacher::Post(std::vector<paxos::LearnReply> replies) {
  if (replies.empty() || box_.backlog() >= kMaxWaiting) return;
  box_.PostAll(std::move(replies), ReplyCost);
}

absl::Duration Teacher::Turn() {
  for (const paxos::LearnReply& reply : box_.Take()) {
    Teach(reply);
    box_.Done(1);
  }
  return absl::InfiniteDuration();
}

void Teacher::Teach(const paxos::LearnReply& reply) {
  absl::StatusOr<std::vector<paxos::AcceptedValue>> values = std::vector<paxos::AcceptedValue>();
  if (reply.first_slot) {
    values = around_.log->ReadValues(group_, reply.first_slot, reply.last_slot, kMaxLearnedBytes);
  }
  if (!reply.first_slot || absl::IsOutOfRange(values.status())) {
    // A node without a state has no snapshot: another member will be asked.
    const Slot applied = around_.applier->applied();
    if (applied) around_.host->Send({{group_, self_, reply.to, paxos::SnapshotOffer{applied}}});
  } else if (!values.ok()) {
    around_.metrics->unreadable_values.Increment();
    around_.lines->Warn("cannot answer a member that is behind; it will ask another one")
        .With("peer", HexId(reply.to))
        .With("slot", reply.first_slot)
        .With("error", values.status().message());
  } else {
    paxos::Learned learned;
    learned.chosen_through = reply.last_slot;
    learned.values.reserve(values->size());
    for (paxos::AcceptedValue& value : *values) {
      learned.values.push_back({value.slot, std::move(value.value)});
    }
    around_.host->Send({{group_, self_, reply.to, std::move(learned)}});
  }
}

}  // namespace synod::group
