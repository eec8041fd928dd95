// Tests that BoltFile can read what BoltWriter writes, and that corrupt or malicious files are
// rejected. backup_clients_test checks compatibility with bbolt itself.
#include "services/store/etcd_snapshot/bolt_file.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <map>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "common/base/bytes.h"
#include "services/store/etcd_snapshot/bolt_page.h"
#include "services/store/etcd_snapshot/bolt_writer.h"
#include "tests/unit/store/etcd_snapshot/in_memory_file.h"

namespace synod::etcd_snapshot {
namespace {

using ::testing::HasSubstr;
using Records = std::map<std::string, std::string>;
using Buckets = std::map<std::string, Records>;

constexpr size_t kPageSize = BoltWriter::kPageBytes;
constexpr size_t kFileHeaderBytes = 3 * kPageSize;  // Two meta pages and the freelist page.

std::string Write(const Buckets& buckets) {
  std::string pages;
  BoltWriter writer(&pages);
  for (const auto& [name, records] : buckets) {
    writer.BeginBucket(name);
    for (const auto& [key, value] : records) writer.Add(key, value);
  }
  writer.Finish();
  return BoltWriter::FileHeader(writer.page_count()) + pages;
}

absl::StatusOr<Buckets> Read(const std::string& bytes) {
  const auto file = OpenInMemory(bytes);
  if (!file.ok()) return file.status();
  Buckets buckets;
  for (const auto& [name, root] : file->buckets()) {
    Records& records = buckets[name];
    const auto status = file->Walk(name, [&](absl::string_view key, absl::string_view value) {
      EXPECT_TRUE(records.emplace(key, value).second);
      return absl::OkStatus();
    });
    if (!status.ok()) return status;
  }
  return buckets;
}

Records MakeRecords(int count, size_t value_bytes) {
  Records records;
  for (int i = 0; i < count; ++i) {
    records[absl::StrFormat("%08d", i)] = std::string(value_bytes, static_cast<char>('a' + i % 26));
  }
  return records;
}

// bbolt panics when it rebalances a page that has no sibling.
TEST(BoltFileTest, EveryBranchPageHasAtLeastTwoChildren) {
  for (const size_t key_bytes : {1000, 3000, 9000}) {
    Buckets buckets;
    for (int count = 1; count <= 40; ++count) {
      buckets["key"][absl::StrCat(count, std::string(key_bytes, 'k'))] = "v";
      const std::string bytes = Write(buckets);
      for (size_t offset = kFileHeaderBytes; offset < bytes.size();) {
        const PageHeader page = ReadPageHeader(absl::string_view(bytes).substr(offset));
        ASSERT_TRUE(page.kind != kBranchPage || page.element_count >= 2)
            << count << " keys of " << key_bytes << " bytes";
        offset += (page.overflow_page_count + 1) * kPageSize;
      }
      const auto read_buckets = Read(bytes);
      ASSERT_TRUE(read_buckets.ok()) << read_buckets.status();
      EXPECT_TRUE(*read_buckets == buckets);
    }
  }
}

TEST(BoltFileTest, RoundTripsWriterOutput) {
  const Buckets cases[] = {
      {{"key", {}}},
      {{"key", {{"a", ""}}}, {"lease", {}}, {"meta", {{"b", "c"}}}},
      {{"key", MakeRecords(100'000, 3)}},          // multiple branch levels
      {{"key", MakeRecords(100, 2000)}},           // two records fill a page
      {{"key", MakeRecords(9, 3 * kPageSize)}},    // pages with overflow
      {{"key", {{std::string(9000, 'k'), "v"}}}},  // a key that needs its own leaf
  };
  for (const Buckets& buckets : cases) {
    const std::string bytes = Write(buckets);
    EXPECT_EQ(bytes.size() % kPageSize, 0u);
    const auto read_buckets = Read(bytes);
    ASSERT_TRUE(read_buckets.ok()) << read_buckets.status();
    EXPECT_TRUE(*read_buckets == buckets);
  }
}

TEST(BoltFileTest, UsesOtherMetaPageIfOneIsCorrupt) {
  const Buckets buckets{{"key", MakeRecords(10, 10)}};
  const std::string intact_file = Write(buckets);
  for (const size_t meta_page : {0, 1}) {
    std::string corrupted_file = intact_file;
    corrupted_file[meta_page * kPageSize + 40] ^= 1;
    const auto read_buckets = Read(corrupted_file);
    ASSERT_TRUE(read_buckets.ok()) << read_buckets.status();
    EXPECT_TRUE(*read_buckets == buckets);
  }
}

TEST(BoltFileTest, ReportsDescriptiveErrors) {
  const std::string intact_file = Write({{"key", MakeRecords(1000, 10)}});
  const auto read_error = [](const std::string& bytes) {
    return std::string(Read(bytes).status().message());
  };
  EXPECT_THAT(read_error(""), HasSubstr("not an etcd snapshot"));
  EXPECT_THAT(read_error("{\"json\": 1}"), HasSubstr("not an etcd snapshot"));
  EXPECT_THAT(read_error(intact_file.substr(0, intact_file.size() - kPageSize)),
              HasSubstr("truncated"));
  std::string corrupted_file = intact_file;
  corrupted_file[kFileHeaderBytes] ^= 1;  // the page ID of the first leaf
  EXPECT_THAT(read_error(corrupted_file), HasSubstr("page 3 has a mismatched page ID"));
}

// Whichever byte is corrupted, the reader must either fail or return the records in key order.
// Sanitizer builds also verify that it never reads outside a page.
// Tier: full
TEST(BoltFileTest, SurvivesEveryFlippedByte) {
  const std::string intact_file =
      Write({{"key", MakeRecords(300, 10)}, {"lease", MakeRecords(3, 1)}});
  int rejected_count = 0;
  for (size_t offset = 0; offset < intact_file.size(); offset += 1 + offset % 7) {
    std::string corrupted_file = intact_file;
    corrupted_file[offset] = static_cast<char>(~corrupted_file[offset]);
    rejected_count += !Read(corrupted_file).ok();
  }
  EXPECT_GT(rejected_count, 100);
}

// Returns a copy of `file` with `value` written at `offset`, as an integer of width `bytes`.
std::string WithIntegerAt(std::string file, size_t offset, uint64_t value, size_t bytes) {
  std::string number;
  AppendFixed(number, value);
  return file.replace(offset, bytes, number, 0, bytes);
}

TEST(BoltFileTest, RejectsInvalidPageReferences) {
  // Pages 3 to 5 are leaves, page 6 is the branch page above them, and page 7 is the root bucket.
  const std::string file = Write({{"key", MakeRecords(250, 10)}});
  ASSERT_EQ(file.size(), 8 * kPageSize);
  const size_t branch_offset = file.size() - 2 * kPageSize;
  const size_t child_id_offset =
      branch_offset + 16 + 8;  // Offset of the first element's child page ID.
  const uint64_t branch_page_id = branch_offset / kPageSize;
  EXPECT_THAT(Read(WithIntegerAt(file, child_id_offset, branch_page_id, 8)).status().message(),
              HasSubstr("cycle"));
  EXPECT_THAT(Read(WithIntegerAt(file, child_id_offset, 1 << 20, 8)).status().message(),
              HasSubstr("does not exist"));
  EXPECT_THAT(Read(WithIntegerAt(file, child_id_offset, 4, 8)).status().message(),
              HasSubstr("out of order"));
  EXPECT_THAT(Read(WithIntegerAt(file, kFileHeaderBytes + 12, 1 << 30, 4)).status().message(),
              HasSubstr("invalid overflow count"));
  EXPECT_THAT(Read(WithIntegerAt(file, kFileHeaderBytes + 16 + 4, 1 << 30, 4)).status().message(),
              HasSubstr("out-of-bounds"));
  EXPECT_THAT(Read(WithIntegerAt(file, kFileHeaderBytes + 10, 0xffff, 2)).status().message(),
              HasSubstr("page 3"));
}

// If a bucket is small enough, bbolt stores its single page inline, as a value in the root bucket.
TEST(BoltFileTest, ReadsInlineBuckets) {
  std::string inline_page(16, '\0');  // Bucket header: root page 0 (inline), sequence 0.
  AppendPageHeader({.kind = kLeafPage, .element_count = 1}, inline_page);
  for (const uint32_t number : {0, 16, 3, 5}) AppendFixed(inline_page, number);  // Leaf element.
  inline_page += "keyvalue";
  // Write the inline bucket as the only record of a leaf, then make that leaf the root bucket.
  std::string file = Write({{"lease", {{"small", inline_page}}}});
  const size_t leaf_offset = kFileHeaderBytes;
  file = WithIntegerAt(file, leaf_offset + 16, kBucketElementFlag, 4);
  Meta meta{.page_bytes = kPageSize,
            .root_page = 3,
            .freelist_page = 2,
            .page_count = file.size() / kPageSize};
  for (const size_t meta_page : {0, 1}) {
    std::string bytes;
    AppendMeta(meta, bytes);
    file.replace(meta_page * kPageSize + kPageHeaderBytes, bytes.size(), bytes);
  }
  const auto read_buckets = Read(file);
  ASSERT_TRUE(read_buckets.ok()) << read_buckets.status();
  EXPECT_TRUE(*read_buckets == (Buckets{{"small", {{"key", "value"}}}}));
}

}  // namespace
}  // namespace synod::etcd_snapshot
