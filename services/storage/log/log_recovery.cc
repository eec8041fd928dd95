#include "services/storage/log/log_recovery.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "services/storage/log/log_files.h"
#include "services/storage/log/segment/segment_recovery.h"

namespace synod::storage {
namespace {

constexpr size_t kMaxDamageLines = 100;

// Creates a log in a directory that has no identity file. The identity is written before the first
// segment, so existing segments mean that the identity was lost.
absl::Status CreateLog(Env* env, const std::string& dir, const LogIdentity& identity,
                       uint64_t new_incarnation) {
  if (absl::Status status = env->CreateDirs(dir); !status.ok()) return status;
  const auto names = env->List(dir);
  if (!names.ok()) return names.status();
  const auto segment = std::find_if(names->begin(), names->end(), [](const std::string& name) {
    return SegmentOfFile(name).has_value();
  });
  if (segment != names->end()) {
    return absl::DataLossError(absl::StrCat(
        dir,
        ": found log segments but no `identity` file; restore the file, or remove the "
        "member from the cluster and add it again with a new ID and an empty data directory"));
  }
  if (absl::Status status = Manifest::Create(env, dir, identity, new_incarnation); !status.ok()) {
    return status;
  }
  return WriteIdentity(env, dir, identity);
}

// Removes the files of segments that the manifest does not list, which are spares and freed
// segments awaiting reuse. They are recreated on demand.
absl::Status RemoveOrphanFiles(Env* env, const std::string& dir, const ManifestState& manifest) {
  const auto names = env->List(dir);
  if (!names.ok()) return names.status();
  for (const std::string& name : *names) {
    const auto id = SegmentOfFile(name);
    const auto matches = [&](const SegmentManifest& segment) { return segment.id == id; };
    if (!id || std::any_of(manifest.segments.begin(), manifest.segments.end(), matches)) continue;
    if (absl::Status status = env->Remove(absl::StrCat(dir, "/", name)); !status.ok()) {
      return status;
    }
  }
  return absl::OkStatus();
}

// Reads the segments listed in `log.manifest` and fills in the rest of `log`. This builds the index
// of readable records, identifies lost votes, and detects lost batches whose contents are unknown.
// Each such batch is durably recorded in the manifest once, which raises every group's lost_through
// to its promise.
//
// Fails with DataLoss if a ballot exceeds its group's promise, which means that the manifest is
// older than the segments.
class LogReplayer {
 public:
  LogReplayer(Env* env, const std::string& dir, const LogIdentity& identity, RecoveredLog& log)
      : env_(env), dir_(dir), identity_(identity), log_(log), manifest_(log.manifest->state()) {}

  absl::Status Run() {
    for (const auto& [group, state] : manifest_.groups) {
      log_.index.TruncateThrough(group, state.truncated_through);
      // The segments that contained the lost batches may have been freed since.
      log_.index.MarkSuspect(group, state.lost_through);
    }
    for (size_t i = 0; i < manifest_.segments.size(); ++i) {
      if (absl::Status status = ReplaySegment(i); !status.ok()) return status;
    }
    if (damage_lines_ > kMaxDamageLines) {
      log_.damage.push_back(
          absl::StrCat("and ", damage_lines_ - kMaxDamageLines, " more corrupt regions"));
    }
    if (absl::Status status = PersistLosses(); !status.ok()) return status;
    return RewriteTail();
  }

 private:
  absl::Status ReplaySegment(size_t position) {
    const SegmentManifest& listed = manifest_.segments[position];
    std::optional<uint64_t> end;
    if (position + 1 < manifest_.segments.size())
      end = manifest_.segments[position + 1].first_sequence;
    auto recovered = RecoverSegment(env_, dir_, {identity_.cluster, identity_.node, listed.id},
                                    listed.first_sequence, end, manifest_.lost);
    if (!recovered.ok()) return recovered.status();
    for (const ScannedBatch& batch : recovered->scan.batches) {
      if (absl::Status status = ReplayBatch(listed.id, batch); !status.ok()) return status;
    }
    for (std::string& line : recovered->damage) {
      if (++damage_lines_ <= kMaxDamageLines) log_.damage.push_back(std::move(line));
    }
    log_.segments.push_back(std::move(recovered->segment));
    log_.next_sequence = recovered->scan.next_sequence;
    log_.next_segment = std::max(log_.next_segment, listed.id + 1);
    last_ = std::move(recovered->scan);
    return absl::OkStatus();
  }

