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
bool Operator::IsSafe(const std::vector<paxos::ConfigMember>& next_members) const {
  size_t voters = 0;
  size_t healthy_voters = 0;
  for (const paxos::ConfigMember& member : next_members) {
    voters += member.voter ? 1 : 0;
    healthy_voters += member.voter && (faulty_disks_ >> member.id.value() & 1) == 0 ? 1 : 0;
  }
  return voters > 0 && voters <= kMaxVoters && healthy_voters >= voters / 2 + 1;
}

void Operator::AddMember() {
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
  std::vector<paxos::ConfigMember> next_members = status.configuration->members();
  std::vector<NodeId> contacts;
  for (const paxos::ConfigMember& member : next_members) contacts.push_back(member.id);
  next_members.push_back({spare.id(), false, 0, {}});
  leader->ProposeConfiguration(paxos::Configuration(std::move(next_members)));
  if (!spare.running()) {
    spare.SetContacts(std::move(contacts));
    spare.Start();
  }
}

void Operator::PromoteMember() {
  Node* const leader = Leader();
  if (leader == nullptr) return;
  const paxos::ReplicaStatus status = *leader->Status();
  std::vector<paxos::ConfigMember> next_members = status.configuration->members();
  for (const paxos::MemberProgress& progress : leader->Progress()) {
    const auto member = std::find_if(next_members.begin(), next_members.end(),
                                     [&](const paxos::ConfigMember& candidate) {
                                       return candidate.id == progress.id && !candidate.voter;
                                     });
    if (member == next_members.end() || progress.incarnation == 0) continue;
    member->voter = true;
    member->incarnation = progress.incarnation;
    if (IsSafe(next_members))
      leader->ProposeConfiguration(paxos::Configuration(std::move(next_members)));
    return;
  }
}

void Operator::RemoveMember(Random random) {
  Node* const leader = Leader();
  if (leader == nullptr) return;
  std::vector<paxos::ConfigMember> next_members = leader->Status()->configuration->members();
  // Prefer removing a wiped node, as a real operator would.
  auto member_to_remove = std::find_if(
      next_members.begin(), next_members.end(),
      [this](const paxos::ConfigMember& member) { return nodes_[member.id.value() - 1]->wiped(); });
  if (member_to_remove == next_members.end())
    member_to_remove =
        next_members.begin() + static_cast<ptrdiff_t>(random.Below(next_members.size()));
  if (member_to_remove->id == leader->id())
    world_.coverage.Hit(CoveragePoint::kLeaderRemovalRequested);
  next_members.erase(member_to_remove);
  if (IsSafe(next_members))
    leader->ProposeConfiguration(paxos::Configuration(std::move(next_members)));
}

void Operator::TransferLeadership(Random random) {
  Node* const leader = Leader();
  if (leader == nullptr) return;
  const std::vector<NodeId>& voters = leader->Status()->configuration->voters();
  if (leader->TransferLeadership(voters[random.Below(voters.size())])) {
    world_.coverage.Hit(CoveragePoint::kLeadershipTransferred);
  }
}

}  // namespace synod::sim
