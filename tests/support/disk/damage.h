// Corrupts randomly chosen data on a disk. The corruption survives crashes.
//
// All functions are stateless.
#ifndef SYNOD_TESTS_SUPPORT_DISK_DAMAGE_H_
#define SYNOD_TESTS_SUPPORT_DISK_DAMAGE_H_

#include <string>

#include "common/base/random.h"
#include "tests/support/disk/disk_state.h"

namespace synod::storage {

enum class Damage {
  kBitRot,       // A bit is flipped.
  kLostWrite,    // A sector was never written, although the sync succeeded.
  kMisdirected,  // A sector is overwritten with the contents of another sector.
  kMisread,      // The next read of a sector returns the contents of another sector.
  kUnreadable,   // Reads of a sector fail until it is rewritten.
  kTruncated,    // A file is truncated.
  kMissing,      // A file is deleted.
};
inline constexpr int kNumDamageKinds = static_cast<int>(Damage::kMissing) + 1;

// Corrupts a file at or below `root`. Returns the location of the corruption as "PATH" or
// "PATH@OFFSET", or an empty string if no suitable target was found.
std::string CorruptRandomFile(DiskState& disk, Damage damage, const std::string& root,
                              Random& random);

// Like CorruptRandomFile(), but corrupts a file of the acceptor log in `dir`. Never corrupts the
// latest writes to a segment, because corruption there is indistinguishable from a write that was
// interrupted by a crash. Also leaves one copy of the manifest intact, because the log cannot
// recover without a manifest.
std::string CorruptRandomLogFile(DiskState& disk, Damage damage, const std::string& dir,
                                 Random& random);

}  // namespace synod::storage

#endif  // SYNOD_TESTS_SUPPORT_DISK_DAMAGE_H_
