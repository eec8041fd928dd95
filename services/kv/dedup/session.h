// The record of one client session (Ongaro, "Consensus: Bridging Theory and Practice", section
// 6.3). It holds the results of the writes that the session's owner may still retry. Internal to
// this directory.
//
// All entries are kept encoded in a single string. Adding an entry therefore does not require
// decoding the other entries or creating another record in the storage engine. A batch of commands
// writes the session's record only once.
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
  // Returns the encoded DedupEntry (records.h) for `sequence`, if there is one. The returned view
  // is valid until the record changes.
  std::optional<absl::string_view> Find(int64_t sequence) const;

  void ForEach(absl::FunctionRef<void(int64_t sequence, absl::string_view entry)> visit) const;

  // Precondition: `sequence` is at least first_incomplete_sequence and has no entry.
  void Add(int64_t sequence, absl::string_view entry);

  // Raises first_incomplete_sequence to `sequence` and removes all entries with lower sequence
  // numbers. Calls `on_release` for each removed entry.
  void ReleaseBelow(int64_t sequence, absl::FunctionRef<void(absl::string_view entry)> on_release);

  static void Fields(auto& codec, auto& session) {
    codec.Number(session.secret);
    codec.Number(session.last_use);
    codec.Number(session.first_incomplete_sequence);
    codec.Bytes(session.entries);
  }

  int64_t secret = 0;    // random value that every write in the session must present
  int64_t last_use = 0;  // logical time of the last use (a value of DedupTotals::counter)
  // The highest SessionWrite::first_incomplete_sequence received so far. The client never retries a
  // write with a lower sequence number.
  int64_t first_incomplete_sequence = 0;
  std::string entries{};  // concatenated pairs of sequence number and length-prefixed entry
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_DEDUP_SESSION_H_
