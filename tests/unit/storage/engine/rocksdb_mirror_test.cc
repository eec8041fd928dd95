// Tests that the metadata files of an open RocksDB engine can be repaired.
#include <gtest/gtest.h>

#include <filesystem>
#include <stop_token>
#include <thread>

#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/file_mirror.h"
#include "tests/support/process/temp_dir.h"

namespace synod::storage {
namespace {

class RocksdbMirrorTest : public ::testing::Test {
 protected:
  void SetUp() override { Open("db"); }

  void Open(const std::string& name) {
    engine_.reset();
    engine_ = OpenRocksdbEngine({.dir = dir_ / name}).value();
    std::string value;
    for (int key = 0; key < key_count_; ++key)
      EXPECT_TRUE(engine_->Get(Column::kMeta, std::to_string(key), &value).value()) << key;
  }

  void FlushNewKey() {
    const auto batch = engine_->NewBatch();
    batch->Put(Column::kMeta, std::to_string(key_count_++), "value");
    ASSERT_TRUE(engine_->Write(*batch).ok());
    ASSERT_EQ(engine_->Flush(), absl::OkStatus());
  }

  std::string Find(const char* prefix) const {
    for (const auto& entry : std::filesystem::directory_iterator(dir_ / "db")) {
      if (entry.path().filename().string().starts_with(prefix)) return entry.path();
    }
    return "";
  }

  size_t ScrubAndCountRepairs() {
    EXPECT_EQ(engine_->file_mirror()->Scrub(), absl::OkStatus());
    return engine_->file_mirror()->TakeRepairs().size();
  }

  const testing::TempDir dir_;
  std::unique_ptr<Engine> engine_;
  int key_count_ = 0;
};

TEST_F(RocksdbMirrorTest, KeepsFlushesFromBeforeAndAfterRepair) {
  for (const char* prefix : {"MANIFEST-", "CURRENT", "OPTIONS-", "IDENTITY"}) {
    SCOPED_TRACE(prefix);
    std::filesystem::resize_file(Find(prefix), 3);
    FlushNewKey();
    EXPECT_EQ(ScrubAndCountRepairs(), 1u);
    std::filesystem::remove(Find(prefix));
    FlushNewKey();
    EXPECT_EQ(ScrubAndCountRepairs(), 1u);
    FlushNewKey();
    Open("db");
  }
}

TEST_F(RocksdbMirrorTest, CheckpointDoesNotCopyDamage) {
  FlushNewKey();
  std::filesystem::resize_file(Find("MANIFEST-"), 3);
  ASSERT_EQ(engine_->Checkpoint(dir_ / "copy"), absl::OkStatus());
  EXPECT_EQ(ScrubAndCountRepairs(), 1u);
  Open("copy");
}

TEST_F(RocksdbMirrorTest, ConcurrentWritesAreNotDamage) {
  Open("db/");  // RocksDB now spells the paths in several ways.
  const std::jthread scrubber([&](const std::stop_token& stop) {
    while (!stop.stop_requested()) EXPECT_EQ(ScrubAndCountRepairs(), 0u);
  });
  for (int i = 0; i < 10; ++i) FlushNewKey();
}

}  // namespace
}  // namespace synod::storage
