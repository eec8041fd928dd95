// synod-corruption-matrix runs every case of the corruption matrix and prints a table of the
// outcomes. See corruption_case.h for the parameters of a case.
#include <array>
#include <functional>
#include <iostream>
#include <string>
#include <vector>

#include "absl/strings/str_format.h"
#include "common/config/flags.h"
#include "tests/sim/corruption/corruption_matrix.h"
#include "tests/sim/exit_codes.h"

namespace {

using synod::sim::CorruptionMatrix;
using synod::sim::kExitSuccess;
using synod::sim::kExitUsage;
using synod::sim::kExitViolation;
using synod::sim::kNumMatrixNodes;
using synod::sim::LossKind;
using synod::sim::MatrixCase;
using synod::sim::Outcome;
using synod::sim::PromiseState;
using synod::sim::SlotContent;

constexpr unsigned kAllNodesUpMask = 7;  // One bit for each of the three nodes.

// A family of cases, consisting of all combinations of these parameters.
struct Family {
  std::string name;
  int num_slots = 0;
  int num_slots_long = 0;  // Number of slots with --long.
  std::vector<SlotContent> slot_contents;
  std::vector<LossKind> loss_kinds = {LossKind::kValue};
  std::vector<PromiseState> promises = {PromiseState::kIntact};
  bool vary_state_loss = false;       // If true, any node may have lost its applied state.
  bool vary_watermarks = true;        // If true, tries both values of MatrixCase::has_watermarks.
  bool require_all_nodes_up = false;  // If true, runs only the cases with all nodes up.
};

std::vector<Family> Families() {
  constexpr SlotContent kNone = SlotContent::kNone;
  constexpr SlotContent kVote = SlotContent::kVote;
  constexpr SlotContent kLostVote = SlotContent::kLostVote;
  std::vector<Family> families;
  families.push_back({.name = "log: intact, corrupt",
                      .num_slots = 3,
                      .num_slots_long = 4,
                      .slot_contents = {kVote, kLostVote},
                      .loss_kinds = {LossKind::kSector},
                      .vary_watermarks = false,
                      .require_all_nodes_up = true});
  families.push_back({.name = "log: intact, corrupt, missing",
                      .num_slots = 2,
                      .num_slots_long = 3,
                      .slot_contents = {kNone, kVote, kLostVote}});
  families.push_back({.name = "log: intact, erased, missing",
                      .num_slots = 2,
                      .num_slots_long = 3,
                      .slot_contents = {kNone, kVote, kLostVote},
                      .loss_kinds = {LossKind::kRecordAndIdentifier}});
  families.push_back({.name = "log: two ballots, learned values",
                      .num_slots = 1,
                      .num_slots_long = 2,
                      .slot_contents = {kNone, kVote, kLostVote, SlotContent::kLearnedValue,
                                        SlotContent::kLostLearnedValue, SlotContent::kOldVote,
                                        SlotContent::kLostOldVote},
                      .loss_kinds = {LossKind::kValue, LossKind::kSector}});
  families.push_back({.name = "log: learned values, erased",
                      .num_slots = 1,
                      .num_slots_long = 2,
                      .slot_contents = {kNone, kVote, kLostVote, SlotContent::kLearnedValue,
                                        SlotContent::kLostLearnedValue},
                      .loss_kinds = {LossKind::kRecordAndIdentifier}});
  families.push_back(
      {.name = "promises: intact, one copy, lost",
       .num_slots = 1,
       .num_slots_long = 2,
       .slot_contents = {kNone, kVote, kLostVote},
       .promises = {PromiseState::kIntact, PromiseState::kOneCopyLost, PromiseState::kLost},
       .vary_watermarks = false});
  families.push_back({.name = "state: intact, lost",
                      .num_slots = 1,
                      .num_slots_long = 2,
                      .slot_contents = {kNone, kVote, kLostVote},
                      .vary_state_loss = true,
                      .vary_watermarks = false});
  return families;
}

// Treats `digits` as a number in the given `base` and increments it. Returns false when the number
// wraps around to zero.
bool IncrementDigits(std::vector<size_t>& digits, size_t base) {
  for (size_t& digit : digits) {
    if (++digit < base) return true;
    digit = 0;
  }
  return false;
}

// Calls `run` for each possible case in the family. Stops early if `run` returns false.
void ForEachCase(const Family& family, bool long_mode,
                 const std::function<bool(const MatrixCase&)>& run) {
  const int slots_per_node = long_mode ? family.num_slots_long : family.num_slots;
  MatrixCase test_case;
  test_case.num_applied_slots = family.vary_state_loss ? 2 : 0;
  bool keep_going = true;
  const auto run_variants = [&] {
    for (const bool has_watermarks : {false, true}) {
      if (has_watermarks && !family.vary_watermarks) continue;
      for (const LossKind loss : family.loss_kinds) {
        for (unsigned up_mask = family.require_all_nodes_up ? kAllNodesUpMask : 1;
             up_mask <= kAllNodesUpMask; ++up_mask) {
          test_case.has_watermarks = has_watermarks;
          test_case.loss = loss;
          test_case.up_mask = up_mask;
          keep_going = keep_going && run(test_case);
        }
      }
    }
  };
  std::vector<size_t> content_digits(static_cast<size_t>(kNumMatrixNodes * slots_per_node));
  do {
    for (size_t node = 0; node < kNumMatrixNodes; ++node) {
      test_case.slot_contents[node].clear();
      for (size_t slot = 0; slot < static_cast<size_t>(slots_per_node); ++slot) {
        test_case.slot_contents[node].push_back(
            family
                .slot_contents[content_digits[node * static_cast<size_t>(slots_per_node) + slot]]);
      }
    }
    if (!IsPossible(test_case)) continue;
    std::vector<size_t> promise_digits(kNumMatrixNodes);
    do {
      for (size_t node = 0; node < kNumMatrixNodes; ++node) {
        test_case.promises[node] = family.promises[promise_digits[node]];
      }
      std::vector<size_t> state_loss_digits(kNumMatrixNodes);
      do {
        for (size_t node = 0; node < kNumMatrixNodes; ++node)
          test_case.state_lost[node] = state_loss_digits[node] != 0;
        run_variants();
      } while (IncrementDigits(state_loss_digits, family.vary_state_loss ? 2 : 1));
    } while (IncrementDigits(promise_digits, family.promises.size()));
  } while (keep_going && IncrementDigits(content_digits, family.slot_contents.size()));
}

using OutcomeCounts = std::array<int, synod::sim::kNumOutcomes>;

void PrintRow(const std::string& name, const OutcomeCounts& counts) {
  int num_cases = 0;
  for (const int count : counts) num_cases += count;
  const auto count_of = [&](Outcome outcome) { return counts[static_cast<size_t>(outcome)]; };
  std::cout << absl::StrFormat("| %s | %d | %d | %d | %d | %d | %d |\n", name, num_cases,
                               count_of(Outcome::kRecovered), count_of(Outcome::kUnavailable),
                               count_of(Outcome::kNotRecovered),
                               count_of(Outcome::kUnexpectedlyRecovered),
                               count_of(Outcome::kUnsafe))
            << std::flush;
}

}  // namespace

