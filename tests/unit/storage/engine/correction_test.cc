// Tests the damage that the RocksDB engine corrects in its own files.
#include <fcntl.h>
#include <gtest/gtest.h>
#include <sys/resource.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/engine/rocksdb_manifest.h"
#include "services/storage/engine/table_parity.h"
#include "services/storage/media.h"
#include "services/storage/snapshot/snapshot.h"
#include "tests/support/process/temp_dir.h"

namespace synod::storage {
namespace {

namespace fs = std::filesystem;

std::string Contents(const std::string& path) {
  std::ostringstream contents;
  contents << std::ifstream(path).rdbuf();
  return contents.str();
}

void Flip(const std::string& path, size_t offset, size_t size = 1) {
  const auto file = Env::Posix()->Open(path).value();
  std::string bytes = file->ReadAt(offset, size).value();
  for (char& byte : bytes) byte ^= static_cast<char>(1 << offset % 8);
  ASSERT_TRUE(file->WriteAt(offset, bytes).ok());
}

// As on Linux, reads and partial writes of a bad page fail until the whole page is written.
struct BadSectorEnv final : Env {
  using OpenResult = absl::StatusOr<std::unique_ptr<File>>;

  struct BadFile final : File {
    BadFile(BadSectorEnv* owner, std::unique_ptr<File> opened)
        : env(*owner), file(std::move(opened)) {}
    absl::Status WriteAt(uint64_t offset, absl::string_view data) override {
      std::erase_if(env.bad_pages, [&](uint64_t page) {
        return env.can_remap && offset <= page * kPageBytes &&
               (page + 1) * kPageBytes <= offset + data.size();
      });
      RETURN_IF_ERROR(ReadAt(offset, data.size()).status());
      return file->WriteAt(offset, data);
    }
    absl::StatusOr<std::string> ReadAt(uint64_t offset, size_t size) const override {
      const auto page = env.bad_pages.lower_bound(offset / kPageBytes);
      if (page != env.bad_pages.end() && *page < PageCount(offset + size))
        return IoError(EIO, "read");
      return file->ReadAt(offset, size);
    }
    absl::Status Sync() override { return file->Sync(); }
    absl::StatusOr<uint64_t> Size() const override { return file->Size(); }

    BadSectorEnv& env;
    std::unique_ptr<File> file;
  };

  OpenResult Open(const std::string& path) override {
    OpenResult file = Posix()->Open(path);
    if (!file.ok() || path.ends_with(".parity")) return file;
    return std::make_unique<BadFile>(this, *std::move(file));
  }
  OpenResult CreateZeroed(const std::string& path, uint64_t size) override {
    return Posix()->CreateZeroed(path, size);
  }
  absl::Status Rename(const std::string& from, const std::string& to) override {
    return Posix()->Rename(from, to);
  }
  absl::Status Remove(const std::string& path) override { return Posix()->Remove(path); }
  absl::Status SyncDir(const std::string& dir) override { return Posix()->SyncDir(dir); }
  absl::Status CreateDirs(const std::string& dir) override { return Posix()->CreateDirs(dir); }
  absl::StatusOr<std::vector<std::string>> List(const std::string& dir) override {
    return Posix()->List(dir);
  }

  std::set<uint64_t> bad_pages;
  bool can_remap = true;
};

class CorrectionTest : public ::testing::Test {
 protected:
  void Open() {
    engine_.reset();
    engine_ = OpenRocksdbEngine({.dir = state_, .value_log_env = &env_}).value();
  }

  // Creates a state with one table of about 1 KB per key.
  void Create(int key_count, char filler = 'v') {
    engine_.reset();
    fs::remove_all(state_);
    Open();
    const auto batch = engine_->NewBatch();
    for (int i = 0; i < key_count; ++i)
      batch->Put(Column::kCurrent, absl::StrCat(i), std::string(1000, filler));
    ASSERT_TRUE(engine_->Write(*batch).ok() && engine_->Flush().ok());
    table_ = Files(".sst").at(0);
    parity_ = Files(".parity").at(0);
    original_ = Contents(table_);
  }

  std::vector<std::string> Files(const char* name_part) const {
    std::vector<std::string> paths;
    for (const auto& entry : fs::directory_iterator(state_)) {
      if (absl::StrContains(entry.path().filename().string(), name_part))
        paths.push_back(entry.path());
    }
    return paths;
  }

  int CountKeys() const {
    int count = 0;
    const auto it = engine_->NewIterator(Column::kCurrent, "", "");
    for (it->SeekToFirst(); it->Valid(); it->Next()) count += it->value() == std::string(1000, 'v');
    EXPECT_EQ(it->status(), absl::OkStatus());
    return count;
  }

  std::vector<ValueExtent> AppendValues(const std::vector<std::string>& values) {
    std::string records;
    std::vector<ValueExtent> addresses;
    for (const std::string& value : values)
      addresses.push_back(AppendValueRecord(engine_->value_log_tail(), value, records));
    const auto batch = engine_->NewBatch();
    batch->AppendValues(records);
    EXPECT_TRUE(engine_->Write(*batch).ok() && engine_->Flush().ok());
    return addresses;
  }

