// Tests snapshots with real engines, from creating the checkpoint to opening the downloaded state.
#include <gtest/gtest.h>

#include <memory>
#include <string>
#include <utility>

#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/engine/value_record.h"
#include "services/storage/snapshot/snapshot.h"
#include "services/storage/snapshot/snapshot_download.h"
#include "services/storage/snapshot/state_directories.h"
#include "tests/support/disk/fault_env.h"
#include "tests/support/memory_engine.h"
#include "tests/support/process/temp_dir.h"

namespace synod::storage {
namespace {

const ClusterId kTestClusterId(7);

void Put(Engine& engine, const std::string& key, const std::string& value) {
  const auto batch = engine.NewBatch();
  batch->Put(Column::kCurrent, key, value);
  batch->Put(Column::kMeta, "newest", key);
  ASSERT_TRUE(engine.Write(*batch).ok());
}

std::string Get(const Engine& engine, Column column, const std::string& key) {
  std::string value;
  EXPECT_TRUE(engine.Get(column, key, &value).ok());
  return value;
}

void Fill(Engine& engine, int first, int last) {
  for (int i = first; i <= last; ++i) {
    Put(engine, "key" + std::to_string(i), std::string(1000, static_cast<char>('a' + i % 26)));
  }
}

// Transfers the checkpoint in `dir` to the incoming directory of `dirs`.
void Transfer(Env& sender_env, const std::string& dir, Env& receiver_env, StateDirectories& dirs,
              Slot slot) {
  const auto snapshot = DescribeSnapshot(&sender_env, dir, kTestClusterId, slot).value();
  auto download = SnapshotDownload::Start(&receiver_env, &dirs, snapshot).value();
  while (const auto position = download->next()) {
    const auto chunk =
        ReadSnapshotChunk(&sender_env, dir, snapshot, position->file, position->offset, 4096);
    ASSERT_TRUE(chunk.ok()) << chunk.status();
    const absl::Status status = download->Write(snapshot.id(), *position, *chunk);
    ASSERT_TRUE(status.ok()) << status;
  }
  ASSERT_TRUE(download->Finish().ok());
}

TEST(SnapshotEngineTest, DamagedValueDoesNotInvalidateSnapshot) {
  testing::TempDir dir;
  Env& env = *Env::Posix();
  const auto sender = OpenRocksdbEngine({dir / "sender"}).value();
  std::string records;
  const ValueExtent address = AppendValueRecord(sender->value_log_tail(), "value", records);
  const auto batch = sender->NewBatch();
  batch->AppendValues(records);
  ASSERT_TRUE(sender->Write(*batch).ok());
  ASSERT_TRUE(sender->Checkpoint(dir / "checkpoint").ok());
  const std::string name = ValueFileName(address.file);
  EXPECT_EQ(DescribeSnapshot(&env, dir / "checkpoint", kTestClusterId, Slot(1))->files.back(),
            (SnapshotFile{.name = name, .bytes = records.size(), .checksum = 0}));

  const auto dirs = StateDirectories::Open(&env, dir / "receiver").value();
  Transfer(env, dir / "checkpoint", env, *dirs, Slot(1));
  const RocksdbEngineOptions options{.dir = dirs->incoming_dir(), .verify_checksums = true};
  EXPECT_EQ(OpenRocksdbEngine(options).value()->ReadValues(address).value(), records);
  ASSERT_TRUE(env.Open(options.dir + "/" + name).value()->WriteAt(address.end() - 1, "x").ok());
  const std::string damaged = OpenRocksdbEngine(options).value()->ReadValues(address).value();
  EXPECT_TRUE(absl::IsDataLoss(ParseValueRecord(address, damaged).status()));
}

TEST(SnapshotEngineTest, RocksdbOpensDownloadedSnapshot) {
  testing::TempDir dir;
  auto sender = OpenRocksdbEngine({dir / "sender"}).value();
  Fill(*sender, 1, 200);
  ASSERT_TRUE(sender->Checkpoint(dir / "checkpoint").ok());
  Fill(*sender, 201, 250);  // Not included in the checkpoint.

  const std::string root = dir / "receiver";
  auto dirs = StateDirectories::Open(Env::Posix(), root).value();
  auto engine = OpenRocksdbEngine({dirs->active_dir()}).value();
  Fill(*engine, 900, 910);
  ASSERT_TRUE(engine->Flush().ok());
  Transfer(*Env::Posix(), dir / "checkpoint", *Env::Posix(), *dirs, Slot(200));
  engine.reset();
  ASSERT_TRUE(dirs->Install().ok());

  dirs = StateDirectories::Open(Env::Posix(), root).value();
  engine = OpenRocksdbEngine({dirs->active_dir()}).value();
  EXPECT_EQ(Get(*engine, Column::kMeta, "newest"), "key200");
  EXPECT_EQ(Get(*engine, Column::kCurrent, "key77"), std::string(1000, 'a' + 77 % 26));
  EXPECT_EQ(Get(*engine, Column::kCurrent, "key905"), "")
      << "keys of the previous state must be gone";
  Fill(*engine, 201, 210);
  ASSERT_TRUE(engine->Flush().ok());
  EXPECT_TRUE(absl::IsNotFound(Env::Posix()->List(dirs->incoming_dir()).status()));
  ASSERT_TRUE(RemoveDirectory(Env::Posix(), dir / "checkpoint").ok());
  EXPECT_TRUE(absl::IsNotFound(Env::Posix()->List(dir / "checkpoint").status()));
}

TEST(SnapshotEngineTest, MemoryEngineOpensDownloadedSnapshot) {
  FaultEnv sender_env;
  auto sender = OpenMemoryEngine(std::make_shared<MemoryDisk>(&sender_env), "state").value();
  Fill(*sender, 1, 30);
  ASSERT_TRUE(sender->Checkpoint("out").ok());
  EXPECT_TRUE(absl::IsAlreadyExists(sender->Checkpoint("out")));

  FaultEnv env;
  const auto disk = std::make_shared<MemoryDisk>(&env);
  auto dirs = StateDirectories::Open(&env, "data").value();
  auto engine = OpenMemoryEngine(disk, dirs->active_dir()).value();
  Fill(*engine, 900, 910);
  ASSERT_TRUE(engine->Flush().ok());
  Transfer(sender_env, "out", env, *dirs, Slot(30));
  ASSERT_TRUE(dirs->Install().ok());
  engine = OpenMemoryEngine(disk, dirs->active_dir()).value();
  EXPECT_EQ(Get(*engine, Column::kMeta, "newest"), "key30");
  EXPECT_EQ(Get(*engine, Column::kCurrent, "key905"), "");

  // Data written after the snapshot is installed takes precedence over the snapshot's files.
  Fill(*engine, 31, 40);
  ASSERT_TRUE(engine->Flush().ok());
  engine = OpenMemoryEngine(disk, dirs->active_dir()).value();
  EXPECT_EQ(Get(*engine, Column::kMeta, "newest"), "key40");
  std::string durable_value;
  ASSERT_TRUE(engine->GetDurableMeta("newest", &durable_value).ok());
  EXPECT_EQ(durable_value, "key40");

  // A second snapshot is installed into the original directory and replaces its old contents.
  Fill(*sender, 31, 60);
  ASSERT_TRUE(sender->Checkpoint("out2").ok());
  Transfer(sender_env, "out2", env, *dirs, Slot(60));
  ASSERT_TRUE(dirs->Install().ok());
  EXPECT_EQ(dirs->active_dir(), "data/state");
  engine = OpenMemoryEngine(disk, dirs->active_dir()).value();
  EXPECT_EQ(Get(*engine, Column::kMeta, "newest"), "key60");
  EXPECT_EQ(Get(*engine, Column::kCurrent, "key905"), "");
}

// A downloaded file may become corrupt after it has been verified. Opening the engine must then
// fail.
TEST(SnapshotEngineTest, MemoryEngineRejectsCorruptFiles) {
  FaultEnv env;
  auto sender = OpenMemoryEngine(std::make_shared<MemoryDisk>(&env), "state").value();
  Fill(*sender, 1, 30);
  ASSERT_TRUE(sender->Checkpoint("whole").ok());
  EXPECT_TRUE(OpenMemoryEngine(std::make_shared<MemoryDisk>(&env), "whole").ok());
  const std::vector<std::string> names = env.List("whole").value();
  ASSERT_GT(names.size(), 2u) << "a checkpoint must have several files";

  for (const std::string& name : names) {
    const auto open = [&] {
      return OpenMemoryEngine(std::make_shared<MemoryDisk>(&env), "whole").status();
    };
    std::string& contents = env.Contents(absl::StrCat("whole/", name));
    const std::string original = contents;
    contents[original.size() / 2] ^= 1;
    EXPECT_TRUE(absl::IsDataLoss(open())) << name << ": bit flip";
    contents = original.substr(0, original.size() / 2);
    EXPECT_TRUE(absl::IsDataLoss(open())) << name << ": truncated";
    contents = original;
    ASSERT_TRUE(env.Remove(absl::StrCat("whole/", name)).ok());
    EXPECT_TRUE(absl::IsDataLoss(open())) << name << ": missing";
    auto recreated = env.CreateZeroed(absl::StrCat("whole/", name), 0).value();
    ASSERT_TRUE(recreated->WriteAt(0, original).ok());
    EXPECT_TRUE(open().ok());
  }
}

}  // namespace
}  // namespace synod::storage
