#include "services/storage/log/identity.h"

#include <xxhash.h>

#include <algorithm>
#include <utility>
#include <vector>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/base/format.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/durable_file.h"
#include "services/storage/log/log_files.h"
#include "services/storage/media.h"

namespace synod::storage {
namespace {

constexpr size_t kMaxIdentityBytes = 4096;
constexpr absl::string_view kIdentityCopyFileName = "identity-copy";

// The format version is on a line of its own. Future versions may change only what follows that
// line. The last line of the file holds the checksum of all preceding lines.
constexpr absl::string_view kHeaderPrefix = "synod acceptor log\nformat ";

absl::Status WrittenByRelease1Error(const std::string& path) {
  return absl::FailedPreconditionError(absl::StrCat(
      path,
      ": written by Synod 1.x; nothing was changed. Stop all members, and run 'synodctl convert "
      "OLD_DIR --data-dir=NEW_DIR' for each, and do not reuse an old --wal-dir; see "
      "docs/operating/upgrade.md"));
}

std::string ChecksumLine(absl::string_view text) {
  return absl::StrFormat("checksum %016x\n", XXH3_64bits(text.data(), text.size()));
}

std::string Encode(const LogIdentity& identity, uint32_t format = kLogFormatVersion) {
  const std::string text = absl::StrFormat("%s%d\ncluster %016x\nnode %016x\n", kHeaderPrefix,
                                           format, identity.cluster.value(), identity.node.value());
  return text + ChecksumLine(text);
}

bool ParseHexLine(absl::string_view line, absl::string_view name, uint64_t& value) {
  const std::pair<absl::string_view, absl::string_view> parts = absl::StrSplit(line, ' ');
  return parts.first == name && absl::SimpleHexAtoi(parts.second, &value);
}

absl::StatusOr<LogIdentity> ReadIdentityFile(Env* env, const std::string& path,
                                             uint32_t expected_format = kLogFormatVersion) {
  ASSIGN_OR_RETURN(const auto file, env->OpenForReading(path));
  ASSIGN_OR_RETURN(const std::string text, file->ReadAt(0, kMaxIdentityBytes));
  const std::vector<absl::string_view> lines = absl::StrSplit(text, '\n');
  const size_t checksum_offset = std::min(text.rfind("checksum "), text.size());
  const bool is_intact =
      text.substr(checksum_offset) == ChecksumLine(text.substr(0, checksum_offset));
  absl::string_view rest = text;
  uint32_t format = 0;
  if (is_intact && absl::ConsumePrefix(&rest, kHeaderPrefix) &&
      absl::SimpleAtoi(rest.substr(0, rest.find('\n')), &format)) {
    if (format != expected_format && format <= kLastLogFormatOfRelease1)
      return WrittenByRelease1Error(path);
    RETURN_IF_ERROR(CheckFormat(path, format, expected_format));
  }
  uint64_t cluster = 0;
  uint64_t node = 0;
  if (lines.size() >= 4 && ParseHexLine(lines[2], "cluster", cluster) &&
      ParseHexLine(lines[3], "node", node)) {
    const LogIdentity actual{ClusterId(cluster), NodeId(node)};
    if (text == Encode(actual, expected_format)) return actual;
  }
  return absl::DataLossError(absl::StrCat(path, ": damaged"));
}

// Returns NotFound if the directory does not exist.
absl::StatusOr<bool> HasManifestAndSegment(Env* env, const std::string& dir) {
  ASSIGN_OR_RETURN(const std::vector<std::string> names, env->List(dir));
  return std::ranges::any_of(names,
                             [](const auto& name) { return name.starts_with("manifest-"); }) &&
         std::ranges::any_of(names,
                             [](const auto& name) { return ParseSegmentId(name).has_value(); });
}

}  // namespace

absl::Status WriteIdentity(Env* env, const std::string& dir, const LogIdentity& identity) {
  return WriteDurably(env, dir, kIdentityFileName, Encode(identity));
}

absl::StatusOr<LogIdentity> ReadIdentity(Env* env, const std::string& dir, uint32_t format) {
  auto identity = ReadIdentityFile(env, IdentityPath(dir), format);
  if (identity.ok() || absl::IsFailedPrecondition(identity.status())) return identity;
  // Ignore the copy if the log is gone. A program or an operator that does not know the copy may
  // leave it behind when erasing a log.
  if (absl::IsNotFound(identity.status())) {
    ASSIGN_OR_RETURN(const bool has_log, HasManifestAndSegment(env, dir));
    if (!has_log) return identity;
  }
  // A copy from another log is harmless, because the manifest's checksums depend on the identity.
  auto copy = ReadIdentityFile(env, absl::StrCat(dir, "/", kIdentityCopyFileName), format);
  // The identity is lost only if both files are known to be corrupt or missing.
  return absl::IsDataLoss(copy.status()) || absl::IsNotFound(copy.status()) ? identity : copy;
}

absl::StatusOr<std::string> RepairIdentity(Env* env, const std::string& dir,
                                           const LogIdentity& identity) {
  std::string damage;
  for (const absl::string_view name : {kIdentityFileName, kIdentityCopyFileName}) {
    const auto stored = ReadIdentityFile(env, absl::StrCat(dir, "/", name));
    if (stored.ok() && *stored == identity) continue;
    if (!stored.ok() && !IsCorruptOrUnreadable(stored.status()) &&
        !absl::IsNotFound(stored.status())) {
      return stored.status();
    }
    if (name == kIdentityFileName || !absl::IsNotFound(stored.status()))
      damage = std::string(stored.ok() ? "it names another member" : stored.status().message());
    RETURN_IF_ERROR(WriteDurably(env, dir, name, Encode(identity)));
  }
  return damage;
}

absl::Status CheckIdentity(Env* env, const std::string& dir, const LogIdentity& expected) {
  const auto actual = ReadIdentity(env, dir);
  if (absl::IsDataLoss(actual.status())) {
    return absl::DataLossError(absl::StrCat(
        actual.status().message(),
        "; if this is the correct data directory, the file should contain:\n", Encode(expected)));
  }
  if (!actual.ok()) return actual.status();
  if (*actual == expected) return absl::OkStatus();
  return absl::FailedPreconditionError(absl::StrFormat(
      "%s: directory belongs to node %x of cluster %x, expected node %x of cluster %x; check "
      "--data-dir, --name and the --initial-cluster flags, including the token, which must be "
      "those of any restore; a member added at runtime requires "
      "--initial-cluster-state=existing",
      IdentityPath(dir), actual->node.value(), actual->cluster.value(), expected.node.value(),
      expected.cluster.value()));
}

}  // namespace synod::storage
