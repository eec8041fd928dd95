// Tests the load generator against a minimal gRPC server that returns canned responses.
#include "services/tools/bench/load.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/clock.h"
#include "common/grpc/service.h"
#include "common/http/server/server.h"
#include "common/net/socket.h"
#include "etcd/kv.pb.h"
#include "services/tools/bench/load_worker.h"
#include "services/tools/bench/schedule.h"

namespace synod::bench {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Pair;

constexpr int64_t kValueBytes = 16;

// Controls how the server handles reads. Reads are numbered from 1.
struct ServerBehavior {
  std::atomic<int> read_count{0};
  int close_connection_on_read = 0;  // The server closes the connection on this read.
  int send_goaway_on_read = 0;       // The server sends a GOAWAY on this read.
  int delay_response_on_read = 0;    // The server delays this read by `delay`.
  absl::Duration delay;
  absl::Status status = absl::OkStatus();
  bool omit_keys = false;  // Respond without any keys.
};

class FakeRangeCall final : public GrpcCall {
 public:
  FakeRangeCall(const GrpcCallArgs& call_args, ServerBehavior* behavior)
      : GrpcCall(call_args), connection_(call_args.connection), behavior_(*behavior) {}

 private:
  void OnMessage(absl::string_view bytes) override {
    SYNOD_CHECK(request_.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())));
  }
  void OnCancel() override { Finish(absl::CancelledError()); }
  void OnHalfClose() override {
    const int read_number = ++behavior_.read_count;
    if (read_number == behavior_.close_connection_on_read) {
      connection_->loop().Post([this] { connection_->Close("lost"); });
      return;
    }
    if (read_number == behavior_.send_goaway_on_read) connection_->Drain();
    if (read_number == behavior_.delay_response_on_read) {
      connection_->loop().AddTimer(behavior_.delay, [this] { SendResponse(); });
    } else {
      SendResponse();
    }
  }
  void SendResponse() {
    if (!behavior_.status.ok()) return Finish(behavior_.status);
    etcdserverpb::RangeResponse response;
    response.mutable_header()->set_revision(1);
    if (!behavior_.omit_keys) {
      auto* kv = response.add_kvs();
      kv->set_key(request_.key());
      kv->set_value(std::string(kValueBytes, 'v'));
    }
    Finish(absl::OkStatus(), {}, GrpcFrame(response));
  }

  ServerConnection* const connection_;
  ServerBehavior& behavior_;
  etcdserverpb::RangeRequest request_;
};

// Counts the puts in Txn requests.
class FakeTxnCall final : public GrpcCall {
 public:
  FakeTxnCall(const GrpcCallArgs& call_args, std::atomic<int>* put_count)
      : GrpcCall(call_args), put_count_(*put_count) {}

 private:
  void OnMessage(absl::string_view bytes) override {
    etcdserverpb::TxnRequest request;
    SYNOD_CHECK(request.ParseFromArray(bytes.data(), static_cast<int>(bytes.size())));
    put_count_ += request.success_size();
  }
  void OnCancel() override { Finish(absl::CancelledError()); }
  void OnHalfClose() override {
    etcdserverpb::TxnResponse response;
    response.set_succeeded(true);
    Finish(absl::OkStatus(), {}, GrpcFrame(response));
  }

  std::atomic<int>& put_count_;
};

class LoadTest : public ::testing::Test {
 protected:
  LoadTest() {
    limits_.request_budget = &memory_budget_;
    limits_.response_budget = &memory_budget_;
    methods_["/etcdserverpb.KV/Range"] = [this](const GrpcCallArgs& call_args) {
      return std::make_unique<FakeRangeCall>(call_args, &behavior_);
    };
    methods_["/etcdserverpb.KV/Txn"] = [this](const GrpcCallArgs& call_args) {
      return std::make_unique<FakeTxnCall>(call_args, &put_count_);
    };
    auto server = HttpServer::Start(
        {.program = "test", .listen = {"127.0.0.1:0"}}, &clock_,
        [this](EventLoop*) { return std::make_unique<GrpcService>(&methods_, &limits_); });
    EXPECT_TRUE(server.ok()) << server.status();
    server_ = *std::move(server);
    options_.endpoints = {absl::StrCat("127.0.0.1:", server_->ports().front())};
    options_.mix = {{Operation::kGet, 1}};
    options_.dataset = {.keys = 250, .value_bytes = kValueBytes};
    options_.connections = 2;
    options_.in_flight_per_connection = 4;
    options_.warmup = absl::ZeroDuration();
    options_.duration = absl::Milliseconds(200);
  }

