#include "services/kv/dedup/session.h"

#include <utility>

#include "common/base/bytes.h"

namespace synod::kv {

void SessionRecord::ForEach(
    absl::FunctionRef<void(int64_t sequence, absl::string_view entry)> visit) const {
  for (ByteReader reader(entries); !reader.done();) {
    const auto sequence = static_cast<int64_t>(reader.ReadFixed<uint64_t>());
    const absl::string_view entry = reader.ReadBytes();
    if (!reader.ok()) return;
    visit(sequence, entry);
  }
}

std::optional<absl::string_view> SessionRecord::Find(int64_t sequence) const {
  std::optional<absl::string_view> found;
  ForEach([&](int64_t entry_sequence, absl::string_view entry) {
    if (entry_sequence == sequence) found = entry;
  });
  return found;
}

void SessionRecord::Add(int64_t sequence, absl::string_view entry) {
  AppendFixed(entries, static_cast<uint64_t>(sequence));
  AppendBytes(entries, entry);
}

void SessionRecord::ReleaseBelow(int64_t sequence,
                                 absl::FunctionRef<void(absl::string_view entry)> on_release) {
  if (sequence <= first_incomplete_sequence) return;
  first_incomplete_sequence = sequence;
  const SessionRecord old_record{.entries = std::exchange(entries, {})};
  entries.reserve(old_record.entries.size());
  old_record.ForEach([&](int64_t entry_sequence, absl::string_view entry) {
    entry_sequence < sequence ? on_release(entry) : Add(entry_sequence, entry);
  });
}

}  // namespace synod::kv
