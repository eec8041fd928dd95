// Opens the destinations that flags such as --log-outputs list.
#ifndef SYNOD_COMMON_LOG_LOG_OUTPUTS_H_
#define SYNOD_COMMON_LOG_LOG_OUTPUTS_H_

#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "common/log/logger.h"

namespace synod {

Logger::Sink StderrSink();

// Returns a sink that writes every line to each output in the comma-separated list `outputs`. An
// output is stdout, stderr, or a file, which is created if necessary and appended to. "default",
// "systemd/journal" and an empty list mean stderr. If a file cannot be opened, returns
// FailedPrecondition with a message that starts with `flag`.
absl::StatusOr<Logger::Sink> OpenLogOutputs(absl::string_view flag, absl::string_view outputs);

inline constexpr char kAuditLogOutputsHelp[] =
    "Comma-separated list of destinations for a separate audit log in JSON: stderr, stdout, or the "
    "path of a file (default: audit records are part of the main log)";

// Like OpenLogOutputs() for --audit-log-outputs, but returns a null sink for an empty list.
absl::StatusOr<Logger::Sink> OpenAuditLogOutputs(absl::string_view outputs);

}  // namespace synod

#endif  // SYNOD_COMMON_LOG_LOG_OUTPUTS_H_
