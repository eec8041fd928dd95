// Tests for responses that are sent in pieces.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <future>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "common/grpc/message_reader.h"
#include "etcd/kv.grpc.pb.h"
#include "etcd/watch.grpc.pb.h"
#include "services/api/etcd/kv_response.h"
#include "services/api/wire/etcd_codec.h"
#include "tests/support/model/reference_model.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

constexpr char kTooLargeError[] =
    "8 synod: response would exceed 2048 MiB; request a smaller range or set a limit";

class LargeResponsesTest : public ::testing::Test {
 protected:
  LargeResponsesTest() {
    grpc::ChannelArguments arguments;
    arguments.SetMaxReceiveMessageSize(-1);
    channel =
        grpc::CreateCustomChannel(harness.address(), grpc::InsecureChannelCredentials(), arguments);
    kv = pb::KV::NewStub(channel);
    for (int i = 0; i < 13; ++i) {
      harness.node.Apply(
          kv::PutRequest{.key = absl::StrCat("big/", i), .value = std::string(1'400'000, 'x')});
    }
  }

  static pb::RangeRequest LargeRangeRequest() {
    pb::RangeRequest range;
    range.set_key("big/");
    range.set_range_end("big0");
    return range;
  }

  // Each comparison reads 18 MB of values, and holds unless one of them is empty.
  static pb::TxnRequest TxnThatComparesValues(int comparisons) {
    pb::TxnRequest txn;
    for (int i = 0; i < comparisons; ++i) {
      pb::Compare& compare = *txn.add_compare();
      compare.set_key("big/");
      compare.set_range_end("big0");
      compare.set_target(pb::Compare::VALUE);
      compare.set_result(pb::Compare::NOT_EQUAL);
    }
    txn.add_success()->mutable_request_put()->set_key("a");
    return txn;
  }

  NodeWithServer harness;
  std::shared_ptr<grpc::Channel> channel;
  std::unique_ptr<pb::KV::Stub> kv;
};

// This 2 KB request would produce a 2.3 GB response.
TEST_F(LargeResponsesTest, RejectsTxnWithOversizedResponse) {
  pb::TxnRequest txn;
  for (int i = 0; i < 128; ++i) *txn.add_success()->mutable_request_range() = LargeRangeRequest();
  for (int i = 0; i < 2; ++i) {
    Context context;
    pb::TxnResponse response;
    EXPECT_EQ(Text(kv->Txn(&context, txn, &response)), kTooLargeError);
  }
}

TEST_F(LargeResponsesTest, ServesConcurrentLargeReads) {
  struct Call {
    Context context;
    pb::RangeResponse response;
    std::promise<grpc::Status> done;
  };
  const pb::RangeRequest large_request = LargeRangeRequest();
  std::deque<Call> calls(40);
  for (Call& call : calls) {
    kv->async()->Range(&call.context, &large_request, &call.response,
                       [&](grpc::Status status) { call.done.set_value(std::move(status)); });
  }
  for (Call& call : calls) {
    EXPECT_EQ(Text(call.done.get_future().get()), "OK");
    EXPECT_EQ(call.response.kvs_size(), 13);
    call.response.Clear();
  }
}

TEST_F(LargeResponsesTest, ServesLargeResultOfWriteAndOfItsRetry) {
  pb::TxnRequest txn;
  for (int i = 0; i < 8; ++i) *txn.add_success()->mutable_request_range() = LargeRangeRequest();
  pb::DeleteRangeRequest& deletion = *txn.add_success()->mutable_request_delete_range();
  deletion.set_key("big/");
  deletion.set_range_end("big0");
  deletion.set_prev_kv(true);
  *txn.add_success()->mutable_request_range() = LargeRangeRequest();
  pb::TxnResponse response;
  const auto send = [&] {
    Context context(absl::Minutes(1));
    context.AddMetadata("synod-request-id", "1/a");
    return Text(kv->Txn(&context, txn, &response));
  };
  for (int attempt = 0; attempt < 2; ++attempt) {
    ASSERT_EQ(send(), "OK");
    EXPECT_EQ(response.header().revision(), 15);
    EXPECT_EQ(response.responses(7).response_range().kvs_size(), 13);
    EXPECT_EQ(response.responses(8).response_delete_range().prev_kvs_size(), 13);
    EXPECT_EQ(response.responses(9).response_range().count(), 0);
    harness.node.Apply(kv::PutRequest{.key = "big/new"});
  }
  harness.node.Apply(kv::CompactRequest{16});
  EXPECT_THAT(send(), ::testing::StartsWith("2 synod: write was applied"));
}

