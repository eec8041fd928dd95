// Writes random logs and injects several faults at once. Under any combination of faults, the log
// must not lose a vote silently, return a record that was never written, or treat a stale vote (a
// vote for a value that was not chosen) as chosen. See LogState in acceptor_log.h for how the log
// reports losses.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "services/storage/log/acceptor_log.h"
#include "services/storage/log/log_files.h"
#include "tests/support/disk/fault_env.h"
#include "tests/unit/storage/support/log_model.h"

namespace synod::storage {
namespace {

constexpr uint64_t kSectorSize = 512;

// Generates records as a real acceptor would. Ballots never decrease, and every slot has one chosen
// value. Slots are learned in order, and a learned slot receives no further votes.
class RandomDamageScenario {
 public:
  explicit RandomDamageScenario(uint64_t seed) : random_(seed) {}

  void Run() {
    WriteRandomRecords();
    std::string faults;
    for (int restart = 0; restart < 3; ++restart) {
      for (uint64_t i = restart + random_.Below(3); i > 0; --i) faults += InjectDamage() + "; ";
      SCOPED_TRACE(faults);
      ASSERT_TRUE(env_.SyncDir("log").ok());
      ReopenAndCheck();
    }
  }

  int num_lost_values() const { return num_lost_values_; }
  int num_stale_votes() const { return num_stale_votes_; }

 private:
  struct Vote {
    uint64_t round = 0;
    uint64_t value = 0;  // The argument of ValueOf().
    uint64_t bytes = 0;
  };

  static std::unique_ptr<AcceptorLog> Open(FaultEnv& env) {
    AcceptorLogOptions options;
    options.dir = "log";
    options.cluster = ClusterId(1);
    options.node = NodeId(1);
    options.segment_bytes = 16 << 10;
    options.spare_segments = 0;
    auto log = AcceptorLog::Open(&env, options);
    EXPECT_TRUE(log.ok()) << log.status();
    return log.ok() ? *std::move(log) : nullptr;
  }

  void WriteRandomRecords() {
    const auto log = Open(env_);
    for (uint64_t batch = 40 + random_.Below(80); batch > 0; --batch) {
      std::vector<paxos::Record> records;
      for (uint64_t i = 1 + random_.Below(4); i > 0; --i) records.push_back(NextRecord());
      ASSERT_TRUE(log->Append(records).ok());
      ASSERT_TRUE(log->Sync().ok());
      last_batch_ = records;
      all_records_.insert(all_records_.end(), records.begin(), records.end());
    }
  }

  paxos::Record NextRecord() {
    round_ += random_.Chance(0.08);
    if (random_.Chance(0.3)) {
      ++chosen_through_;
      // Sometimes the node's own vote is chosen, and no LearnedRecord is written.
      const auto vote = votes_.find(chosen_through_);
      const bool is_own_vote_chosen = vote != votes_.end() && random_.Chance(0.5);
      chosen_values_[chosen_through_] = is_own_vote_chosen ? vote->second.value : ++last_value_;
      if (!is_own_vote_chosen)
        return Learned(chosen_through_,
                       ValueOf(chosen_values_[chosen_through_], random_.Below(700)));
    }
    const uint64_t slot = chosen_through_ + 1 + random_.Below(12);
    // Only one value may be proposed for a given slot and ballot.
    Vote& vote = votes_[slot];
    if (vote.round < round_) vote = {round_, ++last_value_, random_.Below(700)};
    return Accepted(slot, round_, ValueOf(vote.value, vote.bytes), chosen_through_);
  }

  std::string InjectDamage() {
    std::vector<std::string> files;
    for (const std::string& path : env_.Paths()) {
      if (path.find("segment-") != std::string::npos) files.push_back(path);
    }
    const std::string path = files[random_.Below(files.size())];
    std::string& bytes = env_.Contents(path);
    const uint64_t offset = bytes.empty() ? 0 : random_.Below(bytes.size());
    switch (random_.Below(6)) {
      case 0:
        EXPECT_TRUE(env_.Remove(path).ok());
        return path + " removed";
      case 1:
        bytes.resize(offset);
        return path + " truncated";
      case 2:
        env_.MakeUnreadable(path, offset, 1 + random_.Below(4000));
        return path + " unreadable";
      case 3:
        for (uint64_t i = offset; i < std::min<uint64_t>(bytes.size(), offset + 3000); ++i)
          bytes[i] ^= 0x55;
        return path + " overwritten";
      case 4: {
        const uint64_t source_offset =
            bytes.empty() ? 0 : random_.Below(bytes.size()) / kSectorSize * kSectorSize;
        const std::string sectors = bytes.substr(source_offset, 2 * kSectorSize);
        const uint64_t target_offset = offset / kSectorSize * kSectorSize;
        bytes.replace(target_offset,
                      std::min<uint64_t>(sectors.size(), bytes.size() - target_offset), sectors, 0,
                      bytes.size() - target_offset);
        return path + " misdirected write";
      }
      default:
        if (!bytes.empty()) bytes[offset] ^= static_cast<char>(1 << random_.Below(8));
        return path + " bit flip";
    }
  }

