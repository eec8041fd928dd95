// Tests for etcdserverpb.KV/RangeStream. The merged chunks must equal the Range response, and
// memory use must be bounded by the chunk size.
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

  // Merges all chunks into `merged_response`, as etcd clients do, and adds the number of chunks to
  // `*count`.
  std::string Merge(const pb::RangeRequest& request, pb::RangeResponse* merged_response,
                    int* count = nullptr) {
    const auto chunks = Open(request);
    pb::RangeStreamResponse chunk;
    while (chunks->stream->Read(&chunk)) {
      merged_response->MergeFrom(chunk.range_response());
      if (count != nullptr) ++*count;
    }
    return Text(chunks->stream->Finish());
  }

  static pb::RangeRequest FullRangeRequest() {
    pb::RangeRequest request = PointReadRequest("a");
    request.set_range_end("b");
    return request;
  }
  void Fill(int keys, size_t value_bytes) {
    for (int i = 0; i < keys; ++i) {
      harness.node.Apply(
          kv::PutRequest{.key = absl::StrCat("a", 1000 + i),
                         .value = std::string(value_bytes, static_cast<char>('a' + i % 26))});
    }
  }
};

TEST_F(RangeStreamTest, MergedChunksEqualRange) {
  Fill(300, 2'000);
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
    ASSERT_EQ(Merge(request, &merged_response), "OK");
    EXPECT_TRUE(google::protobuf::util::MessageDifferencer::Equals(merged_response, expected))
        << request.ShortDebugString() << ": " << merged_response.kvs_size() << " of "
        << expected.kvs_size() << ", count " << merged_response.count() << ", more "
        << merged_response.more();
  }
}

TEST_F(RangeStreamTest, ChunkSizeTracksMaxRequestBytes) {
  Fill(200, 10'000);  // max_request_bytes is 100,000.
  pb::RangeResponse merged_response;
  int chunks = 0;
  ASSERT_EQ(Merge(FullRangeRequest(), &merged_response, &chunks), "OK");
  EXPECT_EQ(merged_response.kvs_size(), 200);
  EXPECT_GE(chunks, 10);
  EXPECT_LE(chunks, 40);
}

// Concurrent writes are not visible, and a chunk is read only when there is room to send it.
TEST_F(RangeStreamTest, SlowClientSeesSingleRevision) {
  Fill(400, 90'000);
  const auto chunks = Open(FullRangeRequest());
  pb::RangeStreamResponse chunk;
  ASSERT_TRUE(chunks->stream->Read(&chunk));
  harness.node.Apply(kv::DeleteRangeRequest{.key = "a", .range_end = "b"});
  int keys = chunk.range_response().kvs_size();
  while (chunks->stream->Read(&chunk)) keys += chunk.range_response().kvs_size();
  EXPECT_EQ(Text(chunks->stream->Finish()), "OK");
  EXPECT_EQ(keys, 400);
  EXPECT_EQ(chunk.range_response().count(), 400);
  EXPECT_EQ(chunk.range_response().header().revision(), 401);
}

TEST_F(RangeStreamTest, FailsWhenRevisionIsCompacted) {
  Fill(400, 90'000);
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
  EXPECT_EQ(Merge(PointReadRequest(""), &unused_response), "3 etcdserver: key is not provided");
  pb::RangeRequest sorted_request = FullRangeRequest();
  sorted_request.set_sort_order(pb::RangeRequest::DESCEND);
  EXPECT_EQ(Merge(sorted_request, &unused_response),
            "12 RangeStream does not support custom sort orders");
  pb::RangeRequest filtered_request = FullRangeRequest();
  filtered_request.set_max_mod_revision(5);
  EXPECT_EQ(Merge(filtered_request, &unused_response),
            "12 RangeStream does not support revision filters");
  pb::RangeRequest future_request = FullRangeRequest();
  future_request.set_revision(5);
  EXPECT_EQ(Merge(future_request, &unused_response),
            "11 etcdserver: mvcc: required revision is a future revision");
}

}  // namespace
}  // namespace synod::api
