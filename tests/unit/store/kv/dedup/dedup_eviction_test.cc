// Tests eviction from the deduplication table. The table must stay bounded, users must share it
// fairly, and a fresh request ID must never be rejected. A request ID has the form "REVISION/NAME",
// where REVISION is the last revision that the client saw. IDs are evicted in REVISION order, which
// works only if the revision keeps advancing. The store therefore increments the revision after
// every few writes, even if they change no key. See services/store/kv/dedup/table.h for details,
// and large_responses.h in the same directory for the "response" and "share" records.
#include <gtest/gtest.h>

#include <map>
#include <string>
#include <vector>

#include "common/base/random.h"
#include "tests/unit/store/kv/support/dedup_store.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::kv {
namespace {

class DedupEvictionTest : public ::testing::Test {
 protected:
  const std::string anonymous_user_ = DedupStore::kAnonymous;
  const PutRequest put_ = PutWithPrevKv("a");
  DedupStore store_;  // Uses kSmallDedupLimits; see tests/unit/store/kv/support/dedup_store.h.
};

TEST_F(DedupEvictionTest, RejectsEvictedIdInsteadOfReexecuting) {
  store_.Write(anonymous_user_, "1/old", put_);
  store_.Flood(anonymous_user_, 100, put_);
  EXPECT_EQ(store_.CountDedupRecords("id"), 39u);
  EXPECT_EQ(store_.Write(anonymous_user_, "1/old", put_).error, Error::kRequestIdTooOld);
  EXPECT_EQ(store_.Get("a")[0].version, 101);
}

TEST_F(DedupEvictionTest, LargeResponsesDoNotEvictIds) {
  DedupStore store((DedupLimits()));
  store.Put("large", std::string(32'500, 'x'));
  store.Write(anonymous_user_, "2/first", WriteTxnThatReads("large"));
  store.Write(anonymous_user_, "2/small", DeleteMissingKey());
  store.Flood(anonymous_user_, 2200, WriteTxnThatReads("large"));
  EXPECT_EQ(store.revision(), 2);
  EXPECT_LE(store.CountDedupRecords("response"), 2064u);

  EXPECT_EQ(store.Write(anonymous_user_, "2/first", WriteTxnThatReads("large")).error,
            Error::kResponseNotStored);
  EXPECT_EQ(store.Write(anonymous_user_, "2/small", DeleteMissingKey()).error, Error::kNone);
  EXPECT_EQ(store.Write(anonymous_user_, "2/next", put_).error, Error::kNone);
}

TEST_F(DedupEvictionTest, WriteWithOversizedResponseExecutesOnce) {
  store_.Put("a", std::string(1001, 'x'));
  EXPECT_EQ(store_.Write(anonymous_user_, "2/x", put_).error, Error::kNone);
  EXPECT_EQ(store_.Write(anonymous_user_, "2/x", put_).error, Error::kResponseNotStored);
  EXPECT_EQ(store_.Get("a")[0].version, 2);
}

TEST_F(DedupEvictionTest, AcceptsFreshIdsAfterManyWritesThatChangeNoKey) {
  Revision seen_revision = 1;
  for (int i = 0; i < 300; ++i) {
    const Result result =
        store_.Write(anonymous_user_, store_.NewRequestId(seen_revision), DeleteMissingKey());
    ASSERT_EQ(result.error, Error::kNone) << i;
    seen_revision = result.revision;
  }
  EXPECT_EQ(seen_revision, 101) << "the revision should advance once for every three writes";
  EXPECT_LE(store_.CountDedupRecords("id"), 40u);
}

TEST_F(DedupEvictionTest, RevisionWithoutKeyChangesSurvivesRestartAndCanBeCompacted) {
  store_.Put("a", "old");
  store_.Flood(anonymous_user_, 3, DeleteMissingKey());
  ASSERT_EQ(store_.revision(), 3);
  ASSERT_TRUE(store_.engine().Flush().ok());
  store_.Reopen();
  EXPECT_EQ(store_.Put("a", "new").revision, 4);
  EXPECT_EQ(store_.Compact(3), Error::kNone);
  EXPECT_EQ(store_.Get("a", 3)[0].value, "old");
  EXPECT_TRUE(store_.machine().Hash().ok());
}

TEST_F(DedupEvictionTest, EvictsOnlyFromUserWithMostEntries) {
  store_.EnableAuthentication();
  for (int i = 0; i < 15; ++i) store_.Write("alice", absl::StrCat("1/", i), put_);
  store_.Flood("bob", 200, put_);
  for (int i = 0; i < 15; ++i) {
    EXPECT_TRUE(store_.Write("alice", absl::StrCat("1/", i), put_).is_duplicate) << i;
  }
  EXPECT_EQ(store_.Write("alice", "1/unused", put_).error, Error::kNone);
  EXPECT_EQ(store_.Write("bob", "1/unused", put_).error, Error::kRequestIdTooOld);
}

TEST_F(DedupEvictionTest, OtherUsersCannotCauseFreshIdToBeRejected) {
  store_.EnableAuthentication();
  store_.Flood("alice", 100, DeleteMissingKey());
  const Revision seen_revision = store_.revision();
  for (int i = 0; i < 20; ++i) {
    const std::string user = absl::StrCat("user", i);
    store_.AddAdmin(user);
    store_.Flood(user, 30, i % 2 == 0 ? Request(put_) : Request(DeleteMissingKey()));
  }
  EXPECT_LT(store_.CountDedupRecords("id"), 21u * 8);
  EXPECT_EQ(store_.Write("alice", store_.NewRequestId(seen_revision), put_).error, Error::kNone);
}

TEST_F(DedupEvictionTest, EvictsAllRecordsOfDeletedUsersFirst) {
  store_.Put("large", std::string(200, 'x'));
  store_.EnableAuthentication();
  store_.Flood("alice", 5, WriteTxnThatReads("large"));
  store_.Apply(OpenSessionRequest(), {.principal = DedupStore::PrincipalFor("alice")});
  store_.ChangeAuth(DeleteUser{"alice"});
  store_.Flood("bob", 40, DeleteMissingKey());
  EXPECT_EQ(store_.CountDedupRecords("id"), 40u);
  EXPECT_EQ(store_.CountDedupRecords("account"), 1u);
  for (const char* kind : {"session", "response", "share"})
    EXPECT_EQ(store_.CountDedupRecords(kind), 0u);
}

TEST_F(DedupEvictionTest, KeepsLargeResponseWhenAnotherUserFloodsTable) {
  store_.Put("large", std::string(900, 'x'));
  store_.EnableAuthentication();
  const std::string first_result = Text(store_.Write("alice", "2/x", WriteTxnThatReads("large")));
  store_.Flood("bob", 20, WriteTxnThatReads("large"));
  EXPECT_EQ(store_.CountDedupRecords("response"), 4u);
  EXPECT_EQ(Text(store_.Write("alice", "2/x", WriteTxnThatReads("large"))), first_result);
}

TEST_F(DedupEvictionTest, KeepsLargeResponseWhenAnotherAnonymousClientFloodsTable) {
  store_.Put("large", std::string(900, 'x'));
  const auto write = [&](uint8_t client, const std::string& id) {
    return store_.Apply(WriteTxnThatReads("large"), {.request_id = id, .client_hash = client});
  };
  const std::string first_result = Text(write(1, "2/x"));
  for (int i = 0; i < 20; ++i) write(255, store_.NewRequestId(2));
  EXPECT_EQ(Text(write(3, "2/x")), first_result)
      << "a retry on another connection should get the stored response";
}

// A user's request IDs contain the revision from that user's last response, even if that revision
// is far behind the current one.
TEST_F(DedupEvictionTest, RandomRetriesExecuteOnceRegardlessOfBatching) {
  store_.Put("large", std::string(300, 'x'));
  DedupStore batched_store;
  batched_store.Put("large", std::string(300, 'x'));
  store_.EnableAuthentication();
  batched_store.EnableAuthentication();

  Random random(1);
  const std::vector<std::string> users = {"alice", "alice", "alice", "bob", "root"};
  std::map<std::string, Revision> seen_revisions = {{"alice", 1}, {"bob", 1}, {"root", 1}};
  std::vector<std::string> commands;
  std::vector<std::string> results;
  for (int i = 0; i < 1500; ++i) {
    const std::string& user = users[random.Below(users.size())];
    const bool is_retry = i > 0 && random.Chance(0.3);
    const Request request = random.Chance(0.2) ? Request(PutRequest{.key = absl::StrCat(i)})
                                               : WriteTxnThatReads("large");
    commands.push_back(
        is_retry ? commands[random.Below(commands.size())]
                 : EncodeCommand(request, {.request_id = store_.NewRequestId(seen_revisions[user]),
                                           .principal = DedupStore::PrincipalFor(user)}));
    const Result result = store_.ApplyEncoded({commands.back()})[0];
    results.push_back(Text(result));
    if (is_retry) {
      ASSERT_TRUE(result.is_duplicate || result.error == Error::kRequestIdTooOld) << i;
    } else {
      ASSERT_EQ(result.error, Error::kNone) << i;
      seen_revisions[user] = result.revision;
    }
  }
  const std::vector<Result> batch_results =
      batched_store.ApplyEncoded({commands.begin(), commands.end()});
  for (size_t i = 0; i < results.size(); ++i) ASSERT_EQ(Text(batch_results[i]), results[i]) << i;
}

}  // namespace
}  // namespace synod::kv
