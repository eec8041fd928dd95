// Tests the settings, the sampling and the text of spans. tests/tracing tests the export.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

#include "common/tracing/sampler.h"
#include "common/tracing/tracing_options.h"
#include "tests/support/manual_clock.h"

namespace synod::tracing {
namespace {

constexpr char kEndpointVariable[] = "OTEL_EXPORTER_OTLP_ENDPOINT";

class TracingOptionsTest : public ::testing::Test {
 protected:
  std::optional<TracingOptions> Parse(const Flags::Values& environment) {
    warnings_.clear();
    return flags_.Parse(environment, {{kServiceNameKey, "default"}}, warnings_).value();
  }

  TracingFlags flags_;
  std::vector<std::string> warnings_;
};

TEST_F(TracingOptionsTest, ReadsStandardVariablesBelowFlags) {
  const Flags::Values environment = {{kEndpointVariable, "http://general:1"},
                                     {"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "traces:2"},
                                     {"OTEL_EXPORTER_OTLP_HEADERS", "API-Key=a%20b=, c=d"},
                                     {"OTEL_RESOURCE_ATTRIBUTES", "service.name=a,zone=z"},
                                     {"OTEL_SERVICE_NAME", "b"},
                                     {"OTEL_TRACES_SAMPLER", "traceidratio"},
                                     {"OTEL_TRACES_SAMPLER_ARG", "0.25"}};
  TracingOptions options = Parse(environment).value();
  EXPECT_EQ(options.exporting.endpoint.ToString(), "https://traces:2");
  EXPECT_EQ(options.exporting.headers, (Attributes{{"api-key", "a b="}, {"c", "d"}}));
  EXPECT_EQ(options.exporting.resource, (Attributes{{kServiceNameKey, "b"}, {"zone", "z"}}));
  EXPECT_EQ(options.sampling.ratio, 0.25);
  EXPECT_FALSE(options.sampling.follows_caller);

  flags_ = {.endpoint = "flag:3", .ratio = "0.5"};
  options = Parse(environment).value();
  EXPECT_EQ(options.exporting.endpoint.ToString(), "http://flag:3");
  EXPECT_EQ(options.sampling.ratio, 0.5);
  EXPECT_TRUE(options.sampling.follows_caller);
}

TEST_F(TracingOptionsTest, VariablesCanDisableTracingButNotPreventStart) {
  EXPECT_FALSE(Parse({}));
  EXPECT_FALSE(Parse({{kEndpointVariable, "http://c:1"}, {"OTEL_SDK_DISABLED", "TRUE"}}));
  EXPECT_FALSE(Parse({{kEndpointVariable, "http://c:1"}, {"OTEL_TRACES_EXPORTER", "none"}}));
  EXPECT_THAT(warnings_, ::testing::IsEmpty());
  for (const Flags::Values& environment : std::vector<Flags::Values>{
           {{kEndpointVariable, "ftp://c"}},
           {{kEndpointVariable, "https://user:secret@c:1"}},
           {{kEndpointVariable, "https://c:1?key=secret"}},
           {{kEndpointVariable, "http://c:1"}, {"OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf"}},
           {{kEndpointVariable, "https://c:1"}, {"OTEL_EXPORTER_OTLP_CERTIFICATE", "/missing"}}}) {
    EXPECT_FALSE(Parse(environment));
    EXPECT_THAT(warnings_, ::testing::ElementsAre(::testing::StartsWith(kEndpointVariable)));
    EXPECT_THAT(warnings_, ::testing::Each(::testing::Not(::testing::HasSubstr("secret"))));
  }

  EXPECT_TRUE(Parse({{kEndpointVariable, "http://c:1"},
                     {"OTEL_EXPORTER_OTLP_HEADERS", "key=secret%0A"},
                     {"OTEL_BSP_MAX_QUEUE_SIZE", "-1"},
                     {"OTEL_TRACES_SAMPLER", "xray"}}));
  EXPECT_EQ(warnings_.size(), 3);
  EXPECT_THAT(warnings_, ::testing::Each(::testing::Not(::testing::HasSubstr("secret"))));
}

TEST_F(TracingOptionsTest, RejectsInvalidFlags) {
  for (const TracingFlags& flags :
       {TracingFlags{.endpoint = "http://c:1/v1/traces"}, TracingFlags{.ratio = "nan"},
        TracingFlags{.ratio = "5"}, TracingFlags{.max_calls_per_second = 0},
        TracingFlags{.endpoint = "http://c:1", .tls = {"", "", "ca.crt"}}}) {
    EXPECT_TRUE(absl::IsInvalidArgument(flags.Parse({}, {}, warnings_).status()));
  }
}

HeaderList WithTraceparent(const std::string& flags) {
  HeaderList headers;
  headers.Add("traceparent", "00-0123456789abcdef00ffffffffffffff-fedcba9876543210-" + flags);
  return headers;
}

int CountSampled(Sampler& sampler, const HeaderList& headers) {
  int count = 0;
  for (int i = 0; i < 1000; ++i) count += sampler.Sample(headers) ? 1 : 0;
  return count;
}

TEST(SamplerTest, LimitsNewAndContinuedTracesSeparately) {
  testing::ManualClock clock;
  Sampler sampler({.max_calls_per_second = 100}, &clock);
  for (int second = 0; second < 2; ++second) {
    EXPECT_EQ(CountSampled(sampler, WithTraceparent("00")), 0);
    EXPECT_EQ(CountSampled(sampler, WithTraceparent("01")), 100);
    EXPECT_EQ(CountSampled(sampler, HeaderList()), 10);
    clock.Advance(absl::Hours(1));
  }
}

TEST(SamplerTest, RatioAppliesToCallersOnlyIfAsked) {
  const testing::ManualClock clock;
  Sampler following({.ratio = 0}, &clock);
  EXPECT_FALSE(following.Sample(HeaderList()));
  const SpanContext span = following.Sample(WithTraceparent("03")).value();
  EXPECT_EQ(span.parent, SpanId(0xfedcba9876543210));
  EXPECT_THAT(span.ToTraceparent(),
              ::testing::MatchesRegex("00-0123456789abcdef00ffffffffffffff-[0-9a-f]{16}-03"));

  EXPECT_FALSE(
      Sampler({.ratio = 0.99, .follows_caller = false}, &clock).Sample(WithTraceparent("01")));
  EXPECT_TRUE(Sampler({.ratio = 1, .follows_caller = false}, &clock).Sample(WithTraceparent("00")));
}

TEST(SpanTest, NameIsShortPrintableAndWithoutQuery) {
  Span span{};
  span.SetMethod("/a/b?token=secret");
  EXPECT_EQ(span.name, "a/b");
  span.SetMethod(std::string(10'000, '\xff'));
  EXPECT_THAT(span.name, ::testing::MatchesRegex("[ -~]{256}"));
}

}  // namespace
}  // namespace synod::tracing
