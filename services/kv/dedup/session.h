// The record of one client session (Ongaro, "Consensus: Bridging Theory and Practice", section
// 6.3): the results of the writes that the session's owner may still retry. Internal to this
// directory.
//
// The entries stay encoded in one string. A write therefore neither decodes the other entries nor
// adds an engine record, and a batch writes the session once.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_KV_DEDUP_SESSION_H_
#define SYNOD_SERVICES_KV_DEDUP_SESSION_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/strings/string_view.h"

namespace synod::kv {

struct SessionRecord {
  // Returns the encoded DedupEntry of a write, valid until the record changes.
  std::optional<absl::string_view> Find(int64_t sequence) const;

  void ForEach(absl::FunctionRef<void(int64_t sequence, absl::string_view entry)> visit) const;

  // Precondition: `sequence` is at least first_needed and has no entry.
  void Add(int64_t sequence, absl::string_view entry);

  // Raises first_needed to `sequence` and removes the entries with lower sequence numbers. Calls
  // `on_release` for each removed entry.
  void ReleaseBelow(int64_t sequence, absl::FunctionRef<void(absl::string_view entry)> on_release);

  static void Fields(auto& codec, auto& session) {
    codec.Number(session.secret);
    codec.Number(session.last_use);
    codec.Number(session.first_needed);
    codec.Bytes(session.entries);
  }

  int64_t secret = 0;
  int64_t last_use = 0;  // value of DedupTotals::counter at the last use
  // The highest SessionWrite::first_incomplete_sequence received so far.
  int64_t first_needed = 0;
  std::string entries{};  // concatenated pairs of sequence number and length-prefixed entry
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_DEDUP_SESSION_H_
