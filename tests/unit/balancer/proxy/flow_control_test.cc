// Tests that flow control slows clients down, and that only a lack of memory evicts them.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "balancer/proxy/flow_window.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

class FlowControlTest : public ScriptedProxyTest {
 protected:
  static constexpr absl::Duration kRoundTrip = absl::Milliseconds(20);

  // Starts a call whose backend responds with `bytes` bytes.
  ScriptedBackend::Call Download(size_t bytes, absl::Duration delay = absl::ZeroDuration()) {
    client_->Request(GrpcRequest("/a.B/C"));
    const ScriptedBackend::Call call = NextCall();
    if (delay > absl::ZeroDuration()) Advance(delay);
    call.Succeed(std::string(bytes, 'x'));
    return call;
  }

  // Returns how many round trips to the backend a response takes. The client has no delay.
  int CountRoundTrips(const ScriptedBackend::Call& call, size_t bytes) {
    int round_trips = 0;
    const test::RawStream& response = client_->stream(call.id);
    for (; response.data.size() < bytes && round_trips < 100; ++round_trips) {
      call.peer->Step(0);
      // The backend sends all that its credit allows before it reads any new credit.
      call.peer->read_input = false;
      const auto has_arrived = [&] {
        return response.data.size() == bytes - call.peer->bytes_unsent(call.id);
      };
      EXPECT_TRUE(Run(has_arrived));
      Settle();
      call.peer->read_input = true;
    }
    return round_trips;
  }

  uint64_t memory_bytes() { return (*proxy_)->counters().connections.memory_bytes; }

  const test::RawOptions manual_reader_ = {.auto_window_update = false};
  const test::RawOptions large_window_ = {
      .settings = {{NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, 64 << 20}}};
};

