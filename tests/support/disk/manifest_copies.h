// Finds the two copies of an acceptor log's manifest in a disk image. A log cannot recover without
// an intact copy, so random faults must spare the last one.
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

// Returns true if the manifest copy at `path` has been written and has no faults.
bool IsIntactManifestCopy(const DiskImage& image, const std::string& path);

// Returns true if `file` is the only intact copy of a manifest.
bool IsLastManifestCopy(const DiskImage& image, FileNumber file);

}  // namespace synod::storage

#endif  // SYNOD_TESTS_SUPPORT_DISK_MANIFEST_COPIES_H_
