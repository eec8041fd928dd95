// Simulates a crash at every step of a snapshot installation, from the end of the download until
// the old state has been deleted. Also simulates crashes during the restart that completes the
// installation. Each crash leaves a "crash image": a copy of the data directory at that moment. The
// test opens each image the way a node does on restart. Other tests simulate a shutdown by stopping
// the snapshot receiver in the middle of an installation.
//
// The tests use the real storage engine, so a crash image is made by copying the directory. The
// copy is equivalent to what SIGKILL leaves behind. Power loss is covered by
// storage/snapshot_test.cc, which needs no engine.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/node/datadir/data_dir.h"
#include "services/storage/snapshot/snapshot.h"
#include "services/store/kv/command/command.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/node/receiver_harness.h"

namespace synod::node {
namespace {

namespace fs = std::filesystem;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using Step = ReceiverHarness::Step;  // See SnapshotReceiver::Step.

const paxos::Ballot kOldBallot{1, kSenderId};
const paxos::Ballot kNewBallot{2, NodeId(3)};

// Before the installation, the slots up to kAppliedSlot are applied, and those up to kDurableSlot
// are also flushed. The log has a vote in every slot up to kLastVoteSlot and in the slots listed in
// kVoteSlotsAfterSnapshot. The vote in kStaleVoteSlot is for a value that was not chosen.
constexpr Slot kDurableSlot(3);
constexpr Slot kAppliedSlot(5);
constexpr Slot kLastVoteSlot(8);
constexpr Slot kStaleVoteSlot(7);
constexpr Slot kInstalledSlot(10);
const std::vector<uint64_t> kVoteSlotsAfterSnapshot = {11, 12};

// A POSIX Env that skips syncs, since this test does not simulate power loss. Calls `before_change`
// before every operation that modifies or syncs a file. FaultEnv cannot be used here, because
// RocksDB needs real files.
class HookedEnv final : public storage::Env {
 public:
  std::function<void()> before_change = [] {};

  absl::StatusOr<std::unique_ptr<storage::File>> Open(const std::string& path) override {
    return WrapFile(posix_->Open(path));
  }
  absl::StatusOr<std::unique_ptr<storage::File>> CreateZeroed(const std::string& path,
                                                              uint64_t size) override {
    before_change();
    return WrapFile(posix_->CreateZeroed(path, size));
  }
  absl::Status Rename(const std::string& from, const std::string& to) override {
    return RunWithHook([&] { return posix_->Rename(from, to); });
  }
  absl::Status Remove(const std::string& path) override {
    return RunWithHook([&] { return posix_->Remove(path); });
  }
  absl::Status SyncDir(const std::string&) override {
    return RunWithHook([] { return absl::OkStatus(); });
  }
  absl::Status CreateDirs(const std::string& dir) override {
    return RunWithHook([&] { return posix_->CreateDirs(dir); });
  }
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    return posix_->List(dir);
  }

 private:
  class HookedFile final : public storage::File {
   public:
    HookedFile(HookedEnv* env, std::unique_ptr<storage::File> file)
        : env_(env), file_(std::move(file)) {}
    absl::Status WriteAt(uint64_t offset, absl::string_view data) override {
      return env_->RunWithHook([&] { return file_->WriteAt(offset, data); });
    }
    absl::Status Sync() override {
      return env_->RunWithHook([] { return absl::OkStatus(); });
    }
    absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t size) const override {
      return file_->ReadAt(offset, size);
    }
    absl::StatusOr<uint64_t> Size() const override { return file_->Size(); }

   private:
    HookedEnv* const env_;
    const std::unique_ptr<storage::File> file_;
  };

  absl::Status RunWithHook(const std::function<absl::Status()>& change) {
    before_change();
    return change();
  }
  absl::StatusOr<std::unique_ptr<storage::File>> WrapFile(
      absl::StatusOr<std::unique_ptr<storage::File>> file) {
    if (!file.ok()) return file.status();
    return std::make_unique<HookedFile>(this, *std::move(file));
  }

  storage::Env* const posix_ = storage::Env::Posix();
};

std::map<fs::path, uintmax_t> FileSizes(const fs::path& dir) {
  std::map<fs::path, uintmax_t> sizes;
  std::error_code ignored;
  for (const auto& entry : fs::recursive_directory_iterator(dir)) {
    sizes[entry.path()] = entry.file_size(ignored);
  }
  return sizes;
}

