// Handling of unrecoverable errors. If a replica may have lost a Paxos promise, crashing is safer
// than continuing.
#ifndef SYNOD_SERVICES_GROUP_RUNTIME_FATAL_H_
#define SYNOD_SERVICES_GROUP_RUNTIME_FATAL_H_

#include <functional>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"

namespace synod::group {

// Called at most once per thread with the failed operation and its error. In production, the
// handler terminates the process. If the handler returns, the calling thread does no further work.
using FatalHandler = std::function<void(absl::string_view operation, const absl::Status& error)>;

}  // namespace synod::group

#endif  // SYNOD_SERVICES_GROUP_RUNTIME_FATAL_H_
