#include "services/group/pipeline/applied_state.h"

namespace synod::group {

std::shared_ptr<const kv::ReadView> AppliedState::View() const {
  struct PinnedView {
    std::shared_ptr<State> state;
    std::shared_ptr<const kv::ReadView> view;  // Must be destroyed before `state`.
  };
  std::shared_ptr<State> state = Get();
  std::shared_ptr<const kv::ReadView> view = state->machine->View();
  const kv::ReadView* raw_view = view.get();
  return {std::make_shared<PinnedView>(PinnedView{std::move(state), std::move(view)}), raw_view};
}

}  // namespace synod::group
