// Simulates a crash at every disk operation and compares the recovered log against a reference
// model. After each restart, the log must hold a prefix of the appended records. The prefix must
// include all acknowledged records, that is, all records for which Sync() succeeded.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "services/storage/log/acceptor_log.h"
#include "tests/support/disk/fault_env.h"
#include "tests/unit/storage/support/acceptor_log_fixture.h"
#include "tests/unit/storage/support/log_model.h"

namespace synod::storage {
namespace {

class CrashingLog {
 public:
  explicit CrashingLog(uint64_t seed) : random_(seed) {}

  // Runs a random workload until disk operation number `failing_operation` fails, then crashes and
  // restarts.
  void RunAndCrash(uint64_t failing_operation) {
    env_.FailFrom(failing_operation);
    RunWorkload();
    log_.reset();
    if (random_.Chance(0.3)) {
      env_.RestartProcess();
    } else {
      env_.PowerCycle(random_);
    }
    Recover();
  }

  uint64_t failure_count() const { return failure_count_; }

 private:
  absl::Status Open() {
    AcceptorLogOptions options;
    options.dir = "log";
    options.cluster = ClusterId(1);
    options.node = NodeId(1);
    options.segment_bytes = 16 << 10;
    options.spare_segments = 0;
    auto log = AcceptorLog::Open(&env_, options);
    if (log.ok()) log_ = *std::move(log);
    return log.status();
  }

  // Stops at the first error or after a bounded number of steps.
  void RunWorkload() {
    absl::Status status = Open();
    for (int step = 0; step < 60 && status.ok(); ++step) status = Step();
    failure_count_ += !status.ok();
  }

  absl::Status Step() {
    if (random_.Chance(0.1)) {
      const Slot truncation_slot(random_.Below(highest_slot_ + 1));
      requested_truncation_ = std::max(requested_truncation_, truncation_slot);
      return log_->TruncateThrough(
          truncation_slot, random_.Chance(0.3) ? TruncationKind::kDurable : TruncationKind::kLazy);
    }
    std::vector<paxos::Record> records;
    for (uint64_t i = random_.Below(5); i > 0; --i) records.push_back(RandomRecord());
    model_.records.insert(model_.records.end(), records.begin(), records.end());
    if (absl::Status status = log_->Append(records); !status.ok()) return status;
    if (random_.Chance(0.3)) return absl::OkStatus();
    if (absl::Status status = log_->Sync(); !status.ok()) return status;
    num_acknowledged_ = model_.records.size();
    return absl::OkStatus();
  }

  paxos::Record RandomRecord() {
    round_ += random_.Chance(0.05);
    if (random_.Chance(0.1)) return Promise(round_);
    if (random_.Chance(0.03)) return MayVote({{NodeId(2), ++value_counter_}});
    if (random_.Chance(0.03)) return Repaired();  // See paxos/record.h for the record types.
    const uint64_t slot =
        random_.Chance(0.7) ? ++highest_slot_ : 1 + random_.Below(highest_slot_ + 3);
    highest_slot_ = std::max(highest_slot_, slot);
    const paxos::Value value =
        ValueOf(++value_counter_, random_.Chance(0.1) ? 3000 : random_.Below(300));
    if (random_.Chance(0.2)) return Learned(slot, value);
    return Accepted(slot, round_, value, random_.Below(slot));
  }

  void Recover() {
    const absl::Status status = Open();
    ASSERT_TRUE(status.ok()) << status;
    size_t num_surviving = num_acknowledged_;
    while (num_surviving <= model_.records.size() && !model_.Matches(*log_, num_surviving))
      ++num_surviving;
    ASSERT_LE(num_surviving, model_.records.size())
        << "recovered log is not a prefix that contains all acknowledged records";
    const LogState state = log_->State();
    EXPECT_GE(state.promised, model_.Replay(num_acknowledged_).promised);
    EXPECT_LE(state.promised, model_.Replay(model_.records.size()).promised);
    EXPECT_LE(state.truncated_through, requested_truncation_);
    EXPECT_THAT(state.unknown_votes, ::testing::IsEmpty());
    EXPECT_EQ(state.lost_through, paxos::Ballot());
    EXPECT_TRUE(state.may_vote || !model_.Replay(num_acknowledged_).may_vote);
    EXPECT_TRUE(HasValidIncarnations(state))
        << "incarnations match neither the last synced record nor a later one";
    EXPECT_THAT(log_->damage(), ::testing::IsEmpty());
    // Remove the lost records from the model. They were never acknowledged. The promised ballot is
    // stored separately from the records and may have survived, so add it back.
    model_.records.resize(num_surviving);
    model_.records.push_back(paxos::PromiseRecord{state.promised});
    if (state.may_vote) model_.records.push_back(MayVote(state.incarnations));
    num_acknowledged_ = model_.records.size();
    log_.reset();
  }

