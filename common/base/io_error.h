// Converts the errno of a failed file operation to a status that carries the class of its cause.
//
// A read has three results. The data is present, the data is absent (kNotFound), or the result is
// unknown (every other class). An unknown result must never lead to a step that deletes data or
// advises deleting it, because the error may end, and may affect all members at once.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_COMMON_BASE_IO_ERROR_H_
#define SYNOD_COMMON_BASE_IO_ERROR_H_

#include <unistd.h>

#include <cerrno>
#include <cstdint>
#include <string>
#include <system_error>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/cord.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"

namespace synod {

// The comments name the code that IoError() uses. No other class uses NotFound or
// ResourceExhausted.
enum class IoErrorClass : uint8_t {
  kNone,        // The status does not come from a failed system call.
  kDevice,      // Unknown. A bad sector, or an outage of the device or the file server.
  kSpace,       // ResourceExhausted. The volume or the user's quota is full.
  kPermission,  // PermissionDenied. Includes a read-only file system.
  kResources,   // Unavailable. The process or the system lacks descriptors, memory or locks.
  kNotFound,    // NotFound.
  kOther,
  kPastShortage,  // Unavailable. See MakePermanent().
};

inline constexpr absl::string_view kIoErrorClassUrl = "synod/io-error-class";

constexpr IoErrorClass ClassifyErrno(int error) {
  switch (error) {
    // Direct I/O reports the status of the block layer, which buffered I/O reduces to EIO.
    case EIO:
    case ENODATA:
    case EILSEQ:
    case EREMOTEIO:
    case EBADE:
    case ENOLINK:
    case ETIMEDOUT:
    // A checksum or a structure of the file system is wrong.
    case EBADMSG:
    case EUCLEAN:
    // The device or the file server is gone.
    case ENXIO:
    case ENODEV:
    case ENOMEDIUM:
    case ESTALE:
    case ENOTCONN:
      return IoErrorClass::kDevice;
    case ENOSPC:
    case EDQUOT:
      return IoErrorClass::kSpace;
    case EACCES:
    case EPERM:
    case EROFS:
      return IoErrorClass::kPermission;
    case EMFILE:
    case ENFILE:
    case ENOMEM:
    case ENOBUFS:
    case ENOLCK:
    case EAGAIN:
    case EMLINK:
    case EFBIG:
      return IoErrorClass::kResources;
    case ENOENT:
      return IoErrorClass::kNotFound;
    default:
      return IoErrorClass::kOther;
  }
}

// Returns `status` with the given class. An OK status stays unchanged.
inline absl::Status WithIoErrorClass(absl::Status status, IoErrorClass error_class) {
  if (error_class == IoErrorClass::kNone) return status;
  status.SetPayload(kIoErrorClassUrl, absl::Cord(absl::StrCat(static_cast<int>(error_class))));
  return status;
}

inline IoErrorClass IoErrorClassOf(const absl::Status& status) {
  const auto payload = status.GetPayload(kIoErrorClassUrl);
  return payload ? static_cast<IoErrorClass>((*payload)[0] - '0') : IoErrorClass::kNone;
}

// Returns the status of a call that has failed with the errno `error`, or OK if `error` is 0. The
// message is `context`, followed by the description of the errno.
inline absl::Status IoError(int error, absl::string_view context) {
  const IoErrorClass error_class = ClassifyErrno(error);
  absl::StatusCode code = absl::ErrnoToStatusCode(error);
  if (error_class == IoErrorClass::kResources) {
    code = absl::StatusCode::kUnavailable;
  } else if (error_class == IoErrorClass::kDevice ||
             (error_class == IoErrorClass::kOther &&
              (code == absl::StatusCode::kNotFound ||
               code == absl::StatusCode::kResourceExhausted))) {
    code = absl::StatusCode::kUnknown;
  }
  return WithIoErrorClass(
      {code, absl::StrCat(context, ": ", std::generic_category().message(error))}, error_class);
}

inline bool IsDeviceError(const absl::Status& status) {
  return IoErrorClassOf(status) == IoErrorClass::kDevice;
}

// Returns whether a call has failed for lack of space or resources. It may succeed later.
inline bool IsShortage(const absl::Status& status) {
  return absl::IsResourceExhausted(status) || IoErrorClassOf(status) == IoErrorClass::kResources;
}

// Returns the error to keep after a write that cannot be repeated. It is never a shortage, because
// callers would wait for its end. Only a restart can recover.
inline absl::Status MakePermanent(absl::Status status) {
  if (!IsShortage(status)) return status;
  return WithIoErrorClass(absl::UnavailableError(status.message()), IoErrorClass::kPastShortage);
}

// Follows symbolic links. Returns false only if the file system says that `path` is absent.
inline absl::StatusOr<bool> PathExists(const std::string& path) {
  if (::access(path.c_str(), F_OK) == 0) return true;
  const int error = errno;
  if (error == ENOENT || error == ENOTDIR) return false;
  return IoError(error, absl::StrCat("access ", path));
}

// Returns a status with the code and the class of `status`, and another message.
inline absl::Status WithMessage(const absl::Status& status, absl::string_view message) {
  return WithIoErrorClass({status.code(), message}, IoErrorClassOf(status));
}

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_IO_ERROR_H_
