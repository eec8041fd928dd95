#include "services/storage/log/log_files.h"

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/strip.h"

namespace synod::storage {
namespace {

constexpr absl::string_view kSegmentPrefix = "segment-";
constexpr absl::string_view kRecordsSuffix = ".log";
constexpr absl::string_view kIdentifiersSuffix = ".ids";  // See RecordIdentifier (record_codec.h).

std::string SegmentPath(const std::string& dir, uint64_t segment, absl::string_view suffix) {
  return absl::StrCat(dir, "/", kSegmentPrefix, absl::StrFormat("%016x", segment), suffix);
}

}  // namespace

std::string IdentityPath(const std::string& dir) {
  return absl::StrCat(dir, "/", kIdentityFileName);
}

std::string ManifestPath(const std::string& dir, char copy) {
  return absl::StrCat(dir, "/manifest-", absl::string_view(&copy, 1));
}

std::string RecordsPath(const std::string& dir, uint64_t segment) {
  return SegmentPath(dir, segment, kRecordsSuffix);
}

std::string IdentifiersPath(const std::string& dir, uint64_t segment) {
  return SegmentPath(dir, segment, kIdentifiersSuffix);
}

std::optional<uint64_t> ParseSegmentId(absl::string_view name) {
  uint64_t segment = 0;
  if (!absl::ConsumePrefix(&name, kSegmentPrefix)) return std::nullopt;
  if (!absl::ConsumeSuffix(&name, kRecordsSuffix) &&
      !absl::ConsumeSuffix(&name, kIdentifiersSuffix)) {
    return std::nullopt;
  }
  if (!absl::SimpleHexAtoi(name, &segment)) return std::nullopt;
  return segment;
}

}  // namespace synod::storage
