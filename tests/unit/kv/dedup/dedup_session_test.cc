// Tests that a write in a session executes only once, and that the session stores only the results
// of writes that the client may still retry.
#include <gtest/gtest.h>

#include <string>

#include "tests/unit/kv/support/dedup_store.h"
#include "tests/unit/kv/support/text.h"

namespace synod::kv {
namespace {

class SessionTest : public ::testing::Test {
 protected:
  struct Session {
    std::string user;
    int64_t id = 0;
    int64_t secret = 0;
  };

  Session Open(const std::string& user = DedupStore::kAnonymous) {
    constexpr int64_t kSecret = 0x5ec7e7;
    const Result result =
        store_.Apply(OpenSessionRequest{kSecret}, {.principal = DedupStore::PrincipalFor(user)});
    return {user, std::get<OpenSessionResponse>(result.response).id, kSecret};
  }

  Result Write(const Session& session, int64_t sequence, int64_t first_incomplete_sequence,
               const Request& request = PutWithPrevKv("a")) {
    return store_.Apply(request, {.principal = DedupStore::PrincipalFor(session.user),
                                  .session = SessionWrite{session.id, session.secret, sequence,
                                                          first_incomplete_sequence}});
  }

  DedupStore store_;
};

TEST_F(SessionTest, WritesInAnyOrderExecuteOnce) {
  const Session session = Open();
  const std::string second_result = Text(Write(session, 1, 0));
  const std::string first_result = Text(Write(session, 0, 0));
  ASSERT_TRUE(store_.engine().Flush().ok());
  store_.Reopen();
  EXPECT_EQ(Text(Write(session, 0, 0)), first_result);
  EXPECT_EQ(Text(Write(session, 1, 0)), second_result);
  EXPECT_EQ(Write(session, 1, 0, DeleteMissingKey()).error, Error::kRequestIdInUse);
  EXPECT_EQ(store_.Get("a")[0].version, 2);
}

TEST_F(SessionTest, RejectsDelayedAttemptBelowFirstIncompleteSequence) {
  const Session session = Open();
  Write(session, 0, 0);
  Write(session, 2, 2);
  EXPECT_EQ(Write(session, 0, 0).error, Error::kRequestIdTooOld);
  EXPECT_EQ(Write(session, 1, 0).error, Error::kRequestIdTooOld)
      << "the client abandoned this write";
  EXPECT_EQ(store_.Get("a")[0].version, 2);
}

TEST_F(SessionTest, ReleasedResultsTakeNoSpace) {
  store_.Put("large", std::string(500, 'x'));
  const Session session = Open();
  for (int i = 0; i < 200; ++i) {
    ASSERT_EQ(Write(session, i, i, ReadInWriteTxn("large")).error, Error::kNone) << i;
  }
  EXPECT_EQ(store_.CountDedupRecords("session"), 1u);
  EXPECT_EQ(store_.CountDedupRecords("response"), 1u);
  EXPECT_EQ(store_.CountDedupRecords("id"), 0u);
  EXPECT_EQ(store_.revision(), 2) << "sessions need no empty revisions";
}

TEST_F(SessionTest, RejectsSequenceBeyondWindow) {
  const Session session = Open();
  EXPECT_EQ(Write(session, kSessionWindow, 0).error, Error::kSessionWindowFull);
  EXPECT_EQ(Write(session, INT64_MAX, INT64_MIN).error, Error::kSessionWindowFull);
  EXPECT_EQ(Write(session, kSessionWindow, 1).error, Error::kNone);
}

TEST_F(SessionTest, DelayedAttemptOfRejectedWriteDoesNotExecute) {
  const Session session = Open();
  const PutRequest leased_put{.key = "a", .lease = 9};
  EXPECT_EQ(Write(session, 0, 0, leased_put).error, Error::kLeaseNotFound);
  store_.Apply(LeaseGrantRequest{.id = 9, .ttl = 60});
  EXPECT_EQ(Write(session, 0, 0, leased_put).error, Error::kLeaseNotFound);
  EXPECT_TRUE(store_.Get("a").empty());
}

TEST_F(SessionTest, RequiresMatchingPrincipalAndSecret) {
  store_.EnableAuthentication();
  const Session alice = Open("alice");
  Open("bob");
  EXPECT_EQ(Write({"bob", alice.id, alice.secret}, 0, 0).error, Error::kSessionNotFound);
  EXPECT_EQ(Write({"alice", alice.id, alice.secret + 1}, 0, 0).error, Error::kSessionNotFound);
  EXPECT_EQ(store_.Apply(OpenSessionRequest()).error, Error::kUserEmpty);
  EXPECT_EQ(store_.revision(), 1);
}

TEST_F(SessionTest, AuthorizesWriteAtExecution) {
  store_.EnableAuthentication();
  const Session session = Open("alice");
  const std::string first_result = Text(Write(session, 0, 0));
  store_.ChangeAuth(RevokeRole{"alice", "root"});
  EXPECT_EQ(Write(session, 1, 0).error, Error::kPermissionDenied);
  EXPECT_EQ(Text(Write(session, 0, 0)), first_result);
}

TEST_F(SessionTest, EvictsLeastRecentlyUsedSessionPermanently) {
  const Session active = Open();
  const Session idle = Open();
  Write(idle, 0, 0);
  Open();
  Write(active, 0, 0);
  EXPECT_NE(Open().id, idle.id) << "session IDs are not reused, even with the same secret";
  EXPECT_EQ(Write(idle, 0, 0).error, Error::kSessionNotFound);
  EXPECT_TRUE(Write(active, 0, 0).is_duplicate);
  EXPECT_EQ(store_.Get("a")[0].version, 2);
}

TEST_F(SessionTest, SurvivesRequestIdFloodAndOtherUsersSessionFlood) {
  store_.EnableAuthentication();
  const Session session = Open("alice");
  Write(session, 0, 0);
  store_.Flood("alice", 100, DeleteMissingKey());
  for (int i = 0; i < 10; ++i) {
    const Session flooding_session = Open("bob");
    for (int sequence = 0; sequence < 30; ++sequence) Write(flooding_session, sequence, 0);
  }
  EXPECT_TRUE(Write(session, 0, 0).is_duplicate);
  EXPECT_LE(store_.CountDedupRecords("session"), 2u)
      << "results in sessions count toward the limit";
}

}  // namespace
}  // namespace synod::kv
