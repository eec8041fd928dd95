// Parses the text of a --config-file, and other JSON documents that people write.
//
// A file whose first non-blank character is "{" or "/" is JSON, which may contain comments. Any
// other file is YAML. Both formats have the same structure: a map whose values are scalars, lists
// of scalars, or sections. A section is a map whose values are scalars or lists of scalars.
//
// Thread safety: all functions are pure.
#ifndef SYNOD_COMMON_CONFIG_CONFIG_FILE_H_
#define SYNOD_COMMON_CONFIG_CONFIG_FILE_H_

#include <cstddef>
#include <nlohmann/json_fwd.hpp>
#include <set>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod {

// Limit on the size of a file, and on the size that a YAML file's aliases may expand to.
inline constexpr size_t kMaxConfigFileBytes = 1 << 20;

struct ConfigFile {
  struct Entry {
    std::string key;    // "section.key" for a key in a section.
    std::string value;  // In command-line form. The elements of a list are joined with commas.
    bool is_list = false;
  };

  bool is_yaml = false;
  // As in etcd, a YAML key without a value is not set, so it has no entry.
  std::vector<Entry> entries;
};

// Parses JSON text, which may contain comments. Returns InvalidArgument for a syntax error, a
// duplicate key, more than eight levels of nesting, or text that exceeds kMaxConfigFileBytes.
absl::StatusOr<nlohmann::json> ParseJsonDocument(absl::string_view text);

// Returns InvalidArgument for a syntax error, a duplicate key, a different structure, or text that
// exceeds kMaxConfigFileBytes. The message does not name the file.
//
// The values of `structured_keys` may have any structure, and their entries hold JSON text.
absl::StatusOr<ConfigFile> ParseConfigFile(absl::string_view text,
                                           const std::set<std::string>& structured_keys = {});

}  // namespace synod

#endif  // SYNOD_COMMON_CONFIG_CONFIG_FILE_H_
