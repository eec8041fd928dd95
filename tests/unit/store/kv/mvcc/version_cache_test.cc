#include "services/store/kv/mvcc/version_cache.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"

namespace synod::kv {
namespace {

std::optional<std::string> Find(const VersionCache& cache, absl::string_view key, uint64_t batch) {
  std::string bytes;
  return cache.Find(key, batch, &bytes) ? std::optional(bytes) : std::nullopt;
}

TEST(VersionCacheTest, ReturnsLatestValue) {
  VersionCache cache(10000);
  cache.Insert("a", 1, "1");
  cache.Insert("a", 2, "2");
  EXPECT_EQ(Find(cache, "a", 2), "2");
  EXPECT_EQ(Find(cache, "a", 3), "2");
  EXPECT_EQ(Find(cache, "b", 2), std::nullopt);
  cache.Erase("a");
  EXPECT_EQ(Find(cache, "a", 2), std::nullopt);
}

TEST(VersionCacheTest, HidesEntriesWrittenByLaterBatches) {
  VersionCache cache(10000);
  cache.Insert("a", 2, "2");
  EXPECT_EQ(Find(cache, "a", 1), std::nullopt);
}

TEST(VersionCacheTest, RetainsFrequentlyWrittenKey) {
  VersionCache cache(2000);
  cache.Insert("once", 1, "v");
  for (int i = 0; i < 100; ++i) {
    cache.Insert("often", 1, "v");
    cache.Insert(absl::StrCat(i), 1, std::string(150, 'v'));
    ASSERT_EQ(Find(cache, "often", 1), "v");
  }
  EXPECT_EQ(Find(cache, "once", 1), std::nullopt);
}

// Some of the inserted values are larger than the entire cache.
TEST(VersionCacheTest, NeverReturnsStaleValue) {
  Random random(1);
  VersionCache cache(5000);
  std::map<std::string, std::optional<std::string>> latest_values;
  for (uint64_t batch = 1; batch <= 2000; ++batch) {
    const std::string key = absl::StrCat("k", random.Below(200));
    if (random.Chance(0.2)) {
      cache.Erase(key);
      latest_values[key].reset();
    } else {
      latest_values[key] =
          absl::StrCat(batch, std::string(random.Chance(0.1) ? 6000 : random.Below(200), 'v'));
      cache.Insert(key, batch, *latest_values[key]);
    }
    for (const auto& [written_key, bytes] : latest_values) {
      const std::optional<std::string> found = Find(cache, written_key, batch);
      ASSERT_TRUE(!found || found == bytes) << written_key << " after batch " << batch;
    }
  }
}

}  // namespace
}  // namespace synod::kv
