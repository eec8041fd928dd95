// Writes a temporary file and renames it in Finish(), so that the destination never holds a partial
// file. Only the owner can read the file. Error messages include the path.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_CTL_COMMANDS_ATOMIC_FILE_WRITER_H_
#define SYNOD_SERVICES_TOOLS_CTL_COMMANDS_ATOMIC_FILE_WRITER_H_

#include <optional>
#include <string>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "common/process/signal_cleanup.h"

namespace synod::ctl {

class AtomicFileWriter {
 public:
  explicit AtomicFileWriter(std::string path);
  // Removes the temporary file unless Finish() has renamed it. So does a signal that ends the
  // process.
  ~AtomicFileWriter();
  AtomicFileWriter(const AtomicFileWriter&) = delete;
  AtomicFileWriter& operator=(const AtomicFileWriter&) = delete;

  // Creates an empty temporary file, replacing any earlier one. Returns InvalidArgument if the
  // destination exists and is not a regular file.
  absl::Status Create();
  absl::Status Write(absl::string_view bytes);
  // Durably replaces the destination with the bytes that were written. Returns Aborted if another
  // writer has replaced the temporary file.
  absl::Status Finish() { return FinishAs(path_); }
  // Like Finish(), but with another destination in the same directory.
  absl::Status FinishAs(const std::string& path);

  const std::string& temp_path() const { return temp_path_; }
  std::string directory() const;  // The directory that holds the temporary file.

 private:
  absl::Status IoError(absl::string_view operation) const;

  const std::string path_;
  const std::string temp_path_;
  int fd_ = -1;
  size_t dirty_bytes_ = 0;  // Written since the last writeback began.
  std::optional<RemoveOnSignal> cleanup_;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_COMMANDS_ATOMIC_FILE_WRITER_H_
