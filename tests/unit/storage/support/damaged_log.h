// A fixture that writes a log with several segments, which the test then corrupts. The fixture also
// checks the invariants that must hold after recovery.
#ifndef SYNOD_TESTS_UNIT_STORAGE_SUPPORT_DAMAGED_LOG_H_
#define SYNOD_TESTS_UNIT_STORAGE_SUPPORT_DAMAGED_LOG_H_

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "services/storage/log/acceptor_log.h"
#include "services/storage/log/log_files.h"
#include "tests/support/disk/fault_env.h"
#include "tests/unit/storage/support/log_model.h"

namespace synod::storage {

inline AcceptorLogOptions DamagedLogOptions() {
  AcceptorLogOptions options;
  options.dir = "log";
  options.cluster = ClusterId(1);
  options.node = NodeId(1);
  options.segment_bytes = 16 << 10;
  options.spare_segments = 0;
  return options;
}

inline std::string RecordsFile(uint64_t segment) {
  return RecordsPath("log", segment);
}
inline std::string IdentifiersFile(uint64_t segment) {  // Holds a copy of each record's metadata.
  return IdentifiersPath("log", segment);
}

// The result of opening a damaged log.
struct RecoveryOutcome {
  bool intact = false;           // No record is missing.
  paxos::Ballot lost_through;    // See LogState::lost_through.
  size_t num_unknown_votes = 0;  // Number of slots that are reported to have lost a record.
};

class DamagedLogTest : public ::testing::Test {
 protected:
  // Writes three segments. They contain votes and learned values. Some slots have a second vote
  // with a higher ballot. Some batches have one record and others have several. The last batch is
  // large.
  DamagedLogTest() {
    auto log = AcceptorLog::Open(&env_, DamagedLogOptions()).value();
    Write(*log, {Promise(3)});
    for (uint64_t slot = 1; slot <= 16; ++slot) {
      Write(*log, {Accepted(slot, 3, ValueOf(slot, 900), slot / 2)});
    }
    Write(*log, {Accepted(9, 5, ValueOf(109, 300), 8), Accepted(10, 5, ValueOf(110, 300), 8),
                 Accepted(11, 5, ValueOf(111, 300), 8)});
    for (uint64_t slot = 9; slot <= 12; ++slot) {
      Write(*log, {Learned(slot, ValueOf(200 + slot, 600))});
    }
    Write(*log, {Accepted(14, 6, ValueOf(314, 500), 12)});
    Write(*log, {Learned(13, ValueOf(213, 600)), Accepted(15, 6, ValueOf(315, 500), 14)});
    for (uint64_t slot = 17; slot <= 20; ++slot) {
      Write(*log, {Accepted(slot, 6, ValueOf(slot, 700), 14)});
    }
    Write(*log, {Accepted(21, 6, ValueOf(21, 2000), 15)});
    EXPECT_EQ(env_.Paths().size(), 3 + 2 * 4)
        << "expected three used segments and one preallocated segment";
  }

  void Write(AcceptorLog& log, const std::vector<paxos::Record>& records) {
    model_.records.insert(model_.records.end(), records.begin(), records.end());
    EXPECT_TRUE(log.Append(records).ok());
    EXPECT_TRUE(log.Sync().ok());
  }

  // Opens the log in `env` and checks that no record was lost silently. Returns nullopt if the log
  // fails to open.
  std::optional<RecoveryOutcome> CheckRecovery(FaultEnv& env, const std::string& label) {
    SCOPED_TRACE(label);
    const auto log = AcceptorLog::Open(&env, DamagedLogOptions());
    if (!log.ok()) {
      EXPECT_TRUE(absl::IsDataLoss(log.status()) || absl::IsFailedPrecondition(log.status()))
          << log.status();
      return std::nullopt;
    }
    return CheckRecovery(**log);
  }

