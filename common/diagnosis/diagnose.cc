#include "common/diagnosis/diagnose.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <set>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "common/base/byte_size.h"
#include "common/diagnosis/roster.h"
#include "common/etcd/shard_map.h"

namespace synod::diagnosis {
namespace {

using cluster::v1::Condition;
using cluster::v1::View;

// A link is normally reestablished within this time after a member starts.
constexpr absl::Duration kReconnectGracePeriod = absl::Seconds(3);

// An election after the failure of a leader normally ends within this time.
constexpr absl::Duration kElectionGracePeriod = absl::Seconds(3);

std::string FormatSeconds(double seconds) {
  return FormatRounded(absl::Seconds(std::abs(seconds)));
}

std::string FormatValueCount(double count) {
  return absl::StrFormat("%.0f %s", count, count == 1 ? "value" : "values");
}

std::string FormatHeadroom(double bytes) {
  if (!(bytes > 0)) return "the limit has been reached";
  return absl::StrCat("writes stop after another ",
                      FormatByteSize(static_cast<uint64_t>(std::min(bytes, 1e18))));
}

std::optional<absl::Duration> DurationIfKnown(const std::optional<Condition>& condition) {
  return condition ? std::optional(DurationOf(*condition)) : std::nullopt;
}

// Returns the member with the newest replicated state, or null if no member has a current view.
const RosterEntry* MostAdvancedMember(const Roster& roster) {
  const RosterEntry* best = nullptr;
  for (const RosterEntry& member : roster.members) {
    if (member.view() == nullptr) continue;
    // The slots of a diverged member cannot be compared with the leader's.
    const View& view = *member.view();
    if (view.leader_id() == view.member_id() && !view.diverged_members().empty()) return &member;
    if (!best || view.applied_slot() > best->view()->applied_slot()) best = &member;
  }
  return best;
}

void CheckReplicatedState(const Roster& roster, std::vector<Finding>& findings) {
  const RosterEntry* const source = MostAdvancedMember(roster);
  if (source == nullptr) return;
  const auto check_alarm = [&](const char* name, Kind kind, Condition::Kind condition_kind,
                               const char* impact) {
    if (std::ranges::count(source->view()->alarms(), name) == 0) return;
    const std::optional<Condition> condition = roster.Oldest(condition_kind);
    const RosterEntry* const owner = condition ? roster.Find(condition->peer_id()) : nullptr;
    std::string detail = owner ? "raised for " + owner->name : "";
    if (owner != nullptr && kind == Kind::kCorruptAlarm) {
      for (const uint64_t id : source->view()->diverged_members()) {
        const RosterEntry* const other = roster.Find(id);
        if (other != nullptr && other != owner) absl::StrAppend(&detail, ", ", other->name);
      }
    }
    if (!owner && condition && condition->peer_id() != 0) {
      detail =
          absl::StrCat("raised for ", absl::Hex(condition->peer_id()), ", which is not a member");
    }
    findings.push_back({kind, Severity::kCritical, owner ? owner->name : "",
                        absl::StrCat(name, " alarm active"), DurationIfKnown(condition), detail,
                        impact});
  };
  if (source->view()->has_shard_stop()) {
    const shardpb::Stop& stop = source->view()->shard_stop();
    findings.push_back({Kind::kShardStopped, Severity::kCritical, "",
                        absl::StrCat("stopped because ", etcd::DescribeStopReason(stop.reason())),
                        std::nullopt, stop.evidence(), "its keys are not served"});
  }
  check_alarm("CORRUPT", Kind::kCorruptAlarm, Condition::CORRUPT_ALARM, "writes are rejected");
  check_alarm("NOSPACE", Kind::kNoSpaceAlarm, Condition::NOSPACE_ALARM, "puts are rejected");
  for (const Condition& condition : source->Conditions(Condition::SWITCHING)) {
    if (DurationOf(condition) < absl::Seconds(5)) continue;
    findings.push_back({Kind::kSwitchInterrupted, Severity::kCritical, "",
                        "switch from etcd unfinished", DurationOf(condition), "",
                        "etcd may reject writes"});
  }
  if (!source->Conditions(Condition::STANDBY).empty()) {
    findings.push_back({Kind::kStandby, Severity::kWarning, "", "standby of etcd", std::nullopt,
                        "the cluster rejects writes until the switch"});
  }
  if (const std::optional<Condition> history = roster.Oldest(Condition::UNCOMPACTED_HISTORY)) {
    findings.push_back({Kind::kUncompactedHistory, Severity::kWarning, "",
                        "history growing without compaction", DurationOf(*history),
                        absl::StrFormat("%.0f revisions are retained", history->value())});
  }
  for (const Condition& condition : source->Conditions(Condition::STALE_ARCHIVE)) {
    findings.push_back({Kind::kStaleArchive, Severity::kWarning, "",
                        "backup agent stopped or stalled", absl::Seconds(condition.value()),
                        "recent changes may not be archived"});
  }
  for (const Condition& condition : source->Conditions(Condition::STALE_BACKUP)) {
    findings.push_back(
        {Kind::kStaleBackup, Severity::kWarning, "", "backup overdue", DurationOf(condition),
         condition.value() == 0
             ? "no backup has been recorded"
             : absl::StrCat("the last backup is ", FormatSeconds(condition.value()), " old")});
  }
}

void CheckVersions(const Roster& roster, std::vector<Finding>& findings) {
  std::map<std::string, std::vector<std::string>> names_by_build;
  for (const RosterEntry& member : roster.members) {
    const View* const view = member.view();
    if (view == nullptr) continue;
    const std::string build = absl::StrCat(view->release(), " (", view->commit(), ")");
    names_by_build[build].push_back(member.name);
  }
  if (names_by_build.size() < 2) return;
  std::vector<std::string> groups;
  for (const auto& [build, names] : names_by_build) {
    groups.push_back(absl::StrCat(build, " on ", absl::StrJoin(names, ", ")));
  }
  findings.push_back({Kind::kMixedVersions, Severity::kWarning, "", "mixed versions",
                      DurationIfKnown(roster.Oldest(Condition::MIXED_VERSIONS)),
                      absl::StrJoin(groups, "; ")});
}

Finding DescribeLink(const std::string& name, const std::string& peer, const Condition& condition) {
  const std::string ends = absl::StrCat(" between ", name, " and ", peer);
  const std::string amount = FormatSeconds(condition.value());
  const absl::Duration duration = DurationOf(condition);
  if (condition.kind() == Condition::SLOW_LINK) {
    const std::string detail = "a round trip takes " + amount;
    return {Kind::kSlowLink, Severity::kDegraded, name, "slow link" + ends, duration, detail};
  }
  if (condition.kind() == Condition::CLOCK_SKEW) {
    const std::string detail = absl::StrCat("the clock of ", name, " is ", amount,
                                            condition.value() > 0 ? " behind" : " ahead");
    return {Kind::kClockSkew, Severity::kWarning, name, "clock skew" + ends, duration, detail};
  }
  return {Kind::kLinkDown, Severity::kDegraded, name, "no connection" + ends, duration};
}

// Both ends of a link report its conditions. The member with the most affected links is the likely
// cause, so it is reported first and the matching reports of its peers are omitted.
void CheckLinks(const Roster& roster, Condition::Kind kind, std::vector<Finding>& findings) {
  const bool is_outage = kind == Condition::PEER_UNREACHABLE;
  std::set<const RosterEntry*> explained;  // The members whose links have been accounted for.
  std::vector<const RosterEntry*> reporters;
  for (const RosterEntry& member : roster.members) {
    using enum RosterEntry::State;
    // The links of a paused member appear slow until they time out.
    const bool is_silent = kind == Condition::SLOW_LINK && member.view() == nullptr;
    const bool is_unavailable = member.state == kDown || member.state == kLeaderless;
    if (is_silent || (is_outage && is_unavailable)) {
      explained.insert(&member);
    } else {
      reporters.push_back(&member);
    }
  }
  std::ranges::stable_sort(reporters, std::greater(), [kind](const RosterEntry* member) {
    return member->Conditions(kind).size();
  });
  for (const RosterEntry* member : reporters) {
    std::vector<Condition> conditions = member->Conditions(kind);
    // A restricted view does not name the peers, so only their number can be compared.
    if (conditions.empty() ||
        (member->view()->has_restriction() && conditions.size() <= explained.size())) {
      continue;
    }
    std::erase_if(conditions, [&](const Condition& condition) {
      const RosterEntry* const peer = roster.Find(condition.peer_id());
      const bool was_removed = peer == nullptr && condition.peer_id() != 0;
      if (was_removed || explained.contains(peer)) return true;
      // The member list is more recent than the conditions.
      return is_outage && (DurationOf(condition) < kReconnectGracePeriod ||
                           member->IsConnectedTo(condition.peer_id()));
    });
    if (conditions.empty()) continue;
    explained.insert(member);
    const RosterEntry* const peer = roster.Find(conditions[0].peer_id());
    std::string peers = peer != nullptr ? peer->name : "a peer";
    if (conditions.size() > 1) peers = absl::StrCat(conditions.size(), " peers");
    findings.push_back(DescribeLink(member->name, peers, conditions[0]));
  }
}

// Reports `condition` if it concerns only the program called `name`. Ignores all other conditions.
void CheckLocalCondition(const std::string& name, const Condition& condition,
                         std::vector<Finding>& findings) {
  using enum Severity;
  const auto add = [&](Kind kind, Severity severity, std::string title, std::string detail) {
    findings.push_back(
        {kind, severity, name, std::move(title), DurationOf(condition), std::move(detail)});
  };
  const double value = condition.value();
  switch (condition.kind()) {
    case Condition::LAGGING:
      return add(Kind::kMemberLagging, kDegraded, name + " lagging",
                 absl::StrFormat("%.0f slots behind", value));
    case Condition::CATCH_UP_TOO_SLOW:
      return add(Kind::kCatchUpBlocked, kDegraded, "link of " + name + " too slow to catch up",
                 absl::StrFormat("data arrives at %.0f%% of the write rate", 100 * value));
    case Condition::CATCH_UP_DISK_FULL:
      return add(Kind::kCatchUpBlocked, kDegraded, "disk of " + name + " too full to catch up",
                 "there is no room for a snapshot or for the missing writes");
    case Condition::LOG_NOT_RETAINED:
      return add(Kind::kCatchUpBlocked, kDegraded,
                 "disk of " + name + " too full to let a peer catch up",
                 "there is no room to retain the writes that arrive during a snapshot transfer");
    case Condition::SLOW_DISK:
      return add(Kind::kSlowDisk, kDegraded, "slow disk on " + name,
                 "a log sync takes " + FormatSeconds(value));
    case Condition::STALLED:
      if (value == 0) return;  // See CheckStallOfSilentMember().
      return add(Kind::kMemberStalled, kDegraded, name + " stalled",
                 "a disk read or an apply operation has been running for " + FormatSeconds(value));
    case Condition::DAMAGED:
      return add(Kind::kMemberDamaged, kDegraded, name + " damaged",
                 value == 0 ? "its state must be rebuilt from an intact member; see its log"
                            : "no reachable member has a good copy of " + FormatValueCount(value));
    case Condition::DAMAGED_FILES:
      return add(Kind::kMemberDamaged, kDegraded, "damaged files on " + name,
                 "its Paxos log or a metadata file has not been repaired yet");
    case Condition::FAILING_DISK:
      return add(Kind::kFailingDisk, kDegraded, "failing disk on " + name,
                 "damage keeps appearing, or repairs cannot be written");
    case Condition::REPAIRED:
      return add(Kind::kDamageRepaired, kWarning, "damage repaired on " + name,
                 absl::StrCat(value, value == 1 ? " repair" : " repairs", " in the last 24 h"));
    case Condition::SLOW_REQUESTS:
      return add(Kind::kSlowRequests, kDegraded, "slow requests on " + name,
                 absl::StrFormat("%.0f%% exceed --slow-request-threshold", 100 * value));
    case Condition::HIGH_ERROR_RATE:
      return add(Kind::kHighErrorRate, kDegraded, "requests failing on " + name,
                 absl::StrFormat("%.0f%% end with a server error", 100 * value));
    case Condition::LIMIT_REACHED:
      return add(Kind::kLimitReached, kWarning,
                 absl::StrCat("limit ", condition.limit(), " reached on ", name),
                 absl::StrFormat("%.0f %s in the last %s", value, value == 1 ? "time" : "times",
                                 FormatRounded(DurationOf(condition) + absl::Seconds(1))));
    case Condition::ROOT_UNREACHABLE:
      return add(Kind::kRootUnreachable, kCritical, "root unreachable from " + name,
                 "puts with a lease fail");
    case Condition::RANGE_FROZEN:
      return add(Kind::kRangeFrozen, kCritical, "moving range frozen",
                 "its writes and current reads have stopped");
    case Condition::LOW_DISK_SPACE:
      return add(Kind::kLowDiskSpace, kWarning, name + " low on disk space", FormatHeadroom(value));
    case Condition::NEAR_QUOTA:
      return add(Kind::kNearQuota, kWarning, name + " near its quota", FormatHeadroom(value));
    case Condition::CERTIFICATE_EXPIRING:
      return add(Kind::kCertificateExpiring, value < 0 ? kDegraded : kWarning,
                 absl::StrCat("certificate in --", condition.flag(), " of ", name,
                              value < 0 ? " expired " : " expires in ", FormatSeconds(value),
                              value < 0 ? " ago" : ""),
                 "");
    case Condition::RELOAD_REJECTED:
      return add(Kind::kReloadRejected, kWarning, name + " rejected its configuration file",
                 condition.reason());
    case Condition::PEER_URL_CHANGED:
      return add(Kind::kPeerUrlChanged, kWarning, "peer URL of " + name + " changed",
                 absl::StrCat("the other members dial the URL in 'synodctl member list'",
                              condition.reason().empty() ? "" : ", but the node advertises ",
                              condition.reason()));
    default:
      return;
  }
}

// A stuck read can keep a member from sending its view. Its peers then report the stall.
void CheckStallOfSilentMember(const RosterEntry& member, const Roster& roster,
                              std::vector<Finding>& findings) {
  for (const RosterEntry& peer : roster.members) {
    for (const Condition& condition : peer.Conditions(Condition::STALLED)) {
      if (roster.Find(condition.peer_id()) != &member) continue;
      return findings.push_back({Kind::kMemberStalled, Severity::kDegraded, member.name,
                                 member.name + " stalled", DurationOf(condition),
                                 "reported by " + peer.name});
    }
  }
}

// Reports alarms, mixed versions, stale backups, and the conditions of members and links.
void CheckConditions(const Roster& roster, std::vector<Finding>& findings) {
  CheckReplicatedState(roster, findings);
  CheckVersions(roster, findings);
  for (const auto kind : {Condition::PEER_UNREACHABLE, Condition::SLOW_LINK, Condition::CLOCK_SKEW})
    CheckLinks(roster, kind, findings);
  for (const RosterEntry& member : roster.members) {
    if (member.Conditions(Condition::STALLED).empty())
      CheckStallOfSilentMember(member, roster, findings);
    if (member.view() == nullptr) continue;
    for (const Condition& condition : member.view()->conditions()) {
      CheckLocalCondition(member.name, condition, findings);
    }
  }
}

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

