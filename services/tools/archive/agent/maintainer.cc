#include "services/tools/archive/agent/maintainer.h"

#include <algorithm>
#include <set>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/tools/archive/agent/base_writer.h"
#include "services/tools/archive/agent/policy.h"
#include "services/tools/archive/envelope.h"
#include "services/tools/archive/object_io.h"

namespace synod::archive {
namespace {

constexpr absl::Duration kArchiveCheckInterval = absl::Minutes(10);
constexpr absl::Duration kLossProbeInterval = absl::Seconds(30);
// Each attempt reads a whole base. SynodArchiveMaintenanceFailing depends on this value.
constexpr absl::Duration kRetentionRetryDelay = absl::Minutes(30);
// Each report is a write and a line in the audit log. The members warn after three missed ones.
constexpr absl::Duration kReportInterval = absl::Minutes(1);
// Only the runs of this period are compared with the cluster, whose older time marks are sparse.
constexpr absl::Duration kRecentRunPeriod = absl::Hours(1);
// Another agent may still be writing a younger base.
constexpr absl::Duration kMinOrphanAge = absl::Hours(6);

// Returns the plan for the newest restorable revision. Returns nothing if the journal's uploads do
// not extend it, or if an object after its base is lost.
std::optional<Plan> PlanIfIntact(const Catalog& catalog, const Progress& progress) {
  const std::vector<Window> windows = catalog.Windows();
  if (windows.empty() || windows.back().last.revision < progress.uploaded.revision)
    return std::nullopt;
  if (const std::optional<Object>& segment = progress.last_segment) {
    const auto run = catalog.series().find(segment->series);
    if (run == catalog.series().end() || std::ssize(run->second.usable()) <= segment->index)
      return std::nullopt;
  }
  std::optional<Plan> plan = catalog.PlanFor(windows.back().last.revision);
  for (const auto& [id, series] : catalog.series()) {
    // A new base cannot replace revisions that the cluster has not reached.
    const kv::Revision end = series.newest.to_revision;
    if (plan && series.is_broken() && end > EndOf(plan->base).revision && end <= plan->revision)
      return std::nullopt;
  }
  return plan;
}

}  // namespace

absl::StatusOr<bool> Maintainer::Step() {
  const AgentOptions& options = environment_.options;
  const Clock& clock = environment_.clock;
  if (ProbeArchive()) next_check_ = clock.Monotonic();
  const Progress progress = journal_.progress();
  const bool is_due =
      clock.Monotonic() >= next_check_ || progress.chain != checked_.chain ||
      progress.uploaded_bytes - checked_.uploaded_bytes >= options.min_bytes_between_bases;
  // The tailer's first records confirm that the cluster continues the archive.
  const bool has_records = progress.uploaded_bytes > 0 || progress.buffered_bytes > 0;
  if (!has_records || !is_due || clock.Monotonic() < earliest_check_) return false;
  checked_ = progress;
  const absl::StatusOr<bool> took_base = Check(progress);
  if (took_base.ok() && !*took_base) {
    backoff_.Reset();
    next_check_ = clock.Monotonic() + std::min(kArchiveCheckInterval, options.base_interval);
  } else {
    // A new base is checked at once. It counts toward the backoff like a failure, so that a store
    // that keeps losing objects does not cause one snapshot after another.
    next_check_ = earliest_check_ = clock.Monotonic() + backoff_.delay();
    backoff_.Increase();
  }
  const absl::MutexLock lock(&mutex_);
  check_status_ = took_base.status();
  RETURN_IF_ERROR(check_status_);
  return true;
}

std::string Maintainer::Problem() const {
  const absl::MutexLock lock(&mutex_);
  if (!retention_status_.ok())
    return absl::StrCat("the retention is failing: ", retention_status_.message());
  if (check_status_.ok()) return "";
  return absl::StrCat("cannot check the archive or take a base: ", check_status_.message());
}

bool Maintainer::ProbeArchive() {
  const MonotonicTime now = environment_.clock.Monotonic();
  if (now < next_probe_) return false;
  next_probe_ = now + kLossProbeInterval;
  // The uploads and the next check report an outage of the store.
  if (!sentinels_.empty() && absl::IsAlreadyExists(FollowPolicy(environment_, retention_).status()))
    return true;
  return std::ranges::any_of(sentinels_, [&](const std::string& name) {
    return !HasObject(environment_.store, name).value_or(true);
  });
}

absl::StatusOr<bool> Maintainer::Check(const Progress& progress) {
  Logger& logger = environment_.logger;
  ASSIGN_OR_RETURN(Catalog catalog, Catalog::Load(environment_.store, progress.cluster));
  RETURN_IF_ERROR(CheckForCopies(catalog));
  ASSIGN_OR_RETURN(retention_, FollowPolicy(environment_, retention_));
  RecheckDamage(catalog);
  std::erase_if(next_to_scrub_,
                [&](const auto& entry) { return !catalog.series().contains(entry.first); });
  std::optional<Plan> plan = PlanIfIntact(catalog, progress);
  absl::Status read_status;
  if (plan) {
    journal_.SetHasBase(progress.chain, true);
    last_base_ms_ = plan->base.back().last_ms;
    read_status = Scrub(catalog, *plan);
  }
  const MonotonicTime now = environment_.clock.Monotonic();
  unreadable_since_ =
      read_status.ok() ? std::nullopt : std::optional(unreadable_since_.value_or(now));
  ApplyRetention(catalog);                 // Deleting first makes room for the base on a full disk.
  plan = PlanIfIntact(catalog, progress);  // The steps above may have found damage.
  journal_.SetHasBase(progress.chain, plan.has_value());
  std::optional<absl::string_view> reason = catalog.Windows().empty() ? "no base" : "broken chain";
  if (plan) {
    sentinels_ = {plan->base.front().Name(), plan->base.back().Name()};
    if (!plan->runs.empty()) sentinels_.push_back(plan->runs.back().back().Name());
    if (catalog.HasUnknownEnd(Series::HeadState::kDamaged)) journal_.RequestNewRun();
    // Runs expire as a whole, so a run must also end when another agent takes a base.
    if (known_base_ && known_base_ != plan->base.back().series) journal_.RequestNewRun();
    known_base_ = plan->base.back().series;
    if (!unreadable_since_) {
      ASSIGN_OR_RETURN(reason, FindBaseReason(*plan));
    } else if (now - *unreadable_since_ < kMaxUnreadableTime) {
      return read_status;
    } else {
      reason = "unreadable object";
    }
  } else {
    for (const std::string& problem : catalog.Problems())
      logger.Error("the archive is damaged").With("error", problem);
  }
  if (!reason) return false;

  logger.Info("taking a base").With("reason", *reason);
  journal_.RequestNewRun();
  ASSIGN_OR_RETURN(const Object manifest,
                   WriteBase(environment_, progress.cluster, progress.history_mark));
  logger.Info("base complete").With("revision", manifest.to_revision).With("parts", manifest.index);
  journal_.SetHasBase(progress.chain, true);
  last_base_ms_ = manifest.last_ms;
  known_base_ = manifest.series;
  unreadable_since_.reset();
  next_to_scrub_[manifest.series] = manifest.index;
  has_checked_recipients_ = true;
  return true;
}

absl::Status Maintainer::CheckForCopies(const Catalog& catalog) {
  ObjectStore& store = environment_.store;
  if (catalog.has_diverged()) return DivergedError();
  if (HasForeignRun(catalog)) {
    RETURN_IF_ERROR(store.Put(DivergenceMarkerName(catalog.cluster()), DivergedError().message()));
    return DivergedError();
  }
  const std::string marker = RollbackMarkerName(catalog.cluster());
  if (HasObject(store, marker).value_or(false)) {
    environment_.logger
        .Error(
            "the agent of a copy of the cluster closed the archive; stop that agent and delete "
            "the marker, or this agent cannot restart")
        .With("marker", marker);
  }
  return absl::OkStatus();
}

bool Maintainer::HasForeignRun(const Catalog& catalog) const {
  // Returns nothing if the cluster is unreachable, which the tailer reports.
  const auto is_in_history = [&](Mark mark) -> std::optional<bool> {
    const auto present = environment_.source.Changes(RollbackProbe(mark));
    if (!present.ok() || present->cluster_uuid() != catalog.cluster().ToString())
      return std::nullopt;
    return !present->was_rolled_back();
  };
  const int64_t recent_ms = environment_.NowMillis() - absl::ToInt64Milliseconds(kRecentRunPeriod);
  std::set<Mark> marks;
  for (const auto& [id, series] : catalog.series()) {
    if (series.is_run() && series.written_end().time_ms >= recent_ms)
      marks.insert(series.history_mark);
  }
  for (const Mark mark : marks) {
    const std::optional<bool> is_known = is_in_history(mark);
    if (!is_known.has_value()) return false;
    if (*is_known) continue;
    // If the cluster lacks the journal's mark too, it was rolled back, which the tailer handles.
    const Mark own = journal_.progress().history_mark;  // Zero at the start of a chain.
    return own.revision > 0 && is_in_history(own).value_or(false);
  }
  return false;
}

void Maintainer::RecheckDamage(Catalog& catalog) {
  std::erase_if(damage_, [&](const ArchiveReader::Damage& damage) {
    if (!CheckObject(environment_.store, damage.object).ok())
      return !catalog.MarkDamaged(damage.object, damage.problem);
    environment_.logger.Info("a damaged object is intact again")
        .With("object", damage.object.Name());
    next_to_scrub_.erase(damage.object.series);  // Verify() records only the first damaged object.
    return true;
  });
}

absl::Status Maintainer::Scrub(Catalog& catalog, const Plan& plan) {
  std::vector<absl::Span<const Object>> all_series = plan.runs;
  all_series.push_back(plan.base);
  for (absl::Span<const Object> objects : all_series) {
    int64_t& next = next_to_scrub_[objects.front().series];
    while (!objects.empty() && objects.front().index < next) objects.remove_prefix(1);
    if (objects.empty()) continue;
    RETURN_IF_ERROR(Verify(catalog, objects).status());
    next = objects.back().index + 1;
  }
  return absl::OkStatus();
}

absl::StatusOr<bool> Maintainer::Verify(Catalog& catalog, absl::Span<const Object> objects) {
  ArchiveReader reader(&environment_.store, &catalog, /*identities=*/{});
  RETURN_IF_ERROR(reader.Verify(objects));
  if (reader.damage().empty()) return true;
  damage_.push_back(reader.damage().front());
  environment_.logger.Error("found a damaged object").With("error", damage_.back().problem);
  return false;
}

absl::StatusOr<std::optional<absl::string_view>> Maintainer::FindBaseReason(const Plan& plan) {
  const AgentOptions& options = environment_.options;
  const Object& manifest = plan.base.back();
  if (!has_checked_recipients_) {
    const absl::StatusOr<EnvelopeInfo> info = CheckObject(environment_.store, manifest);
    if (absl::IsDataLoss(info.status())) return "broken chain";
    RETURN_IF_ERROR(info.status());
    for (const Recipient& recipient : options.recipients) {
      if (std::ranges::count(info->recipients, recipient.Abbreviation()) == 0)
        return "new recipient";
    }
    has_checked_recipients_ = true;
  }
  // An idle cluster needs a base only so that old segments can expire.
  const absl::Duration max_age = plan.revision > manifest.to_revision
                                     ? options.base_interval
                                     : std::max(options.base_interval, retention_);
  if (absl::Milliseconds(environment_.NowMillis() - manifest.last_ms) >= max_age) return "age";

  int64_t base_bytes = 0;
  for (const Object& part : plan.base) base_bytes += part.bytes;
  int64_t change_bytes = 0;
  for (const absl::Span<const Object> run : plan.runs) {
    for (const Object& segment : run) {
      if (segment.from_revision >= manifest.to_revision) change_bytes += segment.bytes;
    }
  }
  if (change_bytes > std::max(base_bytes, options.min_bytes_between_bases))
    return "volume of changes";
  return std::nullopt;
}

void Maintainer::ApplyRetention(Catalog& catalog) {
  if (environment_.clock.Monotonic() < earliest_retention_) return;
  const absl::Status status = DeleteExpired(catalog);
  {
    const absl::MutexLock lock(&mutex_);
    retention_status_ = status;
  }
  if (status.ok() || absl::IsCancelled(status)) return;
  ++retention_failures_;
  earliest_retention_ = environment_.clock.Monotonic() +
                        std::min(kRetentionRetryDelay, environment_.options.base_interval);
  environment_.logger.Warn("cannot delete expired objects").With("error", status.message());
}

absl::Status Maintainer::DeleteExpired(Catalog& catalog) {
  const auto cutoffs_at = [&](int64_t time_ms) -> Catalog::Cutoffs {
    const absl::Time now = absl::FromUnixMillis(time_ms);
    return {.retention = now - retention_,
            .run = now - 2 * environment_.options.max_idle_interval(),
            .orphan = now - kMinOrphanAge};
  };
  if (catalog.Expired(cutoffs_at(environment_.NowMillis())).empty()) return absl::OkStatus();
  // One wrong clock must not expire the archive, and neither must an outage of the cluster.
  ASSIGN_OR_RETURN(const auto present, environment_.source.Changes({}));
  if (present.cluster_uuid() != catalog.cluster().ToString()) return absl::OkStatus();
  const Catalog::Cutoffs cutoffs =
      cutoffs_at(std::min(absl::ToUnixMillis(environment_.clock.Wall()), present.time_ms()));
  // The base that replaces the expired objects was last read a whole retention period ago. If it is
  // damaged, its predecessor takes its place.
  for (bool is_intact = false; !is_intact;) {
    if (catalog.Expired(cutoffs).empty()) return absl::OkStatus();
    ASSIGN_OR_RETURN(is_intact, Verify(catalog, catalog.OldestNeededBase(cutoffs.retention)));
  }
  absl::Status status;
  size_t count = 0;
  for (const std::vector<Object>& series : catalog.Expired(cutoffs)) {
    status.Update(DeleteObjects(environment_.store, series));
    count += series.size();
  }
  if (status.ok()) environment_.logger.Info("deleted expired objects").WithNumber("count", count);
  return status;
}

void Maintainer::ReportProgress() {
  const Progress progress = journal_.progress();
  const MonotonicTime now = environment_.clock.Monotonic();
  if (now < next_report_ || !progress.has_base ||
      absl::Milliseconds(environment_.NowMillis() - progress.uploaded.time_ms) >
          environment_.options.max_lag()) {
    return;
  }
  next_report_ = now + kReportInterval;
  const absl::Status status = environment_.source.RecordBackup(progress.uploaded.revision);
  if (!status.ok())
    environment_.logger.Warn("cannot update the cluster's backup metrics")
        .With("error", status.message());
}

}  // namespace synod::archive
