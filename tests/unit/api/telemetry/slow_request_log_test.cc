#include "services/api/telemetry/slow_request_log.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "etcd/kv.pb.h"
#include "tests/unit/api/support/auth_fixture.h"

namespace synod::api {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;

class SlowRequestLogTest : public AuthFixture, private CallObserver {
 protected:
  SlowRequestLogTest() {
    logger_.emplace(LogOptions(), &clock_, [this](absl::string_view line) {
      if (absl::StrContains(line, "slow request")) lines_.emplace_back(line);
    });
    options_.logger = &*logger_;
    options_.observer = this;
    options_.slow_request_threshold = absl::Seconds(5);
  }
  void TearDown() override { StopAndReadLog(); }  // The server calls virtual methods.

  static std::string PutFrame() {
    etcdserverpb::PutRequest put;
    put.set_key(std::string(1000, 'k'));
    put.set_value("confidential");
    return GrpcFrame(put);
  }

  const std::vector<std::string>& StopAndReadLog() {
    server_.reset();
    logger_.reset();
    return lines_;
  }

  std::atomic<int> slow_count_{0};

 private:
  void OnCallStarted(Method) override {}
  void OnCallFinished(Method, const absl::Status&, absl::Duration) override {}
  void OnSlowCall() override { ++slow_count_; }

  std::vector<std::string> lines_;
  std::optional<Logger> logger_;
};

TEST_F(SlowRequestLogTest, LogsTimedOutWriteWithoutItsValue) {
  ServeWithAuth();
  RawClient client = Connect("u");
  node_.Stall(true);
  const int32_t id =
      client.Start(Method::kPut, PutFrame(), /*end_stream=*/true,
                   {{"traceparent", "00-0123456789abcdef0123456789abcdef-fedcba9876543210-01"}});
  ASSERT_TRUE(test::SyncWithServer(client.peer()));
  ASSERT_TRUE(node_.AwaitStalledRequests(1));
  node_.FailWith(group::Failure::kTimeout);
  node_.Advance(options_.slow_request_threshold);
  node_.Stall(false);
  client.AwaitStatus(id);
  EXPECT_THAT(StopAndReadLog(),
              ElementsAre(AllOf(HasSubstr("method=etcdserverpb.KV/Put code=UNAVAILABLE"),
                                HasSubstr("kkk... user=u "), HasSubstr("span_id=fedcba9876543210"),
                                HasSubstr("timed out"), Not(HasSubstr("confidential")))));
}

TEST_F(SlowRequestLogTest, SlowUploadDoesNotCount) {
  Serve();
  RawClient client = Connect();
  const int32_t completed = client.Start(Method::kPut, PutFrame(), /*end_stream=*/false);
  const int32_t canceled = client.Start(Method::kPut, PutFrame(), /*end_stream=*/false);
  ASSERT_TRUE(test::SyncWithServer(client.peer()));
  node_.Advance(options_.slow_request_threshold);
  client.peer().Reset(canceled, NGHTTP2_CANCEL);
  client.peer().Send(completed, "", /*end=*/true);
  EXPECT_EQ(client.AwaitStatus(completed), "OK");
  EXPECT_EQ(slow_count_, 0);
}

TEST_F(SlowRequestLogTest, CallsThatBlockByDesignDoNotCount) {
  using enum Method;
  const SlowRequestLog log(options_.slow_request_threshold, options_.logger, &node_.timeline());
  for (const Method method : {kLock, kCampaign, kObserve, kRangeStream, kDefragment, kHashKv,
                              kMoveLeader, kAuthenticate, kUserAdd, kMemberAdd}) {
    EXPECT_FALSE(log.IsSlow(method, absl::Hours(1))) << MethodName(method);
  }
}

TEST_F(SlowRequestLogTest, CountsRequestsWhoseLinesAreSuppressed) {
  options_.slow_request_threshold = absl::ZeroDuration();
  Serve();
  RawClient client = Connect();
  for (int i = 0; i < 30; ++i) client.AwaitStatus(client.Start(Method::kPut, PutFrame()));
  EXPECT_EQ(slow_count_, 30);
}

TEST_F(SlowRequestLogTest, LimitsTheRateButKeepsNewErrorsAndTracedRequests) {
  SlowRequestLog log(options_.slow_request_threshold, options_.logger, &node_.timeline());
  for (int i = 0; i < SlowRequestLog::kMaxLines + 7; ++i) log.Record({Method::kPut, {}});
  log.Record({.method = Method::kPut, .progress = {}, .trace = TraceContext{"a", "b", true}});
  log.Record({Method::kPut, {}, absl::UnavailableError("no leader")});
  const std::vector<std::string>& lines = StopAndReadLog();
  ASSERT_EQ(lines.size(), SlowRequestLog::kMaxLines + 2u);
  EXPECT_THAT(lines.back(), HasSubstr("left_out=7"));
}

using TraceWriteTest = AuthFixture;

TEST_F(TraceWriteTest, RequiresRootAndLeavesTheRevisionUnchanged) {
  ServeWithAuth();
  const auto before = node_.View();
  RawClient user = Connect("u");
  EXPECT_EQ(user.AwaitStatus(user.Start(Method::kTraceWrite, WithGrpcPrefix(""))),
            kPermissionDeniedError);
  RawClient root = Connect("root");
  EXPECT_EQ(root.AwaitStatus(root.Start(Method::kTraceWrite, WithGrpcPrefix(""))), "OK");
  EXPECT_EQ(node_.View()->applied(), before->applied().next());
  EXPECT_EQ(node_.View()->revision(), before->revision());
}

TEST_F(TraceWriteTest, TracesWriteThatTimedOutButNoOtherFailure) {
  ServeWithAuth();
  RawClient root = Connect("root");
  node_.FailWith(group::Failure::kTimeoutLeaderFailed);
  const int32_t traced = root.Start(Method::kTraceWrite, WithGrpcPrefix(""));
  ASSERT_EQ(root.AwaitStatus(traced), "OK");
  EXPECT_EQ(root.AwaitMessages<cluster::v1::TraceWriteResponse>(traced, 1).at(0).error(),
            "etcdserver: request timed out, possibly due to previous leader failure");

  node_.FailWith(group::Failure::kNoLeader);
  EXPECT_EQ(root.AwaitStatus(root.Start(Method::kTraceWrite, WithGrpcPrefix(""))),
            "14 etcdserver: no leader");
}

}  // namespace
}  // namespace synod::api
