// Tests the sampling of load and the reports that are computed from the samples.
#include "services/api/store/load_report.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "absl/strings/str_cat.h"

namespace synod::api {
namespace {

using store::v1::LoadRequest;
using store::v1::LoadResponse;
using ::testing::ElementsAre;
using ::testing::IsEmpty;

class LoadReportTest : public ::testing::Test {
 protected:
  LoadReportTest() { request_.set_window_ms(1000); }  // Makes rates equal to counts.

  void Read(const kv::KeyRange& keys, int times = 1, const std::string& client = "c",
            size_t bytes = 0) {
    for (int i = 0; i < times; ++i) {
      sketch_.Record(now_, {.response_bytes = bytes}, [&] {
        ++sampled_count_;
        return LoadSketch::Source{.client = client, .user = keys.key, .ranges = {keys}};
      });
    }
  }
  void Get(const std::string& key, int times = 1, const std::string& client = "c") {
    Read({key, ""}, times, client);
  }

  LoadResponse Report() const {
    LoadReport report(request_);
    report.Add(sketch_, now_);
    return std::move(report).Finish();
  }

  // Returns the indented name and the reads of each entry.
  static std::vector<std::string> Lines(const LoadResponse& response) {
    std::vector<std::string> lines;
    for (const LoadResponse::Entry& entry : response.entries()) {
      lines.push_back(absl::StrCat(std::string(entry.level(), ' '), entry.name(), " ",
                                   entry.reads_per_second()));
    }
    return lines;
  }

