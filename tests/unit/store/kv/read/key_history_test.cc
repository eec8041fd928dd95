#include "services/store/kv/read/key_history.h"

#include <map>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "tests/support/model/reference_model.h"
#include "tests/unit/store/kv/support/random_requests.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::kv {
namespace {

std::vector<std::string> ListKeyHistory(Store& store, const std::string& key, Revision revision) {
  const auto view = store.machine().View();
  std::vector<std::string> result;
  const auto read = [&](const Versions& versions) {
    ValueReader values(versions);
    return WalkKeyHistory(versions, key, {revision, view->compact_revision()},
                          [&](Version version) {
                            EXPECT_TRUE(values.Fetch(key, &version).ok());
                            result.push_back(Text(ToKeyValue(key, version)));
                            return true;
                          });
  };
  EXPECT_EQ(view->ReadVersions({[] { return false; }}, read), Error::kNone);
  return result;
}

// Groups the changes of the reference model by key.
struct KeyHistoryModel {
  void Apply(const Request& request) {
    const Revision previous = reference.revision();
    if (reference.Apply(request).revision == previous) return;
    for (const Change& change : reference.ChangesAt(reference.revision()))
      changes[std::string(change.kv.key)][reference.revision()] = ToKeyValue(change.kv);
  }

  std::vector<std::string> List(const std::string& key, RevisionBounds bounds) const {
    std::vector<std::string> result;
    for (const auto& [revision, pair] : changes.at(key)) {
      if (revision > bounds.revision) continue;
      if (revision > bounds.compact_revision || pair.version > 0) result.push_back(Text(pair));
      if (revision <= bounds.compact_revision) break;
    }
    return result;
  }

  ReferenceModel reference;
  std::map<std::string, std::map<Revision, KeyValue, std::greater<>>> changes;
};

// Tier: full
TEST(KeyHistoryTest, MatchesModel) {
  for (uint32_t seed = 1; seed <= 60; ++seed) {
    Random random(seed);
    RandomRequests requests{Random(seed)};
    Store store({.cache_bytes = 4096,
                 .max_bucket_keys = 2 + seed % 7,
                 .small_delete_bytes = seed % 4 * 8,
                 .small_value_threshold = seed % 4});
    KeyHistoryModel model;
    for (int step = 0; step < 200; ++step) {
      const Request request = requests.Command(store.revision());
      store.Apply(request);
      model.Apply(request);
      if (random.Chance(0.1)) {
        store.SweepAll();
        ASSERT_TRUE(store.engine().Flush().ok() && store.machine().DurableAppliedSlot().ok());
      }
      const Revision compacted = store.machine().View()->compact_revision();
      const Revision revision = std::max(
          {Revision{1}, compacted, store.revision() - static_cast<Revision>(random.Below(8))});
      for (const auto& [key, history] : model.changes) {
        ASSERT_EQ(ListKeyHistory(store, key, revision), model.List(key, {revision, compacted}))
            << "seed " << seed << ", step " << step;
      }
    }
  }
}

TEST(KeyHistoryTest, ListsBulkRevocationBeforeAndAfterRecreation) {
  Store store;
  store.Apply(LeaseGrantRequest{.id = 1, .ttl = 60});
  for (int i = 0; i < 3000; ++i) store.Apply(PutRequest{.key = absl::StrCat(i), .lease = 1});
  const std::string first = Text(store.Get("7")[0]);
  store.Apply(LeaseRevokeRequest{.id = 1, .allow_large = true});
  ASSERT_LT(store.CountRecords(storage::Column::kHistory), 3100u);
  const std::string deletion = Text(KeyValue{.key = "7", .mod_revision = store.revision()});
  EXPECT_THAT(ListKeyHistory(store, "7", store.revision()),
              ::testing::ElementsAre(deletion, first));
  store.Put("7", "new");
  EXPECT_THAT(ListKeyHistory(store, "7", store.revision()),
              ::testing::ElementsAre(Text(store.Get("7")[0]), deletion, first));
}

}  // namespace
}  // namespace synod::kv
