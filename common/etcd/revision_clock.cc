#include "common/etcd/revision_clock.h"

#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/base/bytes.h"
#include "common/base/sha256.h"

namespace synod::etcd {

std::string FormatCallerClock(const CallerClock& clock) {
  return absl::StrCat(clock.seen_revision, "/", clock.newest.revision, "/", clock.newest.tag);
}

CallerClock ParseCallerClock(absl::string_view text) {
  using Halves = std::pair<absl::string_view, absl::string_view>;
  const Halves seen_and_rest = absl::StrSplit(text, absl::MaxSplits('/', 1));
  const Halves newest = absl::StrSplit(seen_and_rest.second, absl::MaxSplits('/', 1));
  CallerClock clock;
  const bool is_valid = absl::SimpleAtoi(seen_and_rest.first, &clock.seen_revision) &&
                        absl::SimpleAtoi(newest.first, &clock.newest.revision) &&
                        absl::SimpleAtoi(newest.second, &clock.newest.tag);
  return is_valid ? clock : CallerClock();
}

// A keyed hash suffices instead of HMAC, because the message has a fixed length.
uint64_t SignRevision(absl::string_view key, int64_t revision) {
  std::string message;
  AppendFixed(message, static_cast<uint64_t>(revision));
  Sha256 hash;
  hash.Add(key);
  hash.Add(message);
  return ReadBigEndian<uint64_t>(hash.Finish());
}

}  // namespace synod::etcd
