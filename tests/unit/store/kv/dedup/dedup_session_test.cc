// Tests client sessions, which deduplicate writes by sequence number. A write in a session must
// execute only once. Each write also carries the lowest sequence number that the client may still
// retry (first_incomplete_sequence). The session discards the results of all writes below that
// number.
#include <gtest/gtest.h>

#include <random>
#include <string>
#include <vector>

#include "services/store/kv/dedup/session_cache.h"
#include "tests/unit/store/kv/support/dedup_store.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::kv {
namespace {

constexpr auto kSlots = static_cast<int64_t>(etcd::kSessionSlots);

class SessionTest : public ::testing::Test {
 protected:
  struct Session {
    std::string user;
    int64_t id = 0;
    int64_t secret = 0;
  };

  Session OpenSession(const std::string& user = DedupStore::kAnonymous) {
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

  // Stores a record that makes any command fail if the command decodes it.
  void StoreUndecodableRecord(const std::string& key) {
    const auto batch = store_.engine().NewBatch();
    batch->Put(storage::Column::kMeta, key, "?");
    ASSERT_TRUE(store_.engine().Write(*batch).ok());
  }

  DedupStore store_;
};

TEST_F(SessionTest, OutOfOrderWritesExecuteOnce) {
  const Session session = OpenSession();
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
  const Session session = OpenSession();
  Write(session, 0, 0);
  Write(session, 2, 2);
  EXPECT_EQ(Write(session, 0, 0).error, Error::kRequestIdTooOld);
  EXPECT_EQ(Write(session, 1, 0).error, Error::kRequestIdTooOld)
      << "the client abandoned this write";
  EXPECT_EQ(store_.Get("a")[0].version, 2);
}

TEST_F(SessionTest, DiscardsResultsOfCompletedWrites) {
  store_.Put("large", std::string(500, 'x'));
  const Session session = OpenSession();
  for (int i = 0; i < 200; ++i) {
    ASSERT_EQ(Write(session, i * kSlots, i * kSlots, WriteTxnThatReads("large")).error,
              Error::kNone)
        << i;
  }
  EXPECT_EQ(store_.CountDedupRecords("session"), 1u);
  EXPECT_EQ(store_.CountDedupRecords("response"), 1u);
  EXPECT_EQ(store_.CountDedupRecords("id"), 0u);
  EXPECT_EQ(store_.revision(), 2) << "a write that changes no key should not advance the revision";
}

TEST(SessionCacheTest, ReturnsRecordOnlyForMatchingEncoding) {
  SessionCache cache;
  cache.Put(1, "old", {.secret = 7});
  EXPECT_FALSE(cache.Take(1, "new").has_value());
  cache.Put(1, "new", {.secret = 8});
  EXPECT_FALSE(cache.Take(2, "new").has_value());
  EXPECT_EQ(cache.Take(1, "new").value_or(SessionRecord()).secret, 8);
  EXPECT_FALSE(cache.Take(1, "new").has_value());
}

TEST(SessionCacheTest, KeepsOldSessionThatIsStillInUse) {
  SessionCache cache;
  for (int64_t id = 2; id < 1000; ++id) cache.Put(id, "idle", {.last_use = id});
  cache.Put(1, "busy", {.last_use = 1000});
  EXPECT_TRUE(cache.Take(1, "busy").has_value());
  EXPECT_FALSE(cache.Take(2, "idle").has_value());
}

TEST(DefaultDedupLimitsTest, RetryReturnsPreviousValueOfMaximumRequestSize) {
  DedupStore store((DedupLimits()));
  const std::string large_value(1536 << 10, 'x');
  store.Put("a", large_value);
  const int64_t id = std::get<OpenSessionResponse>(store.Apply(OpenSessionRequest{1}).response).id;
  const CommandHeader header{.session = SessionWrite{id, 1, 0, 0}};
  ASSERT_EQ(store.Apply(PutWithPrevKv("a"), header).error, Error::kNone);

  const Result retry = store.Apply(PutWithPrevKv("a"), header);
  ASSERT_EQ(retry.error, Error::kNone);
  EXPECT_TRUE(retry.is_duplicate);
  const DeferredRead& read = std::get<PutResponse>(retry.response).deferred;
  ASSERT_NE(read, nullptr);
  EXPECT_TRUE(store.Range(*read).kvs.at(0).value == large_value);
}

TEST_F(SessionTest, LaterWriteInSameSlotFencesDelayedAttempt) {
  const Session session = OpenSession();
  EXPECT_EQ(Write(session, 1 + 2 * kSlots, 0).error, Error::kNone);
  EXPECT_EQ(Write(session, 1 + kSlots, 0).error, Error::kRequestIdTooOld);
  EXPECT_EQ(Write(session, 0, 0).error, Error::kNone) << "other slots are not affected";
  EXPECT_EQ(store_.Get("a")[0].version, 2);
}

TEST_F(SessionTest, HandlesExtremeSequenceNumbers) {
  const Session session = OpenSession();
  EXPECT_EQ(Write(session, INT64_MIN, INT64_MIN).error, Error::kRequestIdTooOld);
  EXPECT_EQ(Write(session, 1, 2).error, Error::kRequestIdTooOld);
  EXPECT_EQ(Write(session, INT64_MAX, INT64_MIN).error, Error::kNone);
}

TEST_F(SessionTest, DelayedAttemptOfRejectedWriteDoesNotExecute) {
  const Session session = OpenSession();
  const PutRequest leased_put{.key = "a", .lease = 9};
  EXPECT_EQ(Write(session, 0, 0, leased_put).error, Error::kLeaseNotFound);
  store_.Apply(LeaseGrantRequest{.id = 9, .ttl = 60});
  EXPECT_EQ(Write(session, 0, 0, leased_put).error, Error::kLeaseNotFound);
  EXPECT_TRUE(store_.Get("a").empty());
}

TEST_F(SessionTest, RequiresMatchingPrincipalAndSecret) {
  store_.EnableAuthentication();
  const Session alice = OpenSession("alice");
  OpenSession("bob");
  EXPECT_EQ(Write({"bob", alice.id, alice.secret}, 0, 0).error, Error::kSessionNotFound);
  EXPECT_EQ(Write({"alice", alice.id, alice.secret + 1}, 0, 0).error, Error::kSessionNotFound);
  EXPECT_EQ(store_.Apply(OpenSessionRequest()).error, Error::kUserEmpty);
  EXPECT_EQ(store_.revision(), 1);
}

TEST_F(SessionTest, ChecksPermissionsOnlyWhenWriteFirstExecutes) {
  store_.EnableAuthentication();
  const Session session = OpenSession("alice");
  const std::string first_result = Text(Write(session, 0, 0));
  store_.ChangeAuth(RevokeRole{"alice", "root"});
  EXPECT_EQ(Write(session, 1, 0).error, Error::kPermissionDenied);
  EXPECT_EQ(Text(Write(session, 0, 0)), first_result);
}

TEST_F(SessionTest, EvictsLeastRecentlyUsedSessionPermanently) {
  const Session active_session = OpenSession();
  const Session idle_session = OpenSession();
  Write(idle_session, 0, 0);
  OpenSession();
  Write(active_session, 0, 0);
  EXPECT_NE(OpenSession().id, idle_session.id)
      << "session IDs are not reused, even with the same secret";
  EXPECT_EQ(Write(idle_session, 0, 0).error, Error::kSessionNotFound);
  EXPECT_TRUE(Write(active_session, 0, 0).is_duplicate);
  EXPECT_EQ(store_.Get("a")[0].version, 2);
}

TEST_F(SessionTest, SurvivesFloodOfRequestIdWritesAndOtherUsersSessions) {
  store_.EnableAuthentication();
  const Session session = OpenSession("alice");
  Write(session, 0, 0);
  store_.Flood("alice", 100, DeleteMissingKey());
  for (int i = 0; i < 10; ++i) {
    const Session flooding_session = OpenSession("bob");
    for (int sequence = 0; sequence < 30; ++sequence) Write(flooding_session, sequence, 0);
  }
  EXPECT_TRUE(Write(session, 0, 0).is_duplicate);
  EXPECT_LE(store_.CountDedupRecords("session"), 2u)
      << "results stored in sessions should count toward the table's entry limit";
}

TEST_F(SessionTest, RepeatedEvictionDoesNotScanSessions) {
  for (int i = 0; i <= kSmallDedupLimits.max_sessions_per_principal; ++i) OpenSession();
  StoreUndecodableRecord(SessionKey(/*account=*/1, /*session=*/1000));
  for (int i = 0; i < 20; ++i) EXPECT_EQ(Write(OpenSession(), 0, 0).error, Error::kNone);
}

TEST_F(SessionTest, RepeatedEvictionDoesNotScanAccounts) {
  store_.EnableAuthentication();
  store_.Flood("alice", 100, DeleteMissingKey());
  StoreUndecodableRecord(AccountKey("carol"));
  store_.Flood("bob", 100, DeleteMissingKey());
}

// Applies a fixed workload that causes every kind of eviction, including ties within a slot.
// Returns a hash of the table's records after each slot.
uint64_t HashOfEvictionWorkload(int slots_per_restart) {
  DedupStore store;
  store.EnableAuthentication();
  std::mt19937 random(1);
  const std::string users[] = {"root", "alice", "bob"};
  int64_t newest_session = 0;
  uint64_t hash = 0;
  for (int slot = 1; slot <= 2000; ++slot) {
    std::vector<std::string> commands(1 + random() % 8);
    for (std::string& command : commands) {
      CommandHeader header{.principal = DedupStore::PrincipalFor(users[random() % 3])};
      Request request = DeleteMissingKey();
      if (const auto choice = random() % 8; choice == 0) {
        request = OpenSessionRequest{1};
      } else if (choice == 1) {
        header.request_id = store.NewRequestId(store.revision());
      } else {
        header.session = SessionWrite{newest_session - static_cast<int64_t>(random() % 8), 1,
                                      slot * kSlots + static_cast<int64_t>(random() % 8), 0};
      }
      command = EncodeCommand(request, header);
    }
    for (const Result& result : store.ApplyEncoded({commands.begin(), commands.end()})) {
      if (const auto* open = std::get_if<OpenSessionResponse>(&result.response))
        newest_session = open->id;
    }
    for (const char* user : {"bob", "alice"}) {
      if (random() % 50 != 0) continue;
      store.ChangeAuth(DeleteUser{user});
      store.AddAdmin(user);
    }
    if (slot % slots_per_restart == 0) {
      EXPECT_TRUE(store.engine().Flush().ok());
      store.Reopen();
    }
    const auto it = store.engine().NewIterator(storage::Column::kMeta, "kv.dedup.", "kv.dedup/");
    for (it->SeekToFirst(); it->Valid(); it->Next()) {
      for (const char byte : absl::StrCat(it->key(), it->value()))
        hash = hash * 131 + static_cast<uint8_t>(byte);
    }
  }
  return hash;
}

// Members that run different releases must evict the same entries.
TEST(EvictionOrderTest, MatchesFirstReleaseRegardlessOfRestarts) {
  constexpr uint64_t kHashInFirstRelease = 14761552139091260208u;
  for (const int slots_per_restart : {1, 37, 2000}) {
    EXPECT_EQ(HashOfEvictionWorkload(slots_per_restart), kHashInFirstRelease) << slots_per_restart;
  }
}

}  // namespace
}  // namespace synod::kv
