#include "services/tools/archive/restore.h"

#include <xxhash.h>

#include <algorithm>
#include <limits>
#include <utility>

#include "absl/container/flat_hash_set.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "common/base/status_macros.h"
#include "common/base/time_text.h"
#include "services/store/etcd_snapshot/backup_file.h"
#include "services/store/etcd_snapshot/sorted_records.h"
#include "services/tools/archive/archive_reader.h"

namespace synod::archive {
namespace {

bool IsInSpan(const kv::Span& span, absl::string_view key) {
  return key >= span.lower && (span.upper.empty() || key < span.upper);
}

// Finds the newest version of each key by sorting the versions on disk.
class VersionMerger {
 public:
  explicit VersionMerger(const std::string& temp_dir) : records_({.dir = temp_dir}) {}

  // If two versions have the same revision, the one that is added later is newer.
  // Precondition: `record` changes a key.
  absl::Status Add(const Record& record) {
    kv::KeyValueView pair = *PairOf(record);
    // The escaped and terminated key has the order of the key, regardless of what follows it.
    std::string sort_key = absl::StrReplaceAll(pair.key, {{kZero, kEscapedZero}});
    sort_key.append(2, '\0');
    // The numbers are inverted so that the newest version of a key sorts first.
    AppendBigEndian(sort_key, ~static_cast<uint64_t>(pair.mod_revision));
    AppendBigEndian(sort_key, ~count_++);
    pair.key = "";
    encoded_.clear();
    AppendRecord(std::holds_alternative<KeptValue>(record) ? KeptValue{pair} : Record(pair),
                 encoded_);
    return records_.Add(sort_key, encoded_);
  }

  // Visits the live keys in key order.
  absl::Status Finish(KeyVisitor visit) {
    RETURN_IF_ERROR(records_.FinishAdding());
    etcd_snapshot::SortedRecords::Reader reader(records_);
    std::string previous;
    std::optional<kv::KeyValueView> newest;  // The version of `previous`, until its value is found.
    const absl::Status incomplete = absl::DataLossError("the archive lacks the value of a key");
    while (true) {
      ASSIGN_OR_RETURN(const bool has_record, reader.Next());
      if (!has_record) return newest ? incomplete : absl::OkStatus();
      const absl::string_view escaped = reader.key().substr(0, reader.key().size() - kSuffixBytes);
      if (escaped == previous && !newest) continue;
      ByteReader input(reader.value());
      const std::optional<Record> record = ReadRecord(input);
      const kv::KeyValueView* const pair = record ? PairOf(*record) : nullptr;
      if (pair == nullptr) return absl::DataLossError("cannot read back a temporary file");
      if (newest && (escaped != previous || pair->version == 0)) return incomplete;
      previous.assign(escaped.data(), escaped.size());
      if (!newest) newest = *pair;
      if (std::holds_alternative<KeptValue>(*record)) continue;
      const std::string key = absl::StrReplaceAll(escaped, {{kEscapedZero, kZero}});
      newest->key = key;
      newest->value = pair->value;
      if (newest->version != 0) RETURN_IF_ERROR(visit(*newest));
      newest.reset();
    }
  }

 private:
  static constexpr absl::string_view kZero{"\0", 1};
  static constexpr absl::string_view kEscapedZero{"\0\1", 2};
  static constexpr size_t kSuffixBytes = 2 + 2 * sizeof(uint64_t);

  etcd_snapshot::SortedRecords records_;
  uint64_t count_ = 0;
  std::string encoded_;
};

// Determines the leases of an export. Like the keys, their records are sorted on disk, because far
// more leases may have ended than exist.
class LeaseMerger {
 public:
  // The sources of records, from the least to the most authoritative.
  enum class Source : uint8_t { kBase, kEarlierRun, kSample };

  explicit LeaseMerger(const std::string& temp_dir) : records_({.dir = temp_dir}) {}

