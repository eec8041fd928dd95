#include "services/store/kv/mvcc/skip_path.h"

#include <gtest/gtest.h>

#include <vector>

namespace synod::kv {
namespace {

constexpr Revision kNotCompacted = -1;

// Adds one record per revision, starting at revision 1, and returns their skip pointers. Element i
// of the result is the target revision of the skip pointer in record i. See skip_path.h for how
// skip pointers work.
std::vector<Revision> SkipTargets(Revision record_count,
                                  Revision compact_revision = kNotCompacted) {
  std::vector<Revision> skip_targets = {0};
  SkipPath path;
  for (Revision revision = 1; revision <= record_count; ++revision) {
    path.Push({revision, 0}, compact_revision);
    skip_targets.push_back(path.skip_pointer().revision);
  }
  return skip_targets;
}

// Returns the number of records that a read visits to reach the oldest record after revision
// `target`.
int CountSteps(const std::vector<Revision>& skip_targets, Revision target) {
  int steps = 1;
  Revision revision = static_cast<Revision>(skip_targets.size()) - 1;
  while (revision - 1 > target) {
    const Revision skip_target = skip_targets[static_cast<size_t>(revision)];
    revision = skip_target > target ? skip_target : revision - 1;
    ++steps;
  }
  return steps;
}

TEST(SkipPathTest, SkipPointersOfFirstRecords) {
  // Eleven records form trees of sizes 7, 3 and 1, rooted at records 7, 10 and 11.
  EXPECT_EQ(SkipTargets(11), (std::vector<Revision>{0, 0, 1, 0, 3, 4, 3, 0, 7, 8, 7, 10}));
}

TEST(SkipPathTest, StepCountGrowsLogarithmically) {
  for (const Revision record_count : {1, 2, 10, 100, 1000, 100000}) {
    const std::vector<Revision> skip_targets = SkipTargets(record_count);
    int max_steps = 0;
    for (Revision target = 0; target < record_count; target += 1 + record_count / 1000) {
      max_steps = std::max(max_steps, CountSteps(skip_targets, target));
    }
    int log2_records = 1;
    for (Revision remaining = record_count; remaining > 1; remaining /= 2) ++log2_records;
    EXPECT_LE(max_steps, 3 * log2_records) << record_count << " records";
  }
}

TEST(SkipPathTest, EncodingStaysSmall) {
  SkipPath path;
  for (Revision revision = 1; revision <= 100000; ++revision)
    path.Push({revision, 0}, kNotCompacted);
  std::string bytes = path.Encode();
  EXPECT_LE(bytes.size(), 17u * 13u);
}

TEST(SkipPathTest, DropsRootsAtOrBelowCompactRevision) {
  SkipPath path;
  for (Revision revision = 1; revision <= 8; ++revision) path.Push({revision, 0}, kNotCompacted);
  EXPECT_EQ(path.skip_pointer().revision, 7);
  path.Push({9, 0}, 7);
  EXPECT_EQ(path.skip_pointer().revision, 8);
  path.Push({10, 0}, 9);
  EXPECT_EQ(path.skip_pointer(), Position());
}

TEST(SkipPathTest, RoundTripsAndRejectsTruncatedEncoding) {
  SkipPath path;
  for (uint32_t sub = 0; sub < 9; ++sub) path.Push({5, sub}, kNotCompacted);
  std::string bytes = path.Encode();
  SkipPath copy;
  ASSERT_TRUE(copy.Parse(bytes));
  EXPECT_EQ(copy.skip_pointer(), path.skip_pointer());
  copy.Push({6, 0}, kNotCompacted);
  path.Push({6, 0}, kNotCompacted);
  EXPECT_EQ(copy.skip_pointer(), path.skip_pointer());
  EXPECT_TRUE(copy.Parse(""));
  EXPECT_FALSE(copy.Parse(absl::string_view(bytes).substr(1)));
}

}  // namespace
}  // namespace synod::kv
