#include "common/tracing/span.h"

#include <algorithm>
#include <cstddef>

#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/escaping.h"
#include "common/base/random.h"

namespace synod::tracing {
namespace {

// Clients choose some of the text, and the queue of spans is limited only by their number.
constexpr size_t kMaxSpanTextBytes = 256;

// The protocol requires UTF-8, and a collector rejects a whole batch for one invalid string.
std::string ToSpanText(absl::string_view text) {
  return EscapeForDisplay(text.substr(0, kMaxSpanTextBytes)).substr(0, kMaxSpanTextBytes);
}

bool MayBeServerFault(absl::StatusCode code) {
  using enum absl::StatusCode;
  return code == kUnknown || code == kDeadlineExceeded || code == kUnimplemented ||
         code == kInternal || code == kUnavailable || code == kDataLoss;
}

}  // namespace

uint64_t NewId() {
  static thread_local Random random(RandomNumber());
  return std::max<uint64_t>(random.Next(), 1);
}

std::string SpanContext::ToTraceparent() const {
  return absl::StrCat("00-", absl::Hex(trace.high, absl::kZeroPad16),
                      absl::Hex(trace.low, absl::kZeroPad16), "-",
                      absl::Hex(id.value(), absl::kZeroPad16), has_random_id ? "-03" : "-01");
}

void Span::Add(absl::string_view key, absl::string_view value) {
  attributes.emplace_back(key, ToSpanText(value));
}

void Span::SetMethod(absl::string_view path) {
  // A query string may contain credentials.
  name = ToSpanText(absl::StripPrefix(path.substr(0, path.find('?')), "/"));
  attributes.emplace_back("rpc.system.name", "grpc");
  attributes.emplace_back("rpc.method", name);
}

void Span::SetStatus(absl::StatusCode code) {
  const std::string text = absl::StatusCodeToString(code);
  attributes.emplace_back("rpc.status_code", text);
  if (kind == Kind::kServer ? MayBeServerFault(code) : code != absl::StatusCode::kOk)
    SetError(text);
}

void Span::SetError(absl::string_view type) {
  has_failed = true;
  Add("error.type", type);
}

}  // namespace synod::tracing
