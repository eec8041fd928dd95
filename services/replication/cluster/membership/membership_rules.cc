#include "services/replication/cluster/membership/membership_rules.h"

#include <algorithm>
#include <utility>

#include "services/replication/cluster/membership/member_attributes.h"

namespace synod::cluster {
namespace {

using paxos::ConfigMember;
using paxos::Configuration;

// A member can be promoted only after it has replicated at least 90% of the chosen slots. A voter
// that is further behind could stall the cluster while it catches up.
constexpr uint64_t kMinProgressNumerator = 9;
constexpr uint64_t kMinProgressDenominator = 10;

// Limit on the members that have joined by themselves and await promotion. It bounds the effect of
// nodes that join and then disappear.
constexpr size_t kMaxPendingVoters = 4;

bool IsOrWillBeVoter(const ConfigMember& member) {
  return member.voter || AttributesOf(member).auto_promote;
}

bool HasStarted(const ConfigMember& member, const ObservedMembers& observed) {
  return observed.names.count(member.id) != 0 || !AttributesOf(member).name.empty();
}

bool IsConnected(NodeId member, const ObservedMembers& observed) {
  return member == observed.self || observed.connected.count(member) != 0;
}

bool IsStablyConnected(NodeId member, const ObservedMembers& observed) {
  return member == observed.self || observed.stably_connected.count(member) != 0;
}

// Counts the members that are voters or will be promoted automatically, and how many of them have
// started.
struct VoterCount {
  size_t members = 0;
  size_t started = 0;
};

VoterCount CountVoters(const Configuration& current, const ObservedMembers& observed,
                       NodeId excluded_id) {
  VoterCount count;
  for (const ConfigMember& member : current.members()) {
    if (member.id == excluded_id || !IsOrWillBeVoter(member)) continue;
    ++count.members;
    if (HasStarted(member, observed)) ++count.started;
  }
  return count;
}

size_t QuorumSize(size_t voters) {
  return voters / 2 + 1;
}

bool IsQuorum(size_t count, size_t total) {
  return count >= QuorumSize(total);
}

bool IsPeerUrlInUse(const Configuration& current, const std::vector<std::string>& urls,
                    NodeId excluded_id) {
  for (const ConfigMember& member : current.members()) {
    if (member.id == excluded_id) continue;
    for (const std::string& used_url : AttributesOf(member).peer_urls) {
      if (std::find(urls.begin(), urls.end(), used_url) != urls.end()) return true;
    }
  }
  return false;
}

NextConfiguration RejectChange(MemberRejection rejection) {
  return {rejection, std::nullopt, NodeId()};
}

NextConfiguration AllowChange(std::vector<ConfigMember> members, NodeId added_id = NodeId()) {
  return {MemberRejection::kNone, Configuration(std::move(members)), added_id};
}

std::vector<ConfigMember> MembersWithReplacement(const Configuration& current,
                                                 const ConfigMember& replacement) {
  std::vector<ConfigMember> members = current.members();
  for (ConfigMember& member : members) {
    if (member.id == replacement.id) member = replacement;
  }
  return members;
}

class ChangeVisitor {
 public:
  ChangeVisitor(const Configuration& current, const ObservedMembers& observed, uint64_t id_seed)
      : current_(current), observed_(observed), id_seed_(id_seed) {}