TEST_F(FlowControlTest, PausedAndSlowReaderKeepsItsStream) {
  Start({}, manual_reader_);
  Download(1 << 20);
  const test::RawStream& response = client_->stream(1);
  ASSERT_TRUE(Run([&] { return response.data.size() == 65'535; }));
  size_t consumed = 0;
  for (; consumed < 2000; consumed += 200) {
    Advance(absl::Minutes(5));
    client_->Consume(1, 200);
  }
  ASSERT_TRUE(Run([&] {
    client_->Consume(1, response.data.size() - std::exchange(consumed, response.data.size()));
    return response.closed;
  }));
  EXPECT_EQ(response.data.size(), 1 << 20);
}

TEST_F(FlowControlTest, ClientThatDoesNotReadItsSocketKeepsItsConnection) {
  Start({.max_window_bytes = 1 << 20}, large_window_);
  client_->IncreaseConnectionWindow(64 << 20);
  Download(16 << 20, kRoundTrip);
  client_->read_input = false;
  ASSERT_TRUE(Run([&] { return memory_bytes() > 512 << 10; }));
  for (int i = 0; i < 10; ++i) Advance(absl::Minutes(1));
  client_->read_input = true;
  EXPECT_EQ(AwaitStatus(1), "0");
}

TEST_F(FlowControlTest, WindowFollowsCreditOfClient) {
  Start({}, large_window_);
  client_->IncreaseConnectionWindow(64 << 20);
  EXPECT_LE(CountRoundTrips(Download(4 << 20, kRoundTrip), 4 << 20), 2);
}

TEST_F(FlowControlTest, WindowGrowsBeyondCreditOfFastClient) {
  Start();
  EXPECT_LE(CountRoundTrips(Download(4 << 20, kRoundTrip), 4 << 20), 16)
      << "a fixed window takes 64";
}

TEST_F(FlowControlTest, StalledStreamsHoldLessThanOneWindowEach) {
  Start({}, manual_reader_);
  client_->IncreaseConnectionWindow(64 << 20);
  for (int i = 0; i < 50; ++i) {
    const int32_t id = Download(1 << 20).id;
    ASSERT_TRUE(Run([&] { return client_->stream(id).data.size() == 65'535; }));
  }
  Advance(absl::Seconds(11));
  EXPECT_LT(memory_bytes(), 50 * kInitialWindowBytes);
}

TEST_F(FlowControlTest, ShortageSlowsDownloadsInsteadOfEvictingThem) {
  Start({.buffer_memory_bytes = 8 << 20}, large_window_);
  for (int i = 0; i < 20; ++i) Download(1 << 20);
  for (int32_t id = 1; id < 40; id += 2) EXPECT_EQ(AwaitStatus(id), "0");
  EXPECT_EQ(proxy_->limit_count(Limit::kSlowReader), 0);
}

TEST_F(FlowControlTest, EvictsLargestHolderWhenMemoryRunsOut) {
  Start({.buffer_memory_bytes = 2 << 20}, manual_reader_);
  Download(1 << 20);
  const auto modest_client =
      std::exchange(client_, test::RawPeer::Connect(proxy_->port(), manual_reader_));
  for (int i = 0; i < 50; ++i) client_->Request(GrpcRequest("/a.B/C"));
  ASSERT_TRUE(Run([&] { return new_calls_.size() == 50; }));
  for (const auto& call : new_calls_) call.Succeed(std::string(128 << 10, 'x'));
  ASSERT_TRUE(Run([&] { return client_->closed(); }));
  ASSERT_TRUE(test::SyncWithServer(*modest_client));
  EXPECT_FALSE(modest_client->stream(1).closed);
  EXPECT_EQ(proxy_->limit_count(Limit::kSlowReader), 1);
  EXPECT_LT(memory_bytes(), 256 << 10);
}

TEST_F(FlowControlTest, LargeRequestNeedsNoWindowUpdate) {
  Start();
  Settle();
  client_->read_input = false;
  client_->Request(GrpcRequest("/a.B/C"), std::string(1'500'000, 'r'));
  const ScriptedBackend::Call call = NextCall();
  EXPECT_TRUE(Run([&] { return call.stream().ended; }));
}

TEST_F(FlowControlTest, StalledUploadsAreSlowedAndLaterComplete) {
  a_.options = manual_reader_;
  Start({.buffer_memory_bytes = 16 << 20});
  for (int i = 0; i < 40; ++i) client_->Request(GrpcRequest("/a.B/C"), std::string(600'000, 'r'));
  ASSERT_TRUE(Run([&] { return new_calls_.size() == 40 && memory_bytes() > 2 << 20; }));
  Advance(absl::Minutes(5));
  a_.peers[0]->IncreaseConnectionWindow(64 << 20);
  a_.peers[0]->SendSettings(large_window_.settings);
  for (const auto& call : new_calls_) ASSERT_TRUE(Run([&] { return call.stream().ended; }));
}

TEST_F(FlowControlTest, RejectsHeadersThatBackendWouldNotAccept) {
  a_.options.settings = {{NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, 40'000}};
  Start();
  EXPECT_EQ(AwaitStatus(client_->Request(GrpcRequest("/a.B/C", {{"x", std::string(50'000, 'x')}}))),
            "8");
  EXPECT_EQ(proxy_->limit_count(Limit::kHeaderSize), 1);
  client_->Request(GrpcRequest("/a.B/C", {{"x", std::string(30'000, 'x')}}));
  EXPECT_EQ(NextCall().stream().Header("x").size(), 30'000);
}

TEST_F(FlowControlTest, CreditOfIdleStreamsStaysWithinMemory) {
  Start({.buffer_memory_bytes = 16 << 20},
        {.auto_window_update = false, .settings = large_window_.settings});
  std::vector<ScriptedBackend::Call> calls;
  for (int i = 0; i < 30; ++i) {
    client_->Request(GrpcRequest("/a.B/C"));
    client_->IncreaseConnectionWindow(100'000);
    const ScriptedBackend::Call call = calls.emplace_back(NextCall());
    call.peer->Respond(call.id, GrpcResponse(), /*end=*/false);
    call.peer->Send(call.id, std::string(100'000, 'x'), /*end=*/false);
    ASSERT_TRUE(Run([&] { return client_->stream(call.id).data.size() == 100'000; }));
    for (int j = 0; j < 2; ++j) Advance(absl::Minutes(1));
  }
  for (const auto& call : calls) call.peer->Send(call.id, std::string(1 << 20, 'x'), /*end=*/false);
  for (int i = 0; i < 50; ++i) Settle();
  EXPECT_EQ(proxy_->limit_count(Limit::kSlowReader), 0);
}

}  // namespace
}  // namespace synod::balancer
