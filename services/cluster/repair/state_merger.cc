#include "services/cluster/repair/state_merger.h"

#include <algorithm>
#include <numeric>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "services/paxos/configuration.h"

namespace synod::cluster {
namespace {

constexpr absl::Duration kMergePollInterval = absl::Seconds(1);
constexpr absl::Duration kMergePollTimeout = absl::Seconds(2);
// A voter that is unreachable may be intact, or may be restarting after its own merge.
constexpr absl::Duration kAbsentVoterDelay = absl::Seconds(30);
constexpr absl::Duration kMinMergeBackoff = absl::Seconds(4);
constexpr absl::Duration kMaxMergeBackoff = absl::Minutes(5);
constexpr int kMergePauseFactor = 10;  // The backoff is at least this multiple of the duration.

// Dropping history is irreversible, so transient errors and absent voters get more time.
constexpr absl::Duration kHistoryRetryTime = absl::Seconds(10);
constexpr absl::Duration kAbsentVoterHistoryDelay = absl::Minutes(5);

bool HasAllSlots(const storage::AcceptorLog& log, Slot last) {
  for (Slot slot(1); slot <= last;) {
    const auto values = log.ReadValues(slot, last, kRecordPageBytes);
    if (!values.ok()) return false;
    slot = values->back().slot.next();
  }
  return true;
}

}  // namespace

absl::Duration StateMerger::RunOnce() {
  const MonotonicTime now = deps_.clock->Monotonic();
  source_.Tick(deps_.status().damage.is_state_damaged);
  CompactLostHistory();
  absl::Status status;
  if (now >= next_poll_time_) {
    const bool is_needed = PollPeers();
    next_poll_time_ = deps_.clock->Monotonic() + kMergePollInterval;
    if (!is_needed) {
      if (merge_) deps_.logger->Info("canceled the merge, which is no longer needed");
      Abandon();
      needed_since_.reset();
    } else if (!needed_since_) {
      needed_since_ = now;
    } else if (!merge_ && (!absent_voter_ || now - *needed_since_ >= kAbsentVoterDelay)) {
      status = Begin();
    }
  } else if (merge_) {
    status = HoldLog(merge_->replays_log ? Slot() : merge_->cursor.applied);
    if (status.ok()) status = Step();
  }
  if (!status.ok()) {
    Abandon();
    backoff_ = std::clamp(std::max(2 * backoff_, kMergePauseFactor * (now - start_time_)),
                          kMinMergeBackoff, kMaxMergeBackoff);
    next_poll_time_ = deps_.clock->Monotonic() + backoff_;
    deps_.logger->Error("cannot merge the damaged states; will retry")
        .With("error", status.message());
  }
  const bool is_busy =
      merge_ && (merge_->phase == Phase::kCopying || merge_->phase == Phase::kVerifying);
  return is_busy ? absl::ZeroDuration() : kMergePollInterval / 2;
}

bool StateMerger::PollPeers() {
  const NodeStatus status = deps_.status();
  const std::shared_ptr<group::State> quarantined = deps_.state->quarantined();
  if (quarantined == nullptr && !status.damage.is_state_damaged) return false;
  std::vector<std::pair<NodeId, bool>> members;  // The flag is set for voters.
  if (quarantined == nullptr) {
    for (const Member& member : status.members) members.emplace_back(member.id, !member.non_voting);
  } else if (const auto history =
                 paxos::ConfigurationHistory::Parse(quarantined->machine->configurations());
             history.ok()) {
    for (const NodeId id : history->Members())
      members.emplace_back(id, history->latest().configuration->IsVoter(id));
  }
  const kv::RecordCursor poll{.applied = merge_ ? merge_->cursor.applied : Slot(), .next_key = {}};
  absent_voter_ = NodeId();
  sources_.clear();
  for (const auto& [id, is_voter] : members) {
    if (id == status.self) continue;
    const absl::StatusOr<RecordCopy> peer = deps_.fetch_records(id, poll, kMergePollTimeout);
    if (absl::IsUnimplemented(peer.status())) return false;
    if (!peer.ok()) {
      if (is_voter) absent_voter_ = id;
      continue;
    }
    // An intact voter helps only if it can catch up without a snapshot from this member.
    if (is_voter && peer->intact_slot && peer->intact_slot >= deps_.retention->truncated_through())
      return false;
    if (peer->is_merging && (!merge_ || id < status.self)) return false;
    sources_.push_back(id);
  }
  return true;
}

absl::Status StateMerger::Begin() {
  start_time_ = deps_.clock->Monotonic();
  next_poll_time_ = start_time_;  // Makes the peers pin their views.
  is_merging_ = true;
  const std::shared_ptr<const kv::ReadView> view = deps_.state->NewestView();
  if (!view->applied()) return absl::DataLossError("the slot of the state is unreadable");
  RETURN_IF_ERROR(HoldLog(view->applied()));
  deps_.logger->Warn("no voter is known to have an intact state; merging the damaged states")
      .With("slot", view->applied());
  return StartCopy(view, view->NewRecordCursor());
}

absl::Status StateMerger::StartCopy(std::shared_ptr<const kv::ReadView> view,
                                    kv::RecordCursor cursor) {
  merge_.reset();
  RETURN_IF_ERROR(storage::RemoveDirectory(deps_.storage.env, temporary_dir()));
  ASSIGN_OR_RETURN(auto result, deps_.storage.store->Open(temporary_dir()));
  RecordCollector collector(view, deps_.log, &sources_, deps_.fetch_records);
  merge_.reset(
      new Merge{std::move(view), std::move(cursor), std::move(collector), std::move(result)});
  return absl::OkStatus();
}

absl::Status StateMerger::Step() {
  switch (merge_->phase) {
    case Phase::kCopying:
      return CopyPage();
    case Phase::kConfirmingGap:
      return ConfirmGap();
    case Phase::kVerifying:
      return VerifyStep();
    case Phase::kDraining:
      break;
  }
  return Finish();
}

absl::Status StateMerger::CopyPage() {
  if (!deps_.storage.store->HasSpareSpace())
    return absl::ResourceExhaustedError("the disk has no room for a second state");
  kv::RecordCursor& cursor = merge_->cursor;
  const absl::StatusOr<kv::RecordPage> page = merge_->collector.Read(cursor);
  if (absl::IsDataLoss(page.status())) return HandleMissingRecord(page.status());
  RETURN_IF_ERROR(page.status());
  if (!merge_->gap) RETURN_IF_ERROR(merge_->importer.AddPage(cursor, *page));
  cursor.next_key = page->next_key;
  if (!cursor.is_done()) return absl::OkStatus();
  merge_->phase = merge_->gap ? Phase::kConfirmingGap : Phase::kVerifying;
  if (merge_->gap && absent_voter_) {
    deps_.logger->Warn("the merge lacks history, and will compact it unless a voter returns")
        .With("peer", absent_voter_)
        .With("within", kAbsentVoterHistoryDelay);
  }
  return absl::OkStatus();
}

absl::Status StateMerger::HandleMissingRecord(const absl::Status& error) {
  if (deps_.state->quarantined() == nullptr && !deps_.retention->truncated_through() &&
      HasAllSlots(*deps_.log, merge_->cursor.applied)) {
    deps_.logger->Warn("the merge lacks a record; the state will be rebuilt from the complete log");
    merge_->replays_log = true;
    merge_->phase = Phase::kDraining;
    return absl::OkStatus();
  }
  kv::RecordCursor& cursor = merge_->cursor;
  if (cursor.next_key[0] != kv::kChangeSection ||
      !kv::RulesOf(merge_->view->cluster_version()).may_drop_history())
    return error;
  // Bisects for an unreadable revision whose successor is readable.
  kv::RecordCursor unreadable = cursor;
  cursor.next_key = {kv::kChangeSection};
  for (kv::Revision readable = cursor.revision + 1;
       unreadable.next_change().revision + 1 < readable;) {
    const kv::Revision middle = std::midpoint(unreadable.next_change().revision, readable);
    cursor.DropHistory(middle - 1);
    const absl::Status status = merge_->collector.Read(cursor).status();
    if (absl::IsDataLoss(status)) {
      unreadable = cursor;
    } else {
      RETURN_IF_ERROR(status);
      readable = middle;
    }
  }
  cursor.DropHistory(unreadable.next_change().revision);
  merge_->gap = {unreadable, deps_.clock->Monotonic()};
  return absl::OkStatus();
}

absl::Status StateMerger::ConfirmGap() {
  const Gap& gap = *merge_->gap;
  const absl::Status status = merge_->collector.Read(gap.cursor).status();
  if (status.ok()) return StartCopy(merge_->view, merge_->view->NewRecordCursor());
  const MonotonicTime now = deps_.clock->Monotonic();
  if (now - gap.start_time < (absent_voter_ ? kAbsentVoterHistoryDelay : kHistoryRetryTime))
    return absl::OkStatus();
  if (!absl::IsDataLoss(status)) return status;
  deps_.logger->Error("part of the history is lost; the merge will compact it")
      .With("revision", merge_->cursor.lost_revision);
  merge_->cursor.next_key = {kv::kMetaSection};
  return StartCopy(merge_->view, merge_->cursor);
}

absl::Status StateMerger::VerifyStep() {
  group::State& result = *merge_->result;
  if (!merge_->verification) {
    ASSIGN_OR_RETURN(result.machine, kv::StateMachine::Open(result.engine.get()));
    merge_->verification.emplace(result);
  }
  RETURN_IF_ERROR(merge_->verification->Step(result, /*log=*/nullptr).status());
  if (merge_->verification->is_done()) merge_->phase = Phase::kDraining;
  return absl::OkStatus();
}

absl::Status StateMerger::Finish() {
  Readers backups = deps_.readers();
  backups.has_reads = false;  // This member still receives new reads.
  const MonotonicTime now = deps_.clock->Monotonic();
  if (!merge_->drain) merge_->drain.emplace().Begin(backups, now);
  if (!merge_->drain->IsComplete(backups, now) && deps_.status().leader) return absl::OkStatus();
  if (!std::exchange(merge_, nullptr)->replays_log) {
    const std::string& dir = deps_.storage.merged_dir;
    RETURN_IF_ERROR(deps_.storage.env->Rename(temporary_dir(), dir));
    RETURN_IF_ERROR(deps_.storage.env->SyncDir(dir.substr(0, dir.rfind('/'))));
    deps_.logger->Warn("merged the damaged states");
  }
  next_poll_time_ = MonotonicTime::InfiniteFuture();
  deps_.on_merged();
  return absl::OkStatus();
}

absl::Status StateMerger::HoldLog(Slot applied) {
  deps_.retention->Hold(deps_.status().self, applied.next(), deps_.clock->Monotonic());
  if (applied >= deps_.retention->truncated_through()) return absl::OkStatus();
  return absl::DataLossError(
      absl::StrCat("the log does not continue the state of slot ", applied.value()));
}

void StateMerger::Abandon() {
  if (!is_merging_.exchange(false)) return;
  merge_.reset();
  deps_.retention->Hold(deps_.status().self, Slot(), deps_.clock->Monotonic());
  storage::RemoveDirectory(deps_.storage.env, temporary_dir()).IgnoreError();
}

// Makes the compaction revision, and thus the hash, equal on all members.
void StateMerger::CompactLostHistory() {
  const kv::Revision revision = deps_.state->View()->lost_revision();
  if (revision == 0 || proposed_compaction_.exchange(revision) == revision) return;
  deps_.logger->Warn("history was lost to damage, and appears as compacted")
      .With("revision", revision);
  deps_.compact(revision, [this](const group::ProposeOutcome& outcome) {
    if (outcome.failure != group::Failure::kNone || outcome.result.error == kv::Error::kCorrupt)
      proposed_compaction_ = 0;
  });
}

RecordCopy StateMerger::Serve(const kv::RecordCursor& cursor) {
  RecordCopy copy{.is_merging = is_merging_};
  if (!deps_.status().damage.is_state_damaged && deps_.state->quarantined() == nullptr)
    copy.intact_slot = deps_.state->View()->applied();
  if (cursor.applied) copy.page = source_.Read(cursor);
  return copy;
}

}  // namespace synod::cluster