// Copies a directory tree as it is at one moment. Starts again if a background compaction changes
// the tree, because the copy could then have a manifest that refers to a deleted table.
void CopyTree(const fs::path& from, const fs::path& to) {
  std::map<fs::path, uintmax_t> sizes;
  std::error_code error;
  do {
    fs::remove_all(to);
    sizes = FileSizes(from);
    fs::copy(from, to, fs::copy_options::recursive, error);
  } while (error == std::errc::no_such_file_or_directory || FileSizes(from) != sizes);
  ASSERT_FALSE(error) << error.message();
}

std::string ValueOf(Slot slot) {
  return absl::StrCat("value ", slot.value());
}

void Apply(group::State& state, Slot last_slot) {
  const std::string members = paxos::ConfigurationHistory(kMembers).Encode();
  for (Slot slot = state.machine->applied().next(); slot <= last_slot; ++slot) {
    kv::PutRequest put;
    put.key = absl::StrCat("key", slot.value());
    put.value = ValueOf(slot);
    const std::string command = kv::EncodeCommand(put);
    ASSERT_TRUE(state.machine->Apply({{kv::SlotCommands{slot, {command}, members}}}).ok());
  }
}

// Checks that `state` contains exactly the keys written in the slots up to `applied`.
void ExpectStateAt(const group::State& state, Slot applied) {
  const auto view = state.machine->View();
  kv::RangeRequest range_request;
  range_request.key = "key";
  range_request.range_end = "kez";
  const auto range_result = view->Range(range_request);
  ASSERT_EQ(range_result.error_or(kv::Error::kNone), kv::Error::kNone);
  EXPECT_EQ(range_result.value().kvs.size(), applied.value());
  for (const auto& kv : range_result.value().kvs) EXPECT_EQ("key" + kv.value.substr(6), kv.key);
}

std::vector<uint64_t> SlotsOf(const std::vector<paxos::AcceptedValue>& values) {
  std::vector<uint64_t> slots;
  for (const auto& value : values) slots.push_back(value.slot.value());
  return slots;
}

class InstallCrashTest : public ::testing::Test {
 protected:
  // From now on, captures a crash image of `dir` before every change.
  void CaptureBeforeEveryChange(const std::string& dir) {
    env_.before_change = [this, dir] { CaptureCrashImage(dir); };
  }
  void CaptureCrashImage(const std::string& dir) {
    crash_images_.push_back(dir_ / absl::StrCat("crash-", ++image_count_));
    CopyTree(dir, crash_images_.back());
  }
  std::vector<std::string> FinishCapturing(const std::string& dir) {
    env_.before_change = [] {};
    CaptureCrashImage(dir);
    return std::exchange(crash_images_, {});
  }

  void MakeOldState(datadir::DataDir& node) {
    group::State& state = *node.state()->Get();
    Apply(state, kDurableSlot);
    ASSERT_TRUE(state.engine->Flush().ok());
    Apply(state, kAppliedSlot);
    std::vector<paxos::Record> records = {paxos::PromiseRecord{kNewBallot}, paxos::MayVoteRecord{}};
    const auto vote = [&](Slot slot, paxos::Ballot ballot) {
      const std::string payload = slot == kStaleVoteSlot ? "not chosen" : ValueOf(slot);
      records.push_back(paxos::AcceptedRecord{
          slot, ballot, paxos::Value::FromCommands({{{kSenderId, slot.value()}, payload}}),
          std::min(slot, kAppliedSlot)});
    };
    for (Slot slot(1); slot <= kLastVoteSlot; ++slot) vote(slot, kOldBallot);
    for (const uint64_t slot : kVoteSlotsAfterSnapshot) vote(Slot(slot), kNewBallot);
    ASSERT_TRUE(node.log()->Append(records).ok());
    ASSERT_TRUE(node.log()->Sync().ok());
  }

