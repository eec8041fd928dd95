// Tests for canceled, expired and queued reads. The tests simulate long scans by blocking range
// reads with HoldRanges(true). The server must not waste CPU time on scans that the client has
// abandoned, and long scans must not delay point reads.
#include <gtest/gtest.h>

#include <atomic>
#include <deque>
#include <future>
#include <string>
#include <utility>

#include "etcd/kv.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "tests/support/await.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;
using grpc::StatusCode;

class CountingObserver final : public CallObserver {
 public:
  void OnCallStarted(Method) override { ++num_started_calls; }
  void OnCallFinished(Method, const absl::Status&, absl::Duration) override {}
  std::atomic<int> num_started_calls = 0;
};

class AbandonedReadsTest : public ::testing::Test {
 protected:
  // An in-flight Range call, or a Txn call that contains a single range.
  struct Call {
    explicit Call(absl::Duration timeout) : context(timeout) {}

    Context context;
    pb::RangeResponse range_response;
    pb::TxnResponse txn_response;
    std::promise<grpc::Status> done;
  };

  ClientServerOptions ServerOptions() {
    ClientServerOptions options;
    options.read_threads = 1;
    options.max_short_read_duration = absl::ZeroDuration();
    options.max_small_read_duration = absl::Seconds(30);
    options.request_timeout = absl::Minutes(5);
    options.observer = &observer;
    return options;
  }

  static pb::RangeRequest FullRangeRequest(bool serializable) {
    pb::RangeRequest request;
    request.set_key("a");
    request.set_range_end("z");
    request.set_serializable(serializable);
    return request;
  }

  Call& StartRange(bool serializable, absl::Duration timeout = absl::Seconds(60)) {
    Call& call = calls.emplace_back(timeout);
    range_requests.push_back(FullRangeRequest(serializable));
    kv->async()->Range(&call.context, &range_requests.back(), &call.range_response,
                       [&](grpc::Status status) { call.done.set_value(std::move(status)); });
    return call;
  }

  Call& StartTxn() {
    Call& call = calls.emplace_back(absl::Seconds(60));
    *txn_requests.emplace_back().add_success()->mutable_request_range() = FullRangeRequest(false);
    kv->async()->Txn(&call.context, &txn_requests.back(), &call.txn_response,
                     [&](grpc::Status status) { call.done.set_value(std::move(status)); });
    return call;
  }

  std::string PointRead(bool serializable) {
    Context context;
    pb::RangeRequest request;
    request.set_key("a");
    request.set_serializable(serializable);
    pb::RangeResponse response;
    return Text(kv->Range(&context, request, &response));
  }

  CountingObserver observer;
  NodeWithServer harness{ServerOptions()};
  std::unique_ptr<pb::KV::Stub> kv = pb::KV::NewStub(harness.channel);
  std::deque<Call> calls;
  std::deque<pb::RangeRequest> range_requests;
  std::deque<pb::TxnRequest> txn_requests;
};

TEST_F(AbandonedReadsTest, CancellationStopsScan) {
  harness.node.HoldRanges(true);
  for (const bool use_txn : {false, true}) {
    Call& first_call = use_txn ? StartTxn() : StartRange(/*serializable=*/false);
    ASSERT_TRUE(harness.node.AwaitHeldRanges(1));
    const size_t initial_ranges_started = harness.node.ranges_started();
    Call& second_call = StartRange(/*serializable=*/false);  // Queued behind the first call.
    first_call.context.TryCancel();
    EXPECT_EQ(first_call.done.get_future().get().error_code(), StatusCode::CANCELLED);
    EXPECT_TRUE(testing::Await(absl::Seconds(20), [&] {
      return harness.node.ranges_started() == initial_ranges_started + 1;
    }));
    second_call.context.TryCancel();
    second_call.done.get_future().wait();
    // The client observes the cancellation before the server does.
    EXPECT_TRUE(testing::Await(absl::Seconds(20), [&] { return harness.node.ranges_held() == 0; }));
  }
}

TEST_F(AbandonedReadsTest, RangeThatOverrunsLeavesEventLoop) {
  ClientServerOptions options = ServerOptions();
  options.max_short_read_duration = absl::Seconds(1);
  NodeWithServer other(options);
  kv = pb::KV::NewStub(other.channel);
  other.node.HoldRanges(true);
  Call& call = StartRange(/*serializable=*/true);
  ASSERT_TRUE(other.node.AwaitHeldRanges(1));
  other.node.Advance(absl::Seconds(2));
  EXPECT_EQ(PointRead(/*serializable=*/true), "OK");
  other.node.HoldRanges(false);
  EXPECT_EQ(Text(call.done.get_future().get()), "OK");
  EXPECT_EQ(other.node.ranges_started(), 2u);
}

TEST_F(AbandonedReadsTest, ScanStopsAtClientDeadline) {
  harness.node.HoldRanges(true);
  EXPECT_EQ(Text(StartRange(/*serializable=*/false, absl::Seconds(1)).done.get_future().get()),
            "14 etcdserver: request timed out");
}

