// Prints the plan and the result of `undo`. Memory does not grow with the number of keys.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_STORE_UNDO_REPORT_H_
#define SYNOD_SERVICES_TOOLS_CTL_STORE_UNDO_REPORT_H_

#include <cstdint>
#include <functional>
#include <map>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/undo/apply.h"
#include "services/tools/undo/plan_file.h"

namespace synod::ctl {

class UndoReport {
 public:
  // With `list_all`, every key is printed at once, as a line of text or JSON. Otherwise, the
  // summaries contain a sample of each kind of change and of each reason for skipping a key.
  UndoReport(bool json, bool list_all) : json_(json), list_all_(list_all), printer_(json) {}

  // `differ` returns the lines to show below each key.
  using Differ = std::function<std::string(const undo::Change&)>;
  void set_differ(Differ differ) { differ_ = std::move(differ); }

  // Prints what applying `plan` with `options` would do. Returns the errors of PlanFile::Walk().
  absl::Status PrintPlan(undo::PlanFile& plan, const undo::ApplyOptions& options);
  // Counts the outcome of a change for the summary that PrintOutcomes() prints.
  void AddOutcome(const undo::Change& change, undo::Outcome outcome);
  void PrintOutcomes();

  int64_t planned_keys() const { return planned_keys_; }
  uint64_t planned_bytes() const { return planned_bytes_; }
  int64_t applied_keys() { return CountOf(undo::Outcome::kApplied); }
  int64_t skipped_keys() const { return skipped_keys_; }
  ResultPrinter& printer() { return printer_; }

 private:
  int64_t CountOf(undo::Outcome outcome) { return outcomes_[outcome]; }
  // `ordinal` counts the keys with `label`, starting at 1.
  void AddKey(const undo::Change& change, const char* label, int64_t ordinal);
  void PrintSample(const char* field, int64_t total_keys);

  const bool json_;
  const bool list_all_;
  ResultPrinter printer_;
  Differ differ_;
  int64_t planned_keys_ = 0;
  uint64_t planned_bytes_ = 0;
  int64_t skipped_keys_ = 0;
  std::map<undo::Outcome, int64_t> outcomes_;
  Json sample_ = Json::array();
  std::string sample_text_;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_STORE_UNDO_REPORT_H_
