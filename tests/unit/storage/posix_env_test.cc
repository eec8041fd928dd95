#include <fcntl.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/stat.h>

#include <string>

#include "services/storage/env.h"
#include "services/storage/pacer.h"
#include "services/storage/read_watch.h"
#include "tests/support/process/temp_dir.h"

namespace synod::storage {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

class PosixEnvTest : public ::testing::Test {
 protected:
  testing::TempDir dir_;
  Env& env_ = *Env::Posix();
};

TEST_F(PosixEnvTest, CreateZeroedAllocatesZeroFilledBlocks) {
  const uint64_t size = (3 << 20) + 5;
  const auto file = env_.CreateZeroed(dir_ / "f", size).value();
  EXPECT_EQ(file->Size().value(), size);
  EXPECT_EQ(file->ReadAt(0, size + 1).value(), std::string(size, '\0'));
  ASSERT_TRUE(file->Sync().ok());
  struct stat info;
  ASSERT_EQ(::stat((dir_ / "f").c_str(), &info), 0);
  EXPECT_GE(static_cast<uint64_t>(info.st_blocks) * 512, size) << "the file must not be sparse";
}

TEST_F(PosixEnvTest, CreateZeroedGivesLargeFilesTheExactSize) {
  for (const uint64_t size : {16 << 20, (16 << 20) + 5}) {
    EXPECT_EQ(env_.CreateZeroed(dir_ / std::to_string(size), size).value()->Size().value(), size);
  }
}

TEST_F(PosixEnvTest, DirectWriterPreservesEarlierBytesAndIsVisibleToCachedReads) {
  std::string expected(5 << 20, '-');
  const auto file = env_.CreateZeroed(dir_ / "f", 0).value();
  ASSERT_TRUE(file->WriteAt(0, expected).ok());
  size_t offset = 4096 + 512;
  const auto writer = file->NewDirectWriter(offset);
  if (writer == nullptr) {
    ASSERT_LT(::open((dir_ / "f").c_str(), O_RDWR | O_DIRECT), 0);
    GTEST_SKIP() << "the filesystem of the temporary directory does not support O_DIRECT";
  }
  // The writes end inside a block, at the end of a block, at the end of the buffer and beyond it.
  for (const size_t size : {512, 3072, 2 << 20, 7, (2 << 20) + 9, 4096}) {
    std::string data(size, '\0');
    for (size_t i = 0; i < size; ++i) data[i] = static_cast<char>((offset + i) % 251);
    ASSERT_TRUE(writer->Append({data.substr(0, 3), "", data.substr(3)}).ok());
    while ((offset + data.size()) % DirectWriter::kBlockBytes != 0) data.push_back('\0');
    expected.replace(offset, data.size(), data);
    offset += size;
    ASSERT_TRUE(file->ReadAt(0, expected.size() + 1).value() == expected) << size;
  }
}

TEST_F(PosixEnvTest, DirectWriterIsUnavailableIfPathNamesAnotherFile) {
  const auto file = env_.CreateZeroed(dir_ / "f", 4096).value();
  ASSERT_TRUE(env_.Rename(dir_ / "f", dir_ / "g").ok());
  EXPECT_EQ(file->NewDirectWriter(0), nullptr);
  ASSERT_TRUE(env_.CreateZeroed(dir_ / "f", 4096).ok());
  EXPECT_EQ(file->NewDirectWriter(0), nullptr);
}

TEST_F(PosixEnvTest, AllocatedFileReadsAsZerosBeforeAndAfterInitialization) {
  const std::string zeros(300'000, '\0');
  const auto file = env_.Allocate(dir_ / "f", zeros.size()).value();
  EXPECT_TRUE(file->ReadAt(0, 2 * zeros.size()).value() == zeros);
  Pacer pacer({});
  ASSERT_TRUE(file->InitializeBlocks(&pacer).ok());
  EXPECT_TRUE(file->ReadAt(0, 2 * zeros.size()).value() == zeros);
}

TEST_F(PosixEnvTest, CreateZeroedRejectsExistingPath) {
  ASSERT_TRUE(env_.CreateZeroed(dir_ / "f", 1).ok());
  EXPECT_EQ(env_.CreateZeroed(dir_ / "f", 1).status().code(), absl::StatusCode::kAlreadyExists);
}

TEST_F(PosixEnvTest, CreateZeroedRemovesFileIfAllocationFails) {
  EXPECT_FALSE(env_.CreateZeroed(dir_ / "f", uint64_t{1} << 50).ok());
  EXPECT_TRUE(absl::IsNotFound(env_.Open(dir_ / "f").status()));
}

TEST_F(PosixEnvTest, RemovesOnlyEmptyDirectories) {
  ASSERT_TRUE(env_.CreateDirs(dir_ / "d").ok());
  ASSERT_TRUE(env_.CreateZeroed(dir_ / "d/f", 1).ok());
  EXPECT_FALSE(env_.Remove(dir_ / "d").ok());
  ASSERT_TRUE(env_.Remove(dir_ / "d/f").ok());
  EXPECT_TRUE(env_.Remove(dir_ / "d").ok());
  EXPECT_TRUE(absl::IsNotFound(env_.List(dir_ / "d").status()));
}

TEST_F(PosixEnvTest, WrittenDataIsReadableAfterReopening) {
  {
    const auto file = env_.CreateZeroed(dir_ / "f", 10).value();
    ASSERT_TRUE(file->WriteAt(3, "abc").ok());
    ASSERT_TRUE(file->Sync().ok());
  }
  const auto file = env_.Open(dir_ / "f").value();
  EXPECT_EQ(file->ReadAt(0, 10).value(), std::string("\0\0\0abc\0\0\0\0", 10));
  EXPECT_EQ(file->ReadAt(4, 100).value(), std::string("bc\0\0\0\0", 6));
  EXPECT_EQ(file->ReadAt(50, 1).value(), "");
}

TEST_F(PosixEnvTest, PrefetchSkipsCachedAndMissingBytes) {
  const auto file = env_.CreateZeroed(dir_ / "f", 0).value();
  ASSERT_TRUE(file->WriteAt(0, "abc").ok());
  EXPECT_FALSE(file->Prefetch(0, 3));
  EXPECT_FALSE(file->Prefetch(1 << 20, 3));
}

TEST_F(PosixEnvTest, ErrorsIncludePathAndReason) {
  const absl::Status status = env_.Open(dir_ / "absent").status();
  EXPECT_EQ(status.code(), absl::StatusCode::kNotFound);
  EXPECT_THAT(std::string(status.message()), HasSubstr(dir_ / "absent"));
  EXPECT_THAT(std::string(status.message()), HasSubstr("No such file"));
  EXPECT_EQ(env_.List(dir_ / "absent").status().code(), absl::StatusCode::kNotFound);
  EXPECT_EQ(env_.Remove(dir_ / "absent").code(), absl::StatusCode::kNotFound);
  EXPECT_EQ(env_.Rename(dir_ / "absent", dir_ / "x").code(), absl::StatusCode::kNotFound);
}

TEST_F(PosixEnvTest, RenameReplacesTargetAndListIsSorted) {
  ASSERT_TRUE(env_.CreateZeroed(dir_ / "b", 1).ok());
  ASSERT_TRUE(env_.CreateZeroed(dir_ / "a", 2).ok());
  ASSERT_TRUE(env_.CreateZeroed(dir_ / "c", 3).ok());
  EXPECT_THAT(env_.List(dir_.path()).value(), ElementsAre("a", "b", "c"));
  ASSERT_TRUE(env_.Rename(dir_ / "c", dir_ / "a").ok());
  ASSERT_TRUE(env_.SyncDir(dir_.path()).ok());
  EXPECT_THAT(env_.List(dir_.path()).value(), ElementsAre("a", "b"));
  EXPECT_EQ(env_.Open(dir_ / "a").value()->Size().value(), 3);
}

TEST_F(PosixEnvTest, CreateDirsMakesParentsAndIsIdempotent) {
  ASSERT_TRUE(env_.CreateDirs(dir_ / "x/y/z").ok());
  ASSERT_TRUE(env_.CreateDirs(dir_ / "x/y/z").ok());
  ASSERT_TRUE(env_.CreateDirs(dir_ / "x/y/z/").ok());
  ASSERT_TRUE(env_.CreateZeroed(dir_ / "x/y/z/f", 1).ok());
  EXPECT_FALSE(env_.CreateDirs(dir_ / "x/y/z/f").ok());
  EXPECT_FALSE(env_.CreateDirs(dir_ / "x/y/z/f/deeper").ok());
}

TEST(ReadWatchTest, MeasuresOnlyTheReadInProgress) {
  MonotonicTime now;
  for (int i = 0; i < 2; ++i) {
    const WatchedRead watched;
    EXPECT_EQ(ObserveOldestRead(now), absl::ZeroDuration());
    now += absl::Seconds(5);
    EXPECT_EQ(ObserveOldestRead(now), absl::Seconds(5));
  }
  EXPECT_EQ(ObserveOldestRead(now), absl::ZeroDuration());
}

}  // namespace
}  // namespace synod::storage
