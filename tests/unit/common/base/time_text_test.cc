#include "common/base/time_text.h"

#include <utility>

#include "gtest/gtest.h"

namespace synod {
namespace {

class TimeTextTest : public ::testing::Test {
 protected:
  const absl::TimeZone zone_ = absl::FixedTimeZone(2 * 3600);
  const absl::Time now_ = absl::FromCivil(absl::CivilMinute(2026, 3, 10, 1, 30), zone_);
};

TEST_F(TimeTextTest, ParsesAbsoluteAndRelativeTimes) {
  const std::pair<const char*, const char*> kCases[] = {
      {"2026-03-01T14:05:06Z", "2026-03-01T14:05:06.000Z"},
      {"2026-03-01T14:05:06.25-01:00", "2026-03-01T15:05:06.250Z"},
      {"2026-03-01 14:05Z", "2026-03-01T14:05:00.000Z"},
      {"2026-03-01 14:05:06.5", "2026-03-01T12:05:06.500Z"},
      {"2026-03-01T14:05", "2026-03-01T12:05:00.000Z"},
      {"2026-03-01T14:05:06,250000000+00:00", "2026-03-01T14:05:06.250Z"},
      {"01:15", "2026-03-09T23:15:00.000Z"},
      {"0s", "2026-03-09T23:30:00.000Z"},
      {"10m", "2026-03-09T23:20:00.000Z"},
      {"1h30m ago", "2026-03-09T22:00:00.000Z"},
      {"2d", "2026-03-07T23:30:00.000Z"},
      {"1d2h ago", "2026-03-08T21:30:00.000Z"}};
  for (const auto& [text, expected] : kCases) {
    const absl::StatusOr<absl::Time> time = ParseTimeText(text, now_, zone_);
    ASSERT_TRUE(time.ok()) << time.status();
    EXPECT_EQ(FormatTimeText(*time, absl::UTCTimeZone()), expected) << text;
    EXPECT_EQ(ParseTimeText(FormatTimeText(*time, zone_), now_, zone_), time) << text;
  }
}

TEST_F(TimeTextTest, RejectsMalformedText) {
  for (const char* text : {"", " ago", "42", "-5m", "1d-5m", "inf", "infinite-past", "25:00",
                           "2026-03-01", "2026-02-30 10:00", "26-03-01 10:00", "10 minutes"}) {
    EXPECT_TRUE(absl::IsInvalidArgument(ParseTimeText(text, now_, zone_).status())) << text;
  }
}

TEST_F(TimeTextTest, RejectsLocalTimesThatAreSkippedOrRepeated) {
  absl::TimeZone berlin;
  if (!absl::LoadTimeZone("Europe/Berlin", &berlin)) GTEST_SKIP() << "tzdata is not installed";
  EXPECT_FALSE(ParseTimeText("2025-03-30 02:30", now_, berlin).ok());
  EXPECT_FALSE(ParseTimeText("2025-10-26 02:30", now_, berlin).ok());
  EXPECT_TRUE(ParseTimeText("2025-10-26 02:30+01:00", now_, berlin).ok());
}

}  // namespace
}  // namespace synod
