// Lets the members of a cluster from release 1.1.0 agree on a log digest (model/log_digest.h).
//
// That release had no digest, and its members stop at different slots. Their converted states
// therefore get a fixed digest, which stays until the first slot that this release has proposed.
// To find that slot, the conversion marks the commands of the old log.
#ifndef SYNOD_SERVICES_STORE_KV_COMMAND_CONVERTED_H_
#define SYNOD_SERVICES_STORE_KV_COMMAND_CONVERTED_H_

#include <cstdint>
#include <string>

#include "absl/strings/match.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/model/log_digest.h"

namespace synod::kv {

inline constexpr LogDigest kConvertedLogDigest = {~uint64_t{0}, ~uint64_t{0}};

// A header field with the tag 0 and one byte of content. It follows the command's format version,
// and the decoder skips it.
inline constexpr absl::string_view kConvertedField("\x80\x01\x00\x00\x00\x01", 6);

// `command` is a result of EncodeCommand().
inline std::string MarkConverted(std::string command) {
  command.insert(1, kConvertedField.data(), kConvertedField.size());
  return command;
}

inline bool IsConverted(absl::string_view command) {
  return absl::StartsWith(absl::ClippedSubstr(command, 1), kConvertedField);
}

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_COMMAND_CONVERTED_H_
