#include "services/store/kv/read/key_history.h"

#include <string>

#include "common/base/status_macros.h"

namespace synod::kv {

absl::Status WalkKeyHistory(const Versions& versions, absl::string_view key, RevisionBounds bounds,
                            absl::FunctionRef<bool(const Version&)> visit) {
  std::string bytes;
  ASSIGN_OR_RETURN(bool found, versions.GetNewest(key, &bytes));
  if (!found) return absl::OkStatus();
  NewestRecord newest;
  if (!DecodeNewest(bytes, &newest)) return CorruptRecordError("version record", key);
  VersionLifetime current{
      newest.version, FindDeletionPosition(versions.buckets().DeletionsAt(key), newest.version)};
  for (Revision revision = bounds.revision; revision >= bounds.compact_revision;) {
    const ReadBound bound = ReadBoundAfter(revision);
    if (const Position start = current.version.position; start >= bound) {
      ASSIGN_OR_RETURN(found, FindOlderVersion(versions, key, start, bound, &current, &bytes));
      if (!found) break;
    }
    Version version = current.version;
    if (const Position end = current.dead_since(); end != Position() && end < bound) {
      // Whether a compacted deletion is still stored depends on the garbage collection.
      if (end.revision <= bounds.compact_revision) break;
      version = {.position = end};
    }
    if (!visit(version)) break;
    revision = version.mod_revision() - 1;
  }
  return absl::OkStatus();
}

}  // namespace synod::kv
