#include "services/store/kv/check_values.h"

#include <algorithm>
#include <string>
#include <utility>

namespace synod::kv {
namespace {

// Run-length encodes the outcomes, so that the command stays small however many keys it compares.
class OutcomeRecorder {
 public:
  explicit OutcomeRecorder(ValueChecks* checks) : runs_(checks->runs) {}

  // Must be called in ascending order of `index` and `key`.
  void Add(uint32_t index, absl::string_view key, bool holds) {
    using Outcome = ValueChecks::Outcome;
    const Outcome outcome = holds ? Outcome::kHolds : Outcome::kFails;
    const Outcome previous = runs_.empty() ? Outcome::kHolds : runs_.back().outcome;
    if (index_ != index) {
      index_ = index;
      change_count_ = 0;
      if (outcome != previous) runs_.push_back({index, "", outcome});
      return;
    }
    if (outcome == previous || previous == Outcome::kUnknown) return;
    key_bytes_ += key.size();
    if (++change_count_ <= kMaxChanges && key_bytes_ <= kMaxTotalKeyBytes) {
      runs_.push_back({index, std::string(key), outcome});
    } else if (!runs_.empty() && runs_.back().index == index) {
      runs_.back().outcome = Outcome::kUnknown;
    } else {
      runs_.push_back({index, "", Outcome::kUnknown});
    }
  }

 private:
  // A comparison ends at its first failure, so the later outcomes matter only if all earlier
  // failing keys are written before the command is applied.
  static constexpr int kMaxChanges = 16;
  static constexpr size_t kMaxTotalKeyBytes = 32 << 10;

  std::vector<ValueChecks::Run>& runs_;
  int64_t index_ = -1;
  int change_count_ = 0;  // Changes in the current comparison.
  size_t key_bytes_ = 0;
};

}  // namespace

ReadResult<ValueChecks> CheckValues(const ReadView& view, const ValueDependencies& dependencies,
                                    ReadLimits limits) {
  const auto read = [&](const RangeRequest& range, KeyValueSink sink) {
    return limits.is_cancelled() ? Error::kCancelled
                                 : view.Range(range, limits, sink).error_or(Error::kNone);
  };
  ValueChecks checks{.revision = view.revision()};
  OutcomeRecorder recorder(&checks);
  for (uint32_t index = 0; index < dependencies.compares.size(); ++index) {
    const Compare& compare = *dependencies.compares[index];
    const Error error =
        read({.key = compare.key, .range_end = compare.range_end}, [&](const KeyValueView& pair) {
          recorder.Add(index, pair.key, HoldsForValue(compare, pair.value));
        });
    if (error != Error::kNone) return std::unexpected(error);
  }
  // A sort is deferred, so it needs no outcomes. Reading its values now lets the call fail before
  // the write takes effect.
  for (const RangeRequest* sort : dependencies.sorts) {
    // Read the newest revision in place of a future one, which may exist by the time the command is
    // applied.
    const Revision revision = std::min(sort->revision, view.revision());
    const Error error = read({.key = sort->key, .range_end = sort->range_end, .revision = revision},
                             [](const KeyValueView&) {});
    if (IsStorageError(error) || error == Error::kCancelled) return std::unexpected(error);
  }
  return checks;
}

}  // namespace synod::kv
