// Binary files and messages that are read whole: magic, length and contents, under one checksum.
//
// The magic is seven letters for the kind and a digit for its format. It is under the checksum, so
// damage is never taken for another format. Pure functions.
#ifndef SYNOD_SERVICES_STORAGE_SEALED_H_
#define SYNOD_SERVICES_STORAGE_SEALED_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod::storage {

// `seed` binds the checksum to the place that the bytes are for.
std::string Seal(absl::string_view magic, absl::string_view contents, uint64_t seed = 0);

// The contents that `bytes` begin with. DataLoss when they are damaged, or of another kind or
// place; FailedPrecondition, as CheckFormat, when they are whole and of another format. `what` is
// the file, for the message.
absl::StatusOr<absl::string_view> Unseal(absl::string_view name, absl::string_view magic,
                                         absl::string_view bytes, uint64_t seed = 0);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_SEALED_H_
