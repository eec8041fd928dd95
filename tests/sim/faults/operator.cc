#include "tests/sim/faults/operator.h"

#include <algorithm>
#include <utility>

namespace synod::sim {
namespace {

constexpr size_t kMaxVoters = 7;

}  // namespace

Node* Operator::Leader() const {
  for (const auto& node : nodes_) {
    const auto status = node->Status();
    if (status && status->leader_serving && !node->paused()) return node.get();
  }
  return nullptr;
}

// The healthy voters must form a majority by themselves, because they repair the other nodes.
bool Operator::IsSafe(const std::vector<paxos::ConfigMember>& next) const {
  size_t voters = 0;
  size_t healthy = 0;
  for (const paxos::ConfigMember& member : next) {
    voters += member.voter ? 1 : 0;
    healthy += member.voter && (faulty_disks_ >> member.id.value() & 1) == 0 ? 1 : 0;
  }
  return voters > 0 && voters <= kMaxVoters && healthy >= voters / 2 + 1;
}

void Operator::Add() {
  Node* const leader = Leader();
  if (leader == nullptr) return;
  const paxos::ReplicaStatus status = *leader->Status();
  // The result of a change is only known later, so the same spare is proposed until it becomes a
  // member. The ID of a former member is never reused.
  while (next_spare_ < nodes_.size() && observer_.WasMember(nodes_[next_spare_]->id())) {
    ++next_spare_;
  }
  if (next_spare_ == nodes_.size()) return;
  Node& spare = *nodes_[next_spare_];
  std::vector<paxos::ConfigMember> next = status.configuration->members();
  std::vector<NodeId> contacts;
  for (const paxos::ConfigMember& member : next) contacts.push_back(member.id);
  next.push_back({spare.id(), false, 0, {}});
  leader->ProposeConfiguration(paxos::Configuration(std::move(next)));
  if (!spare.running()) {
    spare.SetContacts(std::move(contacts));
    spare.Start();
  }
}

void Operator::Promote() {
  Node* const leader = Leader();
  if (leader == nullptr) return;
  const paxos::ReplicaStatus status = *leader->Status();
  std::vector<paxos::ConfigMember> next = status.configuration->members();
  for (const paxos::MemberProgress& progress : leader->Progress()) {
    const auto member =
        std::find_if(next.begin(), next.end(), [&](const paxos::ConfigMember& candidate) {
          return candidate.id == progress.id && !candidate.voter;
        });
    if (member == next.end() || progress.incarnation == 0) continue;
    member->voter = true;
    member->incarnation = progress.incarnation;
    if (IsSafe(next)) leader->ProposeConfiguration(paxos::Configuration(std::move(next)));
    return;
  }
}

void Operator::Remove(Random random) {
  Node* const leader = Leader();
  if (leader == nullptr) return;
  std::vector<paxos::ConfigMember> next = leader->Status()->configuration->members();
  // Prefer removing a wiped node, as a real operator would.
  auto removed = std::find_if(next.begin(), next.end(), [this](const paxos::ConfigMember& member) {
    return nodes_[member.id.value() - 1]->wiped();
  });
  if (removed == next.end())
    removed = next.begin() + static_cast<ptrdiff_t>(random.Below(next.size()));
  if (removed->id == leader->id()) world_.coverage.Hit(CoveragePoint::kLeaderRemovalRequested);
  next.erase(removed);
  if (IsSafe(next)) leader->ProposeConfiguration(paxos::Configuration(std::move(next)));
}

void Operator::TransferLeadership(Random random) {
  Node* const leader = Leader();
  if (leader == nullptr) return;
  const std::vector<NodeId>& voters = leader->Status()->configuration->voters();
  if (leader->TransferLeadership(voters[random.Below(voters.size())])) {
    world_.coverage.Hit(CoveragePoint::kTransferred);
  }
}

}  // namespace synod::sim
