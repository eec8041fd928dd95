#include "balancer/config/admin_trust.h"

#include <algorithm>
#include <set>
#include <string>

#include "absl/strings/ascii.h"
#include "absl/strings/str_split.h"
#include "common/base/status_macros.h"
#include "common/config/user_file.h"

namespace synod::balancer {
namespace {

// Returns the base64 text of each certificate in a PEM file.
absl::StatusOr<std::set<std::string>> ReadAuthorities(const std::string& path) {
  ASSIGN_OR_RETURN(const std::string text, ReadUserFile(path));
  std::set<std::string> certificates;
  for (const absl::string_view block : absl::StrSplit(text, "-----BEGIN CERTIFICATE-----")) {
    const size_t end = block.find("-----END CERTIFICATE-----");
    if (end == block.npos) continue;
    std::string base64(block.substr(0, end));
    std::erase_if(base64, absl::ascii_isspace);
    certificates.insert(base64);
  }
  return certificates;
}

}  // namespace

bool AdmitsOnlyOperators(const Options& options) {
  const TlsFiles& admin = options.admin_tls;
  if (!admin.allowed_common_names.empty() || !admin.allowed_hostnames.empty()) return true;
  const auto own = ReadAuthorities(admin.trusted_ca);
  if (!own.ok() || own->empty()) return false;

  std::set<std::string> paths = {options.client_tls.trusted_ca};
  for (const PoolOptions& pool : options.pools) paths.insert(pool.tls.trusted_ca);
  paths.erase("");
  return std::ranges::all_of(paths, [&own](const std::string& path) {
    const auto others = ReadAuthorities(path);
    return others.ok() && std::ranges::find_first_of(*others, *own) == others->end();
  });
}

}  // namespace synod::balancer
