// Tests for very large responses. The server builds such responses one at a time, and it rejects
// any request whose response would exceed a size limit. As a result, reads cannot exhaust memory,
// no matter how many clients there are.
#include <gtest/gtest.h>

#include <deque>
#include <future>
#include <string>

#include "absl/strings/str_cat.h"
#include "etcd/kv.grpc.pb.h"
#include "tests/unit/api/support/served_kv.h"

namespace synod::api {
namespace {

namespace pb = etcdserverpb;

constexpr char kTooLargeError[] =
    "8 synod: response would exceed 128 MiB; request a smaller range or set a limit";

class LargeResponsesTest : public ::testing::Test {
 protected:
  LargeResponsesTest() {
    grpc::ChannelArguments arguments;
    arguments.SetMaxReceiveMessageSize(-1);
    kv = pb::KV::NewStub(grpc::CreateCustomChannel(harness.address(),
                                                   grpc::InsecureChannelCredentials(), arguments));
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

  NodeWithServer harness;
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
  txn.add_failure()->mutable_request_put()->set_key("a");  // Turns the txn into a write.
  Context context;
  pb::TxnResponse response;
  EXPECT_EQ(Text(kv->Txn(&context, txn, &response)),
            "8 synod: response would exceed 16 MiB; request a smaller range or set a limit");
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

}  // namespace
}  // namespace synod::api
