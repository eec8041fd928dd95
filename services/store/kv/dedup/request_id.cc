#include "services/store/kv/dedup/request_id.h"

#include <variant>

#include "absl/strings/numbers.h"
#include "common/base/sha256.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/value_compression.h"

namespace synod::kv {
namespace {

// Two attempts may reach members that compress differently, or not at all.
std::string HashRequest(Request request) {
  DecompressValues(request);
  Sha256 hash;
  hash.Add(EncodeCommand(request));
  return hash.Finish();
}

AuthRequest WithoutServerGeneratedFields(AuthRequest request) {
  std::visit(
      [](auto& change) {
        if constexpr (requires { change.password_hash; }) change.password_hash.clear();
        if constexpr (requires { change.token_key; }) change.token_key.clear();
      },
      request.change);
  return request;
}

}  // namespace

std::optional<RequestId> ParseRequestId(absl::string_view text) {
  const size_t slash = text.find('/');
  if (slash == absl::string_view::npos) return std::nullopt;
  RequestId id{.name = text.substr(slash + 1)};
  if (!absl::SimpleAtoi(text.substr(0, slash), &id.revision)) return std::nullopt;
  if (id.revision < 1 || id.name.empty()) return std::nullopt;
  return id;
}

std::string Fingerprint(const Request& request) {
  if (const auto* auth = std::get_if<AuthRequest>(&request)) {
    return HashRequest(WithoutServerGeneratedFields(*auth));
  }
  if (const auto* grant = std::get_if<LeaseGrantRequest>(&request); grant && grant->generated_id) {
    return HashRequest(LeaseGrantRequest{.ttl = grant->ttl});
  }
  return HashRequest(request);
}

}  // namespace synod::kv
