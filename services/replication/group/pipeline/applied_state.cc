#include "services/replication/group/pipeline/applied_state.h"

namespace synod::group {
namespace {

std::shared_ptr<const kv::ReadView> ViewOf(std::shared_ptr<State> state) {
  struct PinnedView {
    std::shared_ptr<State> state;
    std::shared_ptr<const kv::ReadView> view;  // Must be destroyed before `state`.
  };
  std::shared_ptr<const kv::ReadView> view = state->machine->View();
  const kv::ReadView* raw_view = view.get();
  return {std::make_shared<PinnedView>(PinnedView{std::move(state), std::move(view)}), raw_view};
}

}  // namespace

std::shared_ptr<const kv::ReadView> AppliedState::View() const {
  return ViewOf(Get());
}

void AppliedState::SetQuarantined(std::shared_ptr<State> state) {
  absl::MutexLock lock(&mutex_);
  quarantined_.swap(state);
}

std::shared_ptr<State> AppliedState::quarantined() const {
  if (absl::ReaderMutexLock lock(&mutex_); quarantined_ == nullptr) return nullptr;
  const Slot applied = View()->applied();
  std::shared_ptr<State> obsolete;  // Closed after the lock is released.
  absl::MutexLock lock(&mutex_);
  if (quarantined_ != nullptr && quarantined_->machine->applied() <= applied)
    obsolete.swap(quarantined_);
  return quarantined_;
}

std::shared_ptr<const kv::ReadView> AppliedState::NewestView() const {
  std::shared_ptr<State> state = quarantined();
  return ViewOf(state != nullptr ? std::move(state) : Get());
}

}  // namespace synod::group