  // Returns whether the recovered peer incarnations (the IDs of the peers' logs) match those in the
  // last acknowledged record or in a later record.
  bool HasValidIncarnations(const LogState& state) const {
    for (size_t count = num_acknowledged_; count <= model_.records.size(); ++count) {
      if (model_.Replay(count).incarnations == state.incarnations) return true;
    }
    return false;
  }

  Random random_;
  FaultEnv env_;
  std::unique_ptr<AcceptorLog> log_;
  LogModel model_;
  size_t num_acknowledged_ = 0;
  uint64_t highest_slot_ = 0;
  Slot requested_truncation_;
  uint64_t round_ = 1;
  uint64_t value_counter_ = 0;
  uint64_t failure_count_ = 0;  // Number of runs that reached the failing disk operation.
};

// Tier: full
TEST(AcceptorLogCrashTest, AcknowledgedRecordsSurviveCrashAtEveryOperation) {
  // Crash the same workload at each of its operations, including those that create the log.
  for (uint64_t crash_point = 1; crash_point <= 300; ++crash_point) {
    SCOPED_TRACE(crash_point);
    CrashingLog log(11);
    log.RunAndCrash(crash_point);
    if (::testing::Test::HasFatalFailure()) return;
  }
}

// Tier: full
TEST(AcceptorLogCrashTest, AcknowledgedRecordsSurviveRepeatedCrashes) {
  uint64_t failure_count = 0;
  for (uint64_t seed = 1; seed <= 40; ++seed) {
    SCOPED_TRACE(seed);
    CrashingLog log(seed);
    Random crash_points(seed);
    for (int boot = 0; boot < 20; ++boot) {
      log.RunAndCrash(1 + crash_points.Below(250));
      if (::testing::Test::HasFatalFailure()) return;
    }
    failure_count += log.failure_count();
  }
  EXPECT_GT(failure_count, 200) << "too few crash points were reached";
}

// Opens the log, promises a ballot and closes the log. Also stores enough peer incarnations to make
// each of the log's two manifest copies span several sectors. All of these sectors change in every
// round.
absl::Status WritePromiseForRound(Env& env, uint64_t round) {
  AcceptorLogOptions options = Options();
  options.segment_bytes = 16 << 10;
  auto log = AcceptorLog::Open(&env, options);
  if (!log.ok()) return log.status();
  std::map<NodeId, uint64_t> incarnations;
  for (uint64_t node = 1; node <= 100; ++node) incarnations[NodeId(node)] = round;
  const absl::Status status = (*log)->Append({Promise(round), MayVote(incarnations)});
  return status.ok() ? (*log)->Sync() : status;
}

// Kills the process, restarts it and then cuts the power, trying every pair of crash points. The
// risk is that the power loss tears both copies of the manifest: the copy that the first process
// left in the page cache and the copy that the second process was writing.
// Tier: full
TEST(AcceptorLogCrashTest, ConsecutiveCrashesCorruptAtMostOneManifestCopy) {
  bool first_write_succeeded = false;
  for (uint64_t first_crash_point = 1; !first_write_succeeded; ++first_crash_point) {
    bool second_write_succeeded = false;
    for (uint64_t second_crash_point = 1; !second_write_succeeded; ++second_crash_point) {
      FaultEnv env;
      ASSERT_TRUE(WritePromiseForRound(env, 1).ok());
      env.FailFrom(first_crash_point);
      first_write_succeeded = WritePromiseForRound(env, 2).ok();
      env.RestartProcess();
      env.FailFrom(second_crash_point);
      second_write_succeeded = WritePromiseForRound(env, 3).ok();
      Random random(100 * first_crash_point + second_crash_point);
      env.PowerCycle(random);
      const absl::Status status = WritePromiseForRound(env, 4);
      ASSERT_TRUE(status.ok()) << first_crash_point << ", " << second_crash_point << ": " << status;
    }
  }
}

}  // namespace
}  // namespace synod::storage
