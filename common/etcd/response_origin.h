// The value of kOriginKey: what another member needs to know, besides the request, in order to
// reproduce a response byte for byte. See docs/internals/balancer-protocol.md.
#ifndef SYNOD_COMMON_ETCD_RESPONSE_ORIGIN_H_
#define SYNOD_COMMON_ETCD_RESPONSE_ORIGIN_H_

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "absl/strings/string_view.h"

namespace synod::etcd {

// The fields of the response's header.
struct ResponseOrigin {
  int64_t revision = 0;
  uint64_t member_id = 0;
  uint64_t term = 0;
};

inline std::string FormatResponseOrigin(const ResponseOrigin& origin) {
  return absl::StrCat(origin.revision, "/", origin.member_id, "/", origin.term);
}

// Returns nullopt if `text` is malformed or the revision is not positive.
inline std::optional<ResponseOrigin> ParseResponseOrigin(absl::string_view text) {
  if (text.empty()) return std::nullopt;
  const std::vector<absl::string_view> fields = absl::StrSplit(text, absl::MaxSplits('/', 2));
  ResponseOrigin origin;
  if (fields.size() != 3 || !absl::SimpleAtoi(fields[0], &origin.revision) ||
      origin.revision <= 0 || !absl::SimpleAtoi(fields[1], &origin.member_id) ||
      !absl::SimpleAtoi(fields[2], &origin.term)) {
    return std::nullopt;
  }
  return origin;
}

}  // namespace synod::etcd

#endif  // SYNOD_COMMON_ETCD_RESPONSE_ORIGIN_H_
