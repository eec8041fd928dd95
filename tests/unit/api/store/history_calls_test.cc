#include "services/api/store/history_calls.h"

#include <limits>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "gmock/gmock.h"
#include "services/api/wire/error_table.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::api {
namespace {

class HistoryCallsTest : public ::testing::Test {
 protected:
  void Put(int count, size_t value_bytes = 1) {
    for (int i = 0; i < count; ++i) store_.Put("k", std::string(value_bytes, 'v'));
  }
  void Mark(kv::TimeMark mark) { store_.Apply(kv::MarkTimeRequest{mark}, {.ballot_round = 1}); }

  ShardResult History(kv::Revision revision, uint32_t limit = 0, uint32_t max_value_bytes = 0) {
    shardpb::Request request;
    storepb::HistoryRequest& query = *request.mutable_history();
    query.set_key("k");
    query.set_revision(revision);
    query.set_limit(limit);
    query.set_max_value_bytes(max_value_bytes);
    return ReadShardHistory(request, *store_.machine().View(), {[] { return false; }});
  }

  // Returns "REVISION[-UNCERTAIN_REVISION]@TIME", with "?" if provisional, or the error message.
  std::string RevisionAt(int64_t time_ms, const std::string& prefix = "",
                         kv::Revision max_revision = 100) {
    shardpb::Request request;
    shardpb::RevisionAtRequest& part = *request.mutable_revision_at();
    part.mutable_query()->set_time_ms(time_ms);
    part.set_now_ms(1000);
    part.set_max_revision(max_revision);
    part.mutable_query()->set_prefix(prefix);
    const ShardResult result =
        ReadShardRevisionAt(request, *store_.machine().View(), {[] { return false; }});
    if (!result.ok()) return std::string(result.status().message());
    const storepb::RevisionAtResponse& at = result->revision_at();
    return absl::StrCat(
        at.revision(),
        at.uncertain_revision() != 0 ? absl::StrCat("-", at.uncertain_revision()) : "", "@",
        at.time_ms(), at.is_provisional() ? "?" : "");
  }

  kv::Store store_;
};

TEST_F(HistoryCallsTest, PagesToVersionThatIsOlderThanCompaction) {
  Put(2);
  store_.Compact(store_.Put("other", "").revision);
  Put(2);
  EXPECT_EQ(History(0, 2)->history().next_revision(), 4);
  const storepb::HistoryResponse last = History(4, 1)->history();
  EXPECT_EQ(last.versions(0).kv().mod_revision(), 3);
  EXPECT_EQ(last.next_revision(), 0);
  EXPECT_EQ(History(3).status(), ToStatus(kv::Error::kCompacted));
  EXPECT_EQ(History(std::numeric_limits<kv::Revision>::max())->history().versions_size(), 3);
}

TEST_F(HistoryCallsTest, LimitsVersionsAndBytesOfPage) {
  Put(1001);
  EXPECT_EQ(History(0, 5000)->history().versions_size(), 1000);
  Put(9, 2 << 20);
  EXPECT_EQ(History(0)->history().versions_size(), 1);
  const storepb::HistoryResponse truncated = History(0, 0, 2)->history();
  ASSERT_EQ(truncated.versions_size(), 8);
  EXPECT_EQ(truncated.versions(0).kv().value(), "vv");
  EXPECT_EQ(truncated.versions(0).value_bytes(), 2 << 20);
}

TEST_F(HistoryCallsTest, DatesOnlyVersionsThatIndexCovers) {
  Put(5);
  Mark({3, 100, 2, 90});
  Mark({5, 200, 4, 190});
  const storepb::HistoryResponse page = History(0)->history();
  std::vector<int64_t> times;
  for (const auto& version : page.versions()) {
    times.push_back(version.time_ms());
    EXPECT_EQ(version.is_recent(), version.kv().mod_revision() == 6);
  }
  EXPECT_THAT(times, ::testing::ElementsAre(0, 200, 200, 100, 0));
}

TEST_F(HistoryCallsTest, ResolvesTimeAndReportsPrecision) {
  Put(4);
  Mark({2, 100, 1, 90});
  Mark({5, 200, 2, 190});
  EXPECT_EQ(RevisionAt(150), "2@150");
  EXPECT_EQ(RevisionAt(199), "2-5@190");
  EXPECT_EQ(RevisionAt(200), "5@200");
  EXPECT_EQ(RevisionAt(900), "5@900");
  Put(1);
  EXPECT_EQ(RevisionAt(900), "5-6@200?");
}

TEST_F(HistoryCallsTest, OnlyChangesOfPrefixBoundRevisionOrMakeItUncertain) {
  Mark({1, 100, 1, 100});
  Put(3);
  store_.Put("other", "");
  Mark({5, 900, 5, 900});
  EXPECT_EQ(RevisionAt(500, "k"), "1-5@100");
  EXPECT_EQ(RevisionAt(500, "other"), "4-5@100");
  EXPECT_EQ(RevisionAt(500, "unchanged", /*max_revision=*/3), "3@500");
}

TEST_F(HistoryCallsTest, ReportsWritesThatBoundOfAnotherShardOmits) {
  Put(4);
  Mark({2, 100, 1, 90});
  Mark({5, 200, 2, 190});
  EXPECT_EQ(RevisionAt(900, "", /*max_revision=*/2), "2-5@190");
}

TEST_F(HistoryCallsTest, ExplainsUnavailableTimes) {
  Put(4);
  Mark({2, 100, 1, 90});
  Mark({5, 200, 2, 190});
  EXPECT_THAT(RevisionAt(99), ::testing::HasSubstr("before the first recorded time"));
  store_.Compact(3);
  EXPECT_THAT(
      RevisionAt(150),
      ::testing::EndsWith("compacted; the oldest available time is 1970-01-01T00:00:00.200Z"));
}

}  // namespace
}  // namespace synod::api
