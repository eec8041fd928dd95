#include "services/replication/cluster/maintenance/defragmenter.h"

#include <limits>
#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/status_macros.h"

namespace synod::cluster {
namespace {

// The pause between the steps of garbage collection lets the applier continue.
constexpr absl::Duration kGarbageCollectionPause = absl::Milliseconds(1);
constexpr absl::Duration kOldViewPollInterval = absl::Milliseconds(50);
// A defragmentation succeeds if at most 1/kToleratedGarbageDivisor of the state is still garbage.
constexpr uint64_t kToleratedGarbageDivisor = 32;

absl::Status DefragmentationCanceledError() {
  return absl::CancelledError("defragmentation was canceled");
}

// Runs garbage collection to its end, without the pacing that it normally has.
absl::Status CollectAllGarbage(group::Applier& applier, const std::atomic<bool>& cancel) {
  bool has_started = false;
  bool has_finished = false;
  const auto check_progress = [&](kv::StateMachine& machine) {
    if (cancel) {
      machine.SetDefragmenting(false);
      return DefragmentationCanceledError();
    }
    if (!std::exchange(has_started, true)) machine.SetDefragmenting(true);
    has_finished = !machine.is_defragmenting();
    return absl::OkStatus();
  };

  for (;; absl::SleepFor(kGarbageCollectionPause)) {
    RETURN_IF_ERROR(applier.RunBetweenBatches(check_progress));
    if (has_finished) return absl::OkStatus();
    RETURN_IF_ERROR(applier.SweepNow());
  }
}

absl::Status DefragmentOnce(group::Group& group, std::atomic<bool>* cancel) {
  RETURN_IF_ERROR(CollectAllGarbage(group.applier(), *cancel));

  // History is dropped only once its compaction is durable and no older view remains.
  const std::shared_ptr<group::State> state = group.deps().state->Get();
  const kv::Revision compact_revision = state->machine->View()->compact_revision();
  RETURN_IF_ERROR(state->engine->Flush());
  bool has_old_views = true;
  const auto check_views = [&](kv::StateMachine&) {
    const absl::Status status = state->machine->DurableAppliedSlot().status();
    has_old_views = state->machine->min_viewed_compact_revision() < compact_revision;
    return status;
  };
  for (;; absl::SleepFor(kOldViewPollInterval)) {
    if (*cancel) return DefragmentationCanceledError();
    RETURN_IF_ERROR(group.applier().RunBetweenBatches(check_views));
    if (!has_old_views) return state->engine->Defragment(cancel);
  }
}

// Reclaims all space that compactions have made unreachable, while slots continue to be applied.
// Repeats rounds while they make progress. On a nearly full disk, a round stops early, and the
// space that it frees lets the next continue.
absl::Status ReclaimSpace(group::Group& group, std::atomic<bool>* cancel) {
  const auto compact_revision = [&group] { return group.deps().state->View()->compact_revision(); };
  const kv::Revision requested_revision = compact_revision();
  uint64_t previous_garbage_bytes = std::numeric_limits<uint64_t>::max();
  while (true) {
    RETURN_IF_ERROR(DefragmentOnce(group, cancel));
    const std::shared_ptr<group::State> state = group.deps().state->Get();
    const uint64_t garbage_bytes = state->machine->garbage_bytes();
    if (garbage_bytes <= state->engine->SizeBytes() / kToleratedGarbageDivisor ||
        compact_revision() != requested_revision) {  // The garbage may be new.
      return absl::OkStatus();
    }
    if (garbage_bytes >= previous_garbage_bytes) {
      return absl::ResourceExhaustedError(absl::StrCat(
          "cannot reclaim ", garbage_bytes,
          " bytes: the disk has no room to copy the live values, or a value is corrupt"));
    }
    previous_garbage_bytes = garbage_bytes;
  }
}

}  // namespace

Defragmenter::Defragmenter(group::Group* group)
    : group_(group), worker_(group->deps().workers->New(group::WorkerKind::kMaintenance)) {}

void Defragmenter::Start() {
  worker_->Start([this] { return RunOnce(); });
}

void Defragmenter::Stop() {
  worker_->Stop();
  // The worker may have stopped before it saw all requests.
  while (RunOnce() != absl::InfiniteDuration()) continue;
}

void Defragmenter::Defragment(std::shared_ptr<std::atomic<bool>> cancel,
                              std::function<void(absl::Status)> done) {
  absl::MutexLock lock(&mutex_);
  requests_.push_back({std::move(cancel), std::move(done)});
  worker_->Wake();
}

absl::Duration Defragmenter::RunOnce() {
  std::deque<Request> batch;
  {
    absl::MutexLock lock(&mutex_);
    if (requests_.empty()) return absl::InfiniteDuration();
    batch.swap(requests_);
  }
  // The first run that is not canceled serves the rest of the batch.
  absl::Status status = DefragmentationCanceledError();
  for (const Request& request : batch) {
    if (absl::IsCancelled(status) && !*request.cancel)
      status = ReclaimSpace(*group_, request.cancel.get());
    request.done(status);
  }
  return absl::ZeroDuration();
}

}  // namespace synod::cluster
