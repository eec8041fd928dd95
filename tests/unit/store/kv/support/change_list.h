// A ChangeReader that collects changes as text.
#ifndef SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_CHANGE_LIST_H_
#define SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_CHANGE_LIST_H_

#include <cstdint>
#include <limits>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "services/store/kv/read/changes.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::kv {

struct ChangeList final : public ChangeReader {
  Interest InterestIn(Revision, absl::string_view key, bool) override {
    if (!absl::StartsWith(key, prefix)) return Interest::kNone;
    if (remaining_changes == 0) return Interest::kStop;
    --remaining_changes;
    return wants_prev_kv ? Interest::kChangeWithPrevKv : Interest::kChange;
  }
  bool WantsBulkDelete(Revision, absl::string_view, absl::string_view) override {
    ++bulk_delete_count;
    return wants_bulk_deletes;
  }
  void OnChange(const Change& change) override { changes.push_back(Text(change)); }

  std::string prefix{};  // Only keys with this prefix are collected.
  bool wants_prev_kv = true;
  bool wants_bulk_deletes = true;
  uint64_t remaining_changes = std::numeric_limits<uint64_t>::max();  // Reading stops at 0.
  int bulk_delete_count = 0;  // Number of calls to WantsBulkDelete().
  std::vector<std::string> changes{};
};

}  // namespace synod::kv

#endif  // SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_CHANGE_LIST_H_
