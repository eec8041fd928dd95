#include "services/cluster/repair/state_merger.h"

#include <algorithm>

#include "absl/strings/escaping.h"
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

constexpr size_t kMergePageBytes = 512 << 10;
constexpr absl::Duration kMergePageTimeout = absl::Seconds(20);
constexpr absl::Duration kViewPinTime = absl::Seconds(30);

std::string DescribeNextRecord(const kv::RecordCursor& cursor) {
  absl::string_view key = absl::ClippedSubstr(cursor.next_key, 1, /*n=*/256);
  if (cursor.next_key[0] == kv::kMetaSection)
    return absl::StrCat("the metadata of slot ", cursor.applied.value());
  if (cursor.next_key[0] == kv::kKeySection)
    return absl::StrCat("the keys from \"", absl::CHexEscape(key), "\" on");
  kv::Position position{std::max<kv::Revision>(cursor.compact_revision, 1)};
  kv::DecodeHistoryKey(key, &position, &key);
  return absl::StrCat("the history from revision ", position.revision, " on");
}

}  // namespace

absl::Duration StateMerger::RunOnce() {
  const MonotonicTime now = deps_.clock->Monotonic();
  if (absl::MutexLock lock(&mutex_);
      now >= pinned_until_ || pinned_state_.lock() != deps_.state->Get())
    pinned_view_.reset();
  absl::Status status;
  if (now >= next_poll_time_) {
    const Need need = PollPeers();
    next_poll_time_ = deps_.clock->Monotonic() + kMergePollInterval;
    if (need == Need::kNone) {
      if (merge_) deps_.logger->Info("canceled the merge, which is no longer needed");
      Abandon();
      needed_since_.reset();
    } else if (!needed_since_) {
      needed_since_ = now;
    } else if (!merge_ && (need == Need::kNow || now - *needed_since_ >= kAbsentVoterDelay)) {
      status = Begin();
    }
  } else if (merge_) {
    status = HoldLog(merge_->cursor.applied);
    if (status.ok()) status = merge_->cursor.is_done() ? VerifyStep() : CopyPage();
  }
  if (!status.ok()) {
    Abandon();
    backoff_ = std::clamp(std::max(2 * backoff_, kMergePauseFactor * (now - start_time_)),
                          kMinMergeBackoff, kMaxMergeBackoff);
    next_poll_time_ = deps_.clock->Monotonic() + backoff_;
    deps_.logger->Error("cannot merge the damaged states; will retry")
        .With("error", status.message());
  }
  return merge_ && !merge_->drain ? absl::ZeroDuration() : kMergePollInterval / 2;
}

StateMerger::Need StateMerger::PollPeers() {
  const NodeStatus status = deps_.status();
  const std::shared_ptr<group::State> quarantined = deps_.state->quarantined();
  if (quarantined == nullptr && !status.damage.is_state_damaged) return Need::kNone;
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
  Need need = Need::kNow;
  sources_.clear();
  for (const auto& [id, is_voter] : members) {
    if (id == status.self) continue;
    const absl::StatusOr<RecordCopy> peer = deps_.fetch_records(id, poll, kMergePollTimeout);
    if (absl::IsUnimplemented(peer.status())) return Need::kNone;
    if (!peer.ok()) {
      if (is_voter) need = Need::kUnlessPeerReturns;
      continue;
    }
    // An intact voter helps only if it can catch up without a snapshot from this member.
    if (is_voter && peer->intact_slot && peer->intact_slot >= deps_.log->truncated_through())
      return Need::kNone;
    if (peer->is_merging && (!merge_ || id < status.self)) return Need::kNone;
    sources_.push_back(id);
  }
  return need;
}

absl::Status StateMerger::Begin() {
  start_time_ = deps_.clock->Monotonic();
  next_poll_time_ = start_time_;  // Makes the peers pin their views.
  is_merging_ = true;
  std::shared_ptr<const kv::ReadView> view = deps_.state->NewestView();
  RETURN_IF_ERROR(HoldLog(view->applied()));
  RETURN_IF_ERROR(storage::RemoveDirectory(deps_.storage.env, temporary_dir()));
  ASSIGN_OR_RETURN(auto result, deps_.storage.store->Open(temporary_dir()));
  deps_.logger->Warn("no voter is known to have an intact state; merging the damaged states")
      .With("slot", view->applied());
  merge_.reset(new Merge{std::move(view), std::move(result)});
  return absl::OkStatus();
}

