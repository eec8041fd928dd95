#include "services/storage/disk_budget.h"

#include <gtest/gtest.h>

#include "tests/support/process/temp_dir.h"

namespace synod::storage {
namespace {

TEST(DiskBudgetTest, ScalesWithVolumeSize) {
  constexpr uint64_t kMiB = 1 << 20;
  const struct {
    uint64_t volume, segment, max_log, reserve;  // In MiB.
  } cases[] = {
      {480, 16, 64, 120},   {512, 16, 64, 128},    {1024, 16, 128, 256},     {2048, 32, 256, 512},
      {4096, 64, 512, 512}, {8192, 64, 1024, 512}, {1 << 30, 64, 1024, 512},
  };
  for (const auto& expected : cases) {
    SCOPED_TRACE(expected.volume);
    const DiskBudget budget = DiskBudgetFor(expected.volume * kMiB);
    EXPECT_EQ(budget.segment_bytes, expected.segment * kMiB);
    EXPECT_EQ(budget.max_log_bytes, expected.max_log * kMiB);
    EXPECT_EQ(budget.reserve_bytes, expected.reserve * kMiB);
  }
}

TEST(DiskBudgetTest, MeasuresVolumeOfDirectoryThatDoesNotExistYet) {
  const testing::TempDir dir;
  const VolumeSpace volume = MeasureVolume(dir.path()).value();
  EXPECT_GT(volume.free_bytes, 0u);
  EXPECT_EQ(MeasureVolume(dir / "a/b/").value().total_bytes, volume.total_bytes);
  EXPECT_TRUE(MeasureVolume("missing.synod").ok());
}

}  // namespace
}  // namespace synod::storage