  // Only kSample decides whether a lease exists. The other sources supply the TTLs of leases that
  // ended between the target revision and the sample.
  absl::Status Add(const LeaseRecord& lease, Source source) {
    std::string sort_key;
    AppendBigEndian(sort_key, static_cast<uint64_t>(lease.id));
    AppendFixed(sort_key, static_cast<uint8_t>(~static_cast<uint8_t>(source)));
    AppendBigEndian(sort_key, ~count_++);
    std::string value;
    AppendFixed(value, static_cast<uint64_t>(lease.ttl_seconds));
    AppendFixed(value, static_cast<uint8_t>(source));
    return records_.Add(sort_key, value);
  }

  // Keeps a lease even if it has ended, because an exported key is attached to it.
  void Require(int64_t id) { required_.insert(id); }

  absl::Status Finish(etcd_snapshot::BackupBuilder& builder) {
    RETURN_IF_ERROR(records_.FinishAdding());
    etcd_snapshot::SortedRecords::Reader reader(records_);
    for (int64_t previous_id = 0;;) {
      ASSIGN_OR_RETURN(const bool has_record, reader.Next());
      if (!has_record) return absl::OkStatus();
      const auto id = static_cast<int64_t>(ReadBigEndian<uint64_t>(reader.key()));
      ByteReader value(reader.value());
      const auto ttl = static_cast<int64_t>(value.ReadFixed<uint64_t>());
      const auto source = static_cast<Source>(value.ReadFixed<uint8_t>());
      // The first record of an ID is the newest one from the most authoritative source.
      const bool is_current = id != previous_id && source == Source::kSample;
      previous_id = id;
      if (ttl != 0 && (required_.erase(id) != 0 || is_current))
        RETURN_IF_ERROR(builder.AddLease({id, ttl}));
    }
  }

