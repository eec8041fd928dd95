#include "services/store/kv/read/descending.h"

#include <algorithm>
#include <deque>
#include <string>

#include "common/base/status_macros.h"

namespace synod::kv {
namespace {

constexpr size_t kMaxReversedBytes = 2 << 20;

// Returns the lower bound of the last bucket that starts before `upper`. An empty `upper` means no
// bound.
std::string LastBucketBefore(const Buckets& buckets, const std::string& upper) {
  // Most keys have no immediate predecessor, so start at a slightly smaller key.
  std::string key = upper;
  if (!key.empty() && key.back() == '\0') {
    key.pop_back();
  } else {
    if (!key.empty()) key.back() = static_cast<char>(static_cast<uint8_t>(key.back()) - 1);
    key.append(16, '\xff');
  }
  Span bucket = buckets.SpanAt(key);
  while (!bucket.upper.empty() && (upper.empty() || bucket.upper < upper))
    bucket = buckets.SpanAt(bucket.upper);
  return bucket.lower;
}

struct ReversedKey {
  size_t bytes() const { return sizeof(ReversedKey) + key.size() + value.size(); }

  std::string key;
  std::string value;  // replaces `version.value`
  Version version;
};

}  // namespace

absl::Status WalkLiveKeysDescending(const Versions& versions, Span span, ReadBound read_bound,
                                    VersionVisitor visit) {
  while (!span.empty()) {
    const Span window{std::max(span.lower, LastBucketBefore(versions.buckets(), span.upper)),
                      span.upper};
    std::deque<ReversedKey> keys;
    size_t bytes = 0;
    bool has_whole_window = true;
    const auto collect = [&](absl::string_view key, const Version& version) {
      keys.push_front({std::string(key), std::string(version.value), version});
      bytes += keys.front().bytes();
      for (; bytes > kMaxReversedBytes && keys.size() > 1; keys.pop_back()) {
        bytes -= keys.back().bytes();
        has_whole_window = false;
      }
      return true;
    };
    RETURN_IF_ERROR(WalkLiveKeysInSpan(versions, window, {.read_bound = read_bound}, collect));
    for (ReversedKey& entry : keys) {
      entry.version.value = entry.value;
      if (!visit(entry.key, entry.version)) return absl::OkStatus();
    }
    span.upper = has_whole_window ? window.lower : keys.back().key;
    if (span.upper.empty()) break;
  }
  return absl::OkStatus();
}

}  // namespace synod::kv
