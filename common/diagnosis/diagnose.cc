#include "common/diagnosis/diagnose.h"

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/diagnosis/condition_checks.h"
#include "common/diagnosis/roster.h"

namespace synod::diagnosis {
namespace {

using cluster::v1::Condition;
using cluster::v1::View;
using MemberState = RosterEntry::State;

constexpr char kNotCaughtUp[] = "has not caught up with a quorum since it started";

std::string DescribeFailure(const Observation* observation) {
  if (observation == nullptr) return "the member has not published its client URLs";
  return absl::StrCat(observation->address, ": ",
                      observation->reason.empty() ? "not a member" : observation->reason);
}

absl::Duration ContactAge(const View& view) {
  return absl::Milliseconds(static_cast<double>(view.quorum_contact_age_ms()));
}

// Returns a critical finding that lists the failures of all addresses.
Finding TotalOutage(const Evidence& evidence, std::string title) {
  Finding finding{Kind::kBackendUnavailable, Severity::kCritical, "", std::move(title)};
  std::vector<std::string> failures;
  for (const Observation& observation : evidence.observations) {
    failures.push_back(DescribeFailure(&observation));
    finding.duration = failures.size() == 1 ? observation.duration
                                            : std::min(finding.duration, observation.duration);
  }
  finding.detail = failures.empty() ? "no address is known" : absl::StrJoin(failures, "; ");
  return finding;
}

bool IsInRotation(const Observation& observation) {
  return observation.state == Observation::State::kReachable;
}

void CheckRotation(const std::string& name, const Observation& observation,
                   std::vector<Finding>& findings) {
  if (IsInRotation(observation)) return;
  if (observation.state == Observation::State::kDrained) {
    return findings.push_back(
        {Kind::kBackendDrained, Severity::kWarning, name, name + " drained", observation.duration});
  }
  const bool is_down = observation.state == Observation::State::kUnreachable;
  findings.push_back({Kind::kBackendUnavailable, Severity::kDegraded, name,
                      name + (is_down ? " down" : " out of rotation"), observation.duration,
                      observation.reason});
}

std::optional<Finding> FindSplitBrain(const Evidence& evidence) {
  std::map<std::string, std::set<std::string>> names_by_uuid;
  for (const Observation& observation : evidence.observations) {
    const View* const view = observation.current_view();
    if (view != nullptr && !view->cluster_uuid().empty()) {
      names_by_uuid[view->cluster_uuid()].insert(
          absl::StrCat(view->name(), " (", observation.address, ")"));
    }
  }
  if (names_by_uuid.size() < 2) return std::nullopt;
  std::vector<std::string> clusters;
  for (const auto& [uuid, names] : names_by_uuid) {
    clusters.push_back(absl::StrCat("cluster ", uuid, " has ", absl::StrJoin(names, ", ")));
  }
  return Finding{.kind = Kind::kSplitBrain,
                 .severity = Severity::kCritical,
                 .member = "",
                 .title = "the nodes belong to different clusters (split brain)",
                 .detail = absl::StrJoin(clusters, "; ")};
}

struct VoterCensus {
  explicit VoterCensus(const Roster& roster) : total(roster.unlisted_count) {
    for (const RosterEntry& member : roster.members) {
      if (!member.is_voter) continue;
      ++total;
      if (member.state == MemberState::kDown) down.push_back(member.name);
      if (member.state == MemberState::kLeaderless) ++leaderless;
    }
  }

  size_t tolerated_failures() const { return total == 0 ? 0 : (total - 1) / 2; }

