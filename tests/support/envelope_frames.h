// Splits an envelope into the payloads of its frames, and joins payloads with valid checksums, as
// an attacker could. An independent implementation of the framing in docs/internals/storage.md.
#ifndef SYNOD_TESTS_SUPPORT_ENVELOPE_FRAMES_H_
#define SYNOD_TESTS_SUPPORT_ENVELOPE_FRAMES_H_

#include <xxhash.h>

#include <string>
#include <vector>

#include "common/base/bytes.h"

namespace synod::testing {

// Accepts any input.
inline std::vector<std::string> SplitEnvelope(absl::string_view envelope) {
  std::vector<std::string> frames;
  for (size_t offset = 8; offset + 16 <= envelope.size(); offset += 16 + frames.back().size()) {
    const uint32_t length = ByteReader(envelope.substr(offset)).ReadFixed<uint32_t>() & 0x7fffffff;
    frames.emplace_back(envelope.substr(offset + 16, length));
  }
  return frames;
}

inline std::string JoinEnvelope(const std::vector<std::string>& frames) {
  std::string envelope = "SYNODENV";
  uint64_t checksum = 0;
  for (const std::string& frame : frames) {
    const auto word =
        static_cast<uint32_t>(frame.size() | (&frame == &frames.back() ? 1U << 31 : 0));
    checksum = XXH3_64bits_withSeed(frame.data(), frame.size(), checksum + word);
    AppendFixed(envelope, word);
    AppendFixed(envelope, ~word);
    AppendFixed(envelope, checksum);
    envelope += frame;
  }
  return envelope;
}

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_ENVELOPE_FRAMES_H_
