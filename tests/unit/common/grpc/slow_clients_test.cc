// Tests how the gRPC server limits the time and memory that a slow client can use. To create memory
// pressure, the tests try to reserve 2 MiB from the 1 MiB memory budget. The failed reservation
// makes the server evict slow clients. Statuses are compared as "CODE message", where CODE is the
// numeric gRPC status code.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>

#include "absl/strings/str_cat.h"
#include "tests/support/http2/raw_peer.h"
#include "tests/unit/common/grpc/grpc_service_fixture.h"

namespace synod {
namespace {

using test::RawPeer;
using test::RunUntil;
using ::testing::HasSubstr;

using SlowClientsTest = GrpcServiceTest;

// Without this timeout, a call whose request never arrives would occupy a stream forever. Other
// clients would suffer too, because a balancer sends their calls over the same connection.
TEST_F(SlowClientsTest, UnaryCallTimesOutIfRequestNeverArrives) {
  const auto client = RawPeer::Connect(port());
  const test::RawStream& unary_call =
      client->stream(client->Request(RequestHeaders("/test/Fail"), "", false));
  const test::RawStream& streaming_call =
      client->stream(client->Request(RequestHeaders("/test/Chat"), "", false));
  ASSERT_TRUE(test::SyncWithServer(*client));
  clock_.Advance(absl::Seconds(31));
  ASSERT_TRUE(test::SyncWithServer(*client));
  EXPECT_THAT(StatusOf(unary_call), HasSubstr("4 synod: request was not fully received"));
  EXPECT_FALSE(streaming_call.ended);
}

TEST_F(SlowClientsTest, RejectsLargeRequestUntilMemoryIsReleased) {
  const auto client = RawPeer::Connect(port());
  const std::string large_message = Frame(std::string(600'000, 'x'));
  const int32_t incomplete_stream_id =
      client->Request(RequestHeaders("/test/Unary"),
                      large_message.substr(0, large_message.size() - 1), /*end=*/false);
  ASSERT_TRUE(
      RunUntil({client.get()}, [&] { return client->bytes_unsent(incomplete_stream_id) == 0; }));
  ASSERT_TRUE(test::SyncWithServer(*client));
  EXPECT_EQ(CallAndGetStatus("/test/Unary", large_message), "8 too many requests");
  EXPECT_EQ(CallAndGetStatus("/test/Unary", Frame("small")), "0 ");
  client->Send(incomplete_stream_id, "x", /*end=*/true);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(incomplete_stream_id).ended; }));
  EXPECT_EQ(CallAndGetStatus("/test/Unary", large_message), "0 ");
}

TEST_F(SlowClientsTest, ReleasesMemoryOfStalledClients) {
  const auto sender = RawPeer::Connect(port());
  const std::string large_message = Frame(std::string(600'000, 'x'));
  const int32_t incomplete_stream_id =
      sender->Request(RequestHeaders("/test/Unary"), large_message.substr(0, 500'000), false);
  ASSERT_TRUE(
      RunUntil({sender.get()}, [&] { return sender->bytes_unsent(incomplete_stream_id) == 0; }));
  const auto reader =
      RawPeer::Connect(port(), {.auto_window_update = false, .source_host_octet = 2});
  const int32_t unread_stream_id =
      reader->Request(RequestHeaders("/test/Unary"), Frame(std::string(300'000, 'y')));
  ASSERT_TRUE(RunUntil({reader.get()},
                       [&] { return reader->stream(unread_stream_id).data.size() > 60'000; }));
  ASSERT_TRUE(test::SyncWithServer(*sender) && test::SyncWithServer(*reader));
  for (int i = 0; i < 5; ++i) {
    clock_.Advance(absl::Seconds(11));
    ASSERT_TRUE(test::SyncWithServer(*sender) && test::SyncWithServer(*reader));
  }
  EXPECT_THAT(StatusOf(sender->stream(incomplete_stream_id)),
              HasSubstr("4 synod: request was not fully received"));
  EXPECT_FALSE(reader->stream(unread_stream_id).closed) << "memory is not scarce";
  EXPECT_FALSE(MemoryShare(&memory_budget_, ClientId{}).Resize(2 << 20));
  clock_.Advance(absl::Seconds(2));
  ASSERT_TRUE(test::SyncWithServer(*reader));
  EXPECT_TRUE(reader->stream(unread_stream_id).reset_code.has_value());
  EXPECT_TRUE(MemoryShare(&memory_budget_, ClientId{}).Resize(1 << 20))
      << "all memory should have been released";
}

TEST_F(SlowClientsTest, ActiveStreamDoesNotTimeOut) {
  const auto client = RawPeer::Connect(port());
  const std::string message = Frame("message");
  const int32_t id =
      client->Request(RequestHeaders("/test/Unary"), message.substr(0, 3), /*end=*/false);
  for (int i = 0; i < 6; ++i) {
    ASSERT_TRUE(test::SyncWithServer(*client));
    clock_.Advance(absl::Seconds(11));
    client->Send(id, absl::StrCat(message.substr(3), message.substr(0, 3)), /*end=*/false);
  }
  client->Send(id, message.substr(3), /*end=*/true);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(id).ended; }));
  EXPECT_EQ(StatusOf(client->stream(id)), "0 ");
}

TEST_F(SlowClientsTest, EvictsSlowClientsUnderMemoryPressure) {
  const auto sender = RawPeer::Connect(port());
  const std::string large_message = Frame(std::string(300'000, 'x'));
  const int32_t incomplete_stream_id = sender->Request(
      RequestHeaders("/test/Unary"), large_message.substr(0, 20'000), /*end=*/false);
  const auto reader = RawPeer::Connect(port(), {.auto_window_update = false});
  const int32_t unread_stream_id = reader->Request(RequestHeaders("/test/Unary"), large_message);
  ASSERT_TRUE(RunUntil({sender.get(), reader.get()}, [&] {
    return sender->bytes_unsent(incomplete_stream_id) == 0 &&
           reader->stream(unread_stream_id).data.size() > 60'000;
  }));
  const auto advance_clock = [&] {
    clock_.Advance(absl::Seconds(2));
    return test::SyncWithServer(*sender) && test::SyncWithServer(*reader);
  };
  ASSERT_TRUE(advance_clock() && advance_clock());
  EXPECT_FALSE(sender->stream(incomplete_stream_id).ended ||
               reader->stream(unread_stream_id).reset_code)
      << "no call should be evicted without memory pressure";
  EXPECT_FALSE(MemoryShare(&memory_budget_, ClientId{}).Resize(2 << 20));
  ASSERT_TRUE(advance_clock() && advance_clock());
  EXPECT_EQ(StatusOf(sender->stream(incomplete_stream_id)), "8 too many requests");
  EXPECT_TRUE(reader->stream(unread_stream_id).reset_code.has_value());
}

TEST_F(SlowClientsTest, UploadThatMakesProgressIsNotEvicted) {
  constexpr size_t kPieceBytes = 30'000;
  const auto sender = RawPeer::Connect(port());
  const std::string message = Frame(std::string(300'000, 'x'));
  const int32_t id = sender->Request(RequestHeaders("/test/Unary"), "", /*end=*/false);
  for (size_t sent = 0; sent < message.size(); sent += kPieceBytes) {
    sender->Send(id, message.substr(sent, kPieceBytes), sent + kPieceBytes >= message.size());
    ASSERT_TRUE(RunUntil({sender.get()}, [&] { return sender->bytes_unsent(id) == 0; }));
    ASSERT_TRUE(test::SyncWithServer(*sender));
    EXPECT_FALSE(MemoryShare(&memory_budget_, ClientId{}).Resize(2 << 20));
    clock_.Advance(absl::Seconds(1));
    ASSERT_TRUE(test::SyncWithServer(*sender));
  }
  ASSERT_TRUE(RunUntil({sender.get()}, [&] { return sender->stream(id).ended; }));
  EXPECT_EQ(StatusOf(sender->stream(id)), "0 ");
}

TEST_F(SlowClientsTest, UnfinishedResponseIsEvictedWithinSecondsOnlyIfItsReaderPauses) {
  const auto paused = RawPeer::Connect(port(), {.auto_window_update = false});
  const auto slow = RawPeer::Connect(port(), {.auto_window_update = false});
  const int32_t paused_id = paused->Request(RequestHeaders("/test/Chunk"), Frame(""));
  const int32_t slow_id = slow->Request(RequestHeaders("/test/Chunk"), Frame(""));
  ASSERT_TRUE(RunUntil({paused.get(), slow.get()}, [&] {
    return paused->stream(paused_id).data.size() == NGHTTP2_INITIAL_WINDOW_SIZE &&
           slow->stream(slow_id).data.size() == NGHTTP2_INITIAL_WINDOW_SIZE;
  }));
  for (int second = 0; second < 4; ++second) {
    const size_t received = slow->stream(slow_id).data.size();
    slow->Consume(slow_id, 50'000);
    ASSERT_TRUE(
        RunUntil({slow.get()}, [&] { return slow->stream(slow_id).data.size() > received; }));
    ASSERT_TRUE(test::SyncWithServer(*slow));
    EXPECT_FALSE(MemoryShare(&memory_budget_, ClientId{}).Resize(2 << 20));
    clock_.Advance(absl::Seconds(1));
    ASSERT_TRUE(test::SyncWithServer(*paused) && test::SyncWithServer(*slow));
  }
  EXPECT_TRUE(paused->stream(paused_id).reset_code.has_value());
  EXPECT_FALSE(slow->stream(slow_id).reset_code.has_value());
}

TEST_F(SlowClientsTest, UnreadResponseTimesOutRegardlessOfSize) {
  const auto reader = RawPeer::Connect(port(), {.auto_window_update = false});
  const int32_t id = reader->Request(RequestHeaders("/test/Large"), Frame(""));
  ASSERT_TRUE(RunUntil({reader.get()}, [&] { return reader->stream(id).data.size() > 60'000; }));
  EXPECT_FALSE(MemoryShare(&memory_budget_, ClientId{}).Resize(2 << 20));
  clock_.Advance(absl::Seconds(6));
  ASSERT_TRUE(test::SyncWithServer(*reader));
  EXPECT_EQ(reader->stream(id).reset_code, NGHTTP2_REFUSED_STREAM);
}

TEST_F(SlowClientsTest, UnreadResponseOfWriteIsNotReportedAsRejection) {
  const auto reader = RawPeer::Connect(port(), {.auto_window_update = false});
  const int32_t id = reader->Request(RequestHeaders("/test/Large", {{"write", "1"}}), Frame(""));
  ASSERT_TRUE(RunUntil({reader.get()}, [&] { return reader->stream(id).data.size() > 60'000; }));
  EXPECT_FALSE(MemoryShare(&memory_budget_, ClientId{}).Resize(2 << 20));
  clock_.Advance(absl::Seconds(6));
  ASSERT_TRUE(test::SyncWithServer(*reader));
  EXPECT_EQ(reader->stream(id).reset_code, NGHTTP2_PROTOCOL_ERROR);
}

TEST_F(SlowClientsTest, EarlierMemoryPressureDoesNotEvictNewCall) {
  EXPECT_FALSE(MemoryShare(&memory_budget_, ClientId{}).Resize(2 << 20));
  const auto client = RawPeer::Connect(port());
  const std::string large_message = Frame(std::string(300'000, 'x'));
  const int32_t id =
      client->Request(RequestHeaders("/test/Unary"), large_message.substr(0, 10'000), false);
  ASSERT_TRUE(test::SyncWithServer(*client));
  clock_.Advance(absl::Seconds(5));
  client->Send(id, large_message.substr(10'000, 200'000), /*end=*/false);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->bytes_unsent(id) == 0; }));
  clock_.Advance(absl::Seconds(5));
  ASSERT_TRUE(test::SyncWithServer(*client));
  client->Send(id, large_message.substr(210'000), /*end=*/true);
  ASSERT_TRUE(RunUntil({client.get()}, [&] { return client->stream(id).ended; }));
  EXPECT_EQ(StatusOf(client->stream(id)), "0 ");
}

}  // namespace
}  // namespace synod
