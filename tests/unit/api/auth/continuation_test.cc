// Tests which expired tokens a node accepts when a balancer vouches for a call.
#include "common/etcd/continuation.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "etcd/auth.pb.h"
#include "etcd/kv.pb.h"
#include "etcd/watch.pb.h"
#include "tests/support/manual_clock.h"
#include "tests/unit/api/support/auth_fixture.h"

namespace synod::api {
namespace {

// The parameter is true for JWTs and false for simple tokens.
class ContinuationTest : public AuthFixture, public ::testing::WithParamInterface<bool> {
 protected:
  ContinuationTest() {
    options_.tokens = std::make_shared<const TokenProvider>(
        GetParam() ? SigningKey::FromSecret("key") : nullptr, absl::Minutes(5), &token_clock_);
    ApplyAuthChange(kv::AddUser{"lb", *HashPassword("pass", kMinPasswordCost)});
    ApplyAuthChange(kv::AddRole{kBalancerRole});
    ApplyAuthChange(kv::GrantRole{"lb", kBalancerRole});
    ServeWithAuth();
    token_ = TokenOf("u");
    voucher_ = VoucherOf("lb");
    token_clock_.Advance(absl::Hours(1));
  }
  ~ContinuationTest() override { server_.reset(); }

  std::string TokenOf(const std::string& user) {
    return options_.tokens->Sign(user, node_.View()->auth());
  }

  std::string VoucherOf(const std::string& user, const std::string& password = "pass") {
    etcdserverpb::AuthenticateRequest request;
    request.set_name(user);
    request.set_password(password);
    RawClient client = Connect();
    const int32_t id = client.Start(etcd::Method::kAuthenticate, GrpcFrame(request),
                                    /*end_stream=*/true, {{etcd::kVoucherKey, "request"}});
    client.AwaitStatus(id);
    return client.Metadata(id, etcd::kVoucherKey);
  }

  test::Headers Vouch() const {
    return {{"token", token_},
            {etcd::kContinuationKey, continuation_},
            {etcd::kVoucherKey, voucher_},
            {"synod-forwarded", etcd::kForwardedContinuation}};
  }

  std::string Get() {
    etcdserverpb::RangeRequest request;
    request.set_key("k");
    RawClient client = Connect();
    return client.AwaitStatus(
        client.Start(etcd::Method::kRange, GrpcFrame(request), /*end_stream=*/true, Vouch()));
  }

  // Returns whether a watcher is restored. Expects that a new watcher is rejected in any case.
  bool RestoreWatcher() {
    etcdserverpb::WatchRequest request;
    request.mutable_create_request()->set_key("k");
    test::Headers headers = Vouch();
    headers.emplace_back("synod-resume-watch", "1/1");
    RawClient client = Connect();
    const int32_t id = client.Start(etcd::Method::kWatch, GrpcFrame(request) + GrpcFrame(request),
                                    /*end_stream=*/false, headers);
    std::vector<etcdserverpb::WatchResponse> responses;
    for (size_t count = 2; responses.size() < 2; ++count) {
      responses = client.AwaitMessages<etcdserverpb::WatchResponse>(id, count);
      if (responses.size() < count) break;
      // A checkpoint can arrive at any time.
      std::erase_if(responses, [](const auto& response) { return !response.created(); });
    }
    EXPECT_THAT(responses.at(1).cancel_reason(), ::testing::HasSubstr("invalid auth token"));
    return !responses.at(0).canceled();
  }

  void ExpectRejected(const std::string& error = kInvalidTokenError) {
    EXPECT_EQ(Get(), error) << continuation_ << " " << voucher_;
    EXPECT_FALSE(RestoreWatcher());
  }

  testing::ManualClock token_clock_;
  std::string token_;
  std::string voucher_;
  std::string continuation_ = "3600000;admitted";
};

TEST_P(ContinuationTest, AcceptsExpiredTokenWithoutExtendingIt) {
  EXPECT_EQ(Get(), "OK");
  EXPECT_TRUE(RestoreWatcher());
  continuation_.clear();
  ExpectRejected();
}

TEST_P(ContinuationTest, RequiresTokenThatWasValidWhenCallBegan) {
  continuation_ = "3600000";
  EXPECT_EQ(Get(), "OK");
  for (const char* text : {"3000000", "-1;admitted", ";admitted", "99999999999999999999"}) {
    continuation_ = text;
    ExpectRejected();
  }
  continuation_ = "3000000;admitted";  // A simple token may have been extended.
  EXPECT_EQ(Get(), GetParam() ? kInvalidTokenError : "OK");
}

TEST_P(ContinuationTest, RejectsForgedAndUnprivilegedVouchers) {
  EXPECT_EQ(VoucherOf("lb", "wrong"), "");
  const std::string own = VoucherOf("u");
  const std::string name = voucher_.substr(0, voucher_.find('/'));
  for (const std::string& forged :
       {std::string(), name + "/", own, name + own.substr(own.find('/')), TokenOf("root")}) {
    voucher_ = forged;
    ExpectRejected();
  }
}

TEST_P(ContinuationTest, RejectsForgedTokens) {
  const std::string root = TokenOf("root");
  for (const std::string& forged :
       {VoucherOf("root"), root.substr(0, root.rfind('.')) + token_.substr(token_.rfind('.'))}) {
    token_ = forged;
    ExpectRejected();
  }
}

TEST_P(ContinuationTest, RejectsRevokedVouchers) {
  ApplyAuthChange(kv::DeleteRole{kBalancerRole});
  ExpectRejected();
  voucher_ = VoucherOf("admin");
  EXPECT_EQ(Get(), "OK");
  ApplyAuthChange(kv::ChangePassword{"admin", "hash"});
  ExpectRejected();
}

TEST_P(ContinuationTest, RejectsRevokedUsers) {
  ApplyAuthChange(kv::DeleteRole{"all"});
  ExpectRejected(kPermissionDeniedError);
  ApplyAuthChange(kv::GrantRole{"u", "root"});
  ApplyAuthChange(kv::ChangePassword{"u", "hash"});
  ExpectRejected();
  ApplyAuthChange(kv::DeleteUser{"u"});
  ExpectRejected();
  ApplyAuthChange(kv::AddUser{"u"});
  ApplyAuthChange(kv::GrantRole{"u", "root"});
  ExpectRejected();
}

INSTANTIATE_TEST_SUITE_P(Tokens, ContinuationTest, ::testing::Bool(), [](const auto& param_info) {
  return param_info.param ? "Jwt" : "Simple";
});

}  // namespace
}  // namespace synod::api
