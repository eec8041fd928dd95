#include "services/storage/engine/rocksdb_status.h"

#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"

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

rocksdb::IOStatus ToRocksdb(const absl::Status& status) {
  if (status.ok()) return rocksdb::IOStatus::OK();
  const std::string message(status.message());
  if (absl::IsNotFound(status)) return rocksdb::IOStatus::PathNotFound(message);
  if (absl::IsResourceExhausted(status)) return rocksdb::IOStatus::NoSpace(message);
  rocksdb::IOStatus error = rocksdb::IOStatus::IOError(message);
  error.SetDataLoss(absl::IsDataLoss(status));
  return error;
}

absl::Status FromRocksdb(const rocksdb::Status& status, absl::string_view operation) {
  if (status.ok()) return absl::OkStatus();
  const std::string message = absl::StrCat("engine: ", operation, ": ", status.ToString());
  if (rocksdb::status_to_io_status(rocksdb::Status(status)).GetDataLoss())
    return WithIoErrorClass(absl::DataLossError(message), IoErrorClass::kDevice);
  // RocksDB's status keeps no other class of a failed call.
  const IoErrorClass error_class = status.IsNoSpace()   ? IoErrorClass::kSpace
                                   : status.IsIOError() ? IoErrorClass::kOther
                                                        : IoErrorClass::kNone;
  return WithIoErrorClass({ToStatusCode(status), message}, error_class);
}

absl::Status FromRocksdbRead(const rocksdb::Status& status, absl::string_view operation) {
  absl::Status converted = FromRocksdb(status, operation);
  return status.IsPathNotFound() ? absl::DataLossError(converted.message()) : converted;
}

absl::Status FromRocksdbOpen(const rocksdb::Status& status, const absl::Status& failed_call,
                             absl::string_view dir) {
  if (!failed_call.ok()) {
    return WithMessage(failed_call,
                       absl::StrCat("engine: open ", dir, ": ", failed_call.message()));
  }
  if (status.IsInvalidArgument()) {
    return absl::FailedPreconditionError(absl::StrCat(
        "engine: ", dir, " has an unsupported layout; use the Synod version that created it (",
        status.ToString(), ")"));
  }
  const absl::Status converted = FromRocksdbRead(status, absl::StrCat("open ", dir));
  // CURRENT has no checksum, so damage can make it name a manifest that does not exist.
  return status.IsNotFound() ? absl::DataLossError(converted.message()) : converted;
}

}  // namespace synod::storage
