// Helpers that find the two copies of an acceptor log's manifest in a disk image. The log needs at
// least one intact copy to recover, so fault injection must never damage the last intact copy.
//
// All functions are stateless.
#ifndef SYNOD_TESTS_SUPPORT_DISK_MANIFEST_COPIES_H_
#define SYNOD_TESTS_SUPPORT_DISK_MANIFEST_COPIES_H_

#include <string>

#include "tests/support/disk/disk_image.h"

namespace synod::storage {

bool IsManifestCopy(const std::string& path);

// Returns the path of the other copy. `path` must name a manifest copy.
std::string OtherManifestCopy(std::string path);

// Returns true if the manifest copy at `path` has been written and is undamaged.
bool IsIntactManifestCopy(const DiskImage& image, const std::string& path);

// Returns true if `file` is the only intact copy of a manifest.
bool IsOnlyIntactManifestCopy(const DiskImage& image, FileNumber file);

}  // namespace synod::storage

#endif  // SYNOD_TESTS_SUPPORT_DISK_MANIFEST_COPIES_H_
