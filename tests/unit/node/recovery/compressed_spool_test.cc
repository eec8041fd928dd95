#include "services/node/recovery/compressed_spool.h"

#include <gtest/gtest.h>

#include <filesystem>
#include <string>

#include "common/base/random.h"
#include "tests/support/incompressible.h"
#include "tests/support/process/temp_dir.h"

namespace synod::recovery {
namespace {

TEST(CompressedSpoolTest, ReturnsAnyRangeFromSmallerFile) {
  const testing::TempDir dir;
  CompressedSpool spool(storage::Env::Posix()->CreateZeroed(dir / "spool", 0).value());
  std::string contents;
  for (const std::string& chunk : {std::string(9000, 'a'), testing::IncompressibleText(700),
                                   std::string(), std::string("short"), std::string(5000, 'b')}) {
    ASSERT_TRUE(spool.Append(chunk).ok());
    contents += chunk;
  }
  EXPECT_EQ(spool.size(), contents.size());
  EXPECT_LT(std::filesystem::file_size(dir / "spool"), 1000u);

  Random random(1);
  for (int i = 0; i < 200; ++i) {
    const size_t offset = random.Below(contents.size() + 1);
    const size_t size = random.Below(8000);
    ASSERT_TRUE(spool.ReadAt(offset, size).value() == contents.substr(offset, size)) << i;
  }

  ASSERT_TRUE(spool.ReadAt(0, 1).ok());  // Replaces the chunk in memory.
  std::filesystem::resize_file(dir / "spool", 10);
  EXPECT_EQ(spool.ReadAt(contents.size() - 1, 1).status().code(), absl::StatusCode::kDataLoss);
}

}  // namespace
}  // namespace synod::recovery
