#include "services/recovery/report.h"

#include "absl/strings/str_cat.h"

namespace synod::recovery {
namespace {

absl::string_view DescribeGap(Gap gap) {
  switch (gap) {
    case Gap::kMissing:
      return "this member never received it";
    case Gap::kCorrupt:
      return "the log is corrupt";
    case Gap::kNewerLeader:
      return "this member missed values from a newer leader";
    case Gap::kOverruled:
      return "it was proposed by a deposed leader";
    case Gap::kNone:
      break;
  }
  return "the log ends";
}

std::string FormatPosition(const Report::Position& position) {
  return absl::StrCat("through slot ", position.slot.value(), ", revision ", position.revision);
}

}  // namespace

std::vector<std::string> FormatSummary(const Report& report) {
  std::string accepted = "none";
  if (report.last.slot > report.chosen.slot) {
    accepted =
        absl::StrCat(FormatPosition(report.last), " (commands: ", report.accepted_commands,
                     ", skipped membership changes: ", report.skipped_membership_changes, ")");
  }
  std::string dropped = "none";
  if (report.gap != Gap::kNone) {
    dropped = absl::StrCat("from slot ", report.last.slot.next().value(), ", because ",
                           DescribeGap(report.gap), " (values: ", report.dropped_slots, ")");
  }
  return {absl::StrCat("Member: ", HexId(report.self.id), " of cluster ", HexId(report.cluster),
                       report.self.name.empty() ? "" : absl::StrCat(" (", report.self.name, ")")),
          absl::StrCat("Kept, chosen: ", FormatPosition(report.chosen)),
          absl::StrCat("Kept, accepted but not known to be chosen: ", accepted),
          absl::StrCat("Not kept: ", dropped),
          absl::StrCat("Authentication: ", report.auth_enabled ? "enabled" : "disabled")};
}

std::vector<std::string> FormatWarnings(const Report& report) {
  std::vector<std::string> warnings = report.problems;
  warnings.emplace_back("writes that were acknowledged by the other members alone are lost");
  warnings.emplace_back("writes that were never acknowledged may appear");
  return warnings;
}

}  // namespace synod::recovery
