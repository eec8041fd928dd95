#include "services/node/nested_data_dir.h"

#include <algorithm>
#include <filesystem>
#include <system_error>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/escaping.h"
#include "services/node/datadir/file_names.h"
#include "services/storage/snapshot/state_directories.h"

namespace synod::node {
namespace {

// The subdirectory of the volume that the package, the image and the chart use.
constexpr char kUsualDataSubdirectory[] = "data";
constexpr char kDatabaseRootFile[] = "CURRENT";  // Every RocksDB directory has it.

// A link counts even if its volume is not mounted.
bool HasDirectoryEntry(const std::filesystem::path& path) {
  std::error_code ignored;
  return exists(symlink_status(path, ignored));
}

// A database whose directory cannot be read counts too, because a restore as another user leaves
// such a directory.
bool HoldsStore(const std::filesystem::path& dir) {
  const auto has_database = [&](const char* state_dir) {
    std::error_code ignored;
    return symlink_status(dir / state_dir / kDatabaseRootFile, ignored).type() !=
           std::filesystem::file_type::not_found;
  };
  return HasDirectoryEntry(dir / datadir::kLogDir) &&
         std::ranges::any_of(storage::kStateDirs, has_database);
}

}  // namespace

absl::Status CheckNotNestedDataDir(const std::string& data_dir) {
  if (HasDirectoryEntry(datadir::LogDirOf(data_dir))) return absl::OkStatus();
  std::error_code ignored;  // Opening the directory reports such an error.
  std::filesystem::path dir = std::filesystem::absolute(data_dir, ignored).lexically_normal();

  std::vector<std::filesystem::path> neighbors = {dir / kUsualDataSubdirectory};
  while (dir.has_relative_path()) neighbors.push_back(dir = dir.parent_path());
  const auto store = std::ranges::find_if(neighbors, HoldsStore);
  if (store == neighbors.end()) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrCat(
      "--data-dir ", data_dir, " has no data, but ", store->string(),
      " holds a store; to use that store, set --data-dir=", QuoteForShell(store->string()),
      "; otherwise move it elsewhere"));
}

}  // namespace synod::node
