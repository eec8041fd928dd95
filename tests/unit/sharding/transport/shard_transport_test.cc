#include "services/sharding/transport/shard_transport.h"

#include <gmock/gmock.h>

#include <filesystem>
#include <future>

#include "absl/strings/str_cat.h"
#include "common/etcd/methods.h"
#include "common/grpc/service.h"
#include "common/http/server/server.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::sharding {
namespace {

// Echoes an imported page. Never responds to an export.
class FakeShardCall final : public GrpcCall {
 public:
  using GrpcCall::GrpcCall;

 private:
  void OnMessage(absl::string_view bytes) override { EXPECT_TRUE(Decode(bytes, request_).ok()); }
  bool AwaitsWholeRequest() const override { return true; }
  void OnCancel() override { Finish(absl::CancelledError()); }
  void OnHalfClose() override {
    if (request_.has_export_page()) return;
    shardpb::Response response;
    if (request_.has_import_page())
      *response.mutable_export_page()->mutable_page() = request_.import_page();
    Finish(absl::OkStatus(), {}, GrpcFrame(response));
  }

  shardpb::Request request_;
};

class ShardTransportTest : public ::testing::Test {
 protected:
  using Result = absl::StatusOr<shardpb::Response>;

  ShardTransportTest() {
    methods_[etcd::GetMethodInfo(etcd::Method::kShardPeerCall).path] =
        [](const GrpcCallArgs& args) { return std::make_unique<FakeShardCall>(args); };
    small_.mutable_sync();
    endless_.mutable_export_page();
  }

  // The server accepts one call at a time per connection.
  void Serve() {
    HttpServerOptions options;
    options.listen = {testing::Loopback(port_)};
    options.max_streams_per_connection = 1;
    server_ = *HttpServer::Start(options, &clock_, [this](EventLoop*) {
      return std::make_unique<GrpcService>(&methods_, &limits_);
    });
  }

  std::future<Result> Start(const shardpb::Request& request,
                            absl::Duration timeout = absl::Hours(1)) {
    const auto promise = std::make_shared<std::promise<Result>>();
    transport_->Call({url_}, request, clock_.Monotonic() + timeout,
                     [promise](Result result) { promise->set_value(std::move(result)); });
    return promise->get_future();
  }

  static auto OpenFileCount() {
    return std::distance(std::filesystem::directory_iterator("/proc/self/fd"), {});
  }

  const SystemClock clock_;
  const int port_ = testing::FreePorts(1)[0];
  std::string url_ = absl::StrCat("http://localhost:", port_);
  shardpb::Request small_;
  shardpb::Request endless_;
  GrpcMethods methods_;
  const GrpcServerLimits limits_{.max_message_bytes = 32 << 20};
  std::unique_ptr<HttpServer> server_;
  std::optional<ShardTransport> transport_{std::in_place, ShardTransport::Options(), &clock_};
};

TEST_F(ShardTransportTest, FailsWhileTheMemberIsDownAndThenReconnects) {
  for (int restart = 0; restart < 2; ++restart) {
    const absl::Status status = Start(small_).get().status();
    EXPECT_TRUE(absl::IsUnavailable(status)) << status;
    EXPECT_THAT(std::string(status.message()), ::testing::StartsWith(url_));
    Serve();
    EXPECT_TRUE(Start(small_).get().ok());
    server_.reset();
  }
  url_ = "unix://socket";
  EXPECT_TRUE(absl::IsUnavailable(Start(small_).get().status()));
}

TEST_F(ShardTransportTest, SmallCallsQueueOnlyBehindEachOther) {
  Serve();
  std::future<Result> page = Start(endless_);
  std::vector<std::future<Result>> calls;
  for (int i = 0; i < 100; ++i) calls.push_back(Start(small_));
  for (auto& call : calls) EXPECT_EQ(call.get().status(), absl::OkStatus());
}

TEST_F(ShardTransportTest, ExpiredCallsFreeTheirStreamForALargePage) {
  Serve();
  shardpb::Request large;
  large.mutable_import_page()->add_keys()->mutable_value()->resize(20 << 20);
  std::future<Result> running = Start(endless_, absl::Milliseconds(50));
  std::future<Result> waiting = Start(endless_, absl::Milliseconds(10));
  const Result echo = Start(large).get();
  ASSERT_EQ(echo.status(), absl::OkStatus());
  EXPECT_EQ(echo->export_page().page().keys(0).value().size(), 20u << 20);
  EXPECT_TRUE(absl::IsDeadlineExceeded(running.get().status()));
  EXPECT_TRUE(absl::IsDeadlineExceeded(waiting.get().status()));
}

TEST_F(ShardTransportTest, ClosesIdleConnections) {
  Serve();
  transport_.emplace(ShardTransport::Options{.idle_timeout = absl::Milliseconds(10)}, &clock_);
  transport_->Call({"starts the thread"}, small_, clock_.Monotonic(), [](const Result&) {});
  const auto file_count = OpenFileCount();
  for (int i = 0; i < 2; ++i) {
    EXPECT_TRUE(Start(small_).get().ok());
    EXPECT_TRUE(testing::Await(absl::Minutes(1), [&] { return OpenFileCount() <= file_count; }));
  }
}

TEST_F(ShardTransportTest, StopRunsAllCallbacks) {
  Serve();
  std::future<Result> running = Start(endless_);
  std::future<Result> waiting = Start(endless_);
  EXPECT_TRUE(Start(small_).get().ok());
  transport_->Stop();
  std::future<Result> late = Start(small_);
  for (auto* call : {&running, &waiting, &late}) {
    ASSERT_EQ(call->wait_for(std::chrono::seconds(0)), std::future_status::ready);
    EXPECT_TRUE(absl::IsUnavailable(call->get().status()));
  }
}

}  // namespace
}  // namespace synod::sharding
