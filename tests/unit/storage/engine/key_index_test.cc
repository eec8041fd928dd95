#include "services/storage/engine/key_index.h"

#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"

namespace synod::storage {
namespace {

using KeyModel = std::map<std::string, const char*>;

void ExpectSamePosition(const KeyIndex& index, KeyIndex::Iterator actual, const KeyModel& model,
                        KeyModel::const_iterator expected) {
  ASSERT_EQ(actual == index.end(), expected == model.end());
  if (expected == model.end()) return;
  ASSERT_EQ(actual->key, expected->first);
  ASSERT_EQ(actual->value, expected->second);
}

void CompareWithMap(const std::function<std::string(int step)>& next_key) {
  constexpr int kSteps = 5000;
  const std::string values(kSteps, 'v');
  KeyModel model;  // Owns the keys.
  KeyIndex index;
  EXPECT_TRUE(index.begin() == index.end());
  for (int step = 0; step < kSteps; ++step) {
    const std::string key = next_key(step);
    ExpectSamePosition(index, index.LowerBound(key), model, model.lower_bound(key));
    ExpectSamePosition(index, index.UpperBound(key), model, model.upper_bound(key));
    auto& [stored_key, expected_value] = *model.try_emplace(key, nullptr).first;
    const char*& value = index.FindOrInsert(stored_key);
    ASSERT_EQ(value, expected_value);
    value = expected_value = values.data() + step;
  }
  KeyIndex::Iterator it = index.begin();
  for (auto expected = model.begin(); expected != model.end(); ++expected, ++it)
    ExpectSamePosition(index, it, model, expected);
  for (auto expected = model.end(); expected != model.begin();)
    ExpectSamePosition(index, --it, model, --expected);
}

TEST(KeyIndexTest, OrdersAscendingAndDescendingKeys) {
  CompareWithMap([](int step) { return absl::StrCat("/history/", 100'000 + step); });
  CompareWithMap([](int step) { return absl::StrCat("/history/", 100'000 - step); });
}

// These keys are prefixes of each other, and have equal heads through zeros or long common parts.
TEST(KeyIndexTest, OrdersKeysWhoseHeadsAreEqual) {
  const std::string parts[] = {std::string(1, '\0'), std::string(9, '\0'), "\xff", "a",
                               "/registry/pods/"};
  for (uint64_t seed = 1; seed <= 5; ++seed) {
    Random random(seed);
    CompareWithMap([&](int) {
      std::string key;
      for (auto count = random.Below(8); count > 0; --count)
        key += parts[random.Below(std::size(parts))];
      return key;
    });
  }
}

}  // namespace
}  // namespace synod::storage
