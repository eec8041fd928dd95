// Conversion between rocksdb::Status and absl::Status.
#ifndef SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_STATUS_H_
#define SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_STATUS_H_

#include <rocksdb/io_status.h>
#include <rocksdb/status.h>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"

namespace synod::storage {

// Converts the result of a file operation. A read error that AsDamage() (media.h) has converted
// gets RocksDB's data loss flag.
rocksdb::IOStatus ToRocksdb(const absl::Status& status);

// Converts `status` and prefixes its message with `operation`. Corruption maps to DataLoss, an
// error with the data loss flag to DataLoss with IoErrorClass::kDevice, a full disk to
// ResourceExhausted, and any other I/O error to Internal.
absl::Status FromRocksdb(const rocksdb::Status& status, absl::string_view operation);

// Like FromRocksdb(), but also maps a missing file to DataLoss.
absl::Status FromRocksdbRead(const rocksdb::Status& status, absl::string_view operation);

// Like FromRocksdbRead(), but for opening the database in `dir`. RocksDB reports some failed calls
// as corruption or as a wrong option, so `failed_call` takes precedence unless it is OK. Returns
// FailedPrecondition if the database has an unsupported layout.
absl::Status FromRocksdbOpen(const rocksdb::Status& status, const absl::Status& failed_call,
                             absl::string_view dir);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_ENGINE_ROCKSDB_STATUS_H_
