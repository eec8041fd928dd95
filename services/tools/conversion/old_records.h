// Decodes the records of release 1.1.0 whose encoding differs from today's (kv/mvcc/format.h).
//
// 1.1.0 has a fixed-width and a compact encoding of versions. It also has three places for a value:
// the value log, the record itself, and a fourth column. The last two remain from its cluster
// versions 1 and 2, at which every new or restored cluster started.
//
// The decoders return false for malformed input. Decoded string views point into the input.
#ifndef SYNOD_SERVICES_TOOLS_CONVERSION_OLD_RECORDS_H_
#define SYNOD_SERVICES_TOOLS_CONVERSION_OLD_RECORDS_H_

#include "absl/strings/string_view.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::conversion {

// In these structs, a value position is set if the value is in the fourth column. Its key there is
// HistoryKey(position, user key).
struct OldNewestRecord {
  kv::NewestRecord record;
  kv::Position value_position;
};
struct OldHistoryRecord {
  kv::HistoryRecord record;  // A put may lack `written`.
  kv::Position written_value_position;
  kv::Position replaced_value_position;
};

bool DecodeOldNewest(absl::string_view bytes, OldNewestRecord& newest);
bool DecodeOldHistory(absl::string_view bytes, OldHistoryRecord& history);

// `lost_revision` is nonzero if the member has lost the history up to that revision.
bool DecodeOldState(absl::string_view bytes, kv::State& state, kv::Revision& lost_revision);

}  // namespace synod::conversion

#endif  // SYNOD_SERVICES_TOOLS_CONVERSION_OLD_RECORDS_H_