TEST_F(LargeResponsesTest, LargeComparisonDoesNotBlockOtherWrites) {
  const pb::TxnRequest txn = TxnThatComparesValues(1);
  harness.node.HoldRanges(true);
  pb::TxnResponse response;
  auto status = std::async(std::launch::async, [&] {
    Context context;
    return Text(kv->Txn(&context, txn, &response));
  });
  ASSERT_TRUE(harness.node.AwaitHeldRanges(1));
  harness.node.Apply(kv::PutRequest{.key = "big/9"});
  harness.node.HoldRanges(false);
  EXPECT_EQ(status.get(), "OK");
  EXPECT_FALSE(response.succeeded()) << "the put precedes the transaction";
}

TEST_F(LargeResponsesTest, SortsMoreValuesThanFitInMemory) {
  for (int i = 0; i < 150; ++i) {
    harness.node.Apply(
        kv::PutRequest{.key = absl::StrCat("big/x", i),
                       .value = absl::StrCat(i % 20, std::string(1'000'000, 'x'), i * 37 % 150)});
  }
  pb::RangeRequest range = LargeRangeRequest();
  range.set_sort_target(pb::RangeRequest::VALUE);
  range.set_sort_order(pb::RangeRequest::ASCEND);
  Context context(absl::Minutes(1));
  pb::RangeResponse response;
  ASSERT_EQ(Text(kv->Range(&context, range, &response)), "OK");
  ASSERT_EQ(response.kvs_size(), 163);
  for (int i = 1; i < response.kvs_size(); ++i) {
    EXPECT_GT(response.kvs(i).value().size(), 1'000'000u);
    EXPECT_TRUE(response.kvs(i - 1).value() <= response.kvs(i).value()) << i;
  }
}

