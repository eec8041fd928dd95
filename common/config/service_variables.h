// Recognizes the environment variables that are not typos although no program reads them.
//
// Thread safety: the function is pure.
#ifndef SYNOD_COMMON_CONFIG_SERVICE_VARIABLES_H_
#define SYNOD_COMMON_CONFIG_SERVICE_VARIABLES_H_

#include <string>

#include "absl/strings/match.h"
#include "absl/strings/string_view.h"

namespace synod {

// Kubernetes sets these variables in every container for each Service in the pod's namespace:
// NAME_SERVICE_HOST, NAME_SERVICE_PORT[_...], NAME_PORT=tcp://... and NAME_PORT_<number>_...
inline bool IsKubernetesServiceVariable(absl::string_view name, absl::string_view value) {
  if (absl::EndsWith(name, "_SERVICE_HOST") || absl::StrContains(name, "_SERVICE_PORT")) {
    return true;
  }
  if (absl::EndsWith(name, "_PORT") && absl::StrContains(value, "://")) return true;
  for (char digit = '1'; digit <= '9'; ++digit) {
    if (absl::StrContains(name, std::string("_PORT_") + digit)) return true;
  }
  return false;
}

}  // namespace synod

#endif  // SYNOD_COMMON_CONFIG_SERVICE_VARIABLES_H_
