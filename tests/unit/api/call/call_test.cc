// Tests for behavior common to all unary calls: errors, deadlines, metadata, cancellation and
// metrics. Text() formats a status as "OK" or as "CODE message", where CODE is the numeric gRPC
// status code.
#include "services/api/call/call.h"

#include <gtest/gtest.h>

#include <atomic>
#include <future>
#include <map>
#include <vector>

#include "etcd/kv.grpc.pb.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;
using grpc::StatusCode;

using CallTest = ServedKvFixture;

TEST_F(CallTest, MapsNodeFailuresToEtcdErrors) {
  const std::pair<group::Failure, const char*> cases[] = {
      {group::Failure::kNoLeader, "14 etcdserver: no leader"},
      {group::Failure::kTimeout, "14 etcdserver: request timed out"},
      {group::Failure::kTimeoutLeaderFailed,
       "14 etcdserver: request timed out, possibly due to previous leader failure"},
      {group::Failure::kOverloaded, "8 etcdserver: too many requests"},
      {group::Failure::kStopped, "14 etcdserver: server stopped"},
  };
  for (const auto& [failure, expected_error] : cases) {
    harness.node.FailWith(failure);
    EXPECT_EQ(Text(Put("a", "1")), expected_error);
    EXPECT_EQ(Text(Range(PointReadRequest("a"))), expected_error);
    EXPECT_EQ(Text(Range(PointReadRequest("a", /*serializable=*/true))), "OK");
  }
  harness.node.FailWith(group::Failure::kTimeout);
  harness.node.SetQuorumContactAge(absl::Seconds(10));
  EXPECT_EQ(Text(Put("a", "1")),
            "14 etcdserver: request timed out, possibly due to connection lost");
}

TEST(CallDeadlineTest, RespondsWithinServerTimeout) {
  ClientServerOptions options;
  options.request_timeout = absl::Milliseconds(300);
  NodeWithServer harness(options);
  harness.node.Stall(true);
  Context context;
  pb::PutRequest put;
  put.set_key("a");
  pb::PutResponse response;
  EXPECT_EQ(Text(pb::KV::NewStub(harness.channel)->Put(&context, put, &response)),
            "14 etcdserver: request timed out");
  EXPECT_LE(harness.node.last_proposal_timeout(), absl::Milliseconds(300));
}

// Tier: full
TEST(CallDeadlineTest, RespondsBeforeClientDeadline) {
  NodeWithServer harness;
  auto kv = pb::KV::NewStub(harness.channel);
  harness.node.Stall(true);
  for (const bool is_write : {false, true}) {
    Context context(absl::Seconds(1));
    pb::PutRequest put;
    put.set_key("a");
    pb::PutResponse put_response;
    pb::RangeRequest range;
    range.set_key("a");
    pb::RangeResponse range_response;
    EXPECT_EQ(Text(is_write ? kv->Put(&context, put, &put_response)
                            : kv->Range(&context, range, &range_response)),
              "14 etcdserver: request timed out");
    EXPECT_LE(is_write ? harness.node.last_proposal_timeout() : harness.node.last_timeout(),
              absl::Milliseconds(950));
  }
}

TEST_F(CallTest, CallRequiringLeaderFailsFastWithoutLeader) {
  const auto put = [&](bool require_leader) {
    Context context;
    if (require_leader) context.AddMetadata("hasleader", "true");
    context.AddMetadata("client-api-version", "3.6.0");
    pb::PutRequest request;
    request.set_key("a");
    pb::PutResponse response;
    return Text(kv->Put(&context, request, &response));
  };
  EXPECT_EQ(put(true), "OK");
  harness.node.SetLeader(NodeId());
  EXPECT_EQ(put(true), "14 etcdserver: no leader");
  EXPECT_EQ(put(false), "OK");  // Without "hasleader", the write is proposed anyway.
}

TEST_F(CallTest, WaitsForMinRevisionAndFailsIfNotReached) {
  const auto range = [&](const char* min_revision, bool serializable) {
    Context context;
    context.AddMetadata("synod-min-revision", min_revision);
    pb::RangeResponse response;
    return kv->Range(&context, PointReadRequest("a", serializable), &response);
  };
  ASSERT_TRUE(Put("a", "1").ok());
  EXPECT_EQ(Text(range("2", true)), "OK");
  // The node has not reached revision 3 yet, so it falls back to a linearizable read. While that
  // read is pending, the write that creates revision 3 is applied.
  harness.node.Stall(true);
  auto pending_range = std::async(std::launch::async, [&] { return Text(range("3", true)); });
  ASSERT_TRUE(harness.node.AwaitStalledRequests(1));
  harness.node.Apply(kv::PutRequest{.key = "a"});
  harness.node.Stall(false);
  EXPECT_EQ(pending_range.get(), "OK");
  // Revision 4 does not exist even after a linearizable read.
  const grpc::Status rejection_status = range("4", true);
  EXPECT_EQ(rejection_status.error_code(), StatusCode::UNAVAILABLE);
  EXPECT_NE(rejection_status.error_message().find("this member's revision 3"), std::string::npos)
      << rejection_status.error_message();
  EXPECT_EQ(range("four", true).error_code(), StatusCode::INVALID_ARGUMENT);
}

