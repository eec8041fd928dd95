// A Store with a very small deduplication table, and shorthands for writing as a user.
#ifndef SYNOD_TESTS_UNIT_KV_SUPPORT_DEDUP_STORE_H_
#define SYNOD_TESTS_UNIT_KV_SUPPORT_DEDUP_STORE_H_

#include <gtest/gtest.h>

#include <string>

#include "absl/strings/str_cat.h"
#include "tests/unit/kv/support/store.h"

namespace synod::kv {

inline constexpr DedupLimits kSmallDedupLimits{.entries = 40,
                                               .guaranteed_entries = 6,
                                               .eviction_batch = 2,
                                               .sessions_per_principal = 3,
                                               .max_response_bytes = 1000,
                                               .large_responses_bytes = 4000};

class DedupStore : public Store {
 public:
  // The user of a request while authentication is off.
  static constexpr char kAnonymous[] = "";

  explicit DedupStore(const DedupLimits& limits = kSmallDedupLimits) : Store({.dedup = limits}) {}

  // Identifies `user` with credentials that are always current.
  static Principal As(const std::string& user) { return {user, 1'000'000}; }

  Result Write(const std::string& user, const std::string& request_id, const Request& request) {
    return Apply(request, {.request_id = request_id, .principal = As(user)});
  }

  // Returns a request ID that was not used before, built from `seen`.
  std::string NewId(Revision seen) { return absl::StrCat(seen, "/new-", ++ids_); }

  // Sends `count` successful writes, each with a new ID built from the current revision.
  void Flood(const std::string& user, int count, const Request& request) {
    for (int i = 0; i < count; ++i) {
      ASSERT_EQ(Write(user, NewId(revision()), request).error, Error::kNone) << i;
    }
  }

  void ChangeAuth(const AuthChange& change) {
    ASSERT_EQ(Apply(AuthRequest{change}, {.principal = As("root")}).error, Error::kNone);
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

  size_t Records(const std::string& kind) {
    return RecordsIn(storage::Column::kMeta, absl::StrCat("kv.dedup.", kind, "."));
  }

 private:
  int ids_ = 0;
};

inline PutRequest PutWithPrevious(const std::string& key) {
  return {.key = key, .value = "new", .prev_kv = true};
}

// Does not advance the revision.
inline DeleteRangeRequest DeleteMissingKey() {
  return {.key = "missing"};
}

// Returns the value of `key`, and does not advance the revision.
inline TxnRequest ReadInWriteTxn(const std::string& key) {
  return {.success = {RangeRequest{.key = key}, DeleteMissingKey()}};
}

}  // namespace synod::kv

#endif  // SYNOD_TESTS_UNIT_KV_SUPPORT_DEDUP_STORE_H_
