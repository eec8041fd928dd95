#include "services/store/kv/model/key_range.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/base/random.h"

namespace synod::kv {
namespace {

TEST(KeySetUnionTest, BehavesLikeMergedSet) {
  Random random(1);
  const auto random_bound = [&] {
    return std::string(random.Below(8) > 0, static_cast<char>('a' + random.Below(9)));
  };
  for (int round = 0; round < 2000; ++round) {
    std::vector<KeySet> sets(random.Below(4));
    KeySetUnion view;
    KeySet merged;
    for (KeySet& set : sets) {
      for (auto count = random.Below(4); count > 0; --count)
        set.Add(Span{random_bound(), random_bound()});
      view.Add(&set);
      merged.Add(set);
    }
    const Span span{random_bound(), random_bound()};
    const size_t limit = 1 + random.Below(3);
    ASSERT_EQ(view.Covers(span), merged.Covers(span)) << round;
    ASSERT_EQ(view.Clip(span).Within({}, limit), merged.Within(span, limit)) << round;
  }
}

}  // namespace
}  // namespace synod::kv
