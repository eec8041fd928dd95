// Tests recovery from data directories that are built record by record.
#include "services/node/recovery/survivor.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <filesystem>
#include <fstream>
#include <map>
#include <string>

#include "absl/strings/str_cat.h"
#include "services/node/datadir/cluster_files.h"
#include "services/node/datadir/rocksdb_state_store.h"
#include "services/replication/cluster/membership/member_attributes.h"
#include "services/store/kv/command/command.h"
#include "tests/support/process/temp_dir.h"

namespace synod::recovery {
namespace {

namespace fs = std::filesystem;
using ::testing::Contains;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Not;

constexpr ClusterId kCluster(7);
constexpr NodeId kSelf(1);
constexpr paxos::Ballot kOldBallot{1, NodeId(1)};
constexpr paxos::Ballot kNewBallot{2, NodeId(2)};

std::string PutValue(uint64_t slot) {
  return absl::StrCat("value of slot ", slot, ".");
}

std::string PutCommand(uint64_t slot) {
  return kv::EncodeCommand(
      kv::PutRequest{.key = absl::StrCat("key", slot), .value = PutValue(slot)});
}

paxos::Value Put(uint64_t slot) {
  return paxos::Value::FromCommands({{{kSelf, slot}, PutCommand(slot)}});
}

class SurvivorTest : public ::testing::Test {
 protected:
  // Votes for `value`, knowing that the slots through `chosen_through` are chosen.
  void Vote(uint64_t slot, paxos::Ballot ballot, paxos::Value value, uint64_t chosen_through) {
    const paxos::Record record =
        paxos::AcceptedRecord{Slot(slot), ballot, std::move(value), Slot(chosen_through)};
    ASSERT_TRUE(log_->Append({record}).ok() && log_->Sync().ok());
  }

  void VoteForPutsThrough(uint64_t last_slot) {
    for (uint64_t slot = 1; slot <= last_slot; ++slot) Vote(slot, kOldBallot, Put(slot), slot - 1);
  }

  void WriteState(const std::string& dir, uint64_t last_slot) {
    const auto state = datadir::RocksdbStateStore(env_, dir_.path()).Open(dir).value();
    for (uint64_t slot = 1; slot <= last_slot; ++slot) {
      const std::string command = PutCommand(slot);
      ASSERT_TRUE(state->machine->Apply({{kv::SlotCommands{Slot(slot), {command}}}}).ok());
    }
    ASSERT_TRUE(state->engine->Flush().ok());
  }

  // Leaves a snapshot of the slots through `slot` that has been downloaded but not installed.
  void DownloadSnapshot(uint64_t slot, bool is_complete) {
    const auto directories = storage::StateDirectories::Open(env_, dir_.path()).value();
    ASSERT_TRUE(directories->BeginDownload({kCluster, Slot(slot), {{"CURRENT", 1, 1}}}).ok());
    WriteState(directories->incoming_dir(), slot);
    ASSERT_TRUE(!is_complete || directories->MarkComplete().ok());
  }

  std::map<std::string, std::string> ReadDataDir() const {
    std::map<std::string, std::string> files;
    for (const auto& entry : fs::recursive_directory_iterator(dir_.path())) {
      files[entry.path()] = entry.is_regular_file() ? testing::ReadFile(entry.path()) : "";
    }
    return files;
  }

  // Recovers the directory into `snapshot_`, and checks that the directory is not modified and that
  // no temporary files remain.
  absl::StatusOr<Report> Recover(bool skip_damaged_values = false) {
    log_.reset();
    const auto files_before = ReadDataDir();
    const testing::TempDir work_dir;
    auto survivor = Survivor::Open({.data_dir = dir_.path(),
                                    .work_parent_dir = work_dir.path(),
                                    .skip_damaged_values = skip_damaged_values});
    absl::StatusOr<Report> report;
    if (!survivor.ok()) {
      report = survivor.status();
    } else {
      report = (*survivor)->report();
      const absl::Status status = (*survivor)->WriteSnapshot([this](absl::string_view chunk) {
        absl::StrAppend(&snapshot_, chunk);
        return absl::OkStatus();
      });
      EXPECT_TRUE(status.ok()) << status;
      survivor->reset();
    }
    EXPECT_TRUE(ReadDataDir() == files_before);
    EXPECT_TRUE(fs::is_empty(work_dir.path()));
    return report;
  }

