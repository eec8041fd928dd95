// The file that `synodctl lb apply` stores. It has the format of a configuration file, with only
// the keys `pools` and `routes`.
//
// Thread safety: the function is pure.
#ifndef SYNOD_BALANCER_CONFIG_STORED_ROUTES_H_
#define SYNOD_BALANCER_CONFIG_STORED_ROUTES_H_

#include <string>

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"

namespace synod::balancer {

struct StoredRoutesFile {
  std::string pools;   // JSON.
  std::string routes;  // JSON, or empty.
};

// Returns InvalidArgument for a syntax error, another key, or a file without `pools`.
absl::StatusOr<StoredRoutesFile> ParseStoredRoutesFile(absl::string_view text);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONFIG_STORED_ROUTES_H_