 private:
  etcd_snapshot::SortedRecords records_;
  uint64_t count_ = 0;
  absl::flat_hash_set<int64_t> required_;
};

struct ResolvedTarget {
  Plan plan;
  // The leases and users are those at the first mark that reaches both the revision and this time.
  int64_t sample_ms = std::numeric_limits<int64_t>::max();
  std::optional<absl::Time> time = {};
  ClusterUuid cluster = {};
};

// Returns nothing if the archive cannot restore the target.
std::optional<ResolvedTarget> ResolveRevision(const Catalog& catalog, kv::Revision revision) {
  std::optional<Plan> plan = catalog.PlanFor(revision);
  if (!plan) return std::nullopt;
  if (!plan->runs.empty() && EndOf(plan->runs.back()).revision > revision)
    return ResolvedTarget{*plan, /*sample_ms=*/0};
  return ResolvedTarget{*plan};
}

std::optional<ResolvedTarget> ResolveNewest(const Catalog& catalog) {
  std::optional<ResolvedTarget> target = ResolveRevision(catalog, catalog.NewestRevision());
  if (!target) return std::nullopt;
  const Mark end = EndOf(target->plan.runs.empty() ? target->plan.base : target->plan.runs.back());
  for (const auto& [id, series] : catalog.series()) {
    // A lost segment without a new revision may have changed leases or users.
    if (series.is_run() && series.is_broken() && series.written_end() > end) return std::nullopt;
  }
  if (end.time_ms != 0) target->time = absl::FromUnixMillis(end.time_ms);
  return target;
}

// Returns the start of a run, through the segment that has the last mark up to `time_ms`.
absl::Span<const Object> FindRunAt(const Catalog& catalog, int64_t time_ms) {
  absl::Span<const Object> best;
  for (const auto& [id, series] : catalog.series()) {
    if (!series.is_run()) continue;
    absl::Span<const Object> run = series.usable();
    while (!run.empty() && (run.back().first_ms == 0 || run.back().first_ms > time_ms))
      run.remove_suffix(1);
    if (!run.empty() && run.back().last_ms >= EndOf(best).time_ms) best = run;
  }
  return best;
}

// Returns whether a lost segment may have had a mark after `found_ms` and up to `time_ms`, and no
// other run covers that time.
bool MayHaveLostMark(const Catalog& catalog, int64_t found_ms, int64_t time_ms) {
  bool may_have_lost = false;
  for (const auto& [id, series] : catalog.series()) {
    if (!series.is_run() || id.start_ms > time_ms) continue;
    if (EndOf(series.usable()).time_ms >= time_ms) return false;
    may_have_lost |= series.is_broken() && series.written_end().time_ms > found_ms;
  }
  return may_have_lost && found_ms < time_ms;
}

// Selects the last mark up to `time`, or a base up to `time` if it has a higher revision. Returns
// nothing if a gap or damage may conceal a later state.
absl::StatusOr<std::optional<ResolvedTarget>> ResolveTime(const Catalog& catalog,
                                                          ArchiveReader& reader, absl::Time time) {
  const int64_t time_ms = absl::ToUnixMillis(time);
  absl::Span<const Object> run = FindRunAt(catalog, time_ms);
  Mark found;
  RETURN_IF_ERROR(reader.ReadSegments(run.last(run.empty() ? 0 : 1), [&](const Record& record) {
    const auto* mark = std::get_if<Mark>(&record);
    if (mark != nullptr && mark->time_ms <= time_ms) found = *mark;
    return absl::OkStatus();
  }));
  for (const auto& [id, series] : catalog.series()) {
    const Mark end = EndOf(series.usable());
    if (series.is_base() && end.time_ms <= time_ms && end.revision > found.revision) {
      found = end;
      run = {};
    }
  }
  const auto covers = [&](const Window& window) {
    return window.first.revision <= found.revision && time_ms <= window.last.time_ms;
  };
  const std::optional<Plan> plan = catalog.PlanFor(found.revision, run);
  if (!plan || std::ranges::none_of(catalog.Windows(), covers) ||
      MayHaveLostMark(catalog, found.time_ms, time_ms)) {
    return std::nullopt;
  }
  return ResolvedTarget{*plan, found.time_ms, absl::FromUnixMillis(found.time_ms)};
}

// Returns the end of the error message for a target that the archive does not cover.
std::string AdviseOnLateTarget(const Catalog& catalog, const RestoreOptions& options) {
  const std::vector<Window> windows = catalog.Windows();
  if (windows.empty()) return "";
  const Mark end = windows.back().last;
  const bool is_late = options.time ? absl::ToUnixMillis(*options.time) > end.time_ms
                                    : options.revision > end.revision;
  if (!is_late) return "";
  return absl::StrCat(
      "; the target may not be uploaded yet, so try again later, or select revision ", end.revision,
      ", the newest archived state");
}

absl::StatusOr<ResolvedTarget> ResolveTarget(const Catalog& catalog, ArchiveReader& reader,
                                             const RestoreOptions& options) {
  std::optional<ResolvedTarget> target;
  std::string description;
  if (options.time) {
    ASSIGN_OR_RETURN(target, ResolveTime(catalog, reader, *options.time));
    description = "the state at " + FormatTimeText(*options.time);
  } else if (options.revision != 0) {
    target = ResolveRevision(catalog, options.revision);
    description = absl::StrCat("revision ", options.revision);
  } else if (catalog.HasUnknownEnd(Series::HeadState::kUnreadable)) {
    const absl::Status& error = catalog.read_errors().back();
    return absl::Status(error.code(),
                        absl::StrCat("cannot identify the newest state: ", error.message(),
                                     "; try again, or choose a state with --rev"));
  } else if (catalog.HasUnknownEnd(Series::HeadState::kDamaged)) {
    return absl::DataLossError(
        absl::StrCat("cannot identify the newest state, because a head is damaged (see 'synodctl "
                     "backup list'); choose a state with --rev; still restorable: ",
                     catalog.DescribeWindows()));
  } else {
    target = ResolveNewest(catalog);
    description = absl::StrCat("the newest state (revision ", catalog.NewestRevision(), ")");
  }
  if (target) return *std::move(target);
  const std::vector<std::string> problems = catalog.Problems();
  if (problems.empty()) {
    return absl::OutOfRangeError(absl::StrCat("the archive does not cover ", description,
                                              "; restorable: ", catalog.DescribeWindows(),
                                              AdviseOnLateTarget(catalog, options)));
  }
  return absl::DataLossError(
      absl::StrCat("cannot restore ", description, ": ",
                   reader.damage().empty() ? problems.back() : reader.damage().back().problem,
                   problems.size() > 1 ? " ('synodctl backup verify' lists more damage)" : "",
                   "; still restorable: ", catalog.DescribeWindows()));
}

// Finds the changes of a span that come after a restore point, but may precede the requested time.
// Shards number their writes independently, so such a change can follow one that is certainly
// later.
class OmittedWriteFinder {
 public:
  // `point` must have a time.
  OmittedWriteFinder(kv::Span span, absl::Time requested, RestorePoint* point)
      : span_(std::move(span)),
        requested_ms_(absl::ToUnixMillis(requested)),
        mark_{point->revision, absl::ToUnixMillis(*point->time)},
        point_(*point) {}

