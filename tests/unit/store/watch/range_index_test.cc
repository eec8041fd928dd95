#include "services/store/watch/range_index.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <deque>
#include <memory>
#include <set>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"

namespace synod::watch {
namespace {

std::string RandomKey(Random& random) {
  std::string key(random.Below(3), 'a');
  for (char& letter : key) letter = static_cast<char>('a' + random.Below(4));
  return key;
}

struct ModelRange {
  std::string lower;
  std::string upper;
  std::unique_ptr<IndexedRange> range;

  bool Overlaps(const std::string& from, const std::string& to) const {
    return (upper.empty() || upper > from) && (to.empty() || lower < to);
  }
};

// The index is a tree that uses random node priorities to stay balanced. If the priorities were
// predictable, these keys would make the tree degenerate into a linked list, and every operation
// would recurse through the entire list.
TEST(RangeIndexTest, StaysBalancedWithAdversarialKeys) {
  Random predicted_priorities(0);
  std::deque<IndexedRange> ranges;
  RangeIndex index;
  for (int i = 0; i < 100'000; ++i) {
    const std::string key = absl::StrCat(absl::Hex(predicted_priorities.Next(), absl::kZeroPad16));
    index.Add(&ranges.emplace_back(key, key + "0"));
  }
  for (IndexedRange& range : ranges) index.Remove(&range);
  EXPECT_EQ(index.size(), 0u);
}

TEST(RangeIndexTest, MatchesLinearScan) {
  Random random(7);
  RangeIndex index;
  std::vector<ModelRange> model;
  for (int step = 0; step < 20'000; ++step) {
    if (model.size() > 200 || (!model.empty() && random.Chance(0.3))) {
      const size_t index_to_remove = random.Below(model.size());
      index.Remove(model[index_to_remove].range.get());
      model.erase(model.begin() + static_cast<int64_t>(index_to_remove));
    } else {
      std::string lower = RandomKey(random);
      std::string upper = random.Chance(0.1)   ? ""
                          : random.Chance(0.5) ? lower + '\0'
                                               : lower + RandomKey(random) + "b";
      auto range = std::make_unique<IndexedRange>(lower, upper);
      index.Add(range.get());
      model.push_back({std::move(lower), std::move(upper), std::move(range)});
    }
    const std::string from = RandomKey(random);
    const std::string to = random.Chance(0.2) ? "" : from + '\0' + RandomKey(random);
    std::set<const IndexedRange*> expected;
    for (const ModelRange& model_range : model) {
      if (model_range.Overlaps(from, to)) expected.insert(model_range.range.get());
    }
    std::set<const IndexedRange*> found;
    index.VisitOverlapping(from, to, [&](IndexedRange* range) {
      EXPECT_TRUE(found.insert(range).second) << "a range was visited twice";
    });
    ASSERT_EQ(found, expected) << "step " << step;
    ASSERT_EQ(index.size(), model.size());
  }
}

}  // namespace
}  // namespace synod::watch