  // The servers themselves may be healthy.
  if (std::ranges::count(evidence.observations, Observation::State::kDrained, &Observation::state) >
      0) {
    finding.kind = Kind::kBackendDrained;
    finding.remedy =
        "Run 'synodctl lb undrain' for at least one backend, or change its registration.";
  } else if (failures.empty() && !evidence.discovery_error.empty()) {
    finding.kind = Kind::kDiscoveryFailing;
    finding.remedy = "Check the DNS name, or the registry and the permission to read it.";
  }
  return finding;
}

bool IsInRotation(const Observation& observation) {
  return observation.state == Observation::State::kReachable;
}

void CheckRotation(const std::string& name, const Observation& observation,
                   std::vector<Finding>& findings) {
  if (IsInRotation(observation) || observation.is_connecting) return;
  if (observation.state == Observation::State::kDrained) {
    return findings.push_back(
        {Kind::kBackendDrained, Severity::kWarning, name, name + " drained", observation.duration});
  }
  const bool is_down = observation.state == Observation::State::kUnreachable;
  findings.push_back({Kind::kBackendUnavailable, Severity::kDegraded, name,
                      name + (is_down ? " down" : " out of rotation"), observation.duration,
                      observation.reason});
}

// Reports each backend that is out of rotation, or only their number if there are many.
void CheckGenericBackends(const Evidence& evidence, std::vector<Finding>& findings) {
  constexpr size_t kMaxListedBackends = 5;
  std::vector<Finding> backends;
  for (const Observation& observation : evidence.observations)
    CheckRotation(observation.address, observation, backends);
  if (backends.size() > kMaxListedBackends) {
    const Finding worst = std::ranges::max(backends, {}, &Finding::severity);
    backends = {{worst.kind, worst.severity, "",
                 absl::StrCat(backends.size(), " of ", evidence.observations.size(),
                              " backends out of rotation"),
                 std::nullopt,
                 absl::StrCat("for example, ", worst.title, worst.detail.empty() ? "" : ": ",
                              worst.detail)}};
  }
  findings.insert(findings.end(), backends.begin(), backends.end());
}

// Precondition: no backend is in rotation.
Finding DescribeEmptyPool(const Evidence& evidence) {
  Finding finding = TotalOutage(evidence, "no backend in rotation");
  if (evidence.observations.empty() && evidence.discovery_error.empty() &&
      !evidence.registry_prefix.empty()) {
    finding.kind = Kind::kRegistryEmpty;
    finding.title = "no backend is registered";
    finding.detail =
        absl::StrCat("no key that starts with \"", evidence.registry_prefix, "\" holds an address");
  }
  if (evidence.is_spare_pool) {
    finding.severity = Severity::kWarning;
    finding.impact = "other pools take its share, except for calls that select it by headers";
  }
  return finding;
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
  const auto running_voters = std::ranges::count_if(roster.members, [](const RosterEntry& member) {
    return member.is_voter && member.view() != nullptr && !member.view()->starting() &&
           !member.view()->cluster_uuid().empty();
  });
  if (2 * static_cast<size_t>(running_voters) > voters.total && duration < kElectionGracePeriod) {
    return {Kind::kLeaderElection,      Severity::kDegraded, "", "electing a leader", duration,
            absl::StrJoin(causes, "; ")};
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
    const bool is_failed = kind == Kind::kMemberDown || kind == Kind::kMemberNotStarted ||
                           kind == Kind::kMemberIsolated || kind == Kind::kMemberDroppedOut;
    findings.push_back({kind, Severity::kDegraded, member.name, member.name + state, duration,
                        std::move(detail),
                        is_failed && has_no_margin ? "one more failure stops writes" : ""});
  };
  if (member.observation != nullptr && member.observation->is_connecting)
    return add(Kind::kBackendUnavailable, " connecting", {}, DescribeFailure(member.observation));
  for (const Condition& condition : member.Conditions(Condition::DROPPED_OUT)) {
    return add(Kind::kMemberDroppedOut, " dropped out", DurationOf(condition),
               "it lacks " + condition.reason());
  }
  switch (member.state) {
    case MemberState::kServing:
      return CheckRotation(member.name, *member.observation, findings);
    case MemberState::kStarting:
      if (!member.Conditions(Condition::LAGGING).empty()) return;  // Reported with its duration.
      return add(Kind::kMemberLagging, " starting", {},
                 absl::StrCat(member.name, " ", kNotCaughtUp));
    case MemberState::kLeaderless:
      // A node follows no leader while it fetches its first snapshot. It is reported as lagging.
      if (member.view()->applied_slot() == 0 && !member.Conditions(Condition::LAGGING).empty())
        return;
      return add(Kind::kMemberIsolated, " isolated", ContactAge(*member.view()),
                 member.name + " is running but has no contact with the leader");
    case MemberState::kHidden:
      return add(Kind::kBackendUnavailable, " unreachable",
                 member.observation ? member.observation->duration : std::nullopt,
                 DescribeFailure(member.observation) + "; the other members report no lost peer");
    case MemberState::kDown:
      if (member.observation == nullptr && member.is_unnamed) {
        return add(Kind::kMemberNotStarted, " not started", Downtime(member, roster),
                   "it was added to the cluster, but has never joined");
      }
      // Client URLs are sent in the handshake, which a running member may have failed.
      if (member.observation == nullptr) {
        return add(Kind::kMemberDown, " down or unreachable", Downtime(member, roster),
                   "not checked, because no member has connected to it and received its client "
                   "URLs; the members' logs show the connection errors");
      }
      return add(Kind::kMemberDown, " down", Downtime(member, roster),
                 DescribeFailure(member.observation));
  }
}

void CheckCoverage(const Evidence& evidence, const Roster& roster, std::vector<Finding>& findings) {
  const Severity unchecked =
      evidence.must_cover_all_members ? Severity::kDegraded : Severity::kWarning;
  for (const Observation* observation : roster.unused) {
    findings.push_back(
        {Kind::kUnusedAddress, observation->is_silent ? unchecked : Severity::kWarning, "",
         "address " + observation->address + " unusable", observation->duration,
         observation->reason.empty() ? "the node is not a member" : observation->reason});
  }
  if (roster.unlisted_count == 0) return;
  findings.push_back(
      {Kind::kMembersUnchecked, unchecked, "",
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
  CheckCoverage(evidence, roster, findings);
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

// Returns an empty string if the usual remedy, which is for UNIMPLEMENTED, applies.
std::string RemedyForRouteError(absl::StatusCode code) {
  using enum absl::StatusCode;
  switch (code) {
    case kUnimplemented:
      return "";
    case kUnavailable:
      return "Check that the pool's backends are ready, and that their own dependencies are up.";
    case kDeadlineExceeded:
      return "Find out why the backends are slow, or raise the route's timeout or the client's "
             "deadline.";
    case kResourceExhausted:
      return "Check the backends' quotas, and the limits on the size of messages in the backends "
             "and the routes.";
    case kUnauthenticated:
    case kPermissionDenied:
      return "Check the clients' credentials, and the permissions that the backends give them.";
    default:
      return "Look for this error in the backends' logs, and check the clients' requests.";
  }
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
  if (!evidence.discovery_error.empty()) {
    findings.push_back({Kind::kDiscoveryFailing, Severity::kWarning, "",
                        "cannot update the list of backends", std::nullopt,
                        evidence.discovery_error});
  }
  if (const size_t count = evidence.expired_registration_count; count > 0) {
    findings.push_back({Kind::kRegistrationsExpired, Severity::kWarning, "",
                        absl::StrCat(count, count == 1 ? " registration" : " registrations",
                                     " expired after an outage of the store"),
                        std::nullopt,
                        absl::StrCat("no key under \"", evidence.registry_prefix, "\" was renewed"),
                        "the backends stay in use while they pass their health checks"});
  }
  if (const size_t count = evidence.invalid_registration_count; count > 0) {
    findings.push_back({Kind::kRegistrationInvalid, Severity::kWarning, "",
                        absl::StrCat(count, " invalid registration", count == 1 ? "" : "s"),
                        std::nullopt, evidence.invalid_registration});
  }
  if (!evidence.reload_error.empty()) {
    findings.push_back({Kind::kReloadRejected, Severity::kWarning, "",
                        "the balancer rejected its configuration file", std::nullopt,
                        evidence.reload_error, "the previous settings remain in effect"});
  }
  for (const auto& [route, error] : evidence.failing_routes) {
    // Any client can call a path that has no route.
    findings.push_back(
        {Kind::kRouteFailing, route.empty() ? Severity::kWarning : Severity::kDegraded, "",
         route.empty() ? "calls match no route" : "all calls fail for route " + route, std::nullopt,
         "the last error was " + error.description, /*impact=*/"",
         route.empty() ? "Compare the path with the names and the headers of the routes."
                       : RemedyForRouteError(error.code)});
  }
  for (const auto& [route, count] : evidence.overloaded_routes) {
    findings.push_back({Kind::kPoolOverloaded, Severity::kDegraded, "",
                        "the backends are overloaded on route " + route, std::nullopt,
                        absl::StrCat("calls rejected so far: ", count),
                        "calls that cannot finish in time are rejected"});
  }
  for (const auto& [route, count] : evidence.rate_limited_routes) {
    findings.push_back({Kind::kRateLimited, Severity::kWarning, "",
                        "a client exceeds the rate limit of route " + route, std::nullopt,
                        absl::StrCat("calls rejected so far: ", count)});
  }
  if (!evidence.generic) {
    const Roster roster = BuildRoster(evidence);
    CheckCluster(evidence, roster, findings);
    return Summarize(std::move(findings), HealthySummary(roster));
  }
  if (std::ranges::none_of(evidence.observations, IsInRotation))
    findings.push_back(DescribeEmptyPool(evidence));
  CheckGenericBackends(evidence, findings);
  const auto ready = std::ranges::count_if(evidence.observations, IsInRotation);
  return Summarize(std::move(findings), absl::StrCat(ready, " of ", evidence.observations.size(),
                                                     " backends are ready"));
}

std::vector<cluster::v1::Condition> CertificateConditions(
    const std::vector<CertificateExpiry>& expiries, absl::Time now) {
  std::vector<cluster::v1::Condition> conditions;
  for (const CertificateExpiry& expiry : expiries) {
    if (expiry.StateAt(now) == CertificateExpiry::State::kValid) continue;
    cluster::v1::Condition& condition = conditions.emplace_back();
    condition.set_kind(cluster::v1::Condition::CERTIFICATE_EXPIRING);
    condition.set_flag(expiry.flag);
    condition.set_value(absl::ToDoubleSeconds(expiry.not_after - now));
    condition.set_duration_ms(
        static_cast<uint64_t>(absl::ToInt64Milliseconds(now - expiry.WarningTime())));
  }
  return conditions;
}

}  // namespace synod::diagnosis