  // Sets `uncertain_revision` and `time` of the point if there are such changes.
  absl::Status Run(const Catalog& catalog, ArchiveReader& reader) {
    for (const auto run : catalog.Usable(&Series::is_run)) {
      if (run.front().from_revision > scanned_) break;
      for (const Object& segment : run) {
        const bool precedes_mark =
            segment.last_ms != 0 && Mark{segment.to_revision, segment.last_ms} < mark_;
        if (precedes_mark || segment.to_revision < scanned_) continue;
        const absl::Status status = reader.ReadSegments({&segment, 1}, [&](const Record& record) {
          Visit(record);
          return absl::OkStatus();
        });
        if (absl::IsFailedPrecondition(status)) {  // The agent has changed to another key.
          if (segment.to_revision > scanned_) Add(segment.to_revision, mark_.time_ms);
          return absl::OkStatus();
        }
        if (!status.ok() || is_done_) return status;
        scanned_ = segment.to_revision;
      }
    }
    return absl::OkStatus();
  }

 private:
  void Visit(const Record& record) {
    if (const auto* earliest = std::get_if<EarliestTime>(&record)) {
      earliest_ms_ = earliest->time_ms != 0 ? earliest->time_ms : mark_.time_ms;
      is_done_ |= earliest->is_final && earliest->time_ms >= requested_ms_;
    } else if (const auto* pair = PairOf(record)) {
      if (pair->mod_revision > scanned_ && IsInSpan(span_, pair->key))
        Add(pair->mod_revision, earliest_ms_);
    }
  }

  void Add(kv::Revision revision, int64_t earliest_ms) {
    if (earliest_ms >= requested_ms_) return;
    const absl::Time time = absl::FromUnixMillis(earliest_ms);
    if (point_.uncertain_revision == 0 || time < *point_.time) point_.time = time;
    point_.uncertain_revision = revision;
  }

