// Tests for canceled, expired and queued reads. A few long range scans must not waste CPU time or
// delay point reads.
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
  void Started(Method) override { ++started; }
  void Finished(Method, const absl::Status&, absl::Duration) override {}
  std::atomic<int> started = 0;
};

class AbandonedReadsTest : public ::testing::Test {
 protected:
  // An in-flight Range call, or a Txn call that contains a single range.
  struct Call {
    explicit Call(absl::Duration timeout) : context(timeout) {}

    Context context;
    pb::RangeResponse range;
    pb::TxnResponse txn;
    std::promise<grpc::Status> done;
  };

  ClientServerOptions Options() {
    ClientServerOptions options;
    options.read_threads = 1;
    options.max_small_read_duration = absl::Seconds(30);
    options.request_timeout = absl::Minutes(5);
    options.observer = &observer;
    return options;
  }

  static pb::RangeRequest All(bool serializable) {
    pb::RangeRequest request;
    request.set_key("a");
    request.set_range_end("z");
    request.set_serializable(serializable);
    return request;
  }

  Call& StartRange(bool serializable, absl::Duration timeout = absl::Seconds(60)) {
    Call& call = calls.emplace_back(timeout);
    ranges.push_back(All(serializable));
    kv->async()->Range(&call.context, &ranges.back(), &call.range,
                       [&](grpc::Status status) { call.done.set_value(std::move(status)); });
    return call;
  }

  Call& StartTxn() {
    Call& call = calls.emplace_back(absl::Seconds(60));
    *txns.emplace_back().add_success()->mutable_request_range() = All(false);
    kv->async()->Txn(&call.context, &txns.back(), &call.txn,
                     [&](grpc::Status status) { call.done.set_value(std::move(status)); });
    return call;
  }

  std::string GetOne(bool serializable) {
    Context context;
    pb::RangeRequest request;
    request.set_key("a");
    request.set_serializable(serializable);
    pb::RangeResponse response;
    return Text(kv->Range(&context, request, &response));
  }

  CountingObserver observer;
  ServedNode served{Options()};
  std::unique_ptr<pb::KV::Stub> kv = pb::KV::NewStub(served.channel);
  std::deque<Call> calls;
  std::deque<pb::RangeRequest> ranges;
  std::deque<pb::TxnRequest> txns;
};

TEST_F(AbandonedReadsTest, CancellationStopsScan) {
  served.node.HoldRanges(true);
  for (const bool txn : {false, true}) {
    Call& first = txn ? StartTxn() : StartRange(/*serializable=*/false);
    ASSERT_TRUE(served.node.AwaitHeldRanges(1));
    const size_t begun = served.node.ranges_started();
    Call& second = StartRange(/*serializable=*/false);  // Queued behind the first call.
    first.context.TryCancel();
    EXPECT_EQ(first.done.get_future().get().error_code(), StatusCode::CANCELLED);
    EXPECT_TRUE(testing::Await(absl::Seconds(20),
                               [&] { return served.node.ranges_started() == begun + 1; }));
    second.context.TryCancel();
    second.done.get_future().wait();
    // The client observes the cancellation before the server does.
    EXPECT_TRUE(
        testing::Await(absl::Seconds(20), [&] { return served.node.ranges_waiting() == 0; }));
  }
}

TEST_F(AbandonedReadsTest, ScanStopsAtDeadline) {
  served.node.HoldRanges(true);
  EXPECT_EQ(Text(StartRange(/*serializable=*/false, absl::Seconds(1)).done.get_future().get()),
            "14 etcdserver: request timed out");
}

// The server's request timeout does not cover the scan. Only the client can end it early.
TEST_F(AbandonedReadsTest, ScanOutlivesServerRequestTimeout) {
  served.node.HoldRanges(true);
  Call& held = StartRange(/*serializable=*/true, absl::Hours(1));
  ASSERT_TRUE(served.node.AwaitHeldRanges(1));
  Call& queued = StartRange(/*serializable=*/true, absl::Hours(1));
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return observer.started == 2; }));
  served.node.Advance(absl::Seconds(50));
  served.node.HoldRanges(false);
  EXPECT_EQ(Text(held.done.get_future().get()), "OK");
  EXPECT_EQ(Text(queued.done.get_future().get()), "OK");
}