  absl::Status ReplayBatch(uint64_t segment, const ScannedBatch& batch) {
    // Record the loss first, because a known record may follow an unknown one and depend on it.
    if (!batch.complete) RecordLoss(batch.sequences);
    for (const ScannedRecord& record : batch.records) {
      if (absl::Status status = CheckPromise(record.descriptor.key); !status.ok()) return status;
      if (record.intact) {
        log_.index.Add(segment, record.descriptor);
      } else {
        log_.index.MarkLost(record.descriptor);
      }
    }
    return absl::OkStatus();
  }

  void RecordLoss(const SequenceRange& range) {
    const bool already_recorded = manifest_.lost.Contains(range);
    if (!already_recorded) new_losses_.push_back(range);
    for (const auto& [group, state] : manifest_.groups) {
      log_.index.MarkSuspect(group, already_recorded ? state.lost_through : state.promised);
    }
  }

  // A promise is always made durable before any record with its ballot.
  absl::Status CheckPromise(const RecordKey& key) const {
    if (key.ballot == paxos::Ballot()) return absl::OkStatus();
    const auto group = manifest_.groups.find(key.group);
    if (group != manifest_.groups.end() && key.ballot <= group->second.promised) {
      return absl::OkStatus();
    }
    return absl::DataLossError(absl::StrCat(
        dir_, ": manifest is older than the log (missing the promise for slot ", key.slot.value(),
        " of group ", key.group.value(),
        "), so this node must not vote again; remove the member "
        "from the cluster and add it again with a new ID and an empty data directory"));
  }

  // Persists each lost batch only once, so that a restart does not undo a completed repair.
  absl::Status PersistLosses() {
    if (!new_losses_.empty()) {
      ManifestState next = manifest_;
      for (const SequenceRange& range : new_losses_) next.lost.Add(range);
      for (auto& [group, state] : next.groups) {
        state.lost_through = state.promised;
        state.repaired = false;
      }
      absl::Status status = log_.manifest->Store(std::move(next));
      if (!status.ok()) return status;
    }
    for (const auto& [group, state] : manifest_.groups) {
      // This also applies if the segment with the lost batches has since been freed, because it may
      // have held slots above the truncation point.
      if (state.lost_through || !manifest_.lost.ranges().empty()) {
        log_.index.MarkGapsLost(group, state.lost_through);
      }
    }
    return absl::OkStatus();
  }

  // The last batch may have been read from the page cache without ever reaching the disk. A corrupt
  // segment is not rewritten. If its last batch is lost later, the gap in the sequence numbers
  // reveals the loss.
  absl::Status RewriteTail() {
    if (log_.segments.empty() || log_.segments.back()->damaged()) return absl::OkStatus();
    return log_.segments.back()->RewriteTail(last_);
  }

  Env* const env_;
  const std::string& dir_;
  const LogIdentity& identity_;
  RecoveredLog& log_;
  const ManifestState& manifest_;
  std::vector<SequenceRange> new_losses_;
  size_t damage_lines_ = 0;
  SegmentScan last_;
};

}  // namespace

absl::StatusOr<RecoveredLog> RecoverLog(Env* env, const std::string& dir,
                                        const LogIdentity& identity, uint64_t new_incarnation) {
  absl::Status ready = CheckIdentity(env, dir, identity);  // Must precede any write.
  if (absl::IsNotFound(ready)) ready = CreateLog(env, dir, identity, new_incarnation);
  if (!ready.ok()) return ready;
  auto manifest = Manifest::Open(env, dir, identity);
  if (!manifest.ok()) return manifest.status();
  RecoveredLog log;
  log.manifest = *std::move(manifest);
  if (absl::Status status = LogReplayer(env, dir, identity, log).Run(); !status.ok()) return status;
  if (absl::Status status = RemoveOrphanFiles(env, dir, log.manifest->state()); !status.ok()) {
    return status;
  }
  return log;
}

}  // namespace synod::storage
