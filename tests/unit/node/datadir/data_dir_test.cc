// Tests for opening corrupt or incomplete data directories.
#include "services/node/datadir/data_dir.h"

#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "services/node/datadir/cluster_files.h"
#include "services/node/datadir/rocksdb_state_store.h"
#include "services/storage/durable_file.h"
#include "services/storage/media.h"
#include "services/storage/snapshot/snapshot.h"
#include "services/storage/snapshot/snapshot_download.h"
#include "services/store/kv/command/command.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/node/corrupt_tables.h"
#include "tests/unit/storage/support/failing_env.h"

namespace synod::node {
namespace {

namespace fs = std::filesystem;
using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;

constexpr ClusterId kOwnCluster(0xc1);
constexpr NodeId kOwnNodeId(1);

// Writes one key in each of ten slots and flushes the engine.
void Fill(group::State& state) {
  for (Slot slot(1); slot <= Slot(10); ++slot) {
    kv::PutRequest put;
    // Long keys make the tables large enough for CorruptTables().
    put.key = absl::StrCat("key", slot.value(), std::string(1000, 'k'));
    put.value = std::string(5000, static_cast<char>('a' + slot.value()));
    const std::string command = kv::EncodeCommand(put);
    ASSERT_TRUE(state.machine->Apply({{kv::SlotCommands{slot, {command}}}}).ok());
  }
  ASSERT_TRUE(state.engine->Flush().ok());
}

class DataDirTest : public ::testing::Test {
 protected:
  absl::StatusOr<std::unique_ptr<datadir::DataDir>> Open() {
    return datadir::DataDir::Open({dir_.path(), kOwnCluster, kOwnNodeId, std::nullopt, 7});
  }
  // Simulates a completed download of a snapshot taken at slot 10. The snapshot is not yet
  // installed. Returns the snapshot's directory.
  std::string ReceiveSnapshot() {
    storage::Env* const env = storage::Env::Posix();
    {
      const auto state = *datadir::RocksdbStateStore(env, dir_.path()).Open(dir_ / "sender");
      Fill(*state);
      EXPECT_TRUE(state->engine->Checkpoint(dir_ / "snapshot").ok());
    }
    const auto snapshot = *storage::DescribeSnapshot(env, dir_ / "snapshot", kOwnCluster, Slot(10));
    const auto directories = *storage::StateDirectories::Open(env, dir_.path());
    EXPECT_TRUE(directories->BeginDownload(snapshot).ok());
    fs::remove_all(directories->incoming_dir());
    fs::rename(dir_ / "snapshot", directories->incoming_dir());
    EXPECT_TRUE(directories->MarkComplete().ok());
    return directories->incoming_dir();
  }

  static absl::Status MarkStateCorrupt(datadir::DataDir& dir, absl::string_view reason) {
    return MarkState(dir, absl::DataLossError(reason));
  }
  static absl::Status MarkState(datadir::DataDir& dir, const absl::Status& cause) {
    return dir.state_storage().store->MarkCorrupt(dir.state()->Get()->dir, cause);
  }

  static Slot AppliedSlotOf(const datadir::DataDir& dir) {
    return dir.state()->Get()->machine->applied();
  }

