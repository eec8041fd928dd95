#include "services/store/etcd_snapshot/sorted_records.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <map>
#include <string>
#include <utility>

#include "common/base/random.h"
#include "tests/support/process/temp_dir.h"

namespace synod::etcd_snapshot {
namespace {

using Records = std::map<std::string, std::string>;

Records RandomRecords(int count) {
  Random random(7);
  Records records;
  for (int i = 0; i < count; ++i) {
    const std::string key(1 + random.Below(20), static_cast<char>('a' + random.Below(26)));
    records[key + std::to_string(random.Below(1 << 30))] = std::string(random.Below(300), 'v');
  }
  return records;
}

// Adds all `records` to `sorter` and then ends the input. The records are added in order of value
// length, so that their keys arrive unsorted.
void AddAllAndFinish(const Records& records, SortedRecords& sorter) {
  for (size_t length = 0; length < 300; ++length) {
    for (const auto& [key, value] : records) {
      if (value.size() != length) continue;
      ASSERT_TRUE(sorter.Add(key, value).ok());
    }
  }
  ASSERT_TRUE(sorter.FinishAdding().ok());
}

void ExpectReaderYields(const Records& records, SortedRecords::Reader& reader) {
  for (const auto& [key, value] : records) {
    ASSERT_TRUE(reader.Next().value());
    ASSERT_EQ(reader.key(), key);
    ASSERT_EQ(reader.value(), value);
  }
  EXPECT_FALSE(reader.Next().value());
}

TEST(SortedRecordsTest, SortsWithAnyMemoryLimit) {
  const testing::TempDir dir;
  const Records records = RandomRecords(5000);
  for (const size_t memory_limit : {1, 10'000, 100'000, 100'000'000}) {
    SortedRecords sorter({.dir = dir.path(), .memory_bytes = memory_limit});
    AddAllAndFinish(records, sorter);
    SortedRecords::Reader first_reader(sorter);
    ASSERT_TRUE(first_reader.Next().value());
    SortedRecords::Reader second_reader(sorter);
    ExpectReaderYields(records, second_reader);
  }
}

TEST(SortedRecordsTest, HandlesEmptyInput) {
  const testing::TempDir dir;
  SortedRecords sorter({.dir = dir.path()});
  ASSERT_TRUE(sorter.FinishAdding().ok());
  EXPECT_FALSE(SortedRecords::Reader(sorter).Next().value());
}

TEST(SortedRecordsTest, UnlinksTemporaryFile) {
  const testing::TempDir dir;
  SortedRecords sorter({.dir = dir.path(), .memory_bytes = 1});
  ASSERT_TRUE(sorter.Add("key", "value").ok());
  EXPECT_TRUE(std::filesystem::is_empty(dir.path()));
}

TEST(SortedRecordsTest, DetectsDamageInEveryByteOfTemporaryFile) {
  const testing::TempDir dir;
  SortedRecords sorter({.dir = dir.path(), .memory_bytes = 1});
  ASSERT_TRUE(sorter.Add("key", "value").ok());
  std::filesystem::path path;
  for (const auto& descriptor : std::filesystem::directory_iterator("/proc/self/fd")) {
    if (std::filesystem::read_symlink(descriptor).string().starts_with(dir.path()))
      path = descriptor;
  }
  std::fstream file(path);
  const auto flip_bit = [&file](std::streamoff offset) {
    const int byte = file.seekg(offset).get();
    file.seekp(offset).put(static_cast<char>(byte ^ 1)).flush();
  };
  for (std::streamoff offset = 0; std::cmp_less(offset, file_size(path)); ++offset) {
    flip_bit(offset);
    EXPECT_TRUE(absl::IsDataLoss(SortedRecords::Reader(sorter).Next().status())) << offset;
    flip_bit(offset);
  }
  EXPECT_TRUE(SortedRecords::Reader(sorter).Next().value());
}

TEST(SortedRecordsTest, FailsIfFreeDiskSpaceWouldDropBelowReserve) {
  const testing::TempDir dir;
  SortedRecords sorter({.dir = dir.path(), .reserve_bytes = uint64_t{1} << 60, .memory_bytes = 1});
  EXPECT_EQ(sorter.Add("key", "value").code(), absl::StatusCode::kResourceExhausted);
}

}  // namespace
}  // namespace synod::etcd_snapshot
