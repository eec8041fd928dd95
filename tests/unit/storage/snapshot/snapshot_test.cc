// Tests how snapshots are created, downloaded, verified and installed. The tests use FaultEnv, a
// simulated file system that can inject faults.
#include "services/storage/snapshot/snapshot.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <cerrno>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/base/io_error.h"
#include "common/base/random.h"
#include "services/storage/engine/value_record.h"
#include "services/storage/snapshot/snapshot_download.h"
#include "services/storage/snapshot/state_directories.h"
#include "tests/support/disk/fault_env.h"
#include "tests/unit/storage/support/failing_env.h"
#include "tests/unit/storage/support/next_format.h"

namespace synod::storage {
namespace {

using ::testing::HasSubstr;

const ClusterId kCluster(7);
constexpr size_t kChunkBytes = 300;

using Files = std::map<std::string, std::string>;

void WriteFiles(Env& env, const std::string& dir, const Files& files) {
  ASSERT_TRUE(env.CreateDirs(dir).ok());
  for (const auto& [name, contents] : files) {
    auto file = env.CreateZeroed(dir + "/" + name, 0).value();
    ASSERT_TRUE(file->WriteAt(0, contents).ok());
    ASSERT_TRUE(file->Sync().ok());
  }
  ASSERT_TRUE(env.SyncDir(dir).ok());
}

Files ReadFiles(Env& env, const std::string& dir) {
  Files files;
  const auto names = env.List(dir);
  if (!names.ok()) return files;
  for (const std::string& name : *names) {
    files[name] = env.Open(dir + "/" + name).value()->ReadAt(0, 1 << 20).value();
  }
  return files;
}

std::string SeededBytes(uint64_t seed, size_t size) {
  Random random(seed);
  std::string bytes;
  while (bytes.size() < size) bytes.push_back(static_cast<char>(random.Next()));
  return bytes;
}

class SnapshotTest : public ::testing::Test {
 protected:
  SnapshotTest() {
    WriteFiles(sender_env_, "out", snapshot_files_);
    snapshot_ = DescribeSnapshot(&sender_env_, "out", kCluster, Slot(90)).value();
    WriteFiles(env_, "data/state", old_files_);
  }

  std::string Chunk(const SnapshotPosition& position) {
    return ReadSnapshotChunk(&sender_env_, "out", snapshot_, position.file, position.offset,
                             kChunkBytes)
        .value();
  }

  // Downloads at most `max_chunks` chunks.
  absl::Status Fetch(SnapshotDownload& download, int max_chunks = 1 << 20) {
    for (; max_chunks > 0 && download.next(); --max_chunks) {
      const SnapshotPosition position = *download.next();
      if (absl::Status status = download.Write(snapshot_.id(), position, Chunk(position));
          !status.ok()) {
        return status;
      }
    }
    return absl::OkStatus();
  }

  // Runs the startup sequence of a node, then downloads and installs the snapshot if necessary.
  absl::Status StartNodeAndInstall(FaultEnv& env) {
    auto directories = StateDirectories::Open(&env, "data");
    if (!directories.ok()) return directories.status();
    StateDirectories& dirs = **directories;
    const Files state = ReadFiles(env, dirs.active_dir());
    EXPECT_TRUE(state == old_files_ || state == snapshot_files_)
        << "state is neither the old nor the new one";
    if (state == snapshot_files_) return absl::OkStatus();
    if (ChooseIncomingAction(dirs.incoming(), kCluster, Slot(5)) != IncomingAction::kInstall) {
      auto download = SnapshotDownload::Start(&env, &dirs, snapshot_);
      if (!download.ok()) return download.status();
      if (absl::Status status = Fetch(**download); !status.ok()) return status;
      if (absl::Status status = (*download)->Finish(); !status.ok()) return status;
    }
    return dirs.Install();
  }