  NextConfiguration operator()(const AddMember& change) const {
    if (IsPeerUrlInUse(current_, change.peer_urls, NodeId()))
      return RejectChange(MemberRejection::kPeerUrlExists);
    if (change.non_voting) {
      const auto stays_non_voting = [](const ConfigMember& member) {
        return !IsOrWillBeVoter(member);
      };
      if (std::count_if(current_.members().begin(), current_.members().end(), stays_non_voting) >=
          observed_.max_learners) {
        return RejectChange(MemberRejection::kTooManyNonVoting);
      }
    } else if (const VoterCount count = CountVoters(current_, observed_, NodeId());
               // A single-member cluster is exempt from this check. Otherwise it could never grow,
               // for example after a restore from a backup.
               observed_.strict_reconfig_check && count.members > 1 &&
               !IsQuorum(count.started, count.members + 1)) {
      return RejectChange(MemberRejection::kNotEnoughStarted);
    }
    // The connected voters must form a quorum even if the new member becomes a voter and fails.
    if (observed_.strict_reconfig_check && current_.voters().size() > 1 &&
        !IsQuorum(CountStablyConnectedVoters(), current_.voters().size() + 1)) {
      return RejectChange(MemberRejection::kUnhealthy);
    }
    if (current_.members().size() >= Configuration::kMaxMembers ||
        current_.voters().size() >= Configuration::kMaxVoters) {
      return RejectChange(MemberRejection::kTooManyNonVoting);  // etcd has no "cluster full" error.
    }
    ConfigMember new_member;
    new_member.id = NewMemberId();
    new_member.voter = false;
    new_member.attributes = MemberAttributes{"", change.peer_urls, !change.non_voting}.Encode();
    std::vector<ConfigMember> members = current_.members();
    const NodeId id = new_member.id;
    members.push_back(std::move(new_member));
    return AllowChange(std::move(members), id);
  }

  NextConfiguration operator()(const RemoveMember& change) const {
    const ConfigMember* member = current_.Find(change.id);
    if (member == nullptr) return RejectChange(MemberRejection::kNotFound);
    if (member->voter && current_.voters().size() == 1) {
      return RejectChange(MemberRejection::kNotEnoughStarted);
    }
    if (member->voter && observed_.strict_reconfig_check) {
      const VoterCount remaining = CountVoters(current_, observed_, change.id);
      if (!IsQuorum(remaining.started, remaining.members)) {
        return RejectChange(MemberRejection::kNotEnoughStarted);
      }
      // A disconnected member is not part of the active quorum, so removing it is safe.
      if (IsConnected(change.id, observed_) &&
          CountStablyConnectedVoters() < 1 + QuorumSize(current_.voters().size() - 1)) {
        return RejectChange(MemberRejection::kUnhealthy);
      }
    }
    std::vector<ConfigMember> members = current_.members();
    members.erase(members.begin() + (member - current_.members().data()));
    return AllowChange(std::move(members));
  }

  NextConfiguration operator()(const UpdateMember& change) const {
    const ConfigMember* member = current_.Find(change.id);
    if (member == nullptr) return RejectChange(MemberRejection::kNotFound);
    if (IsPeerUrlInUse(current_, change.peer_urls, change.id)) {
      return RejectChange(MemberRejection::kPeerUrlExists);
    }
    ConfigMember updated = *member;
    MemberAttributes attributes = AttributesOf(*member);
    attributes.peer_urls = change.peer_urls;
    updated.attributes = attributes.Encode();
    return AllowChange(MembersWithReplacement(current_, updated));
  }

  NextConfiguration operator()(const PromoteMember& change) const {
    const ConfigMember* member = current_.Find(change.id);
    if (member == nullptr) return RejectChange(MemberRejection::kNotFound);
    if (member->voter) return RejectChange(MemberRejection::kIsVoter);
    const auto progress = observed_.non_voting_progress.find(change.id);
    if (progress == observed_.non_voting_progress.end() || progress->second.incarnation == 0 ||
        !progress->second.follows_live_log ||
        progress->second.chosen_through.value() * kMinProgressDenominator <
            observed_.chosen_through.value() * kMinProgressNumerator) {
      return RejectChange(MemberRejection::kNotReady);
    }
    const VoterCount others = CountVoters(current_, observed_, change.id);
    if (!IsQuorum(others.started + 1, others.members + 1)) {
      return RejectChange(MemberRejection::kNotEnoughStarted);
    }
    if (current_.voters().size() >= Configuration::kMaxVoters) {
      return RejectChange(MemberRejection::kUnhealthy);
    }
    ConfigMember voter = *member;
    voter.voter = true;
    voter.incarnation = progress->second.incarnation;
    MemberAttributes attributes = AttributesOf(*member);
    attributes.auto_promote = false;
    const auto name = observed_.names.find(change.id);
    if (name != observed_.names.end()) attributes.name = name->second;
    voter.attributes = attributes.Encode();
    return AllowChange(MembersWithReplacement(current_, voter));
  }

