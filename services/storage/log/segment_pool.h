// Supplies the acceptor log with empty segments (segment.h) and recycles freed segments. A freed
// segment is reused under a new ID. This is cheaper than creating a segment, because the disk
// blocks are already allocated and written.
//
// One segment is always preallocated as a reserve in case the disk fills up. So even if creating
// another segment fails, the log still has one empty segment. That is enough room for the requests
// that are needed to free up space, such as a compaction.
//
// `num_spares` is the number of segments to preallocate. If it is positive, a background thread
// zero-fills and renames the files so that log writes do not have to wait for this work. If it is
// 0, there is no background thread. In that mode, Reserve(), Take() and Recycle() do all the work
// themselves and keep one segment preallocated. The single-threaded simulator uses this mode.
//
// Under heavy load, one truncation frees several segments. Deleting them and zero-filling new ones
// would double the disk writes of the log. A pool with a background thread therefore keeps up to
// `max_recyclable` freed segments until the load ends. This does not raise the peak disk usage,
// because a regular segment is created only if there is none to reuse.
//
// Thread safety: low_on_space() is thread-safe. The other methods must be called from the log
// writer thread.
#ifndef SYNOD_SERVICES_STORAGE_LOG_SEGMENT_POOL_H_
#define SYNOD_SERVICES_STORAGE_LOG_SEGMENT_POOL_H_

#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <thread>

#include "absl/base/thread_annotations.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/steady_wait.h"
#include "services/storage/env.h"
#include "services/storage/log/identity.h"
#include "services/storage/log/segment.h"
#include "services/storage/pacer.h"

namespace synod::storage {

struct SegmentPoolOptions {
  std::string dir;
  LogIdentity identity;
  uint64_t segment_bytes = 0;
  int num_spares = 0;
  uint64_t next_id = 1;  // Must exceed the ID of every segment that ever held a record.
  size_t max_recyclable = 8;
  // Interval at which an idle background thread retries after a failure and checks for unneeded
  // segments.
  absl::Duration poll_interval = absl::Seconds(2);
};

class SegmentPool {
 public:
  SegmentPool(Env* env, SegmentPoolOptions options);
  ~SegmentPool();
  SegmentPool(const SegmentPool&) = delete;
  SegmentPool& operator=(const SegmentPool&) = delete;

  // Tries to preallocate a segment. Does nothing if there is a background thread.
  void Reserve();

  // Returns an empty segment whose files are durable. If the background thread is preparing a
  // segment, waits for it to finish. Creates a segment if none is ready. Returns ResourceExhausted
  // if the disk is full.
  absl::StatusOr<std::shared_ptr<Segment>> Take();

  // Like Take(), but creates a segment of `bytes` bytes. The preallocated segments are discarded,
  // because segments must be used in the order of their IDs.
  absl::StatusOr<std::shared_ptr<Segment>> TakeWithSize(uint64_t bytes);

  // Recycles a segment that has been durably removed from the manifest. If the segment is corrupt
  // or the pool already has enough segments to reuse, deletes the segment's files instead. A failed
  // deletion only wastes space and is retried by the next AcceptorLog::Open().
  void Recycle(const Segment& segment);

  // Reports that the log has used `bytes` of its current segment. The background thread zero-fills
  // the next segment at a proportional rate.
  void OnLogWrite(uint64_t bytes) { pacer_.OnForegroundWrite(bytes); }

  // Returns whether the last attempt to create a segment failed because the disk was full.
  bool low_on_space() const;

 private:
  void WorkerLoop();
  bool HasWork() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  bool NeedsSpare() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  bool HasSurplus() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  void RemoveSurplusSegment() ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  bool IsIdle() const ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_) { return !preparing_; }
  absl::StatusOr<std::shared_ptr<Segment>> PrepareNextSegment(uint64_t bytes)
      ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);
  absl::StatusOr<std::shared_ptr<Segment>> Prepare(uint64_t id, uint64_t bytes,
                                                   std::optional<uint64_t> recycled_id);
  absl::StatusOr<std::unique_ptr<File>> PrepareFile(
      const std::string& path, uint64_t bytes, const std::optional<std::string>& recycled_path);
  void RemoveFiles(uint64_t id);  // `id` is a segment ID.

  Env* const env_;
  const SegmentPoolOptions options_;
  Pacer pacer_;
  mutable absl::Mutex mutex_;
  SteadyCondVar work_available_;  // Signaled when the background thread may have work.
  uint64_t next_id_ ABSL_GUARDED_BY(mutex_);
  std::deque<std::shared_ptr<Segment>> ready_segments_ ABSL_GUARDED_BY(mutex_);
  std::deque<uint64_t> recyclable_ids_ ABSL_GUARDED_BY(mutex_);  // IDs of segments to reuse.
  int busy_polls_left_ ABSL_GUARDED_BY(mutex_) = 0;  // Polls until the log counts as idle.
  bool preparing_ ABSL_GUARDED_BY(mutex_) = false;
  // Whether the background thread's last attempt failed. If so, the thread waits before retrying.
  bool last_attempt_failed_ ABSL_GUARDED_BY(mutex_) = false;
  bool low_on_space_ ABSL_GUARDED_BY(mutex_) = false;
  bool stop_requested_ ABSL_GUARDED_BY(mutex_) = false;
  std::thread worker_;
};

}  // namespace synod::storage

#endif  // SYNOD_SERVICES_STORAGE_LOG_SEGMENT_POOL_H_
