#include "services/kv/dedup/session.h"

#include <utility>

#include "common/base/bytes.h"

namespace synod::kv {

void SessionRecord::ForEach(
    absl::FunctionRef<void(int64_t sequence, absl::string_view entry)> visit) const {
  for (ByteReader reader(entries); !reader.done();) {
    const auto sequence = static_cast<int64_t>(reader.Fixed<uint64_t>());
    const absl::string_view entry = reader.Bytes();
    if (!reader.ok()) return;
    visit(sequence, entry);
  }
}

std::optional<absl::string_view> SessionRecord::Find(int64_t sequence) const {
  std::optional<absl::string_view> found;
  ForEach([&](int64_t number, absl::string_view entry) {
    if (number == sequence) found = entry;
  });
  return found;
}

void SessionRecord::Add(int64_t sequence, absl::string_view entry) {
  AppendFixed(entries, static_cast<uint64_t>(sequence));
  AppendBytes(entries, entry);
}

void SessionRecord::ReleaseBelow(int64_t sequence,
                                 absl::FunctionRef<void(absl::string_view entry)> released) {
  if (sequence <= first_needed) return;
  first_needed = sequence;
  const SessionRecord before{.entries = std::exchange(entries, {})};
  entries.reserve(before.entries.size());
  before.ForEach([&](int64_t number, absl::string_view entry) {
    number < sequence ? released(entry) : Add(number, entry);
  });
}

}  // namespace synod::kv
