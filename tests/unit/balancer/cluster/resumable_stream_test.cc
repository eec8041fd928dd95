#include "balancer/cluster/streams/resumable_stream.h"

#include <cstddef>
#include <cstdint>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "common/etcd/metadata.h"
#include "common/grpc/message_reader.h"
#include "etcd/election.pb.h"
#include "etcd/lease.pb.h"
#include "etcd/watch.pb.h"
#include "gmock/gmock.h"
#include "google/protobuf/text_format.h"
#include "gtest/gtest.h"

namespace synod::balancer {
namespace {

// Messages are written in the protobuf text format. The parameter is the size of the chunks in
// which the bytes arrive.
template <etcd::Method kMethod, class RequestMessage, class ResponseMessage>
class ResumableStreamTest : public ::testing::TestWithParam<size_t> {
 protected:
  ResumableStreamTest() { EXPECT_EQ(stream_.Restart(headers_), ""); }

  template <class Message>
  static std::string FrameOf(const std::string& text) {
    Message message;
    EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &message)) << text;
    return GrpcFrame(message);
  }
  static std::string ResponseFrame(int64_t revision, const std::string& text) {
    return FrameOf<ResponseMessage>(absl::StrCat("header { revision: ", revision, " } ", text));
  }

  // These two methods return the bytes that are forwarded.
  std::string SendBytes(const std::string& bytes) {
    std::string to_node;
    for (size_t offset = 0; offset < bytes.size(); offset += GetParam())
      stream_.OnRequestBytes(bytes.substr(offset, GetParam()), to_node);
    return to_node;
  }
  std::string ReceiveBytes(const std::string& bytes) {
    std::string to_client;
    for (size_t offset = 0; offset < bytes.size(); offset += GetParam())
      status_ = stream_.OnResponseBytes(bytes.substr(offset, GetParam()), to_client);
    return to_client;
  }

  void Send(const std::string& text) {
    const std::string frame = FrameOf<RequestMessage>(text);
    EXPECT_EQ(SendBytes(frame), frame) << text;
  }
  void ExpectForwarded(int64_t revision, const std::string& text) {
    const std::string frame = ResponseFrame(revision, text);
    EXPECT_EQ(ReceiveBytes(frame), frame) << text;
  }
  void ExpectWithheld(int64_t revision, const std::string& text) {
    EXPECT_EQ(ReceiveBytes(ResponseFrame(revision, text)), "") << text;
  }

  // Moves the stream to another node, and checks the requests that the node receives first.
  void ExpectRestart(const std::vector<std::string>& expected_texts) {
    ASSERT_TRUE(stream_.can_resume() || stream_.can_replay());
    std::vector<std::string> actual;
    GrpcMessageReader reader(/*max_message_bytes=*/1 << 20);
    const absl::Status status =
        reader.Read(stream_.Restart(headers_), [&](absl::string_view bytes) {
          RequestMessage request;
          EXPECT_TRUE(request.ParseFromString(std::string(bytes)));
          actual.push_back(request.ShortDebugString());
        });
    EXPECT_TRUE(status.ok());
    std::vector<std::string> expected;
    for (const std::string& text : expected_texts) {
      RequestMessage request;
      EXPECT_TRUE(google::protobuf::TextFormat::ParseFromString(text, &request)) << text;
      expected.push_back(request.ShortDebugString());
    }
    EXPECT_EQ(actual, expected);
  }

  ResumableStream stream_{kMethod};
  HeaderList headers_;
  absl::Status status_;
};

using WatchResumeTest = ResumableStreamTest<etcd::Method::kWatch, etcdserverpb::WatchRequest,
                                            etcdserverpb::WatchResponse>;
using KeepAliveResumeTest =
    ResumableStreamTest<etcd::Method::kLeaseKeepAlive, etcdserverpb::LeaseKeepAliveRequest,
                        etcdserverpb::LeaseKeepAliveResponse>;
