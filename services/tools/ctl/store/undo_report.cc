#include "services/tools/ctl/store/undo_report.h"

#include <algorithm>
#include <iostream>
#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "common/base/escaping.h"
#include "common/base/status_macros.h"
#include "services/tools/ctl/output/table.h"

namespace synod::ctl {
namespace {

constexpr int64_t kSampledKeysPerLabel = 5;

// Indexed by undo::Change::Kind and by undo::Outcome.
constexpr const char* kChangeLabels[] = {"restore", "revert", "delete"};
constexpr const char* kOutcomeLabels[] = {"applied",   "already_applied", "conflict",
                                          "leased",    "lease_ended",     "lease_denied",
                                          "too_large", "repeated",        "compacted"};

const char* ExplainSkipped(undo::Outcome outcome) {
  switch (outcome) {
    case undo::Outcome::kApplied:
    case undo::Outcome::kAlreadyApplied:
      break;
    case undo::Outcome::kConflict:
      return "changed after the plan was made; a new plan would include them";
    case undo::Outcome::kLeased:
      return "may be in use as locks, because of a live lease; --include-leased changes them too";
    case undo::Outcome::kLeaseEnded:
      return "had a lease that has ended; --drop-ended-leases writes them without it";
    case undo::Outcome::kLeaseDenied:
      return "need write permission for all keys of their lease";
    case undo::Outcome::kTooLarge:
      return "exceeded the nodes' --max-request-bytes; raise it and apply the plan again";
    case undo::Outcome::kRepeated:
      return "may have been restored by an earlier run and changed since, which the compacted "
             "history no longer shows; to restore them again, delete the plan's .applied file";
    case undo::Outcome::kCompacted:
      return "may have been written and deleted by another client since the plan was made, which "
             "the "
             "compacted history no longer shows; --allow-compacted restores them";
  }
  return nullptr;
}

const char* LeaseNote(const undo::Change& change) {
  if (change.AffectsLiveLease()) return " (live lease)";
  return change.lease_ended ? " (lease ended)" : "";
}

}  // namespace

absl::Status UndoReport::PrintPlan(undo::PlanFile& plan, const undo::ApplyOptions& options) {
  const undo::PlanInfo& info = plan.info();
  printer_.Add({{"prefix", absl::Base64Escape(info.prefix)},
                {"exact", info.is_exact},
                {"target_revision", info.target_revision}},
               absl::StrCat("Plan to return ", info.is_exact ? "the key " : "",
                            info.prefix.empty() ? "all keys" : QuoteForShell(info.prefix),
                            " to revision ", info.target_revision, ":\n"));
  int64_t counts[std::size(kChangeLabels)] = {};
  int64_t with_ended_lease = 0;
  int64_t with_live_lease = 0;
  RETURN_IF_ERROR(plan.Walk([&](const undo::Change& change) {
    ++planned_keys_;
    planned_bytes_ += change.bytes();
    if (options.Excludes(change)) {
      AddKey(change, "skip", ++with_live_lease);
    } else {
      const auto kind = static_cast<size_t>(change.kind);
      AddKey(change, kChangeLabels[kind], ++counts[kind]);
      with_ended_lease += change.lease_ended;
    }
    return absl::OkStatus();
  }));
  PrintSample("sample", planned_keys_);
  const auto [restores, reverts, deletes] = counts;
  printer_.Add(
      {{"restore", restores}, {"revert", reverts}, {"delete", deletes}, {"bytes", planned_bytes_}},
      absl::StrCat(restores, " to restore, ", reverts, " to revert, ", deletes, " to delete (",
                   FormatBytes(planned_bytes_), ")\n"));
  const std::string lease_note =
      absl::StrCat(with_ended_lease, " of them ", ExplainSkipped(undo::Outcome::kLeaseEnded), "\n");
  printer_.Add({{"with_ended_lease", with_ended_lease}}, with_ended_lease > 0 ? lease_note : "");
  const std::string skip_note = absl::StrCat(with_live_lease, " to skip, which ",
                                             ExplainSkipped(undo::Outcome::kLeased), "\n");
  printer_.Add({{"skip", with_live_lease}}, with_live_lease > 0 ? skip_note : "");
  return absl::OkStatus();
}

void UndoReport::AddOutcome(const undo::Change& change, undo::Outcome outcome) {
  const int64_t ordinal = ++outcomes_[outcome];
  if (ExplainSkipped(outcome) == nullptr) return;
  ++skipped_keys_;
  AddKey(change, kOutcomeLabels[static_cast<size_t>(outcome)], ordinal);
}

void UndoReport::PrintOutcomes() {
  PrintSample("skipped_sample", skipped_keys_);
  printer_.Add({{"skipped", skipped_keys_}},
               absl::StrCat(CountOf(undo::Outcome::kApplied), " applied, ",
                            CountOf(undo::Outcome::kAlreadyApplied), " already applied, ",
                            skipped_keys_, " skipped\n"));
  for (size_t i = 0; i < std::size(kOutcomeLabels); ++i) {
    const int64_t count = CountOf(static_cast<undo::Outcome>(i));
    const char* const reason = ExplainSkipped(static_cast<undo::Outcome>(i));
    printer_.Add({{kOutcomeLabels[i], count}}, count > 0 && reason != nullptr
                                                   ? absl::StrCat(count, " of them ", reason, "\n")
                                                   : "");
  }
}

void UndoReport::AddKey(const undo::Change& change, const char* label, int64_t ordinal) {
  if (!list_all_ && ordinal > kSampledKeysPerLabel) return;
  const std::string diff = differ_ ? differ_(change) : "";
  const std::string line =
      absl::StrFormat("  %-8s %s%s\n%s", label, QuoteForShell(change.key), LeaseNote(change), diff);
  Json item = {{"type", label}, {"key", absl::Base64Escape(change.key)}};
  if (differ_) item["diff"] = diff;
  if (change.lease_ended) item["lease_ended"] = true;
  if (list_all_) {
    std::cout << (json_ ? FormatJson(item) + "\n" : line);
    return;
  }
  sample_.push_back(std::move(item));
  sample_text_ += line;
}

void UndoReport::PrintSample(const char* field, int64_t total_keys) {
  if (list_all_) return;
  if (const int64_t omitted = total_keys - std::ssize(sample_); omitted > 0)
    absl::StrAppend(&sample_text_, "  and ", omitted, " more (--list shows all)\n");
  printer_.Add({{field, std::exchange(sample_, Json::array())}}, std::exchange(sample_text_, {}));
}

}  // namespace synod::ctl
