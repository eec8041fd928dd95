#include "services/store/kv/shard/import.h"

#include <string>
#include <utility>
#include <vector>

#include "common/base/status_macros.h"
#include "services/store/kv/shard/import_key.h"

namespace synod::kv {

absl::Status ImportKey(WriteSet& writes, const shardpb::Import::Key& imported,
                       const ClusterVersionRules& rules) {
  const std::string& key = imported.key();
  std::string bytes;
  ASSIGN_OR_RETURN(const bool found, writes.GetNewest(key, &bytes));
  if (found) {
    NewestRecord current;
    if (!DecodeNewest(bytes, &current)) return CorruptRecordError("version record", key);
    writes.EraseNewest(key, current.version);
  }
  Version version = FromImportKey(imported);
  if (!version.is_live()) return absl::OkStatus();

  writes.ImportValue(version, rules);
  writes.PutNewest(key, nullptr, {version, {}});
  return absl::OkStatus();
}

absl::Status PurgeKeys(WriteSet& writes, const Span& span, Revision compact_revision) {
  std::vector<std::pair<std::string, Version>> records;
  absl::Status decode_status;
  const auto select = [&](absl::string_view key, absl::string_view bytes) {
    NewestRecord newest;
    if (!DecodeNewest(bytes, &newest)) {
      decode_status = CorruptRecordError("version record", key);
      return false;
    }
    newest.version.value = {};
    const VersionLifetime lifetime{
        newest.version, FindDeletionPosition(writes.buckets().DeletionsAt(key), newest.version)};
    if (lifetime.dead_since() == Position() || lifetime.dead_since().revision > compact_revision)
      records.emplace_back(key, newest.version);
    return true;
  };
  RETURN_IF_ERROR(writes.WalkNewest(span.lower, span.upper, select));
  RETURN_IF_ERROR(decode_status);
  for (const auto& [key, version] : records) writes.EraseNewest(key, version);
  return absl::OkStatus();
}

}  // namespace synod::kv
