#include "common/http/trace_context.h"

#include <gtest/gtest.h>

#include <string>

namespace synod {
namespace {

constexpr char kTraceparent[] = "00-0123456789abcdef0123456789abcdef-fedcba9876543210-01";

std::string TraceparentWith(size_t position, const std::string& text) {
  return std::string(kTraceparent).replace(position, text.size(), text);
}

TEST(TraceContextTest, ParsesIdsAndSampledFlag) {
  const TraceContext trace = ParseTraceparent(kTraceparent).value();
  EXPECT_EQ(trace.trace_id, "0123456789abcdef0123456789abcdef");
  EXPECT_EQ(trace.span_id, "fedcba9876543210");
  EXPECT_TRUE(trace.sampled);
  EXPECT_TRUE(ParseTraceparent(TraceparentWith(53, "0b")).value().sampled);
  EXPECT_FALSE(ParseTraceparent(TraceparentWith(53, "1a")).value().sampled);
}

TEST(TraceContextTest, RejectsBadCharacterOrEndAtEveryPosition) {
  for (size_t i = 0; i + 1 < sizeof kTraceparent; ++i) {
    EXPECT_FALSE(ParseTraceparent(absl::string_view(kTraceparent, i))) << i;
    for (const char bad : {'A', 'g', ' ', '"', '\0'}) {
      EXPECT_FALSE(ParseTraceparent(TraceparentWith(i, {bad}))) << i;
    }
  }
}

TEST(TraceContextTest, RejectsReservedValues) {
  EXPECT_FALSE(ParseTraceparent(TraceparentWith(0, "ff")));
  EXPECT_FALSE(ParseTraceparent(TraceparentWith(3, std::string(32, '0'))));
  EXPECT_FALSE(ParseTraceparent(TraceparentWith(36, std::string(16, '0'))));
}

TEST(TraceContextTest, OnlyLaterVersionsMayAddFields) {
  EXPECT_FALSE(ParseTraceparent(TraceparentWith(0, "00") + "-more"));
  EXPECT_TRUE(ParseTraceparent(TraceparentWith(0, "01") + "-more"));
  EXPECT_FALSE(ParseTraceparent(TraceparentWith(0, "01") + "0"));
}

TEST(TraceContextTest, RequiresExactlyOneHeader) {
  HeaderList headers;
  EXPECT_FALSE(FindTraceContext(headers));
  headers.Add("grpc-metadata-traceparent", kTraceparent);
  EXPECT_TRUE(FindTraceContext(headers));
  headers.Add("traceparent", kTraceparent);
  EXPECT_FALSE(FindTraceContext(headers));
}

}  // namespace
}  // namespace synod
