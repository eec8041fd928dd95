#include "tests/sim/faults/operator.h"

#include <algorithm>
#include <utility>

#include "services/replication/cluster/membership/member_attributes.h"
#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

constexpr size_t kMaxVoters = 7;

}  // namespace

Node* Operator::FindLeader() const {
  for (const auto& node : nodes_) {
    const auto status = node->Status();
    if (status && status->leader_serving && !node->paused()) return node.get();
  }
  return nullptr;
}

// The voters with healthy disks must form a majority by themselves, because a node that loses data
// must restore it from those voters.
bool Operator::IsSafe(const std::vector<NodeId>& voters) const {
  size_t num_faulty = 0;
  size_t num_healthy = 0;
  for (const NodeId voter : voters) {
    if (HasFaultyDisk(voter)) {
      ++num_faulty;
    } else if (!pending_removals_.contains(voter)) {
      ++num_healthy;
    }
  }
  return num_healthy > num_faulty;
}

void Operator::ProposeIfSafe(Node& leader, std::vector<paxos::ConfigMember> members) const {
  std::vector<NodeId> voters;
  for (const paxos::ConfigMember& member : members) {
    if (member.voter) voters.push_back(member.id);
  }
  if (voters.size() <= kMaxVoters && IsSafe(voters)) {
    leader.ProposeConfiguration(paxos::Configuration(std::move(members)));
  }
}

void Operator::RequestChange(cluster::MemberChange change, Random& random,
                             std::function<void()> on_resolved) {
  Node* node = nodes_[random.Below(nodes_.size())].get();
  if (!node->HasJoined() || node->paused()) node = FindLeader();
  observer_.OnClientChangeStarted();
  const auto* const removal = std::get_if<cluster::RemoveMember>(&change);
  const bool is_verified = removal != nullptr && !removal->kept_voters.empty();
  node->ChangeMembers(std::move(change),
                      [this, is_verified, on_resolved](const cluster::MemberOutcome& outcome) {
                        if (OutcomeOf(outcome.failure) == Outcome::kAmbiguous) return;
                        if (outcome.rejection != cluster::MemberRejection::kNone) {
                          world_.coverage.Hit(CoveragePoint::kChangeRejected);
                        } else if (is_verified && outcome.failure == group::Failure::kNone) {
                          world_.coverage.Hit(CoveragePoint::kVerifiedRemoval);
                        }
                        if (outcome.rejection == cluster::MemberRejection::kNotVerified)
                          world_.coverage.Hit(CoveragePoint::kUnverifiedRemovalRejected);
                        observer_.OnClientChangeResolved();
                        on_resolved();
                      });
}

void Operator::AddMember(Random random) {
  Node* const leader = FindLeader();
  if (leader == nullptr) return;
  // Pick a spare node to add. Skip current and former members, because IDs are never reused. Also
  // skip one spare node for each pending AddMember request, because those requests may still
  // succeed.
  size_t first_spare = 0;
  while (first_spare < nodes_.size() && observer_.WasMember(nodes_[first_spare]->id()))
    ++first_spare;
  const size_t last_spare = first_spare + num_pending_additions_;
  if (last_spare >= nodes_.size()) return;

  std::vector<paxos::ConfigMember> members = leader->Status()->configuration->members();
  if (first_spare > members.size()) world_.coverage.Hit(CoveragePoint::kFormerMemberNotReused);
  std::vector<NodeId> contacts;
  for (const paxos::ConfigMember& member : members) contacts.push_back(member.id);
  for (size_t i = first_spare; i <= last_spare; ++i) {
    if (nodes_[i]->running()) continue;
    nodes_[i]->SetContacts(contacts);
    nodes_[i]->Start();
  }
  const Node& spare = *nodes_[last_spare];
  const std::vector<std::string> urls = {Concat("http://n", spare.id(), ":1")};
  if (options_.propose_directly) {
    members.push_back(
        {spare.id(), /*voter=*/false, 0, cluster::MemberAttributes{"", urls, false}.Encode()});
    return leader->ProposeConfiguration(paxos::Configuration(std::move(members)));
  }
  ++num_pending_additions_;
  RequestChange(cluster::AddMember{urls, random.Chance(0.3)}, random,
                [this] { --num_pending_additions_; });
}

void Operator::PromoteMember(Random random) {
  Node* const leader = FindLeader();
  if (leader == nullptr) return;
  std::vector<paxos::ConfigMember> members = leader->Status()->configuration->members();
  for (const paxos::MemberProgress& progress : leader->Progress()) {
    const auto member =
        std::find_if(members.begin(), members.end(), [&](const paxos::ConfigMember& candidate) {
          return candidate.id == progress.id && !candidate.voter;
        });
    if (member == members.end() || progress.incarnation == 0) continue;  // 0: not heard from yet.
    // A promotion needs no IsSafe() check, because nodes that join later have healthy disks.
    if (!options_.propose_directly)
      return RequestChange(cluster::PromoteMember{member->id}, random, [] {});
    member->voter = true;
    member->incarnation = progress.incarnation;
    return ProposeIfSafe(*leader, std::move(members));
  }
}

void Operator::RemoveMember(Random random) {
  Node* const leader = FindLeader();
  if (leader == nullptr) return;
  std::vector<paxos::ConfigMember> members = leader->Status()->configuration->members();
  // Prefer removing a node whose disk was wiped, as a real operator would.
  auto member = std::find_if(members.begin(), members.end(), [this](const auto& candidate) {
    return nodes_[candidate.id.value() - 1]->wiped();
  });
  if (member == members.end()) {
    member = members.begin() + static_cast<ptrdiff_t>(random.Below(members.size()));
  }
  const NodeId id = member->id;
  if (id == leader->id()) world_.coverage.Hit(CoveragePoint::kLeaderRemovalRequested);
  if (options_.propose_directly) {
    members.erase(member);
    return ProposeIfSafe(*leader, std::move(members));
  }
  std::vector<NodeId> voters = observer_.latest_epoch().voters;
  std::erase(voters, id);
  if (!IsSafe(voters)) return;
  cluster::RemoveMember removal{id};
  if (Random(random).Fork().Chance(0.5)) removal.kept_voters = voters;  // Like `member prune`.
  RequestChange(std::move(removal), random, [this, pending = pending_removals_.insert(id)] {
    pending_removals_.erase(pending);
  });
}

void Operator::TransferLeadership(Random random) {
  Node* const leader = FindLeader();
  if (leader == nullptr) return;
  const std::vector<NodeId> voters = leader->Status()->configuration->voters();
  if (leader->TransferLeadership(voters[random.Below(voters.size())])) {
    world_.coverage.Hit(CoveragePoint::kLeadershipTransferred);
  }
}

}  // namespace synod::sim
