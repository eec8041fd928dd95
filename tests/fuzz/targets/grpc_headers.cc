// Fuzzes the code that handles gRPC headers: timeouts, status codes and percent-encoded status
// messages.
#include "common/grpc/grpc_headers.h"

#include <algorithm>

#include "absl/strings/escaping.h"
#include "absl/strings/string_view.h"
#include "common/base/check.h"
#include "common/base/escaping.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace grpc_headers {

std::string PercentDecode(absl::string_view text) {
  std::string out;
  for (size_t i = 0; i < text.size(); ++i) {
    if (text[i] == '%') {
      out += static_cast<char>(std::stoi(std::string(text.substr(i + 1, 2)), nullptr, 16));
      i += 2;
    } else {
      out += text[i];
    }
  }
  return out;
}

void Run(absl::string_view input) {
  if (const auto timeout = ParseGrpcTimeout(input)) {
    // A forwarded timeout may be rounded down but never up, because the callee must not run past
    // the caller's deadline.
    const auto forwarded_timeout = ParseGrpcTimeout(FormatGrpcTimeout(*timeout));
    SYNOD_CHECK(forwarded_timeout &&
                *forwarded_timeout <= std::max(*timeout, absl::Nanoseconds(1)));
    SYNOD_CHECK(*forwarded_timeout >= *timeout * 0.99) << input;
  }
  const std::string encoded = PercentEncode(input);
  SYNOD_CHECK(
      std::all_of(encoded.begin(), encoded.end(), [](char c) { return c >= ' ' && c <= '~'; }));
  SYNOD_CHECK(PercentDecode(encoded) == input);
  ParseGrpcStatus(input);
  IsGrpcContentType(input);
}

std::vector<std::string> Seeds() {
  return {"5S", "99999999H", "1n", "0m", "16", "application/grpc+proto", "100 % sure: \xc3\xa4\n"};
}

}  // namespace grpc_headers

const Target kGrpcHeaders{"grpc_headers", grpc_headers::Run, grpc_headers::Seeds};

}  // namespace synod::fuzz
