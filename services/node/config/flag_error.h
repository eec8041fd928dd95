// The form of an error in the value of a flag.
#ifndef SYNOD_SERVICES_NODE_CONFIG_FLAG_ERROR_H_
#define SYNOD_SERVICES_NODE_CONFIG_FLAG_ERROR_H_

#include "absl/status/status.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"

namespace synod::node {

inline absl::Status FlagError(absl::string_view flag, absl::string_view problem) {
  return absl::InvalidArgumentError(absl::StrCat("--", flag, ": ", problem));
}

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CONFIG_FLAG_ERROR_H_
