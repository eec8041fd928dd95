#include "services/kv/mvcc/skip_path.h"

#include <gtest/gtest.h>

#include <vector>

namespace synod::kv {
namespace {

constexpr Revision kNotCompacted = -1;

// Returns a vector whose element i is the jump target of the record at revision i. Revisions start
// at 1.
std::vector<Revision> JumpTargets(Revision records, Revision compact_revision = kNotCompacted) {
  std::vector<Revision> jumps = {0};
  SkipPath path;
  for (Revision revision = 1; revision <= records; ++revision) {
    path.Push({revision, 0}, compact_revision);
    jumps.push_back(path.skip_pointer().revision);
  }
  return jumps;
}

// Returns the number of records that a read visits to reach the oldest record after revision
// `target`.
int CountSteps(const std::vector<Revision>& jumps, Revision target) {
  int steps = 1;
  Revision revision = static_cast<Revision>(jumps.size()) - 1;
  while (revision - 1 > target) {
    const Revision jump = jumps[static_cast<size_t>(revision)];
    revision = jump > target ? jump : revision - 1;
    ++steps;
  }
  return steps;
}

TEST(SkipPathTest, JumpTargetsOfFirstRecords) {
  // Eleven records form trees of sizes 7, 3 and 1, rooted at records 7, 10 and 11.
  EXPECT_EQ(JumpTargets(11), (std::vector<Revision>{0, 0, 1, 0, 3, 4, 3, 0, 7, 8, 7, 10}));
}

TEST(SkipPathTest, StepsGrowLogarithmically) {
  for (const Revision records : {1, 2, 10, 100, 1000, 100000}) {
    const std::vector<Revision> jumps = JumpTargets(records);
    int max_steps = 0;
    for (Revision target = 0; target < records; target += 1 + records / 1000) {
      max_steps = std::max(max_steps, CountSteps(jumps, target));
    }
    int log2_records = 1;
    for (Revision remaining = records; remaining > 1; remaining /= 2) ++log2_records;
    EXPECT_LE(max_steps, 3 * log2_records) << records << " records";
  }
}

TEST(SkipPathTest, EncodingStaysSmall) {
  SkipPath path;
  for (Revision revision = 1; revision <= 100000; ++revision)
    path.Push({revision, 0}, kNotCompacted);
  std::string bytes;
  path.AppendTo(bytes);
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

TEST(SkipPathTest, RoundTripsAndRejectsPartialEncoding) {
  SkipPath path;
  for (uint32_t sub = 0; sub < 9; ++sub) path.Push({5, sub}, kNotCompacted);
  std::string bytes;
  path.AppendTo(bytes);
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
