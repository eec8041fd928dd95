// Functions that rewrite files as if a release with a different format version had written them.
#ifndef SYNOD_TESTS_UNIT_STORAGE_SUPPORT_NEXT_FORMAT_H_
#define SYNOD_TESTS_UNIT_STORAGE_SUPPORT_NEXT_FORMAT_H_

#include <xxhash.h>

#include <string>
#include <vector>

#include "absl/strings/str_format.h"
#include "common/base/bytes.h"
#include "services/storage/sealed.h"

namespace synod::storage {

// Increments the format version of the checksummed block (see services/storage/sealed.h) at the
// start of `file`, and updates the checksum. `location` identifies where the block is stored and is
// used to seed the checksum.
inline void BumpFormatVersion(std::string& file, const std::vector<uint64_t>& location = {}) {
  std::string magic = file.substr(0, 8);
  ++magic[7];
  const uint64_t seed =
      location.empty() ? 0 : XXH3_64bits(location.data(), location.size() * sizeof(uint64_t));
  const std::string sealed =
      Seal(magic, ByteReader(absl::string_view(file).substr(8)).ReadBytes(), seed);
  file.replace(0, sealed.size(), sealed);
}

// Replaces the format line of a log's identity file with `format`, such as "format 10", and updates
// the checksum.
inline void ReplaceFormatLine(std::string& identity, absl::string_view format) {
  identity.replace(identity.find("format 7"), 8, format.data(), format.size());
  identity.resize(identity.rfind("checksum "));
  absl::StrAppendFormat(&identity, "checksum %016x\n",
                        XXH3_64bits(identity.data(), identity.size()));
}

}  // namespace synod::storage

#endif  // SYNOD_TESTS_UNIT_STORAGE_SUPPORT_NEXT_FORMAT_H_
