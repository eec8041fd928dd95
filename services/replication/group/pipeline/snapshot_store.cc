#include "services/replication/group/pipeline/snapshot_store.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"

namespace synod::group {

// A snapshot on disk. The destructor deletes its files.
class SnapshotStore::Snapshot final : public SnapshotSource {
 public:
  Snapshot(storage::Env* env, std::string dir, size_t chunk_bytes,
           storage::SnapshotDescriptor descriptor, MonotonicTime reuse_deadline)
      : env_(env),
        dir_(std::move(dir)),
        chunk_bytes_(chunk_bytes),
        descriptor_(std::move(descriptor)),
        reuse_deadline_(reuse_deadline) {}
  ~Snapshot() override {
    // Any leftover files are deleted at the next startup.
    storage::RemoveDirectory(env_, dir_).IgnoreError();
  }

  Slot slot() const { return descriptor_.slot; }
  uint64_t id() const { return descriptor_.id(); }
  bool was_read() const { return bytes_read_ > 0; }
  // A receiver that rejects a corrupt snapshot asks again at once, so that snapshot is never idle.
  bool CanStartTransfer(Slot min_slot, MonotonicTime now) const {
    return slot() >= min_slot && (now <= reuse_deadline_ || bytes_read_ < descriptor_.TotalBytes());
  }

  std::string descriptor() const override { return descriptor_.Encode(); }
  uint32_t file_count() const override { return static_cast<uint32_t>(descriptor_.files.size()); }
  uint64_t FileBytes(uint32_t file) const override { return descriptor_.files[file].bytes; }
  absl::StatusOr<std::string> Read(uint32_t file, uint64_t offset) const override {
    auto chunk = storage::ReadSnapshotChunk(env_, dir_, descriptor_, file, offset, chunk_bytes_);
    // Count the whole snapshot as read after an error, which also ends the transfer.
    bytes_read_ += chunk.ok() ? chunk->size() : descriptor_.TotalBytes();
    return chunk;
  }

 private:
  storage::Env* const env_;
  const std::string dir_;
  const size_t chunk_bytes_;
  const storage::SnapshotDescriptor descriptor_;
  const MonotonicTime reuse_deadline_;  // Applies once the snapshot has been read in full.
  mutable std::atomic<uint64_t> bytes_read_ = 0;
};

SnapshotStore::SnapshotStore(Options options, storage::Env* env, CheckpointFn checkpoint,
                             const Clock* clock)
    : options_(std::move(options)), env_(env), checkpoint_(std::move(checkpoint)), clock_(clock) {
  const auto leftovers = env_->List(options_.dir);
  if (!leftovers.ok()) return;
  for (const std::string& name : *leftovers) {
    // Skip names that are not numbers. An operator may have mistaken the directory for a place to
    // keep backups.
    if (name.find_first_not_of("0123456789") != std::string::npos) continue;
    storage::RemoveDirectory(env_, absl::StrCat(options_.dir, "/", name)).IgnoreError();
  }
}

SnapshotStore::~SnapshotStore() = default;

absl::StatusOr<std::shared_ptr<const SnapshotSource>> SnapshotStore::Open(Slot min_slot,
                                                                          uint64_t id) {
  // Concurrent callers wait for the snapshot that is being created and then share it.
  absl::MutexLock lock(&mutex_);
  last_use_time_ = clock_->Monotonic();
  if (latest_snapshot_ != nullptr &&
      (id == 0 ? latest_snapshot_->CanStartTransfer(min_slot, last_use_time_)
               : latest_snapshot_->id() == id)) {
    return latest_snapshot_;
  }
  if (id != 0) return absl::NotFoundError("snapshot no longer exists; request a new one");

  RETURN_IF_ERROR(env_->CreateDirs(options_.dir));
  const std::string dir = absl::StrCat(options_.dir, "/", ++snapshots_created_);
  auto created = Create(dir, min_slot);
  if (!created.ok()) {
    storage::RemoveDirectory(env_, dir).IgnoreError();
    return created.status();
  }
  latest_snapshot_ = *std::move(created);
  last_use_time_ = clock_->Monotonic();
  return latest_snapshot_;
}

absl::StatusOr<std::shared_ptr<const SnapshotStore::Snapshot>> SnapshotStore::Create(
    const std::string& dir, Slot min_slot) {
  ASSIGN_OR_RETURN(const auto slot, checkpoint_(dir));
  if (slot < min_slot) {
    return absl::FailedPreconditionError(absl::StrCat(
        "applied slot ", slot.value(), " is below the requested slot ", min_slot.value()));
  }
  ASSIGN_OR_RETURN(auto descriptor,
                   storage::DescribeSnapshot(env_, dir, options_.cluster, slot, &stopping_));
  return std::make_shared<const Snapshot>(env_, dir, options_.chunk_bytes, std::move(descriptor),
                                          clock_->Monotonic() + options_.idle_timeout);
}

void SnapshotStore::RemoveIdle() {
  std::shared_ptr<const Snapshot> idle_snapshot;  // Destroyed after the mutex is released.
  if (!mutex_.TryLock()) return;                  // Do not block while a snapshot is being created.
  if (latest_snapshot_ != nullptr) {
    const MonotonicTime now = clock_->Monotonic();
    if (latest_snapshot_.use_count() > 1) {
      last_use_time_ = now;
    } else if (now - last_use_time_ >
               (latest_snapshot_->was_read() ? options_.idle_timeout : options_.unread_timeout)) {
      idle_snapshot.swap(latest_snapshot_);
    }
  }
  mutex_.Unlock();
}

}  // namespace synod::group
