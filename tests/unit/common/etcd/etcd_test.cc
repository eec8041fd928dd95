// Tests the outcome metadata and the table of etcd methods. The outcome tells a client whether a
// failed call was executed, why it failed, and who is at fault.
#include <gtest/gtest.h>

#include "absl/strings/str_cat.h"
#include "common/etcd/methods.h"

namespace synod::etcd {
namespace {

TEST(MethodsTest, FindsEveryMethodByPath) {
  for (const MethodInfo& info : AllMethods()) {
    EXPECT_EQ(FindMethod(info.path), &info) << info.path;
    if (info.gateway_path.empty()) continue;
    EXPECT_EQ(FindMethod(absl::StrCat("/v3/", info.gateway_path)), &info) << info.path;
  }
}

TEST(MethodsTest, ResolvesEtcdGatewayPaths) {
  EXPECT_EQ(FindMethod("/v3/kv/range"), &GetMethodInfo(Method::kRange));
  EXPECT_EQ(FindMethod("/v3beta/watch?a=b"), &GetMethodInfo(Method::kWatch));
  EXPECT_EQ(FindMethod("/v3/kv/lease/revoke"), &GetMethodInfo(Method::kLeaseRevoke));
  for (const char* path : {"/v3alpha/watch", "/v3/watch/", "/v3", "/v3/", "watch", ""}) {
    EXPECT_EQ(FindMethod(path), nullptr) << path;
  }
  EXPECT_TRUE(IsGatewayPath("/v3/nothing"));
  EXPECT_FALSE(IsGatewayPath("/v3lockpb.Lock/Lock"));
}

TEST(MethodsTest, RequestIdMakesOnlyDeduplicatedWritesIdempotent) {
  EXPECT_TRUE(IsIdempotent(&GetMethodInfo(Method::kRange), false));
  EXPECT_FALSE(IsIdempotent(&GetMethodInfo(Method::kPut), false));
  EXPECT_TRUE(IsIdempotent(&GetMethodInfo(Method::kPut), true));
  for (const Method method : {Method::kMemberAdd, Method::kMemberRemove, Method::kMemberUpdate,
                              Method::kMemberPromote, Method::kMoveLeader, Method::kDefragment,
                              Method::kLock, Method::kCampaign, Method::kLeaseKeepAlive}) {
    EXPECT_FALSE(IsIdempotent(&GetMethodInfo(method), true)) << GetMethodInfo(method).path;
  }
  EXPECT_FALSE(IsIdempotent(nullptr, true));
}

}  // namespace
}  // namespace synod::etcd