  const kv::Span span_;
  const int64_t requested_ms_;
  const Mark mark_;  // The mark that selected the point.
  RestorePoint& point_;
  kv::Revision scanned_ = mark_.revision;
  int64_t earliest_ms_ = mark_.time_ms;  // Applies to the next change.
  bool is_done_ = false;
};

absl::StatusOr<bool> IsUnordered(const Catalog& catalog, ArchiveReader& reader,
                                 kv::Revision target) {
  bool is_unordered = false;
  for (const auto run : catalog.Usable(&Series::is_run)) {
    for (const Object& segment : run) {
      if (segment.to_revision + 1 < target || segment.from_revision > target) continue;
      const absl::Status status = reader.ReadSegments({&segment, 1}, [&](const Record& record) {
        const auto* shared = std::get_if<SharedRevision>(&record);
        is_unordered |= shared != nullptr && shared->Blurs(target);
        return absl::OkStatus();
      });
      // After the target, the agent may have changed to another key.
      if (!absl::IsFailedPrecondition(status)) RETURN_IF_ERROR(status);
    }
  }
  return is_unordered;
}

// Returns the time until which a cluster may have run without a trace in the archive. The agent of
// an idle cluster doubles the duration of each segment.
int64_t LatestEndMillis(const Catalog& catalog) {
  int64_t end_ms = 0;
  for (const auto& [id, series] : catalog.series()) {
    const Object& last = series.newest;
    const int64_t idle_ms =
        last.from_revision == last.to_revision ? last.last_ms - last.first_ms : 0;
    end_ms = std::max(end_ms, last.last_ms + 2 * idle_ms);
  }
  return end_ms;
}

// Keeps only the cluster that was running at the target, if each cluster began after its
// predecessor had ended, and above its revisions, as it does after a restore. A rehearsal beside a
// running cluster does not, nor does a cluster that started empty.
void SelectSuccessor(const RestoreOptions& options, std::vector<Catalog>& catalogs) {
  size_t selected = 0;
  for (size_t i = 1; i < catalogs.size(); ++i) {
    const std::vector<Window> windows = catalogs[i].Windows();
    if (windows.empty()) return;
    const Mark start = windows.front().first;
    if (start.revision <
            std::max(catalogs[i - 1].NewestRevision(), *options.min_successor_revision) ||
        start.time_ms < LatestEndMillis(catalogs[i - 1]))
      return;
    const bool is_too_new = options.time
                                ? absl::ToUnixMillis(*options.time) < start.time_ms
                                : options.revision != 0 && options.revision < start.revision;
    if (!is_too_new) selected = i;
  }
  catalogs = {std::move(catalogs[selected])};
}

// Calls `read` with a plan for the target, and again with another plan whenever it finds damage,
// lacks a key or cannot read an object.
absl::StatusOr<RestorePoint> ReadTarget(
    ObjectStore& store, const RestoreOptions& options, const kv::Span& span,
    absl::FunctionRef<absl::Status(ArchiveReader&, const ResolvedTarget&)> read) {
  ASSIGN_OR_RETURN(std::vector<Catalog> catalogs, FindCatalogs(store, options.cluster_uuid));
  const bool has_several_clusters = catalogs.size() > 1;
  if (options.min_successor_revision) SelectSuccessor(options, catalogs);
  if (catalogs.size() > 1) {
    std::string message = "the location holds several clusters, so --cluster-uuid is required";
    for (const Catalog& other : catalogs)
      absl::StrAppend(&message, "; ", other.cluster().ToString(), " has ", other.DescribeWindows());
    return absl::FailedPreconditionError(message);
  }
  Catalog& catalog = catalogs.front();
  ArchiveReader reader(&store, &catalog, options.identities);
  absl::Status first_failure;  // The error of the first object that was not damaged.
  const auto attempt = [&]() -> absl::StatusOr<RestorePoint> {
    ASSIGN_OR_RETURN(ResolvedTarget target, ResolveTarget(catalog, reader, options));
    target.cluster = catalog.cluster();
    RestorePoint point = {catalog.cluster().ToString(), target.plan.revision, target.time};
    if (options.time)
      RETURN_IF_ERROR(OmittedWriteFinder(span, *options.time, &point).Run(catalog, reader));
    if (options.revision != 0) {
      ASSIGN_OR_RETURN(point.is_unordered, IsUnordered(catalog, reader, options.revision));
    }
    std::vector<absl::Span<const Object>> objects = target.plan.runs;
    objects.push_back(target.plan.base);
    reader.ReportProgress(objects, options.on_progress);
    RETURN_IF_ERROR(read(reader, target));
    for (const std::string& problem : catalog.Problems())
      point.problems.push_back("the archive is damaged: " + problem);
    if (!first_failure.ok() && !absl::IsFailedPrecondition(first_failure))
      point.problems.push_back(absl::StrCat("an object was bypassed: ", first_failure.message()));
    if (has_several_clusters)
      point.problems.emplace_back("the archive has other clusters, which --cluster-uuid selects");
    if (reader.unencrypted_reads() > 0)
      point.problems.emplace_back("some of the objects that were read are not encrypted");
    return point;
  };
  while (true) {
    const size_t known_damage = reader.damage().size();
    absl::StatusOr<RestorePoint> point = attempt();
    if (point.ok()) return point;
    // Other objects may have the same changes. For example, two agents store them for different
    // keys during a rotation.
    if (const std::optional<Object> unread = reader.TakeUnread()) {
      first_failure.Update(point.status());
      if (catalog.MarkDamaged(*unread, /*problem=*/"")) continue;
    }
    if (reader.damage().size() == known_damage) return first_failure.ok() ? point : first_failure;
  }
}

// Visits each change between the base and the target once, and the other records up to the sample.
absl::Status ReplayRuns(ArchiveReader& reader, const ResolvedTarget& target,
                        absl::FunctionRef<absl::Status(const Record&, bool is_last_run)> visit) {
  const Plan& plan = target.plan;
  kv::Revision reached = EndOf(plan.base).revision;
  for (const absl::Span<const Object>& run : plan.runs) {
    const bool is_last_run = &run == &plan.runs.back();
    const kv::Revision through = std::min(plan.revision, run.back().to_revision);
    bool is_past_sample = false;
    RETURN_IF_ERROR(reader.ReadSegments(run, [&](const Record& record) {
      if (const auto* mark = std::get_if<Mark>(&record)) {
        is_past_sample |= mark->revision >= plan.revision && mark->time_ms >= target.sample_ms;
      }
      const auto* pair = PairOf(record);
      const bool is_needed = pair == nullptr
                                 ? !is_past_sample
                                 : pair->mod_revision > reached && pair->mod_revision <= through;
      return is_needed ? visit(record, is_last_run) : absl::OkStatus();
    }));
    reached = through;
  }
  return absl::OkStatus();
}

absl::StatusOr<kv::Revision> FindNewestRevision(ObjectStore& store) {
  ASSIGN_OR_RETURN(const std::vector<Catalog> catalogs, Catalog::LoadAll(store));
  kv::Revision newest = 0;
  for (const Catalog& catalog : catalogs) newest = std::max(newest, catalog.NewestRevision());
  return newest;
}

// Merges the objects of a plan into a BackupBuilder.
class Exporter {
 public:
  Exporter(const std::string& temp_dir, etcd_snapshot::BackupBuilder* builder)
      : builder_(*builder), versions_(temp_dir), leases_(temp_dir) {}