int main(int argc, char** argv) {
  bool long_mode = false;
  bool ignore_lost_votes = false;  // Set by --forget.
  bool stop_at_failure = false;
  int max_examples = 3;
  synod::Flags flags("synod-corruption-matrix", "SYNOD_CORRUPTION_MATRIX",
                     "Runs every case of the corruption matrix and prints the outcomes.");
  flags.Add("long", &long_mode, "Use one more log slot in every test case (much slower)");
  flags.Add("forget", &ignore_lost_votes,
            "Inject a bug that treats unreadable log records as never written");
  flags.Add("until-failure", &stop_at_failure, "Stop each family of cases at its first failure");
  flags.Add("examples", &max_examples, "Maximum number of failures to print per family of cases");
  const auto outcome = flags.Parse(argc, argv, synod::ProcessEnvironment());
  if (!outcome.ok()) {
    std::cerr << "synod-corruption-matrix: " << outcome.status().message() << "\n";
    return kExitUsage;
  }
  if (*outcome != synod::FlagsOutcome::kRun) return kExitSuccess;

  std::cout
      << "| family | cases | recovered | correctly unavailable | not recovered | unexpectedly "
         "recovered | unsafe |\n|---|---|---|---|---|---|---|\n";
  OutcomeCounts total{};
  for (const Family& family : Families()) {
    CorruptionMatrix matrix(ignore_lost_votes);
    OutcomeCounts counts{};
    int num_printed = 0;
    ForEachCase(family, long_mode, [&](const MatrixCase& test_case) {
      const Outcome result = matrix.Run(test_case);
      ++counts[static_cast<size_t>(result)];
      ++total[static_cast<size_t>(result)];
      if (result > Outcome::kUnavailable && num_printed++ < max_examples) {
        constexpr const char* kOutcomeNames[] = {"", "", "unexpectedly recovered", "not recovered",
                                                 "unsafe"};
        std::cerr << kOutcomeNames[static_cast<size_t>(result)] << ": " << Describe(test_case)
                  << "\n";
      }
      return result <= Outcome::kUnavailable || !stop_at_failure;
    });
    PrintRow(family.name, counts);
  }
  PrintRow("all", total);
  const bool passed = total[static_cast<size_t>(Outcome::kUnexpectedlyRecovered)] == 0 &&
                      total[static_cast<size_t>(Outcome::kNotRecovered)] == 0 &&
                      total[static_cast<size_t>(Outcome::kUnsafe)] == 0;
  return passed ? kExitSuccess : kExitViolation;
}
