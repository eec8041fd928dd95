// Tests snapshot transfer, using the real storage engine, network connections, applier and log. The
// receiver downloads a snapshot into its "incoming" directory, verifies it, truncates its log,
// replaces its state, and then makes that directory the active one (see receiver_harness.h).
#include <gtest/gtest.h>

#include <filesystem>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "common/base/steady_wait.h"
#include "services/node/datadir/data_dir.h"
#include "tests/support/manual_clock.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/node/corrupt_tables.h"
#include "tests/unit/node/receiver_harness.h"
#include "tests/unit/node/test_sender.h"

namespace synod::node {
namespace {

using Step = ReceiverHarness::Step;

// Blocks the sender's thread until the test opens the gate.
class SenderGate {
 public:
  void WaitUntilOpen() {
    reached_.Notify();
    opened_.WaitWithTimeout(kTransferTimeout);
  }
  bool is_reached() const { return reached_.HasBeenNotified(); }
  void Open() { opened_.Notify(); }

 private:
  Event reached_;
  Event opened_;
};

class SnapshotFetchTest : public ::testing::Test {
 protected:
  SnapshotFetchTest() { RestartReceiver(); }
  ~SnapshotFetchTest() override {
    creation_gate_.Open();
    read_gate_.Open();
  }

  void StartSender(const TestSenderOptions& sender_options = {}) {
    sender_ = std::make_unique<TestSender>(dir_ / "sender", sender_options, &sender_clock_);
    ASSERT_TRUE(receiver_->Connect(sender_->url()));
  }

  // Starts a fetch from a sender whose first read blocks at `read_gate_`.
  void StartStalledFetch() {
    StartSender({.on_read = [this](uint32_t, uint64_t) {
      read_gate_.WaitUntilOpen();
      return absl::UnavailableError("disk stalled");
    }});
    receiver_->StartFetch();
    ASSERT_TRUE(receiver_->RunUntil([this] { return read_gate_.is_reached(); }));
  }

  void StartFetchAndRunUntil(Step step) {
    StartSender();
    receiver_->StartFetch();
    ASSERT_TRUE(receiver_->RunUntilStep(step));
  }

  // Replaces the receiver with one that is not connected to the sender. The data directory stays
  // open, so startup recovery does not run.
  void RestartReceiver() { receiver_.emplace(*data_dir_); }

  // Passes no-ops to the applier for the slots from `first` to `last`, and runs the applier.
  void ChooseSlots(Slot first, Slot last) {
    std::vector<paxos::ChosenValue> chosen;
    for (Slot slot = first; slot <= last; ++slot) chosen.push_back({slot, paxos::Value()});
    receiver_->replica_group()->applier().Post(std::move(chosen));
    receiver_->replica_group().Run();
  }

  void ExpectNothingInstalled() {
    EXPECT_EQ(truncated_slot(), Slot());
    EXPECT_EQ(data_dir_->state()->Get()->dir, initial_dir_);
    EXPECT_EQ(directories().active_dir(), initial_dir_);
  }

  Slot applied_slot() const { return data_dir_->state()->Get()->machine->applied(); }
  Slot truncated_slot() const { return data_dir_->log()->State().truncated_through; }
  storage::StateDirectories& directories() const { return *data_dir_->state_storage().directories; }
  bool has_incoming_snapshot() const { return directories().incoming().has_value(); }
  bool has_complete_download() const {
    return has_incoming_snapshot() && directories().incoming()->complete;
  }

