// The expected results were checked against the gateway of etcd 3.7.4.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "common/grpc/gateway/json_codec.h"
#include "common/grpc/gateway/json_printer.h"
#include "common/grpc/message_reader.h"
#include "etcd/kv.pb.h"
#include "etcd/watch.pb.h"
#include "tests/support/proto_text.h"

namespace synod {
namespace {

using ::testing::HasSubstr;
using ::testing::StartsWith;

std::string ParseRangeRequest(const std::string& json) {
  const JsonCodec codec;
  const auto bytes = codec.Parse(*etcdserverpb::RangeRequest::descriptor(), json);
  if (!bytes.ok()) return std::string(bytes.status().message());
  etcdserverpb::RangeRequest request;
  EXPECT_TRUE(request.ParseFromString(*bytes));
  return ProtoText(request);
}

TEST(JsonCodecTest, ParsesLikeEtcd) {
  const struct {
    const char* json;
    const char* message;
  } kCases[] = {
      {R"({"key":"Zm9v"})", R"(key: "foo")"},
      {R"({"key":"Zm8"})", R"(key: "fo")"},  // Base64 without padding.
      {R"({"key":"_-_-"})", R"(key: "\377\357\376")"},
      {R"({"keys_only":true})", "keys_only: true"},
      {R"({"keysOnly":true})", "keys_only: true"},
      {R"({"limit":"7"})", "limit: 7"},
      {R"({"limit":7})", "limit: 7"},
      {R"({"limit":1e2})", "limit: 100"},
      {R"({"limit":"9223372036854775807"})", "limit: 9223372036854775807"},
      {R"({"limit":null})", ""},
      {R"({"sort_order":"DESCEND","sort_target":3})", "sort_order: DESCEND sort_target: MOD"},
      {R"({"sort_order":"NOPE"})", ""},
      {R"({"nothing":{"a":[1]},"key":"Zm9v"})", R"(key: "foo")"},
  };
  for (const auto& test_case : kCases)
    EXPECT_EQ(ParseRangeRequest(test_case.json), test_case.message) << test_case.json;
}

// The wording depends on the version of protobuf.
TEST(JsonCodecTest, DescribesParseErrors) {
  const struct {
    const char* json;
    const char* error;
  } kCases[] = {
      {R"({"key":"!!!"})", R"(invalid value "!!!" for type TYPE_BYTES|base64)"},
      {R"({"limit":"x"})", R"(invalid value "x"|'x')"},
      {R"({"limit":1.5})", "invalid value 1.5|fractional"},
      {R"({"limit":"99999999999999999999"})", "invalid value|range"},
      {R"({"key")", "Expected|EOF"},
      {"[]", "must be a message|unexpected"},
  };
  for (const auto& test_case : kCases) {
    EXPECT_THAT(ParseRangeRequest(test_case.json), StartsWith("invalid JSON: ")) << test_case.json;
    EXPECT_THAT(ParseRangeRequest(test_case.json), ::testing::ContainsRegex(test_case.error));
  }
}

TEST(JsonCodecTest, PrintsLikeEtcd) {
  etcdserverpb::WatchResponse response;
  response.mutable_header()->set_cluster_id(11505248273306835029U);
  response.mutable_header()->set_revision(7);
  response.set_watch_id(-1);
  response.set_created(false);
  response.add_events()->mutable_kv()->set_key("a<b\xff");
  response.add_events()->set_type(mvccpb::Event::DELETE);
  MemoryShare memory(nullptr, ClientId{});
  std::string json = "before ";
  EXPECT_TRUE(JsonCodec()
                  .Print(*response.GetDescriptor(), response.SerializeAsString(), memory, json)
                  .ok());
  EXPECT_EQ(json, R"(before {"header":{"cluster_id":"11505248273306835029","revision":"7"},)"
                  R"("watch_id":"-1","events":[{"kv":{"key":"YTxi/w=="}},{"type":"DELETE"}]})");
}

void ExpectSameJsonForEveryPieceSize(const std::string& method_name, const std::string& frames) {
  const JsonCodec codec;
  const auto* method =
      google::protobuf::DescriptorPool::generated_pool()->FindMethodByName(method_name);
  const auto print = [&](size_t piece_bytes) {
    MemoryShare memory(nullptr, ClientId{});
    JsonPrinter printer(&codec, method, &memory);
    std::string json;
    for (size_t offset = 0; offset < frames.size(); offset += piece_bytes) {
      printer.Add(frames.substr(offset, piece_bytes));
      EXPECT_TRUE(printer.Print(json).ok());
      EXPECT_LT(printer.buffered_bytes(), 64u);
    }
    EXPECT_FALSE(printer.is_mid_message());
    return json;
  };
  const std::string whole = print(frames.size());
  for (size_t bytes = 1; bytes < frames.size(); ++bytes) ASSERT_EQ(print(bytes), whole) << bytes;
}

TEST(JsonPrinterTest, OutputDoesNotDependOnPieceSize) {
  etcdserverpb::TxnResponse txn;
  txn.mutable_header()->set_revision(300);
  txn.add_responses()->mutable_response_put();
  auto* range =
      txn.add_responses()->mutable_response_txn()->add_responses()->mutable_response_range();
  for (int i = 0; i < 5; ++i) range->add_kvs()->set_value(std::string(50, 'v'));
  range->set_count(5);
  txn.add_responses()->mutable_response_delete_range()->add_prev_kvs()->set_key("k");
  ExpectSameJsonForEveryPieceSize("etcdserverpb.KV.Txn", GrpcFrame(txn));

  etcdserverpb::WatchResponse watch;
  const std::string empty = GrpcFrame(watch);
  watch.set_watch_id(-1);
  watch.add_events()->set_type(mvccpb::Event::DELETE);
  watch.add_events()->mutable_kv()->set_key("k");
  ExpectSameJsonForEveryPieceSize("etcdserverpb.Watch.Watch",
                                  GrpcFrame(watch) + empty + GrpcFrame(watch));
}

TEST(JsonCodecTest, PrintingRespectsMemoryBudget) {
  etcdserverpb::RangeResponse response;
  for (int i = 0; i < 10'000; ++i) response.add_kvs()->set_mod_revision(i + 1);
  const std::string bytes = response.SerializeAsString();
  const JsonCodec codec;
  MemoryBudget budget(300'000);
  for (const bool has_enough_memory : {true, false}) {
    MemoryShare memory(&budget, ClientId{1}, 1'000);
    std::string json;
    const absl::Status status = codec.Print(*response.GetDescriptor(), bytes, memory, json);
    EXPECT_EQ(status.ok(), has_enough_memory) << status;
    if (!has_enough_memory) {
      EXPECT_THAT(std::string(status.message()), HasSubstr("request less data"));
      break;
    }
    EXPECT_GE(memory.charged_bytes(), json.size());
    memory.Resize(json.size());
    EXPECT_TRUE(budget.Resize(ClientId{2}, 0, 300'000 - json.size()));
  }
}

TEST(JsonObjectSplitterTest, SplitsAtObjectBoundaries) {
  const std::string text = R"( {"a":"}\"{","b":[{}]} {}
      {"c":"\\"}  )";
  const std::vector<std::string> expected_objects = {R"({"a":"}\"{","b":[{}]})", "{}",
                                                     R"({"c":"\\"})"};
  for (size_t chunk_size = 1; chunk_size <= text.size(); ++chunk_size) {
    JsonObjectSplitter splitter;
    std::vector<std::string> actual_objects;
    for (size_t offset = 0; offset < text.size(); offset += chunk_size) {
      splitter.Add(absl::string_view(text).substr(offset, chunk_size));
      while (true) {
        const auto next = splitter.Next();
        ASSERT_TRUE(next.ok()) << next.status();
        if (!next->has_value()) break;
        actual_objects.push_back(**next);
      }
    }
    EXPECT_EQ(actual_objects, expected_objects) << chunk_size;
    EXPECT_EQ(splitter.buffered_bytes(), 0u);
  }
}

TEST(JsonObjectSplitterTest, RejectsNonObjects) {
  for (const char* text : {"null", "[]", "\"x\"", " 1", "}"}) {
    JsonObjectSplitter splitter;
    splitter.Add(text);
    EXPECT_EQ(splitter.Next().status().code(), absl::StatusCode::kInvalidArgument) << text;
  }
}

}  // namespace
}  // namespace synod