TEST_F(AbandonedReadsTest, QueuedReadExpiresAfterOneMinute) {
  served.node.HoldRanges(true);
  Call& held = StartRange(/*serializable=*/true, absl::Hours(1));
  ASSERT_TRUE(served.node.AwaitHeldRanges(1));
  Call& queued = StartRange(/*serializable=*/true, absl::Hours(1));
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return observer.started == 2; }));
  served.node.Advance(absl::Seconds(61));
  served.node.HoldRanges(false);
  EXPECT_EQ(Text(queued.done.get_future().get()), "14 etcdserver: request timed out");
  held.done.get_future().wait();
}

// Hashing runs on a dedicated thread and can take a long time on a large store.
TEST_F(AbandonedReadsTest, HashRunsUntilClientDeadline) {
  auto maintenance = pb::Maintenance::NewStub(served.channel);
  const pb::HashKVRequest request;
  pb::HashKVResponse responses[2];
  served.node.HoldRanges(true);
  for (int i = 0; i < 2; ++i) {  // The second call queues behind the first.
    Call& call = calls.emplace_back(absl::Hours(1));
    maintenance->async()->HashKV(&call.context, &request, &responses[i], [&](grpc::Status status) {
      call.done.set_value(std::move(status));
    });
  }
  ASSERT_TRUE(served.node.AwaitHeldRanges(1));
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return observer.started == 2; }));
  served.node.Advance(absl::Minutes(30));
  served.node.HoldRanges(false);
  for (Call& call : calls) EXPECT_EQ(Text(call.done.get_future().get()), "OK");
}

TEST_F(AbandonedReadsTest, SkipsQueuedReadsPastDeadline) {
  constexpr int kLate = 50;
  constexpr absl::Duration kShortTimeout = absl::Seconds(1);
  served.node.HoldRanges(true);
  Call& first = StartRange(/*serializable=*/false);
  ASSERT_TRUE(served.node.AwaitHeldRanges(1));
  const absl::Duration long_deadline = served.node.last_deadline();
  for (int i = 0; i < kLate; ++i) StartRange(/*serializable=*/i % 2 == 0, kShortTimeout);
  for (int i = 1; i <= kLate; ++i) {
    EXPECT_FALSE(calls[static_cast<size_t>(i)].done.get_future().get().ok());
  }
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return observer.started == 1 + kLate; }));
  ASSERT_EQ(served.node.last_deadline(), long_deadline);
  const absl::Duration late = served.node.Now() + kShortTimeout;
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return served.node.Now() > late; }));
  served.node.HoldRanges(false);
  EXPECT_EQ(Text(first.done.get_future().get()), "OK");
  EXPECT_EQ(Text(StartRange(/*serializable=*/false).done.get_future().get()), "OK");
  EXPECT_EQ(served.node.ranges_started(), 2u);
}

TEST_F(AbandonedReadsTest, SlowRangeIsPreempted) {
  served.node.HoldRanges(true);
  StartRange(/*serializable=*/true, absl::Hours(1));
  ASSERT_TRUE(served.node.AwaitHeldRanges(1));
  StartRange(/*serializable=*/true, absl::Hours(1));
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return observer.started == 2; }));
  EXPECT_EQ(served.node.ranges_started(), 1u);
  served.node.Advance(absl::Seconds(31));
  EXPECT_TRUE(testing::Await(absl::Seconds(20), [&] { return served.node.ranges_started() == 3; }))
      << "the first range must restart and the second must start";
  served.node.HoldRanges(false);
  for (Call& call : calls) EXPECT_EQ(Text(call.done.get_future().get()), "OK");
}

TEST_F(AbandonedReadsTest, PointReadsBypassRangeConcurrencyLimit) {
  served.node.HoldRanges(true);
  for (const bool serializable : {true, false, true, true, false}) StartRange(serializable);
  ASSERT_TRUE(testing::Await(absl::Seconds(20), [&] { return observer.started == 5; }));
  EXPECT_EQ(GetOne(/*serializable=*/false), "OK");
  EXPECT_EQ(GetOne(/*serializable=*/true), "OK");
  ASSERT_TRUE(served.node.AwaitHeldRanges(1));
  EXPECT_EQ(served.node.ranges_started(), 1u);
  served.node.HoldRanges(false);
  for (Call& call : calls) EXPECT_EQ(Text(call.done.get_future().get()), "OK");
}

}  // namespace
}  // namespace synod::api