  MonotonicTime now_;
  LoadSketch sketch_{/*seed=*/1};
  LoadRequest request_;
  int sampled_count_ = 0;
};

TEST_F(LoadReportTest, CountsExactlyAtLowRatesAndNestsPrefixes) {
  Get("/registry/pods/prod/web", 5);
  Get("/registry/example.com/widgets/prod/w", 7);
  Get("app/x", 9);
  EXPECT_THAT(Lines(Report()),
              ElementsAre("/registry/ 12", " /registry/example.com/ 7",
                          "  /registry/example.com/widgets/ 7", " /registry/pods/ 5",
                          "  /registry/pods/prod/ 5", "app/ 9", " app/x 9"));
  request_.set_prefix("/registry/pods");
  EXPECT_THAT(Lines(Report()), ElementsAre("/registry/pods/prod/ 5", " /registry/pods/prod/web 5"));
  request_.set_by(LoadRequest::CLIENT);
  EXPECT_THAT(Lines(Report()), ElementsAre("c 5"));
}

TEST_F(LoadReportTest, GroupsFlatKeysByFirstWord) {
  for (const char* key : {"user17", "user18", "user2", "job:a", "job:b", "\xff\x01"}) Get(key);
  request_.set_depth(1);
  EXPECT_THAT(Lines(Report()), ElementsAre("user 3", "job: 2", "\xff 1"));
  request_.set_prefix("user");
  EXPECT_THAT(Lines(Report()), ElementsAre("user1 2", "user2 1"));
}

TEST_F(LoadReportTest, AttributesRangesToTheirCommonPrefix) {
  Read({"/a/", "/a0"});
  Read({"/a/second/page", "/a0"});
  Read({"/a/b/1", "/a/x/1"});
  Read({"/a/", absl::string_view("\0", 1)});
  EXPECT_THAT(Lines(Report()), ElementsAre("/a/ 3", " 1"));
}

TEST_F(LoadReportTest, DetailsOfOnePrefixDoNotCrowdOutAnother) {
  for (int i = 0; i < 10; ++i) Get(absl::StrCat("a/", i), 20 + i);
  Get("b/", 5);
  request_.set_limit(3);
  EXPECT_THAT(Lines(Report()), ElementsAre("a/ 245", " a/9 29", "b/ 5"));
}

TEST_F(LoadReportTest, EvenlyLoadedKeysDoNotCrowdOutDeepPrefixOfPeer) {
  request_.set_window_ms(50'000);
  for (int i = 0; i < 900; ++i, now_ += absl::Milliseconds(40)) Get(absl::StrCat("a/", i));
  Get("b/c/d/");
  LoadReport merged(request_);
  request_.set_limit(LoadReport::kMaxEntries);
  merged.Add(Report());
  EXPECT_THAT(Lines(std::move(merged).Finish()),
              ElementsAre("a/ 18", "b/ 0.02", " b/c/ 0.02", "  b/c/d/ 0.02"));
}

TEST_F(LoadReportTest, FindsSmallCallsAndRareListsAmongRandomKeys) {
  Read({"big/", "big0"}, 2, "lister", 8 << 20);
  for (int i = 0; i < 100'000; ++i) {
    Get(absl::StrCat(i, "/"));
    if (i % 4 == 0) Get(absl::StrCat("hot/", i));
  }
  EXPECT_LT(sampled_count_, 2000);
  const LoadResponse response = Report();
  EXPECT_NEAR(response.total().reads_per_second(), 125'000, 20'000);
  ASSERT_GE(response.entries_size(), 2);
  EXPECT_EQ(response.entries(0).name(), "hot/");
  EXPECT_NEAR(response.entries(0).reads_per_second(), 25'000, 8000);
  EXPECT_EQ(Lines(response)[1], "big/ 2");
  EXPECT_EQ(response.entries(1).response_bytes_per_second(), 16 << 20);
}

TEST_F(LoadReportTest, SamplesAllKeysOfLargeTransactions) {
  std::vector<kv::KeyRange> ranges(25, {"a/", ""});
  ranges.resize(100, {"b/", ""});
  for (int i = 0; i < 200; ++i)
    sketch_.Record(now_, Traffic(),
                   [&] { return LoadSketch::Source{.ranges = {ranges.begin(), ranges.end()}}; });
  EXPECT_NEAR(Report().entries().at(0).reads_per_second(), 150, 10);
}

TEST_F(LoadReportTest, ForgedAddressesDoNotHideTheirSender) {
  Get("a", 100, "honest");
  for (int i = 0; i < 150; ++i) Get("a", 1, absl::StrCat(i, " via forger"));
  request_.set_by(LoadRequest::CLIENT);
  request_.set_limit(2);
  EXPECT_THAT(Lines(Report()), ElementsAre("others via forger 149", "honest 100"));
}

TEST_F(LoadReportTest, ForgetsOldLoadAndBecomesExactAgain) {
  Get("a", 10'000);
  now_ += LoadSketch::kInterval;
  EXPECT_THAT(Lines(Report()), IsEmpty());
  Get("b", 200);
  EXPECT_NEAR(Report().total().reads_per_second(), 200, 70);
  now_ += LoadSketch::kInterval;
  Get("b", 3);
  EXPECT_THAT(Lines(Report()), ElementsAre("b 3"));
}

TEST_F(LoadReportTest, SamplesLittleOfSteadyLoadWithoutBias) {
  constexpr int kCallsPerSecond = 300;
  for (int i = 0; i < 60; ++i, now_ += absl::Seconds(1)) Get("a", kCallsPerSecond);
  EXPECT_LT(sampled_count_, 60 * kCallsPerSecond * 0.3);
  request_.set_window_ms(60'000);
  EXPECT_NEAR(Report().total().reads_per_second(), kCallsPerSecond, 15);
}

TEST_F(LoadReportTest, BoundsNumberAndSizeOfSamples) {
  const std::string huge_name(1 << 20, 'x');
  for (int i = 0; i < 30; ++i, now_ += LoadSketch::kInterval) Get(huge_name, 1500);
  size_t bytes = 0;
  sketch_.Visit(MonotonicTime(), [&](const LoadSketch::Sample& sample, double) {
    bytes += sample.user.size() + sample.keys.at(0).size();
  });
  const size_t intervals = LoadSketch::kMaxWindow / LoadSketch::kInterval + 1;
  EXPECT_EQ(bytes, intervals * LoadSketch::kSamplesPerInterval * 2 * LoadSketch::kMaxNameBytes);
}

TEST_F(LoadReportTest, AddsUpReportsOfMembers) {
  Get("a/x", 2);
  LoadReport merged(request_);
  merged.Add(Report());
  Get("a/y", 5);
  merged.Add(Report());
  EXPECT_THAT(Lines(std::move(merged).Finish()), ElementsAre("a/ 9", " a/y 5", " a/x 4"));
}

}  // namespace
}  // namespace synod::api
