// Determines what one cluster's archive can restore. A catalog is built from the names of the
// objects and from the heads, so it requires no key. It detects missing objects. Readers report
// other damage with MarkDamaged().
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_CATALOG_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_CATALOG_H_

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "absl/types/span.h"
#include "services/tools/archive/layout.h"
#include "services/tools/archive/object_store.h"

namespace synod::archive {

// A base or a run.
struct Series {
  enum class HeadState : uint8_t { kAbsent, kPresent, kDamaged, kUnreadable };

  std::vector<Object> objects;  // The listed objects except the head, ordered by index.
  HeadState head = HeadState::kAbsent;
  Mark history_mark;  // The history mark in the head.
  // The newest object that is known to have been written, even if it is missing now. If only an
  // unreadable head remains of the series, this field is that head.
  Object newest;
  size_t intact_count = 0;  // The number of objects before the first missing or damaged one.
  std::vector<std::string> problems;

  bool has_head() const { return head != HeadState::kAbsent; }
  bool is_run() const { return newest.kind == Object::Kind::kSegment; }
  // False for a base that is unfinished.
  bool is_base() const { return newest.kind == Object::Kind::kManifest; }
  // Returns whether an object through `newest` is missing or damaged.
  bool is_broken() const {
    return (is_run() || is_base()) && static_cast<int64_t>(intact_count) <= newest.index;
  }
  // Returns the intact start of a run, a whole base, or nothing.
  absl::Span<const Object> usable() const;
  // Returns the last revision and time that were written.
  Mark written_end() const;
};

// Returns the last revision and time in a sequence of objects.
Mark EndOf(absl::Span<const Object> objects);

// Every revision and time from `first` through `last` can be restored.
struct Window {
  Mark first;
  Mark last;
};

// Revisions after the start of the first window that cannot be restored.
struct Gap {
  kv::Revision first_revision = 0;
  kv::Revision last_revision = 0;
  bool is_damage = false;  // Otherwise, a compaction overtook the agent.
};

// The objects that restore a revision. The spans point into the catalog.
struct Plan {
  kv::Revision revision = 0;
  absl::Span<const Object> base = {};
  // Each entry starts no later than its predecessor ends. The last entry begins at the start of its
  // run and supplies the leases and users. Without runs, the base supplies them.
  std::vector<absl::Span<const Object>> runs = {};
};

// Describes an archive that has diverged. The code is AlreadyExists.
absl::Status DivergedError();

class Catalog {
 public:
  // Returns the catalogs of all clusters in `store`, oldest cluster first, or only that of
  // `cluster` if it is not nil. Agents may write and delete objects meanwhile.
  static absl::StatusOr<std::vector<Catalog>> LoadAll(ObjectStore& store, ClusterUuid cluster = {});
  // Returns an empty catalog if `cluster` has no objects.
  static absl::StatusOr<Catalog> Load(ObjectStore& store, ClusterUuid cluster);

  ClusterUuid cluster() const { return cluster_; }
  uint64_t stored_bytes() const { return stored_bytes_; }
  Mark history_mark() const { return history_mark_; }  // The newest one in any head.
  bool has_diverged() const { return has_diverged_; }  // See DivergenceMarkerName().
  const std::map<SeriesId, Series>& series() const { return series_; }
  // Returns the usable objects of each base or each run, ordered by their first revisions.
  std::vector<absl::Span<const Object>> Usable(bool (Series::*has_type)() const) const;

  // Excludes `object` from later plans. `problem` must name it, or be empty if the object may
  // be intact. Returns false if its series is unknown.
  bool MarkDamaged(const Object& object, absl::string_view problem);
  // Describes any divergence, and the missing and damaged objects that a base could use.
  std::vector<std::string> Problems() const;
  // Returns the errors of the heads that could not be read, oldest first. They are not damage.
  const std::vector<absl::Status>& read_errors() const { return read_errors_; }

  // Return the restorable ranges and the unrestorable ranges, each in ascending order.
  std::vector<Window> Windows() const;
  std::vector<Gap> Gaps() const;
  // Returns text such as "revisions 5-90 (TIME to TIME)" or "nothing".
  std::string DescribeWindows() const;
  // Returns the highest revision that was written, even if it cannot be restored.
  kv::Revision NewestRevision() const;
  // Returns whether a head in `state` may conceal the loss of the newest objects.
  bool HasUnknownEnd(Series::HeadState state) const;

  // Returns nothing if no window contains `revision`.
  std::optional<Plan> PlanFor(kv::Revision revision) const;
  // Like PlanFor(), but with `last_run` as the last run, unless it is empty.
  std::optional<Plan> PlanFor(kv::Revision revision, absl::Span<const Object> last_run) const;

  struct Cutoffs {
    absl::Time retention;  // Everything from this time on must remain restorable.
    absl::Time run;        // A run that was extended after this time may still be in use.
    absl::Time orphan;     // An unfinished base that was started before this time is abandoned.
  };
  // Returns the newest usable base up to `retention`, which replaces all older objects, or nothing.
  absl::Span<const Object> OldestNeededBase(absl::Time retention) const;
  // Returns the objects that are no longer needed, grouped by series.
  std::vector<std::vector<Object>> Expired(const Cutoffs& cutoffs) const;

 private:
  explicit Catalog(ClusterUuid cluster) : cluster_(cluster) {}

  void Add(const Object& object, uint64_t stored_bytes);
  absl::Status ReadHeads(ObjectStore& store);
  absl::Status ListAgain(ObjectStore& store);
  void CountIntactObjects();
  void ReportMissingObjects();

  ClusterUuid cluster_;
  uint64_t stored_bytes_ = 0;
  Mark history_mark_;
  bool has_diverged_ = false;
  std::map<SeriesId, Series> series_;
  std::vector<absl::Status> read_errors_;
};

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_CATALOG_H_
