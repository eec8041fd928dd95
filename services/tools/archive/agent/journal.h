// Buffers the tailer's records, uploads them as segments, and tracks how much is restorable.
//
// A chain is a sequence of runs without a gap. It begins when the agent starts, when a compaction
// overtakes the agent, and when the cluster is replaced.
//
// Thread-safe, but only one thread at a time may call Upload().
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_JOURNAL_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_JOURNAL_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <optional>
#include <string>

#include "absl/base/thread_annotations.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "services/tools/archive/agent/environment.h"
#include "services/tools/archive/layout.h"

namespace synod::archive {

struct Progress {
  ClusterUuid cluster;
  int64_t chain = 0;  // The number of chains that have begun.
  // The end of the chain's uploaded part. The time also advances while there is nothing to upload.
  Mark uploaded;
  std::optional<Object> last_segment;  // The last uploaded segment of the current run.
  bool has_base = false;               // Whether a base makes the chain restorable.
  Mark restorable;                     // The last value of `uploaded` with a base.
  Mark history_mark;                   // The history mark of the last batch.
  size_t buffered_bytes = 0;
  int64_t uploaded_bytes = 0;
};

class Journal {
 public:
  // Records that are never split between segments.
  struct Batch {
    std::string records;
    kv::Revision to_revision = 0;
    int64_t first_ms = 0;  // The times of the first and last mark, or 0 without marks.
    int64_t last_ms = 0;
    bool has_changes = false;  // False if only the time has advanced.
    Mark history_mark;         // See ChangesResponse.
  };

  // `environment` must outlive the journal.
  explicit Journal(const AgentEnvironment* environment) : environment_(*environment) {}

  Progress progress() const;

  // The tailer calls these methods. `revision` is the last whole revision before the chain or run.
  // BeginChain() must be followed by BeginRun() before the next Append().
  void BeginChain(ClusterUuid cluster, kv::Revision revision);
  void BeginRun(kv::Revision revision);
  void Append(Batch batch);
  bool needs_new_run() const;

  // Makes the tailer begin a run with its next page.
  void RequestNewRun();
  // Records whether a base makes `chain` restorable. Has no effect if `chain` has ended.
  void SetHasBase(int64_t chain, bool has_base);

  // Uploads the oldest segment if it is due, or if `flush` is set. Returns false if there is no
  // such segment. After an error, the next call repeats the upload.
  absl::StatusOr<bool> Upload(bool flush);

 private:
  struct Segment {
    Object object;
    int64_t chain = 0;
    MonotonicTime opened_at;
    std::string records = {};
    Mark history_mark = {};
    bool has_changes = false;
    bool is_closed = false;  // A closed segment is immutable and may be read without the mutex.
  };

  // Closes and returns the segment to upload, or returns null.
  const Segment* CloseDueSegment(bool flush);
  // Returns whether the head must be written after `oldest`, which is the oldest segment.
  bool NeedsHead(const Object& oldest) const;
  void AdvanceTo(Mark mark) ABSL_EXCLUSIVE_LOCKS_REQUIRED(mutex_);

  const AgentEnvironment& environment_;
  MonotonicTime next_head_;  // Only the uploading thread uses it.
  mutable absl::Mutex mutex_;
  Progress progress_ ABSL_GUARDED_BY(mutex_);
  std::deque<Segment> segments_ ABSL_GUARDED_BY(mutex_);
  Object next_segment_ ABSL_GUARDED_BY(mutex_);
  bool needs_new_run_ ABSL_GUARDED_BY(mutex_) = true;
  // How long a segment without changes stays open. It doubles while the cluster is idle.
  absl::Duration idle_interval_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_JOURNAL_H_