using ObserveResumeTest = ResumableStreamTest<etcd::Method::kObserve, v3electionpb::LeaderRequest,
                                              v3electionpb::LeaderResponse>;

INSTANTIATE_TEST_SUITE_P(ChunkSizes, WatchResumeTest, ::testing::Values(1, 1 << 20));
INSTANTIATE_TEST_SUITE_P(ChunkSizes, KeepAliveResumeTest, ::testing::Values(1, 1 << 20));
INSTANTIATE_TEST_SUITE_P(ChunkSizes, ObserveResumeTest, ::testing::Values(1, 1 << 20));

TEST_P(WatchResumeTest, RestoresWatcherZeroAfterItsLastEvent) {
  EXPECT_EQ(headers_.Get(etcd::kResumeWatchKey), "0/0");
  Send("create_request { key: 'a' prev_kv: true }");
  ExpectForwarded(10, "created: true");
  ExpectRestart({"create_request { key: 'a' prev_kv: true start_revision: 11 }"});
  EXPECT_EQ(headers_.Get(etcd::kResumeWatchKey), "1/1");
  ExpectWithheld(20, "created: true");
  ExpectRestart({"create_request { key: 'a' prev_kv: true start_revision: 11 }"});
  ExpectWithheld(20, "created: true");
  ExpectForwarded(12, "events {}");
  ExpectRestart({"create_request { key: 'a' prev_kv: true start_revision: 13 }"});
  EXPECT_EQ(headers_.Get(etcd::kMinRevisionKey), "12");
}

TEST_P(WatchResumeTest, KeepsRequestedIdsAndStartRevisions) {
  Send("create_request { key: 'past' start_revision: 3 watch_id: 7 }");
  Send("create_request { key: 'future' start_revision: 99 }");
  ExpectForwarded(10, "created: true watch_id: 7");
  ExpectForwarded(10, "created: true");
  ExpectForwarded(10, "watch_id: 0");
  ExpectRestart({"create_request { key: 'future' start_revision: 99 }",
                 "create_request { key: 'past' start_revision: 3 watch_id: 7 }"});
  EXPECT_EQ(headers_.Get(etcd::kResumeWatchKey), "2/1");
}

TEST_P(WatchResumeTest, RepeatsUnansweredRequestsAfterRestoredWatchers) {
  Send("create_request { key: 'a' }");
  ExpectForwarded(10, "created: true");
  Send("create_request { key: 'b' }");
  Send("cancel_request { watch_id: 0 }");
  Send("progress_request {}");
  ExpectRestart({"create_request { key: 'a' start_revision: 11 }", "create_request { key: 'b' }",
                 "cancel_request { watch_id: 0 }", "progress_request {}"});
  ExpectWithheld(10, "created: true");
  ExpectForwarded(10, "created: true watch_id: 1");
  ExpectForwarded(10, "canceled: true");
  ExpectForwarded(15, "watch_id: -1");
  ExpectRestart({"create_request { key: 'b' watch_id: 1 start_revision: 16 }"});
}

TEST_P(WatchResumeTest, ForgetsCanceledAndRejectedWatchersButDoesNotReuseTheirIds) {
  Send("cancel_request { watch_id: 5 }");  // A node does not respond to this request.
  Send("create_request { key: 'compacted' }");
  Send("create_request { key: 'forbidden' }");
  ExpectForwarded(10, "created: true");
  ExpectForwarded(10, "created: true canceled: true watch_id: -1");
  ExpectForwarded(10, "canceled: true compact_revision: 9");
  ExpectRestart({});
  EXPECT_EQ(headers_.Get(etcd::kResumeWatchKey), "0/1");
  EXPECT_EQ(stream_.state_bytes(), 0u);
}

