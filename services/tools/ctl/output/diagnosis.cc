#include "services/tools/ctl/output/diagnosis.h"

#include "absl/strings/str_cat.h"

namespace synod::ctl {

std::string FormatDiagnosis(const cluster::v1::Diagnosis& diagnosis) {
  std::string text = diagnosis.summary() + "\n";
  for (const cluster::v1::Problem& problem : diagnosis.problems()) {
    absl::StrAppend(&text, "\n[", problem.severity(), "] ", problem.title(), "\n");
    if (!problem.detail().empty()) absl::StrAppend(&text, "  Detail: ", problem.detail(), "\n");
    absl::StrAppend(&text, "  Remedy: ", problem.remedy(), "\n");
  }
  return text;
}

const char* DisplayRole(const diagnosis::RosterEntry& entry) {
  using MemberState = diagnosis::RosterEntry::State;
  switch (entry.state) {
    case MemberState::kDown:
      return "down";
    case MemberState::kHidden:
      return "unreachable";
    case MemberState::kStarting:
      return "starting";
    case MemberState::kLeaderless:
      return "leaderless";
    case MemberState::kServing:
      break;
  }
  if (entry.view()->leading()) return "leader";
  return entry.is_voter ? "follower" : "learner";
}

}  // namespace synod::ctl
