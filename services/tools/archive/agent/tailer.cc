#include "services/tools/archive/agent/tailer.h"

#include <algorithm>
#include <limits>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/tools/archive/agent/policy.h"
#include "services/tools/archive/object_io.h"

namespace synod::archive {
namespace {

constexpr uint32_t kSampledLeasesPerSecond = 10'000;
constexpr size_t kMaxRecordOverheadBytes = 56;
constexpr uint64_t kMaxLeaseId = std::numeric_limits<uint64_t>::max();
constexpr absl::Duration kIdleMarkInterval = absl::Seconds(1);
constexpr absl::Duration kMaxMemberClockSkew = absl::Seconds(2);

bool HasCaughtUp(const store::v1::ChangesResponse& page) {
  return page.to().revision() >= page.current_revision();
}

absl::Status RolledBackError() {
  return absl::AlreadyExistsError(
      "the cluster went back to an earlier state without changing its UUID; back it up to a new "
      "location");
}

}  // namespace

absl::StatusOr<Tailer::State> Tailer::Poll() {
  if (!cluster_) RETURN_IF_ERROR(Reposition(/*is_out_of_range=*/false));
  if (journal_.progress().buffered_bytes >= environment_.options.max_buffered_bytes)
    return State::kBufferFull;
  // The leases are read first, so that the page confirms which cluster they came from.
  ASSIGN_OR_RETURN(const LeaseSample sample, SampleLeases());
  const MonotonicTime call_time = environment_.clock.Monotonic();
  const auto page = environment_.source.Changes(request_);
  if (!page.ok() || page->cluster_uuid() != cluster_.ToString()) {
    const int64_t chain = journal_.progress().chain;
    RETURN_IF_ERROR(Reposition(absl::IsOutOfRange(page.status())));
    if (journal_.progress().chain != chain) return State::kBehind;
    return page.ok() ? absl::UnavailableError("the endpoints belong to different clusters")
                     : page.status();
  }
  if (page->was_rolled_back()) return CloseArchive();
  const absl::Duration call_duration = environment_.clock.Monotonic() - call_time;
  const int64_t call_ms =
      page->time_ms() - absl::ToInt64Milliseconds(absl::Ceil(call_duration, absl::Milliseconds(1)));
  environment_.SetClusterTime(page->time_ms());
  // The times in a run never decrease, although each call may reach a member with another clock.
  int64_t now_ms = std::max(page->time_ms(), last_mark_ms_);
  if (absl::Milliseconds(now_ms - page->time_ms()) > kMaxMemberClockSkew) {
    now_ms = page->time_ms();
    journal_.RequestNewRun();
    last_mark_ms_ = now_ms;
    caught_up_ms_ = 0;
  }
  // Checking after the call ensures that a run that was requested before a base does not start
  // after the base's revision.
  const bool begins_run = journal_.needs_new_run();
  if (begins_run && !request_.from().continuation().empty()) {
    request_.mutable_from()->clear_continuation();  // A run starts at a whole revision.
    return State::kBehind;
  }
  AppendPage(*page, sample, begins_run, call_ms, now_ms);
  return HasCaughtUp(*page) ? State::kCaughtUp : State::kBehind;
}

absl::Status Tailer::Reposition(bool is_out_of_range) {
  ASSIGN_OR_RETURN(const auto present, environment_.source.Changes(RollbackProbe(history_mark_)));
  const ClusterUuid cluster = ClusterUuid::Parse(present.cluster_uuid()).value_or(ClusterUuid());
  if (!cluster) return absl::UnavailableError("the cluster has no UUID yet");
  const kv::Revision current = present.current_revision();
  const kv::Revision cursor = request_.from().revision();
  if (cluster != cluster_) return Resume(cluster, current);
  if (current < cursor || present.was_rolled_back()) return CloseArchive();
  if (is_out_of_range) {
    ++gap_count_;
    environment_.logger.Warn("a compaction overtook the backup")
        .AsTransition()
        .With("archived_revision", cursor)
        .With("revision", current);
    BeginChain(cluster, current);
  }
  return absl::OkStatus();
}

absl::Status Tailer::CloseArchive() const {
  const absl::Status status =
      environment_.store.Put(RollbackMarkerName(cluster_), RolledBackError().message());
  if (!status.ok())
    environment_.logger.Warn("cannot record the rollback").With("error", status.message());
  return RolledBackError();
}

absl::Status Tailer::Resume(ClusterUuid cluster, kv::Revision current) {
  ObjectStore& store = environment_.store;
  ASSIGN_OR_RETURN(const bool is_closed, HasObject(store, RollbackMarkerName(cluster)));
  if (is_closed) {
    return absl::AlreadyExistsError(absl::StrCat(RolledBackError().message(), ", or delete ",
                                                 RollbackMarkerName(cluster),
                                                 " if only a copy of the cluster was rolled back"));
  }
  ASSIGN_OR_RETURN(const std::vector<Catalog> catalogs, Catalog::LoadAll(store));
  std::optional<Mark> archived;
  Mark history_mark;
  for (const Catalog& catalog : catalogs) {
    if (catalog.cluster() == cluster) {
      if (catalog.has_diverged()) return DivergedError();
      // The newest head has the history mark that would reveal a rollback.
      if (catalog.HasUnknownEnd(Series::HeadState::kUnreadable)) {
        const MonotonicTime now = environment_.clock.Monotonic();
        if (!head_deadline_) head_deadline_ = now + kMaxUnreadableTime;
        if (now < *head_deadline_) return catalog.read_errors().back();
      }
      ASSIGN_OR_RETURN(archived, FindResumePoint(catalog));
      history_mark = catalog.history_mark();
    } else {
      environment_.logger.Warn("the location also holds another cluster, which will not expire")
          .With("cluster", catalog.cluster().ToString());
    }
  }
  if (!cluster_) RETURN_IF_ERROR(EstablishPolicy(environment_, catalogs));
  head_deadline_.reset();
  history_mark_ = history_mark;
  BeginChain(cluster, archived ? archived->revision : current);
  if (archived) last_mark_ms_ = archived->time_ms;
  environment_.logger.Info(archived ? "resuming the archive" : "starting a new archive")
      .With("cluster", cluster.ToString())
      .With("revision", request_.from().revision());
  return absl::OkStatus();
}

absl::StatusOr<std::optional<Mark>> Tailer::FindResumePoint(const Catalog& catalog) const {
  const std::vector<Window> windows = catalog.Windows();
  if (windows.empty()) return std::nullopt;
  const Window& newest = windows.back();
  if (windows.size() == 1 || newest.first.revision < newest.last.revision) return newest.last;
  // An agent may have been killed after a base, but before it uploaded the preceding changes.
  store::v1::ChangesRequest probe;
  probe.mutable_from()->set_revision(windows[windows.size() - 2].last.revision);
  const absl::Status status = environment_.source.Changes(probe).status();
  if (absl::IsOutOfRange(status)) return newest.last;
  RETURN_IF_ERROR(status);
  return windows[windows.size() - 2].last;
}

void Tailer::BeginChain(ClusterUuid cluster, kv::Revision revision) {
  cluster_ = cluster;
  request_ = RollbackProbe(history_mark_);
  request_.set_omit_kept_values(true);
  shard_map_.clear();
  request_.mutable_from()->set_revision(revision);
  leases_.clear();
  last_mark_ms_ = 0;
  caught_up_ms_ = 0;
  needs_full_sample_ = true;
  journal_.BeginChain(cluster, revision);
}

absl::StatusOr<Tailer::LeaseSample> Tailer::SampleLeases() const {
  const uint64_t start = needs_full_sample_ ? 0 : lease_cursor_;
  LeaseSample sample = {start, start};
  // Unlike the pages of a backlog, a sample waits for a quorum. Samples are therefore less frequent
  // in the middle of a large revision.
  const absl::Duration pause = absl::Seconds(request_.from().continuation().empty() ? 0 : 1);
  if (!needs_full_sample_ && environment_.clock.Monotonic() < next_lease_sample_ + pause)
    return sample;
  store::v1::ListLeasesRequest request;
  request.set_limit(kSampledLeasesPerSecond);
  do {
    request.set_after_id(static_cast<int64_t>(sample.through));
    ASSIGN_OR_RETURN(const auto page, environment_.source.ListLeases(request));
    for (const store::v1::Lease& lease : page.leases()) {
      sample.through = static_cast<uint64_t>(lease.id());
      sample.ttls[sample.through] = lease.ttl_seconds();
    }
    if (!page.more()) sample.through = kMaxLeaseId;
  } while (sample.through != kMaxLeaseId &&
           (needs_full_sample_ || sample.ttls.size() < kSampledLeasesPerSecond));
  return sample;
}

void Tailer::AppendPage(const store::v1::ChangesResponse& page, const LeaseSample& sample,
                        bool begins_run, int64_t call_ms, int64_t now_ms) {
  Journal::Batch batch;
  batch.records.reserve(page.ByteSizeLong() +
                        kMaxRecordOverheadBytes * static_cast<size_t>(page.changes_size()));
  history_mark_ = {page.history_mark().revision(), page.history_mark().time_ms()};
  batch.history_mark = history_mark_;
  if (begins_run) {
    journal_.BeginRun(request_.from().revision());
    for (const auto& [id, ttl] : leases_)
      AppendRecord(LeaseRecord{static_cast<int64_t>(id), ttl}, batch.records);
  }
  MergeLeases(page, sample, batch.records);
  if (!page.auth_store().empty()) auth_store_ = page.auth_store();
  if (begins_run || !page.auth_store().empty())
    AppendRecord(AuthRecord{auth_store_}, batch.records);
  if (!page.shard_map().empty()) shard_map_ = page.shard_map();
  if (!shard_map_.empty() && (begins_run || !page.shard_map().empty()))
    AppendRecord(ShardMapRecord{shard_map_}, batch.records);
  AppendChanges(page, batch.records);
  if (HasCaughtUp(page)) caught_up_ms_ = std::min(call_ms, now_ms);
  batch.to_revision = page.to().revision();
  batch.has_changes = !batch.records.empty() || batch.to_revision != request_.from().revision();
  AppendMarks(page, now_ms, batch);
  if (batch.has_changes || !batch.records.empty()) journal_.Append(std::move(batch));
  *request_.mutable_from() = page.to();
  *request_.mutable_history_mark() = page.history_mark();
  request_.set_auth_digest(page.auth_digest());
  request_.set_shard_map_version(page.shard_map_version());
  needs_full_sample_ = false;
}

void Tailer::AppendChanges(const store::v1::ChangesResponse& page, std::string& records) const {
  for (const int64_t revision : page.shared_revisions())
    AppendRecord(SharedRevision{revision}, records);
  std::optional<int64_t> recorded_ms;
  for (int i = 0; i < page.changes_size(); ++i) {
    const int64_t cluster_ms = i < page.earliest_times_ms_size() ? page.earliest_times_ms(i) : 0;
    int64_t earliest_ms = caught_up_ms_;
    // A time in the future comes from a clock that was ahead.
    if (cluster_ms != 0 && absl::Milliseconds(cluster_ms - page.time_ms()) <= kMaxMemberClockSkew)
      earliest_ms = std::max(earliest_ms, cluster_ms);
    if (recorded_ms != earliest_ms) AppendRecord(EarliestTime{earliest_ms}, records);
    recorded_ms = earliest_ms;
    const mvccpb::KeyValue& change = page.changes(i);
    const kv::KeyValueView pair{change.key(),          change.value(),   change.create_revision(),
                                change.mod_revision(), change.version(), change.lease()};
    const bool keeps_value = i < page.keeps_value_size() && page.keeps_value(i);
    AppendRecord(keeps_value ? Record(KeptValue{pair}) : Record(pair), records);
  }
}

void Tailer::MergeLeases(const store::v1::ChangesResponse& page, const LeaseSample& sample,
                         std::string& records) {
  for (auto lease = leases_.upper_bound(sample.after);
       lease != leases_.end() && lease->first <= sample.through;) {
    if (sample.ttls.contains(lease->first)) {
      ++lease;
    } else {
      AppendRecord(LeaseRecord{static_cast<int64_t>(lease->first), 0}, records);
      lease = leases_.erase(lease);
    }
  }
  const auto update = [&](uint64_t id, int64_t ttl) {
    if (leases_[id] == ttl) return;
    leases_[id] = ttl;
    AppendRecord(LeaseRecord{static_cast<int64_t>(id), ttl}, records);
  };
  for (const auto& [id, ttl] : sample.ttls) update(id, ttl);
  for (const store::v1::Lease& lease : page.leases())
    update(static_cast<uint64_t>(lease.id()), lease.ttl_seconds());
  if (sample.through == sample.after) return;
  lease_cursor_ = sample.through == kMaxLeaseId ? 0 : sample.through;
  next_lease_sample_ =
      environment_.clock.Monotonic() +
      std::min(absl::Seconds(sample.ttls.size()) / kSampledLeasesPerSecond, absl::Seconds(2));
}

void Tailer::AppendMarks(const store::v1::ChangesResponse& page, int64_t now_ms,
                         Journal::Batch& batch) {
  const auto append = [&](kv::Revision revision, int64_t time_ms) {
    batch.last_ms = last_mark_ms_ = std::clamp(time_ms, last_mark_ms_, now_ms);
    if (batch.first_ms == 0) batch.first_ms = last_mark_ms_;
    AppendRecord(Mark{revision, last_mark_ms_}, batch.records);
  };
  const absl::Duration unmarked = absl::Milliseconds(now_ms - last_mark_ms_);
  // The cluster's time index fills in the periods that the agent did not observe.
  if (!HasCaughtUp(page) || unmarked > 2 * kIdleMarkInterval) {
    for (const store::v1::TimeMark& mark : page.marks()) append(mark.revision(), mark.time_ms());
  }
  const bool needs_mark = batch.has_changes || needs_full_sample_ || unmarked >= kIdleMarkInterval;
  if (HasCaughtUp(page) && needs_mark) {
    append(batch.to_revision, now_ms);
    AppendRecord(EarliestTime{caught_up_ms_, /*is_final=*/true}, batch.records);
  }
}

}  // namespace synod::archive
