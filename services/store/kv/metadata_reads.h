// Lookups in the records that the store keeps beside the keys. None of them scans keys, so they
// cannot be canceled.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_STORE_KV_METADATA_READS_H_
#define SYNOD_SERVICES_STORE_KV_METADATA_READS_H_

#include <cstdint>
#include <optional>

#include "services/store/kv/read_view.h"

namespace synod::kv {

// Looks up `command` in the deduplication table (dedup/lookup.h). Returns the stored result or a
// deduplication error, or nullopt if the write has not executed yet. Precondition:
// command.header.is_deduplicated().
ReadResult<std::optional<Result>> FindRetryResult(const ReadView& view, const Command& command);

// Returns the expiry of a login (auth/logins.h) in Unix seconds. It is at least `signed_expiry`.
ReadResult<int64_t> FindLoginExpiry(const ReadView& view, absl::string_view user,
                                    int64_t signed_expiry);

// Returns the backup that was reported last, or an empty record if there is none.
enum class BackupKind { kAny, kContinuous };
ReadResult<BackupRecord> LastBackup(const ReadView& view, BackupKind kind = BackupKind::kAny);

// Returns roughly how many records of deleted keys a scan of `range` steps over on this replica.
// Does not read from the engine.
int64_t DeadKeysIn(const ReadView& view, KeyRange range, bool is_historical);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_METADATA_READS_H_
