// What a node does when it must not go on: a replica that forgets a promise is worse than a dead
// one.
#ifndef SYNOD_SERVICES_GROUP_FATAL_H_
#define SYNOD_SERVICES_GROUP_FATAL_H_

#include <functional>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"

namespace synod::group {

// Called at most once per thread, with what was being done and why it failed; ends the process in
// production. The calling thread does nothing more when it returns.
using FatalHandler = std::function<void(absl::string_view operation, const absl::Status& error)>;

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_FATAL_H_
