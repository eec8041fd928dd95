// Commands that change membership or leadership. Each membership change is based on the latest
// configuration known to the proposing node, as if a client had requested the change.
#include <functional>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "services/paxos/configuration.h"
#include "tests/scenarios/cluster/format.h"
#include "tests/scenarios/commands/commands.h"

namespace synod::scenarios {
namespace {

using Members = std::vector<paxos::ConfigMember>;

void ProposeChange(Node& node, const std::function<void(Members&)>& edit) {
  const paxos::ReplicaStatus status = node.status();
  Members members = status.configuration->members();
  edit(members);
  const paxos::ConfigurationChange change{status.configuration_slot,
                                          paxos::Configuration(std::move(members))};
  node.Propose(change.Encode(), paxos::CommandKind::kConfiguration);
}

// Returns the incarnation that `node` has recorded for member `id`. An incarnation uniquely
// identifies a member's log. Returns 0 if `node` is not the leader or has had no contact with the
// member.
uint64_t KnownIncarnation(const Node& node, NodeId id) {
  for (const paxos::MemberProgress& member : node.progress()) {
    if (member.id == id) return member.incarnation;
  }
  return 0;
}

// Checks that `member` is in `node`'s configuration if `expect_member` is true, and absent
// otherwise. Records an error if the check fails. Returns the result of arguments.Finish().
bool CheckMembership(Cluster& cluster, Arguments& arguments, NodeId node, NodeId member,
                     bool expect_member) {
  if (!node || !member) return arguments.Finish();
  const auto configuration = cluster.at(node).status().configuration;
  if (configuration == nullptr) {
    arguments.Fail(absl::StrCat(NodeName(node), " has no configuration yet"));
  } else if (configuration->Contains(member) != expect_member) {
    arguments.Fail(absl::StrCat(NodeName(member),
                                expect_member ? " is not a member" : " is already a member"));
  }
  return arguments.Finish();
}

void Join(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeAnyNode();
  arguments.ExpectLiteral("via");
  const NodeId contact = arguments.TakeExistingNode();
  if (node && cluster.HasNode(node))
    arguments.Fail(absl::StrCat(NodeName(node), " already exists"));
  if (arguments.Finish()) cluster.Join(node, contact);
}

void AddNonVoting(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  const NodeId new_member = arguments.TakeAnyNode();
  if (!CheckMembership(cluster, arguments, node, new_member, /*expect_member=*/false)) return;
  ProposeChange(cluster.at(node),
                [&](Members& members) { members.push_back({new_member, false, 0, ""}); });
}

void Promote(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  const NodeId promoted_member = arguments.TakeAnyNode();
  if (!CheckMembership(cluster, arguments, node, promoted_member, /*expect_member=*/true)) return;
  const uint64_t incarnation = KnownIncarnation(cluster.at(node), promoted_member);
  if (incarnation == 0) {
    cluster.transcript().Add(Level::kResult,
                             absl::StrCat(NodeName(node), " has had no contact with ",
                                          NodeName(promoted_member), ", or is not the leader"));
    return;
  }
  ProposeChange(cluster.at(node), [&](Members& members) {
    for (paxos::ConfigMember& member : members) {
      if (member.id == promoted_member) member = {promoted_member, true, incarnation, ""};
    }
  });
}

void Remove(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  const NodeId member = arguments.TakeAnyNode();
  if (!CheckMembership(cluster, arguments, node, member, /*expect_member=*/true)) return;
  ProposeChange(cluster.at(node), [&](Members& members) {
    std::erase_if(members, [&](const paxos::ConfigMember& entry) { return entry.id == member; });
  });
}

void SetVoters(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  std::set<NodeId> voters;
  while (!arguments.empty() && arguments.error().empty()) voters.insert(arguments.TakeAnyNode());
  if (!arguments.Finish()) return;
  ProposeChange(cluster.at(node), [&](Members& members) {
    std::erase_if(members,
                  [&](const paxos::ConfigMember& entry) { return !voters.contains(entry.id); });
    for (paxos::ConfigMember& member : members) {
      if (!member.voter)
        member = {member.id, true, KnownIncarnation(cluster.at(node), member.id), ""};
    }
  });
}

void TransferLeadership(Cluster& cluster, Arguments& arguments) {
  const NodeId node = arguments.TakeRunningNode();
  const NodeId target = arguments.TakeExistingNode();
  if (arguments.Finish()) cluster.at(node).TransferLeadership(target);
}

}  // namespace

std::vector<Command> MembershipCommands() {
  return {
      {"join NODE via CONTACT", "start a new node that has an empty log and knows only CONTACT",
       Join},
      {"add-non-voting NODE MEMBER",
       "propose adding a non-voting member; it need not be running yet", AddNonVoting},
      {"promote NODE MEMBER", "propose promoting a member to voter; NODE must be the leader",
       Promote},
      {"remove NODE MEMBER", "propose removing a member", Remove},
      {"voters NODE VOTER...",
       "propose a configuration with exactly these voters; NODE must be the leader", SetVoters},
      {"transfer NODE TO", "transfer leadership from NODE to TO", TransferLeadership},
  };
}

}  // namespace synod::scenarios