TEST_F(CallTest, WriteCarriesRequestId) {
  const auto put = [&](const std::string& id) {
    Context context;
    if (!id.empty()) context.AddMetadata("synod-request-id", id);
    pb::PutResponse response;
    pb::PutRequest request;
    request.set_key("a");
    return Text(kv->Put(&context, request, &response));
  };
  EXPECT_EQ(put("1/order-17"), "OK");
  EXPECT_EQ(harness.node.last_header().request_id, "1/order-17");
  EXPECT_EQ(put(""), "OK");
  EXPECT_EQ(harness.node.last_header().request_id, "");
  EXPECT_EQ(put("1/" + std::string(78, 'x')), "OK");
  EXPECT_EQ(
      put("order-17"),
      "3 synod: invalid synod-request-id 'order-17'; must be REVISION/TEXT, where REVISION is a "
      "store revision observed before the first attempt and TEXT is unique to this write");
  EXPECT_EQ(put(std::string(81, 'x')),
            "3 synod: synod-request-id is too long (81 bytes, limit 80)");
}

TEST_F(CallTest, KeepsServingAfterCanceledCalls) {
  harness.node.Stall(true);
  constexpr int kCalls = 50;
  {
    grpc::ClientContext contexts[kCalls];
    pb::PutResponse put_responses[kCalls];
    pb::RangeResponse range_responses[kCalls];
    std::vector<std::promise<grpc::Status>> done_promises(kCalls);
    pb::PutRequest put;
    put.set_key("a");
    const pb::RangeRequest range = PointReadRequest("a");
    for (int i = 0; i < kCalls; ++i) {
      const auto finish = [&promise = done_promises[i]](grpc::Status status) {
        promise.set_value(status);
      };
      if (i % 2 == 0) {
        kv->async()->Put(&contexts[i], &put, &put_responses[i], finish);
      } else {
        kv->async()->Range(&contexts[i], &range, &range_responses[i], finish);
      }
    }
    // Each put reaches the node as a separate request. Reads that arrive in the same event loop
    // iteration are batched, so the node may receive just one request for all of the reads.
    ASSERT_TRUE(harness.node.AwaitStalledRequests(kCalls / 2 + 1));
    for (grpc::ClientContext& context : contexts) context.TryCancel();
    for (auto& call_done : done_promises) {
      EXPECT_EQ(call_done.get_future().get().error_code(), StatusCode::CANCELLED);
    }
  }
  harness.node.Stall(false);
  EXPECT_EQ(Text(Put("b", "1")), "OK");
  harness.server.reset();  // Waits for all calls to finish.
}

class CallCounter final : public CallObserver {
 public:
  void OnCallStarted(Method) override { ++num_started_calls; }
  void OnCallFinished(Method method, const absl::Status& status, absl::Duration latency) override {
    absl::MutexLock lock(&mutex);
    ++finished_call_counts[{method, status.code()}];
    EXPECT_GE(latency, absl::ZeroDuration());
  }
  std::atomic<int> num_started_calls = 0;
  absl::Mutex mutex;
  std::map<std::pair<Method, absl::StatusCode>, int> finished_call_counts ABSL_GUARDED_BY(mutex);
};

TEST(CallObserverTest, CountsCallsByStatusCode) {
  CallCounter counter;
  ClientServerOptions options;
  options.observer = &counter;
  NodeWithServer harness(options);
  auto kv = pb::KV::NewStub(harness.channel);
  for (const char* key : {"a", "b", ""}) {
    Context context;
    pb::PutRequest request;
    request.set_key(key);
    pb::PutResponse response;
    kv->Put(&context, request, &response);
  }
  EXPECT_EQ(counter.num_started_calls, 3);
  absl::MutexLock lock(&counter.mutex);
  EXPECT_EQ((counter.finished_call_counts[{Method::kPut, absl::StatusCode::kOk}]), 2);
  EXPECT_EQ((counter.finished_call_counts[{Method::kPut, absl::StatusCode::kInvalidArgument}]), 1);
}

}  // namespace
}  // namespace synod::api
