#include "tests/e2e/robustness/checks.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/support/time_points.h"

namespace synod::e2e {
namespace {

using ::testing::Contains;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using Outcome = KeyOperation::Outcome;

// Provides a correct history. Each test modifies it to introduce one kind of violation.
class RobustnessChecksTest : public ::testing::Test {
 protected:
  void ExpectViolation(const std::string& text) {
    EXPECT_THAT(FindViolations(history_), Contains(HasSubstr(text)));
  }

  const std::vector<WatchEvent> event_log_ = {{11, "k", {"a", 1}, AtSecond(2)},
                                              {12, "k", {"b", 2}, AtSecond(4)},
                                              {13, "leased", {"c", 1}, AtSecond(7)},
                                              {14, "leased", {}, AtSecond(10)}};
  History history_ = {
      .start_revision = 10,
      .operations = {{Outcome::kWritten, "k", "a", AtSecond(1), AtSecond(2), {}, 11},
                     {Outcome::kUnknown, "k", "b", AtSecond(3)},
                     {Outcome::kRead, "k", "", AtSecond(4), AtSecond(5), {"b", 2}, 12},
                     {Outcome::kRead, "k", "", AtSecond(6), AtSecond(7), {"b", 2}, 12},
                     {Outcome::kUnknown, "k", "lost", AtSecond(6)}},
      .event_log = event_log_,
      .watcher_events = {event_log_},
      .leases = {{.key = "leased", .valid_until = AtSecond(9)}}};
};

TEST_F(RobustnessChecksTest, AcceptsCorrectHistory) {
  EXPECT_THAT(FindViolations(history_), IsEmpty());
}

TEST_F(RobustnessChecksTest, DetectsStaleRead) {
  history_.operations[3].state_before = {"a", 1};
  history_.operations[3].revision = 11;
  ExpectViolation("not linearizable");
  ExpectViolation("was sent after revision 12");
}

TEST_F(RobustnessChecksTest, DetectsReadInconsistentWithEventLog) {
  history_.operations[2].revision = 11;
  ExpectViolation("a value that the key did not have");
}

TEST_F(RobustnessChecksTest, DetectsLostWrite) {
  history_.event_log[0].state_after.value = "other";
  ExpectViolation("missing from the event log");
}

TEST_F(RobustnessChecksTest, DetectsWriteAppliedTwice) {
  history_.event_log.push_back({15, "k", {"b", 3}});
  ExpectViolation("applied 2 times");
}

TEST_F(RobustnessChecksTest, DetectsAppliedWriteReportedAsNotExecuted) {
  history_.operations[1].outcome = Outcome::kNotExecuted;
  ExpectViolation("at most 0 allowed");
}

TEST_F(RobustnessChecksTest, DetectsGapInEventLog) {
  history_.event_log.erase(history_.event_log.begin() + 2);
  ExpectViolation("from revision 12 to 14");
}

TEST_F(RobustnessChecksTest, ShardedHistoryMaySkipRevisionsButNotVersions) {
  history_.is_sharded = true;
  history_.event_log.back().revision = history_.watcher_events[0].back().revision = 20;
  EXPECT_THAT(FindViolations(history_), IsEmpty());
  history_.event_log.push_back({21, "leased"});
  history_.event_log.push_back({22, "k", {"d", 4}});
  ExpectViolation("leased jumps from version 0 to 0");
  ExpectViolation("k jumps from version 2 to 4");
}

TEST_F(RobustnessChecksTest, DetectsReorderedAndMissingEvents) {
  std::swap(history_.watcher_events[0][0], history_.watcher_events[0][1]);
  history_.watcher_events.push_back({event_log_.begin(), event_log_.end() - 1});
  ExpectViolation("differ from the event log at revision 11");
  ExpectViolation("differ from the event log at revision 14");
}

TEST_F(RobustnessChecksTest, DetectsEarlyLeaseExpiry) {
  history_.leases[0].valid_until = AtSecond(11);
  history_.leases.push_back({"other", AtSecond(9), AtSecond(7)});
  ExpectViolation("leased ended 1s early");
  ExpectViolation("other ended 2s early");
}

}  // namespace
}  // namespace synod::e2e