  // Places all files of another member's snapshot in the node's download ("incoming") directory.
  // The receiver can then finish the download without contacting the sender.
  void ReceiveSnapshot(datadir::DataDir& node) {
    const cluster::StateStorage state_storage = node.state_storage();
    {
      const auto sender = *state_storage.store->Open(dir_ / "sender");
      Apply(*sender, kInstalledSlot);
      ASSERT_TRUE(sender->engine->Flush().ok());
      ASSERT_TRUE(sender->engine->Checkpoint(dir_ / "snapshot").ok());
    }
    const storage::SnapshotDescriptor descriptor =
        *storage::DescribeSnapshot(&env_, dir_ / "snapshot", kCluster, kInstalledSlot);
    ASSERT_TRUE(state_storage.directories->BeginDownload(descriptor).ok());
    fs::remove_all(state_storage.directories->incoming_dir());
    fs::rename(dir_ / "snapshot", state_storage.directories->incoming_dir());
  }

  // Creates a data directory that contains the old state, its log and the files of the snapshot.
  std::unique_ptr<datadir::DataDir> PrepareInstallation(const std::string& path) {
    std::unique_ptr<datadir::DataDir> node =
        *datadir::DataDir::Open(ReceiverDataDirOptions(path, &env_));
    MakeOldState(*node);
    ReceiveSnapshot(*node);
    return node;
  }

  // Opens the crash image twice. Returns the applied slot of the recovered state.
  Slot RecoverTwice(const std::string& image, bool* completed_install) {
    Slot applied = RecoverAndVerify(image, completed_install);
    bool installed_again = false;
    EXPECT_EQ(RecoverAndVerify(image, &installed_again), applied);
    EXPECT_FALSE(installed_again);
    return applied;
  }

  Slot RecoverAndVerify(const std::string& image, bool* completed_install) {
    const auto open_result = datadir::DataDir::Open(ReceiverDataDirOptions(image, &env_));
    if (!open_result.ok()) {
      ADD_FAILURE() << open_result.status();
      return Slot();
    }
    datadir::DataDir& node = **open_result;
    *completed_install = !node.warnings().empty();
    if (*completed_install) {
      EXPECT_THAT(node.warnings(), ElementsAre(HasSubstr("completed interrupted installation")));
    }
    const Slot applied = node.state()->Get()->machine->applied();
    ExpectStateAt(*node.state()->Get(), applied);
    const paxos::RecoveredState recovered = node.TakeRecoveredState();
    EXPECT_EQ(recovered.promised, kNewBallot);
    EXPECT_TRUE(recovered.may_vote);
    EXPECT_EQ(recovered.configurations.size(), 1);
    if (applied == kInstalledSlot) {
      EXPECT_FALSE(node.state_storage().directories->incoming());
      EXPECT_FALSE(fs::exists(node.state_storage().directories->incoming_dir()));
      EXPECT_EQ(recovered.votes_discarded_through, kInstalledSlot);
      EXPECT_THAT(recovered.chosen, IsEmpty());
      EXPECT_EQ(SlotsOf(recovered.accepted), kVoteSlotsAfterSnapshot);
      EXPECT_TRUE(
          absl::IsOutOfRange(node.log()->ReadValues(kStaleVoteSlot, kStaleVoteSlot, 1000).status()))
          << "the stale vote could still be sent to a lagging member";
    } else {
      EXPECT_EQ(applied, kDurableSlot);
      EXPECT_EQ(recovered.votes_discarded_through, Slot())
          << "the log was truncated although the old state was kept";
      EXPECT_EQ(recovered.chosen.size(), kAppliedSlot - kDurableSlot);
      EXPECT_THAT(SlotsOf(recovered.accepted), ElementsAre(6, 7, 8, 11, 12));
    }
    return applied;
  }

  const testing::TempDir dir_;
  HookedEnv env_;
  std::vector<std::string> crash_images_;
  int image_count_ = 0;
};

