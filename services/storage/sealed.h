// Frames binary files and messages that are read in one piece, and verifies such frames. A sealed
// frame consists of a magic string, a length and the contents, followed by a checksum of these
// three parts.
//
// The magic string consists of seven letters for the type of the contents and one digit for the
// format version. Because the checksum covers the magic string, corruption is never mistaken for a
// different format version.
#ifndef SYNOD_SERVICES_STORAGE_SEALED_H_
#define SYNOD_SERVICES_STORAGE_SEALED_H_

#include <cstdint>
#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod::storage {

// Returns `contents` framed with `magic`, a length and a checksum. `seed` initializes the checksum.
// Callers can derive the seed from the place where the frame is stored, so that a misplaced frame
// fails verification.
std::string Seal(absl::string_view magic, absl::string_view contents, uint64_t seed = 0);

// Returns the contents of the frame at the start of `bytes`. Returns DataLoss if the frame is
// corrupt or has the wrong type or seed. Returns FailedPrecondition (see CheckFormat()) if it is
// intact but has a different format version. `name` identifies the file in error messages.
absl::StatusOr<absl::string_view> Unseal(absl::string_view name, absl::string_view magic,
                                         absl::string_view bytes, uint64_t seed = 0);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_SEALED_H_
