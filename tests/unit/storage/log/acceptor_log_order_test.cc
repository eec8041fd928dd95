// Tests the order in which the log writes to disk. The order matters only if a power loss or disk
// failure occurs between two writes.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <string>

#include "common/base/random.h"
#include "services/storage/log/log_files.h"
#include "services/storage/log/record_codec.h"
#include "tests/unit/storage/support/acceptor_log_fixture.h"

namespace synod::storage {
namespace {

constexpr uint64_t kNumSeeds = 30;

// Flips one bit and syncs the file, so that the corruption survives a power loss.
void CorruptByte(FaultEnv& env, const std::string& path, size_t offset) {
  const auto file = env.Open(path).value();
  const char flipped = static_cast<char>(env.Contents(path)[offset] ^ 1);
  ASSERT_TRUE(file->WriteAt(offset, absl::string_view(&flipped, 1)).ok());
  ASSERT_TRUE(file->Sync().ok());
}

paxos::Ballot ReadPromisedBallot(FaultEnv& env) {
  const auto log = AcceptorLog::Open(&env, Options());
  EXPECT_TRUE(log.ok()) << log.status();
  return log.ok() ? (*log)->State().promised : paxos::Ballot();
}

// The manifest holds the promised ballot and is stored in two copies. After a failed sync, the
// newer copy may exist only in the page cache. Open() must make both copies durable, because the
// node may go on to send the recovered promise to a peer.
TEST(AcceptorLogOrderTest, OpenSyncsBothManifestCopies) {
  for (uint64_t seed = 0; seed < kNumSeeds; ++seed) {
    FaultEnv env;
    auto log = AcceptorLog::Open(&env, Options()).value();
    ASSERT_TRUE(log->Append({{Promise(3)}}).ok());
    ASSERT_TRUE(log->Sync().ok());
    ASSERT_TRUE(log->Append({{Promise(5)}}).ok());
    env.FailFrom(2);  // Fail the sync of the first copy.
    ASSERT_FALSE(log->Sync().ok());
    log.reset();
    env.RestartProcess();
    const paxos::Ballot promised = ReadPromisedBallot(env);
    ASSERT_EQ(promised.round, 5u);
    Random random(seed);
    env.PowerCycle(random);
    for (const char copy : {'a', 'b'}) {
      const auto image = env.Clone();
      CorruptByte(*image, ManifestPath("log", copy), 10);
      EXPECT_EQ(ReadPromisedBallot(*image), promised)
          << "without copy " << copy << ", seed " << seed;
    }
  }
}

// The intact copy must stay untouched until the corrupt copy has been durably rewritten.
TEST(AcceptorLogOrderTest, RepairsCorruptManifestCopyBeforeRewritingIntactCopy) {
  FaultEnv env;
  auto log = AcceptorLog::Open(&env, Options()).value();
  ASSERT_TRUE(log->Append({{Promise(5)}}).ok());
  ASSERT_TRUE(log->Sync().ok());
  log.reset();
  for (const auto& [intact_copy, corrupt_copy] : std::map<char, char>{{'a', 'b'}, {'b', 'a'}}) {
    const std::string intact_path = ManifestPath("log", intact_copy);
    bool opened = false;
    int num_rewrites = 0;
    for (uint64_t operation = 1; !opened; ++operation) {
      const auto image = env.Clone();
      const std::string original_contents = image->Contents(intact_path);
      CorruptByte(*image, ManifestPath("log", corrupt_copy), 10);
      image->FailFrom(operation);
      opened = AcceptorLog::Open(image.get(), Options()).ok();
      if (image->Contents(intact_path) == original_contents) continue;
      ++num_rewrites;
      Random random(operation);
      image->PowerCycle(random);
      CorruptByte(*image, intact_path, 10);
      EXPECT_EQ(ReadPromisedBallot(*image).round, 5u) << "operation " << operation;
    }
    EXPECT_GT(num_rewrites, 1)
        << "the test must also cover an open that fails after rewriting the intact copy";
  }
}

// The slot and ballot of each record are also stored in a separate file, the identifiers file. That
// file is synced when the log segment is full. From then on, the log can determine the slot and
// ballot of an unreadable record.
TEST(AcceptorLogOrderTest, IdentifiersOfFullSegmentSurvivePowerLoss) {
  for (uint64_t seed = 0; seed < kNumSeeds; ++seed) {
    FaultEnv env;
    auto log = AcceptorLog::Open(&env, Options()).value();
    for (uint64_t slot = 1; slot <= 20; ++slot) {
      ASSERT_TRUE(log->Append({{Accepted(slot, 1, ValueOf(slot, 4000))}}).ok());
      ASSERT_TRUE(log->Sync().ok());
    }
    ASSERT_TRUE(env.Open(RecordsPath("log", 2)).ok()) << "the first segment is full";
    env.FailFrom(1);  // Fail all further writes and syncs.
    log.reset();
    Random random(seed);
    env.PowerCycle(random);
    CorruptByte(env, RecordsPath("log", 1), kSegmentHeaderBytes + 10);
    log = AcceptorLog::Open(&env, Options()).value();
    const LogState state = log->State();
    EXPECT_EQ(state.lost_through, paxos::Ballot()) << "seed " << seed;
    ASSERT_EQ(state.unknown_votes.size(), 1u) << "seed " << seed;
    EXPECT_EQ(state.unknown_votes[0].slot, Slot(1));
  }
}

}  // namespace
}  // namespace synod::storage
