#include "common/diagnosis/findings.h"

#include <algorithm>
#include <array>
#include <tuple>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "common/base/utf8.h"

namespace synod::diagnosis {
namespace {

constexpr std::array kSeverityNames = {"healthy", "warning", "degraded", "critical"};

struct KindInfo {
  Kind kind;
  const char* name;
  const char* remedy;
  bool title_has_own_time = false;  // If true, the duration is not appended to the title.
};

constexpr KindInfo kKinds[] = {
    {Kind::kSplitBrain, "split_brain",
     "Stop the nodes of the unintended cluster, or correct the list of addresses."},
    {Kind::kNoQuorum, "no_quorum",
     "Check that a majority of the voters are running, can reach each other and have working "
     "disks. If their data is lost, follow the disaster recovery guide."},
    {Kind::kShardStopped, "shard_stopped",
     "Stop its members and keep their data directories. If the current volumes still exist, start "
     "from them. Otherwise, see 'A shard has stopped' in docs/operating/recovery.md."},
    {Kind::kCorruptAlarm, "corrupt_alarm",
     "Replace the corrupt member, then run 'synodctl alarm disarm'."},
    {Kind::kNoSpaceAlarm, "nospace_alarm",
     "Free space with 'synodctl compaction' and 'synodctl defrag --cluster', or enlarge the "
     "volume or --quota-backend-bytes. Then run 'synodctl alarm disarm'."},
    {Kind::kSwitchInterrupted, "switch_interrupted",
     "Repeat 'synodctl migrate --follow=ENDPOINTS --switch', or replace --switch with --abort."},
    {Kind::kShardUnreachable, "shard_unreachable",
     "Restore the shard's quorum. If it has one, check the network and the certificates between "
     "the client ports of the root and the shard. If its data is lost, see 'Restore one shard' in "
     "docs/operating/recovery.md."},
    {Kind::kRootUnreachable, "root_unreachable",
     "Restore the root's quorum. If it has one, check that the shard can reach the root's "
     "--advertise-client-urls and trusts its certificates."},
    {Kind::kRangeFrozen, "range_frozen",
     "Restore the root's quorum and its connection to the shard. Only the root can end a freeze."},
    {Kind::kMemberDown, "member_down",
     "Read the member's log and restart it. If its data is lost, replace the member."},
    {Kind::kMemberNotStarted, "member_not_started",
     "Start the new member with the settings that 'synodctl member add' printed. If it is running, "
     "check its peer URL and certificate. If it is not needed, run 'synodctl member remove'."},
    {Kind::kLeaderElection, "leader_election", "Wait. Calls resume when the election ends."},
    {Kind::kMemberDroppedOut, "member_dropped_out",
     "Free up space on the member's volume, or raise its limit on open files. It then returns by "
     "itself."},
    {Kind::kMemberIsolated, "member_isolated",
     "Check the member's network, peer URL and peer certificate. Its log shows the connection "
     "errors."},
    {Kind::kMemberStalled, "member_stalled",
     "Check the member's disk and the kernel log. The member recovers when the operation ends."},
    {Kind::kMemberDamaged, "member_damaged",
     "Keep the data directory, and start any member that is down. The log names the keys of lost "
     "values, and the command that saves the readable keys if no member is intact. See "
     "docs/operating/recovery.md."},
    {Kind::kFailingDisk, "failing_disk", "Take a backup, then replace the member's disk."},
    {Kind::kLinkDown, "link_down",
     "Check that both members are running and can reach each other's peer URL."},
    {Kind::kSlowDisk, "slow_disk",
     "Look for other users of the disk, or move the data directory to a dedicated SSD."},
    {Kind::kSlowLink, "slow_link",
     "Check the network and the CPU load. If the distance is intended, raise --heartbeat-interval "
     "above the round-trip time and --election-timeout with it."},
    {Kind::kCatchUpBlocked, "catch_up_blocked",
     "Add the bandwidth or disk space that is lacking, or reduce the writes until the member has "
     "caught up."},
    {Kind::kMemberLagging, "member_lagging",
     "Wait if the member has just started. Otherwise, check its disk, CPU and network."},
    {Kind::kBackendUnavailable, "backend_unavailable",
     "Check that the server is running and healthy, and that its address is correct and "
     "reachable."},
    {Kind::kHighErrorRate, "high_error_rate",
     "Find the status codes in the console and read the logs. In case of overload, reduce the "
     "load."},
    {Kind::kSlowRequests, "slow_requests",
     "Look for 'slow request' in the members' logs, and run 'synodctl paxos trace'. If the members "
     "are fast, check the balancer's CPU and network."},
    {Kind::kDamageRepaired, "damage_repaired",
     "Check the kernel log and the disk's SMART data. The warning ends within 24 hours.",
     /*title_has_own_time=*/true},
    {Kind::kLimitReached, "limit_reached",
     "Search the member's log for the limit to find the client, and see docs/reference/limits.md.",
     /*title_has_own_time=*/true},
    {Kind::kUncompactedHistory, "uncompacted_history",
     "Set --auto-compaction-retention on all members, or run 'synodctl compaction' regularly."},
    {Kind::kLowDiskSpace, "low_disk_space",
     "Enlarge the volume, or free space with 'synodctl compaction' and "
     "'synodctl defrag --cluster'."},
    {Kind::kNearQuota, "near_quota",
     "Free space with 'synodctl compaction' and 'synodctl defrag --cluster', or raise "
     "--quota-backend-bytes."},
    {Kind::kCertificateExpiring, "certificate_expiring",
     "Replace the file. The program reloads it without a restart.", /*title_has_own_time=*/true},
    {Kind::kClockSkew, "clock_skew",
     "Synchronize the clocks with NTP. Skew affects the expiry of tokens and certificates."},
    {Kind::kPeerUrlChanged, "peer_url_changed",
     "If the member has moved, run 'synodctl member update NAME --peer-urls=URL'. Otherwise, "
     "correct its --initial-advertise-peer-urls and --initial-cluster."},
    {Kind::kMixedVersions, "mixed_versions", "Finish the upgrade or roll it back."},
    {Kind::kStandby, "standby",
     "Keep 'synodctl migrate --follow=ENDPOINTS' running, and check the lag in its output."},
    {Kind::kMoveFailing, "move_failing",
     "Check the load and the health of both shards, or run 'synodctl shard abort'."},
    {Kind::kStaleBackup, "stale_backup",
     "Run 'synodctl snapshot save' and check the backup schedule. If another tool takes the "
     "backups, set --max-backup-age=0."},
    {Kind::kStaleArchive, "stale_archive",
     "Start 'synodctl backup run', or read its log. If you no longer use it, run 'synodctl backup "
     "detach'."},
    {Kind::kReloadRejected, "reload_rejected",
     "Correct the configuration file, or start the backends that it needs, and reload it. If a key "
     "requires a restart, restart the server instead."},
    {Kind::kDiscoveryFailing, "discovery_failing",
     "Check the DNS name, or the registry and the permission to read it. The last known backends "
     "stay in use, unless the name no longer exists."},
    {Kind::kRegistryEmpty, "registry_empty",
     "Register the backends under that prefix. For keys that start with a slash, write four "
     "slashes, as in etcd:////services/a."},
    {Kind::kRegistrationsExpired, "registrations_expired",
     "Make the backends register again, for example by restarting them. A service should do so "
     "whenever its lease ends."},
    {Kind::kRegistrationInvalid, "registration_invalid",
     "Correct the value, or delete the key. See 'Service registration' in docs/balancer/pools.md."},
    {Kind::kRouteFailing, "route_failing",
     "Compare the path with the names in the routes and with the pool's services. Behind an "
     "ingress, set backend-authority."},
    {Kind::kPoolOverloaded, "pool_overloaded",
     "Add backends, or find the client that sends the most calls and give its route a rateLimit."},
    {Kind::kRateLimited, "rate_limited",
     "Find the client in the balancer's log. Reduce its calls, or raise the route's rateLimit."},
    {Kind::kBackendDrained, "backend_drained",
     "Run 'synodctl lb undrain' when the maintenance is complete, or change the registration."},
    {Kind::kUnusedAddress, "unused_address",
     "Start the server, or remove the address from --endpoints or --backends."},
    {Kind::kMembersUnchecked, "members_unchecked",
     "List every member's address, or log in (synodctl --user, synod-balancer --backend-user). A "
     "login requires a quorum."},
};

static_assert(std::size(kKinds) == static_cast<size_t>(Kind::kMembersUnchecked) + 1);
static_assert(std::ranges::is_sorted(kKinds, {}, &KindInfo::kind));

// Names and errors come from other programs, and the result may be printed to a terminal.
std::string Printable(const std::string& text) {
  const bool is_safe = IsUtf8(text) && std::ranges::none_of(text, absl::ascii_iscntrl);
  return is_safe ? text : absl::CHexEscape(text);
}

void FillProblem(const Finding& finding, cluster::v1::Problem& problem) {
  const KindInfo& info = kKinds[static_cast<size_t>(finding.kind)];
  problem.set_kind(info.name);
  problem.set_severity(kSeverityNames[static_cast<size_t>(finding.severity)]);
  problem.set_member(Printable(finding.member));
  problem.set_title(Printable(finding.title));
  problem.set_detail(Printable(finding.detail));
  problem.set_remedy(finding.remedy.empty() ? info.remedy : finding.remedy);
  if (!finding.duration) return;
  problem.set_duration_ms(static_cast<uint64_t>(absl::ToInt64Milliseconds(*finding.duration)));
  if (info.title_has_own_time || *finding.duration < absl::Seconds(1)) return;
  absl::StrAppend(problem.mutable_title(), " for ",
                  FormatRounded(absl::Trunc(*finding.duration, absl::Seconds(1))));
}

}  // namespace

Severity ParseSeverity(absl::string_view name) {
  for (size_t i = 0; i < kSeverityNames.size(); ++i) {
    if (name == kSeverityNames[i]) return static_cast<Severity>(i);
  }
  return Severity::kCritical;
}

cluster::v1::Diagnosis Summarize(std::vector<Finding> findings, absl::string_view healthy_summary) {
  std::stable_sort(findings.begin(), findings.end(), [](const Finding& a, const Finding& b) {
    return std::tie(b.severity, a.kind, a.member) < std::tie(a.severity, b.kind, b.member);
  });
  cluster::v1::Diagnosis diagnosis;
  for (const Finding& finding : findings) FillProblem(finding, *diagnosis.add_problems());
  diagnosis.set_verdict(findings.empty() ? kSeverityNames[0] : diagnosis.problems(0).severity());

  std::string summary = diagnosis.verdict() + ": ";
  summary[0] = absl::ascii_toupper(static_cast<unsigned char>(summary[0]));
  if (findings.empty()) {
    absl::StrAppend(&summary, healthy_summary);
  } else {
    summary += diagnosis.problems(0).title();
    if (!findings[0].impact.empty()) absl::StrAppend(&summary, "; ", findings[0].impact);
  }
  diagnosis.set_summary(Printable(summary));
  return diagnosis;
}

std::string FormatRounded(absl::Duration duration) {
  const double seconds = absl::ToDoubleSeconds(duration);
  if (seconds < 1) return absl::StrFormat("%.0f ms", seconds * 1000);
  if (seconds < 10) return absl::StrFormat("%.2g s", seconds);
  if (duration < absl::Minutes(2)) return absl::StrFormat("%.0f s", seconds);
  if (duration < absl::Hours(2)) return absl::StrCat(absl::ToInt64Minutes(duration), " min");
  if (duration < absl::Hours(48)) return absl::StrCat(absl::ToInt64Hours(duration), " h");
  return absl::StrCat(absl::ToInt64Hours(duration) / 24, " days");
}

}  // namespace synod::diagnosis
