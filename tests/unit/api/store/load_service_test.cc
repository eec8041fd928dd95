// Tests which traffic a server counts as load, and for which caller.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cmath>
#include <map>
#include <string>

#include "etcd/kv.pb.h"
#include "etcd/lease.pb.h"
#include "etcd/watch.pb.h"
#include "tests/unit/api/support/auth_fixture.h"

namespace synod::api {
namespace {

using store::v1::LoadRequest;
using store::v1::LoadResponse;
using ::testing::ElementsAre;
using ::testing::Key;

class LoadServiceTest : public AuthFixture {
 protected:
  static constexpr int kWindowSeconds = 60;

  struct Totals {
    int64_t reads = 0;
    int64_t writes = 0;
    int64_t response_bytes = 0;
  };

  std::string Send(const std::string& user, Method method, const google::protobuf::Message& request,
                   const test::Headers& headers = {}) {
    RawClient client = Connect(user);
    return client.AwaitStatus(client.Start(method, GrpcFrame(request), true, headers));
  }

  std::map<std::string, Totals> LoadBy(LoadRequest::Dimension by) {
    LoadRequest request;
    request.set_by(by);
    request.set_window_ms(kWindowSeconds * 1000);
    RawClient client = Connect("admin");
    const auto responses =
        client.AwaitMessages<LoadResponse>(client.Start(Method::kLoad, GrpcFrame(request)), 1);
    std::map<std::string, Totals> totals;
    for (const LoadResponse::Entry& entry : responses.at(0).entries()) {
      totals[entry.name()] = {std::lround(entry.reads_per_second() * kWindowSeconds),
                              std::lround(entry.writes_per_second() * kWindowSeconds),
                              std::lround(entry.response_bytes_per_second() * kWindowSeconds)};
    }
    return totals;
  }
};

TEST_F(LoadServiceTest, RequiresRootRoleAndValidRequest) {
  ServeWithAuth();
  LoadRequest request;
  EXPECT_EQ(Send("u", Method::kLoad, request), kPermissionDeniedError);
  request.set_prefix(std::string(129, 'x'));
  EXPECT_EQ(Send("admin", Method::kLoad, request),
            "3 synod: the prefix is too long (129 bytes, limit 128)");
}

TEST_F(LoadServiceTest, DividesTransactionAmongItsKeys) {
  ServeWithAuth();
  etcdserverpb::TxnRequest txn;
  txn.add_success()->mutable_request_range()->set_key("a");
  ASSERT_EQ(Send("u", Method::kTxn, txn), "OK");
  txn.add_success()->mutable_request_txn()->add_success()->mutable_request_put()->set_key("b");
  for (int i = 0; i < 4; ++i) ASSERT_EQ(Send("u", Method::kTxn, txn), "OK");
  auto load = LoadBy(LoadRequest::PREFIX);
  EXPECT_EQ(load["a"].reads, 1);
  EXPECT_EQ(load["a"].writes, 2);
  EXPECT_EQ(load["b"].writes, 2);
  EXPECT_EQ(LoadBy(LoadRequest::USER)["u"].writes, 4);
}

TEST_F(LoadServiceTest, CountsEveryPieceOfListsAndWatchEvents) {
  constexpr int kValueBytes = 1 << 20;
  for (const char* key : {"a/1", "a/2", "a/3"})
    node_.Apply(kv::PutRequest{key, std::string(kValueBytes, 'v')});
  ServeWithAuth();
  etcdserverpb::RangeRequest list;
  list.set_key("a/");
  list.set_range_end("a0");
  ASSERT_EQ(Send("u", Method::kRange, list), "OK");
  etcdserverpb::WatchRequest watch;
  watch.mutable_create_request()->set_key("a/1");
  watch.mutable_create_request()->set_start_revision(1);
  RawClient watcher = Connect("u");
  watcher.AwaitMessages<etcdserverpb::WatchResponse>(
      watcher.Start(Method::kWatch, GrpcFrame(watch), false), 2);

  EXPECT_EQ(LoadBy(LoadRequest::METHOD)["Range"].reads, 1);
  auto load = LoadBy(LoadRequest::PREFIX);
  EXPECT_EQ(load["a/"].response_bytes / kValueBytes, 4);
  EXPECT_EQ(load["a/1"].response_bytes / kValueBytes, 1);
}

TEST_F(LoadServiceTest, CountsRenewalsAndRejectedCalls) {
  ServeWithAuth();
  const etcdserverpb::LeaseKeepAliveRequest renewal;
  EXPECT_EQ(Send("u", Method::kLeaseKeepAlive, renewal), "OK");
  EXPECT_EQ(Send("", Method::kLeaseKeepAlive, renewal), kEmptyUserNameError);
  EXPECT_EQ(Send("", Method::kPut, etcdserverpb::PutRequest()), kEmptyUserNameError);
  auto load = LoadBy(LoadRequest::USER);
  EXPECT_EQ(load["u"].reads, 1);
  EXPECT_EQ(load[""].reads, 1);
  EXPECT_EQ(load[""].writes, 1);
}

TEST_F(LoadServiceTest, NamesCallerAndUntrustedProxy) {
  ServeWithAuth();
  for (const char* client : {"10.1.2.3/1", "10.1.2.3/2", "not an address/1"})
    Send("u", Method::kRange, etcdserverpb::RangeRequest(), {{"synod-client", client}});
  EXPECT_THAT(LoadBy(LoadRequest::CLIENT),
              ElementsAre(Key("10.1.2.3 via 127.0.0.1"), Key("127.0.0.1")));
}

TEST_F(LoadServiceTest, OmitsTrustedProxy) {
  options_.trusted_proxies = *AddressRanges::Parse("127.0.0.0/8");
  ServeWithAuth();
  Send("u", Method::kRange, etcdserverpb::RangeRequest(), {{"synod-client", "10.1.2.3/1"}});
  EXPECT_THAT(LoadBy(LoadRequest::CLIENT), ElementsAre(Key("10.1.2.3")));
}

}  // namespace
}  // namespace synod::api
