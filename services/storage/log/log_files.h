// Names of the files in an acceptor log directory (see docs/internals/storage.md). The identity
// file says which cluster and node the log belongs to. Each segment has two files: the records file
// holds the data, and the identifiers file holds a second copy of each record's metadata.
#ifndef SYNOD_SERVICES_STORAGE_LOG_LOG_FILES_H_
#define SYNOD_SERVICES_STORAGE_LOG_LOG_FILES_H_

#include <cstdint>
#include <optional>
#include <string>

#include "absl/strings/string_view.h"

namespace synod::storage {

inline constexpr absl::string_view kIdentityFileName = "identity";

std::string IdentityPath(const std::string& dir);
std::string ManifestPath(const std::string& dir, char copy);  // `copy`: 'a' or 'b'.
std::string RecordsPath(const std::string& dir, uint64_t segment);
std::string IdentifiersPath(const std::string& dir, uint64_t segment);

// Extracts the segment ID from a file name. Returns nullopt if `name` is not the name of a segment
// file.
std::optional<uint64_t> ParseSegmentId(absl::string_view name);

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_LOG_FILES_H_