  absl::Status Run(ArchiveReader& reader, const ResolvedTarget& target) {
    ASSIGN_OR_RETURN(const etcd_snapshot::BoltFile base, reader.OpenBase(target.plan.base));
    ASSIGN_OR_RETURN(auth_, etcd_snapshot::ReadAuthStore(base));
    ASSIGN_OR_RETURN(shard_map_, etcd_snapshot::ReadShardMap(base));
    // The runs are read before the keys of the base, because they fill `may_have_changed_`.
    RETURN_IF_ERROR(ReplayRuns(reader, target, [&](const Record& record, bool is_last_run) {
      return AddRecord(record, is_last_run ? Source::kSample : Source::kEarlierRun);
    }));
    RETURN_IF_ERROR(etcd_snapshot::WalkVersions(base, [&](const kv::KeyValueView& pair) {
      return may_have_changed_[FilterBit(pair.key)] ? versions_.Add(pair) : AddLiveKey(pair);
    }));
    const Source base_source = target.plan.runs.empty() ? Source::kSample : Source::kBase;
    RETURN_IF_ERROR(etcd_snapshot::WalkLeases(base, [&](const kv::Lease& lease) {
      return leases_.Add({lease.id, lease.ttl}, base_source);
    }));
    RETURN_IF_ERROR(
        versions_.Finish([&](const kv::KeyValueView& pair) { return AddLiveKey(pair); }));
    RETURN_IF_ERROR(leases_.Finish(builder_));
    RETURN_IF_ERROR(builder_.AddShardMap(shard_map_));
    return builder_.AddAuth(auth_);
  }

 private:
  using Source = LeaseMerger::Source;
  static constexpr size_t kFilterBits = size_t{1} << 26;

  static size_t FilterBit(absl::string_view key) {
    return XXH3_64bits(key.data(), key.size()) % kFilterBits;
  }

  absl::Status AddRecord(const Record& record, Source source) {
    if (const auto* pair = PairOf(record)) {
      may_have_changed_[FilterBit(pair->key)] = true;
      return versions_.Add(record);
    }
    if (const auto* lease = std::get_if<LeaseRecord>(&record)) return leases_.Add(*lease, source);
    if (const auto* map = std::get_if<ShardMapRecord>(&record))
      shard_map_ = std::string(map->encoded);
    if (const auto* auth = std::get_if<AuthRecord>(&record)) {
      auth_ = kv::AuthStore();
      if (!auth_.Decode(auth->encoded))
        return absl::DataLossError("the archived users are malformed");
    }
    return absl::OkStatus();
  }

  absl::Status AddLiveKey(const kv::KeyValueView& pair) {
    if (pair.lease != 0) leases_.Require(pair.lease);
    return builder_.AddKey(pair);
  }