kv::RecordPage StateMerger::ReadPage(const kv::RecordCursor& cursor) const {
  kv::RecordPage page = merge_->view->ReadRecords(cursor, kMergePageBytes);
  for (const NodeId peer : sources_) {
    if (page.next_key > cursor.next_key) break;
    page = deps_.fetch_records(peer, cursor, kMergePageTimeout).value_or(RecordCopy()).page;
  }
  return page;
}

absl::Status StateMerger::CopyPage() {
  if (!deps_.storage.store->HasSpareSpace())
    return absl::ResourceExhaustedError("the disk has no room for a second state");
  kv::RecordCursor& cursor = merge_->cursor;
  kv::RecordPage page;
  for (const bool accepts_lost_value : {false, true}) {
    cursor.accepts_lost_value = accepts_lost_value;
    if (page.next_key <= cursor.next_key) page = ReadPage(cursor);
  }
  if (page.next_key <= cursor.next_key)
    return absl::DataLossError("no reachable member can read " + DescribeNextRecord(cursor));
  cursor.next_key = page.next_key;
  return merge_->importer.AddPage(page);
}

absl::Status StateMerger::VerifyStep() {
  group::State& result = *merge_->result;
  if (!merge_->verification) {
    ASSIGN_OR_RETURN(result.machine, kv::StateMachine::Open(result.engine.get()));
    merge_->verification.emplace(result);
  }
  if (merge_->verification->is_done()) return Finish();
  return merge_->verification->Step(result, /*log=*/nullptr).status();
}

absl::Status StateMerger::Finish() {
  Readers backups = deps_.readers();
  backups.has_reads = false;  // This member still receives new reads.
  const MonotonicTime now = deps_.clock->Monotonic();
  if (!merge_->drain) merge_->drain.emplace().Begin(backups, now);
  if (!merge_->drain->IsComplete(backups, now) && deps_.status().leader) return absl::OkStatus();
  merge_.reset();
  const std::string& dir = deps_.storage.merged_dir;
  RETURN_IF_ERROR(deps_.storage.env->Rename(temporary_dir(), dir));
  RETURN_IF_ERROR(deps_.storage.env->SyncDir(dir.substr(0, dir.rfind('/'))));
  deps_.logger->Warn("merged the damaged states");
  next_poll_time_ = MonotonicTime::InfiniteFuture();
  deps_.on_merged();
  return absl::OkStatus();
}

absl::Status StateMerger::HoldLog(Slot applied) {
  deps_.log->Hold(deps_.status().self, applied.next(), deps_.clock->Monotonic());
  if (applied && applied >= deps_.log->truncated_through()) return absl::OkStatus();
  return absl::DataLossError(
      absl::StrCat("the log does not continue the state of slot ", applied.value()));
}

void StateMerger::Abandon() {
  if (!is_merging_.exchange(false)) return;
  merge_.reset();
  deps_.log->Hold(deps_.status().self, Slot(), deps_.clock->Monotonic());
  storage::RemoveDirectory(deps_.storage.env, temporary_dir()).IgnoreError();
}

RecordCopy StateMerger::Serve(const kv::RecordCursor& cursor) {
  RecordCopy copy{.is_merging = is_merging_};
  if (!deps_.status().damage.is_state_damaged && deps_.state->quarantined() == nullptr)
    copy.intact_slot = deps_.state->View()->applied();
  if (!cursor.applied) return copy;
  const std::shared_ptr<group::State> state = deps_.state->Get();
  const std::shared_ptr<const kv::ReadView> newest_view = deps_.state->NewestView();
  std::shared_ptr<const kv::ReadView> view;
  {
    absl::MutexLock lock(&mutex_);
    if (std::exchange(pinned_for_, cursor.applied) != cursor.applied || pinned_view_ == nullptr) {
      pinned_view_ = newest_view;
      pinned_state_ = state;
    }
    pinned_until_ = deps_.clock->Monotonic() + kViewPinTime;
    view = pinned_view_;
  }
  copy.page = view->ReadRecords(cursor, kMergePageBytes);
  if (copy.page.next_key <= cursor.next_key)
    copy.page = newest_view->ReadRecords(cursor, kMergePageBytes);
  return copy;
}

}  // namespace synod::cluster
