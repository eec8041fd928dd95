// Framing for binary files and messages that are read in one piece. A single checksum covers the
// magic, the length and the contents.
//
// The magic consists of seven letters for the type and one digit for the format version. Because
// the checksum covers the magic, corruption is never mistaken for a different format version. The
// functions are pure.
#ifndef SYNOD_SERVICES_STORAGE_SEALED_H_
#define SYNOD_SERVICES_STORAGE_SEALED_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod::storage {

// Returns `contents` framed with `magic`, a length and a checksum. `seed` ties the checksum to the
// location where the bytes will be stored.
std::string Seal(absl::string_view magic, absl::string_view contents, uint64_t seed = 0);

// Returns the contents of the frame at the start of `bytes`. Returns DataLoss if the frame is
// corrupt or has the wrong type or seed. Returns FailedPrecondition (see CheckFormat()) if it is
// intact but has a different format version. `name` identifies the file in error messages.
absl::StatusOr<absl::string_view> Unseal(absl::string_view name, absl::string_view magic,
                                         absl::string_view bytes, uint64_t seed = 0);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_SEALED_H_
