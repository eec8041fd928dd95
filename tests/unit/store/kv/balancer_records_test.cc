#include "services/store/kv/balancer_records.h"

#include <string>
#include <variant>

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

using ::testing::ElementsAre;

class BalancerRecordsTest : public ::testing::Test {
 protected:
  BalancerRecordsTest() { store_.Apply(RaiseClusterVersionRequest{ClusterVersion(3)}); }

  bool Change(const BalancerRecordsRequest& request) {
    return std::get<BalancerRecordsResponse>(store_.Apply(request, {.member = NodeId(1)}).response)
        .is_applied;
  }
  std::string Read(absl::string_view name) {
    return ReadBalancerRecord(store_.machine().View()->versions(), name).value();
  }

  Store store_;
};

TEST_F(BalancerRecordsTest, ChangeThatIsBasedOnAnEarlierVersionHasNoEffect) {
  EXPECT_TRUE(Change({1, {{"a", "first"}}}));
  EXPECT_FALSE(Change({1, {{"a", "second"}, {"b", "second"}}}));
  EXPECT_FALSE(Change({3, {{"a", "third"}}}));
  EXPECT_EQ(Read("a"), "first");
  EXPECT_EQ(Read("b"), "");

  EXPECT_TRUE(Change({0, {{"b.1", "x"}, {"b.2", "y"}, {"a", ""}}}));
  const auto view = store_.machine().View();
  EXPECT_THAT(ListBalancerRecords(view->versions(), "").value(), ElementsAre("x", "y"));
  EXPECT_EQ(ReadBalancerVersion(view->versions()).value(), 1);
}

TEST_F(BalancerRecordsTest, RecordsAreOutsideTheKeySpaceAndOutlastARestart) {
  const Revision revision = store_.revision();
  EXPECT_TRUE(Change({1, {{"a", "kept"}}}));
  EXPECT_EQ(store_.revision(), revision);
  EXPECT_EQ(store_.Delete(std::string(1, '\0'), std::string(1, '\0')).deleted, 0);

  ASSERT_TRUE(store_.engine().Flush().ok());
  store_.Reopen();
  EXPECT_EQ(Read("a"), "kept");
}

}  // namespace
}  // namespace synod::kv
