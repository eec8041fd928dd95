// The kinds of problems, their remedies, and the conversion of a list of problems into a verdict.
//
// Thread safety: the functions are pure.
#ifndef SYNOD_COMMON_DIAGNOSIS_FINDINGS_H_
#define SYNOD_COMMON_DIAGNOSIS_FINDINGS_H_

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/string_view.h"
#include "absl/time/time.h"
#include "synod/cluster/v1/diagnosis.pb.h"

namespace synod::diagnosis {

// See Diagnosis.verdict. The numeric values are exported as a metric.
enum class Severity : uint8_t { kHealthy = 0, kWarning = 1, kDegraded = 2, kCritical = 3 };

// Parses Diagnosis.verdict or Problem.severity. An unknown name yields kCritical.
Severity ParseSeverity(absl::string_view name);

// Problems of equal severity are listed in this order, which puts causes before their symptoms.
enum class Kind : uint8_t {
  kSplitBrain,
  kNoQuorum,
  kShardStopped,
  kCorruptAlarm,
  kNoSpaceAlarm,
  kSwitchInterrupted,
  kShardUnreachable,
  kRootUnreachable,
  kRangeFrozen,
  kMemberDown,
  kMemberNotStarted,
  kLeaderElection,
  kMemberDroppedOut,
  kMemberIsolated,
  kMemberStalled,
  kMemberDamaged,
  kFailingDisk,
  kLinkDown,
  kSlowDisk,
  kSlowLink,
  kCatchUpBlocked,
  kMemberLagging,
  kBackendUnavailable,
  kHighErrorRate,
  kSlowRequests,
  kDamageRepaired,
  kLimitReached,
  kUncompactedHistory,
  kLowDiskSpace,
  kNearQuota,
  kCertificateExpiring,
  kClockSkew,
  kPeerUrlChanged,
  kMixedVersions,
  kStandby,
  kMoveFailing,
  kStaleBackup,
  kStaleArchive,
  kReloadRejected,
  kDiscoveryFailing,
  kRegistryEmpty,
  kRegistrationsExpired,
  kRegistrationInvalid,
  kRouteFailing,
  kPoolOverloaded,
  kRateLimited,
  kBackendDrained,
  kUnusedAddress,
  kMembersUnchecked,
};

// A problem. See the Problem message for the meaning of the fields.
struct Finding {
  Kind kind;
  Severity severity;
  std::string member;
  std::string title;  // Without the duration.
  std::optional<absl::Duration> duration = {};
  std::string detail = {};
  std::string impact = {};  // Appended to the summary if this is the most severe problem.
  std::string remedy = {};  // If not empty, replaces the usual remedy of `kind`.
};

// Sorts the findings and adds the remedies. `healthy_summary` is used if there are no findings.
cluster::v1::Diagnosis Summarize(std::vector<Finding> findings, absl::string_view healthy_summary);

// Returns the duration in one unit, such as "120 ms", "1.5 s", "40 s", "3 min", "5 h" or "12 days".
std::string FormatRounded(absl::Duration duration);

}  // namespace synod::diagnosis

#endif  // SYNOD_COMMON_DIAGNOSIS_FINDINGS_H_
