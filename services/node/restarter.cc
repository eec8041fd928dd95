#include "services/node/restarter.h"

#include <unistd.h>

#include <cerrno>
#include <filesystem>
#include <string_view>
#include <system_error>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "services/node/datadir/file_names.h"

namespace synod::node {
namespace {

// Not const, because execve() takes mutable strings. Nothing modifies it.
char restart_marker[] = "SYNOD_IS_RESTART=1";

bool IsReadOnly(const std::string& path) {
  return access(path.c_str(), W_OK) != 0 && errno == EROFS;
}

}  // namespace

Restarter::Restarter(char** argv, std::string data_dir, StopSignals* signals)
    : argv_(argv), data_dir_(std::move(data_dir)), signals_(*signals) {
  // Executing the link itself would rename the process to "exe". Without a path, execve() fails.
  std::error_code ignored;
  program_ = std::filesystem::read_symlink("/proc/self/exe", ignored);

  for (char** variable = environ; *variable != nullptr; ++variable) {
    is_restart_ = is_restart_ || std::string_view(*variable) == restart_marker;
    environment_.push_back(*variable);
  }
  if (!is_restart_) environment_.push_back(restart_marker);
  environment_.push_back(nullptr);
}

bool Restarter::MayEndWithoutRepair(const absl::Status& error) const {
  const IoErrorClass error_class = IoErrorClassOf(error);
  if (IsShortage(error) || error_class == IoErrorClass::kPastShortage ||
      error_class == IoErrorClass::kPermission)
    return true;
  // A file system may report EIO as it turns read-only, and RocksDB keeps the class of no error.
  return IsReadOnly(data_dir_) || IsReadOnly(datadir::LogDirOf(data_dir_));
}

void Restarter::RestartOrExit(const absl::Status& error) const {
  if (MayEndWithoutRepair(error) && !signals_.stop_requested()) {
    signals_.PrintError(absl::StrCat(
        error.message(), "; this member has dropped out, and returns when it can write again"));
    signals_.RunUnlessStopping([this] { execve(program_.c_str(), argv_, environment_.data()); });
  }
  signals_.ExitWithError(error.message());
}

}  // namespace synod::node
