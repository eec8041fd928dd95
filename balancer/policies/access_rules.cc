#include "balancer/policies/access_rules.h"

#include <algorithm>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/escaping.h"
#include "common/etcd/methods.h"

namespace synod::balancer {
namespace {

// A server may resolve the segments "." and "..".
bool IsPlainSegment(absl::string_view segment) {
  return !segment.empty() && segment.front() != '.' && IsRouteName(segment);
}

bool IsPlainPath(absl::string_view path) {
  if (!absl::ConsumePrefix(&path, "/")) return false;
  const size_t slash = path.find('/');
  return slash != path.npos && IsPlainSegment(path.substr(0, slash)) &&
         IsPlainSegment(path.substr(slash + 1));
}

// A call to the JSON gateway counts as its gRPC method. Such clients send "//v3/kv/range" if their
// endpoint ends with a slash.
absl::string_view ResolveGatewayPath(absl::string_view path) {
  absl::string_view trimmed = path;
  while (absl::StartsWith(trimmed, "//")) trimmed.remove_prefix(1);
  const etcd::MethodInfo* const method = etcd::FindMethod(trimmed);
  return method != nullptr ? method->path : path;
}

bool Admits(const AllowList& list, std::span<const std::string> names) {
  if (!list.callers) return true;
  return std::ranges::any_of(*list.callers, [names](absl::string_view pattern) {
    const bool is_prefix = absl::ConsumeSuffix(&pattern, "*");
    return std::ranges::any_of(names, [&](absl::string_view name) {
      return is_prefix ? absl::StartsWith(name, pattern) : name == pattern;
    });
  });
}

}  // namespace

bool IsRouteName(absl::string_view name) {
  return std::ranges::all_of(name, [](unsigned char c) {
    return absl::ascii_isalnum(c) || c == '_' || c == '.' || c == '-';
  });
}

void AccessRules::Add(absl::string_view service, absl::string_view method,
                      std::shared_ptr<const AllowList> list) {
  needs_certificates_ |= list->callers && !list->callers->empty();
  const std::string scope = service.empty() ? "" : absl::StrCat("/", service, "/", method);
  rules_[absl::AsciiStrToLower(scope)].push_back({scope, std::move(list)});
}

absl::Status AccessRules::Check(absl::string_view path, std::span<const std::string> names) const {
  if (empty()) return absl::OkStatus();
  path = ResolveGatewayPath(path);
  if (!IsPlainPath(path))
    return absl::InvalidArgumentError("the path does not have the form /SERVICE/METHOD");

  const std::string lowercase = absl::AsciiStrToLower(path);
  for (const size_t length : {path.size(), path.rfind('/') + 1, size_t{0}}) {
    const auto found = rules_.find(absl::string_view(lowercase).substr(0, length));
    if (found == rules_.end()) continue;

    bool is_exempt = false;
    for (const Rule& rule : found->second) {
      if (!Admits(*rule.list, names)) {
        return absl::PermissionDeniedError(absl::StrCat(
            names.empty() ? "a caller without a certificate" : EscapeForDisplay(names.front()),
            " may not call ", path));
      }
      // To most servers, another spelling is another method, which must not share the exemption.
      is_exempt |= !rule.list->inherits && rule.scope == path.substr(0, length);
    }
    if (is_exempt) break;
  }
  return absl::OkStatus();
}

}  // namespace synod::balancer