  void ReopenAndCheck() {
    const auto log = Open(env_);
    ASSERT_NE(log, nullptr);
    const LogState state = log->State();
    std::map<uint64_t, paxos::Ballot> lost_vote_ballots;
    for (const auto& vote : state.unknown_votes) lost_vote_ballots[vote.slot.value()] = vote.bound;
    std::map<uint64_t, paxos::AcceptedValue> recovered;
    const std::vector<paxos::AcceptedValue> values = log->ReadAbove(Slot()).value();
    for (const paxos::AcceptedValue& value : values) recovered[value.slot.value()] = value;

    for (const auto& [slot, newest] : NewestValues()) {
      const auto it = recovered.find(slot);
      if (it != recovered.end() && it->second.ballot == newest.ballot) {
        EXPECT_TRUE(it->second.value == newest.value)
            << "slot " << slot << " at " << newest.ballot << ": value "
            << it->second.value.Commands()[0].id.sequence << ", expected "
            << newest.value.Commands()[0].id.sequence;
        continue;
      }
      ++num_lost_values_;
      const bool is_reported =
          lost_vote_ballots.contains(slot) && lost_vote_ballots[slot] >= newest.ballot;
      // A lost value may go unreported only if both the last batch and its entries in the .ids file
      // are damaged (see docs/internals/storage.md).
      EXPECT_TRUE(is_reported || state.lost_through == state.promised || IsInLastBatch(slot))
          << "slot " << slot << " was silently lost";
    }
    for (const auto& [slot, value] : recovered) {
      // Every value that recovery treats as chosen must be the chosen value.
      const bool is_treated_as_chosen =
          slot <= state.chosen_hint.value() && !lost_vote_ballots.contains(slot);
      if (is_treated_as_chosen) {
        EXPECT_EQ(value.value.Commands()[0].id.sequence, chosen_values_[slot])
            << "slot " << slot << ", hint " << state.chosen_hint;
      }
      num_stale_votes_ += !is_treated_as_chosen && chosen_values_.contains(slot) &&
                          value.value.Commands()[0].id.sequence != chosen_values_[slot];
    }
    EXPECT_LE(state.chosen_hint.value(), chosen_through_);
    // Every slot up to chosen_hint (the highest slot that the log marks as chosen) must be either
    // readable or reported as lost.
    for (uint64_t slot = 1; slot <= state.chosen_hint.value(); ++slot) {
      EXPECT_TRUE(recovered.contains(slot) || lost_vote_ballots.contains(slot)) << slot;
    }
  }

  std::map<uint64_t, paxos::AcceptedValue> NewestValues() const {
    std::map<uint64_t, paxos::AcceptedValue> newest;
    for (const paxos::Record& record : all_records_) {
      if (const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record)) {
        newest[accepted->slot.value()] = {accepted->slot, accepted->ballot, accepted->value};
      } else if (const auto* learned = std::get_if<paxos::LearnedRecord>(&record)) {
        newest[learned->slot.value()] = {learned->slot, paxos::Ballot(), learned->value};
      }
    }
    return newest;
  }

  bool IsInLastBatch(uint64_t slot) const {
    return std::any_of(last_batch_.begin(), last_batch_.end(), [slot](const auto& record) {
      const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record);
      const auto* learned = std::get_if<paxos::LearnedRecord>(&record);
      return (accepted && accepted->slot == Slot(slot)) || (learned && learned->slot == Slot(slot));
    });
  }

  Random random_;
  FaultEnv env_;
  std::vector<paxos::Record> all_records_;
  std::vector<paxos::Record> last_batch_;
  std::map<uint64_t, Vote> votes_;              // slot -> latest vote
  std::map<uint64_t, uint64_t> chosen_values_;  // slot -> number of the chosen value
  uint64_t chosen_through_ = 0;
  uint64_t round_ = 1;
  uint64_t last_value_ = 0;
  int num_lost_values_ = 0;
  int num_stale_votes_ = 0;
};

// Tier: full
TEST(AcceptorLogRandomDamageTest, ReportsAllLossesUnderCombinedFaults) {
  int total_lost_values = 0;
  int total_stale_votes = 0;
  for (uint64_t seed = 1; seed <= 600; ++seed) {
    SCOPED_TRACE(seed);
    RandomDamageScenario scenario(seed);
    scenario.Run();
    total_lost_values += scenario.num_lost_values();
    total_stale_votes += scenario.num_stale_votes();
    if (::testing::Test::HasFailure()) return;
  }
  EXPECT_GT(total_lost_values, 5000);
  EXPECT_GT(total_stale_votes, 200) << "too few stale votes were exercised";
}

}  // namespace
}  // namespace synod::storage
