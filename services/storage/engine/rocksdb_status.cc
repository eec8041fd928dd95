#include "services/storage/engine/rocksdb_status.h"

#include <cerrno>
#include <cstring>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"

namespace synod::storage {
namespace {

absl::StatusCode ToStatusCode(const rocksdb::Status& status) {
  switch (status.code()) {
    case rocksdb::Status::kOk:
      return absl::StatusCode::kOk;
    case rocksdb::Status::kNotFound:
      return absl::StatusCode::kNotFound;
    case rocksdb::Status::kCorruption:
      return absl::StatusCode::kDataLoss;
    case rocksdb::Status::kInvalidArgument:
      return absl::StatusCode::kInvalidArgument;
    case rocksdb::Status::kNotSupported:
      return absl::StatusCode::kUnimplemented;
    case rocksdb::Status::kIOError:
      return status.IsNoSpace() ? absl::StatusCode::kResourceExhausted
                                : absl::StatusCode::kInternal;
    default:
      return absl::StatusCode::kInternal;
  }
}

}  // namespace

absl::Status FromRocksdb(const rocksdb::Status& status, absl::string_view operation) {
  if (status.ok()) return absl::OkStatus();
  return absl::Status(ToStatusCode(status),
                      absl::StrCat("engine: ", operation, ": ", status.ToString()));
}

absl::Status FromRocksdbRead(const rocksdb::Status& status, absl::string_view operation) {
  absl::Status converted = FromRocksdb(status, operation);
  const bool is_eio =
      status.IsIOError() && absl::StrContains(status.ToString(), std::strerror(EIO));
  return is_eio || status.IsPathNotFound() ? absl::DataLossError(converted.message()) : converted;
}

absl::Status FromRocksdbOpen(const rocksdb::Status& status, absl::string_view dir) {
  const std::string text = status.ToString();
  // Check whether the directory is locked. The first message below comes from the OS when another
  // process holds the lock. The second comes from RocksDB when this process holds it.
  if (status.IsIOError() && (absl::StrContains(text, "Resource temporarily unavailable") ||
                             absl::StrContains(text, "lock hold by current process"))) {
    return absl::FailedPreconditionError(absl::StrCat(
        "engine: ", dir, " is already open; stop the process that is using it or choose ",
        "another data directory (", text, ")"));
  }
  if (status.IsInvalidArgument()) {
    return absl::FailedPreconditionError(absl::StrCat(
        "engine: ", dir, " has an unsupported layout; use the Synod version that created it (",
        text, ")"));
  }
  const absl::Status converted = FromRocksdb(status, absl::StrCat("open ", dir));
  // CURRENT has no checksum, so damage can make it name a manifest that does not exist.
  const bool is_missing = status.IsPathNotFound() || status.IsNotFound();
  // Count only failed reads as damage, because a failed write says nothing about the stored data.
  const bool is_unreadable =
      absl::StrContains(text, std::strerror(EIO)) &&
      (absl::StrContains(text, "While pread") || absl::StrContains(text, "While reading"));
  return is_missing || is_unreadable ? absl::DataLossError(converted.message()) : converted;
}

}  // namespace synod::storage
