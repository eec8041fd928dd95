#include "services/tools/archive/catalog.h"

#include <algorithm>
#include <set>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/synchronization/mutex.h"
#include "common/base/status_macros.h"
#include "common/base/time_text.h"
#include "services/tools/archive/object_io.h"

namespace synod::archive {
namespace {

// Skips the files that are not part of an archive, including manifests that match no part.
absl::Status ListArchive(ObjectStore& store, ClusterUuid cluster,
                         absl::FunctionRef<void(const Object&, uint64_t stored_bytes)> visit) {
  std::set<std::pair<SeriesId, kv::Revision>> bases;
  std::vector<std::pair<Object, uint64_t>> manifests;
  RETURN_IF_ERROR(store.List(cluster ? cluster.ToString() + "/" : "", [&](const ObjectInfo& info) {
    const std::optional<Object> object = Object::Parse(info.name);
    if (!object) return absl::OkStatus();
    if (object->kind == Object::Kind::kPart) bases.emplace(object->series, object->to_revision);
    if (object->kind == Object::Kind::kManifest) {
      manifests.emplace_back(*object, info.bytes);
    } else {
      visit(*object, info.bytes);
    }
    return absl::OkStatus();
  }));
  for (const auto& [manifest, bytes] : manifests) {
    if (bases.contains({manifest.series, manifest.to_revision})) visit(manifest, bytes);
  }
  return absl::OkStatus();
}

void RaiseNewest(Series& series, const Object& object) {
  if (series.newest.kind == Object::Kind::kHead || object.index > series.newest.index)
    series.newest = object;
}

// Returns whether nothing from `base` on depends on `series`.
bool Precedes(const Series& series, Mark base) {
  const Mark end = series.written_end();
  return end.revision <= base.revision && end.time_ms < base.time_ms;
}

// Returns the number of segments that end before `revision`.
size_t CountBefore(absl::Span<const Object> run, kv::Revision revision) {
  return static_cast<size_t>(std::ranges::lower_bound(run, revision, {}, &Object::to_revision) -
                             run.begin());
}

}  // namespace

absl::Span<const Object> Series::usable() const {
  const bool is_usable = is_run() || (is_base() && !is_broken());
  return {objects.data(), is_usable ? intact_count : 0};
}

Mark Series::written_end() const {
  return {newest.to_revision, std::max(newest.last_ms, EndOf(objects).time_ms)};
}

Mark EndOf(absl::Span<const Object> objects) {
  if (objects.empty()) return {};
  const auto marked = std::find_if(objects.rbegin(), objects.rend(),
                                   [](const Object& object) { return object.last_ms != 0; });
  return {objects.back().to_revision, marked == objects.rend() ? 0 : marked->last_ms};
}

absl::Status DivergedError() {
  return absl::AlreadyExistsError(
      "a cluster and its copy both wrote to this archive, so states after the time of the copy may "
      "mix their data; back up each cluster to a new location");
}

absl::StatusOr<std::vector<Catalog>> Catalog::LoadAll(ObjectStore& store, ClusterUuid cluster) {
  std::map<ClusterUuid, Catalog> by_cluster;
  RETURN_IF_ERROR(ListArchive(store, cluster, [&](const Object& object, uint64_t bytes) {
    by_cluster.try_emplace(object.cluster, Catalog(object.cluster))
        .first->second.Add(object, bytes);
  }));
  std::vector<Catalog> catalogs;
  for (auto& [uuid, catalog] : by_cluster) {
    ASSIGN_OR_RETURN(catalog.has_diverged_, HasObject(store, DivergenceMarkerName(uuid)));
    RETURN_IF_ERROR(catalog.ReadHeads(store));
    catalog.CountIntactObjects();
    const auto is_suspect = [](const auto& entry) {
      return entry.second.is_broken() || !entry.second.problems.empty();
    };
    if (std::ranges::any_of(catalog.series_, is_suspect)) RETURN_IF_ERROR(catalog.ListAgain(store));
    catalog.ReportMissingObjects();
    catalogs.push_back(std::move(catalog));
  }
  return catalogs;
}

absl::StatusOr<Catalog> Catalog::Load(ObjectStore& store, ClusterUuid cluster) {
  ASSIGN_OR_RETURN(std::vector<Catalog> catalogs, LoadAll(store, cluster));
  if (catalogs.empty()) return Catalog(cluster);
  return std::move(catalogs.front());
}

void Catalog::Add(const Object& object, uint64_t stored_bytes) {
  stored_bytes_ += stored_bytes;
  const auto [entry, is_new] = series_.try_emplace(object.series);
  Series& series = entry->second;
  if (is_new) series.newest = object;
  RaiseNewest(series, object);
  if (object.kind == Object::Kind::kHead) {
    series.head = Series::HeadState::kPresent;
  } else {
    series.objects.push_back(object);
  }
}

absl::Status Catalog::ReadHeads(ObjectStore& store) {
  std::vector<Object> heads;
  for (const auto& [id, series] : series_) {
    if (series.has_head()) heads.push_back(series.newest.Head());
  }
  // One unreadable head must not make the whole archive unusable.
  absl::Mutex mutex;
  std::map<SeriesId, absl::Status> errors;
  const auto read = [&](const Object& head) -> Transferred {
    Transferred text = ReadObject(store, head, /*identities=*/{});
    if (text.ok() || absl::IsDataLoss(text.status()) || absl::IsCancelled(text.status()))
      return text;
    const absl::MutexLock lock(&mutex);
    errors[head.series] = text.status();
    return std::string();
  };
  return TransferEach(heads, read, [&](const Object& head, const Transferred& text) {
    Series& series = series_[head.series];
    if (const auto error = errors.find(head.series); error != errors.end()) {
      series.head = Series::HeadState::kUnreadable;
      read_errors_.push_back(error->second);
      return absl::OkStatus();
    }
    const auto contents = text.ok() ? HeadContents::Parse(*text) : std::nullopt;
    if (contents && contents->newest.Head().Name() == head.Name()) {
      RaiseNewest(series, contents->newest);
      series.history_mark = contents->history_mark;
      history_mark_ = std::max(history_mark_, contents->history_mark);
    } else {
      series.head = Series::HeadState::kDamaged;
      series.problems.push_back(text.ok() ? head.Name() + " is malformed"
                                          : std::string(text.status().message()));
    }
    return absl::OkStatus();
  });
}

// A listing can omit the objects that are written meanwhile. An object is missing only if it is
// absent from a listing that began after the object was known to exist.
absl::Status Catalog::ListAgain(ObjectStore& store) {
  const std::map<SeriesId, Series> previous = std::exchange(series_, {});
  stored_bytes_ = 0;
  RETURN_IF_ERROR(ListArchive(store, cluster_, [&](const Object& object, uint64_t bytes) {
    const auto known = previous.find(object.series);
    if (known != previous.end() && object.index <= known->second.newest.index) Add(object, bytes);
  }));
  for (auto& [id, series] : series_) {
    if (!series.has_head()) continue;  // The series may have expired since the head was read.
    const Series& known = previous.at(id);
    series.newest = known.newest;
    if (known.has_head()) series.head = known.head;
    series.history_mark = known.history_mark;
    series.problems = known.problems;
  }
  CountIntactObjects();
  return absl::OkStatus();
}

void Catalog::CountIntactObjects() {
  for (auto& [id, series] : series_) {
    std::ranges::sort(series.objects, {}, &Object::index);
    size_t& count = series.intact_count;
    while (count < series.objects.size() &&
           series.objects[count].index == static_cast<int64_t>(count))
      ++count;
  }
}

void Catalog::ReportMissingObjects() {
  for (auto& [id, series] : series_) {
    if (!series.is_broken()) continue;
    const Object missing = {cluster_,
                            series.is_run() ? Object::Kind::kSegment : Object::Kind::kPart, id,
                            static_cast<int64_t>(series.intact_count)};
    const int64_t others = series.newest.index - std::ssize(series.objects);
    series.problems.push_back(absl::StrCat(
        missing.index == series.newest.index ? series.newest.Name() : missing.Pattern(),
        others > 0 ? absl::StrCat(" and ", others, " more are") : " is", " missing"));
  }
}

bool Catalog::MarkDamaged(const Object& object, absl::string_view problem) {
  const auto entry = series_.find(object.series);
  if (entry == series_.end()) return false;
  Series& series = entry->second;
  series.intact_count = std::min(series.intact_count, static_cast<size_t>(object.index));
  series.problems.emplace_back(problem);
  return true;
}

std::vector<std::string> Catalog::Problems() const {
  std::optional<Mark> oldest_base;
  for (const auto& [id, series] : series_) {
    if (series.is_base() && (!oldest_base || series.written_end() < *oldest_base))
      oldest_base = series.written_end();
  }
  std::vector<std::string> problems;
  if (has_diverged_) problems.emplace_back(DivergedError().message());
  for (const auto& [id, series] : series_) {
    // Retention deletes the head first, so such a series remains from an interrupted deletion.
    const bool is_expired = !series.has_head() && oldest_base && Precedes(series, *oldest_base);
    if (!is_expired)
      problems.insert(problems.end(), series.problems.begin(), series.problems.end());
  }
  std::erase(problems, "");
  return problems;
}

std::vector<absl::Span<const Object>> Catalog::Usable(bool (Series::*has_type)() const) const {
  std::vector<absl::Span<const Object>> result;
  for (const auto& [id, series] : series_) {
    if ((series.*has_type)() && !series.usable().empty()) result.push_back(series.usable());
  }
  std::ranges::stable_sort(result, {},
                           [](const auto& objects) { return objects[0].from_revision; });
  return result;
}

// Only a base can open a window. A run extends the window if it starts no later than the window
// ends. Bases and runs are both ordered by their first revisions, so one pass suffices.
std::vector<Window> Catalog::Windows() const {
  const auto runs = Usable(&Series::is_run);
  auto run = runs.begin();
  std::vector<Window> windows;
  const auto extend = [&](Mark end) {
    Mark& last = windows.back().last;
    last = {std::max(last.revision, end.revision), std::max(last.time_ms, end.time_ms)};
  };
  for (const auto base : Usable(&Series::is_base)) {
    const Mark start = EndOf(base);
    if (windows.empty() || start.revision > windows.back().last.revision)
      windows.push_back({start, start});
    extend(start);
    for (; run != runs.end() && run->front().from_revision <= windows.back().last.revision; ++run) {
      if (run->back().to_revision >= start.revision) extend(EndOf(*run));
    }
  }
  return windows;
}

std::vector<Gap> Catalog::Gaps() const {
  const std::vector<Window> windows = Windows();
  std::vector<Gap> gaps;
  for (size_t i = 0; i < windows.size(); ++i) {
    Gap gap = {windows[i].last.revision + 1,
               i + 1 < windows.size() ? windows[i + 1].first.revision - 1 : NewestRevision()};
    for (const auto& [id, series] : series_) {
      const Object& first = series.objects.empty() ? series.newest : series.objects.front();
      const bool starts_later =
          (series.is_base() || first.index == 0) && first.from_revision > gap.last_revision;
      gap.is_damage |=
          series.is_broken() && !starts_later && series.newest.to_revision >= gap.first_revision;
    }
    if (gap.first_revision <= gap.last_revision) gaps.push_back(gap);
  }
  return gaps;
}

std::string Catalog::DescribeWindows() const {
  std::string text;
  for (const auto& [first, last] : Windows()) {
    absl::StrAppend(&text, text.empty() ? "revisions " : ", ", first.revision, "-", last.revision,
                    " (", FormatTimeText(absl::FromUnixMillis(first.time_ms)), " to ",
                    FormatTimeText(absl::FromUnixMillis(last.time_ms)), ")");
  }
  return text.empty() ? "nothing" : text;
}

kv::Revision Catalog::NewestRevision() const {
  kv::Revision revision = 0;
  for (const auto& [id, series] : series_) {
    if (series.is_run() || series.is_base())
      revision = std::max(revision, series.newest.to_revision);
  }
  return revision;
}

bool Catalog::HasUnknownEnd(Series::HeadState state) const {
  bool is_unknown = false;
  Mark doubtful_end;
  for (const auto& [id, series] : series_) {
    if (series.head == state && !series.is_base()) {
      is_unknown = true;
      doubtful_end = std::max(doubtful_end, series.written_end());
    } else if (series.is_run() && series.written_end() >= doubtful_end) {
      is_unknown = false;  // A later run has taken over.
      doubtful_end = Mark();
    }
  }
  return is_unknown;
}

// Leases and users have no revisions, so the runs differ in when they sampled them. The best sample
// is the last one at the revision, and otherwise the first one after it.
std::optional<Plan> Catalog::PlanFor(kv::Revision revision) const {
  if (revision > NewestRevision()) return std::nullopt;
  absl::Span<const Object> at_revision;
  absl::Span<const Object> after_revision;
  for (const auto run : Usable(&Series::is_run)) {
    if (run.front().from_revision > revision || run.back().to_revision < revision) continue;
    const auto through = run.first(CountBefore(run, revision + 1));
    if (EndOf(through).revision == revision) {
      if (EndOf(through) >= EndOf(at_revision)) at_revision = through;
    } else if (after_revision.empty() || run.front().series < after_revision.front().series) {
      after_revision = run.subspan(0, through.size() + 1);
    }
  }
  return PlanFor(revision, at_revision.empty() ? after_revision : at_revision);
}

std::optional<Plan> Catalog::PlanFor(kv::Revision revision,
                                     absl::Span<const Object> last_run) const {
  Plan plan = {revision};
  for (const auto base : Usable(&Series::is_base)) {
    if (base.back().to_revision <= revision) plan.base = base;
  }
  if (plan.base.empty()) return std::nullopt;
  kv::Revision reached = plan.base.back().to_revision;
  if (last_run.empty()) return reached == revision ? std::optional(plan) : std::nullopt;
  // Other runs must supply the changes between the base and the start of the last run.
  const kv::Revision goal = last_run.front().from_revision;
  for (auto run : Usable(&Series::is_run)) {
    if (reached >= goal || run.front().from_revision > reached) break;
    if (run.back().to_revision <= reached) continue;
    // A segment that ends at `reached` can hold the start of the next revision.
    run.remove_prefix(CountBefore(run, reached));
    plan.runs.push_back(run.subspan(0, CountBefore(run, goal) + 1));
    reached = plan.runs.back().back().to_revision;
  }
  if (reached < goal) return std::nullopt;
  plan.runs.push_back(last_run);
  return plan;
}

absl::Span<const Object> Catalog::OldestNeededBase(absl::Time retention) const {
  absl::Span<const Object> needed;
  for (const auto base : Usable(&Series::is_base)) {
    if (absl::FromUnixMillis(base.back().last_ms) > retention) break;
    needed = base;
  }
  return needed;
}

std::vector<std::vector<Object>> Catalog::Expired(const Cutoffs& cutoffs) const {
  const Mark oldest_needed_base = EndOf(OldestNeededBase(cutoffs.retention));
  std::vector<std::vector<Object>> expired;
  for (const auto& [id, series] : series_) {
    const absl::Time last_active =
        absl::FromUnixMillis(std::max(id.start_ms, series.written_end().time_ms));
    bool is_expired = Precedes(series, oldest_needed_base);
    if (series.is_run()) {
      is_expired &= last_active < cutoffs.run;
    } else if (!series.is_base()) {
      is_expired = last_active < cutoffs.orphan;
    }
    if (!is_expired) continue;
    expired.push_back(series.objects);
    if (series.has_head()) expired.back().push_back(series.newest.Head());
  }
  return expired;
}

}  // namespace synod::archive
