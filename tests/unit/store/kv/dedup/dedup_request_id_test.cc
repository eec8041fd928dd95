// Tests that a write with a request ID executes only once, and that each ID identifies one request
// from one user. A request ID has the form "REVISION/NAME", where REVISION is the last revision
// that the client saw.
#include <gtest/gtest.h>

#include <vector>

#include "absl/strings/escaping.h"
#include "services/store/kv/dedup/request_id.h"
#include "services/store/kv/dedup/response_codec.h"
#include "tests/unit/store/kv/support/dedup_store.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::kv {
namespace {

class RequestIdTest : public ::testing::Test {
 protected:
  Result Write(const std::string& request_id, const Request& request) {
    return store_.Write(DedupStore::kAnonymous, request_id, request);
  }

  const PutRequest put_ = PutWithPrevKv("a");
  DedupStore store_;
};

TEST_F(RequestIdTest, RetryReturnsFirstResultWithoutExecuting) {
  store_.Put("a", "0");
  const std::string first_result = Text(Write("1/x", put_));
  store_.Put("b", "later");
  const Result retry_result = Write("1/x", put_);
  EXPECT_EQ(Text(retry_result), first_result);
  EXPECT_TRUE(retry_result.is_duplicate);
  EXPECT_EQ(store_.Get("a")[0].version, 2);
  EXPECT_FALSE(Write("1/y", put_).is_duplicate);
  EXPECT_EQ(store_.Get("a")[0].version, 3);
}

TEST_F(RequestIdTest, StoresEveryKindOfResponse) {
  store_.Put("a", "0");
  const TxnRequest nested_txn{.compare = {{.key = "a", .number = 7}},
                              .failure = {RangeRequest{.key = "a"}}};
  const std::vector<Request> requests = {
      TxnRequest{.success = {put_, RangeRequest{.key = "a", .range_end = "b"},
                             DeleteRangeRequest{.key = "a", .prev_kv = true}, nested_txn}},
      DeleteRangeRequest{.key = "a", .range_end = "z", .prev_kv = true},
      LeaseGrantRequest{.id = 5, .ttl = 60},
      LeaseRevokeRequest{.id = 5},
      AlarmRequest{.alarm = {NodeId(1), AlarmType::kNoSpace}},
      CompactRequest{.revision = 2},
      AuthRequest{AddRole{"role"}},
      OpenSessionRequest{.secret = 1},
  };
  for (const Request& request : requests) {
    const std::string request_id = store_.NewRequestId(store_.revision());
    const std::string first_result = Text(Write(request_id, request));
    const Result retry_result = Write(request_id, request);
    EXPECT_EQ(retry_result.error, Error::kNone) << request.index();
    EXPECT_TRUE(retry_result.is_duplicate) << request.index();
    EXPECT_EQ(Text(retry_result), first_result) << request.index();
  }
}

TEST_F(RequestIdTest, DeduplicatesWithinSlotAndAcrossRestart) {
  const std::string command = EncodeCommand(put_, {.request_id = "1/x"});
  const std::vector<Result> results = store_.ApplyEncoded({command, command});
  EXPECT_EQ(Text(results[0]), Text(results[1]));
  ASSERT_TRUE(store_.engine().Flush().ok());
  store_.Reopen();
  EXPECT_EQ(Text(Write("1/x", put_)), Text(results[0]));
  EXPECT_EQ(store_.revision(), 2);
}

TEST_F(RequestIdTest, RejectedWriteCanBeRetried) {
  const PutRequest leased_put{.key = "a", .lease = 9};
  EXPECT_EQ(Write("1/x", leased_put).error, Error::kLeaseNotFound);
  store_.Apply(LeaseGrantRequest{.id = 9, .ttl = 60});
  EXPECT_EQ(Write("1/x", leased_put).error, Error::kNone);
}

TEST_F(RequestIdTest, RejectsFutureRevision) {
  EXPECT_EQ(Write("2/x", put_).error, Error::kFutureRevision);
}

// Regression test: in version 3 of the command format, these two requests had the same 64-bit XXH3
// hash, so the second request would have been mistaken for a retry of the first.
TEST_F(RequestIdTest, DetectsIdReuseDespiteXxh3HashCollision) {
  std::string key;
  ASSERT_TRUE(absl::Base64Unescape("YS98AYEs9yGtHN7UbemDkJfb", &key));
  EXPECT_EQ(Write("1/x", PutRequest{.key = key}).error, Error::kNone);
  EXPECT_EQ(Write("1/x", DeleteRangeRequest{.key = key, .range_end = "a/\xff"}).error,
            Error::kRequestIdInUse);
}

TEST_F(RequestIdTest, RetryMustMatchLeaseIdOnlyIfClientChoseIt) {
  EXPECT_EQ(Write("1/x", LeaseGrantRequest{.id = 666, .ttl = 60}).error, Error::kNone);
  EXPECT_EQ(Write("1/x", LeaseGrantRequest{.id = 777, .ttl = 60}).error, Error::kRequestIdInUse);

  const auto grant_with_generated_id = [](int64_t id) {
    return LeaseGrantRequest{.id = id, .ttl = 60, .generated_id = true};
  };
  EXPECT_EQ(Write("1/x", grant_with_generated_id(666)).error, Error::kRequestIdInUse);
  const std::string first_result = Text(Write("1/y", grant_with_generated_id(5)));
  EXPECT_EQ(Text(Write("1/y", grant_with_generated_id(6))), first_result);
}

TEST_F(RequestIdTest, UsersDoNotShareIds) {
  store_.Put("a", "secret");
  store_.EnableAuthentication();
  const std::string first_result = Text(store_.Write("alice", "1/x", put_));

  const Result bob_result = store_.Write("bob", "1/x", put_);
  EXPECT_FALSE(bob_result.is_duplicate);
  EXPECT_EQ(std::get<PutResponse>(bob_result.response).prev_kv->value, "new");
  EXPECT_EQ(store_.Write("root", "1/x", PutRequest{.key = "other"}).error, Error::kNone);
  EXPECT_EQ(Text(store_.Write("alice", "1/x", put_)), first_result);
}

TEST_F(RequestIdTest, RecreatedUserDoesNotInheritIds) {
  store_.EnableAuthentication();
  store_.Write("alice", "1/x", put_);
  store_.ChangeAuth(DeleteUser{"alice"});
  store_.AddAdmin("alice");
  const Result result = store_.Write("alice", "1/x", put_);
  EXPECT_EQ(result.error, Error::kNone);
  EXPECT_FALSE(result.is_duplicate);
}

TEST_F(RequestIdTest, RetryWithoutPermissionIsDenied) {
  Write("1/anonymous", put_);
  store_.EnableAuthentication();
  store_.Write("alice", "1/x", put_);
  store_.ChangeAuth(RevokeRole{"alice", "root"});
  EXPECT_EQ(store_.Write("alice", "1/x", put_).error, Error::kPermissionDenied);
  EXPECT_EQ(store_.Write("alice", "1/anonymous", put_).error, Error::kPermissionDenied);
  EXPECT_EQ(Write("1/anonymous", put_).error, Error::kUserEmpty);
}

TEST_F(RequestIdTest, RetryIsRecognizedAfterAuthenticationIsEnabledOrDisabled) {
  Write("1/before", put_);
  Write("1/taken", put_);
  store_.EnableAuthentication();
  EXPECT_TRUE(store_.Write("alice", "1/before", put_).is_duplicate);
  EXPECT_EQ(store_.Write("alice", "1/taken", PutRequest{.key = "b"}).error, Error::kNone);

  store_.Write("bob", "1/during", put_);
  store_.ChangeAuth(DisableAuth());
  EXPECT_TRUE(Write("1/during", put_).is_duplicate);
  EXPECT_EQ(store_.Get("a")[0].version, 3);
}

TEST_F(RequestIdTest, RetryOmitsResponseIfMemoryLimitIsExceeded) {
  store_.Put("a", std::string(500, 'x'));
  const std::string command = EncodeCommand(WriteTxnThatReads("a"), {.request_id = "1/x"});
  store_.ApplyEncoded({command});
  const SlotCommands slot{store_.machine().applied().next(), {command}};
  const auto results =
      store_.machine().Apply({&slot, 1}, [](size_t, size_t bytes) { return bytes < 500; });
  EXPECT_EQ(results->front().error, Error::kResponseDropped);
}

TEST(ResponseCodecTest, RejectsResponseThatDoesNotMatchRequestType) {
  const std::string bytes = EncodeResponse(PutResponse());
  EXPECT_TRUE(DecodeResponseFor(PutRequest(), bytes).has_value());
  EXPECT_FALSE(DecodeResponseFor(DeleteRangeRequest(), bytes).has_value());
}

TEST(ParseRequestIdTest, SplitsAtFirstSlash) {
  EXPECT_EQ(ParseRequestId("17/a/b")->revision, 17);
  EXPECT_EQ(ParseRequestId("17/a/b")->name, "a/b");
  for (const char* text : {"", "/", "order", "17", "17/", "/order", "x/order", "0/order", "-1/o"}) {
    EXPECT_FALSE(ParseRequestId(text).has_value()) << text;
  }
}

}  // namespace
}  // namespace synod::kv
