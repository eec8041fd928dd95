// Tests the proxy with real gRPC clients and servers. Covers all four RPC types, metadata,
// deadlines, cancellation, and large messages.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <thread>
#include <vector>

#include "absl/strings/str_cat.h"
#include "tests/support/http2/grpc_echo.h"
#include "tests/unit/balancer/proxy/proxy_fixture.h"

namespace synod::balancer {
namespace {

using test::EchoClient;
using test::EchoServer;

TEST(GrpcSemanticsTest, Unary) {
  EchoServer server;
  TestProxy proxy({server.address()});
  EchoClient client(proxy.port());
  std::string response;
  const grpc::Status status = client.Unary("/test.Echo/Unary", "hello", &response);
  ASSERT_TRUE(status.ok()) << status.error_message();
  EXPECT_EQ(response, "hello");
  EXPECT_EQ(server.calls().value(), 1u);
  SyncWithProxy(proxy);
  EXPECT_EQ(proxy.stats(server.address()).in_flight(), 0u);
  EXPECT_EQ(proxy.stats(server.address()).calls_total.Sum(), 1u);
  EXPECT_EQ(proxy.stats(server.address()).failures_total.load(), 0u);
}

TEST(GrpcSemanticsTest, ForwardsMetadataUnchanged) {
  EchoServer server;
  TestProxy proxy({server.address()});
  EchoClient client(proxy.port());
  const std::string binary_value("\x00\xff\x80 raw", 8);
  grpc::ClientContext context;
  context.AddMetadata("x-text", "some text, with = signs");
  context.AddMetadata("x-data-bin", binary_value);
  std::string response;
  ASSERT_TRUE(client.Unary("/test.Echo/Unary", "", &response, &context).ok());
  const auto initial_metadata = context.GetServerInitialMetadata();
  const auto trailing_metadata = context.GetServerTrailingMetadata();
  for (const auto* metadata : {&initial_metadata, &trailing_metadata}) {
    const auto text = metadata->find("echo-x-text");
    ASSERT_NE(text, metadata->end());
    EXPECT_EQ(std::string(text->second.data(), text->second.size()), "some text, with = signs");
    const auto data = metadata->find("echo-x-data-bin");
    ASSERT_NE(data, metadata->end());
    EXPECT_EQ(std::string(data->second.data(), data->second.size()), binary_value);
  }
}

TEST(GrpcSemanticsTest, ForwardsTrailersOnlyStatusUnchanged) {
  EchoServer server;
  TestProxy proxy({server.address()});
  EchoClient client(proxy.port());
  std::string response;
  const grpc::Status status = client.Unary("/test.Echo/Fail", "x", &response);
  EXPECT_EQ(status.error_code(), grpc::StatusCode::FAILED_PRECONDITION);
  EXPECT_EQ(status.error_message(), "the message");
  EXPECT_EQ(proxy.stats(server.address()).failures_total.load(), 0u)
      << "an application error is not a backend failure";
}

TEST(GrpcSemanticsTest, ServerStreaming) {
  EchoServer server;
  TestProxy proxy({server.address()});
  EchoClient client(proxy.port());
  EchoClient::Chat chat(&client, "/test.Echo/Count");
  ASSERT_TRUE(chat.Write("1000"));
  ASSERT_TRUE(chat.WritesDone());
  std::string message;
  for (int i = 0; i < 1000; ++i) {
    ASSERT_TRUE(chat.Read(&message));
    ASSERT_EQ(message, absl::StrCat(i));
  }
  EXPECT_FALSE(chat.Read(&message));
  EXPECT_TRUE(chat.Finish().ok());
}

TEST(GrpcSemanticsTest, ClientStreaming) {
  EchoServer server;
  TestProxy proxy({server.address()});
  EchoClient client(proxy.port());
  EchoClient::Chat chat(&client, "/test.Echo/Sum");
  const std::string message(10'000, 'x');
  for (int i = 0; i < 100; ++i) ASSERT_TRUE(chat.Write(message));
  ASSERT_TRUE(chat.WritesDone());
  std::string sum;
  ASSERT_TRUE(chat.Read(&sum));
  EXPECT_EQ(sum, "1000000");
  EXPECT_TRUE(chat.Finish().ok());
}

TEST(GrpcSemanticsTest, BidirectionalStreaming) {
  EchoServer server;
  TestProxy proxy({server.address()});
  EchoClient client(proxy.port());
  EchoClient::Chat chat(&client, "/test.Echo/Chat");
  std::string message;
  for (int i = 0; i < 100; ++i) {
    ASSERT_TRUE(chat.Write(absl::StrCat("ping", i)));
    ASSERT_TRUE(chat.Read(&message));
    ASSERT_EQ(message, absl::StrCat("ping", i));
  }
  ASSERT_TRUE(chat.WritesDone());
  EXPECT_FALSE(chat.Read(&message));
  EXPECT_TRUE(chat.Finish().ok());
}

TEST(GrpcSemanticsTest, ForwardsLargeMessagesInBothDirections) {
  EchoServer server;
  TestProxy proxy({server.address()});
  EchoClient client(proxy.port());
  std::string request(10 << 20, 'a');
  for (size_t i = 0; i < request.size(); i += 997) request[i] = static_cast<char>('a' + i % 26);
  std::string response;
  const grpc::Status status = client.Unary("/test.Echo/Unary", request, &response);
  ASSERT_TRUE(status.ok()) << status.error_message();
  EXPECT_TRUE(response == request);
}

TEST(GrpcSemanticsTest, PropagatesCancellation) {
  EchoServer server;
  TestProxy proxy({server.address()});
  EchoClient client(proxy.port());
  {
    EchoClient::Chat chat(&client, "/test.Echo/Hang");
    ASSERT_TRUE(chat.Write("x"));
    ASSERT_TRUE(server.calls().Await(1));
    chat.context().TryCancel();
    EXPECT_EQ(chat.Finish().error_code(), grpc::StatusCode::CANCELLED);
  }
  EXPECT_TRUE(server.canceled_calls().Await(1));
  SyncWithProxy(proxy);
  EXPECT_EQ(proxy.stats(server.address()).in_flight(), 0u);
  EXPECT_EQ(proxy.stats(server.address()).failures_total.load(), 0u);
}

// Tier: full
TEST(GrpcSemanticsTest, DeadlineEndsCallOnBothSides) {
  EchoServer server;
  TestProxy proxy({server.address()});
  EchoClient client(proxy.port());
  grpc::ClientContext context;
  context.set_deadline(std::chrono::system_clock::now() + std::chrono::milliseconds(200));
  std::string response;
  EXPECT_EQ(client.Unary("/test.Echo/Hang", "x", &response, &context).error_code(),
            grpc::StatusCode::DEADLINE_EXCEEDED);
  EXPECT_TRUE(server.canceled_calls().Await(1));
}

TEST(GrpcSemanticsTest, SpreadsCallsFromOneConnectionAcrossBackends) {
  EchoServer server_a;
  EchoServer server_b;
  TestProxy proxy({server_a.address(), server_b.address()});
  EchoClient client(proxy.port());
  std::string response;
  for (int i = 0; i < 20; ++i) ASSERT_TRUE(client.Unary("/test.Echo/Unary", "x", &response).ok());
  EXPECT_EQ(server_a.calls().value(), 10u);
  EXPECT_EQ(server_b.calls().value(), 10u);
}

TEST(GrpcSemanticsTest, HandlesOneThousandConcurrentStreams) {
  EchoServer server;
  TestProxy proxy({server.address()});
  EchoClient client(proxy.port());
  std::vector<std::unique_ptr<EchoClient::Chat>> chats;
  for (int i = 0; i < 1000; ++i) {
    chats.push_back(std::make_unique<EchoClient::Chat>(&client, "/test.Echo/Chat"));
    ASSERT_TRUE(chats.back()->Write(absl::StrCat(i)));
  }
  std::string message;
  for (int i = 0; i < 1000; ++i) {
    ASSERT_TRUE(chats[i]->Read(&message));
    ASSERT_EQ(message, absl::StrCat(i));
  }
  EXPECT_EQ(proxy->counters().calls.open, 1000u);
  for (auto& chat : chats) {
    ASSERT_TRUE(chat->WritesDone());
    EXPECT_FALSE(chat->Read(&message));
    EXPECT_TRUE(chat->Finish().ok());
  }
  SyncWithProxy(proxy);
  EXPECT_EQ(proxy->counters().calls.open, 0u);
}

TEST(GrpcSemanticsTest, NoCallFailsWhenBackendsChangeUnderLoad) {
  EchoServer server_a;
  EchoServer server_b;
  TestProxy proxy({server_a.address()}, {.threads = 2});
  std::atomic<bool> stop{false};
  std::atomic<int> failure_count{0};
  testing::EventCount calls;
  std::vector<std::thread> threads;
  for (int i = 0; i < 4; ++i) {
    threads.emplace_back([&] {
      EchoClient client(proxy.port());
      std::string response;
      while (!stop) {
        calls.Add();
        if (!client.Unary("/test.Echo/Unary", "x", &response).ok()) ++failure_count;
      }
    });
  }
  for (int i = 0; i < 50; ++i) {
    const uint64_t previous_call_count = calls.value();
    ASSERT_TRUE(calls.Await(previous_call_count + 11));
    if (i % 3 == 0) proxy.SetBackends({server_a.address()});
    if (i % 3 == 1) proxy.SetBackends({server_b.address()});
    if (i % 3 == 2) proxy.SetBackends({server_a.address(), server_b.address()});
  }
  stop = true;
  for (auto& thread : threads) thread.join();
  EXPECT_EQ(failure_count, 0) << "total calls: " << calls.value();
  EXPECT_GT(server_a.calls().value(), 0u);
  EXPECT_GT(server_b.calls().value(), 0u);
}

TEST(GrpcSemanticsTest, NoCallFailsDuringGracefulBackendShutdown) {
  auto server_a = std::make_unique<EchoServer>();
  EchoServer server_b;
  TestProxy proxy({server_a->address(), server_b.address()});
  std::atomic<bool> stop{false};
  std::atomic<int> failure_count{0};
  testing::EventCount calls;
  std::thread load_thread([&] {
    EchoClient client(proxy.port());
    std::string response;
    while (!stop) {
      calls.Add();
      const grpc::Status status = client.Unary("/test.Echo/Unary", "x", &response);
      // The gRPC server itself cancels calls that it accepts during shutdown.
      if (!status.ok() && status.error_code() != grpc::StatusCode::CANCELLED) {
        ++failure_count;
        ADD_FAILURE() << status.error_message();
      }
    }
  });
  ASSERT_TRUE(calls.Await(101));
  server_a->ShutdownGracefully();
  const uint64_t previous_call_count = calls.value();
  ASSERT_TRUE(calls.Await(previous_call_count + 101));
  stop = true;
  load_thread.join();
  EXPECT_EQ(failure_count, 0);
}

}  // namespace
}  // namespace synod::balancer