  size_t total;
  std::vector<std::string> down;
  size_t leaderless = 0;
};

// A leader that has lost its majority steps down only after an election timeout. Counting the
// voters reveals the loss sooner, but restricted views do not show reliably which voters are down.
bool HasQuorum(const Roster& roster, const VoterCensus& voters) {
  return std::ranges::any_of(roster.members, [&](const RosterEntry& member) {
    if (member.view() == nullptr || member.state == MemberState::kLeaderless) return false;
    return member.view()->has_restriction() ? member.state == MemberState::kServing
                                            : voters.down.size() <= voters.tolerated_failures();
  });
}

Finding DescribeQuorumLoss(const Roster& roster, const VoterCensus& voters) {
  std::vector<std::string> causes;
  if (!voters.down.empty()) {
    causes.push_back(absl::StrCat(voters.down.size(), " of ", voters.total, " voters down (",
                                  absl::StrJoin(voters.down, ", "), ")"));
  }
  absl::Duration duration = absl::InfiniteDuration();
  for (const RosterEntry& member : roster.members) {
    const View* const view = member.view();
    if (view == nullptr) continue;
    duration = std::min(duration, ContactAge(*view));
    if (view->cluster_uuid().empty()) {
      causes.push_back(member.name + " is waiting for all members in --initial-cluster");
    } else if (view->starting()) {
      causes.push_back(absl::StrCat(member.name, " ", kNotCaughtUp));
    } else if (member.state == MemberState::kLeaderless) {
      causes.push_back(member.name + " has no leader");
    }
  }
  return {.kind = Kind::kNoQuorum,
          .severity = Severity::kCritical,
          .member = "",
          .title = "no quorum",
          .duration = duration,
          .detail = absl::StrJoin(causes, "; "),
          .impact = "writes and linearizable reads have stopped"};
}

// The observer and each peer may have started after the member failed, so the longest of their
// measurements is the most accurate.
std::optional<absl::Duration> Downtime(const RosterEntry& member, const Roster& roster) {
  std::optional<absl::Duration> longest;
  if (member.observation != nullptr) longest = member.observation->duration;
  for (const RosterEntry& peer : roster.members) {
    std::optional<absl::Duration> shortest;  // Several conditions match in a restricted view.
    for (const Condition& condition : peer.Conditions(Condition::PEER_UNREACHABLE)) {
      if (condition.peer_id() != 0 && condition.peer_id() != member.id) continue;
      shortest = std::min(shortest.value_or(absl::InfiniteDuration()), DurationOf(condition));
    }
    longest = std::max(longest, shortest);
  }
  return longest;
}

void CheckMember(const RosterEntry& member, const Roster& roster, const VoterCensus& voters,
                 std::vector<Finding>& findings) {
  // If only its address is known, the member may be a read replica.
  const bool has_no_margin = member.id != 0 && member.is_voter &&
                             voters.down.size() + voters.leaderless >= voters.tolerated_failures();
  const auto add = [&](Kind kind, const char* state, std::optional<absl::Duration> duration,
                       std::string detail) {
    const bool is_failed = kind == Kind::kMemberDown || kind == Kind::kMemberIsolated;
    findings.push_back({kind, Severity::kDegraded, member.name, member.name + state, duration,
                        std::move(detail),
                        is_failed && has_no_margin ? "one more failure stops writes" : ""});
  };
  switch (member.state) {
    case MemberState::kServing:
      return CheckRotation(member.name, *member.observation, findings);
    case MemberState::kStarting:
      if (!member.Conditions(Condition::LAGGING).empty()) return;  // Reported with its duration.
      return add(Kind::kMemberLagging, " starting", {},
                 absl::StrCat(member.name, " ", kNotCaughtUp));
    case MemberState::kLeaderless:
      return add(Kind::kMemberIsolated, " isolated", ContactAge(*member.view()),
                 member.name + " is running but has no contact with the leader");
    case MemberState::kHidden:
      return add(Kind::kBackendUnavailable, " unreachable",
                 member.observation ? member.observation->duration : std::nullopt,
                 DescribeFailure(member.observation) + "; the other members report no lost peer");
    case MemberState::kDown:
      return add(Kind::kMemberDown, " down", Downtime(member, roster),
                 DescribeFailure(member.observation));
  }
}

void CheckCoverage(const Roster& roster, std::vector<Finding>& findings) {
  for (const Observation* observation : roster.unused) {
    findings.push_back(
        {Kind::kUnusedAddress, Severity::kWarning, "",
         "address " + observation->address + " unusable", observation->duration,
         observation->reason.empty() ? "the node is not a member" : observation->reason});
  }
  if (roster.unlisted_count == 0) return;
  findings.push_back(
      {Kind::kMembersUnchecked, Severity::kWarning, "",
       absl::StrCat(roster.unlisted_count, " of ", roster.members.size() + roster.unlisted_count,
                    " members not checked"),
       std::nullopt, "the member list requires authentication and a node that has started"});
}

void CheckCluster(const Evidence& evidence, const Roster& roster, std::vector<Finding>& findings) {
  if (auto split_brain = FindSplitBrain(evidence)) return findings.push_back(*split_brain);
  if (std::ranges::none_of(roster.members, &RosterEntry::view)) {
    return findings.push_back(TotalOutage(evidence, "no endpoint returned a cluster view"));
  }
  const VoterCensus voters(roster);
  const bool has_quorum = HasQuorum(roster, voters);
  if (!has_quorum) {
    findings.push_back(DescribeQuorumLoss(roster, voters));
  } else if (std::ranges::none_of(evidence.observations, IsInRotation)) {
    findings.push_back(TotalOutage(evidence, "no backend in rotation"));
  }
  for (const RosterEntry& member : roster.members) {
    if (has_quorum || member.view() == nullptr) CheckMember(member, roster, voters, findings);
  }
  CheckConditions(roster, findings);
  CheckCoverage(roster, findings);
  // A critical problem is a sufficient explanation for failed and slow requests.
  if (std::ranges::count(findings, Severity::kCritical, &Finding::severity) == 0) return;
  std::erase_if(findings, [](const Finding& finding) {
    return finding.kind == Kind::kHighErrorRate || finding.kind == Kind::kSlowRequests;
  });
}

std::string HealthySummary(const Roster& roster) {
  const size_t count = roster.members.size();
  std::string summary = absl::StrCat(count, " of ", count, " members are up and in sync");
  for (const RosterEntry& member : roster.members) {
    if (member.view() != nullptr && member.view()->leader_id() == member.id) {
      return absl::StrCat(summary, "; ", member.name, " is the leader");
    }
  }
  return summary;
}

}  // namespace

cluster::v1::Diagnosis Diagnose(const Evidence& evidence) {
  std::vector<Finding> findings;
  for (const auto& [name, conditions] : evidence.other_conditions) {
    for (const Condition& condition : conditions) {
      CheckLocalCondition(name, condition, findings);
      if (condition.kind() == Condition::CERTIFICATE_EXPIRING && condition.value() < 0 &&
          condition.flag() == "cert-file") {
        findings.back().severity = Severity::kCritical;
        findings.back().impact = "clients cannot connect";
      }
    }
  }
  if (!evidence.generic) {
    const Roster roster = BuildRoster(evidence);
    CheckCluster(evidence, roster, findings);
    return Summarize(std::move(findings), HealthySummary(roster));
  }
  if (std::ranges::none_of(evidence.observations, IsInRotation)) {
    findings.push_back(TotalOutage(evidence, "no backend in rotation"));
  }
  for (const Observation& observation : evidence.observations) {
    CheckRotation(observation.address, observation, findings);
  }
  const size_t count = evidence.observations.size();
  return Summarize(std::move(findings), absl::StrCat(count, " of ", count, " backends are ready"));
}

}  // namespace synod::diagnosis