  absl::Status Verify() const {
    return engine_->VerifyTable("/" + fs::path(table_).filename().string()).status();
  }
  bool IsIntact() const { return Contents(table_) == original_; }

  testing::TempDir dir_;
  const std::string state_ = dir_ / "state";
  BadSectorEnv env_;
  std::unique_ptr<Engine> engine_;
  std::string table_;
  std::string parity_;
  std::string original_;
};

TEST_F(CorrectionTest, CorrectsEveryByteOfTable) {
  Create(1);
  for (size_t offset = 0; offset < original_.size(); ++offset) {
    Flip(table_, offset);
    ASSERT_TRUE(Verify().ok() && IsIntact()) << offset;
  }
  EXPECT_EQ(engine_->corrected_pages(), original_.size());
}

TEST_F(CorrectionTest, ScanCorrectsBurst) {
  Create(4000);
  EXPECT_LT(fs::file_size(parity_), original_.size() / 50);
  Flip(table_, 100 * kPageBytes, 16 * kPageBytes);
  EXPECT_EQ(CountKeys(), 4000);
  EXPECT_EQ(engine_->corrected_pages(), 16);
  EXPECT_TRUE(IsIntact());
}

TEST_F(CorrectionTest, OpenAndCompactionCorrectDamage) {
  Create(100);
  Flip(table_, original_.size() - 500, 500);
  Open();
  EXPECT_TRUE(IsIntact());
  Flip(table_, 5000);
  std::atomic<bool> cancel = false;
  EXPECT_EQ(engine_->Defragment(&cancel), absl::OkStatus());
  EXPECT_EQ(CountKeys(), 100);
  EXPECT_FALSE(fs::exists(parity_));
}

TEST_F(CorrectionTest, UncorrectableDamageIsDataLossAndKeepsParity) {
  Create(100);
  Flip(table_, 0);
  Flip(table_, 2 * kPageBytes);
  EXPECT_TRUE(absl::IsDataLoss(Verify()));
  Flip(table_, 0);
  EXPECT_TRUE(Verify().ok() && IsIntact());
}

TEST_F(CorrectionTest, BadParityIsHarmlessAndRecreated) {
  for (const int key_count : {1, 100}) {
    Create(key_count, 'x');
    const std::string stale = Contents(parity_);
    Create(key_count);
    const std::string good = Contents(parity_);
    for (const std::string& bad : {stale, std::string(), "#" + good.substr(1), good.substr(1)}) {
      std::ofstream(parity_) << bad;
      Open();
      EXPECT_EQ(CountKeys(), key_count);
      EXPECT_TRUE(Verify().ok() && IsIntact() && Contents(parity_) == good);
      EXPECT_EQ(engine_->corrected_pages(), 0);
    }
  }
}

TEST_F(CorrectionTest, NewParityProtectsOpenTableAndOrphanIsRemoved) {
  Create(100);
  fs::rename(parity_, state_ + "/999999.parity");
  Open();
  EXPECT_TRUE(Files(".parity").empty());
  ASSERT_TRUE(Verify().ok());
  Flip(table_, 5000);
  EXPECT_EQ(CountKeys(), 100);
}

TEST_F(CorrectionTest, NeverRewritesTargetOfSymbolicLink) {
  Create(100);
  fs::rename(table_, dir_ / "target");
  fs::create_symlink(dir_ / "target", table_);
  Flip(table_, 5000);
  Open();
  EXPECT_EQ(CountKeys(), 100);
  EXPECT_TRUE(Verify().ok());
  EXPECT_FALSE(IsIntact());
}

TEST_F(CorrectionTest, RewritesUnreadablePageOrReportsDataLoss) {
  Create(100);
  ParityFileSystem parity(rocksdb::FileSystem::Default(), &env_);
  const UncachedReads uncached;
  for (const uint64_t page : {uint64_t{3}, PageCount(original_.size()) - 1}) {
    env_.bad_pages = {page};
    env_.can_remap = false;
    EXPECT_TRUE(absl::IsDataLoss(parity.Scan(table_).status()));
    env_.can_remap = true;
    EXPECT_TRUE(parity.Scan(table_).ok() && env_.bad_pages.empty() && IsIntact());
  }
}

TEST_F(CorrectionTest, RewritesValuesInUnreadablePage) {
  Open();
  const std::string value(1500, 'v');
  const std::vector<ValueExtent> addresses = AppendValues({value, value, value, value});
  const std::string path = Files("values-").at(0);
  const std::string original = Contents(path);
  env_.bad_pages = {1};
  EXPECT_TRUE(absl::IsDataLoss(engine_->ReadValues(addresses[2]).status()));
  EXPECT_EQ(engine_->RewriteValue(addresses[2], value), absl::OkStatus());
  EXPECT_EQ(engine_->RewriteValue(addresses[3], value), absl::OkStatus());
  EXPECT_TRUE(Contents(path).starts_with(original));
}

TEST_F(CorrectionTest, UnreadablePageOfValuesDoesNotBlockSnapshot) {
  Open();
  const ValueExtent address = AppendValues({std::string(100'000, 'v')})[0];
  const SnapshotDescriptor snapshot{
      ClusterId(1), Slot(1), {{ValueFileName(address.file), address.size}}};
  const auto read = [&] { return ReadSnapshotChunk(&env_, state_, snapshot, 0, 0, address.size); };
  const std::string expected = read().value().replace(kPageBytes, kPageBytes, kPageBytes, '\0');
  env_.bad_pages = {1};
  EXPECT_TRUE(read().value_or("") == expected);
  for (uint64_t page = 0; page < 20; ++page) env_.bad_pages.insert(page);
  EXPECT_FALSE(read().ok());
}

TEST_F(CorrectionTest, UncachedReadsReachDeviceAndLeaveCacheUnchanged) {
  const auto device_bytes = [](bool uncached, const auto& read) {
    const UncachedReads scope(uncached);
    rusage before;
    rusage after;
    ::getrusage(RUSAGE_THREAD, &before);
    EXPECT_TRUE(read().ok());
    ::getrusage(RUSAGE_THREAD, &after);
    return (after.ru_inblock - before.ru_inblock) * 512;
  };
  constexpr int kBytes = 1'000'000;
  const auto check = [&](const std::string& path, const auto& read) {
    const int fd = ::open(path.c_str(), O_RDONLY);
    ::posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED);
    ::close(fd);
    const int64_t cold_bytes = device_bytes(true, read);
    if (cold_bytes < kBytes) GTEST_SKIP() << "the filesystem does not count device reads";
    EXPECT_GE(device_bytes(false, read), kBytes);
    EXPECT_GE(device_bytes(true, read), kBytes);
    EXPECT_LT(device_bytes(false, read), kBytes);
  };
  Create(1000);
  check(table_, [&] { return Verify(); });
  const ValueExtent address = AppendValues({"first", std::string(kBytes, 'v')})[1];
  check(Files("values-").at(0),
        [&] { return ParseValueRecord(address, engine_->ReadValues(address).value()).status(); });
}

TEST_F(CorrectionTest, ReadaheadSurvivesTruncationOfOpenTable) {
  Create(1000);
  fs::resize_file(table_, original_.size() / 2 | 1);
  const UncachedReads scope(true);  // Makes RocksDB use its own readahead buffer.
  const auto it = engine_->NewIterator(Column::kCurrent, "", "");
  for (it->SeekToFirst(); it->Valid();) it->Next();
  EXPECT_TRUE(absl::IsDataLoss(it->status())) << it->status();
}

TEST_F(CorrectionTest, OpenEngineDetectsDamageInEveryByteOfMetadata) {
  Create(1);
  for (const char* name : {"CURRENT", "MANIFEST"}) {
    const std::string path = Files(name).at(0);
    const std::string original = Contents(path);
    for (size_t offset = 0; offset < original.size(); ++offset) {
      Flip(path, offset);
      ASSERT_TRUE(absl::IsDataLoss(engine_->VerifyMetadata())) << name << offset;
      fs::resize_file(path, offset);
      ASSERT_TRUE(absl::IsDataLoss(engine_->VerifyMetadata())) << name << offset;
      ASSERT_EQ(Env::Posix()->Open(path).value()->WriteAt(0, original), absl::OkStatus());
    }
    EXPECT_EQ(engine_->VerifyMetadata(), absl::OkStatus());
  }
  for (const std::string& path : Files("OPTIONS")) fs::remove(path);
  EXPECT_TRUE(absl::IsDataLoss(engine_->VerifyMetadata()));
}

TEST_F(CorrectionTest, DamagedOptionsAndIdentityDoNotAffectCheckpoints) {
  Create(1);
  for (const char* name : {"OPTIONS", "IDENTITY"}) {
    for (const std::string& path : Files(name)) fs::resize_file(path, 5);
  }
  ASSERT_EQ(engine_->Checkpoint(state_ + "-copy"), absl::OkStatus());
  EXPECT_EQ(OpenRocksdbEngine({.dir = state_ + "-copy"}).status(), absl::OkStatus());
}

TEST_F(CorrectionTest, OpensDespiteDamageInRedundantMetadata) {
  Create(1);
  engine_.reset();
  for (const char* name : {"CURRENT", "OPTIONS", "IDENTITY"}) {
    for (const std::string& path : Files(name)) Flip(path, 5);
  }
  Open();
  EXPECT_EQ(CountKeys(), 1);
  EXPECT_EQ(engine_->corrected_pages(), 1);
}

TEST_F(CorrectionTest, DistinguishesDamagedManifestFromInterruptedWrite) {
  Create(1);
  engine_.reset();
  const std::string path = Files("MANIFEST").at(0);
  Flip(path, 4, 2);  // The record now appears to extend beyond the end of the file.
  EXPECT_TRUE(absl::IsDataLoss(CheckRocksdbManifest(state_)));
  Flip(path, 4, 2);
  for (size_t size = fs::file_size(path); size > 0; --size) {
    fs::resize_file(path, size);
    ASSERT_EQ(CheckRocksdbManifest(state_), absl::OkStatus());
  }
}

}  // namespace
}  // namespace synod::storage