  RecoveryOutcome CheckRecovery(const AcceptorLog& log) {
    const ModelState expected = model_.Replay(model_.records.size());
    const LogState state = log.State();
    EXPECT_EQ(state.promised, expected.promised);
    std::map<Slot, paxos::Ballot> unknown_bounds;
    for (const auto& vote : state.unknown_votes) unknown_bounds[vote.slot] = vote.bound;
    std::map<Slot, paxos::AcceptedValue> recovered;
    const auto values = log.ReadAbove(Slot());
    EXPECT_TRUE(values.ok()) << values.status();
    for (const auto& value : *values) recovered[value.slot] = value;

    RecoveryOutcome outcome{true, state.lost_through, unknown_bounds.size()};
    for (const auto& [slot, expected_vote] : expected.slots) {
      const auto it = recovered.find(slot);
      const bool is_intact = it != recovered.end() && it->second.ballot == expected_vote.ballot &&
                             it->second.value == expected_vote.value;
      if (is_intact) continue;
      outcome.intact = false;
      const paxos::Ballot highest_vote_ballot = HighestVoteBallot(slot);
      const bool votes_reported =
          (it != recovered.end() && it->second.ballot == highest_vote_ballot) ||
          (unknown_bounds.contains(slot) && unknown_bounds[slot] >= highest_vote_ballot);
      EXPECT_TRUE((unknown_bounds.contains(slot) && votes_reported) ||
                  state.lost_through == expected.promised)
          << "slot " << slot << " was silently lost";
      if (it != recovered.end()) {
        EXPECT_TRUE(unknown_bounds.contains(slot) || slot > state.chosen_hint)
            << "slot " << slot << ": a stale vote is treated as chosen";
      }
    }
    for (const auto& [slot, value] : recovered) EXPECT_TRUE(WasWritten(value)) << slot;
    for (Slot slot = state.truncated_through.next(); slot <= state.chosen_hint; ++slot) {
      EXPECT_TRUE(recovered.contains(slot) || unknown_bounds.contains(slot))
          << "slot " << slot << " was silently lost";
    }
    EXPECT_TRUE(outcome.intact || !log.damage().empty()) << "data loss was not reported";
    return outcome;
  }

  paxos::Ballot HighestVoteBallot(Slot slot) const {
    paxos::Ballot highest;
    for (const paxos::Record& record : model_.records) {
      const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record);
      if (accepted && accepted->slot == slot) highest = std::max(highest, accepted->ballot);
    }
    return highest;
  }

  bool WasWritten(const paxos::AcceptedValue& value) const {
    for (const paxos::Record& record : model_.records) {
      const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record);
      if (accepted && accepted->slot == value.slot && accepted->ballot == value.ballot) return true;
      const auto* learned = std::get_if<paxos::LearnedRecord>(&record);
      if (learned && learned->slot == value.slot && !value.ballot) return true;
    }
    return false;
  }

  // Simulates a repair: writes a new vote or a learned value to every slot that was reported as
  // lost, and appends a Repaired record. Then verifies that the log is writable and that no loss is
  // reported after restarts.
  void RepairAndVerify(FaultEnv& env, const std::string& label) {
    SCOPED_TRACE(label);
    LogModel model = model_;
    auto log = AcceptorLog::Open(&env, DamagedLogOptions()).value();
    std::vector<paxos::Record> repairs = {Promise(9)};
    for (const auto& vote : log->State().unknown_votes) {
      const uint64_t slot = vote.slot.value();
      repairs.push_back(slot % 2 ? Accepted(slot, 9, ValueOf(900 + slot))
                                 : Learned(slot, ValueOf(900 + slot)));
    }
    repairs.push_back(Repaired());
    ASSERT_TRUE(log->Append(repairs).ok());
    ASSERT_TRUE(log->Sync().ok());
    for (int restart = 0; restart < 2; ++restart) {
      EXPECT_THAT(log->State().unknown_votes, ::testing::IsEmpty());
      EXPECT_EQ(log->State().lost_through, paxos::Ballot());
      EXPECT_EQ(log->State().promised, (paxos::Ballot{9, NodeId(1)}));
      for (uint64_t slot = 50; slot < 70; ++slot) {
        ASSERT_TRUE(log->Append({{Accepted(slot, 9, ValueOf(slot, 900))}}).ok());
        ASSERT_TRUE(log->Sync().ok());
      }
      log.reset();
      log = AcceptorLog::Open(&env, DamagedLogOptions()).value();
      const auto values = log->ReadAbove(Slot(49)).value();
      EXPECT_EQ(values.size(), 20);
    }
    // Truncating all slots frees the damaged segments and clears the damage report.
    ASSERT_TRUE(log->TruncateThrough(Slot(69)).ok());
    log.reset();
    log = AcceptorLog::Open(&env, DamagedLogOptions()).value();
    EXPECT_THAT(log->damage(), ::testing::IsEmpty());
    EXPECT_EQ(log->State().lost_through, paxos::Ballot());
  }

  FaultEnv env_;
  LogModel model_;
};

}  // namespace synod::storage

#endif  // SYNOD_TESTS_UNIT_STORAGE_SUPPORT_DAMAGED_LOG_H_