  etcd_snapshot::BackupBuilder& builder_;
  VersionMerger versions_;
  LeaseMerger leases_;
  kv::AuthStore auth_;
  std::string shard_map_;
  // A Bloom filter that lets the unchanged keys of the base bypass `versions_`. This saves a
  // temporary copy of most of the store.
  std::vector<bool> may_have_changed_ = std::vector<bool>(kFilterBits);
};

}  // namespace

std::string DescribeUnorderedRevision(kv::Revision revision) {
  return absl::StrCat("shards wrote independently of each other around revision ", revision,
                      ", so a write with a higher revision may have happened earlier");
}

absl::StatusOr<RestorePoint> ReadKeys(ObjectStore& store, const RestoreOptions& options,
                                      const kv::Span& span, KeyVisitor visit) {
  return ReadTarget(store, options, span, [&](ArchiveReader& reader, const ResolvedTarget& target) {
    VersionMerger versions(options.temp_dir);
    const auto add = [&](const Record& record, bool /*is_last_run*/ = false) {
      const kv::KeyValueView* const pair = PairOf(record);
      return pair != nullptr && IsInSpan(span, pair->key) ? versions.Add(record) : absl::OkStatus();
    };
    ASSIGN_OR_RETURN(const etcd_snapshot::BoltFile base, reader.OpenBase(target.plan.base));
    RETURN_IF_ERROR(etcd_snapshot::WalkVersions(base, add));
    RETURN_IF_ERROR(ReplayRuns(reader, target, add));
    return versions.Finish(visit);
  });
}

absl::StatusOr<kv::Revision> ReadSnapshotKeys(const etcd_snapshot::BoltFile& snapshot,
                                              kv::Revision revision, const std::string& temp_dir,
                                              const kv::Span& span, KeyVisitor visit) {
  ASSIGN_OR_RETURN(const kv::Revision compact_revision,
                   etcd_snapshot::ReadCompactRevision(snapshot));
  const kv::Revision first = std::max<kv::Revision>(1, compact_revision);
  kv::Revision last = first;
  VersionMerger versions(temp_dir);
  RETURN_IF_ERROR(etcd_snapshot::WalkVersions(snapshot, [&](const kv::KeyValueView& pair) {
    last = std::max(last, pair.mod_revision);
    const bool is_needed =
        IsInSpan(span, pair.key) && (revision == 0 || pair.mod_revision <= revision);
    return is_needed ? versions.Add(pair) : absl::OkStatus();
  }));
  if (revision != 0 && (revision < first || revision > last)) {
    return absl::OutOfRangeError(absl::StrCat(
        "the snapshot does not cover revision ", revision, "; it has ",
        first == last ? "only revision " : absl::StrCat("revisions ", first, "-"), last));
  }
  RETURN_IF_ERROR(versions.Finish(visit));
  return revision == 0 ? last : revision;
}

absl::StatusOr<ExportedSnapshot> Export(ObjectStore& store, const RestoreOptions& options) {
  ExportedSnapshot result;
  // Clients may also have seen the revisions of a cluster that an earlier restore created.
  ASSIGN_OR_RETURN(result.newest_revision, FindNewestRevision(store));
  const auto build = [&](ArchiveReader& reader, const ResolvedTarget& target) {
    etcd_snapshot::BackupBuilder builder(
        etcd_snapshot::SortedRecords::Options{.dir = options.temp_dir});
    RETURN_IF_ERROR(Exporter(options.temp_dir, &builder).Run(reader, target));
    RETURN_IF_ERROR(builder.AddClusterUuid(target.cluster));
    result.newest_revision = std::max(result.newest_revision, target.plan.revision);
    const kv::Revision revision =
        options.raise_revision ? result.newest_revision : target.plan.revision;
    ASSIGN_OR_RETURN(result.stream, builder.Finish(revision, etcd_snapshot::DamagedValues::kFail,
                                                   [] { return false; }));
    return absl::OkStatus();
  };
  ASSIGN_OR_RETURN(result.point, ReadTarget(store, options, kv::Span(), build));
  return result;
}

}  // namespace synod::archive
