// Tests for etcdserverpb.KV/RangeStream. Merging the streamed chunks must yield the same response
// as Range, and the server's memory use must be bounded by the chunk size.
#include <gtest/gtest.h>

#include <string>

#include "absl/strings/str_cat.h"
#include "google/protobuf/util/message_differencer.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

class RangeStreamTest : public ServedKvFixture {
 protected:
  struct ChunkStream {
    Context context;
    std::unique_ptr<grpc::ClientReader<pb::RangeStreamResponse>> stream;
  };
  std::unique_ptr<ChunkStream> Open(const pb::RangeRequest& request) {
    auto chunks = std::make_unique<ChunkStream>();
    chunks->stream = kv->RangeStream(&chunks->context, request);
    return chunks;
  }

  // Sends `request` and merges all chunks into `merged_response`, as etcd clients do. If
  // `chunk_count` is not null, increments it for each chunk. Returns the final status of the
  // stream.
  std::string ReadAndMerge(const pb::RangeRequest& request, pb::RangeResponse* merged_response,
                           int* chunk_count = nullptr) {
    const auto chunks = Open(request);
    pb::RangeStreamResponse chunk;
    while (chunks->stream->Read(&chunk)) {
      merged_response->MergeFrom(chunk.range_response());
      if (chunk_count != nullptr) ++*chunk_count;
    }
    return Text(chunks->stream->Finish());
  }

  static pb::RangeRequest FullRangeRequest() {
    pb::RangeRequest request = PointReadRequest("a");
    request.set_range_end("b");
    return request;
  }
  void PutKeys(int key_count, size_t value_bytes) {
    for (int i = 0; i < key_count; ++i) {
      harness.node.Apply(
          kv::PutRequest{.key = absl::StrCat("a", 1000 + i),
                         .value = std::string(value_bytes, static_cast<char>('a' + i % 26))});
    }
  }
};

TEST_F(RangeStreamTest, MergedChunksEqualRangeResponse) {
  PutKeys(300, 2'000);
  std::vector<pb::RangeRequest> requests(7, FullRangeRequest());
  requests[1].set_limit(25);
  requests[2].set_limit(300);
  requests[3].set_keys_only(true);
  requests[4].set_count_only(true);
  requests[5].set_revision(100);
  requests[6] = PointReadRequest("a1007");
  for (const pb::RangeRequest& request : requests) {
    pb::RangeResponse expected;
    pb::RangeResponse merged_response;
    ASSERT_EQ(Text(Range(request, &expected)), "OK");
    ASSERT_EQ(ReadAndMerge(request, &merged_response), "OK");
    EXPECT_TRUE(google::protobuf::util::MessageDifferencer::Equals(merged_response, expected))
        << request.ShortDebugString() << ": " << merged_response.kvs_size() << " of "
        << expected.kvs_size() << ", count " << merged_response.count() << ", more "
        << merged_response.more();
  }
}

TEST_F(RangeStreamTest, ChunkSizeIsCloseToMaxRequestBytes) {
  PutKeys(200, 10'000);  // max_request_bytes is 100,000.
  pb::RangeResponse merged_response;
  int chunk_count = 0;
  ASSERT_EQ(ReadAndMerge(FullRangeRequest(), &merged_response, &chunk_count), "OK");
  EXPECT_EQ(merged_response.kvs_size(), 200);
  EXPECT_GE(chunk_count, 10);
  EXPECT_LE(chunk_count, 40);
}

// The server reads the next chunk only when it has room to send it. Writes that are applied in the
// meantime must not be visible in the later chunks.
TEST_F(RangeStreamTest, SlowClientSeesSingleRevision) {
  PutKeys(400, 90'000);
  const auto chunks = Open(FullRangeRequest());
  pb::RangeStreamResponse chunk;
  ASSERT_TRUE(chunks->stream->Read(&chunk));
  harness.node.Apply(kv::DeleteRangeRequest{.key = "a", .range_end = "b"});
  int key_count = chunk.range_response().kvs_size();
  while (chunks->stream->Read(&chunk)) key_count += chunk.range_response().kvs_size();
  EXPECT_EQ(Text(chunks->stream->Finish()), "OK");
  EXPECT_EQ(key_count, 400);
  EXPECT_EQ(chunk.range_response().count(), 400);
  EXPECT_EQ(chunk.range_response().header().revision(), 401);
}

TEST_F(RangeStreamTest, FailsWhenRevisionIsCompacted) {
  PutKeys(400, 90'000);
  const auto chunks = Open(FullRangeRequest());
  pb::RangeStreamResponse chunk;
  ASSERT_TRUE(chunks->stream->Read(&chunk));
  harness.node.Apply(kv::DeleteRangeRequest{.key = "a", .range_end = "b"});
  harness.node.Apply(kv::CompactRequest{.revision = 402});
  while (chunks->stream->Read(&chunk)) {
  }
  EXPECT_EQ(Text(chunks->stream->Finish()),
            "11 etcdserver: mvcc: required revision has been compacted");
}

TEST_F(RangeStreamTest, RejectsInvalidAndUnsupportedRequests) {
  pb::RangeResponse unused_response;
  EXPECT_EQ(ReadAndMerge(PointReadRequest(""), &unused_response),
            "3 etcdserver: key is not provided");
  pb::RangeRequest sorted_request = FullRangeRequest();
  sorted_request.set_sort_order(pb::RangeRequest::DESCEND);
  EXPECT_EQ(ReadAndMerge(sorted_request, &unused_response),
            "12 RangeStream does not support custom sort orders");
  pb::RangeRequest filtered_request = FullRangeRequest();
  filtered_request.set_max_mod_revision(5);
  EXPECT_EQ(ReadAndMerge(filtered_request, &unused_response),
            "12 RangeStream does not support revision filters");
  pb::RangeRequest future_request = FullRangeRequest();
  future_request.set_revision(5);
  EXPECT_EQ(ReadAndMerge(future_request, &unused_response),
            "11 etcdserver: mvcc: required revision is a future revision");
}

TEST_F(RangeStreamTest, SortTargetAppliesToWholeRange) {
  PutKeys(300, 13'000);
  harness.node.Apply(kv::PutRequest{.key = "a1000", .value = "z"});
  for (const auto target : {pb::RangeRequest::VALUE, pb::RangeRequest::MOD}) {
    for (const int64_t limit : {0, 25}) {
      pb::RangeRequest request = FullRangeRequest();
      request.set_sort_target(target);
      request.set_limit(limit);
      pb::RangeResponse expected;
      pb::RangeResponse merged_response;
      ASSERT_EQ(Text(Range(request, &expected)), "OK");
      ASSERT_EQ(ReadAndMerge(request, &merged_response), "OK");
      EXPECT_NE(merged_response.kvs(0).key(), "a1000");
      EXPECT_TRUE(google::protobuf::util::MessageDifferencer::Equals(merged_response, expected))
          << request.ShortDebugString();
    }
  }
}

}  // namespace
}  // namespace synod::api