TEST_P(WatchResumeTest, ForwardsFragmentsOnlyWhenAllHaveArrived) {
  Send("create_request { fragment: true }");
  ExpectForwarded(10, "created: true");
  ExpectWithheld(11, "fragment: true events {}");
  ExpectRestart({"create_request { fragment: true start_revision: 11 }"});
  ExpectWithheld(11, "created: true");
  const std::string fragments =
      ResponseFrame(11, "fragment: true events {}") + ResponseFrame(11, "events {}");
  EXPECT_EQ(ReceiveBytes(fragments), fragments);
  ExpectRestart({"create_request { fragment: true start_revision: 12 }"});
}

TEST_P(WatchResumeTest, CannotResumeInsideReleasedResponse) {
  Send("create_request {}");
  ExpectForwarded(10, "created: true");
  const std::string frame =
      ResponseFrame(11, "events { kv { value: '" + std::string(4000, 'v') + "' } }");
  std::string to_client = ReceiveBytes(frame.substr(0, 2000));
  stream_.ReleaseResponse(to_client);
  EXPECT_FALSE(stream_.can_resume());
  EXPECT_EQ(to_client + ReceiveBytes(frame.substr(2000)), frame);
  ExpectRestart({"create_request { start_revision: 12 }"});
}

TEST_P(WatchResumeTest, ReplaysReleasedResponseBeforeResuming) {
  Send("create_request { key: 'a' }");
  Send("create_request { key: 'b' }");
  ExpectForwarded(10, "created: true");
  ExpectForwarded(10, "created: true watch_id: 1");
  const std::string events =
      "watch_id: 1 events { kv { value: '" + std::string(4000, 'v') + "' } }";
  const std::string frames =
      ResponseFrame(15, "fragment: true " + events) + ResponseFrame(15, events);
  std::string to_client;
  // The nodes fail within a fragment, during the skipped part, and twice within the last fragment.
  for (const size_t size : {2000u, 100u, 4100u, 6000u}) {
    to_client += ReceiveBytes(frames.substr(0, size));
    stream_.ReleaseResponse(to_client);
    ExpectRestart({"create_request { key: 'b' watch_id: 1 start_revision: 11 }"});
    EXPECT_EQ(headers_.Get(kOriginKey), "15/0/0");
    ExpectWithheld(20, "created: true watch_id: 1");
  }
  EXPECT_EQ(to_client + ReceiveBytes(frames), frames);
  ExpectWithheld(20, "watch_id: -1 fragment: true");
  ExpectRestart({"create_request { key: 'a' start_revision: 11 }",
                 "create_request { key: 'b' watch_id: 1 start_revision: 16 }"});
  EXPECT_EQ(headers_.Get(kOriginKey), "");
}

TEST_P(WatchResumeTest, RejectsReplayThatDiffers) {
  Send("create_request {}");
  ExpectForwarded(10, "created: true");
  const std::string frame =
      ResponseFrame(11, "events { kv { value: '" + std::string(4000, 'v') + "' } }");
  std::string to_client = ReceiveBytes(frame.substr(0, 2000));
  stream_.ReleaseResponse(to_client);
  for (const size_t offset : {3u, 1000u, 1999u}) {
    ExpectRestart({"create_request { start_revision: 11 }"});
    ExpectWithheld(20, "created: true");
    std::string replay = frame;
    replay[offset] ^= 1;
    EXPECT_FALSE(stream_.OnResponseBytes(replay, to_client).ok());
    EXPECT_EQ(to_client, frame.substr(0, 2000));
  }
}

TEST_P(WatchResumeTest, DiscardsIncompleteResponseAndKeepsIncompleteRequest) {
  Send("create_request {}");
  ExpectForwarded(10, "created: true");
  const std::string request = FrameOf<etcdserverpb::WatchRequest>("create_request { key: 'b' }");
  EXPECT_EQ(SendBytes(request.substr(0, 7)), "");
  EXPECT_EQ(ReceiveBytes(ResponseFrame(11, "events {}").substr(0, 7)), "");
  ExpectRestart({"create_request { start_revision: 11 }"});
  EXPECT_EQ(SendBytes(request.substr(7)), request);
  ExpectWithheld(11, "created: true");
  ExpectForwarded(11, "events {}");
}

