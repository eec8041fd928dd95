#include "services/storage/engine/value_record.h"

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/xxh3.h"

namespace synod::storage {
namespace {

// Returns the size and the checksum as one little-endian number. The address is not used as a seed,
// because XXH3 derives a new secret for every seeded input of more than 240 bytes.
uint64_t HeaderOf(ValueExtent address, absl::string_view value) {
  const uint64_t words[] = {address.file, address.offset, Xxh3(value)};
  return XXH3_64bits(words, sizeof words) << 32 | value.size();
}

}  // namespace

ValueExtent AppendValueRecord(ValueExtent tail, absl::string_view value, std::string& records) {
  const ValueExtent address{.file = tail.file,
                            .offset = static_cast<uint32_t>(tail.end() + records.size()),
                            .size = static_cast<uint32_t>(kValueHeaderBytes + value.size())};
  AppendFixed(records, HeaderOf(address, value));
  records.append(value.data(), value.size());
  return address;
}

absl::StatusOr<absl::string_view> ParseValueRecord(ValueExtent address, absl::string_view bytes) {
  ByteReader reader(bytes.substr(0, address.size));
  const auto header = reader.ReadFixed<uint64_t>();
  if (reader.ok() && header == HeaderOf(address, reader.remaining())) return reader.remaining();
  return absl::DataLossError(absl::StrCat(
      "engine: checksum mismatch in ", ValueFileName(address.file), " at offset ", address.offset));
}

uint64_t ValueRecordSize(absl::string_view bytes) {
  return uint64_t{kValueHeaderBytes} + ByteReader(bytes).ReadFixed<uint32_t>();
}

std::string ValueFileName(uint64_t file) {
  return absl::StrCat(kValueFilePrefix, absl::Dec(file, absl::kZeroPad8));
}

}  // namespace synod::storage
