// Decides who may call what, from the key `allow` of the routes. A call must pass the list of every
// route that names it.
//
// Servers differ in which spellings of a path they accept, so a rule could be evaded with one that
// the balancer does not recognize. While there is any rule, a path must therefore have the form
// /SERVICE/METHOD, and a rule also covers the names that differ from its own only in case.
//
// Thread safety: a value type.
#ifndef SYNOD_BALANCER_POLICIES_ACCESS_RULES_H_
#define SYNOD_BALANCER_POLICIES_ACCESS_RULES_H_

#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "absl/container/flat_hash_map.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"

namespace synod::balancer {

// Returns true if `name` may be the service or the method of a route.
bool IsRouteName(absl::string_view name);

struct AllowList {
  // Names in certificates. One that ends with * matches any rest. If unset, all callers pass.
  std::optional<std::vector<std::string>> callers = {};
  bool inherits = true;  // The lists of the less specific routes apply too.
};

class AccessRules {
 public:
  // For `service` and `method`, see RouteTable::Add().
  void Add(absl::string_view service, absl::string_view method,
           std::shared_ptr<const AllowList> list);

  bool empty() const { return rules_.empty(); }
  // Returns true if any list admits some certificates, as opposed to all callers or none.
  bool needs_certificates() const { return needs_certificates_; }

  // `names` are those in the caller's verified certificate. Returns PermissionDenied if a list
  // excludes the caller, and InvalidArgument for a malformed path.
  absl::Status Check(absl::string_view path, std::span<const std::string> names) const;

 private:
  struct Rule {
    std::string scope;  // "/Service/Method", "/Service/", or empty for all calls.
    std::shared_ptr<const AllowList> list;
  };

  absl::flat_hash_map<std::string, std::vector<Rule>> rules_;  // Keyed by the scope in lowercase.
  bool needs_certificates_ = false;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_POLICIES_ACCESS_RULES_H_