TEST_F(LargeResponsesTest, WatchReceivesLargeRevisionInOrder) {
  for (int i = 0; i < 6000; ++i)
    harness.node.Apply(
        kv::PutRequest{.key = absl::StrCat("big/x", i), .value = std::string(10'000, 'x')});
  const kv::Revision revision = harness.node.Apply(kv::DeleteRangeRequest{"big/", "big0"});
  harness.node.Apply(kv::PutRequest{.key = "big/last"});
  for (const bool fragment : {false, true}) {
    Context context(absl::Minutes(1));
    const auto stream = pb::Watch::NewStub(channel)->Watch(&context);
    pb::WatchRequest request;
    pb::WatchCreateRequest& create = *request.mutable_create_request();
    create.set_key("big/");
    create.set_range_end("big0");
    create.set_start_revision(revision);
    create.set_prev_kv(true);
    create.set_fragment(fragment);
    pb::WatchResponse response;
    ASSERT_TRUE(stream->Write(request) && stream->Read(&response));
    request.mutable_progress_request();
    ASSERT_TRUE(stream->Write(request));
    size_t value_bytes = 0;
    do {
      ASSERT_TRUE(stream->Read(&response));
      EXPECT_EQ(response.header().revision(), revision);
      EXPECT_EQ(response.ByteSizeLong() < 2 << 20, fragment);
      for (const auto& event : response.events()) value_bytes += event.prev_kv().value().size();
    } while (response.fragment());
    EXPECT_EQ(value_bytes, 6000 * 10'000 + 13 * 1'400'000u);
    ASSERT_TRUE(stream->Read(&response));
    EXPECT_EQ(response.events_size(), 1);
    ASSERT_TRUE(stream->Read(&response));
    EXPECT_EQ(response.watch_id(), -1);
    context.TryCancel();
  }
}

// Compares deferred reads with those of the reference model, which reads everything at once.
class DeferredReadsTest : public ::testing::TestWithParam<uint64_t> {
 protected:
  std::string Key() { return absl::StrCat("k", 10 + random_.Below(60)); }

  kv::PutRequest RandomPut() {
    const size_t bytes = random_.Below(random_.Chance(0.3) ? 3 : 300'000);
    return {.key = Key(),
            .value = std::string(bytes, static_cast<char>('a' + random_.Below(26))),
            .prev_kv = random_.Chance(0.5)};
  }

  kv::RangeRequest RandomRange(kv::Revision newest) {
    const auto sometimes = [&](int64_t max) {
      return random_.Chance(0.25) ? static_cast<int64_t>(random_.Below(max + 1)) : 0;
    };
    return {.key = random_.Chance(0.7) ? "k" : Key(),
            .range_end = random_.Chance(0.9) ? "l" : "",
            .limit = sometimes(60),
            .revision = sometimes(newest),
            .sort_order = static_cast<kv::SortOrder>(random_.Below(3)),
            .sort_target = static_cast<kv::SortTarget>(sometimes(4)),
            .keys_only = random_.Chance(0.15),
            .count_only = random_.Chance(0.1),
            .min_mod_revision = sometimes(newest)};
  }

  static kv::Result Apply(TestNode& node, const kv::Request& request) {
    std::promise<kv::Result> result;
    node.Propose({request}, MonotonicTime::InfiniteFuture(), [&](group::ProposeOutcome outcome) {
      result.set_value(std::move(outcome.result));
    });
    return result.get_future().get();
  }

  static pb::TxnResponse Convert(const kv::Result& result) {
    pb::TxnResponse message;
    message.mutable_header();
    ToProto(std::get<kv::TxnResponse>(result.response), result.revision, message);
    return message;
  }

  static void CollectReads(const kv::TxnResponse& txn, std::vector<kv::DeferredRead>& reads) {
    for (const kv::OperationResponse& operation : txn.responses)
      std::visit([&](const auto& response) { CollectReads(response, reads); }, operation);
  }
  static void CollectReads(const auto& response, std::vector<kv::DeferredRead>& reads) {
    reads.push_back(response.deferred);
  }

  void PutOnNodeAndModel() {
    const kv::PutRequest put = RandomPut();
    model_.Apply(put);
    node_.Apply(put);
  }

  Random random_{GetParam()};
  kv::ReferenceModel model_;
  TestNode node_;
};

TEST_P(DeferredReadsTest, MatchInlineReads) {
  for (int i = 0; i < 100; ++i) PutOnNodeAndModel();
  for (int round = 0; round < 25; ++round) {
    const kv::Revision newest = model_.revision();
    const std::string key = Key();
    const kv::DeleteRangeRequest deletion{key, key.substr(0, 2) + "z", random_.Chance(0.8)};
    const kv::TxnRequest txn{
        .success = {RandomPut(), RandomRange(newest),
                    kv::TxnRequest{.success = {deletion, RandomRange(newest)}}}};
    const kv::Result expected = model_.Apply(txn);
    ASSERT_EQ(expected.error, kv::Error::kNone);
    const kv::Result actual = Apply(node_, txn);
    for (uint64_t i = random_.Below(12); i > 0; --i) PutOnNodeAndModel();

    std::vector<kv::DeferredRead> reads;
    CollectReads(std::get<kv::TxnResponse>(actual.response), reads);
    const auto view = node_.View();
    KvResponse response;
    ASSERT_EQ(response.Plan(Convert(actual), {*view, {[] { return false; }}, reads}),
              kv::Error::kNone);
    std::string bytes;
    for (bool is_pinned = true; response.remaining_bytes() > 0;) {
      EXPECT_LT(response.memory_bytes(), 5u << 20);
      const auto piece = response.NextPiece(is_pinned ? *view : *node_.View(), is_pinned);
      ASSERT_EQ(piece.error_or(kv::Error::kNone), kv::Error::kNone);
      bytes += piece.value();
      is_pinned = is_pinned && random_.Chance(0.8);
      PutOnNodeAndModel();
    }
    pb::TxnResponse message;
    ASSERT_TRUE(message.ParseFromString(bytes.substr(kGrpcPrefixBytes)));
    ASSERT_TRUE(GrpcFrame(message) == GrpcFrame(Convert(expected))) << "round " << round;
  }
}

INSTANTIATE_TEST_SUITE_P(Seeds, DeferredReadsTest, ::testing::Range<uint64_t>(1, 5));

}  // namespace
}  // namespace synod::api
