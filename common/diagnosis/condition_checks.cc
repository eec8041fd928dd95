#include "common/diagnosis/condition_checks.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "common/base/byte_size.h"

namespace synod::diagnosis {
namespace {

using cluster::v1::Condition;
using cluster::v1::View;

// A link is normally reestablished within this time after a member starts.
constexpr absl::Duration kReconnectGracePeriod = absl::Seconds(3);

std::string FormatSeconds(double seconds) {
  return FormatRounded(absl::Seconds(std::abs(seconds)));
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
    if (!best || member.view()->applied_slot() > best->view()->applied_slot()) best = &member;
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
    findings.push_back({kind, Severity::kCritical, owner ? owner->name : "",
                        absl::StrCat(name, " alarm active"), DurationIfKnown(condition),
                        owner ? "raised for " + owner->name : "", impact});
  };
  check_alarm("CORRUPT", Kind::kCorruptAlarm, Condition::CORRUPT_ALARM, "writes are rejected");
  check_alarm("NOSPACE", Kind::kNoSpaceAlarm, Condition::NOSPACE_ALARM, "puts are rejected");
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
    const std::string build = view->release().empty()
                                  ? "an earlier release"
                                  : absl::StrCat(view->release(), " (", view->commit(), ")");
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
    if (is_silent || (is_outage && (member.state == kDown || member.state == kLeaderless))) {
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

}  // namespace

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
    case Condition::SLOW_DISK:
      return add(Kind::kSlowDisk, kDegraded, "slow disk on " + name,
                 "a log sync takes " + FormatSeconds(value));
    case Condition::SLOW_REQUESTS:
      return add(Kind::kSlowRequests, kDegraded, "slow requests on " + name,
                 absl::StrFormat("%.0f%% exceed --slow-request-threshold", 100 * value));
    case Condition::HIGH_ERROR_RATE:
      return add(Kind::kHighErrorRate, kDegraded, "requests failing on " + name,
                 absl::StrFormat("%.0f%% end with a server error", 100 * value));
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
    default:
      return;
  }
}

void CheckConditions(const Roster& roster, std::vector<Finding>& findings) {
  CheckReplicatedState(roster, findings);
  CheckVersions(roster, findings);
  for (const auto kind : {Condition::PEER_UNREACHABLE, Condition::SLOW_LINK, Condition::CLOCK_SKEW})
    CheckLinks(roster, kind, findings);
  for (const RosterEntry& member : roster.members) {
    if (member.view() == nullptr) continue;
    for (const Condition& condition : member.view()->conditions()) {
      CheckLocalCondition(member.name, condition, findings);
    }
  }
}

}  // namespace synod::diagnosis