  const Files snapshot_files_ = {{"000012.sst", SeededBytes(1, 2000)},
                                 {"000013.sst", SeededBytes(2, 901)},
                                 {"CURRENT", "MANIFEST-000005\n"},
                                 {"EMPTY", ""},
                                 {"MANIFEST-000005", SeededBytes(3, 600)}};
  const Files old_files_ = {{"000004.sst", SeededBytes(4, 1500)}, {"CURRENT", "MANIFEST-000001\n"}};
  FaultEnv sender_env_;
  FaultEnv env_;
  SnapshotDescriptor snapshot_;
};

TEST_F(SnapshotTest, DescriptorRoundTripsAndRejectsMalformedInput) {
  const std::string bytes = snapshot_.Encode();
  EXPECT_EQ(SnapshotDescriptor::Parse(bytes).value(), snapshot_);
  EXPECT_EQ(snapshot_.TotalBytes(), 2000 + 901 + 16 + 600);
  for (size_t offset = 0; offset < bytes.size(); ++offset) {
    std::string flipped = bytes;
    flipped[offset] ^= 1;
    EXPECT_FALSE(SnapshotDescriptor::Parse(flipped).ok()) << offset;
    EXPECT_FALSE(SnapshotDescriptor::Parse(bytes.substr(0, offset)).ok()) << offset;
  }
  for (const char* name : {"", ".", "..", "../state", "a/b", "a b", ".hidden"}) {
    SnapshotDescriptor malicious_descriptor = snapshot_;
    malicious_descriptor.files = {{name, 1, 1}};
    EXPECT_FALSE(SnapshotDescriptor::Parse(malicious_descriptor.Encode()).ok()) << name;
  }
  SnapshotDescriptor descriptor_with_duplicate_file = snapshot_;
  descriptor_with_duplicate_file.files = {{"a", 1, 1}, {"a", 1, 1}};
  EXPECT_FALSE(SnapshotDescriptor::Parse(descriptor_with_duplicate_file.Encode()).ok());
}

TEST_F(SnapshotTest, RejectsNewerFormatVersion) {
  std::string descriptor = snapshot_.Encode();
  BumpFormatVersion(descriptor);
  EXPECT_EQ(SnapshotDescriptor::Parse(descriptor).status().message(),
            "snapshot descriptor: unsupported format version 3 (expected 2); use the newer "
            "release that wrote it");
  ASSERT_TRUE(StartNodeAndInstall(env_).ok());
  BumpFormatVersion(env_.Contents("data/state-control"));
  EXPECT_EQ(StateDirectories::Open(&env_, "data").status().message(),
            "data/state-control: unsupported format version 3 (expected 2); use the newer "
            "release that wrote it");
}

TEST_F(SnapshotTest, ChunksRespectSizeLimitAndEndOfFile) {
  const auto read = [&](size_t file, uint64_t offset, size_t max_bytes) {
    return ReadSnapshotChunk(&sender_env_, "out", snapshot_, file, offset, max_bytes);
  };
  EXPECT_EQ(read(0, 0, 300)->size(), 300);
  EXPECT_EQ(read(0, 1900, 300)->size(), 100);
  EXPECT_EQ(read(0, 0, 0)->size(), 1) << "a chunk is never empty";
  EXPECT_TRUE(absl::IsOutOfRange(read(0, 2000, 300).status()));
  EXPECT_TRUE(absl::IsOutOfRange(read(9, 0, 300).status()));
  sender_env_.Contents("out/000012.sst").resize(100);
  EXPECT_TRUE(absl::IsDataLoss(read(0, 0, 300).status()));
}

TEST_F(SnapshotTest, InstallReplacesState) {
  auto dirs = StateDirectories::Open(&env_, "data").value();
  EXPECT_EQ(dirs->active_dir(), "data/state");
  {
    auto download = SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value();
    ASSERT_TRUE(Fetch(*download, 4).ok());
    EXPECT_EQ(download->next(), (SnapshotPosition{0, 4 * kChunkBytes}));
    ASSERT_TRUE(Fetch(*download).ok());
    EXPECT_FALSE(dirs->incoming()->complete);
    ASSERT_TRUE(download->Finish().ok());
  }
  EXPECT_EQ(ReadFiles(env_, dirs->active_dir()), old_files_) << "not installed yet";
  ASSERT_TRUE(dirs->Install().ok());
  EXPECT_EQ(ReadFiles(env_, dirs->active_dir()), snapshot_files_);
  dirs = StateDirectories::Open(&env_, "data").value();
  EXPECT_EQ(ReadFiles(env_, dirs->active_dir()), snapshot_files_);
  EXPECT_EQ(ReadFiles(env_, dirs->incoming_dir()), Files()) << "the old state must be removed";
  // The next snapshot is downloaded into the original state directory.
  snapshot_.slot = Slot(100);
  auto download = SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value();
  ASSERT_TRUE(Fetch(*download).ok());
  ASSERT_TRUE(download->Finish().ok());
  ASSERT_TRUE(dirs->Install().ok());
  EXPECT_EQ(dirs->active_dir(), "data/state");
  EXPECT_EQ(ReadFiles(env_, dirs->active_dir()), snapshot_files_);
}

TEST_F(SnapshotTest, RejectsUnexpectedChunks) {
  auto dirs = StateDirectories::Open(&env_, "data").value();
  auto download = SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value();
  ASSERT_TRUE(Fetch(*download, 2).ok());
  const SnapshotPosition position = *download->next();
  EXPECT_EQ(position, (SnapshotPosition{0, 2 * kChunkBytes}));
  const auto is_rejected = [&](uint64_t id, SnapshotPosition chunk_position,
                               const std::string& bytes) {
    const absl::Status status = download->Write(id, chunk_position, bytes);
    EXPECT_EQ(*download->next(), position);
    return absl::IsInvalidArgument(status);
  };
  EXPECT_TRUE(is_rejected(snapshot_.id() + 1, position, Chunk(position))) << "wrong snapshot";
  EXPECT_TRUE(is_rejected(snapshot_.id(), {0, kChunkBytes}, Chunk({0, kChunkBytes})))
      << "duplicate chunk";
  EXPECT_TRUE(is_rejected(snapshot_.id(), {0, 3 * kChunkBytes}, Chunk({0, 3 * kChunkBytes})))
      << "out-of-order chunk";
  EXPECT_TRUE(is_rejected(snapshot_.id(), {1, 0}, Chunk({1, 0}))) << "wrong file";
  EXPECT_TRUE(is_rejected(snapshot_.id(), position, "")) << "empty chunk";
  EXPECT_TRUE(is_rejected(snapshot_.id(), position, std::string(1401, 'x'))) << "oversized chunk";
  ASSERT_TRUE(Fetch(*download).ok());
  ASSERT_TRUE(download->Finish().ok());
}

TEST_F(SnapshotTest, RefetchesFileOnChecksumMismatch) {
  auto dirs = StateDirectories::Open(&env_, "data").value();
  auto download = SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value();
  std::string chunk = Chunk({0, 0});
  chunk[17] ^= 1;
  ASSERT_TRUE(download->Write(snapshot_.id(), {0, 0}, chunk).ok());
  const absl::Status status = Fetch(*download);
  EXPECT_TRUE(absl::IsDataLoss(status)) << status;
  EXPECT_THAT(std::string(status.message()), HasSubstr("000012.sst"));
  EXPECT_EQ(*download->next(), (SnapshotPosition{0, 0}));
  ASSERT_TRUE(Fetch(*download).ok());
  ASSERT_TRUE(download->Finish().ok());
  ASSERT_TRUE(dirs->Install().ok());
  EXPECT_EQ(ReadFiles(env_, dirs->active_dir()), snapshot_files_);
}

TEST_F(SnapshotTest, ResumesInterruptedDownload) {
  {
    auto dirs = StateDirectories::Open(&env_, "data").value();
    auto download = SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value();
    ASSERT_TRUE(Fetch(*download, 8).ok());
    EXPECT_EQ(*download->next(), (SnapshotPosition{1, kChunkBytes}));
  }
  auto dirs = StateDirectories::Open(&env_, "data").value();
  ASSERT_EQ(ChooseIncomingAction(dirs->incoming(), kCluster, Slot(5)), IncomingAction::kResume);
  auto download = SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value();
  EXPECT_EQ(*download->next(), (SnapshotPosition{1, 0}));
  ASSERT_TRUE(Fetch(*download).ok());
  download.reset();
  // Corrupt a file that was already downloaded.
  env_.Contents("data/state-2/000012.sst")[100] ^= 1;
  download = SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value();
  EXPECT_EQ(*download->next(), (SnapshotPosition{0, 0}));
  ASSERT_TRUE(Fetch(*download, 7).ok());
  EXPECT_EQ(download->next(), std::nullopt) << "the other files are still valid";
  ASSERT_TRUE(download->Finish().ok());
  ASSERT_TRUE(dirs->Install().ok());
  EXPECT_EQ(ReadFiles(env_, dirs->active_dir()), snapshot_files_);
}

TEST_F(SnapshotTest, VerificationOfExistingFilesCanBeCanceled) {
  auto dirs = StateDirectories::Open(&env_, "data").value();
  ASSERT_TRUE(Fetch(*SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value()).ok());
  int poll_count = 0;
  const auto is_canceled = [&poll_count] { return ++poll_count == 2; };
  EXPECT_TRUE(absl::IsCancelled(
      SnapshotDownload::Start(&env_, dirs.get(), snapshot_, is_canceled).status()));
  EXPECT_EQ(poll_count, 2);
  EXPECT_EQ(SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value()->next(), std::nullopt);
}

TEST_F(SnapshotTest, NewSnapshotReplacesPartialDownload) {
  auto dirs = StateDirectories::Open(&env_, "data").value();
  ASSERT_TRUE(Fetch(*SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value(), 8).ok());
  SnapshotDescriptor newer_snapshot = snapshot_;
  newer_snapshot.slot = Slot(91);
  EXPECT_NE(newer_snapshot.id(), snapshot_.id());
  auto download = SnapshotDownload::Start(&env_, dirs.get(), newer_snapshot).value();
  EXPECT_EQ(*download->next(), (SnapshotPosition{0, 0}));
  EXPECT_TRUE(ReadFiles(env_, dirs->incoming_dir()).empty());
}

// Members store different values under the same file name and offset, each with a valid checksum.
TEST_F(SnapshotTest, PowerFailureDoesNotRestoreValueFileOfAnotherSnapshot) {
  WriteFiles(sender_env_, "values", {{ValueFileName(1), "new"}});
  const auto snapshot = DescribeSnapshot(&sender_env_, "values", kCluster, Slot(91)).value();
  for (uint64_t seed = 0; seed < 20; ++seed) {
    const auto env = env_.Clone();
    auto dirs = StateDirectories::Open(env.get(), "data").value();
    ASSERT_TRUE(dirs->BeginDownload(snapshot_).ok());
    WriteFiles(*env, dirs->incoming_dir(), {{ValueFileName(1), "old"}});
    ASSERT_TRUE(dirs->BeginDownload(snapshot).ok());
    Random random(seed);
    env->PowerCycle(random);
    dirs = StateDirectories::Open(env.get(), "data").value();
    EXPECT_TRUE(SnapshotDownload::Start(env.get(), dirs.get(), snapshot).value()->next()) << seed;
  }
}

TEST_F(SnapshotTest, RestartedDownloadIsNoLongerMarkedComplete) {
  auto dirs = StateDirectories::Open(&env_, "data").value();
  auto download = SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value();
  ASSERT_TRUE(Fetch(*download).ok());
  ASSERT_TRUE(download->Finish().ok());
  download.reset();
  env_.Contents("data/state-2/000012.sst")[100] ^= 1;
  download = SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value();
  EXPECT_EQ(*download->next(), (SnapshotPosition{0, 0}));
  download.reset();
  dirs = StateDirectories::Open(&env_, "data").value();
  EXPECT_EQ(ChooseIncomingAction(dirs->incoming(), kCluster, Slot(5)), IncomingAction::kResume);
}

TEST_F(SnapshotTest, ChoosesStartupActionForIncomingSnapshot) {
  const auto action = [&](bool complete, uint64_t applied_slot, ClusterId cluster = kCluster) {
    return ChooseIncomingAction(IncomingSnapshot{snapshot_, complete}, cluster, Slot(applied_slot));
  };
  EXPECT_EQ(ChooseIncomingAction(std::nullopt, kCluster, Slot(5)), IncomingAction::kNone);
  EXPECT_EQ(action(false, 89), IncomingAction::kResume);
  EXPECT_EQ(action(true, 89), IncomingAction::kInstall);
  EXPECT_EQ(action(true, 90), IncomingAction::kDiscard) << "the state must not regress";
  EXPECT_EQ(action(false, 91), IncomingAction::kDiscard);
  EXPECT_EQ(action(true, 5, ClusterId(8)), IncomingAction::kDiscard);
}

TEST_F(SnapshotTest, ControlFileSurvivesFlippedBitDuringDownload) {
  auto dirs = StateDirectories::Open(&env_, "data").value();
  ASSERT_TRUE(Fetch(*SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value()).ok());
  const std::string intact = env_.Contents("data/state-control");
  for (size_t offset = 0; offset < intact.size(); ++offset) {
    env_.Contents("data/state-control")[offset] ^= 1;
    dirs = StateDirectories::Open(&env_, "data").value();
    EXPECT_EQ(dirs->active_dir(), "data/state");
    EXPECT_TRUE(dirs->incoming().has_value());
  }
  env_.Contents("data/state-control") = "destroyed";
  EXPECT_TRUE(absl::IsDataLoss(StateDirectories::Open(&env_, "data").status()));
}

TEST_F(SnapshotTest, RewritesDestroyedControlFileIfOnlyOneStateExists) {
  ASSERT_TRUE(StartNodeAndInstall(env_).ok());
  const std::string intact = std::exchange(env_.Contents("data/state-control"), "destroyed");
  EXPECT_TRUE(StateDirectories::Open(&env_, "data").value()->was_repaired());
  EXPECT_EQ(env_.Contents("data/state-control"), intact);
}

TEST_F(SnapshotTest, RewritesMissingControlFileIfOnlyOneStateExists) {
  ASSERT_TRUE(StartNodeAndInstall(env_).ok());
  ASSERT_TRUE(env_.Remove("data/state-control").ok());
  const auto dirs = StateDirectories::Open(&env_, "data");
  ASSERT_EQ(dirs.status(), absl::OkStatus());
  EXPECT_TRUE((*dirs)->was_repaired());
  EXPECT_EQ(ReadFiles(env_, (*dirs)->active_dir()), snapshot_files_);
}

TEST_F(SnapshotTest, RejectsMissingControlFileDuringDownload) {
  const auto dirs = StateDirectories::Open(&env_, "data").value();
  ASSERT_TRUE(Fetch(*SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value()).ok());
  const Files downloaded = ReadFiles(env_, "data/state-2");
  ASSERT_TRUE(env_.Remove("data/state-control").ok());
  EXPECT_TRUE(absl::IsDataLoss(StateDirectories::Open(&env_, "data").status()));
  EXPECT_EQ(ReadFiles(env_, "data/state"), old_files_);
  EXPECT_EQ(ReadFiles(env_, "data/state-2"), downloaded);
}

TEST_F(SnapshotTest, KeepsStateThatCannotBeListedIfControlFileIsMissing) {
  ASSERT_TRUE(StartNodeAndInstall(env_).ok());
  ASSERT_TRUE(env_.Remove("data/state-control").ok());
  FailingEnv failing(&env_);
  int listings = 0;
  failing.error_of = [&](const std::string& call) {
    return call.starts_with("list") && ++listings == 1 ? EMFILE : 0;
  };
  EXPECT_EQ(IoErrorClassOf(StateDirectories::Open(&failing, "data").status()),
            IoErrorClass::kResources);
  EXPECT_EQ(ReadFiles(env_, "data/state-2"), snapshot_files_);
}

TEST_F(SnapshotTest, DoesNotAdviseDeletingStatesIfControlFileIsUnreadable) {
  const auto dirs = StateDirectories::Open(&env_, "data").value();
  ASSERT_TRUE(Fetch(*SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value()).ok());
  FailingEnv failing(&env_);
  failing.Fail(EIO, "read", "state-control");
  EXPECT_EQ(StateDirectories::Open(&failing, "data").status(),
            IoError(EIO, "read data/state-control"));
}

TEST_F(SnapshotTest, ResumesAfterFullDisk) {
  auto dirs = StateDirectories::Open(&env_, "data").value();
  auto download = SnapshotDownload::Start(&env_, dirs.get(), snapshot_).value();
  ASSERT_TRUE(Fetch(*download, 7).ok());
  env_.SetFull(true);
  EXPECT_TRUE(absl::IsResourceExhausted(Fetch(*download)));
  env_.SetFull(false);
  EXPECT_EQ(*download->next(), (SnapshotPosition{1, 0}));
  ASSERT_TRUE(Fetch(*download).ok());
  ASSERT_TRUE(download->Finish().ok());
  ASSERT_TRUE(dirs->Install().ok());
  EXPECT_EQ(ReadFiles(env_, dirs->active_dir()), snapshot_files_);
}

// Simulates a crash at every disk operation of the download and installation. Each crash is
// followed by a second crash at a random point after the restart.
TEST_F(SnapshotTest, InstallationIsAtomicAcrossCrashes) {
  int num_interrupted_runs = 0;
  bool finished = false;
  for (uint64_t crash_point = 1; !finished; ++crash_point) {
    for (uint64_t seed = 0; seed < 6; ++seed) {
      SCOPED_TRACE(::testing::Message() << "operation " << crash_point << ", seed " << seed);
      const auto env = env_.Clone();
      Random random(seed);
      for (const uint64_t failing_operation :
           {crash_point, 1 + random.Below(40), uint64_t{1} << 40}) {
        env->FailFrom(failing_operation);
        const absl::Status status = StartNodeAndInstall(*env);
        num_interrupted_runs += !status.ok();
        finished = finished || (failing_operation == crash_point && status.ok());
        if (random.Chance(0.5)) {
          env->RestartProcess();
        } else {
          env->PowerCycle(random);
        }
      }
      ASSERT_TRUE(StartNodeAndInstall(*env).ok());
      EXPECT_EQ(ReadFiles(*env, StateDirectories::Open(env.get(), "data").value()->active_dir()),
                snapshot_files_);
      if (HasFailure()) return;
    }
  }
  EXPECT_GT(num_interrupted_runs, 6 * 60);
}

}  // namespace
}  // namespace synod::storage
