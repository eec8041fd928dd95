#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <vector>

#include "absl/synchronization/notification.h"
#include "common/base/ids.h"
#include "common/log/audit_record.h"
#include "common/log/logger.h"
#include "common/log/repeat_limiter.h"
#include "tests/support/time_points.h"

namespace synod {
namespace {

using ::testing::Contains;
using ::testing::ElementsAre;
using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::MatchesRegex;

class FakeClock final : public Clock {
 public:
  MonotonicTime Monotonic() const override { return now; }
  absl::Time Wall() const override { return absl::UnixEpoch() + now.SinceOrigin(); }
  MonotonicTime now;
};

// Collects the lines written to the sink. `lines` is complete once the logger is destroyed.
struct LineCollector {
  Logger::Sink sink() {
    return [this](absl::string_view line) { lines.emplace_back(line); };
  }
  std::vector<std::string> lines;
};

// Returns the lines that `write` logs while the clock stands still.
std::vector<std::string> LinesOf(const LogOptions& options,
                                 const std::function<void(Logger&)>& write) {
  FakeClock clock;
  LineCollector collector;
  {
    Logger logger(options, &clock, collector.sink());
    write(logger);
  }
  return collector.lines;
}

AuditRecord FailedLogin(const std::string& client, int attempt) {
  return {.action = "Authenticate",
          .outcome = AuditOutcome::kDenied,
          .is_authentication = true,
          .client = client,
          .details = {{"target_user", absl::StrCat("user", attempt)}}};
}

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

TEST(LogTest, WritesMembersAndBallotsByName) {
  struct Ballot {
    uint64_t round = 0;
    NodeId node;
  };
  const auto lines = LinesOf({}, [](Logger& logger) {
    logger.member_names().Update({{NodeId(1), "n1"}, {NodeId(2), "n2"}});
    logger.member_names().Update({{NodeId(2), "n2"}, {NodeId(0xab), ""}});
    logger.Info("members").With("removed", NodeId(1)).With("unnamed", NodeId(0xab));
    logger.Info("ballots").With("new", Ballot{3, NodeId(2)}).With("old", Ballot());
  });
  EXPECT_THAT(lines,
              ElementsAre(EndsWith("removed=n1 unnamed=ab\n"), EndsWith("new=3.n2 old=none\n")));
}

TEST(LogTest, NeverRateLimitsStateTransitions) {
  const auto lines = LinesOf({}, [](Logger& logger) {
    for (int i = 0; i < 200; ++i) {
      logger.Info("peer connected").With("peer", "n2");
      logger.Warn("peer unreachable").AsTransition().With("peer", "n2");
    }
  });
  EXPECT_EQ(lines.size(), 400u);
}

TEST(LogTest, LogsNewReasonOrPeerDuringFloodOfRepeats) {
  const auto lines = LinesOf({.max_lines_per_interval = 1}, [](Logger& logger) {
    for (int i = 0; i < 50; ++i) {
      logger.Warn("failed").With("peer", "n2").With("error", "reset").With("slot", i);
    }
    logger.Warn("failed").With("peer", "n2").With("error", "timeout");
    logger.Warn("failed").With("peer", "n3").With("error", "reset");
  });
  EXPECT_THAT(lines, ElementsAre(EndsWith("slot=0\n"), EndsWith("error=timeout left_out=49\n"),
                                 EndsWith("peer=n3 error=reset\n")));
}

TEST(AuditLogTest, EscapesAndTruncatesValuesAtAnyLogLevel) {
  const auto lines = LinesOf({.level = LogLevel::kError}, [](Logger& logger) {
    logger.Audit({.action = "RoleAdd",
                  .user = "a\" user=root\n\x1b[",
                  .client = "::1",
                  .details = {{"role", std::string(1000, 'r')}}});
  });
  EXPECT_THAT(
      lines,
      ElementsAre(EndsWith(
          R"(audit action=RoleAdd outcome=success user="a\" user=root\n\x1b[" client=::1 role=)" +
          std::string(256, 'r') + "...\n")));
}

TEST(AuditLogTest, FloodOfFailedLoginsSuppressesNothingElse) {
  const auto lines = LinesOf({.max_audit_records_per_interval = 5}, [](Logger& logger) {
    for (int i = 0; i < 300; ++i) {
      logger.Audit(FailedLogin("10.0.0.1", i));
      logger.Audit({.action = "UserAdd", .outcome = AuditOutcome::kUnknown});
    }
    logger.Audit(FailedLogin("10.0.0.2", 0));
    for (int i = 0; i < 300; ++i) logger.Audit(FailedLogin(absl::StrCat("fd00::", i), i));
    logger.Audit({.action = "Authenticate", .is_authentication = true});
    logger.Audit({.action = "AuthDisable", .outcome = AuditOutcome::kDenied});
  });
  EXPECT_THAT(lines, Contains(HasSubstr("client=10.0.0.1")).Times(5));
  EXPECT_THAT(lines, Contains(HasSubstr("client=10.0.0.2 target_user=user0 left_out=295")));
  EXPECT_THAT(lines, Contains(HasSubstr("Authenticate outcome=denied"))
                         .Times(5 + RepeatLimiter::kMaxExtraReasons));
  EXPECT_THAT(lines, Contains(HasSubstr("UserAdd")).Times(300));
  EXPECT_THAT(lines, Contains(HasSubstr("Authenticate outcome=success")));
  EXPECT_THAT(lines, Contains(HasSubstr("AuthDisable outcome=denied")));
}

TEST(AuditLogTest, ForgedAddressesAndInvalidTokensDoNotHideFailedLogins) {
  const auto lines = LinesOf({.max_audit_records_per_interval = 5}, [](Logger& logger) {
    for (int i = 0; i < 300; ++i) {
      AuditRecord record = FailedLogin("10.0.0.1", i);
      record.forwarded_for = absl::StrCat("fd00::", i);
      logger.Audit(record);
      record.action = "Range";
      record.client = record.forwarded_for;
      logger.Audit(record);
    }
    logger.Audit(FailedLogin("10.0.0.2", 0));
  });
  EXPECT_THAT(lines, Contains(HasSubstr("client=10.0.0.2")));
}

TEST(AuditLogTest, FailedLoginsDoNotEvictChangesWhileSinkIsBlocked) {
  FakeClock clock;
  absl::Notification unblock_sink;
  LineCollector main_log;
  std::vector<std::string> records;
  {
    Logger logger({.max_queued_lines = 4}, &clock, main_log.sink(), [&](absl::string_view line) {
      unblock_sink.WaitForNotification();
      records.emplace_back(line);
    });
    for (int i = 0; i < 100; ++i) {
      if (i % 20 == 0) logger.Audit({.action = "UserAdd"});
      logger.Audit(FailedLogin("10.0.0.1", i));
    }
    EXPECT_GE(logger.dropped_total(), 100u - 16);
    unblock_sink.Notify();
  }
  EXPECT_THAT(records, Contains(HasSubstr(R"("msg":"audit","action":"UserAdd")")).Times(5));
  EXPECT_TRUE(main_log.lines.empty());
}

TEST(RepeatLimiterTest, SuppressesAndCountsRepeats) {
  RepeatLimiter limiter(2, absl::Seconds(10));
  EXPECT_EQ(limiter.Admit("a", AtSecond(1)), 0);
  EXPECT_EQ(limiter.Admit("a", AtSecond(2)), 0);
  EXPECT_EQ(limiter.Admit("a", AtSecond(3)), std::nullopt);
  EXPECT_EQ(limiter.Admit("a", AtSecond(10)), std::nullopt);
  EXPECT_EQ(limiter.Admit("b", AtSecond(10)), 0) << "different events should be counted separately";
  EXPECT_EQ(limiter.Admit("a", AtSecond(11)), 2)
      << "the first event of a new interval should report the number of suppressed events";
  EXPECT_EQ(limiter.Admit("a", AtSecond(11)), 0);
}

TEST(LogLevelTest, NamesRoundTrip) {
  for (const char* name : {"debug", "info", "warn", "error"}) {
    EXPECT_EQ(LogLevelName(*ParseLogLevel(name)), name);
  }
  EXPECT_EQ(ParseLogLevel("loud"), std::nullopt);
}

}  // namespace
}  // namespace synod
