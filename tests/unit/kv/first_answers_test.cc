// Named writes: each runs once, whatever is sent again, and its tries are answered alike.
#include "services/kv/first_answers.h"

#include <gtest/gtest.h>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "tests/unit/kv/store.h"
#include "tests/unit/kv/text.h"

namespace synod::kv {
namespace {

class FirstAnswersTest : public ::testing::Test {
 protected:
  FirstAnswersTest() : store_({.answers = {.answers = 3, .bytes = 2000, .answer_bytes = 500}}) {}

  Result Try(const std::string& request_id, const Request& request) {
    const std::string command = EncodeCommand(request, {.request_id = request_id});
    return store_.ApplyBytes({command})[0];
  }

  Store store_;
};

const PutRequest kPut{.key = "a", .value = "1", .prev_kv = true};

TEST_F(FirstAnswersTest, ARepeatedWriteRunsOnceAndIsAnsweredAsTheFirstTime) {
  store_.Put("a", "0");
  const std::string first = Text(Try("1/x", kPut));
  store_.Put("b", "later");
  const Result second = Try("1/x", kPut);
  EXPECT_EQ(Text(second), first);
  EXPECT_TRUE(second.repeated);
  EXPECT_EQ(store_.Get("a")[0].version, 2);
  EXPECT_FALSE(Try("1/y", kPut).repeated) << "another name is another write";
  EXPECT_EQ(store_.Get("a")[0].version, 3);
}

TEST(FirstAnswerTest, EveryKindIsKeptWhole) {
  Store store;
  const auto run = [&](const std::string& request_id, const Request& request) {
    const std::string command = EncodeCommand(request, {.request_id = request_id});
    return store.ApplyBytes({command})[0];
  };
  store.Put("a", "0");
  TxnRequest inner;
  inner.failure = {RangeRequest{.key = "a"}};
  inner.compare = {{.target = CompareTarget::kVersion, .key = "a", .number = 7}};
  TxnRequest txn;
  txn.success = {kPut, RangeRequest{.key = "a", .range_end = "b"},
                 DeleteRangeRequest{.key = "a", .prev_kv = true}, inner};
  const std::vector<Request> requests = {
      txn,
      DeleteRangeRequest{.key = "a", .range_end = "z", .prev_kv = true},
      LeaseGrantRequest{.id = 5, .ttl = 60},
      LeaseRevokeRequest{.id = 5},
      AlarmRequest{.alarm = {NodeId(1), AlarmType::kNoSpace}},
      CompactRequest{.revision = 2},
  };
  for (size_t i = 0; i < requests.size(); ++i) {
    const std::string request_id = absl::StrCat(store.revision(), "/", i);
    const std::string first = Text(run(request_id, requests[i]));
    const Result second = run(request_id, requests[i]);
    EXPECT_EQ(second.error, Error::kNone) << i;
    EXPECT_TRUE(second.repeated) << i;
    EXPECT_EQ(Text(second), first) << i;
  }
}

TEST_F(FirstAnswersTest, HoldsWithinOneApplyAndAcrossARestart) {
  const std::string command = EncodeCommand(kPut, {.request_id = "1/x"});
  const std::vector<Result> both = store_.ApplyBytes({command, command});
  EXPECT_EQ(Text(both[0]), Text(both[1]));
  ASSERT_TRUE(store_.engine().Flush().ok());
  store_.Reopen();
  EXPECT_EQ(Text(Try("1/x", kPut)), Text(both[0]));
  EXPECT_EQ(store_.revision(), 2);
}

TEST_F(FirstAnswersTest, ARefusedWriteMayBeTriedAgain) {
  const PutRequest leased{.key = "a", .value = "1", .lease = 9};
  EXPECT_EQ(Try("1/x", leased).error, Error::kLeaseNotFound);
  store_.Apply(LeaseGrantRequest{.id = 9, .ttl = 60});
  EXPECT_EQ(Try("1/x", leased).error, Error::kNone);
}

TEST_F(FirstAnswersTest, AnIdBelongsToOneWrite) {
  EXPECT_EQ(Try("1/x", kPut).error, Error::kNone);
  EXPECT_EQ(Try("1/x", PutRequest{.key = "a", .value = "2"}).error, Error::kRequestIdInUse);
  // But the node that takes a grant may have chosen the lease's id.
  EXPECT_EQ(Try("1/y", LeaseGrantRequest{.id = 5, .ttl = 60}).error, Error::kNone);
  const Result again = Try("1/y", LeaseGrantRequest{.id = 6, .ttl = 60});
  EXPECT_EQ(std::get<LeaseGrantResponse>(again.response).id, 5);
}

// These two commands have the same 64-bit XXH3 hash.
TEST_F(FirstAnswersTest, RejectsReusedIdWhenRequestsCollideUnderAWeakHash) {
  std::string key;
  ASSERT_TRUE(absl::Base64Unescape("YS98AYEs9yGtHN7UbemDkJfb", &key));
  EXPECT_EQ(Try("1/x", PutRequest{.key = key}).error, Error::kNone);
  EXPECT_EQ(Try("1/x", DeleteRangeRequest{.key = key, .range_end = "a/\xff"}).error,
            Error::kRequestIdInUse);
}

TEST_F(FirstAnswersTest, WhatMayHaveBeenForgottenIsRefused) {
  for (int seen = 1; seen <= 5; ++seen) {
    EXPECT_EQ(Try(absl::StrCat(seen, "/old"), kPut).error, Error::kNone);
  }
  // At revisions 2 to 6; the answers at 2 and 3 are gone.
  EXPECT_EQ(Try("1/old", kPut).error, Error::kRequestIdTooOld);
  EXPECT_EQ(Try("3/new", kPut).error, Error::kRequestIdTooOld) << "it may have been at 3";
  EXPECT_TRUE(Try("5/old", kPut).repeated);
  EXPECT_EQ(store_.revision(), 6);
  EXPECT_EQ(Try("4/new", kPut).error, Error::kNone);
  EXPECT_EQ(Try("9/new", kPut).error, Error::kFutureRevision);
}

TEST_F(FirstAnswersTest, LargeAnswersAreNotKeptAndTheBytesOfAllAreBounded) {
  store_.Put("a", std::string(600, 'x'));
  EXPECT_EQ(Try("2/x", kPut).error, Error::kNone);
  EXPECT_EQ(Try("2/x", kPut).error, Error::kAnswerDropped);
  EXPECT_EQ(store_.Get("a")[0].version, 2) << "but it has run once";
  for (const char letter : {'y', 'z'}) {
    EXPECT_EQ(Try("3/" + std::string(600, letter), kPut).error, Error::kNone);
  }
  EXPECT_EQ(Try("2/x", kPut).error, Error::kRequestIdTooOld);
}

TEST(SeenRevisionTest, ReadsTheRevisionOfARequestId) {
  EXPECT_EQ(SeenRevision("17/order"), 17);
  EXPECT_EQ(SeenRevision("1/a/b"), 1);
  for (const char* wrong :
       {"", "/", "order", "17", "17/", "/order", "x/order", "0/order", "-1/o"}) {
    EXPECT_EQ(SeenRevision(wrong), std::nullopt) << wrong;
  }
}

}  // namespace
}  // namespace synod::kv
