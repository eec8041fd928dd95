// synod-corruption-matrix runs every case of the corruption matrix and prints a table of the
// outcomes.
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

using synod::sim::Copy;
using synod::sim::CorruptionMatrix;
using synod::sim::kExitSuccess;
using synod::sim::kExitUsage;
using synod::sim::kExitViolation;
using synod::sim::kMatrixNodes;
using synod::sim::Loss;
using synod::sim::MatrixCase;
using synod::sim::Outcome;
using synod::sim::Promises;

constexpr unsigned kAllUp = 7;

// A family of cases, consisting of all combinations of these parameters.
struct Family {
  std::string name;
  int slots = 0;
  int long_slots = 0;  // Number of slots with --long.
  std::vector<Copy> copies;
  std::vector<Loss> losses = {Loss::kValue};
  std::vector<Promises> promises = {Promises::kIntact};
  bool states = false;  // If true, the state holds two slots and any node may have lost it.
  bool hints = true;    // If true, runs each case with and without hints.
  bool all_up = false;  // If true, runs only the cases with all nodes up.
};

std::vector<Family> Families() {
  constexpr Copy kNone = Copy::kNone;
  constexpr Copy kVote = Copy::kVote;
  constexpr Copy kLostVote = Copy::kLostVote;
  std::vector<Family> families;
  families.push_back({.name = "log: intact, corrupt",
                      .slots = 3,
                      .long_slots = 4,
                      .copies = {kVote, kLostVote},
                      .losses = {Loss::kSector},
                      .hints = false,
                      .all_up = true});
  families.push_back({.name = "log: intact, corrupt, missing",
                      .slots = 2,
                      .long_slots = 3,
                      .copies = {kNone, kVote, kLostVote}});
  families.push_back({.name = "log: intact, erased, missing",
                      .slots = 2,
                      .long_slots = 3,
                      .copies = {kNone, kVote, kLostVote},
                      .losses = {Loss::kNoTrace}});
  families.push_back({.name = "log: two ballots, learned values",
                      .slots = 1,
                      .long_slots = 2,
                      .copies = {kNone, kVote, kLostVote, Copy::kLearned, Copy::kLostLearned,
                                 Copy::kOldVote, Copy::kLostOldVote},
                      .losses = {Loss::kValue, Loss::kSector}});
  families.push_back({.name = "log: learned values, erased",
                      .slots = 1,
                      .long_slots = 2,
                      .copies = {kNone, kVote, kLostVote, Copy::kLearned, Copy::kLostLearned},
                      .losses = {Loss::kNoTrace}});
  families.push_back({.name = "promises: intact, one copy, lost",
                      .slots = 1,
                      .long_slots = 2,
                      .copies = {kNone, kVote, kLostVote},
                      .promises = {Promises::kIntact, Promises::kOneCopy, Promises::kLost},
                      .hints = false});
  families.push_back({.name = "state: intact, lost",
                      .slots = 1,
                      .long_slots = 2,
                      .copies = {kNone, kVote, kLostVote},
                      .states = true,
                      .hints = false});
  return families;
}

// Increments `digits` as a number in `base`. Returns false when it wraps around.
bool Advance(std::vector<size_t>& digits, size_t base) {
  for (size_t& digit : digits) {
    if (++digit < base) return true;
    digit = 0;
  }
  return false;
}

// Calls `run` for each possible case of the family until `run` returns false.
void ForEachCase(const Family& family, bool long_form,
                 const std::function<bool(const MatrixCase&)>& run) {
  const int slots = long_form ? family.long_slots : family.slots;
  MatrixCase c;
  c.state_slots = family.states ? 2 : 0;
  bool keep_going = true;
  const auto with_copies = [&] {
    for (const bool hints : {false, true}) {
      if (hints && !family.hints) continue;
      for (const Loss loss : family.losses) {
        for (unsigned up = family.all_up ? kAllUp : 1; up <= kAllUp; ++up) {
          c.hints = hints;
          c.loss = loss;
          c.up = up;
          keep_going = keep_going && run(c);
        }
      }
    }
  };
  std::vector<size_t> copies(static_cast<size_t>(kMatrixNodes * slots));
  do {
    for (size_t node = 0; node < kMatrixNodes; ++node) {
      c.copies[node].clear();
      for (size_t slot = 0; slot < static_cast<size_t>(slots); ++slot) {
        c.copies[node].push_back(family.copies[copies[node * static_cast<size_t>(slots) + slot]]);
      }
    }
    if (!IsPossible(c)) continue;
    std::vector<size_t> promises(kMatrixNodes);
    do {
      for (size_t node = 0; node < kMatrixNodes; ++node) {
        c.promises[node] = family.promises[promises[node]];
      }
      std::vector<size_t> lost(kMatrixNodes);
      do {
        for (size_t node = 0; node < kMatrixNodes; ++node) c.state_lost[node] = lost[node] != 0;
        with_copies();
      } while (Advance(lost, family.states ? 2 : 1));
    } while (Advance(promises, family.promises.size()));
  } while (keep_going && Advance(copies, family.copies.size()));
}

using Counts = std::array<int, synod::sim::kOutcomes>;

void PrintRow(const std::string& name, const Counts& counts) {
  int cases = 0;
  for (const int count : counts) cases += count;
  const auto of = [&](Outcome outcome) { return counts[static_cast<size_t>(outcome)]; };
  std::cout << absl::StrFormat("| %s | %d | %d | %d | %d | %d | %d |\n", name, cases,
                               of(Outcome::kRecovered), of(Outcome::kUnavailable),
                               of(Outcome::kNotRecovered), of(Outcome::kUnexpectedlyRecovered),
                               of(Outcome::kUnsafe))
            << std::flush;
}

}  // namespace

int main(int argc, char** argv) {
  bool long_form = false;
  bool forget = false;
  bool stop_at_failure = false;
  int examples = 3;
  synod::Flags flags("synod-corruption-matrix", "SYNOD_CORRUPTION_MATRIX",
                     "Runs every case of the corruption matrix and prints the outcomes.");
  flags.Add("long", &long_form, "Add one slot to each family (much slower)");
  flags.Add("forget", &forget, "Inject a bug: treat unreadable records as never written");
  flags.Add("until-failure", &stop_at_failure, "Stop each family at its first failing case");
  flags.Add("examples", &examples, "Number of failing cases to print per family");
  const auto outcome = flags.Parse(argc, argv, synod::ProcessEnvironment());
  if (!outcome.ok()) {
    std::cerr << "synod-corruption-matrix: " << outcome.status().message() << "\n";
    return kExitUsage;
  }
  if (*outcome != synod::FlagsOutcome::kRun) return kExitSuccess;

  std::cout
      << "| family | cases | recovered | correctly unavailable | not recovered | unexpectedly "
         "recovered | unsafe |\n|---|---|---|---|---|---|---|\n";
  Counts total{};
  for (const Family& family : Families()) {
    CorruptionMatrix matrix(forget);
    Counts counts{};
    int shown = 0;
    ForEachCase(family, long_form, [&](const MatrixCase& c) {
      const Outcome result = matrix.Run(c);
      ++counts[static_cast<size_t>(result)];
      ++total[static_cast<size_t>(result)];
      if (result > Outcome::kUnavailable && shown++ < examples) {
        constexpr const char* kNames[] = {"", "", "unexpectedly recovered", "not recovered",
                                          "unsafe"};
        std::cerr << kNames[static_cast<size_t>(result)] << ": " << Describe(c) << "\n";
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
