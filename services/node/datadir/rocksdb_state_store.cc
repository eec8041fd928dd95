#include "services/node/datadir/rocksdb_state_store.h"

#include <sys/stat.h>

#include <map>

#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/clock.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/node/datadir/device_retry.h"
#include "services/node/datadir/file_names.h"
#include "services/paxos/configuration.h"
#include "services/storage/durable_file.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/media.h"
#include "services/storage/snapshot/snapshot.h"
#include "services/store/kv/state_machine.h"

namespace synod::datadir {
namespace {

// A file with this name marks a state directory as corrupt and holds the error message. The file is
// inside the directory, so renaming the directory preserves the mark.
constexpr absl::string_view kCorruptMarkerFile = "DAMAGED";
constexpr size_t kMaxReasonBytes = 1 << 10;
// The file starts with one of these tags. Release 2.0.0 wrote no tag, but its files contain the
// second one if RocksDB could not read a file.
constexpr absl::string_view kCorruptTag = "corrupt: ";
constexpr absl::string_view kUnreadableTag = "IO error: ";

// Returns the cause that MarkCorrupt() has recorded, if any.
absl::Status CheckNotMarkedCorrupt(const std::string& dir) {
  const auto marker = storage::Env::Posix()->Open(absl::StrCat(dir, "/", kCorruptMarkerFile));
  if (absl::IsNotFound(marker.status())) return absl::OkStatus();
  if (!marker.ok()) return marker.status();
  const auto contents = (*marker)->ReadAt(0, kMaxReasonBytes);
  if (!contents.ok()) return storage::AsDamage(contents.status());
  absl::string_view reason = *contents;
  if (absl::ConsumePrefix(&reason, kCorruptTag) || !absl::StrContains(reason, kUnreadableTag))
    return absl::DataLossError(reason);
  return WithIoErrorClass(absl::DataLossError(absl::StripPrefix(reason, kUnreadableTag)),
                          IoErrorClass::kDevice);
}

// A read error may end, and shared storage reports it to all members at once.
bool IsReadError(const absl::Status& status) {
  return absl::IsDataLoss(status) && IsDeviceError(status);
}

constexpr size_t kMaxQuarantinedStates = 2;

// Returns the paths of the quarantined states, keyed by number.
absl::StatusOr<std::map<uint64_t, std::string>> ListQuarantinedStates(storage::Env* env,
                                                                      const std::string& data_dir) {
  ASSIGN_OR_RETURN(const auto names, env->List(data_dir));
  std::map<uint64_t, std::string> quarantined_states;
  for (absl::string_view name : names) {
    uint64_t number = 0;
    absl::string_view digits = name;
    if (absl::ConsumePrefix(&digits, kQuarantinePrefix) && absl::SimpleAtoi(digits, &number)) {
      quarantined_states[number] = absl::StrCat(data_dir, "/", name);
    }
  }
  return quarantined_states;
}

// Garbage collection must not raise the NOSPACE alarm. Once the reserve has been reached anyway, it
// may use part of the reserve, because that is the only way to free more space.
uint64_t SpareDiskBytes(const std::string& dir, uint64_t reserve_bytes) {
  const uint64_t min_free_bytes = std::clamp<uint64_t>(reserve_bytes / 16, 4 << 20, 32 << 20);
  const uint64_t free_bytes =
      storage::MeasureVolume(dir).value_or(storage::VolumeSpace()).free_bytes;
  const uint64_t kept_bytes =
      std::max(min_free_bytes, free_bytes > reserve_bytes ? reserve_bytes : 0);
  return (free_bytes - std::min(free_bytes, kept_bytes)) / 2;
}

// Garbage collection copies whole files, so they must be small compared with the quota.
uint64_t ValueFileBytes(const StateSizes& sizes) {
  if (sizes.quota_bytes == 0) return sizes.value_file_bytes;
  return std::min(sizes.value_file_bytes, std::max<uint64_t>(sizes.quota_bytes / 32, 1 << 20));
}

// Memtables count toward the quota with all the memory that they have allocated.
uint64_t WriteBufferBytes(const StateSizes& sizes) {
  if (sizes.quota_bytes == 0) return sizes.write_buffer_bytes;
  return std::min<uint64_t>(sizes.write_buffer_bytes,
                            std::max<uint64_t>(sizes.quota_bytes / 32, 128 << 10));
}

absl::StatusOr<std::shared_ptr<group::State>> OpenStateOnce(storage::RocksdbEngineOptions options,
                                                            const StateSizes& sizes) {
  options.block_cache_bytes = sizes.block_cache_bytes;
  options.write_buffer_bytes = WriteBufferBytes(sizes);
  options.max_preload_bytes = sizes.max_preload_bytes;
  const absl::Status mark = CheckNotMarkedCorrupt(options.dir);
  if (!mark.ok() && !IsReadError(mark)) return mark;
  // The I/O error may have ended. The mark is removed only if all tables can be read again.
  options.verify_checksums |= !mark.ok();
  auto state = std::make_shared<group::State>();
  state->dir = options.dir;
  // Create the directory durably. Once the log is truncated, the state in this directory is the
  // only local copy of the truncated data.
  RETURN_IF_ERROR(storage::Env::Posix()->CreateDirs(options.dir));
  ASSIGN_OR_RETURN(state->engine, storage::OpenRocksdbEngine(options));
  if (!mark.ok())
    RETURN_IF_ERROR(
        storage::Env::Posix()->Remove(absl::StrCat(options.dir, "/", kCorruptMarkerFile)));
  static const SystemClock kClock;
  ASSIGN_OR_RETURN(state->machine, kv::StateMachine::Open(
                                       state->engine.get(),
                                       {.cache_bytes = sizes.version_cache_bytes,
                                        .value_file_bytes = ValueFileBytes(sizes),
                                        .spare_disk_bytes = std::bind_front(
                                            SpareDiskBytes, options.dir, sizes.disk_reserve_bytes),
                                        .quota_bytes = sizes.quota_bytes,
                                        .clock = &kClock}));
  return state;
}

absl::StatusOr<std::shared_ptr<group::State>> OpenStateWithOptions(
    storage::RocksdbEngineOptions options, const StateSizes& sizes, const StateRetries& retries) {
  if (retries.stop_requested) options.keep_waiting = std::not_fn(retries.stop_requested);
  options.logger = retries.logger;
  return RetryDeviceErrors(
      retries.open_period, [&] { return retries.stop_requested && retries.stop_requested(); },
      [&] { return OpenStateOnce(options, sizes); });
}

}  // namespace

absl::StatusOr<std::shared_ptr<group::State>> RocksdbStateStore::Open(const std::string& dir) {
  auto state = OpenStateWithOptions({.dir = dir}, sizes_, retries_);
  // The mark moves with the state into quarantine, where FindUnreadableState() looks for it.
  if (IsReadError(state.status())) RETURN_IF_ERROR(MarkCorrupt(dir, state.status()));
  return state;
}

absl::StatusOr<std::shared_ptr<group::State>> RocksdbStateStore::OpenVerified(
    const std::string& dir, std::function<bool()> is_cancelled) {
  return OpenStateWithOptions(
      {.dir = dir, .verify_checksums = true, .is_cancelled = std::move(is_cancelled)}, sizes_,
      retries_);
}

absl::Status RocksdbStateStore::MarkCorrupt(const std::string& dir, const absl::Status& cause) {
  const absl::string_view tag = IsDeviceError(cause) ? kUnreadableTag : kCorruptTag;
  return storage::WriteDurably(storage::Env::Posix(), dir, kCorruptMarkerFile,
                               absl::StrCat(tag, cause.message()));
}

absl::StatusOr<std::string> RocksdbStateStore::Quarantine(const std::string& dir) {
  ASSIGN_OR_RETURN(const auto quarantined_states_by_number, ListQuarantinedStates(env_, data_dir_));
  const uint64_t number =
      quarantined_states_by_number.empty() ? 1 : quarantined_states_by_number.rbegin()->first + 1;
  const std::string quarantine_dir = absl::StrCat(data_dir_, "/", kQuarantinePrefix, number);
  RETURN_IF_ERROR(env_->Rename(dir, quarantine_dir));
  RETURN_IF_ERROR(env_->SyncDir(data_dir_));
  return quarantine_dir;
}

std::optional<std::string> RocksdbStateStore::FindUnreadableState() const {
  const auto states = ListQuarantinedStates(env_, data_dir_);
  if (!states.ok() || states->empty()) return std::nullopt;
  const std::string& newest = states->rbegin()->second;
  if (!IsReadError(CheckNotMarkedCorrupt(newest))) return std::nullopt;
  return newest;
}

std::shared_ptr<group::State> RocksdbStateStore::OpenQuarantined(
    std::optional<ClusterUuid> uuid) const {
  const auto states = ListQuarantinedStates(env_, data_dir_);
  if (!states.ok()) return nullptr;
  for (auto it = states->rbegin(); it != states->rend(); ++it) {
    auto engine = storage::OpenRocksdbEngine({.dir = it->second,
                                              .block_cache_bytes = sizes_.block_cache_bytes / 4,
                                              .is_read_only = true});
    if (!engine.ok()) continue;
    auto machine =
        kv::StateMachine::Open(engine->get(), {.cache_bytes = 0, .tolerates_lost_history = true});
    if (!machine.ok()) continue;
    const auto history = paxos::ConfigurationHistory::Parse((*machine)->configurations());
    if (!history.ok()) continue;
    if (uuid && history->latest().configuration->cluster_uuid() != *uuid) continue;
    return std::make_shared<group::State>(
        group::State{it->second, *std::move(engine), *std::move(machine)});
  }
  return nullptr;
}

absl::StatusOr<std::shared_ptr<group::State>> RocksdbStateStore::OpenForSalvage(
    const std::string& dir) {
  ASSIGN_OR_RETURN(auto engine, storage::OpenRocksdbEngine({.dir = dir, .is_salvaging = true}));
  ASSIGN_OR_RETURN(auto machine,
                   kv::StateMachine::Open(engine.get(), {.tolerates_lost_history = true}));
  return std::make_shared<group::State>(group::State{dir, std::move(engine), std::move(machine)});
}

int RocksdbStateStore::CountRecentQuarantines() const {
  const auto states = ListQuarantinedStates(env_, data_dir_);
  if (!states.ok()) return 0;
  const time_t since = absl::ToTimeT(SystemClock().Wall() - absl::Hours(24));
  int count = 0;
  for (const auto& [number, dir] : *states) {
    struct stat attributes{};
    count += stat(dir.c_str(), &attributes) == 0 && attributes.st_ctime >= since;
  }
  return count;
}

// Keeps only the newest quarantined states, so that recurring corruption does not fill the disk
// with copies of the database.
std::vector<std::string> RocksdbStateStore::PruneQuarantine() {
  std::vector<std::string> messages;
  auto quarantined_states_by_number = ListQuarantinedStates(env_, data_dir_);
  if (!quarantined_states_by_number.ok()) return messages;
  for (; quarantined_states_by_number->size() > kMaxQuarantinedStates;
       quarantined_states_by_number->erase(quarantined_states_by_number->begin())) {
    const std::string& oldest = quarantined_states_by_number->begin()->second;
    // A failed removal is retried on the next call.
    if (!storage::RemoveDirectory(env_, oldest).ok()) continue;
    messages.push_back(absl::StrCat(
        "removed ", oldest, "; the current state is intact and newer corrupt copies are retained"));
  }
  return messages;
}

}  // namespace synod::datadir
