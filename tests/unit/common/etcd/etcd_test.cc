// Tests the outcome metadata and the table of etcd methods. The outcome tells a client whether a
// failed call was executed, why it failed, and who is at fault.
#include <gtest/gtest.h>

#include "absl/strings/str_cat.h"
#include "common/etcd/methods.h"
#include "common/etcd/outcome.h"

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

TEST(OutcomeTest, CanBeAttachedToStatusAndFormatted) {
  const absl::Status status =
      WithOutcome(absl::UnavailableError("text"), Reason::kNoLeader, Execution::kNotExecuted);
  EXPECT_EQ(status.message(), "text");
  EXPECT_EQ(FormatOutcome(OutcomeOf(status)), "not-executed;reason=no-leader;fault=cluster");
  EXPECT_EQ(FormatOutcome(OutcomeOf(WithExecution(status, Execution::kUnknown))),
            "unknown;reason=no-leader;fault=cluster");
}

TEST(OutcomeTest, DerivesDefaultOutcomeFromStatusCode) {
  EXPECT_EQ(FormatOutcome(OutcomeOf(absl::NotFoundError(""))),
            "not-executed;reason=rejected;fault=client");
  EXPECT_EQ(FormatOutcome(OutcomeOf(absl::UnavailableError(""))),
            "unknown;reason=unavailable;fault=node");
  EXPECT_EQ(FormatOutcome(OutcomeOf(absl::UnknownError(""))), "unknown;reason=other;fault=client");
}

TEST(OutcomeTest, ParsingToleratesUnknownReasonsAndParameters) {
  EXPECT_EQ(ParseOutcome("unknown;new=1;reason=new;fault=node"),
            (Outcome{Execution::kUnknown, Reason::kOther, Fault::kNode}));
  for (const char* text : {"", ";", "unknown", "done;reason=limit;fault=node", "unknown;fault=x"}) {
    EXPECT_EQ(ParseOutcome(text), std::nullopt) << text;
  }
}

}  // namespace
}  // namespace synod::etcd
