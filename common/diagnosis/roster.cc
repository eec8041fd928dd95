#include "common/diagnosis/roster.h"

#include <algorithm>
#include <tuple>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"

namespace synod::diagnosis {
namespace {

using cluster::v1::Condition;
using cluster::v1::View;

// A balancer stops routing to a node after the same time.
constexpr uint64_t kMaxQuorumContactAgeMs = 3000;

absl::string_view WithoutScheme(absl::string_view url) {
  return absl::StripPrefix(absl::StripPrefix(url, "http://"), "https://");
}

// Returns the view with the newest membership, or null if there is no view. Among equally new
// views, prefers one that is not restricted.
const View* NewestMembership(const Evidence& evidence) {
  const auto rank = [](const Observation& observation) {
    return std::tuple(observation.current_view() != nullptr,
                      observation.view->configuration_version(), observation.view->members_size());
  };
  const Observation* newest = nullptr;
  for (const Observation& observation : evidence.observations) {
    if (observation.view && (!newest || rank(observation) > rank(*newest))) newest = &observation;
  }
  return newest == nullptr ? nullptr : newest->view.get();
}

// Returns the ID of the node at the observed address, or 0 if it is unknown.
uint64_t MemberIdOf(const Observation& observation, const Evidence& evidence) {
  if (const View* view = observation.current_view()) return view->member_id();
  for (const Observation& other : evidence.observations) {
    if (other.current_view() == nullptr) continue;
    for (const cluster::v1::Member& member : other.view->members()) {
      for (const std::string& url : member.client_urls()) {
        if (WithoutScheme(url) == WithoutScheme(observation.address)) return member.id();
      }
    }
  }
  return observation.view ? observation.view->member_id() : 0;
}

// Restricted views omit the member list, but state its length. The list is filled with the nodes
// that respond, then those that have responded before, and then the remaining addresses.
std::vector<const Observation*> InOrderOfCertainty(const Evidence& evidence) {
  std::vector<const Observation*> observations;
  for (const Observation& observation : evidence.observations) observations.push_back(&observation);
  std::ranges::stable_sort(observations, {}, [](const Observation* observation) {
    return std::tuple(observation->current_view() == nullptr, observation->view == nullptr);
  });
  return observations;
}

void Assign(const Observation& observation, uint64_t id, Roster& roster) {
  const auto member = std::ranges::find(roster.members, id, &RosterEntry::id);
  if (id != 0 && member != roster.members.end()) {
    if (!member->observation || observation.current_view()) member->observation = &observation;
  } else if (roster.unlisted_count > 0) {
    --roster.unlisted_count;
    const bool is_voter = !observation.view || !observation.view->restriction().non_voting();
    roster.members.push_back({id, /*name=*/"", is_voter, &observation});
  } else {
    roster.unused.push_back(&observation);
  }
}

std::string FallbackName(const RosterEntry& member) {
  if (member.observation == nullptr) return absl::StrCat("member ", absl::Hex(member.id));
  const auto& view = member.observation->view;
  return view && !view->name().empty() ? view->name() : member.observation->address;
}

bool IsStarting(const View& view) {
  return view.starting() || view.restriction().starting() || view.cluster_uuid().empty();
}

RosterEntry::State StateOf(const RosterEntry& member, const Roster& roster) {
  using enum RosterEntry::State;
  const View* view = member.view();
  if (view == nullptr) {
    const auto is_connected = [&](const RosterEntry& other) {
      return other.IsConnectedTo(member.id);
    };
    return std::ranges::any_of(roster.members, is_connected) ? kHidden : kDown;
  }
  // A follower's restricted view does not name the leader.
  const bool has_leader = view->has_restriction() ? member.Conditions(Condition::NO_LEADER).empty()
                                                  : view->leader_id() != 0;
  if (!has_leader || view->quorum_contact_age_ms() > kMaxQuorumContactAgeMs) return kLeaderless;
  return IsStarting(*view) ? kStarting : kServing;
}

}  // namespace

std::vector<Condition> RosterEntry::Conditions(Condition::Kind kind) const {
  std::vector<Condition> conditions;
  if (view() == nullptr) return conditions;
  for (const Condition& condition : view()->conditions()) {
    if (condition.kind() == kind) conditions.push_back(condition);
  }
  return conditions;
}

bool RosterEntry::IsConnectedTo(uint64_t peer) const {
  if (view() == nullptr) return false;
  if (view()->has_restriction()) {
    return !IsStarting(*view()) && Conditions(Condition::PEER_UNREACHABLE).empty();
  }
  return std::ranges::any_of(view()->members(), [peer](const cluster::v1::Member& member) {
    return member.id() == peer && member.max_cluster_version() != 0;
  });
}

const RosterEntry* Roster::Find(uint64_t id) const {
  const auto member = std::ranges::find(members, id, &RosterEntry::id);
  return id == 0 || member == members.end() ? nullptr : &*member;
}

std::optional<Condition> Roster::Oldest(Condition::Kind kind) const {
  std::optional<Condition> oldest;
  for (const RosterEntry& member : members) {
    for (const Condition& condition : member.Conditions(kind)) {
      if (!oldest || condition.duration_ms() > oldest->duration_ms()) oldest = condition;
    }
  }
  return oldest;
}

Roster BuildRoster(const Evidence& evidence) {
  Roster roster;
  const View* const newest = NewestMembership(evidence);
  if (newest != nullptr && newest->members_size() > 0) {
    for (const cluster::v1::Member& member : newest->members()) {
      roster.members.push_back({member.id(), member.name(), !member.non_voting()});
      roster.members.back().is_unnamed = member.name().empty();
    }
  } else if (newest != nullptr) {
    // A node that is still joining has no member list at all.
    roster.unlisted_count = std::max(1u, newest->restriction().member_count());
  }
  for (const Observation* observation : InOrderOfCertainty(evidence)) {
    Assign(*observation, MemberIdOf(*observation, evidence), roster);
  }
  for (RosterEntry& member : roster.members) {
    if (member.name.empty()) member.name = FallbackName(member);
    member.state = StateOf(member, roster);
  }
  std::ranges::stable_sort(roster.members, {}, &RosterEntry::name);
  return roster;
}

}  // namespace synod::diagnosis