TEST_P(WatchResumeTest, CheckpointAdvancesWatchersAndIsNotForwarded) {
  Send("create_request {}");
  ExpectForwarded(10, "created: true");
  Send("progress_request {}");
  ExpectWithheld(50, "watch_id: -1 fragment: true");
  ExpectRestart({"create_request { start_revision: 51 }", "progress_request {}"});
  // This checkpoint does not cover the watcher, which the node has not restored yet.
  ExpectWithheld(60, "watch_id: -1 fragment: true");
  ExpectRestart({"create_request { start_revision: 51 }", "progress_request {}"});
}

TEST_P(WatchResumeTest, FailsIfNodeRejectsRestoredWatcher) {
  Send("create_request {}");
  ExpectForwarded(10, "created: true");
  ExpectRestart({"create_request { start_revision: 11 }"});
  ExpectWithheld(10, "created: true canceled: true watch_id: -1 cancel_reason: 'no permission'");
  EXPECT_TRUE(absl::IsUnavailable(status_));
  EXPECT_THAT(std::string(status_.message()), ::testing::HasSubstr("no permission"));
}

TEST_P(WatchResumeTest, PassesStreamThroughAfterMalformedRequest) {
  const std::string malformed("\0\0\0\0\1\xff", 6);
  EXPECT_EQ(SendBytes(malformed), malformed);
  EXPECT_FALSE(stream_.can_resume());
  Send("create_request {}");
  ExpectForwarded(10, "created: true");
  ExpectWithheld(10, "watch_id: -1 fragment: true");
}

TEST_P(WatchResumeTest, DoesNotRecordVeryLargeRequest) {
  Send("create_request { key: '" + std::string(ResumableStream::kMaxRequestBytes, 'k') + "' }");
  EXPECT_FALSE(stream_.can_resume());
  EXPECT_EQ(stream_.state_bytes(), 0u);
}

TEST_P(KeepAliveResumeTest, RepeatsOnlyUnansweredRenewals) {
  for (const char* request : {"ID: 1", "ID: 2", "ID: 1"}) Send(request);
  ExpectForwarded(10, "ID: 1 TTL: 5");
  ExpectRestart({"ID: 2", "ID: 1"});
  ExpectForwarded(10, "ID: 2 TTL: 5");
  ExpectForwarded(10, "ID: 1 TTL: 5");
  ExpectRestart({});
  EXPECT_EQ(stream_.state_bytes(), 0u);
}

TEST_P(KeepAliveResumeTest, ForwardsTruncatedRequestWhenRequestsEnd) {
  const std::string truncated("\0\0\0", 3);
  std::string to_node = SendBytes(truncated);
  stream_.OnRequestEnd(to_node);
  EXPECT_EQ(to_node, truncated);
  EXPECT_FALSE(stream_.can_resume());
}

TEST_P(ObserveResumeTest, DropsValueThatClientAlreadyHas) {
  Send("name: 'e'");
  ExpectRestart({"name: 'e'"});
  EXPECT_TRUE(headers_.Get(etcd::kResumeRevisionKey).empty());
  ExpectForwarded(10, "kv { key: 'e/1' mod_revision: 8 }");
  ExpectRestart({"name: 'e'"});
  EXPECT_EQ(headers_.Get(etcd::kResumeRevisionKey), "10");
  ExpectWithheld(10, "kv { key: 'e/1' mod_revision: 8 }");
  ExpectForwarded(11, "kv { key: 'e/1' mod_revision: 11 }");
}

TEST_P(ObserveResumeTest, ForwardsFirstResponseIfLeaderHasChanged) {
  Send("name: 'e'");
  ExpectForwarded(10, "kv { key: 'e/1' mod_revision: 8 }");
  ExpectRestart({"name: 'e'"});
  ExpectForwarded(20, "kv { key: 'e/2' mod_revision: 8 }");
}

}  // namespace
}  // namespace synod::balancer
