#include "common/base/cluster_uuid.h"

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "common/base/random.h"

namespace synod {
namespace {

constexpr uint64_t kUuidVersionMask = 0xf000;
constexpr uint64_t kRestoredUuidVersion = 0x8000;

}  // namespace

ClusterUuid ClusterUuid::Generate(absl::Time now) {
  constexpr uint64_t kVersion7 = 0x7000;
  constexpr uint64_t kVariant = uint64_t{1} << 63;
  const auto milliseconds = static_cast<uint64_t>(absl::ToUnixMillis(now));
  return {milliseconds << 16 | kVersion7 | (RandomNumber() & 0xfff),
          kVariant | RandomNumber() >> 2};
}

ClusterUuid ClusterUuid::GenerateRestored(absl::Time now) {
  const ClusterUuid uuid = Generate(now);
  return {(uuid.high_ & ~kUuidVersionMask) | kRestoredUuidVersion, uuid.low_};
}

bool ClusterUuid::is_restored() const {
  return (high_ & kUuidVersionMask) == kRestoredUuidVersion;
}

std::optional<ClusterUuid> ClusterUuid::Parse(absl::string_view text) {
  if (text.empty()) return ClusterUuid();
  const std::string digits = absl::StrReplaceAll(text, {{"-", ""}});
  ClusterUuid uuid;
  if (digits.size() != 32 || !absl::SimpleHexAtoi(digits.substr(0, 16), &uuid.high_) ||
      !absl::SimpleHexAtoi(digits.substr(16), &uuid.low_) ||
      !absl::EqualsIgnoreCase(text, uuid.ToString())) {
    return std::nullopt;
  }
  return uuid;
}

std::string ClusterUuid::ToString() const {
  if (!*this) return "";
  std::string text =
      absl::StrCat(absl::Hex(high_, absl::kZeroPad16), absl::Hex(low_, absl::kZeroPad16));
  for (const size_t position : {8u, 13u, 18u, 23u}) text.insert(position, 1, '-');
  return text;
}

absl::Time ClusterUuid::generated_at() const {
  return absl::FromUnixMillis(static_cast<int64_t>(high_ >> 16));
}

}  // namespace synod
