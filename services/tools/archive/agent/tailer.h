// Follows the cluster's changes, leases and users, and appends them to the journal.
//
// Not thread-safe, except for gap_count().
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_TAILER_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_TAILER_H_

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>

#include "absl/container/btree_map.h"
#include "absl/status/statusor.h"
#include "services/tools/archive/agent/environment.h"
#include "services/tools/archive/agent/journal.h"
#include "services/tools/archive/catalog.h"

namespace synod::archive {

class Tailer {
 public:
  enum class State { kCaughtUp, kBehind, kBufferFull };

  // The arguments must outlive the tailer.
  Tailer(const AgentEnvironment* environment, Journal* journal)
      : environment_(*environment), journal_(*journal) {}

  // Reads one page of changes. The first call resumes from the archive. Returns AlreadyExists if
  // the cluster has lost revisions without changing its UUID, so that continuing would mix two
  // histories. Returns FailedPrecondition if the options contradict the archive's policy.
  // After any other error, the call can be repeated.
  absl::StatusOr<State> Poll();

  // Makes the next Poll() read all leases and record the time, regardless of the rate limits.
  void RequestFullSample() { needs_full_sample_ = true; }

  // Returns how often a compaction has overtaken the tailer.
  uint64_t gap_count() const { return gap_count_; }

 private:
  // Maps lease IDs to TTLs in seconds. The IDs are unsigned, because ListLeases uses that order.
  using LeaseTtls = absl::btree_map<uint64_t, int64_t>;

  // Granting a lease creates no revision, so the tailer compares samples of the lease list instead.
  // A sample holds the leases with IDs in (after, through].
  struct LeaseSample {
    uint64_t after = 0;
    uint64_t through = 0;
    LeaseTtls ttls = {};
  };

  // Identifies the cluster, and begins a new chain if the current one cannot continue.
  absl::Status Reposition(bool is_out_of_range);
  // Begins the first chain of `cluster`, which is at revision `current`.
  absl::Status Resume(ClusterUuid cluster, kv::Revision current);
  // Returns nothing if `catalog` has no base.
  absl::StatusOr<std::optional<Mark>> FindResumePoint(const Catalog& catalog) const;
  // Makes later agents reject the cluster too, and returns the error for Poll().
  absl::Status CloseArchive() const;
  void BeginChain(ClusterUuid cluster, kv::Revision revision);
  // Returns an empty range if the rate limit does not allow a read.
  absl::StatusOr<LeaseSample> SampleLeases() const;
  // `page` was requested after `call_ms`, and has no write after `now_ms`.
  void AppendPage(const store::v1::ChangesResponse& page, const LeaseSample& sample,
                  bool begins_run, int64_t call_ms, int64_t now_ms);
  // Appends the changes of `page`, with the earliest time at which each may have happened.
  void AppendChanges(const store::v1::ChangesResponse& page, std::string& records) const;
  // Updates `leases_`, and appends the differences to `records`.
  void MergeLeases(const store::v1::ChangesResponse& page, const LeaseSample& sample,
                   std::string& records);
  // Appends the marks that let a restore translate a time into a revision.
  void AppendMarks(const store::v1::ChangesResponse& page, int64_t now_ms, Journal::Batch& batch);

  const AgentEnvironment& environment_;
  Journal& journal_;
  ClusterUuid cluster_;                // Nil until the first chain begins.
  Mark history_mark_;                  // See ChangesResponse.
  store::v1::ChangesRequest request_;  // The next request.
  // The state as of the last record in the journal.
  LeaseTtls leases_;
  std::string auth_store_;
  std::string shard_map_;
  int64_t last_mark_ms_ = 0;
  int64_t caught_up_ms_ = 0;  // The journal has all writes before this time.

  std::optional<MonotonicTime> head_deadline_;  // Until then, Resume() requires the newest head.
  bool needs_full_sample_ = true;
  uint64_t lease_cursor_ = 0;  // The next sample starts after this ID.
  MonotonicTime next_lease_sample_;
  std::atomic<uint64_t> gap_count_ = 0;
};

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_TAILER_H_