TEST_F(InstallCrashTest, RecoversOldOrNewStateWithAllVotes) {
  std::vector<std::string> crash_images;
  {
    const auto node = PrepareInstallation(dir_ / "node");
    CaptureBeforeEveryChange(dir_ / "node");
    const auto installed_slot = ReceiverHarness(*node).Fetch(kInstalledSlot);
    ASSERT_TRUE(installed_slot.ok()) << installed_slot.status();
    crash_images = FinishCapturing(dir_ / "node");
  }
  ASSERT_FALSE(HasFatalFailure());

  Slot latest_slot = kDurableSlot;
  // Untouched copies of the crash images that contain an unfinished installation.
  std::vector<std::string> mid_install_images;
  int old_state_count = 0;
  for (const std::string& image : crash_images) {
    SCOPED_TRACE(image);
    const std::string copy = image + "-again";
    CopyTree(image, copy);
    bool completed_install = false;
    const Slot applied = RecoverTwice(image, &completed_install);
    EXPECT_GE(applied, latest_slot) << "regressed to the old state";
    latest_slot = applied;
    old_state_count += applied == kDurableSlot;
    if (completed_install) mid_install_images.push_back(copy);
    if (HasFailure()) return;
  }
  EXPECT_EQ(latest_slot, kInstalledSlot);
  EXPECT_GE(old_state_count, 3) << "too few crashes before the snapshot was complete";
  ASSERT_GE(mid_install_images.size(), 5)
      << "too few crashes between the end of the download and the directory swap";

  // In the first image, the download is complete but the log is not yet truncated. In the last
  // image, the log is truncated but the directories are not yet swapped.
  for (const std::string& interrupted_image :
       {mid_install_images.front(), mid_install_images.back()}) {
    CaptureBeforeEveryChange(interrupted_image);
    {
      const auto node = *datadir::DataDir::Open(ReceiverDataDirOptions(interrupted_image, &env_));
    }
    for (const std::string& image : FinishCapturing(interrupted_image)) {
      SCOPED_TRACE(image);
      bool completed_install = false;
      EXPECT_EQ(RecoverAndVerify(image, &completed_install), kInstalledSlot);
      if (HasFailure()) return;
    }
  }
}

TEST_F(InstallCrashTest, RestartCompletesInstallationInterruptedAtAnyStep) {
  for (const Step step :
       {Step::kVerify, Step::kTruncateLog, Step::kReplaceState, Step::kSwapDirectories}) {
    const std::string path = dir_ / absl::StrCat("stopped-before-step-", static_cast<int>(step));
    SCOPED_TRACE(path);
    {
      const auto node = PrepareInstallation(path);
      ReceiverHarness receiver(*node);
      receiver.StartFetch(kInstalledSlot);
      ASSERT_TRUE(receiver.RunUntilStep(step));
    }
    bool completed_install = false;
    EXPECT_EQ(RecoverTwice(path, &completed_install), kInstalledSlot);
    EXPECT_TRUE(completed_install);
  }
}

TEST_F(InstallCrashTest, DoesNotDownloadIntoDirectoryOfOpenState) {
  const auto node = PrepareInstallation(dir_ / "node");
  auto old_state = node->state()->Get();
  ReceiverHarness receiver(*node);
  receiver.StartFetch(kInstalledSlot);
  ASSERT_TRUE(receiver.RunUntilStep(Step::kSwapDirectories));
  receiver.AdvanceTime(absl::Hours(1));
  ASSERT_TRUE(receiver.FinishFetch().ok());
  EXPECT_THAT(receiver.Fetch().status().ToString(), HasSubstr("still in use"));
  old_state.reset();
  EXPECT_THAT(receiver.Fetch().status().ToString(), Not(HasSubstr("still in use")));
}

// A snapshot is downloaded into the "incoming" directory, which later replaces the state directory.
// The member resumes applying slots before this swap, and it may even truncate its log beyond the
// snapshot's slot. The incoming directory then holds the only copy of the newly applied slots.
TEST_F(InstallCrashTest, RestartKeepsSlotsAppliedBeforeDirectorySwap) {
  constexpr Slot kLaterSlot(12);
  {
    const auto node = PrepareInstallation(dir_ / "node");
    ReceiverHarness receiver(*node);
    receiver.StartFetch(kInstalledSlot);
    ASSERT_TRUE(receiver.RunUntilStep(Step::kSwapDirectories));
    group::State& state = *node->state()->Get();
    ASSERT_EQ(state.dir, node->state_storage().directories->incoming_dir());
    Apply(state, kLaterSlot);
    ASSERT_TRUE(state.engine->Flush().ok());
    ASSERT_TRUE(node->log()->TruncateThrough(kLaterSlot, storage::TruncationKind::kDurable).ok());
  }
  const auto node = datadir::DataDir::Open(ReceiverDataDirOptions(dir_ / "node", &env_));
  ASSERT_TRUE(node.ok()) << node.status();
  EXPECT_THAT((*node)->warnings(), ElementsAre(HasSubstr("completed interrupted installation")));
  ExpectStateAt(*(*node)->state()->Get(), kLaterSlot);
  EXPECT_EQ((*node)->log()->State().truncated_through, kLaterSlot);
}

}  // namespace
}  // namespace synod::node