  NextConfiguration operator()(const JoinMember& change) const {
    if (const MemberRejection rejection = CheckPredecessor(change);
        rejection != MemberRejection::kNone) {
      return RejectChange(rejection);
    }
    std::vector<ConfigMember> members = current_.members();
    std::erase_if(members, [&](const ConfigMember& m) { return m.id == change.replaced_id; });
    size_t voters = 0;
    size_t connected_voters = 0;
    size_t pending_voters = 0;
    for (const ConfigMember& member : members) {
      voters += member.voter;
      connected_voters += member.voter && IsConnected(member.id, observed_);
      pending_voters += !member.voter && IsOrWillBeVoter(member);
    }
    if (!IsQuorum(connected_voters, voters)) return RejectChange(MemberRejection::kUnhealthy);
    const size_t read_replicas = members.size() - voters - pending_voters;
    const bool has_room = change.non_voting ? std::cmp_less(read_replicas, observed_.max_learners)
                                            : voters + pending_voters < Configuration::kMaxVoters &&
                                                  (pending_voters < kMaxPendingVoters ||
                                                   current_.IsVoter(change.replaced_id));
    if (!has_room || members.size() >= Configuration::kMaxMembers) {
      return RejectChange(MemberRejection::kTooManyNonVoting);
    }
    const MemberAttributes attributes{change.name, change.peer_urls, !change.non_voting};
    members.push_back({change.id, /*voter=*/false, /*incarnation=*/0, attributes.Encode()});
    return AllowChange(std::move(members), change.id);
  }

 private:
  // Checks that `change` conflicts only with the member that it may replace.
  MemberRejection CheckPredecessor(const JoinMember& change) const {
    if (!change.id || current_.Contains(change.id)) return MemberRejection::kPeerUrlExists;
    const std::vector<Member> conflicts =
        FindByNameOrPeerUrl(MembersOf(current_), change.name, change.peer_urls);
    if (conflicts.empty()) {
      return change.replaced_id ? MemberRejection::kNotFound : MemberRejection::kNone;
    }
    const Member& predecessor = conflicts.front();
    if (conflicts.size() > 1 || (!predecessor.name.empty() && predecessor.name != change.name)) {
      return MemberRejection::kPeerUrlExists;
    }
    if (predecessor.id != change.replaced_id) return MemberRejection::kNotFound;
    // A node at the predecessor's address is evidence that the predecessor is gone. A node at
    // another address may merely have a duplicate name, and must not displace a restarting member.
    const bool is_gone =
        !IsConnected(predecessor.id, observed_) &&
        (predecessor.peer_urls == change.peer_urls || observed_.absent.contains(predecessor.id));
    return is_gone ? MemberRejection::kNone : MemberRejection::kPredecessorAlive;
  }

  size_t CountStablyConnectedVoters() const {
    return static_cast<size_t>(
        std::count_if(current_.voters().begin(), current_.voters().end(),
                      [this](NodeId voter) { return IsStablyConnected(voter, observed_); }));
  }

  NodeId NewMemberId() const {
    NodeId id(id_seed_);
    while (!id || current_.Contains(id)) id = NodeId(id.value() + 1);
    return id;
  }

  const Configuration& current_;
  const ObservedMembers& observed_;
  const uint64_t id_seed_;  // The first candidate for a new member's ID.
};

}  // namespace

NextConfiguration ApplyChange(const Configuration& current, const MemberChange& change,
                              const ObservedMembers& observed, uint64_t id_seed) {
  return std::visit(ChangeVisitor(current, observed, id_seed), change);
}

NodeId FindPromotableMember(const Configuration& current, const ObservedMembers& observed) {
  for (const ConfigMember& member : current.members()) {
    if (member.voter || !AttributesOf(member).auto_promote) continue;
    if (IsConnected(member.id, observed) &&
        ApplyChange(current, PromoteMember{member.id}, observed, 0).configuration) {
      return member.id;
    }
  }
  return NodeId();
}

}  // namespace synod::cluster
