#include "services/node/restore.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "services/backup/backup_file.h"
#include "services/node/data_dir.h"
#include "services/node/identity.h"
#include "services/node/membership.h"
#include "services/node/options.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/log/acceptor_log.h"
#include "services/storage/snapshot/snapshot.h"

namespace synod::node {
namespace {

// The restored state is treated as applied through this slot.
constexpr Slot kRestoredSlot{1};

absl::StatusOr<NodeOptions> ParseFlags(const std::vector<std::string>& flags) {
  std::vector<const char*> arguments = {"synod-node"};
  for (const std::string& flag : flags) arguments.push_back(flag.c_str());
  auto parsed = ParseNodeOptions(static_cast<int>(arguments.size()), arguments.data(), {});
  if (!parsed.ok()) return parsed.status();
  return std::move(parsed->options);
}

absl::Status AnnotateBackupError(const absl::Status& status) {
  return {status.code(), absl::StrCat("backup: ", status.message())};
}

absl::Status ImportState(const backup::BoltFile& backup, const std::string& dir,
                         const backup::ImportOptions& options) {
  if (auto created = storage::Env::Posix()->CreateDirs(dir); !created.ok()) return created;
  auto engine = storage::OpenRocksdbEngine({dir});
  if (!engine.ok()) return engine.status();
  return AnnotateBackupError(backup::Import(backup, options, engine->get()));
}

absl::Status CreateLog(const std::string& dir, const Identity& identity) {
  auto log = storage::AcceptorLog::Open(storage::Env::Posix(), {.dir = dir,
                                                                .cluster = identity.cluster,
                                                                .node = identity.self,
                                                                .new_incarnation = RandomNumber()});
  if (!log.ok()) return log.status();
  return (*log)->TruncateThrough(kGroup, kRestoredSlot, storage::TruncationKind::kDurable);
}

}  // namespace

absl::StatusOr<std::string> RestoreDataDir(const backup::BoltFile& backup,
                                           const RestoreOptions& options) {
  storage::Env* const env = storage::Env::Posix();
  const absl::StatusOr<NodeOptions> node = ParseFlags(options.flags);
  if (!node.ok()) return node.status();
  const std::string& dir = node->data_dir;
  if (const auto entries = env->List(dir); entries.ok() && !entries->empty()) {
    return absl::FailedPreconditionError(
        absl::StrCat("--data-dir ", dir, " is not empty; specify a new directory"));
  }
  const absl::StatusOr<uint32_t> hash = backup::HashRecords(backup);
  if (!hash.ok()) return AnnotateBackupError(hash.status());
  Identity identity = DeriveIdentity(node->name, node->initial_cluster,
                                     RestoredClusterToken(node->initial_cluster_token));
  identity.cluster =
      RestoredClusterId(identity.cluster, absl::StrCat(*hash, " ", options.bump_revision));
  const paxos::ConfigurationHistory configurations(InitialConfiguration(identity));
  // Create the log last. A node does not start without a log, so a partial restore is never used.
  const std::string state_dir = dir + "/state";
  absl::Status status = ImportState(backup, state_dir,
                                    {.revision_bump = options.bump_revision,
                                     .applied = kRestoredSlot,
                                     .configurations = configurations.Encode()});
  if (!status.ok()) {
    storage::RemoveDirectory(env, state_dir).IgnoreError();
    return status;
  }
  status = CreateLog(dir + "/log", identity);
  if (!status.ok()) return status;
  return dir;
}

}  // namespace synod::node
