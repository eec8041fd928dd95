#include "balancer/proxy/access_log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

#include "absl/synchronization/notification.h"
#include "tests/support/manual_clock.h"

namespace synod::balancer {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;

class AccessLogTest : public ::testing::Test {
 protected:
  // The output is blocked until Close() is called.
  void Open(const AccessLogOptions& options) {
    log_.emplace(options, &clock_, [this](absl::string_view line) {
      output_unblocked_.WaitForNotification();
      lines_.emplace_back(line);
    });
  }
  void Record(const AccessRecord& call, int count = 1) {
    for (int i = 0; i < count; ++i) log_->Record(call, random_);
  }
  const std::vector<std::string>& Close() {
    output_unblocked_.Notify();
    log_.reset();
    return lines_;
  }

  testing::ManualClock clock_;
  Random random_{1};
  HeaderList headers_;
  absl::Notification output_unblocked_;
  std::vector<std::string> lines_;
  std::optional<AccessLog> log_;
};

TEST_F(AccessLogTest, SamplesOrdinaryCalls) {
  Open({.sample_one_in = 100});
  Record({headers_}, 10'000);
  EXPECT_NEAR(Close().size(), 100, 30);
}

TEST_F(AccessLogTest, LogsFailedSlowAndTracedCallsWithoutSampling) {
  Open({.sample_one_in = 0});
  Record({.request_headers = headers_,
          .code = absl::StatusCode::kCancelled,
          .duration = absl::Hours(1)});
  Record({headers_, absl::StatusCode::kUnavailable});
  Record({.request_headers = headers_, .latency = absl::Seconds(1)});
  for (const std::string flags : {"00", "01"}) {
    headers_.SetOrAdd("traceparent",
                      "00-0123456789abcdef0123456789abcdef-fedcba9876543210-" + flags);
    Record({headers_});
  }
  EXPECT_THAT(Close(), ElementsAre(HasSubstr("failed"), HasSubstr("slow"), HasSubstr("traced")));
}

TEST_F(AccessLogTest, LimitsEachKindSeparatelyAndCountsSuppressedLines) {
  Open({.max_lines_per_second = 1});
  Record({headers_}, 5);
  Record({headers_, absl::StatusCode::kUnavailable});
  clock_.Advance(absl::Seconds(1));
  Record({headers_});
  EXPECT_THAT(Close(), ElementsAre(HasSubstr("sampled"), HasSubstr("failed"),
                                   HasSubstr(R"("left_out":"4")")));
}

TEST_F(AccessLogTest, OmitsCredentialsAndBoundsHostileHeaders) {
  Open({});
  headers_.Add(":path", "/a\"\xff?password=secret");
  headers_.Add("token", "secret");
  headers_.Add("traceparent", "secret");
  headers_.Add("user-agent", std::string(10'000, 'x'));
  Record({headers_});
  const std::string line = Close().at(0);
  EXPECT_THAT(line, HasSubstr("\"path\":\"/a\\\"\ufffd\","));
  EXPECT_THAT(line, ::testing::Not(HasSubstr("secret")));
  EXPECT_LT(line.size(), 1000u);
}

TEST_F(AccessLogTest, DropsLinesInsteadOfBlocking) {
  Open({.max_lines_per_second = 10'000});
  Record({headers_}, 10'000);
  const uint64_t dropped = log_->dropped_total();
  EXPECT_GT(dropped, 0u);
  EXPECT_EQ(Close().size() + dropped, 10'000u);
}

}  // namespace
}  // namespace synod::balancer
