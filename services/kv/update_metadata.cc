#include "services/kv/update_metadata.h"

#include <map>
#include <optional>
#include <string>
#include <utility>

namespace synod::kv {

RecordPage UpdateMetadataPage(const storage::EngineReader& reader, const RecordCursor& cursor,
                              RecordPage older, size_t max_bytes) {
  RecordPage page{.records = {}, .next_key = older.next_key, .applied = cursor.applied};
  // The old record of each key that may exist, unless the key may have been put since.
  std::map<std::string, std::optional<std::string>> candidates;
  for (auto& [key, bytes] : older.records) candidates[key] = std::move(bytes);
  size_t added_bytes = 0;
  for (const Span& whole : PrimaryMetaSpans()) {
    const Span span = Intersect(whole, {cursor.next_key.substr(1), page.next_key.substr(1)});
    if (span.empty()) continue;
    std::string next_key = char{kMetaSection} + span.lower;
    const auto it =
        reader.NewIteratorAfter(older.applied, storage::Column::kMeta, span.lower, span.upper);
    for (it->SeekToFirst(); it->Valid() && added_bytes <= max_bytes; it->Next()) {
      next_key = char{kMetaSection} + std::string(it->key());
      candidates[next_key].reset();
      next_key.push_back('\0');
      added_bytes += next_key.size() + it->value().size();
    }
    if (it->Valid() || !it->status().ok()) page.next_key = next_key;
  }
  for (auto& [key, old_bytes] : candidates) {
    if (key >= page.next_key) break;
    std::string bytes;
    const absl::StatusOr<bool> found = reader.Get(storage::Column::kMeta, key.substr(1), &bytes);
    if (found.ok()) {
      if (*found) page.records.emplace_back(key, std::move(bytes));
    } else if (old_bytes && absl::IsDataLoss(found.status())) {
      // The newer files are readable, so the lookup would have stopped at a delete.
      page.records.emplace_back(key, *std::move(old_bytes));
    } else {
      page.next_key = key;
    }
  }
  return page;
}

}  // namespace synod::kv