  // Returns the slots whose puts are in the snapshot.
  std::vector<uint64_t> RecoveredPuts() const {
    std::vector<uint64_t> slots;
    for (uint64_t slot = 1; slot < 10; ++slot) {
      if (snapshot_.find(PutValue(slot)) != std::string::npos) slots.push_back(slot);
    }
    return slots;
  }

  storage::Env* const env_ = storage::Env::Posix();
  const testing::TempDir dir_;
  std::unique_ptr<storage::AcceptorLog> log_ =
      storage::AcceptorLog::Open(env_, {dir_ / "log", kCluster, kSelf, 64 << 10, 0}).value();
  std::string snapshot_;
};

using Slots = std::vector<uint64_t>;

TEST_F(SurvivorTest, CombinesStateWithChosenAndAcceptedValues) {
  WriteState(dir_ / "state", 2);
  VoteForPutsThrough(4);
  Vote(6, kOldBallot, Put(6), 3);
  const Report report = Recover().value();
  EXPECT_EQ(RecoveredPuts(), Slots({1, 2, 3, 4}));
  EXPECT_THAT(FormatSummary(report),
              ::testing::ElementsAre(
                  "Member: 1 of cluster 7", "Kept, chosen: through slot 3, revision 4",
                  "Kept, accepted but not known to be chosen: through slot 4, revision 5 "
                  "(commands: 1, skipped membership changes: 0)",
                  "Not kept: from slot 5, because this member never received it (values: 1)",
                  "Authentication: disabled"));
  EXPECT_THAT(report.problems, IsEmpty());
}

TEST_F(SurvivorTest, GuessesComparisonWithoutOutcomeOnlyOnRequest) {
  const std::string value(500, 'v');
  const std::string commands[] = {
      kv::EncodeCommand(kv::PutRequest{.key = "a", .value = value}),
      kv::EncodeCommand(kv::TxnRequest{
          .compare = {{.target = kv::CompareTarget::kValue, .key = "a", .value = value}}})};
  auto state = datadir::RocksdbStateStore(env_, dir_.path()).Open(dir_ / "state").value();
  for (uint64_t slot = 1; slot <= 2; ++slot) {
    const std::string& command = commands[slot - 1];
    Vote(slot, kOldBallot, paxos::Value::FromCommands({{{kSelf, slot}, command}}), slot - 1);
    if (slot == 2) break;
    const kv::SlotCommands chosen{Slot(slot), {command}};
    ASSERT_TRUE(state->machine->Apply({{chosen}}).ok());
  }
  ASSERT_TRUE(state->engine->Flush().ok());
  state.reset();
  std::fstream(dir_ / ("state/" + storage::ValueFileName(1))) << "damaged record";
  Vote(3, kOldBallot, Put(3), 2);
  EXPECT_THAT(Recover().status().ToString(), HasSubstr("wrong branch"));
  EXPECT_THAT(Recover(/*skip_damaged_values=*/true).value().problems,
              Contains(HasSubstr("wrong branch")));
}

TEST_F(SurvivorTest, SkipsMembershipChangeOfLearner) {
  const auto attributes = [](const std::string& name) {
    return cluster::MemberAttributes{name, {"http://" + name + ":2380"}}.Encode();
  };
  const paxos::ConfigurationChange change{
      Slot(), paxos::Configuration({{kSelf, /*voter=*/false, 0, attributes("replica")},
                                    {NodeId(2), /*voter=*/true, 0, attributes("voter")}})};
  Vote(1, kOldBallot,
       paxos::Value::FromCommands(
           {{{kSelf, 1}, change.Encode(), paxos::CommandKind::kConfiguration}}),
       0);
  Vote(2, kOldBallot, Put(2), 0);
  const Report report = Recover().value();
  EXPECT_EQ(RecoveredPuts(), Slots({2}));
  EXPECT_EQ(report.skipped_membership_changes, 1u);
  EXPECT_THAT(report.self.peer_urls, Contains("http://replica:2380"));
  ASSERT_EQ(report.other_voters.size(), 1u);
  EXPECT_EQ(report.other_voters[0].name, "voter");
}

TEST_F(SurvivorTest, KeepsVotesThatNewLeaderHadNotReproposedYet) {
  for (uint64_t slot = 1; slot <= 3; ++slot) Vote(slot, kOldBallot, Put(slot), 0);
  Vote(1, kNewBallot, Put(1), 0);
  EXPECT_EQ(Recover().value().gap, Gap::kNone);
  EXPECT_EQ(RecoveredPuts(), Slots({1, 2, 3}));
}

TEST_F(SurvivorTest, DropsVotesOfDeposedLeader) {
  for (uint64_t slot = 1; slot <= 5; ++slot) Vote(slot, kOldBallot, Put(slot), 0);
  Vote(1, kNewBallot, Put(1), 0);
  Vote(2, kNewBallot, paxos::Value(), 1);  // The new leader's barrier.
  Vote(3, kNewBallot, Put(9), 2);
  EXPECT_EQ(Recover().value().gap, Gap::kOverruled);
  EXPECT_EQ(RecoveredPuts(), Slots({1, 9}));
}

TEST_F(SurvivorTest, DropsSlotsFromCorruptRecordOnlyOnRequest) {
  VoteForPutsThrough(4);
  log_.reset();
  for (auto [path, bytes] : ReadDataDir()) {
    const size_t offset = bytes.find(PutValue(3));
    if (offset == std::string::npos) continue;
    bytes[offset] ^= 1;
    testing::WriteFile(path, bytes);
  }
  EXPECT_THAT(Recover().status().ToString(),
              ::testing::AllOf(HasSubstr("from slot 3"), HasSubstr("use --skip-damaged-values")));
  const Report report = Recover(/*skip_damaged_values=*/true).value();
  EXPECT_EQ(report.gap, Gap::kCorrupt);
  EXPECT_THAT(report.problems, Contains(HasSubstr("log corrupt")));
  EXPECT_EQ(RecoveredPuts(), Slots({1, 2}));
}

TEST_F(SurvivorTest, RebuildsCorruptStateFromCompleteLog) {
  WriteState(dir_ / "state", 2);
  testing::WriteFile(dir_ / "state/DAMAGED", "checksum mismatch");
  VoteForPutsThrough(3);
  EXPECT_THAT(Recover().value().problems, Not(IsEmpty()));
  EXPECT_EQ(RecoveredPuts(), Slots({1, 2, 3}));
}

TEST_F(SurvivorTest, NeverSkipsEveryKeyAndPointsToCompleteLog) {
  const std::string value(1000, 'v');
  const std::string command = kv::EncodeCommand(kv::PutRequest{.key = "large", .value = value});
  auto state = datadir::RocksdbStateStore(env_, dir_.path()).Open(dir_ / "state").value();
  const kv::SlotCommands slot{Slot(1), {command}};
  ASSERT_TRUE(state->machine->Apply({&slot, 1}).ok() && state->engine->Flush().ok());
  state.reset();
  Vote(1, kOldBallot, paxos::Value::FromCommands({{{kSelf, 1}, command}}), 0);
  const std::string path = dir_ / "state/values-00000001";
  std::string bytes = testing::ReadFile(path);
  bytes.at(bytes.find(value)) ^= 1;
  testing::WriteFile(path, bytes);

  EXPECT_THAT(Recover(/*skip_damaged_values=*/true).status().ToString(),
              ::testing::AllOf(HasSubstr("no key is readable"), HasSubstr("the log is complete")));
  log_ = storage::AcceptorLog::Open(env_, {dir_ / "log", kCluster, kSelf, 64 << 10, 0}).value();
  Vote(2, kOldBallot, Put(2), 1);
  EXPECT_THAT(Recover(/*skip_damaged_values=*/true).value().problems,
              Contains(HasSubstr("the log is complete")));
  fs::remove_all(dir_ / "state");
  EXPECT_THAT(Recover().value().skipped.keys, IsEmpty());
}

TEST_F(SurvivorTest, UsesMemberWithCorruptAlarmOnlyOnRequest) {
  const std::string alarm =
      kv::EncodeCommand(kv::AlarmRequest{.alarm = {kSelf, kv::AlarmType::kCorrupt}});
  Vote(1, kOldBallot, paxos::Value::FromCommands({{{kSelf, 1}, alarm}}), 0);
  EXPECT_THAT(Recover().status().ToString(), HasSubstr("CORRUPT alarm"));
  EXPECT_THAT(FormatWarnings(Recover(/*skip_damaged_values=*/true).value()),
              Contains(HasSubstr("CORRUPT alarm")));
}

TEST_F(SurvivorTest, RejectsStateThatIsBehindTruncatedLog) {
  WriteState(dir_ / "state", 1);
  VoteForPutsThrough(4);
  ASSERT_TRUE(log_->TruncateThrough(Slot(2), storage::TruncationKind::kDurable).ok());
  EXPECT_TRUE(absl::IsDataLoss(Recover().status()));
}

// The database has the only copy of the first two slots.
class DamagedMetadataTest : public SurvivorTest {
 protected:
  void SetUp() override {
    WriteState(dir_ / "state", 2);
    VoteForPutsThrough(3);
    ASSERT_TRUE(log_->TruncateThrough(Slot(2), storage::TruncationKind::kDurable).ok());
    manifest_ = dir_ / ("state/" + testing::ReadFile(dir_ / "state/CURRENT"));
    manifest_.pop_back();  // The newline.
  }