// The server's request timeout does not apply to the scan itself. Only the client can stop a scan
// early.
TEST_F(AbandonedReadsTest, ScanOutlivesServerRequestTimeout) {
  harness.node.HoldRanges(true);
  Call& running_call = StartRange(/*serializable=*/true, absl::Hours(1));
  ASSERT_TRUE(harness.node.AwaitHeldRanges(1));
  Call& queued_call = StartRange(/*serializable=*/true, absl::Hours(1));
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return observer.num_started_calls == 2; }));
  harness.node.Advance(absl::Seconds(50));
  harness.node.HoldRanges(false);
  EXPECT_EQ(Text(running_call.done.get_future().get()), "OK");
  EXPECT_EQ(Text(queued_call.done.get_future().get()), "OK");
}

TEST_F(AbandonedReadsTest, TimeInQueueDoesNotCountAgainstRead) {
  harness.node.HoldRanges(true);
  Call& running_call = StartRange(/*serializable=*/true, absl::Hours(1));
  ASSERT_TRUE(harness.node.AwaitHeldRanges(1));
  Call& queued_call = StartRange(/*serializable=*/true, absl::Hours(1));
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return observer.num_started_calls == 2; }));
  harness.node.Advance(absl::Seconds(61));
  harness.node.HoldRanges(false);
  EXPECT_EQ(Text(queued_call.done.get_future().get()), "OK");
  running_call.done.get_future().wait();
}

// Hashing runs on a dedicated thread and can take a long time on a large store.
TEST_F(AbandonedReadsTest, HashRunsUntilClientDeadline) {
  auto maintenance = pb::Maintenance::NewStub(harness.channel);
  const pb::HashKVRequest request;
  pb::HashKVResponse responses[2];
  harness.node.HoldRanges(true);
  for (int i = 0; i < 2; ++i) {  // The second call queues behind the first.
    Call& call = calls.emplace_back(absl::Hours(1));
    maintenance->async()->HashKV(&call.context, &request, &responses[i], [&](grpc::Status status) {
      call.done.set_value(std::move(status));
    });
  }
  ASSERT_TRUE(harness.node.AwaitHeldRanges(1));
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return observer.num_started_calls == 2; }));
  harness.node.Advance(absl::Minutes(30));
  harness.node.HoldRanges(false);
  for (Call& call : calls) EXPECT_EQ(Text(call.done.get_future().get()), "OK");
}

// Tier: full
TEST_F(AbandonedReadsTest, SkipsReadsThatExpiredInQueue) {
  constexpr int kExpiringReads = 50;
  constexpr absl::Duration kShortTimeout = absl::Seconds(1);
  harness.node.HoldRanges(true);
  Call& first_call = StartRange(/*serializable=*/false);
  ASSERT_TRUE(harness.node.AwaitHeldRanges(1));
  const MonotonicTime first_call_deadline = harness.node.max_deadline();
  for (int i = 0; i < kExpiringReads; ++i) StartRange(/*serializable=*/i % 2 == 0, kShortTimeout);
  for (int i = 1; i <= kExpiringReads; ++i) {
    EXPECT_FALSE(calls[static_cast<size_t>(i)].done.get_future().get().ok());
  }
  ASSERT_TRUE(testing::Await(absl::Seconds(20),
                             [&] { return observer.num_started_calls == 1 + kExpiringReads; }));
  ASSERT_EQ(harness.node.max_deadline(), first_call_deadline);
  const MonotonicTime expiry_time = harness.node.Now() + kShortTimeout;
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return harness.node.Now() > expiry_time; }));
  harness.node.HoldRanges(false);
  EXPECT_EQ(Text(first_call.done.get_future().get()), "OK");
  EXPECT_EQ(Text(StartRange(/*serializable=*/false).done.get_future().get()), "OK");
  EXPECT_EQ(harness.node.ranges_started(), 2u);
}

TEST_F(AbandonedReadsTest, SlowRangeIsRestartedSoThatQueuedReadsCanRun) {
  harness.node.HoldRanges(true);
  StartRange(/*serializable=*/true, absl::Hours(1));
  ASSERT_TRUE(harness.node.AwaitHeldRanges(1));
  StartRange(/*serializable=*/true, absl::Hours(1));
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return observer.num_started_calls == 2; }));
  EXPECT_EQ(harness.node.ranges_started(), 1u);
  harness.node.Advance(absl::Seconds(31));
  EXPECT_TRUE(testing::Await(absl::Seconds(20), [&] { return harness.node.ranges_started() == 3; }))
      << "the first range must restart and the second must start";
  harness.node.HoldRanges(false);
  for (Call& call : calls) EXPECT_EQ(Text(call.done.get_future().get()), "OK");
}

TEST_F(AbandonedReadsTest, PointReadsBypassRangeConcurrencyLimit) {
  harness.node.HoldRanges(true);
  for (const bool serializable : {true, false, true, true, false}) StartRange(serializable);
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return observer.num_started_calls == 5; }));
  EXPECT_EQ(PointRead(/*serializable=*/false), "OK");
  EXPECT_EQ(PointRead(/*serializable=*/true), "OK");
  ASSERT_TRUE(harness.node.AwaitHeldRanges(1));
  EXPECT_EQ(harness.node.ranges_started(), 1u);
  harness.node.HoldRanges(false);
  for (Call& call : calls) EXPECT_EQ(Text(call.done.get_future().get()), "OK");
}

}  // namespace
}  // namespace synod::api
