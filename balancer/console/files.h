// The files of the web console. The build embeds them in the program (see embed.cmake).
#ifndef SYNOD_BALANCER_CONSOLE_FILES_H_
#define SYNOD_BALANCER_CONSOLE_FILES_H_

#include "absl/strings/string_view.h"
#include "absl/types/span.h"

namespace synod::balancer {

struct ConsoleFile {
  absl::string_view name;
  absl::string_view content_type;
  absl::string_view contents;
};

absl::Span<const ConsoleFile> ConsoleFiles();

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONSOLE_FILES_H_
