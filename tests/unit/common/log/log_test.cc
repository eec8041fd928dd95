#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <vector>

#include "absl/synchronization/notification.h"
#include "common/base/ids.h"
#include "common/log/logger.h"
#include "common/log/repeat_limiter.h"

namespace synod {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::MatchesRegex;

class FakeClock final : public Clock {
 public:
  absl::Duration Monotonic() const override { return now; }
  absl::Time Wall() const override { return absl::UnixEpoch() + now; }
  absl::Duration now;
};

// Collects the lines written to the sink. `lines` is complete once the logger is destroyed.
struct LineCollector {
  Logger::Sink sink() {
    return [this](absl::string_view line) { lines.emplace_back(line); };
  }
  std::vector<std::string> lines;
};

TEST(LogTest, TextLineHasTimeLevelEventAndFields) {
  FakeClock clock;
  LineCollector collector;
  {
    Logger logger({}, &clock, collector.sink());
    logger.Info("became leader").With("node", NodeId(7)).With("error", "no space").With("ok", true);
  }
  EXPECT_THAT(collector.lines,
              ElementsAre(MatchesRegex("[0-9-]+T[0-9:]+\\.[0-9]+Z INFO  became leader node=7 "
                                       "error=\"no space\" ok=true\n")));
}

TEST(LogTest, JsonLineIsEscaped) {
  FakeClock clock;
  LineCollector collector;
  {
    LogOptions options;
    options.format = LogFormat::kJson;
    Logger logger(options, &clock, collector.sink());
    logger.Warn("odd \"path\"").With("path", "a\nb\x01").With("key", "\xc3\xa9\xff");
  }
  EXPECT_THAT(collector.lines,
              ElementsAre(MatchesRegex("\\{\"ts\":\"[^\"]+Z\",\"level\":\"warn\",\"msg\":\"odd "
                                       "\\\\\"path\\\\\"\",\"path\":\"a\\\\nb\\\\u0001\",\"key\":"
                                       "\"\xc3\xa9\xef\xbf\xbd\"\\}\n")));
}

TEST(LogTest, DropsLinesBelowConfiguredLevel) {
  FakeClock clock;
  LineCollector collector;
  {
    LogOptions options;
    options.level = LogLevel::kWarn;
    Logger logger(options, &clock, collector.sink());
    logger.Info("quiet");
    logger.Error("loud");
  }
  EXPECT_THAT(collector.lines, ElementsAre(HasSubstr("ERROR loud")));
}

TEST(LogTest, DropsLinesInsteadOfBlockingWhenSinkIsBlocked) {
  FakeClock clock;
  absl::Notification unblock_sink;
  std::vector<std::string> lines;
  LogOptions options;
  options.max_queued_lines = 16;
  options.max_lines_per_interval = 1'000'000;
  {
    Logger logger(options, &clock, [&](absl::string_view line) {
      unblock_sink.WaitForNotification();
      lines.emplace_back(line);
    });
    for (int i = 0; i < 1000; ++i) logger.Info("line").With("i", i);
    EXPECT_GE(logger.dropped_total(), 1000u - 16 - 2);
    unblock_sink.Notify();
  }
  EXPECT_LE(lines.size(), 18u);
  EXPECT_THAT(lines.back(), HasSubstr("i=999"));
}

TEST(RepeatLimiterTest, SuppressesAndCountsRepeats) {
  RepeatLimiter limiter(2, absl::Seconds(10));
  EXPECT_EQ(limiter.Admit("a", absl::Seconds(1)), 0);
  EXPECT_EQ(limiter.Admit("a", absl::Seconds(2)), 0);
  EXPECT_EQ(limiter.Admit("a", absl::Seconds(3)), std::nullopt);
  EXPECT_EQ(limiter.Admit("a", absl::Seconds(10)), std::nullopt);
  EXPECT_EQ(limiter.Admit("b", absl::Seconds(10)), 0)
      << "different events should be counted separately";
  EXPECT_EQ(limiter.Admit("a", absl::Seconds(11)), 2)
      << "the first event of a new interval should report the number of suppressed events";
  EXPECT_EQ(limiter.Admit("a", absl::Seconds(11)), 0);
}

TEST(LogLevelTest, NamesRoundTrip) {
  for (const char* name : {"debug", "info", "warn", "error"}) {
    EXPECT_EQ(LogLevelName(*ParseLogLevel(name)), name);
  }
  EXPECT_EQ(ParseLogLevel("loud"), std::nullopt);
}

}  // namespace
}  // namespace synod
