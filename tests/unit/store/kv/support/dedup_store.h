// A test Store with a very small table for deduplicating request IDs. Its helper methods send
// writes on behalf of a given user.
#ifndef SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_DEDUP_STORE_H_
#define SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_DEDUP_STORE_H_

#include <gtest/gtest.h>

#include <string>

#include "absl/strings/str_cat.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {

inline constexpr DedupLimits kSmallDedupLimits{.max_entries = 40,
                                               .guaranteed_entries = 6,
                                               .eviction_batch_size = 2,
                                               .max_sessions_per_principal = 3,
                                               .max_response_bytes = 1000,
                                               .max_total_large_response_bytes = 4000};

class DedupStore : public Store {
 public:
  // The user name for requests sent while authentication is disabled.
  static constexpr char kAnonymous[] = "";

  explicit DedupStore(const DedupLimits& limits = kSmallDedupLimits) : Store({.dedup = limits}) {}

  // Returns a principal for `user`, with an auth revision so high that it is never stale.
  static Principal PrincipalFor(const std::string& user) { return {user, 1'000'000}; }

  Result Write(const std::string& user, const std::string& request_id, const Request& request) {
    return Apply(request, {.request_id = request_id, .principal = PrincipalFor(user)});
  }

  // Returns a new request ID that embeds `seen_revision`, the last revision that the client saw.
  std::string NewRequestId(Revision seen_revision) {
    return absl::StrCat(seen_revision, "/new-", ++id_counter_);
  }

  // Sends `request` `count` times and expects every write to succeed. Each write has a new request
  // ID that embeds the current revision.
  void Flood(const std::string& user, int count, const Request& request) {
    for (int i = 0; i < count; ++i) {
      ASSERT_EQ(Write(user, NewRequestId(revision()), request).error, Error::kNone) << i;
    }
  }

  void ChangeAuth(const AuthChange& change) {
    ASSERT_EQ(Apply(AuthRequest{change}, {.principal = PrincipalFor("root")}).error, Error::kNone);
  }
  void AddAdmin(const std::string& user) {
    ChangeAuth(AddUser{user, "hash"});
    ChangeAuth(GrantRole{user, "root"});
  }
  // Adds the users root, alice and bob with the root role, and enables authentication.
  void EnableAuthentication() {
    for (const char* user : {"root", "alice", "bob"}) AddAdmin(user);
    ChangeAuth(EnableAuth{"key"});
  }

  size_t CountDedupRecords(const std::string& kind) {  // For the kinds, see kv/dedup/records.h.
    return CountRecords(storage::Column::kMeta, absl::StrCat("kv.dedup.", kind, "."));
  }

 private:
  int id_counter_ = 0;
};

inline PutRequest PutWithPrevKv(const std::string& key) {
  return {.key = key, .value = "new", .prev_kv = true};
}

// Returns a write request that changes nothing and does not advance the revision.
inline DeleteRangeRequest DeleteMissingKey() {
  return {.key = "missing"};
}

// Returns a transaction that reads `key`. It counts as a write but does not advance the revision.
inline TxnRequest WriteTxnThatReads(const std::string& key) {
  return {.success = {RangeRequest{.key = key}, DeleteMissingKey()}};
}

}  // namespace synod::kv

#endif  // SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_DEDUP_STORE_H_