  const testing::TempDir dir_;
};

// Tier: full
TEST_F(DataDirTest, KeepsStateAfterTransientReadError) {
  {
    const auto data_dir = Open().value();
    Fill(*data_dir->state()->Get());
    ASSERT_TRUE(MarkState(*data_dir, storage::AsDamage(IoError(ENODATA, "read"))).ok());
  }
  EXPECT_EQ(AppliedSlotOf(*Open().value()), Slot(10));
  EXPECT_FALSE(fs::exists(dir_ / "state/DAMAGED"));
}

// Tier: full
TEST_F(DataDirTest, ClusterTokenSurvivesLossOfOneFile) {
  ASSERT_TRUE(Open().ok());
  storage::Env* const env = storage::Env::Posix();
  ASSERT_TRUE(datadir::WriteClusterToken(env, dir_.path(), "token").ok());
  for (uint64_t offset = 0; offset < fs::file_size(dir_ / "cluster-token"); ++offset) {
    ASSERT_TRUE(env->Open(dir_ / "cluster-token").value()->WriteAt(offset, "?").ok());
    EXPECT_EQ(datadir::ReadClusterToken(env, dir_.path()).value_or(""), "token");
  }
  fs::remove(dir_ / "cluster-token");
  EXPECT_EQ(datadir::ReadClusterToken(env, dir_.path()).value_or(""), "token");
}

// Tier: full
TEST_F(DataDirTest, RetriesStateThatWasQuarantinedForReadError) {
  {
    const auto data_dir = Open().value();
    Fill(*data_dir->state()->Get());
    ASSERT_TRUE(MarkState(*data_dir, storage::AsDamage(IoError(ENODATA, "read"))).ok());
  }
  fs::rename(dir_ / "state", dir_ / "state.damaged-1");
  EXPECT_EQ(AppliedSlotOf(*Open().value()), Slot(10));
}

// Tier: full
TEST_F(DataDirTest, RestoresDeletedIdentityFromCopy) {
  Fill(*Open().value()->state()->Get());
  ASSERT_TRUE(fs::remove(dir_ / "log/identity"));
  EXPECT_EQ(Open().value()->repaired_files(), 1u);
  EXPECT_TRUE(fs::exists(dir_ / "log/identity"));
}

// Tier: full
TEST_F(DataDirTest, IgnoresIdentityCopyOfErasedLog) {
  ASSERT_TRUE(Open().ok());
  for (const auto& entry : fs::directory_iterator(dir_ / "log")) {
    if (entry.path().filename() != "identity-copy") fs::remove(entry.path());
  }
  EXPECT_THAT(std::string(Open().status().message()), HasSubstr("has lost its Paxos promises"));
  fs::remove_all(dir_ / "state");
  EXPECT_TRUE(datadir::DataDir::Open({dir_.path(), kOwnCluster, NodeId(2), std::nullopt, 8}).ok());
}

// Tier: full
TEST_F(DataDirTest, KeepsStateWhoseCurrentFileIsMissing) {
  Fill(*Open().value()->state()->Get());
  ASSERT_TRUE(fs::remove(dir_ / "state/CURRENT"));
  EXPECT_EQ(AppliedSlotOf(*Open().value()), Slot(10));
}

// Tier: full
TEST_F(DataDirTest, KeepsTablesThatTruncatedManifestOmits) {
  {
    const auto data_dir = Open().value();
    Fill(*data_dir->state()->Get());
    ASSERT_TRUE(data_dir->log()->TruncateThrough(Slot(10), storage::TruncationKind::kDurable).ok());
  }
  const auto names = storage::Env::Posix()->List(dir_ / "state").value();
  for (const std::string& name : names) {
    const std::string path = dir_ / ("state/" + name);
    if (name.starts_with("MANIFEST")) fs::resize_file(path, fs::file_size(path) - 20);
  }
  EXPECT_THAT(Open().value()->warnings(), ElementsAre(HasSubstr("has lost writes")));
  EXPECT_THAT(Open().value()->warnings(), IsEmpty());
  EXPECT_EQ(storage::Env::Posix()->List(dir_ / "state.damaged-1").value(), names);
}

// Tier: full
TEST_F(DataDirTest, QuarantinesCorruptStateOnce) {
  {
    const auto data_dir = Open();
    ASSERT_TRUE(data_dir.ok()) << data_dir.status();
    Fill(*(*data_dir)->state()->Get());
    ASSERT_TRUE(MarkStateCorrupt(**data_dir, "block 7 is corrupt").ok());
  }
  {
    const auto data_dir = Open();
    ASSERT_TRUE(data_dir.ok()) << data_dir.status();
    EXPECT_THAT((*data_dir)->warnings(), ElementsAre(HasSubstr("block 7 is corrupt")));
    EXPECT_EQ(AppliedSlotOf(**data_dir), Slot());
    EXPECT_TRUE(fs::exists(dir_ / "state.damaged-1/CURRENT"));
    Fill(*(*data_dir)->state()->Get());
  }
  const auto data_dir = Open();
  ASSERT_TRUE(data_dir.ok()) << data_dir.status();
  EXPECT_THAT((*data_dir)->warnings(), IsEmpty());
  EXPECT_EQ(AppliedSlotOf(**data_dir), Slot(10));
}

// A corrupt state directory is quarantined, that is, renamed to state.damaged-N. Old quarantined
// directories are deleted so that repeated corruption does not fill the disk. However, a directory
// is kept as long as it may hold the only copy of the data.
// Tier: full
TEST_F(DataDirTest, KeepsTwoNewestQuarantinedStatesAfterRecovery) {
  const auto list_quarantined_dirs = [&] {
    std::vector<std::string> names;
    for (const auto& entry : fs::directory_iterator(dir_.path())) {
      const std::string name = entry.path().filename();
      if (name.find("damaged") != std::string::npos) names.push_back(name);
    }
    std::sort(names.begin(), names.end());
    return names;
  };
  const auto mark_state_corrupt = [&](bool log_is_truncated) {
    const auto data_dir = Open();
    ASSERT_TRUE(data_dir.ok()) << data_dir.status();
    if (log_is_truncated) {
      storage::AcceptorLog* const log = (*data_dir)->log();
      ASSERT_TRUE(log->TruncateThrough(Slot(10), storage::TruncationKind::kDurable).ok());
    }
    ASSERT_TRUE(MarkStateCorrupt(**data_dir, "a block is corrupt").ok());
  };
  for (int i = 0; i < 3; ++i)
    ASSERT_NO_FATAL_FAILURE(mark_state_corrupt(/*log_is_truncated=*/false));
  EXPECT_THAT(list_quarantined_dirs(), ElementsAre("state.damaged-1", "state.damaged-2"));
  ASSERT_NO_FATAL_FAILURE(mark_state_corrupt(/*log_is_truncated=*/true));
  EXPECT_THAT(list_quarantined_dirs(), ElementsAre("state.damaged-2", "state.damaged-3"));
  // From here on, the log is truncated and the state is empty.
  ASSERT_NO_FATAL_FAILURE(mark_state_corrupt(/*log_is_truncated=*/true));
  ASSERT_TRUE(Open().ok());
  EXPECT_THAT(list_quarantined_dirs(), ElementsAre("state.damaged-2", "state.damaged-3",
                                                   "state.damaged-4", "state.damaged-5"));
  ReceiveSnapshot();
  const auto data_dir = Open();
  ASSERT_TRUE(data_dir.ok()) << data_dir.status();
  EXPECT_EQ(AppliedSlotOf(**data_dir), Slot(10));
  EXPECT_THAT(list_quarantined_dirs(), ElementsAre("state.damaged-4", "state.damaged-5"));
  EXPECT_THAT((*data_dir)->warnings(),
              Contains(HasSubstr("state.damaged-2; the current state is intact")));
}

// A member whose log is missing may have voted in the past, so it must not start as a new member.
// Tier: full
TEST_F(DataDirTest, RejectsStateWithoutLog) {
  ASSERT_TRUE(Open().ok());
  fs::rename(dir_ / "log", dir_ / "log-moved");
  for (int i = 0; i < 2; ++i) {
    const auto data_dir = Open();
    EXPECT_TRUE(absl::IsDataLoss(data_dir.status())) << data_dir.status();
    EXPECT_THAT(std::string(data_dir.status().message()), HasSubstr("log/ is missing"));
  }
  EXPECT_FALSE(fs::exists(dir_ / "log"));
  fs::rename(dir_ / "log-moved", dir_ / "log");
  EXPECT_TRUE(Open().ok());
}

// Stored values must be readable only by the owner and group. The state directory must have the
// same permissions as the log directory.
// Tier: full
TEST_F(DataDirTest, StateIsNotWorldAccessible) {
  ASSERT_TRUE(Open().ok());
  EXPECT_EQ(fs::status(dir_ / "state").permissions() & fs::perms::others_all, fs::perms::none);
  EXPECT_EQ(fs::status(dir_ / "log").permissions(), fs::status(dir_ / "state").permissions());
}

// Tier: full
TEST_F(DataDirTest, RebuildsMissingState) {
  ASSERT_TRUE(Open().ok());
  fs::remove_all(dir_ / "state");
  EXPECT_TRUE(Open().ok());
}

// The snapshot is corrupted after its download has been marked complete. The node must detect the
// corruption before it truncates its log.
// Tier: full
TEST_F(DataDirTest, DiscardsSnapshotCorruptedBeforeInstallation) {
  ASSERT_TRUE(Open().ok());
  CorruptTables(ReceiveSnapshot());

  const auto data_dir = Open();
  ASSERT_TRUE(data_dir.ok()) << data_dir.status();
  EXPECT_THAT((*data_dir)->warnings(), ElementsAre(HasSubstr("snapshot corrupt")));
  EXPECT_EQ(AppliedSlotOf(**data_dir), Slot());
  EXPECT_EQ((*data_dir)->log()->State().truncated_through, Slot());
  EXPECT_FALSE((*data_dir)->state_storage().directories->incoming());
}

// An empty directory opens as a valid, empty database, which must not replace the current state.
// Tier: full
TEST_F(DataDirTest, DiscardsSnapshotWhoseFilesAreMissing) {
  ASSERT_TRUE(Open().ok());
  fs::remove_all(ReceiveSnapshot());

  const auto data_dir = Open();
  ASSERT_TRUE(data_dir.ok()) << data_dir.status();
  EXPECT_THAT((*data_dir)->warnings(), ElementsAre(HasSubstr("snapshot corrupt")));
  EXPECT_EQ((*data_dir)->log()->State().truncated_through, Slot());
}

// Verifying a snapshot can take minutes, so it must be possible to cancel the verification.
// Tier: full
TEST_F(DataDirTest, CanceledOpenDefersSnapshotInstallation) {
  ASSERT_TRUE(Open().ok());
  ReceiveSnapshot();
  const auto canceled_open = datadir::DataDir::Open(
      {dir_.path(), kOwnCluster, kOwnNodeId, std::nullopt, 7, [] { return true; }});
  EXPECT_TRUE(absl::IsCancelled(canceled_open.status())) << canceled_open.status();
  const auto data_dir = Open();
  ASSERT_TRUE(data_dir.ok()) << data_dir.status();
  EXPECT_THAT((*data_dir)->warnings(),
              ElementsAre(HasSubstr("installation of the snapshot at slot 10")));
  EXPECT_EQ(AppliedSlotOf(**data_dir), Slot(10));
}

// Tier: full
TEST_F(DataDirTest, TextOfCorruptionDoesNotMakeItReadError) {
  {
    const auto data_dir = Open().value();
    Fill(*data_dir->state()->Get());
    ASSERT_EQ(MarkStateCorrupt(*data_dir, "corrupt record of key 'IO error: '"), absl::OkStatus());
  }
  EXPECT_EQ(AppliedSlotOf(*Open().value()), Slot());
}

// Tier: full
TEST_F(DataDirTest, KeepsStateThatPreviousReleaseMarkedAfterReadError) {
  Fill(*Open().value()->state()->Get());
  std::ofstream(dir_ / "state/DAMAGED") << "engine: read: IO error: Input/output error";
  EXPECT_EQ(AppliedSlotOf(*Open().value()), Slot(10));
}

// Tier: full
TEST_F(DataDirTest, FailedCallIsNotTakenForAbsence) {
  ASSERT_EQ(Open().status(), absl::OkStatus());
  fs::remove_all(dir_ / "log");
  std::ofstream(dir_ / "removed") << "";
  storage::FailingEnv env(storage::Env::Posix());
  env.Fail(EMFILE, "open");
  EXPECT_EQ(IoErrorClassOf(datadir::CheckLogNotLost(&env, dir_.path())), IoErrorClass::kResources);
  EXPECT_EQ(IoErrorClassOf(datadir::CheckNotRemoved(&env, dir_.path())), IoErrorClass::kResources);
  EXPECT_EQ(IoErrorClassOf(datadir::ReadPeerUrls(&env, dir_.path()).status()),
            IoErrorClass::kResources);
}

// Tier: full
TEST_F(DataDirTest, PassingReadErrorDoesNotLoseClusterUuid) {
  const ClusterUuid uuid = ClusterUuid::GenerateRestored(absl::UnixEpoch());
  ASSERT_EQ(Open().value()->RecordClusterUuid(uuid), absl::OkStatus());
  storage::FailingEnv env(storage::Env::Posix());
  int reads = 0;
  env.error_of = [&](const std::string& call) {
    return call.starts_with("read") && call.ends_with("cluster-uuid") && ++reads == 1 ? EIO : 0;
  };
  datadir::DataDir::Options options{dir_.path(), kOwnCluster, kOwnNodeId, std::nullopt, 7};
  options.env = &env;
  EXPECT_EQ(datadir::DataDir::Open(options).value()->cluster_uuid(), uuid);
}

// The holder has only an fcntl lock, which is all that another NFS client sees of a node.
// Tier: full
TEST_F(DataDirTest, FileLockAloneExcludesNodeBeforeItsFirstWrite) {
  ASSERT_EQ(Open().status(), absl::OkStatus());
  ASSERT_EQ(Open().status(), absl::OkStatus());
  const auto read_manifest = [&] {
    return storage::ReadWholeFile(storage::Env::Posix(), dir_ / "log/manifest-a").value();
  };
  const std::string manifest = read_manifest();
  for (const char* name : {"LOCK", "log/LOCK"}) {
    SCOPED_TRACE(name);
    const int holder = open((dir_ / name).c_str(), O_RDWR | O_CLOEXEC);
    struct flock range{};
    range.l_type = F_WRLCK;
    ASSERT_EQ(fcntl(holder, F_OFD_SETLK, &range), 0);
    EXPECT_THAT(std::string(Open().status().message()), HasSubstr("in use by another process"));
    EXPECT_TRUE(absl::IsFailedPrecondition(
        datadir::DataDirLock::Acquire(dir_.path(), datadir::DataDirLock::Mode::kExisting)
            .status()));
    EXPECT_TRUE(read_manifest() == manifest);
    close(holder);
  }
}

// Tier: full
TEST_F(DataDirTest, ExcludesProgramsThatLockOnlyTheDirectory) {
  {
    const DirectoryLock other = DirectoryLock::Acquire(dir_.path()).value();
    EXPECT_TRUE(absl::IsFailedPrecondition(Open().status()));
  }
  const auto data_dir = Open().value();
  EXPECT_TRUE(absl::IsFailedPrecondition(DirectoryLock::Acquire(dir_.path()).status()));
}

// Tier: full
TEST_F(DataDirTest, LockOfToolLeavesNoFile) {
  ASSERT_EQ(datadir::DataDirLock::Acquire(dir_.path()).status(), absl::OkStatus());
  EXPECT_TRUE(fs::is_empty(dir_.path()));
}

// Tier: full
TEST_F(DataDirTest, LockOfReaderExcludesNodeWithoutCreatingFile) {
  const auto lock =
      datadir::DataDirLock::Acquire(dir_.path(), datadir::DataDirLock::Mode::kExisting);
  ASSERT_EQ(lock.status(), absl::OkStatus());
  EXPECT_TRUE(absl::IsFailedPrecondition(Open().status()));
  EXPECT_TRUE(fs::is_empty(dir_.path()));
}

}  // namespace
}  // namespace synod::node
