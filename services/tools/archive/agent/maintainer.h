// Does the agent's slow work. It checks that the archive can restore what the journal has uploaded,
// takes bases, deletes expired objects, and reports the progress to the cluster.
//
// Not thread-safe, except for last_base_ms(), retention_failures() and Problem().
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_MAINTAINER_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_MAINTAINER_H_

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "common/base/backoff.h"
#include "services/tools/archive/agent/environment.h"
#include "services/tools/archive/agent/journal.h"
#include "services/tools/archive/archive_reader.h"
#include "services/tools/archive/catalog.h"

namespace synod::archive {

class Maintainer {
 public:
  // The arguments must outlive the maintainer.
  Maintainer(const AgentEnvironment* environment, Journal* journal)
      : environment_(*environment), journal_(*journal) {}

  // Does the work that is due, which can take minutes. Returns whether it checked the archive.
  // Failed work becomes due again after a delay. Returns AlreadyExists if the archive has diverged.
  absl::StatusOr<bool> Step();

  // Records the archived revision in the cluster if a report is due and the archive is up to date.
  // May run concurrently with Step(), so that a long base does not delay it.
  void ReportProgress();

  // Returns the Unix time of the newest usable base, or 0.
  int64_t last_base_ms() const { return last_base_ms_; }
  uint64_t retention_failures() const { return retention_failures_; }
  // Returns why the last check or the last attempt to delete expired objects failed, or an empty
  // string.
  std::string Problem() const;

 private:
  // Returns whether one of `sentinels_` has disappeared, or the recipients have changed. Limits its
  // own rate.
  bool ProbeArchive();
  // Verifies the archive, applies the retention, and takes a base if one is needed. Returns whether
  // it took a base.
  absl::StatusOr<bool> Check(const Progress& progress);
  // Closes the archive and fails if the agent of a copy of the cluster has written to it.
  absl::Status CheckForCopies(const Catalog& catalog);
  // Returns whether a recent run is known to belong to another history than the journal.
  bool HasForeignRun(const Catalog& catalog) const;
  // Forgets the damaged objects that have been repaired or have expired, and marks the others.
  void RecheckDamage(Catalog& catalog);
  // Reads back the objects of `plan` that this process has not verified yet.
  absl::Status Scrub(Catalog& catalog, const Plan& plan);
  // Reads back objects of one series, records any damage, and returns whether they are intact.
  absl::StatusOr<bool> Verify(Catalog& catalog, absl::Span<const Object> objects);
  // Returns the reason for a new base in an intact archive, if there is one.
  absl::StatusOr<std::optional<absl::string_view>> FindBaseReason(const Plan& plan);
  // Calls DeleteExpired(). A failure is only reported, because it must not prevent a
  // base.
  void ApplyRetention(Catalog& catalog);
  absl::Status DeleteExpired(Catalog& catalog);

  const AgentEnvironment& environment_;
  Journal& journal_;

  absl::Duration retention_ = environment_.options.retention.value_or(absl::InfiniteDuration());
  Progress checked_;  // The progress before the last check.
  MonotonicTime next_check_;
  MonotonicTime earliest_check_;  // Enforces `backoff_` even if a check is due.
  Backoff backoff_{absl::Seconds(1), absl::Minutes(1)};
  MonotonicTime next_report_;
  MonotonicTime next_probe_;
  MonotonicTime earliest_retention_;
  std::optional<MonotonicTime> unreadable_since_;  // Set while Scrub() fails.
  std::vector<std::string> sentinels_;  // An object of each kind that the newest state needs.

  std::optional<SeriesId> known_base_;  // The base for which the journal has begun a run.
  bool has_checked_recipients_ = false;
  std::map<SeriesId, int64_t> next_to_scrub_;  // The first unverified index in each series.
  // A listing does not reveal damaged contents, so these objects are marked in each new catalog.
  std::vector<ArchiveReader::Damage> damage_;

  std::atomic<int64_t> last_base_ms_ = 0;
  std::atomic<uint64_t> retention_failures_ = 0;
  mutable absl::Mutex mutex_;
  absl::Status check_status_ ABSL_GUARDED_BY(mutex_);
  absl::Status retention_status_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_AGENT_MAINTAINER_H_
