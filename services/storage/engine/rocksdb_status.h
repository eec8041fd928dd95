// Conversion from rocksdb::Status to absl::Status.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_STATUS_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_STATUS_H_

#include <rocksdb/status.h>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"

namespace synod::storage {

// Converts `status` and prefixes its message with `operation`. Corruption maps to DataLoss, a full
// disk to ResourceExhausted, and any other I/O error to Internal.
absl::Status FromRocksdb(const rocksdb::Status& status, absl::string_view operation);

// Like FromRocksdb(), but also maps EIO and a missing file to DataLoss, because data that cannot be
// read is effectively lost. Other I/O errors (too many open files, out of memory) may be transient
// and must not cause data to be discarded.
absl::Status FromRocksdbRead(const rocksdb::Status& status, absl::string_view operation);

// Like FromRocksdb(), but for opening the database in `dir`. Returns FailedPrecondition if the
// database is locked or has an unsupported layout.
absl::Status FromRocksdbOpen(const rocksdb::Status& status, absl::string_view dir);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_STATUS_H_
