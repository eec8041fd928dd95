// Macros that return an error to the caller. The enclosing function must return absl::Status or
// absl::StatusOr.
//
//   RETURN_IF_ERROR(file->Sync());
//   ASSIGN_OR_RETURN(const uint64_t size, file->Size());
#ifndef SYNOD_COMMON_BASE_STATUS_MACROS_H_
#define SYNOD_COMMON_BASE_STATUS_MACROS_H_

#include <utility>

#include "absl/base/optimization.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"

// Evaluates an expression of type absl::Status, and returns the status unless it is OK.
#define RETURN_IF_ERROR(...) SYNOD_RETURN_IF_ERROR(SYNOD_JOIN(status_, __COUNTER__), __VA_ARGS__)

// Evaluates an expression of type absl::StatusOr. Returns its status unless it is OK, and otherwise
// moves the value into `target`, which is a declaration or an lvalue. Expands to several
// statements, so it needs braces if it is the body of a branch or a loop.
#define ASSIGN_OR_RETURN(target, ...) \
  SYNOD_ASSIGN_OR_RETURN(SYNOD_JOIN(result_, __COUNTER__), target, __VA_ARGS__)

// Implementation details.
#define SYNOD_PASTE(a, b) a##b
#define SYNOD_JOIN(a, b) SYNOD_PASTE(a, b)
#define SYNOD_RETURN_IF_ERROR(name, ...)             \
  do {                                               \
    ::absl::Status name = (__VA_ARGS__);             \
    if (ABSL_PREDICT_FALSE(!name.ok())) return name; \
  } while (false)
#define SYNOD_ASSIGN_OR_RETURN(name, target, ...)                      \
  auto name = (__VA_ARGS__);                                           \
  if (ABSL_PREDICT_FALSE(!name.ok())) return std::move(name).status(); \
  target = *std::move(name)

#endif  // SYNOD_COMMON_BASE_STATUS_MACROS_H_