  std::string manifest_;
};

TEST_F(DamagedMetadataTest, CorrectsFlippedBitInManifest) {
  const std::string intact = testing::ReadFile(manifest_);
  // The checksum, length and type of the first record, and two later records.
  for (const size_t offset : std::vector<size_t>{0, 5, 6, intact.size() / 2, intact.size() - 1}) {
    std::string bytes = intact;
    bytes[offset] ^= 0x10;
    testing::WriteFile(manifest_, bytes);
    snapshot_.clear();
    ASSERT_EQ(Recover().status(), absl::OkStatus()) << offset;
    EXPECT_EQ(RecoveredPuts(), Slots({1, 2, 3})) << offset;
  }
}

TEST_F(DamagedMetadataTest, ReplacesTruncatedCurrent) {
  fs::resize_file(dir_ / "state/CURRENT", 5);
  ASSERT_EQ(Recover().status(), absl::OkStatus());
  EXPECT_EQ(RecoveredPuts(), Slots({1, 2, 3}));
}

TEST_F(DamagedMetadataTest, SkipsUnreadableFile) {
  const std::string path = dir_ / "state/CURRENT";
  fs::remove(path);
  ASSERT_EQ(mkfifo(path.c_str(), 0600), 0);  // Not even root can copy a FIFO.
  const absl::StatusOr<Report> report = Recover();
  ASSERT_EQ(report.status(), absl::OkStatus());
  EXPECT_THAT(report->problems, Contains(HasSubstr("cannot copy " + path)));
  EXPECT_EQ(RecoveredPuts(), Slots({1, 2, 3}));
}

TEST_F(DamagedMetadataTest, UsesQuarantinedStateDespiteCorruptUuidOnRequest) {
  const std::string attributes = cluster::MemberAttributes{"a", {"http://a:2380"}}.Encode();
  const paxos::Configuration members({{kSelf, /*voter=*/true, 0, attributes}}, ClusterUuid{1, 1});
  const std::string configurations = paxos::ConfigurationHistory(members).Encode();
  auto state = datadir::RocksdbStateStore(env_, dir_.path()).Open(dir_ / "state").value();
  const std::string command = PutCommand(3);
  const kv::SlotCommands slot{Slot(3), {command}, configurations};
  ASSERT_TRUE(state->machine->Apply({&slot, 1}).ok() && state->engine->Flush().ok());
  state.reset();
  fs::rename(dir_ / "state", dir_ / "state.damaged-1");
  testing::WriteFile(dir_ / "log/cluster-uuid", "destroyed");

  EXPECT_THAT(Recover().status().ToString(), HasSubstr("use --skip-damaged-values"));
  fs::remove(dir_ / "log/cluster-uuid");
  const absl::StatusOr<Report> report = Recover(/*skip_damaged_values=*/true);
  ASSERT_EQ(report.status(), absl::OkStatus());
  EXPECT_THAT(report->problems, Contains(HasSubstr("may belong to another cluster")));
  EXPECT_EQ(RecoveredPuts(), Slots({1, 2, 3}));
}

TEST_F(SurvivorTest, WarnsOfQuarantinedStateWithoutUuid) {
  const std::string attributes = cluster::MemberAttributes{"a", {"http://a:2380"}}.Encode();
  const paxos::Configuration members({{kSelf, /*voter=*/true, 0, attributes}}, ClusterUuid());
  const std::string configurations = paxos::ConfigurationHistory(members).Encode();
  auto state = datadir::RocksdbStateStore(env_, dir_.path()).Open(dir_ / "state").value();
  const std::string command = PutCommand(1);
  const kv::SlotCommands slot{Slot(1), {command}, configurations};
  ASSERT_TRUE(state->machine->Apply({&slot, 1}).ok() && state->engine->Flush().ok());
  state.reset();
  fs::rename(dir_ / "state", dir_ / "state.damaged-1");
  VoteForPutsThrough(2);
  ASSERT_TRUE(log_->TruncateThrough(Slot(1), storage::TruncationKind::kDurable).ok());

  EXPECT_THAT(Recover().status().ToString(), HasSubstr("use --skip-damaged-values"));
  // The warning does not depend on whether the directory records a UUID.
  EXPECT_THAT(FormatWarnings(Recover(/*skip_damaged_values=*/true).value()),
              Contains(HasSubstr("has no cluster UUID")));
  ASSERT_EQ(datadir::WriteClusterUuid(env_, dir_.path(), ClusterUuid{1, 1}), absl::OkStatus());
  EXPECT_THAT(FormatWarnings(Recover(/*skip_damaged_values=*/true).value()),
              Contains(HasSubstr("has no cluster UUID")));
  EXPECT_EQ(RecoveredPuts(), Slots({1, 2}));
}

TEST_F(DamagedMetadataTest, RejectsDestroyedManifest) {
  std::fstream(manifest_) << "destroyed";
  EXPECT_THAT(
      Recover(/*skip_damaged_values=*/true).status().ToString(),
      ::testing::AllOf(HasSubstr("DATA_LOSS"), HasSubstr("use another member or a backup")));
}

TEST_F(SurvivorTest, UsesCompleteSnapshotThatWasNotInstalled) {
  WriteState(dir_ / "state", 1);
  Vote(2, kOldBallot, Put(9), 1);  // Not the chosen value.
  Vote(5, kNewBallot, Put(5), 1);
  DownloadSnapshot(4, /*is_complete=*/true);
  ASSERT_TRUE(Recover().ok());
  EXPECT_EQ(RecoveredPuts(), Slots({1, 2, 3, 4, 5}));
}

TEST_F(SurvivorTest, IgnoresIncompleteSnapshot) {
  WriteState(dir_ / "state", 1);
  VoteForPutsThrough(2);
  DownloadSnapshot(4, /*is_complete=*/false);
  ASSERT_TRUE(Recover().ok());
  EXPECT_EQ(RecoveredPuts(), Slots({1, 2}));
}

TEST_F(SurvivorTest, RejectsMemberThatNeverReceivedData) {
  Vote(8, kOldBallot, Put(8), 0);
  EXPECT_THAT(std::string(Recover().status().message()), HasSubstr("never received"));
}

TEST_F(SurvivorTest, RejectsDirectoryWithoutLog) {
  log_.reset();
  fs::remove_all(dir_ / "log");
  EXPECT_TRUE(absl::IsFailedPrecondition(Recover().status()));
}

}  // namespace
}  // namespace synod::recovery