  const testing::TempDir dir_;
  const testing::ManualClock sender_clock_;
  SenderGate creation_gate_;  // Holds the sender after it has created the snapshot.
  SenderGate read_gate_;      // Holds the sender when it reads a snapshot file.
  std::unique_ptr<TestSender> sender_;
  const std::unique_ptr<datadir::DataDir> data_dir_ =
      *datadir::DataDir::Open(ReceiverDataDirOptions(dir_ / "receiver", storage::Env::Posix()));
  const std::string initial_dir_ = directories().active_dir();
  std::optional<ReceiverHarness> receiver_;
};

TEST_F(SnapshotFetchTest, TruncatesLogThenReplacesStateAndDirectory) {
  ASSERT_NO_FATAL_FAILURE(StartFetchAndRunUntil(Step::kTruncateLog));
  ExpectNothingInstalled();

  ASSERT_TRUE(receiver_->RunUntilStep(Step::kReplaceState));
  EXPECT_EQ(truncated_slot(), kSnapshotSlot);
  EXPECT_EQ(applied_slot(), Slot());

  ASSERT_TRUE(receiver_->RunUntilStep(Step::kSwapDirectories));
  EXPECT_EQ(applied_slot(), kSnapshotSlot);
  EXPECT_EQ(receiver_->replica_group()->applier().applied(), kSnapshotSlot);
  EXPECT_EQ(directories().active_dir(), initial_dir_);

  const auto slot = receiver_->FinishFetch();
  ASSERT_TRUE(slot.ok()) << slot.status();
  EXPECT_EQ(*slot, kSnapshotSlot);
  EXPECT_NE(directories().active_dir(), initial_dir_);
  EXPECT_FALSE(has_incoming_snapshot());
}

TEST_F(SnapshotFetchTest, ChangesNothingWhenNoSnapshotIsAvailable) {
  EXPECT_TRUE(absl::IsFailedPrecondition(receiver_->Fetch().status())) << "no connection";
  StartSender();
  EXPECT_TRUE(absl::IsFailedPrecondition(receiver_->Fetch(kSnapshotSlot.next()).status()))
      << "the sender's snapshot is too old";
  ExpectNothingInstalled();
  EXPECT_EQ(applied_slot(), Slot());
  EXPECT_FALSE(has_incoming_snapshot());
}

TEST_F(SnapshotFetchTest, RejectsSnapshotFromAnotherCluster) {
  StartSender({.cluster = ClusterId(0xbad)});
  EXPECT_TRUE(absl::IsInvalidArgument(receiver_->Fetch().status()));
  ExpectNothingInstalled();
  EXPECT_FALSE(has_incoming_snapshot());
}

// The log may hold stale values, which were never chosen, in slots that the snapshot covers. The
// log must therefore be truncated before the state is replaced. Otherwise, the node could send
// those stale values to members that are catching up.
TEST_F(SnapshotFetchTest, KeepsStateWhenTruncationDoesNotComplete) {
  receiver_->BlockLogWriter();
  ASSERT_NO_FATAL_FAILURE(StartFetchAndRunUntil(Step::kTruncateLog));
  receiver_->AdvanceTime(absl::Hours(1));
  EXPECT_EQ(receiver_->step(), Step::kTruncateLog);
  ChooseSlots(Slot(1), Slot(1));
  EXPECT_EQ(applied_slot(), Slot()) << "the applier must be paused";
  RestartReceiver();
  ExpectNothingInstalled();
  // The download is kept, so the next attempt does not need the sender.
  ASSERT_TRUE(has_complete_download());
  sender_.reset();
  EXPECT_TRUE(receiver_->Fetch().ok());
  EXPECT_EQ(applied_slot(), kSnapshotSlot);
}

TEST_F(SnapshotFetchTest, DiscardsOutdatedDownload) {
  ASSERT_NO_FATAL_FAILURE(StartFetchAndRunUntil(Step::kVerify));
  RestartReceiver();
  ASSERT_TRUE(has_complete_download());
  EXPECT_TRUE(absl::IsFailedPrecondition(receiver_->Fetch(kSnapshotSlot.next()).status()));
  ExpectNothingInstalled();
  EXPECT_FALSE(has_incoming_snapshot());
}

// The receiver catches up to the snapshot's slot before it installs the snapshot. The log must not
// be truncated, because it may hold the only durable copy of the recently applied slots.
TEST_F(SnapshotFetchTest, SkipsInstallationWhenStateHasCaughtUp) {
  ASSERT_NO_FATAL_FAILURE(StartFetchAndRunUntil(Step::kVerify));
  ASSERT_TRUE(has_complete_download());
  ChooseSlots(Slot(1), kSnapshotSlot);
  EXPECT_TRUE(absl::IsFailedPrecondition(receiver_->FinishFetch().status()));
  ExpectNothingInstalled();
  EXPECT_FALSE(has_incoming_snapshot());
  ChooseSlots(kSnapshotSlot.next(), kSnapshotSlot.next());
  EXPECT_EQ(applied_slot(), kSnapshotSlot.next()) << "the applier must have resumed";
}

TEST_F(SnapshotFetchTest, UnreadableSnapshotLeavesStateAndLogIntact) {
  StartSender({.on_created = [](const std::string& dir) {
    std::filesystem::resize_file(dir + "/CURRENT", 3);
  }});
  EXPECT_TRUE(absl::IsDataLoss(receiver_->Fetch().status()));
  ExpectNothingInstalled();
  EXPECT_FALSE(has_incoming_snapshot());
}

// The transfer checksums match because the file was already corrupt on the sender's disk.
TEST_F(SnapshotFetchTest, RejectsSnapshotCorruptedOnSender) {
  StartSender({.on_created = CorruptTables});
  EXPECT_TRUE(absl::IsDataLoss(receiver_->Fetch().status()));
  ExpectNothingInstalled();
  EXPECT_FALSE(has_incoming_snapshot());
}

// If the snapshot were accepted, log truncation and catch-up would use a slot that does not match
// the installed state.
TEST_F(SnapshotFetchTest, RejectsSnapshotWithMismatchedSlot) {
  StartSender({.reported_slot = kSnapshotSlot.next()});
  EXPECT_TRUE(absl::IsDataLoss(receiver_->Fetch().status()));
  ExpectNothingInstalled();
  EXPECT_FALSE(has_incoming_snapshot());
}

// Swapping the directories deletes the files of the old state, and the reader still needs those
// files.
TEST_F(SnapshotFetchTest, DoesNotSwapDirectoriesWhileOldStateHasReader) {
  const std::shared_ptr<const kv::ReadView> reader = data_dir_->state()->View();
  ASSERT_NO_FATAL_FAILURE(StartFetchAndRunUntil(Step::kSwapDirectories));
  for (int seconds = 1; seconds < 60; ++seconds) {
    receiver_->AdvanceTime(absl::Seconds(1));
    ASSERT_EQ(receiver_->step(), Step::kSwapDirectories) << "after " << seconds << " s";
  }
  EXPECT_EQ(directories().active_dir(), initial_dir_);
  EXPECT_TRUE(std::filesystem::exists(initial_dir_ + "/CURRENT"));

  kv::RangeRequest range;
  range.key = "key2";
  range.range_end = "key3";
  const auto old_result = reader->Range(range);
  EXPECT_EQ(old_result.error_or(kv::Error::kNone), kv::Error::kNone);
  EXPECT_TRUE(old_result.value().kvs.empty());
  EXPECT_EQ(data_dir_->state()->View()->Range(range).value().kvs.size(), 1u)
      << "new reads must use the new state";
}

TEST_F(SnapshotFetchTest, RemovesOldStateAfterReadersFinish) {
  std::shared_ptr<const kv::ReadView> reader = data_dir_->state()->View();
  ASSERT_NO_FATAL_FAILURE(StartFetchAndRunUntil(Step::kSwapDirectories));
  receiver_->AdvanceTime(absl::Seconds(1));
  EXPECT_FALSE(receiver_->is_finished());
  reader.reset();
  receiver_->AdvanceTime(absl::Seconds(1));
  EXPECT_TRUE(receiver_->FinishFetch().ok());
  EXPECT_NE(directories().active_dir(), initial_dir_);
  EXPECT_FALSE(std::filesystem::exists(initial_dir_));
}

TEST_F(SnapshotFetchTest, StuckReaderDoesNotBlockInstallationForever) {
  const std::shared_ptr<const kv::ReadView> reader = data_dir_->state()->View();
  ASSERT_NO_FATAL_FAILURE(StartFetchAndRunUntil(Step::kSwapDirectories));
  receiver_->AdvanceTime(absl::Seconds(60));
  EXPECT_TRUE(receiver_->FinishFetch().ok());
  EXPECT_NE(directories().active_dir(), initial_dir_);
}

// The transfer must resume at the exact offset where it failed, without rereading completed files.
TEST_F(SnapshotFetchTest, ResumesAfterConnectionFailure) {
  using Position = std::pair<uint32_t, uint64_t>;
  std::optional<Position> failure_position;
  std::optional<Position> resume_position;
  StartSender({.value_bytes = 300'000,  // Large enough for several chunks per file.
               .on_read = [&](uint32_t file, uint64_t offset) {
                 if (failure_position && !resume_position) resume_position = {file, offset};
                 if (failure_position || offset == 0) return absl::OkStatus();
                 failure_position = {file, offset};
                 return absl::UnavailableError("connection reset");
               }});
  const auto slot = receiver_->Fetch();
  ASSERT_TRUE(slot.ok()) << slot.status();
  EXPECT_TRUE(failure_position);
  EXPECT_EQ(resume_position, failure_position);
}

// The fetch must time out so that the receiver can try another member.
TEST_F(SnapshotFetchTest, TimesOutOnStalledSender) {
  ASSERT_NO_FATAL_FAILURE(StartStalledFetch());
  receiver_->AdvanceTime(absl::Seconds(29));
  EXPECT_FALSE(receiver_->is_finished());
  receiver_->AdvanceTime(absl::Seconds(1));
  const absl::Status status = receiver_->FinishFetch().status();
  EXPECT_TRUE(absl::IsDeadlineExceeded(status)) << status;
}

// The timeout applies to each message, not to the entire transfer.
TEST_F(SnapshotFetchTest, WaitsForSlowSender) {
  StartSender({.on_created = [this](const std::string&) { creation_gate_.WaitUntilOpen(); },
               .on_read =
                   [this](uint32_t, uint64_t) {
                     read_gate_.WaitUntilOpen();
                     return absl::OkStatus();
                   }});
  receiver_->StartFetch();
  for (SenderGate* gate : {&creation_gate_, &read_gate_}) {
    ASSERT_TRUE(receiver_->RunUntil([gate] { return gate->is_reached(); }));
    receiver_->AdvanceTime(absl::Seconds(29));
    gate->Open();
  }
  EXPECT_TRUE(receiver_->FinishFetch().ok());
}

TEST_F(SnapshotFetchTest, FetchFailsAfterCancel) {
  StartSender();
  receiver_->Cancel();
  EXPECT_TRUE(absl::IsCancelled(receiver_->Fetch().status()));
  ExpectNothingInstalled();
}

TEST_F(SnapshotFetchTest, CancelInterruptsStalledDownload) {
  ASSERT_NO_FATAL_FAILURE(StartStalledFetch());
  receiver_->AdvanceTime(absl::Seconds(1));  // The receiver is now waiting for the sender.
  receiver_->Cancel();
  EXPECT_TRUE(absl::IsCancelled(receiver_->FinishFetch().status()));
  EXPECT_TRUE(has_incoming_snapshot()) << "the partial download must be kept";
}

// An installation begins by verifying the entire database. That would delay shutdown, so no
// installation may start after Cancel().
TEST_F(SnapshotFetchTest, CancelPreventsInstallation) {
  ASSERT_NO_FATAL_FAILURE(StartFetchAndRunUntil(Step::kVerify));
  receiver_->Cancel();
  EXPECT_TRUE(absl::IsCancelled(receiver_->FinishFetch().status()));
  EXPECT_TRUE(absl::IsCancelled(receiver_->Fetch().status()));
  ExpectNothingInstalled();
  EXPECT_EQ(applied_slot(), Slot());
  EXPECT_TRUE(has_complete_download());
}

}  // namespace
}  // namespace synod::node