  LoadResult Run() {
    auto result = RunLoad(options_);
    EXPECT_TRUE(result.ok()) << result.status();
    return result.ok() ? *std::move(result) : LoadResult();
  }

  // Sends `call_count` reads over one connection, with no limit on the total duration.
  std::unique_ptr<LoadWorker> RunGets(int call_count) {
    LoadWorkerOptions options{
        .connections = {{"test", Resolve(options_.endpoints[0], /*numeric_only=*/true)->front()}},
        .in_flight_per_connection = 4,
        .call_timeout = absl::Seconds(60),
        .measurement_start = MonotonicTime()};
    const RequestTemplate get(Operation::kGet, options_.dataset);
    const Schedule unlimited_schedule(MonotonicTime(), MonotonicTime::InfiniteFuture(),
                                      absl::ZeroDuration());
    auto worker = std::make_unique<LoadWorker>(std::move(options), unlimited_schedule, [&] {
      return call_count-- > 0 ? std::optional(CallSpec{&get, 7}) : std::nullopt;
    });
    worker->Run();
    return worker;
  }

  static uint64_t CountSuccesses(const LoadWorker& worker) {
    return worker.latency()[static_cast<size_t>(Operation::kGet)].count();
  }

  const SystemClock clock_;
  MemoryBudget memory_budget_{1 << 20};
  GrpcServerLimits limits_;
  ServerBehavior behavior_;
  std::atomic<int> put_count_{0};
  GrpcMethods methods_;
  std::unique_ptr<HttpServer> server_;
  LoadOptions options_;
};

// Tier: full
TEST_F(LoadTest, PreloadsKeysAndCountsEveryRead) {
  options_.threads = 2;
  const LoadResult result = Run();
  EXPECT_GE(put_count_, 250);
  EXPECT_GT(result.latency.count(), 0u);
  EXPECT_EQ(result.latency.count(), static_cast<uint64_t>(behavior_.read_count));
  EXPECT_TRUE(result.failures.empty());
}

// Tier: full
TEST_F(LoadTest, OpenLoopMeasuresLatencyFromScheduledTime) {
  options_.rate = 500;
  options_.connections = 1;
  options_.in_flight_per_connection = 1;
  behavior_.delay_response_on_read = 11;
  behavior_.delay = absl::Milliseconds(100);
  const LoadResult result = Run();
  EXPECT_EQ(result.latency.count() + result.skipped_calls, 100u);
  // The 11th call is delayed by 100 ms, and no other call can start until it completes. Of the 50
  // calls that are scheduled during that time, half wait at least 50 ms.
  EXPECT_GE(result.latency.Percentile(0.85), absl::Milliseconds(50));
}

// Tier: full
TEST_F(LoadTest, GroupsFailuresByStatus) {
  behavior_.status = absl::UnavailableError("no leader");
  const auto worker = RunGets(10);
  EXPECT_EQ(CountSuccesses(*worker), 0u);
  EXPECT_THAT(worker->failures(), ElementsAre(Pair("14 no leader", 10)));
}

// Tier: full
TEST_F(LoadTest, CountsResponseWithoutKeysAsFailure) {
  behavior_.omit_keys = true;
  EXPECT_THAT(RunGets(10)->failures(), ElementsAre(Pair("response is missing keys", 10)));
}

// Tier: full
TEST_F(LoadTest, ReconnectsAfterConnectionLoss) {
  behavior_.close_connection_on_read = 20;
  const auto worker = RunGets(100);
  EXPECT_EQ(worker->completed_calls(), 100u);
  EXPECT_GE(worker->failed_calls(), 1u);
  EXPECT_GE(CountSuccesses(*worker), 90u);
}

// Tier: full
TEST_F(LoadTest, DoesNotLoseCallsOnGoaway) {
  behavior_.send_goaway_on_read = 20;
  const auto worker = RunGets(100);
  EXPECT_EQ(CountSuccesses(*worker), 100u);
  EXPECT_EQ(behavior_.read_count, 100);
}

// Tier: full
TEST_F(LoadTest, ReportsConnectionErrorIfRunEndsBeforeCallTimeout) {
  server_.reset();
  options_.preload_keys = false;
  options_.call_timeout = absl::Hours(1);
  EXPECT_THAT(Run().failures, ElementsAre(Pair(HasSubstr("no response from 127.0.0.1:"), 1)));
}

// Tier: full
TEST_F(LoadTest, ReportsConnectionError) {
  server_.reset();
  options_.call_timeout = absl::Milliseconds(100);
  const auto result = RunLoad(options_);
  EXPECT_EQ(result.status().code(), absl::StatusCode::kUnavailable);
  EXPECT_THAT(result.status().message(), HasSubstr("refused"));
}

}  // namespace
}  // namespace synod::bench
