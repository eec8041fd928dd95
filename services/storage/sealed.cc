#include "services/storage/sealed.h"

#include <xxhash.h>

#include <algorithm>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/format.h"
#include "common/base/status_macros.h"

namespace synod::storage {
namespace {

constexpr size_t kMagicPrefixBytes = 7;  // The magic string without its final version digit.

uint64_t FormatVersionOf(absl::string_view magic) {
  return static_cast<uint64_t>(magic[kMagicPrefixBytes] - '0');
}

}  // namespace

std::string Seal(absl::string_view magic, absl::string_view contents, uint64_t seed) {
  std::string out(magic);
  AppendBytes(out, contents);
  AppendFixed<uint64_t>(out, XXH3_64bits_withSeed(out.data(), out.size(), seed));
  return out;
}

absl::StatusOr<absl::string_view> Unseal(absl::string_view name, absl::string_view magic,
                                         absl::string_view bytes, uint64_t seed) {
  ByteReader reader(bytes.substr(std::min(bytes.size(), magic.size())));
  const absl::string_view contents = reader.ReadBytes();
  const size_t checksum_offset = bytes.size() - reader.remaining().size();
  const auto checksum = reader.ReadFixed<uint64_t>();
  if (!reader.ok() || !absl::StartsWith(bytes, magic.substr(0, kMagicPrefixBytes)) ||
      checksum != XXH3_64bits_withSeed(bytes.data(), checksum_offset, seed)) {
    return absl::DataLossError(absl::StrCat(name, ": damaged"));
  }
  RETURN_IF_ERROR(CheckFormat(name, FormatVersionOf(bytes), FormatVersionOf(magic)));
  return contents;
}

}  // namespace synod::storage
